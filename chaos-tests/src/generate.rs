//! Generates a plan for real processes from a seed.
//!
//! Each plan uses a weighted subset of the workloads and faults. Many runs that each stress a few features find more bugs than
//! runs that use every feature a little (swarm testing; Groce et al., ISSTA 2012).

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::fault::{Draw, Family, Fault, REAL, Target};
use crate::plan::{DiskKind, Load, Plan, PlannedFault, Server, Workload};
use crate::seed;
use crate::workload::members::NO_STRICT_RECONFIG;

/// Constraints on a generated plan. Everything else is random.
#[derive(Debug, Clone, Default)]
pub struct PlanSpec {
    /// Cluster size.
    pub members: Option<u64>,
    /// Duration of workloads and faults.
    pub seconds: Option<u64>,
    /// The workloads.
    pub workloads: Vec<Workload>,
    /// Fault kinds by name, or `none`.
    pub faults: Vec<String>,
    /// Filesystem of the data directories.
    pub disk: Option<DiskKind>,
    /// Additional flags for every member.
    pub flags: Vec<String>,
}

/// Returns the fault kinds that can be requested. Failpoints are excluded, because they need a build with the `chaos` feature.
pub fn fault_names() -> impl Iterator<Item = String> {
    REAL.iter().map(|(_, draw)| name(draw))
}

fn name(draw: &Draw) -> String {
    (draw.make)(&mut seed::stream(0, "name")).kind()
}

/// Returns whether a fault corrupts a member's data. A run has such faults for one member at most, because a write is durable
/// only while all but a minority keep what they acknowledged.
fn damages(fault: &Fault) -> bool {
    fault.family() == Family::Corruption
}

/// Returns the target whose processes, files or clocks a fault claims until it is healed.
fn taken(fault: &Fault) -> Option<Target> {
    match fault {
        Fault::RollingRestart | Fault::KillAmidSlowSyncs { .. } => Some(Target::All),
        Fault::MoveLeaderToDead => Some(Target::Follower),
        // These affect only the network, or only send requests.
        Fault::LeakConnections { .. } | Fault::Defragment { .. } => None,
        fault if matches!(fault.family(), Family::Cut | Family::Link) => None,
        fault => fault.target(),
    }
}

/// Returns whether a fault can overlap another, which requires an unclaimed member that matches its target. The nemesis prefers
/// unclaimed members, but there is only one leader.
fn can_overlap(fault: &Fault, before: &Fault, members: u64) -> bool {
    let (Some(mine), Some(theirs)) = (taken(fault), taken(before)) else {
        return true;
    };
    let many = |target| matches!(target, Target::All | Target::Majority);
    let leader_again = mine == Target::Leader && theirs != Target::Follower;
    members > 1 && !many(mine) && !many(theirs) && !leader_again
}

/// Time before the first fault, in which the workloads create state.
const WARM_UP_MS: u64 = 2000;

/// Generates the plan of `seed` under the constraints of `spec`.
pub fn plan(seed: u64, spec: &PlanSpec) -> Plan {
    let mut rng = seed::stream(seed, "plan");
    let members = spec
        .members
        .unwrap_or_else(|| *[1, 3, 3, 3, 5].choose(&mut rng).unwrap_or(&3));
    let duration_ms = spec
        .seconds
        .unwrap_or_else(|| rng.random_range(20..60))
        .saturating_mul(1000);
    let server = server(spec, &mut rng);
    let workloads = workloads(spec, &mut rng);
    let faults = faults(spec, members, duration_ms, &mut rng);
    let mut plan = Plan {
        name: format!("seed {seed}"),
        seed,
        members,
        server,
        duration_ms,
        workloads,
        faults,
        gates: Vec::new(),
    };
    draw_users(&mut plan, spec.workloads.is_empty());
    draw_members(&mut plan, spec.workloads.is_empty());
    if spec.workloads.is_empty() {
        draw_quotas(&mut plan);
        draw_sessions(&mut plan);
        draw_shards(&mut plan);
    }
    if plan.has(Workload::Bulk) {
        // It would fill a loop-mounted disk.
        plan.server.disk = spec.disk.unwrap_or(DiskKind::Directory);
    }
    plan.server.tls = seed::stream(seed, "tls").random_range(0..4) == 0;
    plan
}

