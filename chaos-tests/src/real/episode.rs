//! Runs one plan on real processes, from cluster start to verdict.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::address::Party;
use super::cluster::{Cluster, peer_urls};
use super::nemesis::Nemesis;
use super::net;
use super::sandbox::{EMPTY_INSIDE, Sandbox};
use super::wait::until;
use super::{backup, fsfreeze, interrupt};
use crate::check;
use crate::history::{History, Record, Recorder};
use crate::plan::{Plan, PlannedFault, Workload};
use crate::progress::{Progress, Stage};
use crate::report;
use crate::run::{Run, RunMode, clear, write_json};
use crate::verdict::{Judgement, Outcome, Verdict};
use crate::workload::final_reads;
use crate::workload::witness::{Witnessed, Witnesses};
use crate::workload::{self, Context, members, pulse, users};

/// Default timeout for a client's call.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Time that all members may take to serve the availability workload before faults begin.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the workloads continue after the cluster has recovered.
const LOAD_AFTER_RECOVERY: Duration = Duration::from_secs(2);

/// Time that a healed cluster gets to respond and elect a leader. After that the run continues, and the checkers decide.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

/// Time that workloads may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// How long witnesses may take to see the last revision.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout for the checkers. A run of eleven minutes takes them seconds in a release build and minutes in a debug build.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Runs a plan on members that execute `server`, and writes plan, history, logs and verdict to `directory`, replacing an
/// earlier run.
///
/// An interrupt ends workloads and faults early. The partial history is checked, and is inconclusive at best.
///
/// # Errors
/// If the cluster cannot be created or started, or a file cannot be written.
pub async fn play(
    sandbox: Sandbox,
    plan: &Plan,
    server: &Path,
    directory: &Path,
) -> Result<Verdict> {
    fs::create_dir_all(directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    let directory = fs::canonicalize(directory)?;
    let is_lost = EMPTY_INSIDE.iter().any(|own| directory.starts_with(own));
    ensure!(
        !is_lost,
        "the sandbox mounts a temporary file system over {}, so the results would be lost: choose another output directory",
        directory.display()
    );
    let server = fs::canonicalize(server)
        .with_context(|| format!("server executable not found: {}", server.display()))?;
    clear(&directory).with_context(|| format!("cannot empty {}", directory.display()))?;
    write_json(&directory.join("plan.json"), plan)?;
    let recorder = Recorder::begin();
    let since = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let progress = Progress::show(&recorder, Duration::from_millis(plan.duration_ms));
    run_mode(&server, since)?.save(&directory)?;
    let members = directory.join("members");
    let mut cluster = Cluster::provision(sandbox, plan, &server, &members, &recorder).await?;
    let began = cluster
        .start(plan.server.mutant.as_deref(), &recorder)
        .await;
    let cluster = Arc::new(cluster);
    if began.is_ok() {
        let harness = drive(plan, &cluster, &recorder, &progress).await;
        recorder.add(Record::Judged(harness));
    }
    let cluster = Arc::into_inner(cluster).context("the cluster is still in use")?;
    let judged = async {
        recorder.save(&directory.join("history.jsonl"))?;
        began?;
        progress.stage(Stage::Judging);
        // Check the history as saved, so that `chaos check` gives the same verdict.
        let run = Run::load(&directory)?;
        let verdict = judge(run.history.clone(), plan).await;
        report::write(&run, &verdict)?;
        anyhow::Ok(verdict)
    };
    let judged = judged.await;
    let is_valid = matches!(&judged, Ok(verdict) if verdict.outcome == Outcome::Valid);
    // Tear the cluster down even after an error.
    let ended = cluster.end(!is_valid).await;
    let verdict = judged?;
    ended?;
    Ok(verdict)
}

fn run_mode(server: &Path, began: Duration) -> Result<RunMode> {
    let output = Command::new(server).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", server.display()))?;
    let said = String::from_utf8_lossy(&output.stdout);
    Ok(RunMode::Real {
        server: server.to_owned(),
        version: said.lines().collect::<Vec<_>>().join("; "),
        began_unix_us: u64::try_from(began.as_micros())?,
    })
}

/// Runs workloads and faults, heals the cluster and performs the final reads. Returns the harness's own findings.
async fn drive(
    plan: &Plan,
    cluster: &Arc<Cluster>,
    recorder: &Recorder,
    progress: &Progress,
) -> Judgement {
    let mut harness = Judgement::new("harness", "The harness executed the plan without errors.");
    let errors = &mut harness.harness_errors;
    let (stop, stopped) = watch::channel(false);
    let (over, is_over) = watch::channel(false);
    let context = Context {
        dial: net::dial(Party::Clients, cluster.certificates.clone())
            .with_users(cluster.users.clone()),
        members: plan.members,
        recorder: recorder.clone(),
        seed: plan.seed,
        call_timeout: CALL_TIMEOUT,
        pause: Duration::ZERO,
        resets_connections: plan.resets_connections(),
        stop: stopped,
        witnessed: Witnessed::default(),
        machines: cluster.machines(),
    };
    let [peer_url, _] = peer_urls(plan, plan.members);
    if plan.server.observer && !members::add_observer(&context, peer_url).await {
        harness
            .inconclusive
            .push("the observer did not start to serve".to_owned());
    }
    if plan.has_users() && !users::set_up(&context).await {
        errors.push("cannot set up the users".to_owned());
    }
    let mut witnesses = Witnesses::start(&context);
    let (mut changes, mut loads) = workload::start_in_two_groups(plan, &context, is_over.clone());
    let nemesis = Arc::new(Nemesis::new(
        cluster.clone(),
        recorder.clone(),
        context.dial.clone(),
        context.witnessed.clone(),
        plan.seed,
        is_over.clone(),
    ));
    if plan.has(Workload::Pulse) {
        let is_steady = || async { pulse::is_steady(recorder, plan.members).then_some(()) };
        until(WARM_UP_TIMEOUT, is_steady).await;
    }
    let began = Instant::now();
    let mut faults = JoinSet::new();
    let numbered = plan.faults.iter().cloned().enumerate();
    let (paced, timed): (Vec<_>, _) = numbered.partition(|(_, planned)| planned.fault.is_paced());
    for fault in timed {
        faults.spawn(play_in_turn(nemesis.clone(), began, vec![fault]));
    }
    let paced = play_in_turn(nemesis.clone(), began, paced);
    let (pacing, paced_ended) = oneshot::channel::<()>();
    faults.spawn(async move {
        paced.await;
        drop(pacing);
    });
    progress.stage(Stage::Load);
    let time = tokio::time::sleep(Duration::from_millis(plan.duration_ms));
    let interrupted = tokio::select! {
        _ = futures_util::future::join(time, paced_ended) => false,
        _ = interrupt::requested() => true,
    };
    progress.stage(Stage::Healing);
    over.send_replace(true);
    while let Some(fault) = faults.join_next().await {
        if let Err(error) = fault {
            errors.push(format!("a fault injector panicked: {error}"));
        }
    }
    if nemesis.has_given_up() && !interrupted {
        changes.shutdown().await;
        loads.shutdown().await;
        witnesses.stop().await;
        // A workload's clients are aborted later than the workload, and only then record their calls in flight.
        drop(context);
        let _ = tokio::time::timeout(STOP_TIMEOUT, stop.closed()).await;
        let why = "the run ended early, because the cluster did not withstand a fault";
        harness.inconclusive.push(why.to_owned());
        return harness;
    }
    if let Err(error) = heal(cluster).await {
        errors.push(format!("cannot heal all faults: {error:#}"));
    }
    join_workloads(&mut changes, errors).await;
    recover(cluster).await;
    tokio::time::sleep(LOAD_AFTER_RECOVERY).await;
    progress.stage(Stage::LastLooks);
    stop.send_replace(true);
    join_workloads(&mut loads, errors).await;
    let everybody: Vec<u64> = (1..=plan.members).collect();
    let last = final_reads::run(&context, &everybody).await;
    // Reads and HashKV may be served from memory. A backup shows what the state store holds.
    for node in cluster.nodes.iter().filter(|_| last > 0) {
        let take = || backup::take(node, &context.dial, recorder);
        // A member that restarted rejects the first call for its token.
        if take().await.is_err()
            && let Err(error) = take().await
        {
            let why = format!("m{} sent no final backup: {error:#}", node.member);
            harness.inconclusive.push(why);
        }
    }
    let last = last.max(last_revision(cluster).await);
    witnesses.reach(&everybody, last, WITNESS_TIMEOUT).await;
    witnesses.stop().await;
    for node in &cluster.nodes {
        node.scan_log();
    }
    if interrupted {
        let why = "the run was interrupted";
        harness.inconclusive.push(why.to_owned());
    }
    harness
}

/// Plays numbered faults one after another, none before its scheduled time.
async fn play_in_turn(nemesis: Arc<Nemesis>, began: Instant, faults: Vec<(usize, PlannedFault)>) {
    let mut over = nemesis.over.clone();
    for (number, planned) in faults {
        let begins = began + Duration::from_millis(planned.at_ms);
        let ends = over.wait_for(|over| *over);
        let in_time = tokio::time::timeout_at(begins, ends).await.is_err();
        if in_time && !nemesis.has_given_up() {
            nemesis.clone().play(number, planned).await;
        }
    }
}

/// Waits for workloads that were told to stop.
async fn join_workloads(loads: &mut JoinSet<()>, errors: &mut Vec<String>) {
    let winding_up = async {
        while let Some(load) = loads.join_next().await {
            if let Err(error) = load {
                errors.push(format!("a workload panicked: {error}"));
            }
        }
    };
    if tokio::time::timeout(STOP_TIMEOUT, winding_up)
        .await
        .is_err()
    {
        errors.push(format!(
            "a workload is still running {STOP_TIMEOUT:?} after it was told to stop"
        ));
    }
}

/// Removes any remaining effects of faults.
async fn heal(cluster: &Cluster) -> Result<()> {
    net::remove_all_rules().await?;
    fsfreeze::thaw_everything();
    for node in &cluster.nodes {
        // The membership workload may be replacing this member.
        let _claim = node.claim.lock().await;
        node.signal(rustix::process::Signal::CONT);
        if !node.runs() {
            node.start()?;
        }
    }
    Ok(())
}

/// Waits up to [`RECOVERY_TIMEOUT`] for all members to respond and elect a leader.
async fn recover(cluster: &Cluster) {
    let began = Instant::now();
    let left = || RECOVERY_TIMEOUT.saturating_sub(began.elapsed());
    for node in &cluster.nodes {
        node.responds_within(left()).await;
    }
    cluster.await_leader(left()).await;
}

/// Returns the highest revision that any member reports.
async fn last_revision(cluster: &Cluster) -> i64 {
    let mut last = 0;
    for node in &cluster.nodes {
        if let Ok(status) = node.status().await {
            last = last.max(status.header.unwrap_or_default().revision);
        }
    }
    last
}

/// Runs all checkers on a separate thread. A checker that panics or times out is a harness error.
pub async fn judge(history: History, plan: &Plan) -> Verdict {
    let judged = plan.clone();
    let verdict = run_with_timeout(CHECK_TIMEOUT, move || check::verdict(&history, &judged)).await;
    verdict.unwrap_or_else(|why| {
        let mut checkers = Judgement::new("checkers", "Every checker terminates.");
        checkers.harness_errors.push(why);
        Verdict::of(vec![checkers], &plan.gates)
    })
}

/// Runs `work` on a thread that is abandoned on timeout. The runtime would wait for a blocking task at shutdown.
async fn run_with_timeout<T: Send + 'static>(
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let (done, is_done) = oneshot::channel();
    thread::spawn(move || done.send(work()));
    match tokio::time::timeout(limit, is_done).await {
        Ok(done) => done.map_err(|_| "a checker panicked; see standard error".to_owned()),
        Err(_) => Err(format!("a checker did not finish within {limit:?}")),
    }
}

/// Returns the default server: `batond` next to this executable, or in `$PATH`.
pub fn default_server() -> Result<PathBuf, String> {
    let sibling = std::env::current_exe()
        .ok()
        .and_then(|program| Some(program.parent()?.join("batond")));
    match sibling.filter(|server| server.is_file()) {
        Some(server) => Ok(server),
        None => super::host::program("batond"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_checker_that_hangs_or_crashes_comes_to_a_verdict_of_its_own() {
        let (_never, waits) = std::sync::mpsc::channel::<()>();
        let hangs = run_with_timeout(Duration::ZERO, move || waits.recv()).await;
        assert!(hangs.unwrap_err().contains("did not finish"));
        let crashes: Result<(), String> =
            run_with_timeout(CHECK_TIMEOUT, || panic!("as planted")).await;
        assert!(crashes.unwrap_err().contains("panicked"));
    }
}
