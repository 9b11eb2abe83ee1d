//! Runs one plan in simulation, from cluster start to verdict.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use baton_proto::etcdserverpb as pb;
use batond::node::sim::Counts;
use chaos_tests::check;
use chaos_tests::client::{Client, Users};
use chaos_tests::history::{Member, Outcome, Phase, Record, Recorder};
use chaos_tests::plan::Plan;
use chaos_tests::report;
use chaos_tests::run::{Run, RunMode, clear, write_json};
use chaos_tests::seed;
use chaos_tests::verdict::{Judgement, Verdict, Violation};
use chaos_tests::workload::witness::{Witnessed, Witnesses};
use chaos_tests::workload::{self, Context, final_reads, members, users};
use futures_util::future::{join, join_all};
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Control, ProcessCommand};
use crate::nemesis::Nemesis;
use crate::{operator, silent_stall};

/// Workload name of the reads that test whether a member serves.
const NURSE: &str = "nurse";
/// Default timeout for a client's call.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a healed cluster may take until every member answers a linearizable read.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time that workloads may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a witness may take to see the last revision.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(30);
/// Simulated time allowed in addition to the plan's duration, in milliseconds.
const REST_MS: u64 = 400_000;
/// Percentage of runs in which a minority stays down at the end.
const STAYS_DEAD_PERCENT: u32 = 30;

/// A completed simulated run.
#[derive(Debug)]
pub struct Episode {
    /// The plan.
    pub plan: Plan,
    /// The verdict.
    pub verdict: Verdict,
    /// The recorded history.
    pub recorder: Recorder,
    /// Hash of all peer messages and of all actions on members.
    pub trace: u64,
    /// Simulated duration in milliseconds.
    pub simulated_ms: u64,
    /// Counts of peer messages by outcome.
    pub messages: Counts,
}

impl Episode {
    /// Describes how another run of the same plan differs, if it does.
    pub fn difference(&self, other: &Self) -> serde_json::Result<Option<String>> {
        let (mine, theirs) = (self.written()?, other.written()?);
        let pairs = mine.iter().zip(&theirs);
        let same = pairs.take_while(|(mine, theirs)| mine == theirs).count();
        if same < mine.len().max(theirs.len()) {
            let of = |records: &[String]| {
                let record = records.get(same).map_or("nothing", String::as_str);
                record.chars().take(300).collect::<String>()
            };
            let (mine, theirs) = (of(&mine), of(&theirs));
            return Ok(Some(format!(
                "record {same} is {mine} in the first run, but {theirs} in the second"
            )));
        }
        let differs = self.trace != other.trace;
        Ok(differs.then(|| "the messages between the members differ".to_owned()))
    }

    fn written(&self) -> serde_json::Result<Vec<String>> {
        self.recorder.look(0, |records| {
            records.iter().map(serde_json::to_string).collect()
        })
    }

    /// Writes the run's directory.
    pub fn save(&self, directory: &Path) -> io::Result<()> {
        std::fs::create_dir_all(directory)?;
        clear(directory)?;
        write_json(&directory.join("plan.json"), &self.plan)?;
        RunMode::Simulated.save(directory)?;
        self.recorder.save(&directory.join("history.jsonl"))?;
        report::write(&Run::load(directory)?, &self.verdict)
    }

    /// How often each kind of fault was proved.
    pub fn faults(&self) -> BTreeMap<String, u64> {
        let mut kinds = BTreeMap::new();
        self.recorder.look(0, |records| {
            for record in records {
                if let Record::Fault(step) = record
                    && let Phase::Proved(_) = step.phase
                {
                    *kinds.entry(step.kind.clone()).or_default() += 1;
                }
            }
        });
        kinds
    }
}

/// Runs a plan.
pub fn run(plan: &Plan) -> Result<Episode> {
    let mut cluster = Cluster::new(plan)?;
    let world = cluster.world().clone();
    let (stop, stopped) = watch::channel(false);
    let context = Context {
        dial: world.wire.dial().with_users(if plan.has_users() {
            // Password hashing uses its own randomness and is slow.
            Users::Certificates
        } else {
            Users::Anonymous
        }),
        members: plan.members,
        recorder: cluster.recorder().clone(),
        seed: plan.seed,
        call_timeout: CALL_TIMEOUT,
        pause: Duration::from_millis(20),
        resets_connections: plan.resets_connections(),
        stop: stopped,
        witnessed: Witnessed::default(),
        machines: cluster.control().machines(),
    };
    let limit = plan.duration_ms + REST_MS * plan.server.election_ms.div_ceil(1000);
    let mut judgement = if plan.has_operator() {
        let operator = operator::drive(&mut cluster, plan, context)?;
        cluster.run(limit, operator)?
    } else {
        let driver = Driver {
            plan: plan.clone(),
            nemesis: Nemesis::of(&cluster, plan, context.witnessed.clone()),
            control: cluster.control().clone(),
            context,
            stop,
            judgement: Judgement::new(
                "simulation",
                "Each term has at most one leader. Committed entries never change and are the same on every member. After the \
             faults are healed, every member serves requests again. While writes stall, the status reports a problem.",
            ),
        };
        let mut judgement = cluster.run(limit, driver.drive())?;
        judge(&cluster, &mut judgement);
        judgement
    };
    let panics = cluster.harness_panics().iter().cloned();
    judgement.harness_errors.extend(panics);
    let recorder = cluster.recorder().clone();
    recorder.add(Record::Judged(judgement));
    Ok(Episode {
        plan: plan.clone(),
        verdict: check::verdict(&recorder.history(), plan),
        recorder,
        trace: world.net.trace(),
        simulated_ms: world.now.load(std::sync::atomic::Ordering::Relaxed),
        messages: world.net.counts(),
    })
}

