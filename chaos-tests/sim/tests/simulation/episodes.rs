//! The simulation is deterministic, a correct server passes, and a run without load is inconclusive.

use baton_chaos_sim::episode::{self, Episode};
use baton_chaos_sim::generate;
use chaos_tests::campaign::operator;
use chaos_tests::fault::Incident;
use chaos_tests::plan::{DiskKind, Fault, Load, Plan, PlannedFault, Server, Target, Workload};
use chaos_tests::verdict::Outcome;

fn plan(seed: u64, workloads: &[Workload], faults: &[(u64, u64, Fault)]) -> Plan {
    let loads = workloads.iter().map(|workload| Load::new(*workload, 2, 60));
    let faults = faults
        .iter()
        .map(|(at_ms, hold_ms, fault)| PlannedFault::new(*at_ms, *hold_ms, fault.clone()));
    Plan {
        name: "a test".into(),
        seed,
        members: 3,
        server: Server {
            snapshot_count: 20,
            disk: DiskKind::Directory,
            ..Server::default()
        },
        duration_ms: 6000,
        workloads: loads.collect(),
        faults: faults.collect(),
        gates: Vec::new(),
    }
}

fn run(plan: &Plan) -> Episode {
    episode::run(plan).expect("a run that ends")
}

#[test]
#[cfg_attr(
    not(tokio_unstable),
    ignore = "needs --cfg tokio_unstable in RUSTFLAGS"
)]
fn a_seed_does_the_same_twice_and_breaks_no_promise() {
    let target = Target::Leader;
    let faults = [
        (500, 1500, Fault::Isolate { target }),
        (
            2000,
            3000,
            Fault::KillLoop {
                target: Target::Any,
                period_ms: 500,
            },
        ),
        (2500, 300, Fault::PowerCut { target }),
        (
            5200,
            800,
            Fault::Pause {
                target: Target::Any,
            },
        ),
        (
            500,
            5000,
            Fault::Messages {
                broken: 5,
                late: 20,
                twice: 50,
                replayed: 50,
            },
        ),
    ];
    let workloads = [Workload::Register, Workload::Watch, Workload::Lock];
    let plan = Plan {
        members: 5,
        ..plan(1, &workloads, &faults)
    };
    let (first, second) = (run(&plan), run(&plan));
    assert_eq!(first.difference(&second).expect("records"), None);
    assert_eq!(
        first.verdict.outcome,
        Outcome::Valid,
        "{:#?}",
        first.verdict
    );
    let proved = first.faults();
    assert_eq!(proved.len(), 5, "{proved:?}");
}

#[test]
#[cfg_attr(
    not(tokio_unstable),
    ignore = "needs --cfg tokio_unstable in RUSTFLAGS"
)]
fn every_incident_of_the_operator_is_reproducible_and_harmless() {
    let plan = operator::with(1, Incident::ALL);
    let (first, second) = (run(&plan), run(&plan));
    assert_eq!(first.verdict.first(), None);
    assert_eq!(first.difference(&second).expect("records"), None);
}

#[test]
fn a_cluster_without_autopilot_survives_every_incident() {
    let incidents = Incident::ALL.into_iter().filter(|it| it.is_static());
    let mut plan = operator::with(1, incidents);
    plan.server.autopilot = false;
    assert_eq!(run(&plan).verdict.first(), None);
}

#[test]
fn members_that_reconnect_over_a_round_trip_of_700_ms_keep_serving() {
    let is_slow = |plan: &Plan| plan.members == 3 && plan.server.latency_ms == Some(350);
    let plan = (1..).map(generate::plan).find(is_slow);
    assert_eq!(run(&plan.expect("a slow plan")).verdict.first(), None);
}

#[test]
fn a_wrong_mtu_on_all_members_does_not_stall_writes_in_silence() {
    let fault = Fault::WrongMtu {
        target: Target::All,
        bytes: 1400,
    };
    let episode = run(&Plan {
        duration_ms: 14_000,
        ..plan(
            1,
            &[Workload::Register, Workload::Burst],
            &[(500, 13_000, fault)],
        )
    });
    assert_eq!(episode.verdict.first(), None);
    assert!(episode.faults().contains_key("wrong_mtu"));
}

#[test]
fn a_drawn_run_in_which_no_load_comes_to_anything_proves_nothing() {
    let drawn = (1..)
        .map(generate::plan)
        .find(|plan| plan.members == 5 && plan.server.latency_ms.is_none());
    let idle = Plan {
        duration_ms: 1000,
        workloads: Vec::new(),
        faults: Vec::new(),
        ..drawn.expect("a plan with five members")
    };
    let verdict = run(&idle).verdict;
    assert_eq!(verdict.missed.len(), 2, "{:?}", verdict.missed);
}
