//! The catalog of named scenarios that `compare` runs.

mod contender;
mod leases;
mod locks;
mod members;
pub mod requests;
mod watch;

use std::time::Duration;

use anyhow::{Context, Result};

use crate::metric::Metrics;
use crate::target::Target;
use contender::Method;
use members::Shutdown;
use requests::{Concurrency, Kind};

/// A named benchmark, called a measure on the command line and in the JSON results.
pub struct Scenario {
    pub name: &'static str,
    /// One-line description.
    pub about: &'static str,
    pub topology: Topology,
    work: Work,
}

/// The cluster that a scenario runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// Several members, reused by other scenarios.
    Cluster,
    /// One member, reused by other scenarios.
    Single,
    /// Several newly started members. These scenarios are slow and run one round.
    FreshCluster,
    /// One newly started member.
    FreshSingle,
}

impl Topology {
    pub fn is_fresh(self) -> bool {
        matches!(self, Self::FreshCluster | Self::FreshSingle)
    }

    /// Returns the cluster size, given the value of `--members`.
    pub fn members(self, members: usize) -> usize {
        match self {
            Self::Cluster | Self::FreshCluster => members,
            Self::Single | Self::FreshSingle => 1,
        }
    }
}

#[derive(Clone, Copy)]
enum Work {
    Requests(Kind, Concurrency),
    /// Open loop, in requests per second.
    AtRate(Kind, u32),
    Watch(usize),
    Renewals(Concurrency),
    Locks(Concurrency),
    Handoffs(Method, usize),
    Idle,
    Outage(Shutdown),
    MemoryAfterPuts(usize),
    ManyKeys(u64),
}

const fn concurrency(clients: usize, connections: usize) -> Concurrency {
    Concurrency {
        clients,
        connections,
    }
}

/// A single client goes round-robin over the members, as etcd's clients do.
const ONE: Concurrency = concurrency(1, 3);
const MANY: Concurrency = concurrency(64, 12);

const fn on(topology: Topology, name: &'static str, about: &'static str, work: Work) -> Scenario {
    Scenario {
        name,
        about,
        topology,
        work,
    }
}

/// All scenarios, in execution order.
#[rustfmt::skip]
pub const ALL: &[Scenario] = &{
    use Kind::{Add, Delete, Get, GetSerializable, Mixed, Put, Range};
    use Topology::{Single, Cluster, FreshSingle, FreshCluster};
    use Work::{AtRate, Handoffs, Idle, Locks, ManyKeys, MemoryAfterPuts, Outage, Renewals, Requests, Watch};
    [
        on(Cluster, "idle", "Idle, no clients", Idle),
        on(Cluster, "put-1", "Puts, 1 client", Requests(Put, ONE)),
        on(Cluster, "put-64", "Puts, 64 clients", Requests(Put, MANY)),
        on(Cluster, "put-rate-1000", "Puts at a fixed rate of 1,000/s", AtRate(Put, 1000)),
        on(Cluster, "get-1", "Linearizable gets, 1 client", Requests(Get, ONE)),
        on(Cluster, "get-64", "Linearizable gets, 64 clients", Requests(Get, MANY)),
        on(Cluster, "get-serializable-64", "Serializable gets, 64 clients", Requests(GetSerializable, MANY)),
        on(Cluster, "mixed-64", "90% linearizable gets and 10% puts, 64 clients", Requests(Mixed, MANY)),
        on(Cluster, "mixed-rate-2000", "90% linearizable gets and 10% puts at a fixed rate of 2,000/s", AtRate(Mixed, 2000)),
        on(Cluster, "range-1000", "Ranges of 1,000 keys, 8 clients", Requests(Range, concurrency(8, 6))),
        on(Cluster, "delete-64", "Deletes, 64 clients", Requests(Delete, MANY)),
        on(Cluster, "add-16", "Compare-and-swap: 16 clients increment one key", Requests(Add, concurrency(16, 6))),
        on(Cluster, "watch-500", "Events to 500 watchers of one key", Watch(500)),
        on(Cluster, "keepalive", "Lease renewals, 64 clients", Renewals(MANY)),
        on(Cluster, "lock", "Lock and unlock, 16 clients with a lock each", Locks(concurrency(16, 6))),
        on(Cluster, "handoff-2", "Lock handoff, 2 contenders", Handoffs(Method::Rpc, 2)),
        on(Cluster, "handoff-32", "Lock handoff, 32 contenders", Handoffs(Method::Rpc, 32)),
        on(Cluster, "election-8", "Election handoff, 8 candidates", Handoffs(Method::Election, 8)),
        on(Cluster, "leader-killed", "The leader is killed", Outage(Shutdown::Killed)),
        on(Cluster, "leader-stopped", "The leader is stopped with SIGTERM", Outage(Shutdown::Graceful)),
        on(Single, "put-alone-256", "One member: puts, 256 clients", Requests(Put, concurrency(256, 64))),
        on(Single, "get-alone-256", "One member: linearizable gets, 256 clients", Requests(Get, concurrency(256, 64))),
        on(Single, "put-alone-1000", "One member: puts, 1,000 clients on 200 connections", Requests(Put, concurrency(1000, 200))),
        on(Single, "get-alone-1000", "One member: linearizable gets, 1,000 clients on 200 connections", Requests(Get, concurrency(1000, 200))),
        on(FreshCluster, "memory-puts", "After 100,000 puts to 10,000 keys", MemoryAfterPuts(100_000)),
        on(FreshSingle, "many-keys", "One member with 1,000,000 keys", ManyKeys(1_000_000)),
    ]
};

/// Looks up a scenario by name.
pub fn find(name: &str) -> Result<&'static Scenario> {
    let found = ALL.iter().find(|scenario| scenario.name == name);
    found.with_context(|| format!("unknown scenario {name}: see baton-bench compare --list"))
}

impl Scenario {
    /// Runs one round. Fails on any error or wrong response.
    pub async fn round(&self, target: &mut Target, time: Duration) -> Result<Metrics> {
        match self.work {
            Work::Requests(kind, concurrency) => {
                requests::closed_loop(target, kind, concurrency, time).await
            }
            Work::AtRate(kind, rate) => requests::open_loop(target, kind, MANY, rate, time).await,
            Work::Watch(watchers) => watch::fan_out(target, watchers, time).await,
            Work::Renewals(concurrency) => leases::renewals(target, concurrency, time).await,
            Work::Locks(concurrency) => locks::uncontended(target, concurrency, time).await,
            Work::Handoffs(method, contenders) => {
                locks::handoffs(target, method, contenders, time).await
            }
            Work::Idle => members::idle(target, time).await,
            Work::Outage(shutdown) => members::outage(target, shutdown).await,
            Work::MemoryAfterPuts(puts) => members::memory_after_puts(target, puts, MANY).await,
            Work::ManyKeys(keys) => members::many_keys(target, keys).await,
        }
    }
}

/// Writes the keys that the key-value scenarios read.
pub async fn prepare(target: &Target) -> Result<()> {
    requests::fill(target, "bench", requests::KEYS, requests::TXN_OPS).await
}
