//! The table of all faults: their parameters, their families in reports, and how the plan generators choose them. The nemeses
//! that inject them are in `real/nemesis/` and in the simulator.

use std::any::Any;
use std::ops::RangeInclusive;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};

use crate::units::Member;

/// Selects the members that a fault affects. It is resolved at injection, and the history records the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The current leader.
    Leader,
    /// A random follower or observer.
    Follower,
    /// A random member.
    Any,
    /// The largest minority, chosen at random.
    Minority,
    /// The smallest majority, chosen at random.
    Majority,
    /// All members.
    All,
    /// A specific member.
    Member(Member),
}

/// Files of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// WAL segments.
    Log,
    /// The applied state.
    State,
    /// Everything else: vote, identity.
    Meta,
}

/// The data with which a member restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskState {
    /// All acknowledged writes.
    Intact,
    /// All but the latest writes, because the member stopped first.
    Stale,
    /// An empty data directory.
    Wiped,
    /// Only a `create-cluster` file, with which the member does not wait for its peers.
    Authorized,
}

/// A second failure while a wiped member joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Interruption {
    /// The joining member is killed and restarted.
    Kill,
    /// The joining member is wiped again.
    Wipe,
    /// All other members are killed and restarted.
    KillOthers,
}

/// The state of the only member that keeps its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Survivor {
    /// Not running.
    Down,
    /// Running, without the latest acknowledged writes.
    Stale,
    /// The leader, which has yet to notice that it has lost quorum.
    Leader,
}

/// The cause of a member's removal by autopilot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// The expected size is lowered, and the member gets SIGTERM.
    ResizeAndStop,
    /// The expected size is lowered, and the member gets SIGKILL.
    ResizeAndKill,
    /// The member is down for longer than `--remove-dead-after`.
    Timeout,
}

/// An operator's intervention or mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Incident {
    /// A member restarts without its data.
    Wipe,
    /// A backup is restored on one member while the others run.
    Restore,
    /// One member restarts with `--force-new-cluster` while the others run.
    Force,
    /// Another host starts with a copy of a member's data directory.
    Clone,
    /// A member restarts with an older copy of its data directory.
    RollBack,
    /// The cluster grows from three voters to five, or shrinks to three.
    Resize,
    /// A host that was retired starts with its old data.
    BootRetired,
    /// A majority of the disks is lost three times. The cluster is recovered once from a survivor,
    /// and twice from the same backup.
    Disaster,
    /// The data directories are copied to staging hosts, first carelessly and then by the manual.
    Stage,
    /// All members move to new addresses at once.
    Relocate,
    /// Two members have a mishap at once, while the others may lag.
    Overlap,
}

impl Incident {
    /// All incidents.
    pub const ALL: [Self; 11] = [
        Self::Wipe,
        Self::Restore,
        Self::Force,
        Self::Clone,
        Self::RollBack,
        Self::Resize,
        Self::BootRetired,
        Self::Disaster,
        Self::Stage,
        Self::Relocate,
        Self::Overlap,
    ];

    /// Whether the operator can cause this incident without autopilot.
    pub fn is_static(self) -> bool {
        !matches!(
            self,
            Self::Clone | Self::Resize | Self::BootRetired | Self::Stage
        )
    }
}

/// The action at a failpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PointAction {
    /// The process exits as if killed.
    Crash,
    /// The code sleeps for this many milliseconds.
    Stall(u64),
}

/// Groups of faults, each with its own colour in reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Network partitions.
    Cut,
    /// Degraded links.
    Link,
    /// Killed or paused processes.
    Process,
    /// Resource exhaustion.
    Resource,
    /// Clock skew.
    Clock,
    /// Disks that lose, reject or delay writes.
    Disk,
    /// Corrupted files.
    Corruption,
    /// Failpoints.
    Code,
    /// Administrative operations.
    Upkeep,
}

impl Family {
    /// All families.
    pub const ALL: [Self; 9] = [
        Self::Cut,
        Self::Link,
        Self::Process,
        Self::Resource,
        Self::Clock,
        Self::Disk,
        Self::Corruption,
        Self::Code,
        Self::Upkeep,
    ];

