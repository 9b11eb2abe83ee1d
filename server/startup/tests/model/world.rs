//! The state of the model: hosts with a data directory, flags and a process.

use std::hash::{Hash, Hasher};

use baton_proto::peer::Epoch;
use batond_startup::Disk;
use batond_startup::{Lineage, Position};

pub const HOSTS_MAX: usize = 4;
/// The position of every log in the initial state.
pub const INITIAL: LogId = LogId { term: 1, index: 0 };

/// A host's number, which is also its peer URL.
pub type Host = usize;
/// A set of hosts, IDs or writes, with one bit for each.
pub type Set = u32;

pub fn bit(number: impl Into<usize>) -> Set {
    1 << number.into()
}

pub fn hosts_in(set: Set) -> impl Iterator<Item = Host> + Clone {
    (0..HOSTS_MAX).filter(move |it| set & bit(*it) != 0)
}

/// The cluster in which a search starts, and its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Scenario {
    pub autopilot: bool,
    pub hosts: u8,
    /// The hosts that run. The others are spare.
    pub running: u8,
    /// The initial voters.
    pub voters: u8,
    /// The observers, on the next hosts. Other running hosts are empty, and join.
    pub observers: u8,
    /// Under autopilot, any further members are standbys.
    pub expected_size: u8,
}

impl Scenario {
    pub fn voter_hosts(self) -> Set {
        bit(self.voters) - 1
    }

