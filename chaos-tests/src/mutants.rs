//! Mutation testing of the harness: the server's mutants, and the checkers that must catch each.
//!
//! The `batond` from `mutants/build` contains the mutants. Each trial aims workloads and faults at one mutant, and one
//! of its checkers must report a violation within a given number of runs.

mod conduct;

pub use conduct::TrialResult;

use crate::campaign::{self, autopilot, operational, operator};
use crate::fault::Incident;
use crate::plan::{
    self, DiskKind, Fault, Load, Plan, PlannedFault, PointAction, Server, Target, Workload,
};
use crate::seed;
use crate::workload::members::NO_STRICT_RECONFIG;

/// A mutant, the scenario that exposes it, and the checkers that must catch it.
#[derive(Debug, Clone, Copy)]
pub struct Trial {
    /// The mutant's name in the server.
    pub mutant: &'static str,
    /// Returns the plan that exposes the mutant, for a seed.
    scenario: fn(u64) -> Plan,
    /// Checkers, one of which must report a violation.
    pub checkers: &'static [&'static str],
    /// Maximum number of runs in which the faults hit.
    pub runs: u64,
    /// The run that catches the mutant with seed 1, if a run with reduced load does not. A stale value only costs time.
    pub first_run: Option<u64>,
    /// Mutants that depend on rare timing run in simulation.
    pub mode: Mode,
}

/// The environment of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Real processes.
    Real,
    /// Deterministic simulation.
    Simulation,
}

use Workload::{
    Election, Jobs, Lease, Lock, Members, Neighbour, Quota, Recipes, Register, Roles, Sessions,
    Shards, Watch,
};

const LEADER: Target = Target::Leader;
const FOLLOWER: Target = Target::Follower;
const ALL: Target = Target::All;
/// Start of the first fault, in milliseconds.
const FIRST_MS: u64 = 2500;
const GAP_MS: u64 = 1200;

fn point(target: Target, point: &str, action: PointAction) -> Fault {
    Fault::Point {
        target,
        point: point.to_owned(),
        action,
    }
}

/// Schedules faults back to back. Each is paired with its duration in milliseconds.
fn sequential(faults: Vec<(u64, Fault)>) -> Vec<PlannedFault> {
    plan::sequential(FIRST_MS, GAP_MS, faults)
}

/// Like [`sequential`], with the faults of `all_the_time` in force throughout.
fn sequential_during(all_the_time: Vec<Fault>, faults: Vec<(u64, Fault)>) -> Vec<PlannedFault> {
    let mut planned = sequential(faults);
    let end_ms = planned.iter().map(|p| p.at_ms + p.hold_ms).max();
    let hold_ms = end_ms.unwrap_or_default();
    planned.extend(
        all_the_time
            .into_iter()
            .map(|fault| PlannedFault::new(0, hold_ms, fault)),
    );
    planned
}

/// Defines [`TRIALS`] from one row per mutant.
macro_rules! trials {
    ($(
        $mutant:literal: $mode:ident, $($members:literal members, $workloads:expr,)? $(as in $plan:expr,)? caught by $checkers:tt in $runs:literal runs
        $(starting with $first_run:literal)?
        $(under $faults:expr)?;
    )*) => {
        /// One trial for each mutant.
        pub const TRIALS: &[Trial] = &[$(Trial {
            mutant: $mutant,
            scenario: trials!(@scenario $($members, $workloads)? $(as in $plan)? $(, $faults)?),
            checkers: &$checkers,
            runs: $runs,
            first_run: trials!(@first_run $($first_run)?),
            mode: Mode::$mode,
        },)*];
    };
    (@first_run) => { None };
    (@first_run $run:literal) => { Some($run) };
    (@scenario as in $plan:expr) => { $plan };
    (@scenario $members:literal, $workloads:expr) => { trials!(@scenario $members, $workloads, Vec::new()) };
    (@scenario $members:literal, $workloads:expr, $faults:expr) => { |seed| scenario(seed, $members, &$workloads, $faults) };
}