    /// Returns the name, which is also a CSS class.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cut => "cut",
            Self::Link => "link",
            Self::Process => "process",
            Self::Resource => "resource",
            Self::Clock => "clock",
            Self::Disk => "disk",
            Self::Corruption => "corruption",
            Self::Code => "code",
            Self::Upkeep => "upkeep",
        }
    }
}

/// The parameters with which a plan generator produces a fault.
#[derive(Debug)]
pub struct Draw {
    /// Minimum cluster size.
    pub members: u64,
    /// Range of durations, in milliseconds.
    pub hold_ms: RangeInclusive<u64>,
    /// Generates the fault.
    pub make: fn(&mut SmallRng) -> Fault,
}

/// Defines [`Fault`] and its metadata from one row per variant:
///
/// ```text
/// Name { fields } in Family {
///     real(percent of plans that have it, smallest cluster, milliseconds it is held) |chance| { fields }
///     simulated(position, smallest cluster, milliseconds it is held) |chance| { fields }
///     not_simulated("why")
/// }
/// ```
///
/// The generator for real processes uses the order of rows, and that for simulation the positions. Add a new fault last in both,
/// or existing seeds will produce different plans.
macro_rules! faults {
    ($(
        $(#[$doc:meta])*
        $name:ident $({ $($(#[$field_doc:meta])* $field:ident: $type:ty),* $(,)? })? in $family:ident {
            $(real($likely:literal, $members:literal, $hold_ms:expr) $(|$c:ident| $made:tt)?)?
            $(simulated($place:literal, $sim_members:literal, $sim_hold_ms:expr) $(|$sim_c:ident| $sim_made:tt)?)*
            $(not_simulated($why:literal))?
        }
    )*) => {
        /// Everything that can be done to a cluster.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case", deny_unknown_fields)]
        #[allow(missing_docs, reason = "`target` always selects the affected members")]
        pub enum Fault {
            $($(#[$doc])* $name $({ $($(#[$field_doc])* $field: $type,)* })?,)*
        }

        impl Fault {
            /// Returns the fault's family.
            pub fn family(&self) -> Family {
                match self { $(Self::$name { .. } => Family::$family,)* }
            }

            /// Returns the target, if the fault has one.
            pub fn target(&self) -> Option<Target> {
                let fields: &[&dyn Any] = match self {
                    $(Self::$name $({ $($field,)* })? => &[$($($field,)*)?],)*
                };
                fields.iter().find_map(|field| field.downcast_ref()).copied()
            }

            /// Returns the reason why simulation does not support the fault.
            pub fn not_simulated(&self) -> &'static str {
                match self {
                    $($(Self::$name { .. } => $why,)?)*
                    _ => "not implemented in simulation",
                }
            }
        }

        /// The faults for real processes, each with the percentage of plans that include it.
        pub const REAL: &[(u32, Draw)] = &[
            $($(($likely, draw!($name, $members, $hold_ms $(, $c $made)?)),)?)*
        ];

        /// The faults for simulation, each with its position in the generator's list.
        pub const SIMULATED: &[(usize, Draw)] = &[
            $($(($place, draw!($name, $sim_members, $sim_hold_ms $(, $sim_c $sim_made)?)),)*)*
        ];
    };
}

macro_rules! draw {
    ($name:ident, $members:literal, $hold_ms:expr) => {
        Draw {
            members: $members,
            hold_ms: $hold_ms,
            make: |_| Fault::$name,
        }
    };
    ($name:ident, $members:literal, $hold_ms:expr, $c:ident { $($field:ident: $value:expr),* $(,)? }) => {
        Draw {
            members: $members,
            hold_ms: $hold_ms,
            make: |$c| {
                // In order, because a field may depend on earlier ones.
                $(let $field = $value;)*
                Fault::$name { $($field),* }
            },
        }
    };
}

faults! {
    /// Partitions the target from the other members.
    Isolate { target: Target } in Cut {
        real(60, 3, 800..=6000) |c| { target: minority_target(c) }
        simulated(0, 3, 500..=5000) |c| { target: minority_target(c) }
    }
    /// Drops the target's peer traffic in one direction.
    OneWay {
        target: Target,
        /// Whether inbound traffic is dropped, instead of outbound.
        inbound: bool,
    } in Cut {
        real(40, 3, 800..=5000) |c| { target: minority_target(c), inbound: c.random() }
        simulated(1, 3, 500..=5000) |c| { target: minority_target(c), inbound: c.random() }
    }
    /// Blocks inbound connections to the target's peer address. Its outbound connections keep working.
    AnswersNobody { target: Target } in Cut {
        real(20, 3, 800..=5000) |c| { target: minority_target(c) }
        not_simulated("a simulated partition affects all connections of a link")
    }
    /// Cuts the link between the target and one other member.
    CutLink { target: Target } in Cut {
        real(20, 3, 800..=5000) |c| { target: minority_target(c) }
    }
    /// Splits the cluster into two halves that are connected only through one member.
    Bridge in Cut {
        real(25, 3, 800..=5000)
        simulated(2, 3, 500..=5000)
    }
    /// Every member reaches a different majority. Needs five members.
    Ring in Cut {
        real(25, 5, 800..=5000)
        simulated(3, 5, 500..=5000)
    }
    /// Partitions the target from the clients.
    CutClients { target: Target } in Cut {
        real(20, 1, 500..=4000) |c| { target: any_target(c, 8) }
        simulated(4, 1, 300..=3000) |c| { target: any_target(c, 6) }
    }
    /// Repeatedly isolates and reconnects the target.
    Flap {
        target: Target,
        /// How long each state lasts, in milliseconds.
        period_ms: u64,
    } in Cut {
        real(30, 3, 1500..=5000) |c| { target: minority_target(c), period_ms: c.random_range(100..500) }
        simulated(5, 3, 1000..=5000) |c| { target: minority_target(c), period_ms: c.random_range(20..800) }
    }
    /// Isolates members one by one, and reconnects them in a different order.
    Swizzle in Cut {
        real(25, 3, 1500..=5000)
        simulated(6, 3, 1000..=5000)
    }
    /// Delays all peer packets.
    Delay {
        /// Mean delay in milliseconds.
        ms: u64,
        /// Maximum deviation from the mean, which also reorders packets.
        jitter_ms: u64,
    } in Link {
        real(30, 3, 1500..=5000) |c| { ms: c.random_range(5..150), jitter_ms: ms / 2 }
        simulated(7, 3, 500..=5000) |c| { ms: c.random_range(5..200), jitter_ms: c.random_range(0..=ms) }
    }
    /// Reorders peer packets.
    Reorder {
        /// Maximum delay in milliseconds.
        ms: u64,
    } in Link {
        real(20, 3, 1500..=5000) |c| { ms: c.random_range(40..150) }
        not_simulated("TCP masks this fault; use the `messages` fault")
    }
    /// Drops peer packets.
    Loss {
        /// Loss rate.
        percent: u32,
    } in Link {
        real(30, 3, 1500..=5000) |c| { percent: c.random_range(2..35) }
        simulated(8, 3, 500..=5000) |c| { percent: c.random_range(1..30) }
    }
    /// Duplicates peer packets.
    Duplicate {
        /// Duplication rate.
        percent: u32,
    } in Link {
        real(20, 3, 1500..=5000) |c| { percent: c.random_range(10..60) }
        not_simulated("TCP masks this fault; use the `messages` fault")
    }
    /// Limits the target's bandwidth.
    SlowLink {
        target: Target,
        /// Kilobits per second.
        kbit: u64,
    } in Link {
        real(20, 3, 1500..=5000) |c| { target: minority_target(c), kbit: c.random_range(48..2000) }
        simulated(9, 3, 500..=4000) |c| { target: minority_target(c), kbit: c.random_range(64..2000) }
    }
    /// Every connection of the target is reset.
    Reset { target: Target } in Link {
        real(25, 1, 300..=1000) |c| { target: any_target(c, 8) }
        simulated(10, 3, 50..=500) |c| { target: any_target(c, 6) }
    }
    /// SIGKILL; started again when healed.
    Kill { target: Target } in Process {
        real(60, 1, 100..=4000) |c| { target: any_target(c, 8) }
        simulated(13, 1, 50..=3000) |c| { target: any_target(c, 6) }
    }
    /// Repeated SIGKILL during start-up.
    KillInStartUp { target: Target } in Process {
        real(20, 1, 1500..=4000) |c| { target: minority_target(c) }
        simulated(17, 1, 500..=3000) |c| { target: minority_target(c) }
    }
    /// Repeated SIGKILL and restart.
    KillLoop {
        /// Resolved again in each round.
        target: Target,
        /// Time between kills, in milliseconds.
        period_ms: u64,
    } in Process {
        real(20, 1, 2500..=6000) |c| { target: minority_target(c), period_ms: c.random_range(200..1500) }
        simulated(18, 1, 1000..=5000) |c| { target: minority_target(c), period_ms: c.random_range(50..2000) }
    }
    /// SIGTERM; started again when healed.
    Terminate { target: Target } in Process {
        real(25, 1, 100..=2000) |c| { target: minority_target(c) }
        simulated(16, 1, 50..=2000) |c| { target: minority_target(c) }
    }
    /// SIGSTOP until healed.
    Pause { target: Target } in Process {
        real(50, 1, 300..=6000) |c| { target: any_target(c, 8) }
        simulated(19, 1, 50..=6000) |c| { target: any_target(c, 6) }
    }
    /// Limits the target's CPU time.
    Cpu {
        target: Target,
        /// Percentage of one core.
        percent: u32,
    } in Resource {
        real(15, 3, 1500..=4000) |c| { target: minority_target(c), percent: c.random_range(1..8) }
        not_simulated("the simulation has no resource limits")
    }
    /// Limits the target's memory to slightly more than it uses.
    Memory {
        target: Target,
        /// Headroom in MiB.
        spare_mib: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), spare_mib: c.random_range(1..32) }
        not_simulated("the simulation has no resource limits")
    }
    /// Limits the target's file descriptors to slightly more than it uses.
    Descriptors {
        target: Target,
        /// Headroom in descriptors.
        spare: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), spare: c.random_range(0..8) }
        not_simulated("the simulation has no resource limits")
    }
    /// Clients connect to the target and leave their connections open, idle.
    LeakConnections {
        target: Target,
        /// Number of connections.
        count: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), count: c.random_range(100..1000) }
        not_simulated("the simulation has no resource limits")
    }
    /// Steps the target's wall clock.
    ClockJump {
        target: Target,
        /// Offset in seconds.
        seconds: i64,
    } in Clock {
        real(25, 1, 1500..=5000) |c| { target: any_target(c, 8), seconds: any(c, [-3600, -300, 300, 3600]) }
        not_simulated("a simulated member never reads the wall clock")
    }
    /// Steps the target's wall clock back and forth.
    ClockStrobe {
        target: Target,
        /// Offset in milliseconds.
        ms: i64,
        /// Time between steps, in milliseconds.
        period_ms: u64,
    } in Clock {
        real(15, 1, 1500..=5000) |c| { target: any_target(c, 8), ms: 4000, period_ms: c.random_range(50..200) }
        not_simulated("a simulated member never reads the wall clock")
    }
    /// Changes the rate of the target's wall clock.
    ClockRate {
        target: Target,
        /// Percentage of the true rate.
        percent: u32,
    } in Clock {
        real(15, 1, 2000..=6000) |c| { target: minority_target(c), percent: any(c, [50, 80, 150, 300]) }
        not_simulated("a simulated member never reads the wall clock")
    }
    /// Power failure, which loses unsynced data. The target restarts when healed.
    PowerCut { target: Target } in Disk {
        real(50, 1, 200..=3000) |c| { target: any_target(c, 8) }
        simulated(14, 1, 50..=3000) |c| { target: any_target(c, 6) }
        simulated(15, 1, 50..=3000) |c| { target: any_target(c, 6) }
    }
    /// The disk is full.
    DiskFull { target: Target } in Disk {
        real(20, 1, 1000..=4000) |c| { target: minority_target(c) }
        simulated(25, 1, 500..=3000) |c| { target: minority_target(c) }
    }
    /// Delays every fsync.
    DiskSlow {
        target: Target,
        /// Delay in milliseconds.
        ms: u64,
    } in Disk {
        real(25, 1, 1500..=5000) |c| { target: minority_target(c), ms: c.random_range(20..400) }
        simulated(21, 1, 500..=4000) |c| { target: any_target(c, 6), ms: c.random_range(5..500) }
    }
    /// Delays every fsync on all members, and kills the target meanwhile. The target restarts when healed.
    KillAmidSlowSyncs {
        target: Target,
        /// Delay in milliseconds.
        ms: u64,
    } in Disk {
        real(15, 3, 1500..=5000) |c| { target: minority_target(c), ms: c.random_range(20..400) }
        not_simulated("in simulation, combine two overlapping faults instead")
    }
    /// The disk hangs until healed.
    DiskHang { target: Target } in Disk {
        real(25, 1, 800..=6000) |c| { target: minority_target(c) }
        simulated(22, 1, 300..=6000) |c| { target: minority_target(c) }
    }
    /// One fsync fails.
    SyncError {
        target: Target,
        /// Number of the failing fsync, counted from 1.
        when: u64,
    } in Disk {
        real(20, 1, 500..=2500) |c| { target: single_target(c), when: c.random_range(1..20) }
        simulated(23, 1, 200..=2000) |c| { target: minority_target(c), when: c.random_range(1..30) }
    }
    /// A write to a file fails, once.
    WriteError {
        target: Target,
        /// Number of the failing write, counted from 1.
        when: u64,
    } in Disk {
        real(15, 1, 500..=2500) |c| { target: single_target(c), when: c.random_range(1..20) }
    }
    /// All reads of files fail until healed.
    ReadError { target: Target } in Disk {
        real(15, 1, 1000..=5000) |c| { target: minority_target(c) }
        not_simulated("a simulated member keeps its state in memory")
    }
    /// The disk turns read-only.
    DiskReadOnly { target: Target } in Disk {
        real(15, 1, 500..=2500) |c| { target: single_target(c) }
        simulated(24, 1, 200..=2000) |c| { target: minority_target(c) }
    }
    /// Bits of a file flip while the target is down.
    FlipBits {
        target: Target,
        /// Kind of file.
        file: FileKind,
        /// Number of bits.
        bits: u32,
    } in Corruption {
        real(20, 3, 500..=3000) |c| { target: single_target(c), file: file(c), bits: c.random_range(1..20) }
        not_simulated("files can be corrupted only with real processes")
    }
    /// A file is truncated while the target is down.
    Truncate {
        target: Target,
        /// Kind of file.
        file: FileKind,
    } in Corruption {
        real(15, 3, 500..=3000) |c| { target: single_target(c), file: file(c) }
        not_simulated("files can be corrupted only with real processes")
    }
    /// Two files of one kind are swapped while the target is down.
    SwapFiles {
        target: Target,
        /// Kind of file.
        file: FileKind,
    } in Corruption {
        real(10, 3, 500..=3000) |c| { target: single_target(c), file: file(c) }
        not_simulated("files can be corrupted only with real processes")
    }
    /// While the target is down, its data directory is replaced with a copy from the start of the fault.
    RollBack { target: Target } in Corruption {
        real(15, 3, 1500..=4000) |c| { target: single_target(c) }
        not_simulated("files can be corrupted only with real processes")
    }
    /// Arms a failpoint in the target. Needs a build with the `chaos` feature.
    Point {
        target: Target,
        /// The failpoint's name.
        point: String,
        /// The action at the failpoint.
        action: PointAction,
    } in Code {
        simulated(26, 1, 300..=3000) |c| { target: any_target(c, 6), point: point(c), action: point_action(c) }
    }
    /// Compacts the MVCC store.
    Compact {
        /// Number of revisions to keep.
        behind: i64,
    } in Upkeep {
        real(30, 1, 0..=100) |c| { behind: c.random_range(0..50) }
        simulated(27, 1, 0..=50) |c| { behind: c.random_range(0..100) }
    }
    /// Defragments the target.
    Defragment { target: Target } in Upkeep {
        real(20, 1, 0..=100) |c| { target: any_target(c, 8) }
        simulated(28, 1, 0..=50) |c| { target: any_target(c, 6) }
    }
    /// Transfers Raft leadership.
    MoveLeader in Upkeep {
        real(30, 3, 0..=100)
        simulated(29, 3, 0..=50)
    }
    /// Transfers leadership to a member that was just killed. That member restarts when healed.
    MoveLeaderToDead in Upkeep {
        real(15, 3, 100..=2000)
        not_simulated("in simulation, combine two overlapping faults instead")
    }
    /// One member after another is stopped with SIGTERM and started again.
    RollingRestart in Upkeep {
        real(10, 3, 0..=100)
        simulated(30, 3, 0..=50)
    }
    /// The target loses its applied state while it is down, and keeps its log.
    LoseState { target: Target } in Corruption {
        simulated(20, 3, 50..=2000) |c| { target: minority_target(c) }
    }
    /// Faults of single peer messages, in simulation only. Each field is a probability per message, in thousandths.
    Messages {
        /// The message's stream breaks before delivery.
        broken: u32,
        /// The message arrives up to two seconds later than others on its stream.
        late: u32,
        /// The message is duplicated, if the protocol must tolerate that.
        twice: u32,
        /// A much older message is replayed before it.
        replayed: u32,
    } in Link {
        simulated(11, 3, 1000..=6000) |c| {
            broken: c.random_range(0..20),
            late: c.random_range(0..80),
            twice: c.random_range(0..200),
            replayed: c.random_range(0..100),
        }
    }
    /// The last snapshot that the target was sent arrives again. In simulation only.
    StaleSnapshot { target: Target } in Link {
        simulated(12, 3, 50..=500) |c| { target: any_target(c, 6) }
    }
    /// The thread that writes the target's state store stalls at every write, in the middle of its batches.
    StallFlusher {
        target: Target,
        /// Delay per system call, in milliseconds.
        ms: u64,
    } in Disk {
        not_simulated("a simulated state store writes a batch in one step")
    }
    /// A backup of the target is downloaded and compared with the model.
    Backup { target: Target } in Upkeep {
        not_simulated("the server creates backups on a separate thread")
    }
    /// The disk hangs until clients have written enough to fill the target's buffers. Needs the bulk workload.
    LongDiskHang {
        target: Target,
        /// Amount of large writes, in MiB.
        mib: usize,
    } in Disk {
        not_simulated("the simulation has no resource limits")
    }
    /// Limits a follower's bandwidth until clients have written more than the Raft log may hold. Needs the ballast workload.
    SlowFollower {
        /// Kilobits per second.
        kbit: u64,
        /// Amount of large writes, in MiB.
        mib: usize,
    } in Link {
        not_simulated("the simulation has no resource limits")
    }
    /// All members are killed and restart one by one, some without their data. The duration is the pause after each start.
    WipeDisks {
        /// The members' disks, in start order.
        order: Vec<DiskState>,
    } in Disk {
        not_simulated("only real processes query their peers at their first start")
    }
    /// All members restart, and each peer URL leads to another member until healed. Open connections stay misdirected.
    SwapAddresses in Cut {
        not_simulated("the simulated network does not reuse connections")
    }
    /// One member restarts without its data, and must rejoin. Needs autopilot.
    Wipe {
        target: Target,
        /// Follows the removal of the old member ID, after a random part of the fault's duration.
        interruption: Option<Interruption>,
    } in Disk {
        not_simulated("only real processes join by autopilot")
    }
    /// The target restarts without its data, and is partitioned from the other members until healed. Needs autopilot.
    WipeIsolated { target: Target } in Disk {
        not_simulated("only real processes join by autopilot")
    }
    /// All members but one restart without their data, and get it back when healed. Needs autopilot.
    WipeMajority {
        /// State of the remaining member.
        survivor: Survivor,
    } in Disk {
        not_simulated("only real processes join by autopilot")
    }
    /// One member stops until it is removed, and then restarts with its old data. Needs autopilot.
    RemoveMember {
        target: Target,
        /// Cause of the removal.
        by: Removal,
    } in Upkeep {
        not_simulated("only real processes join by autopilot")
    }
    /// An operator causes an incident, and then follows the advice in the server logs. Only in simulation, and without other faults.
    Operator {
        /// The incident.
        incident: Incident,
    } in Upkeep {}
    /// The target's large peer messages stall their streams, and small ones pass. Only in simulation.
    WrongMtu {
        target: Target,
        /// Size of the largest message that passes.
        bytes: usize,
    } in Link {}
}

