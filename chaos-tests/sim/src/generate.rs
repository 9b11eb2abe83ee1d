//! Generates a simulation plan from a seed. Each plan uses a few kinds of faults and workloads heavily (swarm testing).

use std::collections::BTreeSet;

use chaos_tests::fault::{Draw, Fault, SIMULATED, Target};
use chaos_tests::generate::{draw_members, draw_quotas, draw_sessions, draw_shards, draw_users};
use chaos_tests::plan::{DiskKind, Gate, Load, Plan, PlannedFault, Server, Workload};
use chaos_tests::seed;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

/// Time before the first fault, in milliseconds.
const WARM_UP_MS: u64 = 1000;
/// Fault-free time at the end of a run with leases or waiters, in milliseconds. Checkers need it to call an expiry or a grant
/// late.
const CALM_MS: u64 = 8000;
/// Number of fault kinds in a plan.
const KINDS_IN_PLAN: std::ops::RangeInclusive<usize> = 2..=5;

/// Not in [`SIMULATED`], because it has no effect without large messages.
const WRONG_MTU: Fault = Fault::WrongMtu {
    target: Target::Leader,
    bytes: 1400,
};

/// The plan of `seed`.
pub fn plan(seed: u64) -> Plan {
    let mut rng = seed::stream(seed, "simulated plan");
    let members = *[1, 3, 3, 3, 5, 5].choose(&mut rng).unwrap_or(&3);
    let duration_ms = rng.random_range(8..20) * 1000;
    let mut plan = Plan {
        name: format!("simulated seed {seed}"),
        seed,
        members,
        server: server(&mut rng),
        duration_ms,
        workloads: workloads(&mut rng),
        faults: faults(members, duration_ms, &mut rng),
        gates: gates(),
    };
    if draw_slow_links(&mut plan) {
        return plan;
    }
    draw_users(&mut plan, true);
    draw_members(&mut plan, true);
    draw_quotas(&mut plan);
    draw_sessions(&mut plan);
    draw_shards(&mut plan);
    draw_log_settings(&mut plan);
    draw_log_repairs(&mut plan);
    draw_leader_churn(&mut plan);
    draw_wrong_mtu(&mut plan);
    draw_observer(&mut plan);
    let is_stale = |planned: &PlannedFault| matches!(planned.fault, Fault::StaleSnapshot { .. });
    if plan.faults.iter().any(is_stale) {
        // Lagging members then need snapshots.
        plan.server.snapshot_count = plan.server.snapshot_count.min(20);
    }
    let waits = |load: &Load| {
        matches!(
            load.workload,
            Workload::Lease | Workload::Lock | Workload::Election | Workload::Recipes
        )
    };
    if plan.workloads.iter().any(waits) {
        plan.duration_ms += CALM_MS;
    }
    plan
}

/// Draws the length of the retained log, and the speed at which a restarted member loads its keys.
fn draw_log_settings(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "log settings");
    let retained = [1, 5, 20, 200].choose(&mut rng).unwrap_or(&20);
    let server = &mut plan.server;
    server
        .flags
        .push(format!("--snapshot-catchup-entries={retained}"));
    let load_ms = [None, Some(0), Some(200), Some(server.election_ms)];
    server.load_ms = *load_ms.choose(&mut rng).unwrap_or(&None);
}

/// In one of three runs with peers, replaces the faults with crashes of isolated leaders amid
/// bursts. Depending on the settings, an append, a truncation or a snapshot repairs their logs.
fn draw_log_repairs(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "log repairs");
    if plan.members < 3 || !rng.random_ratio(1, 3) {
        return;
    }
    let (election_ms, target) = (plan.server.election_ms, Target::Leader);
    // A successor with much other work would always outgrow the uncommitted entries.
    for load in &mut plan.workloads {
        load.pause_ms = load.pause_ms.max(200);
    }
    plan.workloads
        .push(Load::new(Workload::Burst, 1, election_ms));
    plan.faults.clear();
    let mut at_ms = 2 * WARM_UP_MS;
    while at_ms + 4 * election_ms <= plan.duration_ms {
        let isolated_ms = rng.random_range(election_ms / 2..election_ms);
        let down_ms = rng.random_range(50..3 * election_ms);
        let crash = match rng.random_ratio(1, 4) {
            true => Fault::Kill { target },
            false => Fault::PowerCut { target },
        };
        plan.faults.extend([
            PlannedFault::new(at_ms, isolated_ms + 50, Fault::Isolate { target }),
            PlannedFault::new(at_ms + isolated_ms, down_ms, crash),
        ]);
        at_ms += isolated_ms + down_ms + 2 * election_ms;
    }
}