/// Adds membership changes to one run in six, unless the workloads are fixed. Such a run has no corruption faults, because the
/// other members may be too few or too new to hold all data.
pub fn draw_members(plan: &mut Plan, may_add: bool) {
    let mut rng = seed::stream(plan.seed, "members");
    if may_add && plan.members > 2 && rng.random_range(0..6) == 0 {
        plan.workloads
            .push(Load::new(Workload::Members, rng.random_range(1..=2), 20));
    }
    if plan.has(Workload::Members) {
        plan.faults.retain(|planned| !damages(&planned.fault));
        plan.server
            .flags
            .extend(rng.random::<bool>().then(|| NO_STRICT_RECONFIG.to_owned()));
    }
}

/// Adds the quota workload to one run in six.
pub fn draw_quotas(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "quotas");
    if rng.random_range(0..6) == 0 {
        let clients = rng.random_range(2..6);
        plan.workloads.push(Load::new(Workload::Quota, clients, 20));
    }
}

/// Adds the sessions workload to half of the runs with recipes, and to one in ten of the others.
pub fn draw_sessions(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "sessions");
    let one_in = if plan.has(Workload::Recipes) { 2 } else { 10 };
    if rng.random_range(0..one_in) == 0 {
        let clients = rng.random_range(1..=3);
        let load = Load::new(Workload::Sessions, clients, 60);
        plan.workloads.push(load);
    }
}

/// Adds the shards workload to one run in six.
pub fn draw_shards(plan: &mut Plan) {
    let mut rng = seed::stream(plan.seed, "shards");
    if rng.random_range(0..6) == 0 {
        let workers = rng.random_range(2..=5);
        plan.workloads
            .push(Load::new(Workload::Shards, workers, 20));
    }
}

/// Enables authentication in one run in five. Half of those also get the roles workload, unless the workloads are fixed.
pub fn draw_users(plan: &mut Plan, may_add: bool) {
    let mut rng = seed::stream(plan.seed, "users");
    plan.server.users = rng.random_range(0..5) == 0;
    if plan.server.users && rng.random() && may_add {
        plan.workloads.push(Load {
            workload: Workload::Roles,
            clients: rng.random_range(2..8),
            pause_ms: *[5, 20, 60].choose(&mut rng).unwrap_or(&20),
        });
    }
}

fn server(spec: &PlanSpec, rng: &mut SmallRng) -> Server {
    const TIMINGS: [(u64, u64); 3] = [(100, 1000), (50, 500), (30, 300)];
    let (heartbeat_ms, election_ms) = *TIMINGS.choose(rng).unwrap_or(&(100, 1000));
    let snapshot_count = *[50, 100, 1000].choose(rng).unwrap_or(&1000);
    let disk = *[DiskKind::Ext4, DiskKind::Xfs]
        .choose(rng)
        .unwrap_or(&DiskKind::Ext4);
    Server {
        heartbeat_ms,
        election_ms,
        snapshot_count,
        disk: spec.disk.unwrap_or(disk),
        flags: spec.flags.clone(),
        ..Server::default()
    }
}

