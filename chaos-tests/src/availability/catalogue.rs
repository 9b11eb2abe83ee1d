//! The fault scenarios of the availability benchmark.

use super::outage::Since;
use crate::plan::{DiskKind, Fault, Load, Plan, PlannedFault, Server, Target, Workload};
use crate::seed;
use Fault::{
    AnswersNobody, Bridge, ClockJump, ClockRate, ClockStrobe, Compact, Cpu, CutClients, CutLink,
    Defragment, Delay, Descriptors, DiskFull, DiskHang, DiskReadOnly, DiskSlow, Duplicate, Flap,
    Isolate, Kill, KillAmidSlowSyncs, KillInStartUp, KillLoop, LeakConnections, LoseState, Loss,
    Memory, MoveLeader, MoveLeaderToDead, OneWay, Pause, PowerCut, ReadError, Reorder, Reset, Ring,
    RollingRestart, SlowLink, Swizzle, SyncError, Terminate, WriteError,
};
use Target::{All, Follower, Leader, Majority};

/// A row of the table: one fault, or several concurrent ones.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The row's name.
    pub name: &'static str,
    /// Description for the documentation.
    pub what: &'static str,
    /// When the downtime measurement starts.
    pub since: Since,
    /// How long the fault lasts.
    pub seconds: u64,
    /// `--heartbeat-interval`, in milliseconds.
    pub heartbeat_ms: u64,
    /// `--election-timeout`, in milliseconds.
    pub election_ms: u64,
    /// Cluster size.
    pub members: u64,
    open_files: Option<u64>,
    faults: &'static [Fault],
}

const fn row(name: &'static str, faults: &'static [Fault], what: &'static str) -> Row {
    Row {
        name,
        what,
        since: Since::Beginning,
        seconds: 5,
        heartbeat_ms: 100,
        election_ms: 1000,
        members: 3,
        open_files: None,
        faults,
    }
}

impl Row {
    /// Overrides the default Raft timers.
    const fn timers(mut self, heartbeat_ms: u64, election_ms: u64) -> Self {
        self.heartbeat_ms = heartbeat_ms;
        self.election_ms = election_ms;
        self
    }

    /// Overrides the fault's duration.
    #[must_use]
    pub const fn lasting(mut self, seconds: u64) -> Self {
        self.seconds = seconds;
        self
    }

    /// Overrides the cluster size.
    #[must_use]
    pub const fn of(mut self, members: u64) -> Self {
        self.members = members;
        self
    }

    /// Marks a fault that leaves the cluster without a quorum until it is healed.
    const fn stops_everything(mut self) -> Self {
        self.since = Since::End;
        self
    }

    const fn open_files(mut self, open_files: u64) -> Self {
        self.open_files = Some(open_files);
        self
    }
}