/// In one of six runs with peers, draws a latency together with timers that suit it. The other
/// workloads have deadlines that assume a fast network, so such a run uses only keys and watches.
fn draw_slow_links(plan: &mut Plan) -> bool {
    const TIMINGS: [(u64, u64); 4] = [(200, 2000), (300, 3000), (500, 5000), (500, 5000)];
    let mut rng = seed::stream(plan.seed, "slow links");
    if plan.members < 3 || !rng.random_ratio(1, 6) {
        return false;
    }
    let (heartbeat_ms, election_ms) = *TIMINGS.choose(&mut rng).unwrap_or(&TIMINGS[0]);
    (plan.server.heartbeat_ms, plan.server.election_ms) = (heartbeat_ms, election_ms);
    plan.server.latency_ms = Some(election_ms * rng.random_range(4..=8) / 100);
    plan.workloads = vec![
        Load::new(Workload::Register, 2 * plan.members as u32, 200),
        Load::new(Workload::Watch, 2, 200),
    ];
    plan.faults.clear();
    let mut at_ms = election_ms;
    for _ in 0..3 {
        let target = *[Target::Follower, Target::Any]
            .choose(&mut rng)
            .unwrap_or(&Target::Any);
        let fault = match rng.random_range(0..5) {
            0 => Fault::Reset { target },
            1 => Fault::Isolate { target },
            2 => Fault::Terminate { target },
            _ => Fault::Kill { target },
        };
        let hold_ms = rng.random_range(50..2 * election_ms);
        plan.faults.push(PlannedFault::new(at_ms, hold_ms, fault));
        at_ms += hold_ms + rng.random_range(0..6 * election_ms);
    }
    plan.duration_ms = at_ms + 8 * election_ms;
    true
}

/// In one of eight runs with peers, replaces the faults with a long series of leader changes that
/// come faster than most leases expire.
fn draw_leader_churn(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "leader churn");
    if plan.members < 3 || plan.has(Workload::Members) || !rng.random_ratio(1, 8) {
        return;
    }
    plan.workloads = vec![
        Load::new(Workload::Register, 2, 200),
        Load::new(Workload::Lease, 3, 60),
    ];
    plan.faults.clear();
    plan.duration_ms = 40_000;
    let period_ms = plan.server.election_ms + rng.random_range(1000..2000);
    for at_ms in (WARM_UP_MS..plan.duration_ms - period_ms).step_by(period_ms as usize) {
        let target = Target::Leader;
        let fault = match rng.random_range(0..4) {
            0 => Fault::Kill { target },
            1 => Fault::Terminate { target },
            _ => Fault::MoveLeader,
        };
        plan.faults.push(PlannedFault::new(at_ms, 50, fault));
    }
}

/// Ends half of the runs that have bursts, and thus large messages, with a wrong MTU on the leader.
fn draw_wrong_mtu(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "wrong MTU");
    if plan.has(Workload::Burst) && rng.random() {
        let hold_ms = rng.random_range(3000..10_000);
        let planned = PlannedFault::new(plan.duration_ms, hold_ms, WRONG_MTU);
        plan.faults.push(planned);
        plan.duration_ms += hold_ms;
    }
}

/// Adds an observer to one in three runs that have at most three voters and no membership changes.
fn draw_observer(plan: &mut Plan) {
    let is_drawn = seed::stream(plan.seed, "observer").random_range(0..3) == 0;
    if is_drawn && plan.members <= 3 && !plan.has(Workload::Members) {
        plan.server.observer = true;
        plan.members += 1;
    }
}

/// Returns the gates of every run. They only rule out an idle run, and can be met before the first fault.
fn gates() -> Vec<Gate> {
    const WITHOUT_LOAD: u64 = 20;
    let facts = ["revisions/writes acknowledged", "revisions/reads compared"];
    facts.map(|fact| Gate::new(fact, WITHOUT_LOAD)).to_vec()
}

/// Returns the fault kinds that plans can contain.
pub fn kinds() -> BTreeSet<String> {
    let mut rng = seed::stream(0, "kinds");
    let kinds = SIMULATED
        .iter()
        .map(|(_, kind)| (kind.make)(&mut rng).kind());
    kinds.chain([WRONG_MTU.kind()]).collect()
}

