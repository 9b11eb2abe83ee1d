//! The table of all faults: their parameters, their families in reports, and how the plan generators choose them. The nemeses
//! that inject them are in `real/nemesis/` and in the simulator.

use std::any::Any;
use std::ops::RangeInclusive;

use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};

use crate::units::Member;

/// Whom a fault is about. Resolved when the fault is made; the history says to whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// Who leads at that moment.
    Leader,
    /// Somebody who does not.
    Follower,
    /// Anybody.
    Any,
    /// As many as may fail with a quorum left, drawn.
    Minority,
    /// One more than that, drawn.
    Majority,
    /// Everybody.
    All,
    /// This one.
    Member(Member),
}

/// Files of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// Segments of the log.
    Log,
    /// The applied state.
    State,
    /// Everything else: vote, identity.
    Meta,
}

/// What happens at a point of the code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PointAction {
    /// The process ends at once, as if killed.
    Crash,
    /// The code waits this many milliseconds.
    Stall(u64),
}

/// Faults that are alike, and drawn alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Members or clients that do not reach each other.
    Cut,
    /// Links that are bad.
    Link,
    /// Processes that end or stand still.
    Process,
    /// Too little of something.
    Resource,
    /// Clocks that are wrong.
    Clock,
    /// Disks that lose, refuse or delay.
    Disk,
    /// Files that are not what was written.
    Corruption,
    /// Points of the code.
    Code,
    /// What operators do.
    Upkeep,
}

impl Family {
    /// All of them.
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

    /// Its name, also in style sheets.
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

/// How a fault is drawn for a plan.
#[derive(Debug)]
pub struct Draw {
    /// The smallest cluster it makes sense in.
    pub members: u64,
    /// How long it is held, in milliseconds.
    pub hold_ms: RangeInclusive<u64>,
    /// Draws the fault itself.
    pub make: fn(&mut SmallRng) -> Fault,
}

/// Makes [`Fault`] and all that is to be known of its variants from one row for each:
///
/// ```text
/// Name { fields } in Family {
///     real(percent of plans that have it, smallest cluster, milliseconds it is held) |chance| { fields }
///     simulated(place, smallest cluster, milliseconds it is held) |chance| { fields }
///     not_simulated("why")
/// }
/// ```
///
/// Real plans draw from rows in their order, simulated ones by their places: a new fault goes behind the others in both, or
/// no seed gives the plan it gave before.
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
            /// What it is like.
            pub fn family(&self) -> Family {
                match self { $(Self::$name { .. } => Family::$family,)* }
            }

            /// Whom it is about, if it says so.
            pub fn target(&self) -> Option<Target> {
                let fields: &[&dyn Any] = match self {
                    $(Self::$name $({ $($field,)* })? => &[$($($field,)*)?],)*
                };
                fields.iter().find_map(|field| field.downcast_ref()).copied()
            }

            /// Why the simulation does not make it.
            pub fn not_simulated(&self) -> &'static str {
                match self {
                    $($(Self::$name { .. } => $why,)?)*
                    _ => "the simulation does not know it",
                }
            }
        }

        /// The faults that plans for real processes are drawn from, with how likely each is to be in a plan, in percent.
        pub const REAL: &[(u32, Draw)] = &[
            $($(($likely, draw!($name, $members, $hold_ms $(, $c $made)?)),)?)*
        ];

        /// The faults that simulated plans are drawn from, with the place of each among them.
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
                // One after the other: a field may depend on those before it.
                $(let $field = $value;)*
                Fault::$name { $($field),* }
            },
        }
    };
}

