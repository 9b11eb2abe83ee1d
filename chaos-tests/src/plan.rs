//! The plan of a run: cluster, workloads, fault schedule and coverage gates. It is saved before the run starts, and a replay
//! reads the plan, not the seed.

use serde::{Deserialize, Serialize};

pub use crate::fault::{Fault, FileKind, PointAction, Target};

/// Everything needed to repeat a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Name in reports.
    pub name: String,
    /// Seed of all random choices in the run.
    pub seed: u64,
    /// Cluster size: 1, 3 or 5 voters, and at most one observer. `(members - 1) / 2` members may therefore always fail.
    pub members: u64,
    /// Server configuration.
    pub server: Server,
    /// Duration of workloads and faults in milliseconds, excluding healing and the final reads. Paced faults extend it.
    pub duration_ms: u64,
    /// Workloads, which run concurrently.
    pub workloads: Vec<Load>,
    /// Fault schedule.
    pub faults: Vec<PlannedFault>,
    /// Minimum coverage, without which the run is inconclusive.
    pub gates: Vec<Gate>,
}

impl Plan {
    /// Returns the number of voters. They found the cluster, and have the lowest numbers.
    pub fn voters(&self) -> u64 {
        self.members - u64::from(self.server.observer)
    }

    /// Returns whether authentication is enabled. The roles workload requires it.
    pub fn has_users(&self) -> bool {
        self.server.users || self.has(Workload::Roles)
    }

    /// Returns whether a fault closes the connections of clients that are still running.
    pub fn resets_connections(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|planned| matches!(planned.fault, Fault::Reset { .. }))
    }

    /// Returns whether the plan includes `workload`.
    pub fn has(&self, workload: Workload) -> bool {
        self.workloads.iter().any(|load| load.workload == workload)
    }

    /// Returns whether an operator runs the cluster. `members` is then the number of hosts.
    pub fn has_operator(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|planned| matches!(planned.fault, Fault::Operator { .. }))
    }

    /// Returns whether the plan lowers the storage quota, so that members may compact under pressure.
    pub fn has_small_quota(&self) -> bool {
        let mut flags = self.server.flags.iter();
        flags.any(|flag| flag.contains("quota-backend-bytes"))
    }

    /// Returns the storage quota, if a flag sets it.
    pub fn quota_bytes(&self) -> Option<u64> {
        let mut flags = self.server.flags.iter().rev();
        flags.find_map(|flag| flag.strip_prefix("--quota-backend-bytes=")?.parse().ok())
    }

    /// Returns the same plan with its duration and fault schedule stretched by `factor`.
    #[must_use]
    pub fn stretched(&self, factor: u64) -> Self {
        let mut plan = self.clone();
        plan.name = format!("{} x{factor}", self.name);
        plan.duration_ms *= factor;
        for fault in &mut plan.faults {
            fault.at_ms *= factor;
            fault.hold_ms *= factor;
        }
        plan
    }
}

/// Configuration of all members of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Server {
    /// `--heartbeat-interval`, in milliseconds.
    pub heartbeat_ms: u64,
    /// `--election-timeout`, in milliseconds.
    pub election_ms: u64,
    /// In simulation, the one-way latency of every peer link, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency_ms: Option<u64>,
    /// `--snapshot-count`: entries between snapshots. Small, so that snapshots are taken and sent.
    pub snapshot_count: u64,
    /// Filesystem of the data directories.
    pub disk: DiskKind,
    /// Additional flags for every member.
    pub flags: Vec<String>,
    /// Whether authentication is enabled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub users: bool,
    /// Whether members and clients use mutual TLS. Simulation ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// Whether the members dial each other by name, and each lookup takes 4 s. Excludes `tls`, whose
    /// certificates have no names. Simulation ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub slow_dns: bool,
    /// Whether the last member is an observer, which joins before the load starts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observer: bool,
    /// Whether the members run with `--autopilot`: the first creates the cluster, and the others join. A simulation uses
    /// autopilot only with an [operator](Plan::has_operator).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub autopilot: bool,
    /// In simulation, the longest time in milliseconds for which a restarted member loads its keys
    /// while it runs Raft. `None` leaves that order to the size of the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_ms: Option<u64>,
    /// File descriptor limit of each member. Defaults to the host's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_files: Option<u64>,
    /// Name of the mutant to activate, in a server from `mutants/build`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
}