/// The rows, grouped by topic.
#[rustfmt::skip]
pub const GROUPS: &[(&str, &[Row])] = &[
    ("Processes", &[
        row("leader-killed", &[Kill { target: Leader }], "The leader is killed"),
        row("leader-killed-election-500", &[Kill { target: Leader }], "The leader is killed, with a short election timeout").timers(100, 500),
        row("leader-killed-election-5000", &[Kill { target: Leader }], "The leader is killed, with a long election timeout").timers(500, 5000).lasting(12),
        row("leader-killed-of-five", &[Kill { target: Leader }], "The leader is killed in a five-member cluster").of(5),
        row("leader-stopped", &[Terminate { target: Leader }], "The leader is stopped with SIGTERM"),
        row("leader-paused", &[Pause { target: Leader }], "The leader is paused (SIGSTOP), then resumed"),
        row("leaders-killed", &[KillLoop { target: Leader, period_ms: 3000 }], "The current leader is killed and restarted every 3 s").lasting(9),
        row("follower-killed", &[Kill { target: Follower }], "A follower is killed"),
        row("follower-crash-loop", &[KillInStartUp { target: Follower }], "A follower crashes whenever it starts"),
        row("follower-paused", &[Pause { target: Follower }], "A follower is paused"),
        row("rolling-restart", &[RollingRestart], "The members are restarted one after another"),
        row("majority-killed", &[Kill { target: Majority }], "Two of three members are killed, then restarted").lasting(2).stops_everything(),
        row("power-cut", &[PowerCut { target: All }], "All members lose power, then restart").lasting(2).stops_everything(),
        row("leader-loses-state", &[LoseState { target: Leader }], "The leader crashes and loses its state store, but not its Raft log"),
    ]),
    ("Network", &[
        row("leader-isolated", &[Isolate { target: Leader }], "The leader is partitioned from its peers"),
        row("follower-isolated", &[Isolate { target: Follower }], "A follower is partitioned from its peers"),
        row("leader-hears-nothing", &[OneWay { target: Leader, inbound: true }], "One-way partition: the leader receives nothing from its peers"),
        row("leader-not-heard", &[OneWay { target: Leader, inbound: false }], "One-way partition: the leader's packets to its peers are dropped"),
        row("follower-hears-nothing", &[OneWay { target: Follower, inbound: true }], "One-way partition: a follower receives nothing from its peers"),
        row("follower-not-heard", &[OneWay { target: Follower, inbound: false }], "One-way partition: a follower's packets to its peers are dropped"),
        row("leader-address-dead", &[AnswersNobody { target: Leader }], "The leader's peer address is unreachable, but its outbound connections work (firewall rule, broken NAT)").lasting(8),
        row("follower-address-dead", &[AnswersNobody { target: Follower }], "A follower's peer address is unreachable, but its outbound connections work").lasting(8),
        row("leader-link-cut", &[CutLink { target: Leader }], "The leader and one follower can't reach each other; the third member reaches both").lasting(8),
        row("leader-flaps", &[Flap { target: Leader, period_ms: 500 }], "The leader is partitioned for half of every second").lasting(8),
        row("follower-flaps", &[Flap { target: Follower, period_ms: 500 }], "A follower is partitioned for half of every second").lasting(8),
        row("members-isolated-in-turn", &[Swizzle], "The members are partitioned one by one, then reconnected one by one").stops_everything(),
        row("two-halves-one-bridge", &[Bridge], "Bridge partition: two pairs of members reach each other only through the fifth").of(5),
        row("ring", &[Ring], "Ring partition: each of five members reaches only its two neighbours").of(5),
        row("leader-without-clients", &[CutClients { target: Leader }], "Clients can't reach the leader; members can"),
        row("leader-connections-reset", &[Reset { target: Leader }], "All connections of the leader are reset").lasting(2),
    ]),
    ("Slow and lossy links between members", &[
        row("delay-50", &[Delay { ms: 50, jitter_ms: 5 }], "50 ms one-way latency (100 ms round trip)"),
        row("delay-150", &[Delay { ms: 150, jitter_ms: 15 }], "150 ms one-way latency").lasting(8),
        row("delay-300", &[Delay { ms: 300, jitter_ms: 30 }], "300 ms one-way latency").lasting(8),
        row("delay-300-election-5000", &[Delay { ms: 300, jitter_ms: 30 }], "300 ms one-way latency, with Raft timers tuned for it").timers(500, 5000).lasting(8),
        row("jitter-100", &[Delay { ms: 100, jitter_ms: 100 }], "Up to 200 ms one-way latency, with reordering").lasting(8),
        row("delay-100-leader-killed", &[Delay { ms: 100, jitter_ms: 10 }, Kill { target: Leader }], "100 ms one-way latency, and the leader is killed").lasting(8),
        row("packets-reordered", &[Reorder { ms: 100 }], "Packets are reordered within 100 ms"),
        row("packets-lost", &[Loss { percent: 20 }], "20% packet loss"),
        row("packets-duplicated", &[Duplicate { percent: 50 }], "50% packet duplication"),
        row("leader-link-slow", &[SlowLink { target: Leader, kbit: 256 }], "The leader's link is limited to 256 kbit/s"),
    ]),
    ("CPU, memory, connections, clocks", &[
        row("leader-tenth-of-a-cpu", &[Cpu { target: Leader, percent: 10 }], "The leader is limited to a tenth of a CPU").lasting(8),
        row("follower-tenth-of-a-cpu", &[Cpu { target: Follower, percent: 10 }], "A follower is limited to a tenth of a CPU").lasting(8),
        row("leader-low-memory", &[Memory { target: Leader, spare_mib: 8 }], "The leader's memory is limited to 8 MiB above its usage"),
        row("leader-leaked-connections", &[LeakConnections { target: Leader, count: 700 }], "Clients keep 700 connections open to the leader, whose file descriptor limit is 512").open_files(512),
        row("follower-leaked-connections", &[LeakConnections { target: Follower, count: 700 }], "Clients keep 700 connections open to a follower, whose file descriptor limit is 512").open_files(512),
        row("leader-out-of-files", &[Descriptors { target: Leader, spare: 4 }], "The leader runs out of file descriptors"),
        row("leader-clock-jumps", &[ClockJump { target: Leader, seconds: 3600 }], "The leader's clock jumps ahead by an hour"),
        row("leader-clock-strobes", &[ClockStrobe { target: Leader, ms: 4000, period_ms: 100 }], "The leader's clock jumps by 4 s, back and forth"),
        row("leader-clock-fast", &[ClockRate { target: Leader, percent: 300 }], "The leader's clock runs three times too fast"),
    ]),
    ("Disks", &[
        row("follower-syncs-50", &[DiskSlow { target: Follower, ms: 50 }], "Each fsync on a follower takes 50 ms longer"),
        row("follower-syncs-500", &[DiskSlow { target: Follower, ms: 500 }], "… 500 ms longer"),
        row("leader-syncs-50", &[DiskSlow { target: Leader, ms: 50 }], "Each fsync on the leader takes 50 ms longer"),
        row("leader-syncs-200", &[DiskSlow { target: Leader, ms: 200 }], "… 200 ms longer"),
        row("leader-syncs-500", &[DiskSlow { target: Leader, ms: 500 }], "… 500 ms longer").lasting(8),
        row("all-syncs-50", &[DiskSlow { target: All, ms: 50 }], "Each fsync on every member takes 50 ms longer"),
        row("all-syncs-200", &[DiskSlow { target: All, ms: 200 }], "… 200 ms longer"),
        row("all-syncs-500", &[DiskSlow { target: All, ms: 500 }], "… 500 ms longer").lasting(8),
        row("all-syncs-50-leader-killed", &[KillAmidSlowSyncs { target: Leader, ms: 50 }], "Each fsync on every member takes 50 ms longer, and the leader is killed"),
        row("all-syncs-200-leader-killed", &[KillAmidSlowSyncs { target: Leader, ms: 200 }], "… 200 ms longer").lasting(8),
        row("all-syncs-400-leader-killed", &[KillAmidSlowSyncs { target: Leader, ms: 400 }], "… 400 ms longer").lasting(12),
        row("all-syncs-500-leader-killed", &[KillAmidSlowSyncs { target: Leader, ms: 500 }], "… 500 ms longer").lasting(15),
        row("leader-disk-full", &[DiskFull { target: Leader }], "The leader's disk is full"),
        row("follower-disk-full", &[DiskFull { target: Follower }], "A follower's disk is full"),
        row("leader-disk-hangs", &[DiskHang { target: Leader }], "The leader's disk hangs"),
        row("follower-disk-hangs", &[DiskHang { target: Follower }], "A follower's disk hangs"),
        row("leader-sync-fails", &[SyncError { target: Leader, when: 1 }], "An fsync fails on the leader"),
        row("leader-write-fails", &[WriteError { target: Leader, when: 1 }], "A disk write fails on the leader"),
        row("leader-reads-fail", &[ReadError { target: Leader }], "All disk reads fail on the leader"),
        row("leader-disk-read-only", &[DiskReadOnly { target: Leader }], "The leader's disk turns read-only"),
    ]),
    ("Maintenance", &[
        row("leader-moved", &[MoveLeader], "Leadership is moved to another member").lasting(2),
        row("leader-moved-to-dead", &[MoveLeaderToDead], "Leadership is transferred to a member that has just crashed"),
        row("compaction", &[Compact { behind: 10 }], "History is compacted").lasting(2),
        row("leader-defragmented", &[Defragment { target: Leader }], "The leader's store is defragmented").lasting(2),
    ]),
];

