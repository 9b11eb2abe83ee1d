//! Distributes seeds among worker processes. A worker that hangs or crashes is replaced, and only its current seed fails.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Write, stderr};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use chaos_tests::plan::Plan;
use chaos_tests::report::Summary;
use chaos_tests::report::campaign::Campaign;
use chaos_tests::verdict::Outcome;
use serde::{Deserialize, Serialize};

use crate::cpu_usage::{cpu_time, is_runnable};
use crate::episode::{self, Episode};

/// The result of one seed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SeedResult {
    /// The seed.
    pub seed: u64,
    /// The verdict and totals.
    #[serde(flatten)]
    pub summary: Summary,
    /// Counts of peer messages by outcome.
    pub messages: BTreeMap<String, u64>,
}

impl SeedResult {
    fn of(episode: &Episode) -> Self {
        let messages = episode.messages;
        let messages = [
            ("delivered", messages.delivered),
            ("whole snapshots", messages.snapshots),
            ("stalled", messages.stalled),
            ("sent again", messages.lost),
            ("streams broken", messages.broken),
            ("late", messages.late),
            ("twice", messages.twice),
            ("replayed", messages.replayed),
            ("stale snapshots", messages.stale_snapshots),
        ];
        let named = messages.map(|(what, count)| (what.to_owned(), count));
        Self {
            seed: episode.plan.seed,
            summary: Summary::of(episode.verdict.clone(), &episode.recorder.history()),
            messages: named.into(),
        }
    }

    /// Returns the result of a seed that produced no verdict.
    fn failed(seed: u64, why: String) -> Self {
        Self {
            seed,
            summary: Summary::without_verdict(why),
            messages: BTreeMap::new(),
        }
    }

    /// Returns the outcome.
    pub fn outcome(&self) -> Outcome {
        self.summary.verdict.outcome
    }

    /// Returns the first few findings of each checker, and the missed gates.
    pub fn wrong(&self) -> Vec<String> {
        const OF_EACH: usize = 3;
        let verdict = &self.summary.verdict;
        let mut wrong = Vec::new();
        for judgement in &verdict.judgements {
            let violations = judgement.violations.iter().map(|v| &v.what);
            let all = violations
                .chain(&judgement.harness_errors)
                .chain(&judgement.inconclusive);
            wrong.extend(
                all.take(OF_EACH)
                    .map(|what| format!("{}: {what}", judgement.checker)),
            );
        }
        let missed = verdict.missed.iter();
        wrong.extend(missed.map(|(gate, counted)| {
            format!(
                "{}: counted {counted}, but at least {} are required",
                gate.fact, gate.at_least
            )
        }));
        wrong
    }
}

/// Options for running a plan.
#[derive(Debug, Clone)]
pub struct RunOptions {
    /// Run the plan twice and require identical histories.
    pub twice: bool,
    /// Keep the directory of a valid run too.
    pub keep: bool,
    /// The output directory.
    pub out: PathBuf,
}

impl RunOptions {
    /// Runs a plan, and saves it in the subdirectory `name` if it is to be kept.
    ///
    /// # Errors
    /// If the run fails, cannot be saved, or is not deterministic.
    pub fn run(&self, plan: &Plan, name: &str) -> Result<SeedResult> {
        let episode = episode::run(plan)?;
        let directory = self.out.join(name);
        let save = |episode: &Episode, directory: &Path| {
            let saved = episode.save(directory);
            saved.with_context(|| directory.display().to_string())
        };
        if self.twice {
            let again = episode::run(plan)?;
            if let Some(difference) = episode.difference(&again)? {
                save(&episode, &directory)?;
                save(&again, &self.out.join(format!("{name}-again")))?;
                bail!("the simulation is not deterministic: {difference}");
            }
        }
        if self.keep || episode.verdict.outcome != Outcome::Valid {
            save(&episode, &directory)?;
        }
        Ok(SeedResult::of(&episode))
    }
}