faults! {
    /// Nothing gets between the target and the other members.
    Isolate { target: Target } in Cut {
        real(60, 3, 800..=6000) |c| { target: minority_target(c) }
        simulated(0, 3, 500..=5000) |c| { target: minority_target(c) }
    }
    /// The target hears nothing from other members, or is not heard by them.
    OneWay {
        target: Target,
        /// Whether it is the target that hears nothing.
        inbound: bool,
    } in Cut {
        real(40, 3, 800..=5000) |c| { target: minority_target(c), inbound: c.random() }
        simulated(1, 3, 500..=5000) |c| { target: minority_target(c), inbound: c.random() }
    }
    /// Nobody gets through to the target's peer address; the connections that it makes itself go on.
    AnswersNobody { target: Target } in Cut {
        real(20, 3, 800..=5000) |c| { target: minority_target(c) }
        not_simulated("a simulated link is cut for all its connections")
    }
    /// The target and one other do not see each other; everybody else sees both.
    CutLink { target: Target } in Cut {
        real(20, 3, 800..=5000) |c| { target: minority_target(c) }
    }
    /// Two halves that see each other only through one member.
    Bridge in Cut {
        real(25, 3, 800..=5000)
        simulated(2, 3, 500..=5000)
    }
    /// Every member sees a majority, and no two see the same one. Needs five members.
    Ring in Cut {
        real(25, 5, 800..=5000)
        simulated(3, 5, 500..=5000)
    }
    /// Clients do not get through to the target.
    CutClients { target: Target } in Cut {
        real(20, 1, 500..=4000) |c| { target: any_target(c, 8) }
        simulated(4, 1, 300..=3000) |c| { target: any_target(c, 6) }
    }
    /// The target is isolated and joined again, over and over.
    Flap {
        target: Target,
        /// How long each state lasts, in milliseconds.
        period_ms: u64,
    } in Cut {
        real(30, 3, 1500..=5000) |c| { target: minority_target(c), period_ms: c.random_range(100..500) }
        simulated(5, 3, 1000..=5000) |c| { target: minority_target(c), period_ms: c.random_range(20..800) }
    }
    /// Members are cut off one by one, and joined again in another order.
    Swizzle in Cut {
        real(25, 3, 1500..=5000)
        simulated(6, 3, 1000..=5000)
    }
    /// Every packet between members takes longer.
    Delay {
        /// By this many milliseconds …
        ms: u64,
        /// … more or less this many, which also changes their order.
        jitter_ms: u64,
    } in Link {
        real(30, 3, 1500..=5000) |c| { ms: c.random_range(5..150), jitter_ms: ms / 2 }
        simulated(7, 3, 500..=5000) |c| { ms: c.random_range(5..200), jitter_ms: c.random_range(0..=ms) }
    }
    /// Packets between members overtake each other.
    Reorder {
        /// Each is held for up to this many milliseconds.
        ms: u64,
    } in Link {
        real(20, 3, 1500..=5000) |c| { ms: c.random_range(40..150) }
        not_simulated("TCP hides it; see messages")
    }
    /// Packets between members get lost.
    Loss {
        /// How many of a hundred.
        percent: u32,
    } in Link {
        real(30, 3, 1500..=5000) |c| { percent: c.random_range(2..35) }
        simulated(8, 3, 500..=5000) |c| { percent: c.random_range(1..30) }
    }
    /// Packets between members come twice.
    Duplicate {
        /// How many of a hundred.
        percent: u32,
    } in Link {
        real(20, 3, 1500..=5000) |c| { percent: c.random_range(10..60) }
        not_simulated("TCP hides it; see messages")
    }
    /// The target's link is slow.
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
    /// SIGKILL while it starts, over and over.
    KillInStartUp { target: Target } in Process {
        real(20, 1, 1500..=4000) |c| { target: minority_target(c) }
        simulated(17, 1, 500..=3000) |c| { target: minority_target(c) }
    }
    /// SIGKILL and start, over and over.
    KillLoop {
        /// Who, drawn anew each time.
        target: Target,
        /// How long it may run, in milliseconds.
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
    /// The target gets little of a processor.
    Cpu {
        target: Target,
        /// Of one core.
        percent: u32,
    } in Resource {
        real(15, 3, 1500..=4000) |c| { target: minority_target(c), percent: c.random_range(1..8) }
        not_simulated("the simulation has no such limits")
    }
    /// The target gets no more memory than it has and a little.
    Memory {
        target: Target,
        /// The little, in mebibytes.
        spare_mib: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), spare_mib: c.random_range(1..32) }
        not_simulated("the simulation has no such limits")
    }
    /// The target can open few more descriptors.
    Descriptors {
        target: Target,
        /// How many.
        spare: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), spare: c.random_range(0..8) }
        not_simulated("the simulation has no such limits")
    }
    /// Clients connect to the target and leave their connections open, idle.
    LeakConnections {
        target: Target,
        /// So many.
        count: u64,
    } in Resource {
        real(10, 1, 1500..=4000) |c| { target: minority_target(c), count: c.random_range(100..1000) }
        not_simulated("the simulation has no such limits")
    }
    /// The target's clock of the day jumps.
    ClockJump {
        target: Target,
        /// By this many seconds.
        seconds: i64,
    } in Clock {
        real(25, 1, 1500..=5000) |c| { target: any_target(c, 8), seconds: any(c, [-3600, -300, 300, 3600]) }
        not_simulated("a simulated member never asks for the time of day")
    }
    /// The target's clock of the day jumps to and fro.
    ClockStrobe {
        target: Target,
        /// By this many milliseconds.
        ms: i64,
        /// How long it stays, in milliseconds.
        period_ms: u64,
    } in Clock {
        real(15, 1, 1500..=5000) |c| { target: any_target(c, 8), ms: 4000, period_ms: c.random_range(50..200) }
        not_simulated("a simulated member never asks for the time of day")
    }
    /// The target's clock of the day goes faster or slower.
    ClockRate {
        target: Target,
        /// Of what is right.
        percent: u32,
    } in Clock {
        real(15, 1, 2000..=6000) |c| { target: minority_target(c), percent: any(c, [50, 80, 150, 300]) }
        not_simulated("a simulated member never asks for the time of day")
    }
    /// The power fails: what was not synced is lost. Started again when healed.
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
    /// The disk is slow: every sync takes longer.
    DiskSlow {
        target: Target,
        /// By this many milliseconds.
        ms: u64,
    } in Disk {
        real(25, 1, 1500..=5000) |c| { target: minority_target(c), ms: c.random_range(20..400) }
        simulated(21, 1, 500..=4000) |c| { target: any_target(c, 6), ms: c.random_range(5..500) }
    }
    /// Every sync of every member takes longer, and the target is killed meanwhile; started again when healed.
    KillAmidSlowSyncs {
        target: Target,
        /// By this many milliseconds.
        ms: u64,
    } in Disk {
        real(15, 3, 1500..=5000) |c| { target: minority_target(c), ms: c.random_range(20..400) }
        not_simulated("here this is two faults at the same time")
    }
    /// The disk does not answer until healed.
    DiskHang { target: Target } in Disk {
        real(25, 1, 800..=6000) |c| { target: minority_target(c) }
        simulated(22, 1, 300..=6000) |c| { target: minority_target(c) }
    }
    /// A sync fails, once.
    SyncError {
        target: Target,
        /// Which one, counted from 1.
        when: u64,
    } in Disk {
        real(20, 1, 500..=2500) |c| { target: single_target(c), when: c.random_range(1..20) }
        simulated(23, 1, 200..=2000) |c| { target: minority_target(c), when: c.random_range(1..30) }
    }
    /// A write to a file fails, once.
    WriteError {
        target: Target,
        /// Which one, counted from 1.
        when: u64,
    } in Disk {
        real(15, 1, 500..=2500) |c| { target: single_target(c), when: c.random_range(1..20) }
    }
    /// All reads of files fail until healed.
    ReadError { target: Target } in Disk {
        real(15, 1, 1000..=5000) |c| { target: minority_target(c) }
        not_simulated("a simulated member has its state in memory")
    }
    /// The disk turns read-only.
    DiskReadOnly { target: Target } in Disk {
        real(15, 1, 500..=2500) |c| { target: single_target(c) }
        simulated(24, 1, 200..=2000) |c| { target: minority_target(c) }
    }
    /// Bits of a file flip while the target is down.
    FlipBits {
        target: Target,
        /// Where.
        file: FileKind,
        /// How many.
        bits: u32,
    } in Corruption {
        real(20, 3, 500..=3000) |c| { target: single_target(c), file: file(c), bits: c.random_range(1..20) }
        not_simulated("files are damaged in real mode")
    }
    /// A file loses its end while the target is down.
    Truncate {
        target: Target,
        /// Which.
        file: FileKind,
    } in Corruption {
        real(15, 3, 500..=3000) |c| { target: single_target(c), file: file(c) }
        not_simulated("files are damaged in real mode")
    }
    /// Two files of a kind change places while the target is down.
    SwapFiles {
        target: Target,
        /// Which.
        file: FileKind,
    } in Corruption {
        real(10, 3, 500..=3000) |c| { target: single_target(c), file: file(c) }
        not_simulated("files are damaged in real mode")
    }
    /// The data directory goes back to what it was when this fault was installed, while the target is down.
    RollBack { target: Target } in Corruption {
        real(15, 3, 1500..=4000) |c| { target: single_target(c) }
        not_simulated("files are damaged in real mode")
    }
    /// Something happens whenever the target's code comes to a point. Needs a build with fault points.
    Point {
        target: Target,
        /// The point's name.
        point: String,
        /// What happens there.
        action: PointAction,
    } in Code {
        simulated(26, 1, 300..=3000) |c| { target: any_target(c, 6), point: point(c), action: point_action(c) }
    }
    /// History is compacted.
    Compact {
        /// This many revisions behind the newest.
        behind: i64,
    } in Upkeep {
        real(30, 1, 0..=100) |c| { behind: c.random_range(0..50) }
        simulated(27, 1, 0..=50) |c| { behind: c.random_range(0..100) }
    }
    /// The target gives space back.
    Defragment { target: Target } in Upkeep {
        real(20, 1, 0..=100) |c| { target: any_target(c, 8) }
        simulated(28, 1, 0..=50) |c| { target: any_target(c, 6) }
    }
    /// Leadership moves.
    MoveLeader in Upkeep {
        real(30, 3, 0..=100)
        simulated(29, 3, 0..=50)
    }
    /// Leadership is to move to a member that was just killed; that is started again when healed.
    MoveLeaderToDead in Upkeep {
        real(15, 3, 100..=2000)
        not_simulated("here this is two faults at the same time")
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
    /// What no tool of the kernel can do to the messages between members: in simulation only. Each is a chance of a
    /// thousand, of every message.
    Messages {
        /// The stream it is on breaks before it arrives.
        broken: u32,
        /// It arrives up to two seconds later than others of its stream.
        late: u32,
        /// It arrives twice, if the protocol has to bear that.
        twice: u32,
        /// One from much earlier arrives again before it.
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
        not_simulated("the server makes a backup on a thread of its own")
    }
}