/// Returns the findings of the simulator's own invariant checks.
fn judge(cluster: &Cluster, judgement: &mut Judgement) {
    let invariants = cluster.invariants();
    let looks = usize::try_from(invariants.looks).unwrap_or(usize::MAX);
    judgement.count("looks at members", looks);
    judgement.count("terms with a leader", invariants.terms_led());
    judgement.count("entries committed", invariants.entries());
    let compared = usize::try_from(invariants.compared).unwrap_or(usize::MAX);
    judgement.count("entries compared", compared);
    let hashes = usize::try_from(invariants.hashes).unwrap_or(usize::MAX);
    judgement.count("state hashes compared", hashes);
    for sentence in &invariants.broken {
        judgement.violated(Violation::new(sentence.clone()));
    }
}

/// The clients' side of a run, from the first start to the final reads.
struct Driver {
    plan: Plan,
    nemesis: Nemesis,
    control: Control,
    context: Context,
    stop: watch::Sender<bool>,
    judgement: Judgement,
}

impl Driver {
    async fn drive(mut self) -> Judgement {
        let everyone: Vec<Member> = (1..=self.plan.members).collect();
        for member in 1..=self.plan.voters() {
            self.control.order(member, ProcessCommand::Start).await;
        }
        if self.plan.server.observer {
            let peer_url = format!("http://m{}:2380", self.plan.members);
            // `demand_service` reports a failure.
            members::add_observer(&self.context, peer_url).await;
        }
        self.demand_service(&everyone).await;
        if self.plan.has_users() && !users::set_up(&self.context).await {
            let what = "cannot set up the users";
            self.judgement.inconclusive.push(what.to_owned());
        }
        let mut witnesses = Witnesses::start(&self.context);
        let (over, is_over) = watch::channel(false);
        let (mut changes, mut loads) =
            workload::start_in_two_groups(&self.plan, &self.context, is_over);
        let duration = Duration::from_millis(self.plan.duration_ms);
        let faults = join(
            self.nemesis.run(&self.plan.faults),
            tokio::time::sleep(duration),
        );
        tokio::select! {
            biased;
            _ = faults => {}
            () = silent_stall::check(&self.plan, &self.context, &mut self.judgement) => {}
        }

        let alive = match changes.is_empty() {
            true => self.bury(everyone).await,
            // These workloads need all members in order to finish.
            false => everyone,
        };
        for member in &alive {
            self.control.order(*member, ProcessCommand::Start).await;
        }
        over.send_replace(true);
        self.end(&mut changes).await;
        self.demand_service(&alive).await;
        self.stop.send_replace(true);
        self.end(&mut loads).await;
        drop(loads);
        self.finish(&alive, &mut witnesses).await;
        witnesses.stop().await;
        self.judgement
    }

    /// Waits for workloads that were told to stop.
    async fn end(&mut self, loads: &mut JoinSet<()>) {
        let ended = async { while loads.join_next().await.is_some() {} };
        if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
            let seconds = STOP_TIMEOUT.as_secs();
            let what = format!(
                "the workloads did not stop within {seconds} s after the cluster was healed"
            );
            self.judgement.inconclusive.push(what);
        }
    }

    /// In some runs, kills a minority for good. Returns the surviving members.
    async fn bury(&self, mut everyone: Vec<Member>) -> Vec<Member> {
        let mut rng = seed::stream(self.plan.seed, "dead");
        if rng.random_range(0..100) < STAYS_DEAD_PERCENT {
            everyone.shuffle(&mut rng);
            let dead = everyone.split_off(everyone.len() - (everyone.len() - 1) / 2);
            for member in dead {
                self.control.order(member, ProcessCommand::Kill).await;
            }
            everyone.sort_unstable();
        }
        everyone
    }

    /// Requires each member to answer a linearizable read.
    async fn demand_service(&mut self, members: &[Member]) {
        let context = &self.context;
        let serves = members.iter().map(async |member| {
            let mut client = Client::new(
                &context.dial,
                &context.recorder,
                NURSE,
                *member,
                context.call_timeout,
            );
            let responses = async {
                while !matches!(client.call(read(b"\0", 1)).await, Outcome::Ok(_)) {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            tokio::time::timeout(RECOVERY_TIMEOUT, responses)
                .await
                .is_ok()
        });
        for (member, serves) in members.iter().zip(join_all(serves).await) {
            if serves {
                self.judgement.count("members that served", 1);
                continue;
            }
            let seconds = RECOVERY_TIMEOUT.as_secs();
            self.judgement.violated(Violation::new(format!(
                "member {member} served no linearizable read within {seconds} s after the faults were healed"
            )));
        }
    }

    /// Performs the final reads and waits for the witnesses.
    async fn finish(&mut self, alive: &[Member], witnesses: &mut Witnesses) {
        let revision = final_reads::run(&self.context, alive).await;
        // The liveness checker reports witnesses that lag.
        witnesses.reach(alive, revision, WITNESS_TIMEOUT).await;
    }
}

/// A linearizable read of all keys from `key` on.
fn read(key: &'static [u8], limit: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.into(),
        range_end: vec![0].into(),
        limit,
        ..pb::RangeRequest::default()
    }
}