/// The name of the directory of a seed's run.
pub fn name(seed: u64) -> String {
    format!("sim-{seed}")
}

/// An arithmetic sequence of seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seeds {
    /// The first seed.
    pub from: u64,
    /// Number of seeds.
    pub count: u64,
    /// Difference between successive seeds.
    pub stride: u64,
}

impl Seeds {
    /// Runs the `plan` of each seed in order and passes each result to `report`.
    pub fn work(
        &self,
        plan: impl Fn(u64) -> Plan,
        options: &RunOptions,
        mut report: impl FnMut(&SeedResult) -> Result<()>,
    ) -> Result<()> {
        for number in 0..self.count {
            let seed = self.from + number * self.stride;
            let line = options.run(&plan(seed), &name(seed));
            report(&line.unwrap_or_else(|error| SeedResult::failed(seed, format!("{error:#}"))))?;
        }
        Ok(())
    }

    /// Splits the seeds among `jobs` workers.
    fn shares(&self, jobs: u64) -> Vec<Self> {
        let jobs = jobs.clamp(1, self.count.max(1));
        let share = |job| Self {
            from: self.from + job * self.stride,
            count: (self.count + jobs - 1 - job) / jobs,
            stride: self.stride * jobs,
        };
        (0..jobs).map(share).collect()
    }

    fn take_first(&mut self) {
        self.from += self.stride;
        self.count -= 1;
    }
}

/// Configuration of the worker processes.
#[derive(Debug, Clone, Copy)]
pub struct WorkerPool {
    /// Number of concurrent workers.
    pub jobs: u64,
    /// A worker is killed once a seed has used this much CPU time, or has been blocked this long.
    pub limit: Duration,
    /// CPU time for all workers together. A worker that has used its part stops after its seed.
    pub budget: Option<Duration>,
    /// Interval of progress reports while no result arrives.
    pub tick: Duration,
}

impl WorkerPool {
    /// Runs the seeds in processes that `worker` configures. Calls `report` with each result, and with `None` at each tick.
    #[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
    pub fn share(
        &self,
        seeds: Seeds,
        worker: impl Fn(&Seeds) -> Result<Command> + Sync,
        mut report: impl FnMut(&Total, Option<&SeedResult>),
    ) -> Result<Total> {
        let mut total = Total::default();
        let worker = &worker;
        let shares = seeds.shares(self.jobs);
        let workers = u32::try_from(shares.len())?;
        let budget = self.budget.map_or(Duration::MAX, |all| all / workers);
        thread::scope(|scope| {
            let (sender, lines) = mpsc::channel();
            let supervisors: Vec<_> = shares
                .into_iter()
                .map(|share| {
                    let sender = sender.clone();
                    scope.spawn(move || supervise(share, self.limit, budget, worker, &sender))
                })
                .collect();
            drop(sender);
            loop {
                match lines.recv_timeout(self.tick) {
                    Ok(line) => {
                        total.add(&line);
                        report(&total, Some(&line));
                    }
                    Err(RecvTimeoutError::Timeout) => report(&total, None),
                    Err(RecvTimeoutError::Disconnected) => break,
                }
            }
            for supervisor in supervisors {
                match supervisor.join() {
                    Ok(ended) => ended?,
                    Err(panic) => std::panic::resume_unwind(panic),
                }
            }
            Ok::<_, anyhow::Error>(())
        })?;
        Ok(total)
    }
}