// Each fault is paired with its duration in milliseconds.
trials! {
    "skip-log-sync": Real, 3 members, [Register], caught by ["revisions"] in 2 runs
        under sequential(vec![(800, Fault::PowerCut { target: ALL }); 2]);
    "ack-before-sync": Simulation, 3 members, [Register], caught by ["revisions"] in 10 runs
        under sequential_during(
            vec![Fault::DiskSlow { target: ALL, ms: 50 }],
            vec![(300, Fault::PowerCut { target: ALL }); 3],
        );
    "ack-before-quorum": Real, 3 members, [Register], caught by ["revisions", "real time", "linearizability"] in 2 runs
        under sequential(vec![(4000, Fault::Isolate { target: LEADER }); 2]);
    "vote-not-saved": Simulation, 3 members, [Register], caught by ["simulation"] in 20 runs
        under sequential_during(
            vec![Fault::Delay { ms: 100, jitter_ms: 100 }],
            vec![(4000, Fault::KillLoop { target: Target::Any, period_ms: 600 }); 2],
        );
    "local-reads": Real, 3 members, [Register], caught by ["real time", "linearizability"] in 2 runs
        under sequential(vec![(3000, Fault::Isolate { target: FOLLOWER }), (3000, Fault::Isolate { target: LEADER })]);
    "read-before-apply": Simulation, 3 members, [Register], caught by ["real time", "linearizability"] in 10 runs
        under sequential(vec![(8000, Fault::Loss { percent: 20 })]);
    "applied-apart": Simulation, 3 members, [Register], caught by ["revisions", "hashes", "final reads", "liveness", "processes"] in 10 runs starting with 2
        under sequential(vec![
            (1500, point(FOLLOWER, "flush.before_write", PointAction::Crash)),
            (1500, point(LEADER, "flush.after_write", PointAction::Crash)),
            (1500, Fault::Kill { target: ALL }),
            (1500, point(LEADER, "flush.before_write", PointAction::Crash)),
            (1500, point(FOLLOWER, "flush.before_write", PointAction::Crash)),
        ]);
    "applied-twice": Real, 3 members, [Register], caught by ["revisions"] in 2 runs;
    "revision-reused": Real, 1 members, [Register], caught by ["revisions", "real time"] in 3 runs
        under sequential(vec![
            (300, Fault::Kill { target: ALL }),
            (300, Fault::Kill { target: ALL }),
            (300, Fault::Kill { target: ALL }),
            (300, Fault::Terminate { target: ALL }),
        ]);
    "compare-ignored": Real, 3 members, [Register], caught by ["revisions", "linearizability"] in 2 runs;
    "drop-tombstone": Simulation, as in restarts_after_compaction, caught by ["watch"] in 10 runs starting with 1;
    "watch-gap": Real, 3 members, [Watch], caught by ["watch"] in 2 runs
        under sequential(vec![(1000, Fault::Reset { target: ALL })]);
    "watch-duplicate": Real, 3 members, [Watch], caught by ["watch"] in 2 runs
        under sequential(vec![(1000, Fault::Reset { target: ALL })]);
    "progress-ahead": Real, 3 members, [Watch, Register], caught by ["watch"] in 4 runs;
    "progress-behind": Real, 3 members, [Watch, Register], caught by ["watch"] in 2 runs;
    "split-events": Real, 3 members, [Watch, Register], caught by ["watch", "revisions"] in 2 runs;
    "wall-clock-leases": Real, 3 members, [Lease], caught by ["lease"] in 2 runs
        under sequential(vec![
            (3000, Fault::ClockJump { target: ALL, seconds: 300 }),
            (3000, Fault::ClockJump { target: ALL, seconds: 3600 }),
        ]);
    "no-lease-extension": Real, 3 members, [Lease], caught by ["lease"] in 3 runs
        under sequential(vec![
            (1500, Fault::Kill { target: LEADER }),
            (1500, Fault::Kill { target: LEADER }),
            (100, Fault::MoveLeader),
            (100, Fault::MoveLeader),
        ]);
    "stale-expiry": Simulation, as in paused_leaders, caught by ["lease"] in 10 runs starting with 1;
    "late-expiry": Real, 3 members, [Lease], caught by ["lease"] in 2 runs;
    "keepalive-after-revoke": Real, 3 members, [Lease], caught by ["lease"] in 2 runs;
    "unordered-revoke": Real, 3 members, [Lease], caught by ["lease", "revisions", "hashes"] in 2 runs;
    "snapshot-without-leases": Real, 3 members, [Lease, Register], caught by ["lease", "revisions", "hashes", "final reads"] in 3 runs
        under sequential(vec![
            (6000, Fault::Isolate { target: FOLLOWER }),
            (100, Fault::MoveLeader),
            (100, Fault::MoveLeader),
            (1500, Fault::Kill { target: LEADER }),
        ]);
    "lock-unchecked": Simulation, 3 members, [Lock], caught by ["exclusion", "waiters"] in 10 runs starting with 1;
    "lock-out-of-order": Simulation, 3 members, [Lock], caught by ["exclusion", "waiters"] in 10 runs starting with 1;
    "waiter-stays": Simulation, 3 members, [Lock, Election], caught by ["waiters"] in 10 runs starting with 4;
    "observe-skips": Real, 3 members, [Election], caught by ["election"] in 4 runs
        under sequential(vec![(2000, point(ALL, "observe.look", PointAction::Stall(300)))]);
    "revocation-ignored": Simulation, 3 members, [Roles], caught by ["roles"] in 4 runs starting with 1;
    "nested-unchecked": Simulation, 3 members, [Roles], caught by ["roles"] in 4 runs;
    "watch-outlives-right": Simulation, 3 members, [Roles], caught by ["roles"] in 4 runs;
    "token-outlives-password": Real, 3 members, [Roles], caught by ["roles"] in 2 runs;
    "hold-unrenewed": Real, 3 members, [Recipes], caught by ["sharing"] in 4 runs;
    "call-repeated": Real, 3 members, [Recipes], caught by ["counting", "jobs"] in 4 runs;
    "guard-ignored": Real, 3 members, [Recipes], caught by ["guarding"] in 4 runs;
    "session-unrenewed": Simulation, 1 members, [Recipes], caught by ["sharing"] in 20 runs;
    "renewal-skipped": Simulation, 1 members, [Sessions], caught by ["sessions"] in 4 runs;
    "stream-releases": Simulation, 1 members, [Sessions], caught by ["sessions"] in 4 runs;
    "watermark-ignored": Simulation, 1 members, [Sessions], caught by ["sessions"] in 4 runs;
    "early-release-ignored": Simulation, 1 members, [Sessions], caught by ["sessions"] in 4 runs starting with 3;
    "retry-acquires": Simulation, 1 members, [Sessions], caught by ["sessions"] in 4 runs;
    "shard-deadline-ignored": Simulation, 1 members, [Shards], caught by ["shards"] in 4 runs;
    "shard-token-stale": Simulation, 1 members, [Shards], caught by ["shard tokens"] in 4 runs;
    "shard-departure-ignored": Simulation, 1 members, [Shards], caught by ["shard owners"] in 4 runs;
    "group-free": Simulation, 1 members, [Recipes], caught by ["jobs"] in 10 runs starting with 1;
    "lost-unsaid": Simulation, 1 members, [Recipes], caught by ["jobs"] in 10 runs;
    "attempts-ignored": Simulation, 1 members, [Jobs], caught by ["policies"] in 4 runs;
    "pause-ignored": Simulation, 1 members, [Jobs], caught by ["policies"] in 4 runs;
    "concurrency-ignored": Simulation, 1 members, [Jobs], caught by ["policies"] in 4 runs;
    "cancel-ignored": Simulation, 1 members, [Jobs], caught by ["policies"] in 4 runs;
    "follow-up-dropped": Simulation, 1 members, [Jobs], caught by ["job options"] in 4 runs;
    "deadline-ignored": Simulation, 1 members, [Jobs], caught by ["job options"] in 4 runs;
    "postponement-counted": Simulation, 1 members, [Jobs], caught by ["job options"] in 4 runs;
    "duplicate-skipped": Simulation, 1 members, [Jobs], caught by ["job options"] in 4 runs;
    "rate-ignored": Simulation, 1 members, [Jobs], caught by ["job options"] in 4 runs;
    "tick-repeated": Simulation, 3 members, [Jobs], caught by ["policies"] in 4 runs
        under sequential(vec![(1500, Fault::Kill { target: LEADER })]);
    "quota-ignored": Simulation, 1 members, [Quota], caught by ["quotas"] in 2 runs;
    "quota-leaks": Simulation, 1 members, [Quota], caught by ["quotas"] in 2 runs;
    "members-overtaken": Simulation, 5 members, [Members], caught by ["members"] in 4 runs starting with 1;
    "removed-votes": Simulation, 3 members, [Members], caught by ["members"] in 4 runs;
    "joiner-founds": Simulation, 3 members, [Members], caught by ["simulation", "revisions", "real time"] in 4 runs;
    "torn-snapshot": Real, 3 members, [Register], caught by ["store", "hashes", "revisions"] in 2 runs
        under sequential(vec![(3000, Fault::Kill { target: FOLLOWER }); 2]);
    "renewal-behind-apply": Real, 3 members, [Neighbour], caught by ["renewals"] in 4 runs;
    "stalled-member-serves": Real, as in operational::hung_disk, caught by ["liveness"] in 2 runs;
    "slow-follower-pins-log": Real, as in operational::slow_follower, caught by ["growth"] in 4 runs;
    "empty-member-votes": Real, as in operational::wiped_disks, caught by ["store"] in 2 runs;
    "stale-address-kept": Real, as in operational::swapped_addresses, caught by ["liveness"] in 2 runs;
    "outlier-clock-used": Real, as in operational::clock_skew, caught by ["pace"] in 2 runs;
    "autopilot-creates": Real, as in autopilot::survivor_down, caught by ["autopilot"] in 2 runs;
    "autopilot-keeps-id": Real, as in autopilot::survivor_stale, caught by ["real time"] in 2 runs;
    "restore-ignores-peers": Simulation, as in |seed| operator::with(seed, [Incident::Restore]),
        caught by ["one cluster"] in 20 runs starting with 1;
    "clone-keeps-id": Simulation, as in |seed| operator::with(seed, [Incident::Clone; 2]),
        caught by ["one cluster"] in 20 runs starting with 1;
    "rollback-forgotten": Simulation, as in |seed| operator::with(seed, [Incident::RollBack; 3]),
        caught by ["durability"] in 20 runs starting with 1;
    "founders-stranded": Simulation, as in |seed| operator::with(seed, [Incident::Resize, Incident::Disaster]),
        caught by ["one cluster", "operator"] in 20 runs starting with 1;
    "copy-joins-original": Simulation, as in |seed| operator::with(seed, [Incident::Stage]),
        caught by ["operator"] in 5 runs starting with 1;
    "copy-ignores-floor": Simulation, as in |seed| operator::with(seed, [Incident::Overlap; 4]),
        caught by ["one cluster", "durability"] in 20 runs starting with 1;
    "recovery-keeps-revision": Simulation, as in |seed| operator::with(seed, [Incident::Disaster]),
        caught by ["fencing"] in 5 runs starting with 1;
    "recovery-adds-a-billion": Simulation, as in |seed| operator::with(seed, [Incident::Disaster]),
        caught by ["fencing"] in 5 runs starting with 1;
    "recovery-skips-wait": Simulation, as in |seed| operator::with(seed, [Incident::Disaster]),
        caught by ["fencing"] in 5 runs starting with 1;
    "recovery-keeps-holds": Simulation, as in |seed| operator::with(seed, [Incident::Disaster]),
        caught by ["fencing"] in 5 runs starting with 1;
    "failover-restarts-ttl": Simulation, as in leader_churn, caught by ["lease"] in 2 runs starting with 1;
}

