//! Leases, locks, elections, queues and barriers on real servers whose leaders are killed; and registers, whoever dies.
#![allow(clippy::print_stderr, reason = "a test says what it saw")]

mod loaded;

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Program, poll_again};
use baton_test_cluster::skip;
use chaos_tests::check;
use chaos_tests::client::Client;
use chaos_tests::history::{
    Answer, FaultStep, History, MemberEvent, MemberStep, Outcome, Phase, Record,
};
use chaos_tests::plan::Workload;
use chaos_tests::verdict::Judgement;
use chaos_tests::workload::Context;
use chaos_tests::workload::register::REGISTER;
use tokio::task::JoinHandle;

use loaded::Loaded;

/// Says every now and then who leads.
async fn look_on(context: Context) {
    let mut clients: Vec<Client> = (1..=context.members)
        .map(|member| context.client("status", member))
        .collect();
    loop {
        for client in &mut clients {
            let Outcome::Ok(Answer::Status(status)) = client.call(pb::StatusRequest {}).await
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

/// Who dies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    /// The leader, which is asked to leave.
    LeaderAsked,
    Follower,
    All,
}

/// A cluster of three under load.
struct Scene {
    cluster: Cluster,
    loaded: Loaded,
    looker: JoinHandle<()>,
    strikes: usize,
    dead: Vec<usize>,
}

impl Scene {
    async fn begin(program: &Program, workloads: &[(Workload, u32)]) -> Self {
        let cluster = Cluster::start(program, 3).await.expect("a cluster");
        let loaded = Loaded::begin(&cluster, workloads, 40);
        Self {
            cluster,
            looker: tokio::spawn(look_on(loaded.context.clone())),
            loaded,
            strikes: 0,
            dead: Vec::new(),
        }
    }

    fn fault(&self, phase: Phase) {
        self.loaded.context.recorder.add(Record::Fault(FaultStep {
            fault: self.strikes,
            kind: "kill".into(),
            members: self.dead.iter().map(|index| *index as u64 + 1).collect(),
            at: self.loaded.context.recorder.now(),
            phase,
        }));
    }

    async fn strike(&mut self, victim: Victim) {
        let leader = self.cluster.leader().await.expect("a leader");
        self.dead = match victim {
            Victim::Leader | Victim::LeaderAsked => vec![leader],
            Victim::Follower => vec![(leader + 1) % 3],
            Victim::All => vec![0, 1, 2],
        };
        self.fault(Phase::Installing);
        for index in &self.dead {
            let member = &mut self.cluster.members[*index];
            if victim == Victim::LeaderAsked {
                member.terminate().await.expect("it leaves");
            } else {
                member.kill();
            }
        }
        self.fault(Phase::Proved("it is gone".into()));
    }

    async fn revive(&mut self) {
        self.fault(Phase::Healing);
        for index in &self.dead {
            self.cluster.members[*index].start().expect("it starts");
        }
        self.cluster.ready().await.expect("it serves");
        self.fault(Phase::Healed("it serves".into()));
        self.strikes += 1;
    }

    /// Waits until clients of registers were answered so often from now on.
    async fn answers(&self, count: usize) {
        let recorder = &self.loaded.context.recorder;
        let answered = |record: &&Record| match record {
            Record::Operation(op) => {
                op.workload == REGISTER && matches!(op.outcome, Outcome::Ok(_))
            }
            _ => false,
        };
        let from = recorder.len();
        let enough = async {
            while recorder.look(from, |new| new.iter().filter(answered).count()) < count {
                poll_again().await;
            }
        };
        let enough = tokio::time::timeout(Duration::from_secs(60), enough).await;
        enough.expect("the load goes on");
    }

    async fn end(self) -> History {
        let history = self.loaded.end().await;
        self.looker.abort();
        history
    }
}

fn told(judgement: &Judgement) {
    eprintln!("{}: {:#?}", judgement.checker, judgement.facts);
    for violation in &judgement.violations {
        eprintln!("  {violation:?}");
    }
    for reason in &judgement.inconclusive {
        eprintln!("  inconclusive: {reason}");
    }
}

/// A little of everything.
const LOADS: [(Workload, u32); 5] = [
    (Workload::Lease, 4),
    (Workload::Lock, 6),
    (Workload::Election, 6),
    (Workload::Queue, 6),
    (Workload::Barrier, 6),
];

/// A leader of etcd 3.4 that is new to it knows neither how long leases last nor which ones have ended. Nobody is killed
/// here, but a busy machine can make a leader change.
const NEW_TO_LEASES: [&str; 2] = ["had 9223372036 s left", "lived on"];

/// And it gives a lock or a leadership to a session that ended while it waited.
const TO_THE_DEAD: [&str; 3] = [
    "where there is no such key",
    "and there was no such key",
    "and never was first",
];

/// Its observers of elections look who leads now, and go on from there.
const LEFT_OUT: &str = "it was not told of";

fn judge(judgements: &[Judgement], known: &[&str]) {
    for judgement in judgements {
        told(judgement);
        let violations = judgement.violations.iter();
        let unknown: Vec<_> = violations
            .filter(|violation| !known.iter().any(|known| violation.what.contains(known)))
            .collect();
        assert!(unknown.is_empty(), "{}: {unknown:?}", judgement.checker);
        assert_eq!(judgement.harness_errors, [""; 0], "{}", judgement.checker);
    }
}

/// Judges what a cluster does whose leader is killed so often.
async fn coordinate(program: &Program, kills: usize, known: &[&str]) {
    let mut scene = Scene::begin(program, &LOADS).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    for _ in 0..kills {
        scene.strike(Victim::Leader).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        scene.revive().await;
        tokio::time::sleep(Duration::from_secs(4)).await;
    }
    let history = scene.end().await;
    let slack = check::lease::Slack::of_election(Duration::from_secs(1));
    let judgements = [
        check::lease::judge(&history, slack),
        check::exclusion::judge(&history),
        check::waiters::judge(&history),
        check::election::judge(&history, false),
        check::queue::judge(&history),
        check::barrier::judge(&history),
    ];
    judge(&judgements, known);
}

#[tokio::test]
async fn what_coordination_promises_holds_on_baton() {
    coordinate(&Program::built_baton(), 2, &[]).await;
}

/// The checkers accuse nobody without a cause. etcd's leases do not keep all promises when a leader dies, so none does.
#[tokio::test]
async fn what_coordination_promises_holds_on_etcd() {
    let Some(etcd) = Program::installed_etcd() else {
        skip("etcd is not installed");
        return;
    };
    let known = [&TO_THE_DEAD[..], &NEW_TO_LEASES, &[LEFT_OUT]].concat();
    coordinate(&etcd, 0, &known).await;
}

/// The same one dies three times, under load.
async fn nothing_is_lost_when_it_dies(victim: Victim) {
    let mut scene = Scene::begin(&Program::built_baton(), &[(Workload::Register, 8)]).await;
    for _ in 0..3 {
        scene.answers(50).await;
        scene.strike(victim).await;
        if victim != Victim::All {
            scene.answers(50).await;
        }
        scene.revive().await;
        scene.answers(50).await;
    }
    let history = scene.end().await;
    let judgements = [
        check::revisions::judge(&history),
        check::real_time::judge(&history),
        check::linearizable::judge(&history),
        check::final_reads::judge(&history),
        check::hashes::judge(&history),
    ];
    judge(&judgements, &[]);
    for judgement in &judgements {
        assert_eq!(judgement.inconclusive, [""; 0], "{}", judgement.checker);
    }
}

#[tokio::test]
async fn killing_the_leader_loses_no_acknowledged_write() {
    nothing_is_lost_when_it_dies(Victim::Leader).await;
}

#[tokio::test]
async fn asking_the_leader_to_leave_loses_no_acknowledged_write() {
    nothing_is_lost_when_it_dies(Victim::LeaderAsked).await;
}

#[tokio::test]
async fn killing_a_follower_loses_no_acknowledged_write() {
    nothing_is_lost_when_it_dies(Victim::Follower).await;
}

#[tokio::test]
async fn killing_every_member_loses_no_acknowledged_write() {
    nothing_is_lost_when_it_dies(Victim::All).await;
}