fn workloads(spec: &PlanSpec, rng: &mut SmallRng) -> Vec<Load> {
    const DRAWN: [Workload; 10] = [
        Workload::Register,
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
    let chosen = if spec.workloads.is_empty() {
        // Always include registers: they are cheap, and all revision checks rely on them.
        let mut drawn: Vec<Workload> = DRAWN[1..].to_vec();
        drawn.shuffle(rng);
        drawn.truncate(rng.random_range(1..=3));
        if rng.random_range(0..12) == 0 {
            drawn.push(Workload::Overload);
        }
        if drawn.contains(&Workload::Queue) {
            drawn.push(Workload::Jobs);
        }
        drawn.push(Workload::Register);
        drawn.sort();
        drawn
    } else {
        spec.workloads.clone()
    };
    chosen
        .into_iter()
        .map(|workload| Load {
            workload,
            clients: match workload {
                Workload::Lock | Workload::Election => rng.random_range(5..10),
                Workload::Maintenance | Workload::Overload => rng.random_range(1..3),
                _ => rng.random_range(3..7),
            },
            pause_ms: *[5, 20, 60].choose(rng).unwrap_or(&20),
        })
        .collect()
}

fn faults(
    spec: &PlanSpec,
    members: u64,
    duration_ms: u64,
    rng: &mut SmallRng,
) -> Vec<PlannedFault> {
    let possible = REAL.iter().filter(|(_, kind)| kind.members <= members);
    let kinds: Vec<&Draw> = if spec.faults.is_empty() {
        let mut drawn: Vec<&Draw> = possible
            .filter(|(likely, _)| rng.random_range(0..100) < *likely)
            .map(|(_, kind)| kind)
            .collect();
        drawn.shuffle(rng);
        drawn.truncate(rng.random_range(2..=6));
        drawn
    } else {
        possible
            .map(|(_, kind)| kind)
            .filter(|kind| spec.faults.contains(&name(kind)))
            .collect()
    };
    let mut planned: Vec<PlannedFault> = Vec::new();
    let mut damaged = false;
    let mut at_ms = WARM_UP_MS;
    while at_ms < duration_ms {
        let Some(kind) = kinds.choose(rng) else {
            break;
        };
        let fault = (kind.make)(rng);
        if !fault.has_target_in(members) {
            continue;
        }
        let hold_ms = rng.random_range(kind.hold_ms.clone());
        let in_the_way = planned
            .iter()
            .filter(|held| !can_overlap(&fault, &held.fault, members))
            .map(|held| held.at_ms + held.hold_ms);
        if let Some(end) = in_the_way.max().filter(|end| *end > at_ms) {
            at_ms = end + rng.random_range(500..3000);
        }
        let again = damages(&fault) && damaged;
        if !again && at_ms + hold_ms <= duration_ms {
            damaged |= damages(&fault);
            planned.push(PlannedFault::new(at_ms, hold_ms, fault));
        }
        // Faults sometimes overlap, but never with corruption, which already takes a member away.
        let alone = planned.last().is_some_and(|last| damages(&last.fault));
        let overlap = !alone && rng.random_range(0..4) == 0;
        at_ms += if overlap {
            hold_ms / 2 + 1
        } else {
            hold_ms + rng.random_range(500..3000)
        };
    }
    planned
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn one_seed_gives_one_plan_and_another_seed_another() {
        let spec = PlanSpec::default();
        assert_eq!(plan(1, &spec), plan(1, &spec));
        assert_ne!(plan(1, &spec), plan(2, &spec));
    }

    #[test]
    fn every_kind_of_fault_and_every_workload_is_drawn_by_some_seed() {
        let mut faults = BTreeSet::new();
        let mut workloads = BTreeSet::new();
        for seed in 0..500 {
            let plan = plan(seed, &PlanSpec::default());
            faults.extend(plan.faults.iter().map(|planned| planned.fault.kind()));
            workloads.extend(plan.workloads.iter().map(|load| load.workload));
        }
        assert_eq!(faults.len(), REAL.len());
        assert_eq!(workloads.len(), 17);
    }

    #[test]
    fn no_plan_damages_two_members_and_every_fault_is_healed_before_the_load_ends() {
        for seed in 0..500 {
            let plan = plan(seed, &PlanSpec::default());
            let damaging = plan.faults.iter().filter(|f| damages(&f.fault)).count();
            assert!(damaging <= 1, "seed {seed} damages {damaging} times");
            for planned in &plan.faults {
                assert!(planned.at_ms + planned.hold_ms <= plan.duration_ms);
            }
        }
    }

    #[test]
    fn faults_that_overlap_find_members_of_their_own() {
        let mut overlaps = 0;
        for seed in 0..500 {
            let plan = plan(seed, &PlanSpec::default());
            for (number, fault) in plan.faults.iter().enumerate() {
                for before in &plan.faults[..number] {
                    if before.at_ms + before.hold_ms <= fault.at_ms {
                        continue;
                    }
                    let (mine, theirs) = (taken(&fault.fault), taken(&before.fault));
                    let (Some(mine), Some(theirs)) = (mine, theirs) else {
                        continue;
                    };
                    overlaps += 1;
                    assert!(plan.members > 1, "seed {seed}: {before:?}, {fault:?}");
                    assert_ne!(theirs, Target::All, "seed {seed}: {before:?}, {fault:?}");
                    assert_ne!(
                        (mine, theirs),
                        (Target::Leader, Target::Leader),
                        "seed {seed}: {before:?}, {fault:?}"
                    );
                }
            }
        }
        assert!(overlaps > 50, "{overlaps} overlaps");
    }

    #[test]
    fn a_wish_is_granted() {
        let spec = PlanSpec {
            members: Some(5),
            seconds: Some(30),
            workloads: vec![Workload::Queue],
            faults: vec!["ring".into()],
            ..PlanSpec::default()
        };
        let plan = plan(7, &spec);
        assert_eq!(plan.members, 5);
        assert_eq!(plan.duration_ms, 30_000);
        assert!(plan.workloads.iter().all(|l| l.workload == Workload::Queue));
        assert!(plan.faults.iter().all(|f| f.fault == Fault::Ring));
        assert!(!plan.faults.is_empty());
    }

    #[test]
    fn a_plan_survives_its_file() {
        let plan = plan(3, &PlanSpec::default());
        let text = serde_json::to_string(&plan).unwrap();
        assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
    }
}