/// Returns an unnamed plan with a heavy load.
fn scenario(seed: u64, members: u64, workloads: &[Workload], faults: Vec<PlannedFault>) -> Plan {
    let end_ms = faults.iter().map(|p| p.at_ms + p.hold_ms + GAP_MS).max();
    let load = |workload: &Workload| match workload {
        Members => Load::new(Members, 2, 5),
        Sessions => Load::new(Sessions, 3, 20),
        Quota => Load::new(Quota, 2, 20),
        _ => Load::new(*workload, 6, 5),
    };
    let changes_members = workloads.contains(&Members);
    let hurry = changes_members.then(|| NO_STRICT_RECONFIG.to_owned());
    let plan = Plan {
        name: String::new(),
        seed,
        members,
        server: Server {
            snapshot_count: 100,
            disk: DiskKind::Ext4,
            flags: hurry.into_iter().collect(),
            ..Server::default()
        },
        duration_ms: end_ms.unwrap_or_default().max(10_000),
        workloads: workloads.iter().map(load).collect(),
        faults,
        gates: Vec::new(),
    };
    campaign::with_gates(plan)
}

/// Returns a plan with a light load, which makes many faults cheap to simulate.
fn light_scenario(seed: u64, members: u64, workload: Workload, faults: Vec<(u64, Fault)>) -> Plan {
    Plan {
        workloads: vec![Load::new(workload, 6, 60)],
        ..scenario(seed, members, &[workload], sequential(faults))
    }
}