/// Runs a share of the seeds, replacing the worker whenever it fails.
fn supervise(
    mut share: Seeds,
    limit: Duration,
    mut budget: Duration,
    worker: impl Fn(&Seeds) -> Result<Command>,
    sender: &Sender<SeedResult>,
) -> Result<()> {
    while share.count > 0 && !budget.is_zero() {
        let mut command = worker(&share)?;
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let reported = read_results(
            child
                .stdout
                .take()
                .context("the worker process has no stdout")?,
        );
        let stderr_tail = forward_stderr(
            child
                .stderr
                .take()
                .context("the worker process has no stderr")?,
        );
        let timeout = loop {
            match next_result(&reported, child.id(), limit) {
                Ok(Some(line)) => {
                    share.take_first();
                    // A send fails only if the receiver is gone.
                    let _ = sender.send(line);
                    if cpu_time(child.id()) >= budget {
                        child.kill()?;
                        child.wait()?;
                        return Ok(());
                    }
                }
                Ok(None) => break None,
                Err(timeout) => break Some(timeout.to_string()),
            }
        };
        budget = budget.saturating_sub(cpu_time(child.id()));
        if timeout.is_some() {
            child.kill()?;
        }
        let status = child.wait()?;
        if share.count > 0 {
            let why = timeout.unwrap_or_else(|| {
                // A panic aborts the process in some build profiles.
                let last = stderr_tail.join().unwrap_or_default();
                format!("the worker process exited ({status}); last output: {last}")
            });
            let _ = sender.send(SeedResult::failed(share.from, why));
            share.take_first();
        }
    }
    Ok(())
}

/// Returns the worker's next result, or `None` if it exits. Fails if the seed exceeds `limit`.
/// Waiting for a CPU does not count, so that a busy machine cannot fail a seed.
fn next_result(
    results: &Receiver<SeedResult>,
    pid: u32,
    limit: Duration,
) -> Result<Option<SeedResult>> {
    const POLL_INTERVAL: Duration = Duration::from_millis(250);
    let seconds = limit.as_secs();
    let used_before = cpu_time(pid);
    let mut blocked = Duration::ZERO;
    loop {
        match results.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return Ok(Some(result)),
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if cpu_time(pid).saturating_sub(used_before) >= limit {
            bail!("the run did not finish within {seconds} s of CPU time");
        }
        if !is_runnable(pid) {
            blocked += POLL_INTERVAL;
        }
        if blocked >= limit {
            bail!("the run did not finish within {seconds} s");
        }
    }
}

/// Returns a channel of the worker's results, which closes when the worker exits.
#[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
fn read_results(output: ChildStdout) -> Receiver<SeedResult> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for text in BufReader::new(output).lines().map_while(Result::ok) {
            if let Ok(line) = serde_json::from_str(&text)
                && sender.send(line).is_err()
            {
                return;
            }
        }
    });
    lines
}

/// Forwards a worker's standard error. The thread returns the last lines.
#[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
fn forward_stderr(errors: ChildStderr) -> JoinHandle<String> {
    const KEPT: usize = 3;
    thread::spawn(move || {
        let mut last = VecDeque::new();
        for line in BufReader::new(errors).lines().map_while(Result::ok) {
            // A closed standard error is not a failure.
            let _ = writeln!(stderr(), "{line}");
            last.push_back(line);
            last.drain(..last.len().saturating_sub(KEPT));
        }
        Vec::from(last).join(" ")
    })
}

/// Aggregate results of the seeds so far.
#[derive(Debug, Serialize)]
pub struct Total {
    /// The runs and their totals.
    pub campaign: Campaign,
    /// Counts of peer messages by outcome.
    pub messages: BTreeMap<String, u64>,
    #[serde(skip)]
    began: Instant,
}

impl Default for Total {
    #[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
    fn default() -> Self {
        Self {
            campaign: Campaign::default(),
            messages: BTreeMap::new(),
            began: Instant::now(),
        }
    }
}

impl Total {
    fn add(&mut self, line: &SeedResult) {
        let directory = name(line.seed).into();
        self.campaign
            .add(&format!("seed {}", line.seed), directory, &line.summary);
        for (what, count) in &line.messages {
            *self.messages.entry(what.clone()).or_default() += count;
        }
    }