impl Fault {
    /// Returns the fault's name in plans, histories and reports.
    pub fn kind(&self) -> String {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::String(name)) => name,
            Ok(serde_json::Value::Object(fields)) => {
                fields.keys().next().cloned().unwrap_or_default()
            }
            _ => String::new(),
        }
    }

    /// Returns whether the cluster's progress determines how long the fault takes. Paced faults run one at a time, and the load
    /// continues until the last one has ended.
    pub fn is_paced(&self) -> bool {
        matches!(
            self,
            Self::LongDiskHang { .. }
                | Self::SlowFollower { .. }
                | Self::WipeDisks { .. }
                | Self::SwapAddresses
                | Self::Wipe { .. }
                | Self::WipeIsolated { .. }
                | Self::WipeMajority { .. }
                | Self::RemoveMember { .. }
                | Self::Operator { .. }
        )
    }

    /// Returns whether the target exists in a cluster of `members`.
    pub fn has_target_in(&self, members: u64) -> bool {
        members > 1 || !matches!(self.target(), Some(Target::Follower | Target::Minority))
    }
}

/// Returns a random element.
fn any<T: Copy, const N: usize>(rng: &mut SmallRng, choices: [T; N]) -> T {
    *choices.choose(rng).unwrap_or(&choices[0])
}