/// All rows.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().flat_map(|(_, rows)| *rows)
}

/// Delay before the first fault, to measure the baseline.
const CALM_MS: u64 = 1000;

/// Delay between consecutive faults.
const APART_MS: u64 = 1000;

/// Interval between calls of the same kind to the same member.
const PACE_MS: u64 = 100;

impl Row {
    /// Returns the plan for one run of this row. The load and the faults end together.
    pub fn plan(&self, run: &str) -> Plan {
        let end_ms = CALM_MS + (self.seconds * 1000).max(APART_MS * self.faults.len() as u64);
        let begins = (0..).map(|number| CALM_MS + number * APART_MS);
        let faults = begins
            .zip(self.faults)
            .map(|(at_ms, fault)| PlannedFault::new(at_ms, end_ms - at_ms, fault.clone()));
        Plan {
            name: format!("{} {run}", self.name),
            // The same for every product.
            seed: seed::stream_seed(0, self.name),
            members: self.members,
            server: Server {
                heartbeat_ms: self.heartbeat_ms,
                election_ms: self.election_ms,
                // More than a run's number of Raft log entries.
                snapshot_count: 10_000,
                disk: DiskKind::Ext4,
                open_files: self.open_files,
                ..Server::default()
            },
            duration_ms: end_ms,
            workloads: vec![Load::new(Workload::Pulse, 1, PACE_MS)],
            faults: faults.collect(),
            gates: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::generate::fault_names;

    /// The harness isolates a member with such corruption, so clients see the same as in `follower-isolated`.
    const DAMAGE: [&str; 4] = ["flip_bits", "truncate", "swap_files", "roll_back"];

    #[test]
    fn every_fault_has_a_row() {
        let faults = rows().flat_map(|row| row.faults);
        let mut known: BTreeSet<String> = faults.map(Fault::kind).collect();
        known.extend(DAMAGE.map(str::to_owned));
        let lacking: Vec<String> = fault_names().filter(|name| !known.contains(name)).collect();
        assert_eq!(lacking, [""; 0]);
    }

    #[test]
    fn row_names_are_unique() {
        let names: BTreeSet<&str> = rows().map(|row| row.name).collect();
        assert_eq!(names.len(), rows().count());
    }
}