/// Filesystem of a member's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskKind {
    /// A directory on the host's filesystem.
    Directory,
    /// A private ext4 on a loop device.
    Ext4,
    /// A private XFS on a loop device.
    Xfs,
}

/// A workload and its intensity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// The workload.
    pub workload: Workload,
    /// Number of concurrent clients.
    pub clients: u32,
    /// Maximum random pause between a client's operations, in milliseconds.
    pub pause_ms: u64,
}

impl Load {
    /// Creates a load of `clients` clients that pause for up to `pause_ms` between operations.
    pub const fn new(workload: Workload, clients: u32, pause_ms: u64) -> Self {
        Self {
            workload,
            clients,
            pause_ms,
        }
    }
}

/// The workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// Reads, writes, compare-and-swap, deletes, ranges and transactions over a few keys.
    Register,
    /// Transactions that append to lists and read them.
    Append,
    /// Watches with all options, interrupted and resumed.
    Watch,
    /// Leases that are granted, renewed, revoked or left to expire.
    Lease,
    /// Locks by the lock service and by keys, with fenced and unfenced writes.
    Lock,
    /// Elections.
    Election,
    /// Job queues.
    Queue,
    /// Barriers and double barriers.
    Barrier,
    /// Compaction, defragmentation, hash comparison and leader transfer.
    Maintenance,
    /// Oversized requests and more load than the cluster can serve.
    Overload,
    /// Small requests to every member at a fixed rate, which measure availability.
    Pulse,
    /// Permissions granted and revoked under load.
    Roles,
    /// Membership changes: members are removed, added, promoted and given new peer URLs.
    Members,
    /// The recipes of `baton-recipes`: semaphores, locks, elections, counters and job queues.
    Recipes,
    /// Deliberate misuse of the recipes, which the checkers must detect.
    RecipesMisused,
    /// Transactions of 1 MiB, reads of old values, and compactions that make the server rewrite its store.
    Bulk,
    /// Requests that take seconds to apply, beside holders that renew their leases on time.
    Neighbour,
    /// Tenants that keep running into quotas on key prefixes and on a queue.
    Quota,
    /// Queue policies, pausing, cancellation, schedules and job options, through `baton.v1`.
    Jobs,
    /// Client-renewed sessions behind a faulty proxy, in competition with the other kinds of lock client.
    Sessions,
    /// The workers of a shard group, which leave, crash and ignore handoffs while an operator resizes the group and drains them.
    Shards,
    /// Transactions that add 1 MiB to the Raft log, but little to the state.
    Ballast,
    /// Bursts of concurrent puts, which leave an isolated leader with many uncommitted entries.
    Burst,
    /// Polls for rate limiter permits and delayed jobs that are not due.
    Timers,
}

/// A scheduled fault.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedFault {
    /// Milliseconds after the start of the load.
    pub at_ms: u64,
    /// Milliseconds until it is healed.
    pub hold_ms: u64,
    /// The fault.
    pub fault: Fault,
}

impl PlannedFault {
    /// Schedules `fault` at `at_ms`, to be healed `hold_ms` later.
    pub const fn new(at_ms: u64, hold_ms: u64, fault: Fault) -> Self {
        Self {
            at_ms,
            hold_ms,
            fault,
        }
    }
}

/// Schedules faults back to back from `first_ms` on, `gap_ms` apart. Each fault is paired with its duration in milliseconds.
pub fn sequential(
    first_ms: u64,
    gap_ms: u64,
    faults: impl IntoIterator<Item = (u64, Fault)>,
) -> Vec<PlannedFault> {
    let mut at_ms = first_ms;
    let mut planned = Vec::new();
    for (hold_ms, fault) in faults {
        planned.push(PlannedFault::new(at_ms, hold_ms, fault));
        at_ms += hold_ms + gap_ms;
    }
    planned
}

/// A coverage requirement: the minimum count of a fact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gate {
    /// The checker and its fact, such as `leaders/changes`.
    pub fact: String,
    /// The minimum count.
    pub at_least: u64,
}

impl Gate {
    /// Creates a gate.
    pub fn new(fact: &str, at_least: u64) -> Self {
        Self {
            fact: fact.to_owned(),
            at_least,
        }
    }
}

impl Default for Server {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_ms: 1000,
            latency_ms: None,
            snapshot_count: 1000,
            disk: DiskKind::Directory,
            flags: Vec::new(),
            users: false,
            tls: false,
            slow_dns: false,
            observer: false,
            autopilot: false,
            load_ms: None,
            open_files: None,
            mutant: None,
        }
    }
}
