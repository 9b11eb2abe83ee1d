//! The recipes keep their guarantees under faults, and their checkers detect misuse.

use baton_chaos_sim::episode::{self, Episode};
use chaos_tests::plan::{DiskKind, Fault, Load, Plan, Server, Target, Workload, sequential};
use chaos_tests::verdict::Outcome;

/// A run with recipes alone.
fn run(seed: u64, workload: Workload, duration_ms: u64, faults: Vec<(u64, Fault)>) -> Episode {
    let load = match workload {
        // Each of its clients has several threads.
        Workload::Sessions => Load::new(workload, 2, 60),
        Workload::Queue => Load::new(workload, 6, 60),
        _ => Load::new(workload, 6, 5),
    };
    let plan = Plan {
        name: "recipes".into(),
        seed,
        members: 3,
        server: Server {
            disk: DiskKind::Directory,
            ..Server::default()
        },
        duration_ms,
        workloads: vec![load],
        faults: sequential(1000, 500, faults),
        gates: Vec::new(),
    };
    episode::run(&plan).expect("a run that ends")
}

#[test]
fn recipes_keep_their_promises_while_leaders_die_and_are_cut_off() {
    let target = Target::Leader;
    let faults = vec![
        (1000, Fault::Isolate { target }),
        (500, Fault::Kill { target }),
    ];
    let verdict = run(1, Workload::Recipes, 4000, faults).verdict;
    assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
}

#[test]
fn queue_policies_schedules_and_job_options_hold_while_leaders_die_and_are_cut_off() {
    let target = Target::Leader;
    let faults = vec![
        (1500, Fault::Isolate { target }),
        (500, Fault::Kill { target }),
    ];
    let verdict = run(1, Workload::Jobs, 6000, faults).verdict;
    assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
    for fact in ["follow-ups", "postponed", "pushes with a key"] {
        let count = verdict.counted(&format!("job options/{fact}"));
        assert!(count > 0, "{fact}: {verdict:#?}");
    }
}

#[test]
fn sessions_keep_their_guarantees_while_leaders_die_and_are_cut_off() {
    let target = Target::Leader;
    let faults = vec![
        (1000, Fault::Isolate { target }),
        (500, Fault::Kill { target }),
    ];
    let verdict = run(1, Workload::Sessions, 4000, faults).verdict;
    assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
    assert!(verdict.counted("sessions/holds") > 10, "{verdict:#?}");
}

#[test]
fn shards_keep_their_guarantees_while_leaders_die_and_are_cut_off() {
    let target = Target::Leader;
    let faults = vec![
        (1500, Fault::Isolate { target }),
        (500, Fault::Kill { target }),
    ];
    let verdict = run(1, Workload::Shards, 8000, faults).verdict;
    assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
    for fact in [
        "shards/handoffs",
        "shards/revocations",
        "shard owners/shards",
    ] {
        assert!(verdict.counted(fact) > 0, "{fact}: {verdict:#?}");
    }
}

#[test]
fn a_job_whose_worker_loses_its_lease_is_not_lost() {
    // Any change to the server's timing changes whether a seed ends a lease during a claim.
    let loses_a_claim = |seed| {
        let target = Target::Leader;
        let faults = vec![(500, Fault::Kill { target })];
        // The load must outlast the lease, because partitioned workers reconnect when it ends.
        let verdict = run(seed, Workload::Queue, 7000, faults).verdict;
        assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
        verdict.counted("queue/claims that ended with a lease") > 0
    };
    assert!((1..=8).any(loses_a_claim));
}

#[test]
fn barriers_keep_their_guarantees_while_the_leader_dies() {
    let target = Target::Leader;
    let verdict = run(
        1,
        Workload::Barrier,
        3000,
        vec![(500, Fault::Kill { target })],
    )
    .verdict;
    assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
    for fact in ["barrier/barriers passed", "barrier/double barriers left"] {
        assert!(verdict.counted(fact) > 0, "{fact}: {verdict:#?}");
    }
}

#[test]
fn every_way_in_which_recipes_are_misused_is_noticed() {
    let mut missing = vec![
        "number of held permits",
        "lock/",
        "which left no leader",
        "got the counter value",
        "got the ID",
        "got the result \"",
        "acknowledged 2 times",
        "dead-lettered after 1 attempts",
        "missing arrivals at the latch",
        "permits that were granted within",
        "after it had left",
        "applied the invalid configuration",
        "never written together",
    ];
    // Clients act at random, so some misuse shows only with some seeds.
    for seed in 1..=8 {
        let verdict = run(seed, Workload::RecipesMisused, 5000, Vec::new()).verdict;
        let violations = verdict.judgements.iter().flat_map(|it| &it.violations);
        let found: Vec<&str> = violations.map(|it| it.what.as_str()).collect();
        missing.retain(|what| !found.iter().any(|found| found.contains(what)));
        if missing.is_empty() {
            return;
        }
    }
    panic!("not noticed: {missing:?}");
}
