//! What `compare` measures, by name.

mod leases;
mod members;
mod requests;
mod watch;

use std::time::Duration;

use anyhow::Result;

use crate::generator::Figures;
use crate::target::Side;
use leases::Prize;
use members::Exit;
use requests::{Crowd, Kind};

/// Something that is measured on both sides in turn.
pub struct Measure {
    /// As it is typed.
    pub name: &'static str,
    /// What happens.
    pub about: &'static str,
    /// The cluster it is measured on.
    pub place: Place,
    work: Work,
}

/// A cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// One of several members, which other measures use as well.
    Cluster,
    /// One member, which other measures use as well.
    Alone,
    /// Several members that nothing happened to before. Takes long, so that there is one round.
    NewCluster,
    /// The same with one member.
    NewAlone,
}

impl Place {
    pub fn is_new(self) -> bool {
        matches!(self, Self::NewCluster | Self::NewAlone)
    }

    /// How many members there are, if a cluster has `members`.
    pub fn members(self, members: usize) -> usize {
        match self {
            Self::Cluster | Self::NewCluster => members,
            Self::Alone | Self::NewAlone => 1,
        }
    }
}

#[derive(Clone, Copy)]
enum Work {
    Requests(Kind, Crowd),
    /// So many a second.
    AtRate(Kind, u32),
    Watch(usize),
    Renewals(Crowd),
    Locks(Crowd),
    Handoffs(Prize, usize),
    Idle,
    Outage(Exit),
    MemoryAfterPuts(usize),
    ManyKeys(u64),
}

const fn crowd(clients: usize, connections: usize) -> Crowd {
    Crowd {
        clients,
        connections,
    }
}

/// A single client takes turns with the members, as etcd's clients do.
const ONE: Crowd = crowd(1, 3);
const MANY: Crowd = crowd(64, 12);

const fn on(place: Place, name: &'static str, about: &'static str, work: Work) -> Measure {
    Measure {
        name,
        about,
        place,
        work,
    }
}

/// All of them, in the order in which they run.
#[rustfmt::skip]
pub const ALL: &[Measure] = &{
    use Kind::{Add, Delete, Get, GetSerializable, Mixed, Put, Range};
    use Place::{Alone, Cluster, NewAlone, NewCluster};
    use Work::{AtRate, Handoffs, Idle, Locks, ManyKeys, MemoryAfterPuts, Outage, Renewals, Requests, Watch};
    [
        on(Cluster, "idle", "No clients", Idle),
        on(Cluster, "put-1", "Puts, 1 client", Requests(Put, ONE)),
        on(Cluster, "put-64", "Puts, 64 clients", Requests(Put, MANY)),
        on(Cluster, "put-rate-1000", "1,000 puts a second", AtRate(Put, 1000)),
        on(Cluster, "get-1", "Linearizable gets, 1 client", Requests(Get, ONE)),
        on(Cluster, "get-64", "Linearizable gets, 64 clients", Requests(Get, MANY)),
        on(Cluster, "get-serializable-64", "Serializable gets, 64 clients", Requests(GetSerializable, MANY)),
        on(Cluster, "mixed-64", "Nine linearizable gets to one put, 64 clients", Requests(Mixed, MANY)),
        on(Cluster, "mixed-rate-2000", "The same, 2,000 a second", AtRate(Mixed, 2000)),
        on(Cluster, "range-1000", "Ranges of 1,000 keys, 8 clients", Requests(Range, crowd(8, 6))),
        on(Cluster, "delete-64", "Deletes, 64 clients", Requests(Delete, MANY)),
        on(Cluster, "add-16", "Compare-and-swap: 16 clients count on one key", Requests(Add, crowd(16, 6))),
        on(Cluster, "watch-500", "Events to 500 watchers of one key", Watch(500)),
        on(Cluster, "keepalive", "Lease renewals, 64 clients", Renewals(MANY)),
        on(Cluster, "lock", "Lock and unlock, 16 clients with a lock each", Locks(crowd(16, 6))),
        on(Cluster, "handoff-2", "A lock that 2 contenders pass on", Handoffs(Prize::Lock, 2)),
        on(Cluster, "handoff-32", "A lock that 32 contenders pass on", Handoffs(Prize::Lock, 32)),
        on(Cluster, "election-8", "A leadership that 8 candidates pass on", Handoffs(Prize::Leadership, 8)),
        on(Cluster, "leader-killed", "The leader is killed", Outage(Exit::Killed)),
        on(Cluster, "leader-stopped", "The leader is stopped with SIGTERM", Outage(Exit::Asked)),
        on(Alone, "put-alone-256", "One member: puts, 256 clients", Requests(Put, crowd(256, 64))),
        on(Alone, "get-alone-256", "One member: linearizable gets, 256 clients", Requests(Get, crowd(256, 64))),
        on(Alone, "put-alone-1000", "One member: puts, 1,000 clients on 200 connections", Requests(Put, crowd(1000, 200))),
        on(Alone, "get-alone-1000", "One member: linearizable gets, 1,000 clients on 200 connections", Requests(Get, crowd(1000, 200))),
        on(NewCluster, "memory-puts", "After 100,000 puts to 10,000 keys", MemoryAfterPuts(100_000)),
        on(NewAlone, "many-keys", "One member with 1,000,000 keys", ManyKeys(1_000_000)),
    ]
};

impl Measure {
    /// One round on one side.
    ///
    /// # Errors
    /// If a server refuses, or an answer is wrong.
    pub async fn round(&self, side: &mut Side, time: Duration) -> Result<Figures> {
        match self.work {
            Work::Requests(kind, crowd) => requests::closed_loop(side, kind, crowd, time).await,
            Work::AtRate(kind, rate) => requests::open_loop(side, kind, MANY, rate, time).await,
            Work::Watch(watchers) => watch::fan_out(side, watchers, time).await,
            Work::Renewals(crowd) => leases::renewals(side, crowd, time).await,
            Work::Locks(crowd) => leases::uncontended(side, crowd, time).await,
            Work::Handoffs(prize, contenders) => {
                leases::handoffs(side, prize, contenders, time).await
            }
            Work::Idle => members::idle(side, time).await,
            Work::Outage(exit) => members::outage(side, exit).await,
            Work::MemoryAfterPuts(puts) => members::memory_after_puts(side, puts, MANY).await,
            Work::ManyKeys(keys) => members::many_keys(side, keys).await,
        }
    }
}

/// Puts the keys that requests are about.
///
/// # Errors
/// If a server refuses.
pub async fn prepare(side: &Side) -> Result<()> {
    requests::fill(side, "bench", requests::KEYS, requests::TXN_OPS).await
}
