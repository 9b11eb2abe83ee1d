//! The runs of clusters with autopilot.

use rand::RngExt;
use rand::seq::SliceRandom;

use super::{load, operational, with_gates};
use crate::fault::{Interruption, Removal, Survivor};
use crate::generate::{self, PlanSpec};
use crate::plan::Target::{Any, Follower, Leader, Member};
use crate::plan::{Fault, Plan, Target, Workload};
use crate::seed;

/// How long a mutant's trial waits for a wiped member to serve. The run ends as soon as one does.
const TRIAL_MS: u64 = 20_000;

/// Returns the run of the quick campaign.
pub fn quick(seed: u64) -> Plan {
    let faults = faults().into_iter().map(|fault| (1200, fault));
    with_gates(base("autopilot-heals", seed, faults.collect()))
}

/// Returns a run with the faults in random order, during random partitions. Successive `turn`s go through all combinations of
/// cluster size, TLS and authentication.
pub fn soak(seed: u64, turn: u64) -> Plan {
    let name = format!("autopilot {turn}");
    let mut rng = seed::stream(seed, &name);
    let members = if turn & 1 == 0 { 5 } else { 3 };
    let mut faults = faults();
    faults.push(remove(Any, Removal::ResizeAndKill));
    // Three members are the default minimum size.
    faults.extend((members > 3).then(|| remove(Any, Removal::Timeout)));
    faults.shuffle(&mut rng);
    let held = faults
        .into_iter()
        .map(|it| (rng.random_range(500..5000), it));
    let mut plan = base(&name, seed, held.collect());
    plan.members = members;
    // No partition may last the ten election timeouts after which a surplus voter is removed.
    (plan.server.heartbeat_ms, plan.server.election_ms) = (100, 1000);
    plan.server.flags = vec!["--remove-dead-after=15s".to_owned()];
    (plan.server.tls, plan.server.users) = (turn & 2 == 0, turn & 4 != 0);
    plan.workloads.push(load(Workload::Lock));
    let spec = PlanSpec {
        members: Some(members),
        seconds: Some(100),
        faults: ["isolate", "one_way", "bridge"].map(str::to_owned).into(),
        ..PlanSpec::default()
    };
    let mut partitions = generate::plan(plan.seed, &spec);
    plan.duration_ms = partitions.duration_ms;
    // Promotions and removals need a stable leader, so the partitions come in bursts.
    partitions.faults.retain(|it| it.at_ms % 30_000 < 10_000);
    plan.faults.extend(partitions.faults);
    with_gates(plan)
}

/// Returns a run in which the wiped members find no member with data.
pub fn survivor_down(seed: u64) -> Plan {
    let faults = vec![(TRIAL_MS, wipe_majority(Survivor::Down))];
    with_gates(base("survivor-is-down", seed, faults))
}

/// Returns a run in which the wiped members find only a member that lacks acknowledged writes.
pub fn survivor_stale(seed: u64) -> Plan {
    let faults = vec![(TRIAL_MS, wipe_majority(Survivor::Stale))];
    with_gates(base("survivor-is-stale", seed, faults))
}

/// Returns the faults that wait for no long timeout.
fn faults() -> Vec<Fault> {
    let wipe = |target, interruption| Fault::Wipe {
        target,
        interruption,
    };
    vec![
        wipe_majority(Survivor::Down),
        Fault::WipeIsolated { target: Member(1) },
        wipe(Leader, None),
        wipe_majority(Survivor::Stale),
        wipe(Follower, Some(Interruption::Kill)),
        wipe(Any, Some(Interruption::Wipe)),
        wipe(Follower, Some(Interruption::KillOthers)),
        remove(Leader, Removal::ResizeAndStop),
        wipe_majority(Survivor::Leader),
    ]
}

fn wipe_majority(survivor: Survivor) -> Fault {
    Fault::WipeMajority { survivor }
}

fn remove(target: Target, by: Removal) -> Fault {
    Fault::RemoveMember { target, by }
}

fn base(name: &str, seed: u64, faults: Vec<(u64, Fault)>) -> Plan {
    let mut plan = operational::base(name, seed, 0, faults);
    plan.server.autopilot = true;
    // Elections and promotions take most of the time.
    (plan.server.heartbeat_ms, plan.server.election_ms) = (50, 500);
    // Joining members need a snapshot.
    plan.server.snapshot_count = 200;
    // All faults are paced, so the load lasts until the last one has ended.
    plan.duration_ms = plan.faults[0].at_ms;
    plan
}