/// Restarts the member after each compaction. Until a restart, watches read the compact revision
/// from the ring buffer of recent events, which hides what compaction removed from the MVCC store.
fn restarts_after_compaction(seed: u64) -> Plan {
    let round = [
        (100, Fault::Compact { behind: 0 }),
        (300, Fault::Kill { target: ALL }),
    ];
    light_scenario(seed, 1, Watch, vec![round; 10].concat())
}

/// Pauses each leader for longer than most TTLs, while its successor renews the leases.
fn paused_leaders(seed: u64) -> Plan {
    let pause = (3000, Fault::Pause { target: LEADER });
    light_scenario(seed, 3, Lease, vec![pause; 4])
}

/// Transfers leadership more often than a lease can expire.
fn leader_churn(seed: u64) -> Plan {
    let transfer = |n: u64| PlannedFault::new(FIRST_MS + 2500 * n, 50, Fault::MoveLeader);
    let mut plan = scenario(seed, 3, &[Lease], (0..16).map(transfer).collect());
    plan.workloads = vec![Load::new(Register, 2, 200), Load::new(Lease, 3, 60)];
    plan
}

impl Trial {
    /// Returns the plan of run number `run`.
    pub fn plan(&self, seed: u64, run: u64) -> Plan {
        let name = format!("{} {run}", self.mutant);
        let mut plan = (self.scenario)(seed::stream_seed(seed, &name));
        plan.name = name;
        plan.server.mutant = Some(self.mutant.to_owned());
        plan
    }

    /// Returns the plans of all runs, without end.
    pub fn plans(&self, seed: u64) -> impl Iterator<Item = Plan> {
        (1..).map(move |run| self.plan(seed, run))
    }

    /// Returns the control: the same plan without the mutant.
    fn without(mut plan: Plan) -> Plan {
        plan.name.push_str(" without it");
        plan.server.mutant = None;
        plan
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_bug_is_tried_once() {
        let names: BTreeSet<&str> = TRIALS.iter().map(|trial| trial.mutant).collect();
        assert_eq!(names.len(), TRIALS.len());
        assert!(TRIALS.len() >= 20);
    }
}
