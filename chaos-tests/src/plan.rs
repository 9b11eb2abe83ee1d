//! The plan of a run: cluster, workloads, fault schedule and coverage gates. It is saved before the run starts, and a replay
//! reads the plan, not the seed.

use serde::{Deserialize, Serialize};

pub use crate::fault::{Fault, FileKind, PointAction, Target};

/// A run: a cluster, load on it, faults on a schedule, and what must have happened for the verdict to mean anything.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// What it is for, in a few words.
    pub name: String,
    /// Where every draw of the run comes from.
    pub seed: u64,
    /// Members of the cluster: 1, 3 or 5.
    pub members: u64,
    /// How the servers are set up.
    pub server: Server,
    /// How long load and faults go on, in milliseconds; healing and final reads come after it.
    pub duration_ms: u64,
    /// The load.
    pub workloads: Vec<Load>,
    /// The faults.
    pub faults: Vec<PlannedFault>,
    /// What has to have been seen, or the run proves nothing and is inconclusive.
    pub gates: Vec<Gate>,
}

impl Plan {
    /// Whether clients have to say who they are: always where it is about what they may do.
    pub fn has_users(&self) -> bool {
        self.server.users || self.has(Workload::Roles)
    }

    /// Returns whether the plan includes `workload`.
    pub fn has(&self, workload: Workload) -> bool {
        self.workloads.iter().any(|load| load.workload == workload)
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

/// How the servers of a run are set up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Server {
    /// `--heartbeat-interval`, in milliseconds.
    pub heartbeat_ms: u64,
    /// `--election-timeout`, in milliseconds.
    pub election_ms: u64,
    /// `--snapshot-count`: entries between snapshots. Small, so that snapshots are taken and sent.
    pub snapshot_count: u64,
    /// Where the data directories are.
    pub disk: DiskKind,
    /// Further flags of every member.
    pub flags: Vec<String>,
    /// Whether clients have to say who they are.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub users: bool,
    /// Whether members and clients speak TLS, and each shows a certificate. Only real ones do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// How many files a member may have open, connections among them; what the host allows if it says nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_files: Option<u64>,
    /// Planted bug of a build made for it, by its name; none in a run that judges a server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
}

/// What a member's data directory lies on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskKind {
    /// A directory of the host.
    Directory,
    /// A loop-mounted ext4 of its own.
    Ext4,
    /// A loop-mounted XFS of its own.
    Xfs,
}

/// A workload and how many clients it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Which.
    pub workload: Workload,
    /// How many clients.
    pub clients: u32,
    /// The longest pause of a client between two operations, in milliseconds; each pause is drawn.
    pub pause_ms: u64,
}

/// The workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// Reads, writes, compare-and-swap, deletes, ranges and transactions over a few keys.
    Register,
    /// Transactions that append to lists and read them.
    Append,
    /// Watches of every kind, cut and resumed.
    Watch,
    /// Leases granted, renewed, left alone, revoked.
    Lease,
    /// Locks by the lock service and by keys, with fenced and unfenced writes.
    Lock,
    /// Elections.
    Election,
    /// Queues of jobs.
    Queue,
    /// Barriers and double barriers.
    Barrier,
    /// Compaction, defragmentation, hashes, leader moves.
    Maintenance,
    /// More than the cluster can take.
    Overload,
    /// Small calls of each kind through every member, begun at a steady pace: they show when it is served.
    Pulse,
    /// Rights given and taken while users go on.
    Roles,
    /// Members removed, added, promoted and moved.
    Members,
    /// The recipes of `baton-recipes`: permits, locks, leaderships, counters, jobs.
    Recipes,
    /// The same in wrong ways, which the checkers have to find.
    RecipesMisused,
    /// Transactions of 1 MiB, reads of old values, and compactions that make the server rewrite its store.
    Bulk,
    /// Requests that take seconds to apply, beside holders that renew their leases on time.
    Neighbour,
}

/// A fault and when it is made.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedFault {
    /// Milliseconds after the start of the load.
    pub at_ms: u64,
    /// Milliseconds until it is healed.
    pub hold_ms: u64,
    /// What it is.
    pub fault: Fault,
}

/// Faults one after another: the first at `first_ms`, each other so long after the end of the one before. A fault comes with
/// the milliseconds for which it is held.
pub fn sequential(
    first_ms: u64,
    gap_ms: u64,
    faults: impl IntoIterator<Item = (u64, Fault)>,
) -> Vec<PlannedFault> {
    let mut at_ms = first_ms;
    let mut planned = Vec::new();
    for (hold_ms, fault) in faults {
        planned.push(PlannedFault {
            at_ms,
            hold_ms,
            fault,
        });
        at_ms += hold_ms + gap_ms;
    }
    planned
}

/// A fact that has to have been counted often enough.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gate {
    /// The checker and its fact, such as `leaders/changes`.
    pub fact: String,
    /// The smallest count with which the verdict means something.
    pub at_least: u64,
}

impl Gate {
    /// A gate.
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
            snapshot_count: 1000,
            disk: DiskKind::Directory,
            flags: Vec::new(),
            users: false,
            tls: false,
            open_files: None,
            mutant: None,
        }
    }
}