    pub fn observer_hosts(self) -> Set {
        (bit(self.observers) - 1) << self.voters
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    pub term: u8,
    pub index: u8,
}

impl LogId {
    pub fn position(self) -> Position {
        Position {
            term: self.term.into(),
            index: self.index.into(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: u8,
    pub votes: bool,
    pub has_served: bool,
}

/// A Raft log, reduced to its last ID and the result of applying it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    pub last: LogId,
    pub writes: u8,
    /// The member that is registered at each host.
    pub members: [Option<Member>; HOSTS_MAX],
    pub removed: Set,
    pub incarnation: u8,
    /// The time at which the cluster's first leader was elected, or 0 before that.
    pub began_at: u8,
    /// The cluster was restored or forced, so it began with a revision that grows with the time.
    pub is_recovered: bool,
}

impl Log {
    pub fn epoch(&self) -> Option<Epoch> {
        (self.began_at != 0).then_some(Epoch {
            revision: u64::from(self.began_at) * u64::from(self.is_recovered),
            time_ms: self.began_at.into(),
        })
    }

    pub fn members(&self) -> impl Iterator<Item = (Host, Member)> + use<> {
        let members = self.members.into_iter().enumerate();
        members.filter_map(|(host, member)| Some((host, member?)))
    }

    pub fn host_of(&self, id: u8) -> Option<Host> {
        self.members().find(|(_, it)| it.id == id).map(|it| it.0)
    }

    pub fn voters(&self) -> Set {
        let voters = self.members().filter(|(_, it)| it.votes);
        voters.map(|(host, _)| bit(host)).sum()
    }

    pub fn is_quorum(&self, hosts: Set) -> bool {
        2 * (self.voters() & hosts).count_ones() > self.voters().count_ones()
    }

    /// Registers `member` at `host`, and removes its predecessor.
    pub fn replace(&mut self, host: Host, member: Option<Member>) {
        if let Some(old) = std::mem::replace(&mut self.members[host], member) {
            self.removed |= bit(old.id);
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Data {
    pub cluster: u8,
    pub id: u8,
    /// The term of the vote.
    pub term: u8,
    pub log: Log,
    /// The host of the last start.
    pub home: u8,
    pub is_copy: bool,
    /// `Restored`, `Removed`, `Stale` or `Twin`.
    pub marker: Option<Disk>,
    pub was_refused: bool,
    pub lost_clusters: Set,
}

impl Data {
    pub fn disk(&self, host: Host) -> Disk {
        let by_placement = match (usize::from(self.home) == host, self.is_copy) {
            (true, false) => Disk::Own,
            (true, true) => Disk::Copied,
            (false, false) => Disk::Readdressed,
            (false, true) => Disk::Relocated,
        };
        self.marker.unwrap_or(by_placement)
    }

    /// Whether `other` belongs to a member of this cluster.
    pub fn lists(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.log.host_of(other.id).is_some()
    }

    pub fn lost_clusters(&self) -> Vec<u64> {
        let ids = 0..u64::from(Set::BITS - self.lost_clusters.leading_zeros());
        ids.filter(|it| self.lost_clusters >> it & 1 == 1).collect()
    }

    pub fn lineage(&self) -> Lineage {
        let served = self.log.members().filter(|(_, it)| it.has_served);
        Lineage {
            incarnation: self.log.incarnation.into(),
            served: served.map(|(_, it)| it.id.into()).collect(),
            is_new: self.log.last.term == 0,
            ..Lineage::default()
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Process {
    #[default]
    Down,
    /// It asks its peers.
    Starting,
    Follower,
    /// With the hosts that have since lost entries that they acknowledged to this leader.
    Leader(u8),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Machine {
    pub data: Option<Data>,
    pub process: Process,
    /// The log that a running copy must reach before it is trusted.
    pub floor: LogId,
    /// The hosts in `--join` or `--initial-cluster`.
    pub listed: Set,
    /// `--initial-cluster-state=existing`.
    pub is_added: bool,
    pub forces: bool,
    pub ignores_peers: bool,
    pub creates: bool,
}

impl Machine {
    /// Returns the data of a member that runs Raft.
    pub fn running(&self) -> Option<Data> {
        let runs = matches!(self.process, Process::Follower | Process::Leader(_));
        self.data.filter(|_| runs)
    }

    pub fn leads(&self) -> bool {
        matches!(self.process, Process::Leader(_))
    }

    pub fn stop(&mut self) {
        (self.process, self.floor) = (Process::Down, LogId::default());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub scenario: Scenario,
    pub machines: [Machine; HOSTS_MAX],
    /// The hosts that should serve.
    pub in_service: Set,
    /// The acknowledged writes that the cluster must keep.
    pub acknowledged: u8,
    pub left: Bounds,
    /// The hosts that a member could reach when it started a second cluster in a way that no member
    /// can detect at the time, or 0.
    pub split: Set,
}

/// The number of steps of each kind on one path. The check of progress has unlimited elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bounds {
    pub incidents: u8,
    pub writes: u8,
    pub elections: u8,
}

/// Why a path of the search ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    Violation(String),
    /// A case of "What no member can detect" in docs/internals/start-up.md.
    Undetectable(&'static str),
}

impl World {
    pub fn new(scenario: Scenario, left: Bounds) -> Self {
        let first = |count: u8| bit(count) - 1;
        let mut world = Self {
            scenario,
            machines: Default::default(),
            in_service: first(scenario.running),
            acknowledged: 0,
            left,
            split: 0,
        };
        let founders = match scenario.autopilot {
            true => scenario.expected_size,
            false => scenario.voters,
        };
        for host in hosts_in(world.all()) {
            let data = world.initial_data(host);
            world.machines[host] = Machine {
                data,
                // A host's flags list no host that was added later.
                listed: first(founders.max(host as u8 + 1)),
                is_added: host >= scenario.voters.into(),
                ..Machine::default()
            };
        }
        hosts_in(world.in_service).for_each(|host| world.restart(host));
        world.machines[0].process = Process::Leader(0);
        world
    }

    pub fn fingerprint(&self) -> u128 {
        struct Bytes(Vec<u8>);
        impl Hasher for Bytes {
            fn write(&mut self, bytes: &[u8]) {
                self.0.extend_from_slice(bytes);
            }
            fn finish(&self) -> u64 {
                unreachable!()
            }
        }
        let mut bytes = Bytes(Vec::with_capacity(1024));
        self.hash(&mut bytes);
        xxhash_rust::xxh3::xxh3_128(&bytes.0)
    }

    pub fn all(&self) -> Set {
        bit(self.scenario.hosts) - 1
    }

    /// Returns the data of a member at the beginning, which is also the outdated copy.
    pub fn initial_data(&self, host: Host) -> Option<Data> {
        let mut data = self.founder_data(0)?;
        for at in hosts_in(self.scenario.observer_hosts()) {
            data.log.members[at] = Some(Member {
                id: at as u8 + 1,
                votes: false,
                has_served: true,
            });
        }
        (data.id, data.home) = (data.log.members[host]?.id, host as u8);
        (data.term, data.log.last, data.log.incarnation) = (1, INITIAL, 1);
        data.log.began_at = 1;
        let members = data.log.members.iter_mut().flatten();
        members.for_each(|it| it.has_served = true);
        Some(data)
    }

    /// Returns the data that a founder derives from its flags.
    pub fn founder_data(&self, host: Host) -> Option<Data> {
        let members = std::array::from_fn(|host| {
            (host < self.scenario.voters.into()).then_some(Member {
                id: host as u8 + 1,
                votes: true,
                has_served: false,
            })
        });
        Some(Data {
            cluster: 1,
            id: members[host]?.id,
            home: host as u8,
            log: Log {
                members,
                ..Log::default()
            },
            ..Data::default()
        })
    }

    pub fn disks(&self) -> impl Iterator<Item = (Host, Data)> + Clone + use<> {
        let machines = self.machines.into_iter().enumerate();
        machines.filter_map(|(host, it)| Some((host, it.data?)))
    }

    pub fn data(&mut self, host: Host) -> &mut Data {
        self.machines[host]
            .data
            .as_mut()
            .expect("the host has data")
    }

    pub fn new_member_id(&self) -> u8 {
        let ids = |it: Data| {
            let ids = it.log.members().map(|(_, it)| bit(it.id));
            ids.fold(bit(it.id) | it.log.removed, |all, it| all | it)
        };
        let used = self.disks().fold(0, |all, (_, it)| all | ids(it));
        // The first IDs derive from the flags.
        (used | (bit(HOSTS_MAX + 1) - 1)).trailing_ones() as u8
    }

    /// Returns a number that no cluster or incarnation has.
    pub fn new_cluster_id(&self) -> u8 {
        let ids = |it: Data| bit(it.cluster) | bit(it.log.incarnation) | it.lost_clusters;
        let used = self.disks().fold(0, |all, (_, it)| all | ids(it));
        // 1 derives from the flags, and 2 from the backup.
        (used | 0b111).trailing_ones() as u8
    }

    /// Renumbers the terms and indexes of each cluster without changing their order, which makes
    /// the number of states finite. Forgets the writes that no disk has.
    pub fn normalize(&mut self) {
        let before = *self;
        let kept = self.disks().fold(0, |all, (_, it)| all | it.log.writes);
        self.acknowledged &= kept;
        let times = self
            .disks()
            .fold(0b11, |all, (_, it)| all | bit(it.log.began_at));
        for (host, data) in before.disks() {
            let peers = before.disks().filter(|(_, it)| it.cluster == data.cluster);
            let ids = peers
                .clone()
                .flat_map(|(host, it)| [it.log.last, before.machines[host].floor]);
            let terms = ids
                .clone()
                .map(|it| it.term)
                .chain(peers.map(|(_, it)| it.term));
            let terms = terms.fold(0b11, |all, it| all | bit(it));
            let rank = |set: Set, number: u8| (set & (bit(number) - 1)).count_ones() as u8;
            let renumber = |id: LogId| {
                let indexes = ids.clone().filter(|it| it.term == id.term);
                LogId {
                    term: rank(terms, id.term),
                    index: rank(indexes.fold(1, |all, it| all | bit(it.index)), id.index),
                }
            };
            self.machines[host].floor = renumber(before.machines[host].floor);
            self.data(host).log.began_at = rank(times, data.log.began_at);
            self.data(host).term = rank(terms, data.term);
            self.data(host).log.last = renumber(data.log.last);
        }
    }
}