impl Fault {
    /// The word for its kind in histories and reports: its name in the plan's file.
    pub fn kind(&self) -> String {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::String(name)) => name,
            Ok(serde_json::Value::Object(fields)) => {
                fields.keys().next().cloned().unwrap_or_default()
            }
            _ => String::new(),
        }
    }

    /// Whether a cluster of so many members has somebody whom it is about.
    pub fn has_target_in(&self, members: u64) -> bool {
        members > 1 || !matches!(self.target(), Some(Target::Follower | Target::Minority))
    }
}

/// One of these.
fn any<T: Copy, const N: usize>(rng: &mut SmallRng, choices: [T; N]) -> T {
    *choices.choose(rng).unwrap_or(&choices[0])
}

/// Somebody, more often the leader than chance would have it.
pub fn minority_target(rng: &mut SmallRng) -> Target {
    use Target::{Any, Follower, Leader, Minority};
    any(rng, [Leader, Leader, Follower, Any, Minority])
}

/// The same, or, in two cases of so many, so many that nothing can be agreed on.
fn any_target(rng: &mut SmallRng, cases: i32) -> Target {
    match rng.random_range(0..cases) {
        0 => Target::All,
        1 => Target::Majority,
        _ => minority_target(rng),
    }
}

/// One member, whose data may be damaged without anything being lost.
fn single_target(rng: &mut SmallRng) -> Target {
    any(rng, [Target::Leader, Target::Follower, Target::Any])
}

fn file(rng: &mut SmallRng) -> FileKind {
    any(rng, [FileKind::Log, FileKind::State, FileKind::Meta])
}

/// Points of the code at which it is worth to crash or to stall, by their names in the server.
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

/// What happens there: mostly a crash.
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
