//! Watches, maintenance and overload on real servers that nothing happens to, and what the checker of watches says.
#![allow(clippy::print_stderr, reason = "a test says what it saw")]

mod loaded;

use std::process::Command;
use std::time::Duration;

use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::skip;
use chaos_tests::check::watch;
use chaos_tests::history::History;
use chaos_tests::plan::Workload;
use chaos_tests::verdict::Judgement;

use loaded::Loaded;

/// The etcd whose faults are known.
fn etcd() -> Option<Program> {
    let etcd = Program::installed_etcd().filter(|etcd| {
        let version = Command::new(etcd.path()).arg("--version").output();
        version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("3.4.23"))
    });
    if etcd.is_none() {
        skip("etcd 3.4.23 is not installed");
    }
    etcd
}

/// What happens in `seconds` of `workloads` on a cluster of three.
async fn history(program: &Program, seconds: u64, workloads: &[(Workload, u32)]) -> History {
    let cluster = Cluster::start(program, 3).await.expect("a cluster");
    let loaded = Loaded::begin(&cluster, workloads, 20);
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    loaded.end().await
}

fn told(judgement: &Judgement) -> Vec<&str> {
    let violations = judgement.violations.iter();
    violations
        .map(|violation| violation.what.as_str())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_of_baton_keep_the_promise_under_maintenance_and_overload() {
    let load = [
        (Workload::Watch, 8),
        (Workload::Maintenance, 2),
        (Workload::Overload, 1),
    ];
    let history = history(&Program::built_baton(), 8, &load).await;
    let judgement = watch::judge(&history, false);
    eprintln!("{:#?}", judgement.facts);
    assert_eq!(told(&judgement), [""; 0]);
    assert_eq!(judgement.inconclusive, [""; 0]);
    for fact in [
        "events compared",
        "events after a resume",
        "ended by compaction",
        "progress notifications",
    ] {
        assert!(judgement.facts.contains_key(fact), "no {fact}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_with_an_old_etcd_is_found_and_nothing_else() {
    let Some(etcd) = etcd() else { return };
    let plain = history(&etcd, 5, &[(Workload::Watch, 6)]).await;
    let plain = watch::judge(&plain, false);
    eprintln!("{:#?}", plain.facts);
    // Progress is answered from the store, not from the stream. That a watch wants the values before is noted only after it
    // has begun, so that its first events may come without them.
    let known = |what: &&str| {
        what.contains("was told that it has everything up to")
            || what.contains("was told that the value before was nothing")
    };
    let others: Vec<&str> = told(&plain)
        .into_iter()
        .filter(|what| !known(what))
        .collect();
    assert_eq!(others, [""; 0]);
    assert!(plain.facts.contains_key("events compared"));

    let compacted = history(&etcd, 8, &[(Workload::Maintenance, 1)]).await;
    let compacted = watch::judge(&compacted, false);
    let lost = |what: &&str| what.contains("was not told of revision") && what.ends_with("deleted");
    assert!(
        told(&compacted).iter().any(lost),
        "a deletion at the compacted revision is lost, unnoticed: {compacted:#?}"
    );
}