/// Returns a target that leaves a quorum, with a bias towards the leader.
pub fn minority_target(rng: &mut SmallRng) -> Target {
    use Target::{Any, Follower, Leader, Minority};
    any(rng, [Leader, Leader, Follower, Any, Minority])
}

/// Like [`minority_target`], but two out of `cases` targets cause a loss of quorum.
fn any_target(rng: &mut SmallRng, cases: i32) -> Target {
    match rng.random_range(0..cases) {
        0 => Target::All,
        1 => Target::Majority,
        _ => minority_target(rng),
    }
}

/// Returns a single member, whose data can be corrupted without data loss.
fn single_target(rng: &mut SmallRng) -> Target {
    any(rng, [Target::Leader, Target::Follower, Target::Any])
}

fn file(rng: &mut SmallRng) -> FileKind {
    any(rng, [FileKind::Log, FileKind::State, FileKind::Meta])
}

/// Names of the server's failpoints that plans target.
pub const POINTS: &[&str] = &[
    "log.before_write",
    "log.before_sync",
    "log.after_sync",
    "segment.before_rename",
    "segment.after_rename",
    "purge.before_remove",
    "purge.after_remove",
    "vote.before_save",
    "vote.after_save",
    "truncate.before",
    "apply.before",
    "apply.before_rows",
    "apply.after_rows",
    "apply.before_answer",
    "flush.before_write",
    "flush.after_write",
    "flush.before_sync",
    "flush.after_sync",
    "snapshot.build",
    "snapshot.send",
    "snapshot.receive",
    "install.before_replace",
    "install.after_replace",
    "compact.batch",
    "watch.send",
    "watch.scan",
    "watch.reset",
    "lease.expire",
    "lease.renew",
    "read_index.send",
    "read_index.answer",
    "read_index.receive",
    "forward.send",
    "forward.receive",
];