    /// Returns the time since the campaign began.
    #[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

/// Writes a result as one line of JSON.
pub fn print(line: &SeedResult, to: &mut impl Write) -> Result<()> {
    serde_json::to_writer(&mut *to, line)?;
    to.write_all(b"\n")?;
    to.flush()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use chaos_tests::verdict::Verdict;

    const SEEDS: Seeds = Seeds {
        from: 10,
        count: 7,
        stride: 1,
    };

    /// A fake worker that reports its seeds in order, and runs the shell command `at` before seed 12.
    fn worker(share: &Seeds, at: &str) -> Command {
        let lines = (0..share.count).map(|number| {
            let seed = share.from + number * share.stride;
            let mut line = SeedResult::failed(seed, String::new());
            line.summary.verdict = Verdict::of(Vec::new(), &[]);
            let line = serde_json::to_string(&line).expect("JSON");
            let before = if seed == 12 { at } else { "" };
            format!("{before}\necho '{line}'\n")
        });
        let mut command = Command::new("sh");
        command.arg("-c").arg(lines.collect::<String>());
        command
    }

    /// Returns the results that are not valid when a worker runs `at` before seed 12.
    fn shared(jobs: u64, at: &str, timeout_s: u64) -> Vec<(u64, Outcome, Vec<String>)> {
        let pool = WorkerPool {
            jobs,
            limit: Duration::from_secs(timeout_s),
            budget: None,
            tick: Duration::from_secs(60),
        };
        let mut reported = Vec::new();
        let report = |_: &Total, line: Option<&SeedResult>| {
            reported.extend(line.map(|line| (line.seed, line.outcome(), line.wrong())));
        };
        let total = pool.share(SEEDS, |share| Ok(worker(share, at)), report);
        let total = total.expect("processes");
        assert_eq!(total.campaign.episodes.len(), 7);
        let all: BTreeSet<u64> = reported.iter().map(|(seed, _, _)| *seed).collect();
        assert_eq!(all, (10..17).collect());
        reported.retain(|(_, outcome, _)| *outcome != Outcome::Valid);
        reported
    }

    #[test]
    fn every_seed_is_run_once_however_many_processes_there_are() {
        for jobs in [1, 2, 3, 100] {
            assert_eq!(shared(jobs, "", 60), []);
        }
    }

    #[test]
    fn a_process_that_hangs_is_killed_and_costs_one_seed() {
        let wrong = vec!["harness: the run did not finish within 5 s".to_owned()];
        let hangs = (12, Outcome::HarnessError, wrong);
        assert_eq!(shared(2, "exec sleep 1000", 5), [hangs]);
    }

    #[test]
    fn a_process_that_spins_is_killed_at_its_cpu_limit() {
        let why = "harness: the run did not finish within 2 s of CPU time";
        let spins = (12, Outcome::HarnessError, vec![why.to_owned()]);
        assert_eq!(shared(2, "while :; do :; done", 2), [spins]);
    }

    #[test]
    fn an_exhausted_budget_ends_the_campaign_without_failing_a_seed() {
        // Field 14 is the user time, in hundredths of a second.
        let spin = "until read -r s </proc/$$/stat; set -- $s; [ ${14} -ge 30 ]; do :; done";
        let pool = WorkerPool {
            jobs: 1,
            limit: Duration::from_secs(60),
            budget: Some(Duration::from_millis(300)),
            tick: Duration::from_secs(60),
        };
        let seeds = Seeds { from: 12, ..SEEDS };
        let total = pool.share(seeds, |share| Ok(worker(share, spin)), |_, _| {});
        let campaign = total.expect("processes").campaign;
        assert_eq!(campaign.episodes.len(), 1);
        assert_eq!(campaign.outcome(), Outcome::Valid);
    }

    #[test]
    fn a_process_that_dies_costs_one_seed() {
        for jobs in [1, 2] {
            let why =
                "harness: the worker process exited (exit status: 7); last output: it panicked";
            let dies = (12, Outcome::HarnessError, vec![why.to_owned()]);
            assert_eq!(shared(jobs, "echo it panicked >&2; exit 7", 60), [dies]);
        }
    }
}
