//! Workloads and checkers on loopback clusters without faults: the overload workload, which `chaos quick` leaves out, and etcd
//! 3.4, in which the checkers must find the known bugs and nothing else.
#![allow(clippy::print_stderr, reason = "a test reports what it examined")]

use std::process::Command;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::programs::{baton, etcd};
use chaos_tests::check::{self, watch};
use chaos_tests::client::{Client, Dial, tcp};
use chaos_tests::history::{History, MemberEvent, MemberStep, Outcome, Record, Recorder, Response};
use chaos_tests::plan::{Load, Workload};
use chaos_tests::real::cluster::record_stalls;
use chaos_tests::verdict::Judgement;
use chaos_tests::workload::machines::Machines;
use chaos_tests::workload::witness::{Witnessed, Witnesses};
use chaos_tests::workload::{self, Context, final_reads};

/// Durations of successive runs, in seconds. A slow machine may need a longer run to reach the cases that a test is about.
const DURATIONS: [u64; 3] = [8, 16, 32];

/// Returns the etcd release whose bugs are known.
fn old_etcd() -> Program {
    let etcd = etcd();
    let version = Command::new(etcd.path()).arg("--version").output();
    let version = String::from_utf8(version.expect("etcd runs").stdout).expect("text");
    assert!(
        version.contains("3.4.23"),
        "this test needs etcd 3.4.23, but found {version}"
    );
    etcd
}

/// Runs `workloads`, each with its number of clients, on three members and returns the history.
async fn history(program: &Program, seconds: u64, workloads: &[(Workload, u32)]) -> History {
    let cluster = Cluster::start(program, 3).await.expect("a cluster");
    let addresses: Vec<String> = cluster
        .members
        .iter()
        .map(|member| member.address())
        .collect();
    let dial = Dial::new(move |member, _| {
        let index = usize::try_from(member - 1).expect("a member");
        tcp(addresses[index].clone())
    });
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let context = Context {
        dial,
        members: 3,
        recorder: Recorder::begin(),
        seed: 1,
        call_timeout: Duration::from_secs(2),
        pause: Duration::ZERO,
        resets_connections: false,
        stop: stopped,
        witnessed: Witnessed::default(),
        machines: Machines::new(|_, _| Box::pin(async {})),
    };
    let loads = workloads
        .iter()
        .map(|&(workload, clients)| Load::new(workload, clients, 20));
    let stalls = tokio::spawn(record_stalls(context.recorder.clone()));
    let mut witnesses = Witnesses::start(&context);
    let loads = workload::start(loads, &context);
    // Only the lease checkers need the status of members.
    let has_leases = workloads
        .iter()
        .any(|(workload, _)| *workload == Workload::Lease);
    let poller = has_leases.then(|| tokio::spawn(poll_status(context.clone())));
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    stop.send_replace(true);
    loads.join_all().await;
    let last = final_reads::run(&context, &[1, 2, 3]).await;
    assert!(last > 0, "no member serves the final reads");
    let late = witnesses
        .reach(&[1, 2, 3], last, Duration::from_secs(30))
        .await;
    assert_eq!(late, [], "witnesses are behind {last}");
    witnesses.stop().await;
    stalls.abort();
    if let Some(poller) = poller {
        poller.abort();
    }
    context.recorder.history()
}

/// Records each member's Raft status, so that checkers can excuse what a leader change causes.
async fn poll_status(context: Context) {
    let mut clients: Vec<Client> = (1..=context.members)
        .map(|member| context.client("status", member))
        .collect();
    loop {
        for client in &mut clients {
            let Outcome::Ok(Response::Status(status)) = client.call(pb::StatusRequest {}).await
            else {
                continue;
            };
            let header = status.header.unwrap_or_default();
            context.recorder.add(Record::Member(MemberStep {
                member: client.member(),
                at: context.recorder.now(),
                event: MemberEvent::Status {
                    leads: status.leader == header.member_id,
                    term: status.raft_term,
                    applied_index: status.raft_applied_index,
                    revision: header.revision,
                },
            }));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn violations(judgement: &Judgement) -> Vec<&str> {
    let violations = judgement.violations.iter();
    violations
        .map(|violation| violation.what.as_str())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "stress"]
async fn watches_of_baton_keep_the_promise_under_maintenance_and_overload() {
    let load = [
        (Workload::Watch, 8),
        (Workload::Maintenance, 2),
        (Workload::Overload, 1),
    ];
    let mut missing = vec![
        "events compared",
        "events after a resume",
        "ended by compaction",
        "progress notifications",
    ];
    for seconds in DURATIONS {
        let history = history(&baton(), seconds, &load).await;
        let judgement = watch::judge(&history, false);
        eprintln!("{:#?}", judgement.facts);
        assert_eq!(violations(&judgement), [""; 0]);
        assert_eq!(judgement.inconclusive, [""; 0]);
        missing.retain(|fact| !judgement.facts.contains_key(*fact));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run covered {missing:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd 3.4.23"]
async fn what_is_wrong_with_an_old_etcd_is_found_and_nothing_else() {
    let etcd = old_etcd();
    let plain = history(&etcd, 5, &[(Workload::Watch, 6)]).await;
    let plain = watch::judge(&plain, false);
    eprintln!("{:#?}", plain.facts);
    // etcd answers progress requests from the store's revision, not the stream's. It also registers `prev_kv` only after the
    // watch has started, so the first events may lack it.
    let known = |what: &&str| {
        what.contains("received a progress notification for revision")
            || what.contains("received the previous value nothing")
    };
    let mut others = violations(&plain);
    others.retain(|what| !known(what));
    assert_eq!(others, [""; 0]);
    assert!(plain.facts.contains_key("events compared"));

    let lost = |what: &&str| {
        (what.contains(": missed revision") || what.contains("did not receive revision"))
            && what.ends_with("deleted")
    };
    for seconds in DURATIONS {
        let compacted = history(&etcd, seconds, &[(Workload::Maintenance, 1)]).await;
        let compacted = watch::judge(&compacted, false);
        if violations(&compacted).iter().any(lost) {
            return;
        }
        eprintln!("{compacted:#?}");
    }
    panic!("the checker missed that etcd loses a deletion at the compacted revision");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn the_coordination_checkers_find_only_known_bugs_in_etcd() {
    use Workload::{Barrier, Election, Lease, Lock, Queue};
    const KNOWN: [&str; 6] = [
        // A new leader knows neither the remaining TTLs nor which leases have ended. A busy machine can cause an election.
        "remaining TTL of 9223372036 s",
        "was deleted although its lease",
        // A waiter whose session has expired can acquire a lock or win an election.
        "but the key did not exist at that revision",
        "but no such key existed",
        "but was never first in the wait queue",
        // An election observer skips leaders.
        "the observer missed",
    ];
    let etcd = etcd();
    let load = [
        (Lease, 4),
        (Lock, 6),
        (Election, 6),
        (Queue, 6),
        (Barrier, 6),
    ];
    let history = history(&etcd, 2, &load).await;
    let slack = check::lease::Slack::of_election(Duration::from_secs(1));
    for judgement in [
        check::lease::judge(&history, slack),
        check::exclusion::judge(&history),
        check::waiters::judge(&history),
        check::election::judge(&history, false),
        check::recipes::jobs::judge_queue(&history),
        check::recipes::barriers::judge(&history),
    ] {
        let mut unknown = violations(&judgement);
        unknown.retain(|what| !KNOWN.iter().any(|known| what.contains(known)));
        assert_eq!(unknown, [""; 0], "{}", judgement.checker);
        assert_eq!(judgement.harness_errors, [""; 0], "{}", judgement.checker);
    }
}