/// Returns a random action, usually a crash.
pub fn point_action(rng: &mut SmallRng) -> PointAction {
    match rng.random_range(0..4) {
        0 => PointAction::Stall(rng.random_range(10..1500)),
        _ => PointAction::Crash,
    }
}

fn point(rng: &mut SmallRng) -> String {
    (*POINTS.choose(rng).unwrap_or(&POINTS[0])).to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_fault_is_called_by_its_name_in_the_file() {
        assert_eq!(Fault::Bridge.kind(), "bridge");
        let kill = Fault::Kill {
            target: Target::Leader,
        };
        assert_eq!(kill.kind(), "kill");
    }

    #[test]
    fn whom_a_fault_is_about_is_known_wherever_it_says_so() {
        let target = Target::Leader;
        assert_eq!(
            Fault::Flap {
                target,
                period_ms: 1
            }
            .target(),
            Some(target)
        );
        assert_eq!(Fault::Compact { behind: 1 }.target(), None);
        assert_eq!(Fault::Ring.target(), None);
    }

    #[test]
    fn every_simulated_fault_has_a_place_of_its_own() {
        let places: BTreeSet<usize> = SIMULATED.iter().map(|(place, _)| *place).collect();
        assert!(places.into_iter().eq(0..SIMULATED.len()));
    }
}