fn server(rng: &mut SmallRng) -> Server {
    const TIMINGS: [(u64, u64); 4] = [(100, 1000), (100, 1000), (50, 500), (30, 300)];
    let (heartbeat_ms, election_ms) = *TIMINGS.choose(rng).unwrap_or(&(100, 1000));
    Server {
        heartbeat_ms,
        election_ms,
        snapshot_count: *[5, 20, 100, 1000].choose(rng).unwrap_or(&100),
        disk: DiskKind::Directory,
        flags: vec![format!(
            "--experimental-compaction-batch-limit={}",
            [3, 20, 1000].choose(rng).unwrap_or(&20)
        )],
        ..Server::default()
    }
}

fn workloads(rng: &mut SmallRng) -> Vec<Load> {
    const DRAWN: [Workload; 9] = [
        Workload::Append,
        Workload::Watch,
        Workload::Lease,
        Workload::Lock,
        Workload::Election,
        Workload::Queue,
        Workload::Barrier,
        Workload::Maintenance,
        Workload::Recipes,
    ];
    let mut drawn = DRAWN.to_vec();
    drawn.shuffle(rng);
    drawn.truncate(rng.random_range(1..=3));
    if drawn.contains(&Workload::Queue) {
        drawn.push(Workload::Jobs);
    }
    // Always include registers, on which all revision checks rely.
    drawn.push(Workload::Register);
    drawn.sort();
    drawn
        .into_iter()
        .map(|workload| Load {
            workload,
            clients: match workload {
                Workload::Lock | Workload::Election => rng.random_range(4..8),
                Workload::Maintenance => 1,
                _ => rng.random_range(2..6),
            },
            pause_ms: *[5, 20, 60, 200].choose(rng).unwrap_or(&20),
        })
        .collect()
}

fn faults(members: u64, duration_ms: u64, rng: &mut SmallRng) -> Vec<PlannedFault> {
    let possible = SIMULATED.iter().filter(|(_, kind)| kind.members <= members);
    let mut kinds: Vec<&(usize, Draw)> = possible.collect();
    kinds.sort_by_key(|(place, _)| *place);
    kinds.shuffle(rng);
    kinds.truncate(rng.random_range(KINDS_IN_PLAN));
    let overlap = rng.random_bool(0.5);
    let mut planned = Vec::new();
    let mut at_ms = WARM_UP_MS + rng.random_range(0..1000);
    while at_ms < duration_ms {
        let Some((_, kind)) = kinds.choose(rng) else {
            break;
        };
        let fault = (kind.make)(rng);
        if !fault.has_target_in(members) {
            continue;
        }
        let hold_ms = rng.random_range(kind.hold_ms.clone());
        planned.push(PlannedFault::new(
            at_ms,
            hold_ms.min(duration_ms - at_ms),
            fault,
        ));
        let rest = rng.random_range(50..2000);
        at_ms += if overlap && rng.random_bool(0.5) {
            rest
        } else {
            hold_ms + rest
        };
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_seed_gives_one_plan_and_another_seed_another() {
        assert_eq!(plan(1), plan(1));
        assert_ne!(plan(1), plan(2));
    }

    #[test]
    fn leases_and_waiters_have_time_to_be_late_after_the_last_fault() {
        let has_leases = |plan: &Plan| {
            let mut loads = plan.workloads.iter();
            loads.any(|load| load.workload == Workload::Lease)
        };
        for plan in (0..100).map(plan).filter(has_leases) {
            let ends = plan
                .faults
                .iter()
                .map(|planned| planned.at_ms + planned.hold_ms);
            let last = ends.max().unwrap_or_default();
            assert!(plan.duration_ms >= last + CALM_MS, "{}", plan.name);
        }
    }

    #[test]
    fn every_fault_of_a_plan_has_a_target() {
        for plan in (0..1000).map(plan) {
            let has_no_target =
                |planned: &&PlannedFault| !planned.fault.has_target_in(plan.members);
            assert_eq!(
                plan.faults.iter().find(has_no_target),
                None,
                "{}",
                plan.name
            );
        }
    }

    #[test]
    fn every_kind_of_fault_and_of_load_is_drawn_by_some_seed() {
        let plans: Vec<Plan> = (0..1000).map(plan).collect();
        let faults = plans.iter().flat_map(|plan| &plan.faults);
        let faults: BTreeSet<String> = faults.map(|planned| planned.fault.kind()).collect();
        assert_eq!(faults, kinds());
        let loads = plans.iter().flat_map(|plan| &plan.workloads);
        let loads: BTreeSet<Workload> = loads.map(|load| load.workload).collect();
        assert_eq!(loads.len(), 17);
    }
}
