//! `chaos sim`: command line and progress output of the simulator.

use std::io::{IsTerminal, Write, stderr, stdout};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos_tests::campaign::operator;
use chaos_tests::plan::Plan;
use chaos_tests::real::interrupt;
use chaos_tests::report::campaign::text;
use chaos_tests::report::describe;
use chaos_tests::run::{read_json, write_json};
use chaos_tests::verdict::Outcome;
use clap::Args;

use crate::campaign::{self, RunOptions, SeedResult, Seeds, Total, WorkerPool};
use crate::{coverage, generate};

/// Interval between progress lines if standard error is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// Runs one simulated cluster per seed, single-threaded and faster than real time. The same seed reproduces the same run.
#[derive(Debug, Args)]
pub struct Sim {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100, conflicts_with_all = ["seed", "plan"])]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Runs only this seed, and keeps its run directory whatever the verdict.
    #[arg(long)]
    seed: Option<u64>,
    /// Runs this plan file instead of a seed, such as the `plan.json` of an earlier run.
    #[arg(long, conflicts_with = "seed")]
    plan: Option<PathBuf>,
    /// Lets an operator restore, clone, roll back, wipe, force, resize and move members, instead of
    /// the usual workloads and faults.
    #[arg(long, conflicts_with = "plan")]
    operator: bool,
    /// Number of worker processes.
    #[arg(long, default_value_t = 2)]
    jobs: u64,
    /// Runs every seed twice, and fails if the two runs differ.
    #[arg(long)]
    twice: bool,
    /// CPU time limit of one seed. A seed that exceeds it, or is blocked for as long, is killed and
    /// not retried.
    #[arg(long, default_value_t = 600, value_name = "SECONDS")]
    limit: u64,
    /// CPU time for the whole campaign. Once it is used, running seeds finish and the rest are
    /// omitted.
    #[arg(long, value_name = "SECONDS", conflicts_with_all = ["seed", "plan"])]
    budget: Option<u64>,
    /// Output directory for the runs that are not VALID.
    #[arg(long, default_value = "out")]
    out: PathBuf,
    /// Step between consecutive seeds.
    #[arg(long, default_value_t = 1, hide = true)]
    stride: u64,
    /// Reports the result of each seed to the parent process, as JSON.
    #[arg(long, hide = true)]
    worker: bool,
}

impl Sim {
    /// Runs the seeds or the plan, and prints the results.
    pub fn run(self) -> Result<Outcome> {
        ensure!(
            batond::node::sim::IS_DETERMINISTIC,
            "this build cannot reproduce a seed: add `--cfg tokio_unstable` to RUSTFLAGS, or unset RUSTFLAGS, and rebuild"
        );
        if self.worker {
            self.seeds().work(
                |seed| self.plan_of(seed),
                &self.options(),
                |line| campaign::print(line, &mut stdout()),
            )?;
            return Ok(Outcome::Valid);
        }
        if let Some(plan) = &self.plan {
            let line = self.options().run(&read_json(plan)?, "sim-replay")?;
            return print_run(&line, self.operator);
        }
        if let Some(seed) = self.seed {
            let plan = self.plan_of(seed);
            let line = self.options().run(&plan, &campaign::name(seed))?;
            return print_run(&line, self.operator);
        }
        let pool = WorkerPool {
            jobs: self.jobs,
            limit: Duration::from_secs(self.limit),
            budget: self.budget.map(Duration::from_secs),
            tick: PROGRESS_INTERVAL,
        };
        let mut progress = Progress::begin(self.seeds, self.operator, &self.out);
        let mut total = pool.share(
            self.seeds(),
            |share| self.command(share),
            |total, line| progress.report(total, line),
        )?;
        if !self.operator {
            total.campaign.missed = coverage::missing(&total.campaign, &total.messages);
        }
        progress.end(&total)?;
        let mut out = stdout().lock();
        write!(out, "{}", text(&total.campaign))?;
        let messages = total.messages.iter();
        let messages = messages.map(|(what, count)| format!("{} {what}", describe::number(*count)));
        let messages: Vec<String> = messages.collect();
        writeln!(out, "messages: {}", messages.join(", "))?;
        let outcome = total.campaign.outcome();
        writeln!(out, "{outcome} in {:.0} s", total.elapsed().as_secs_f64())?;
        Ok(outcome)
    }

    fn plan_of(&self, seed: u64) -> Plan {
        match self.operator {
            true => operator::random(seed),
            false => generate::plan(seed),
        }
    }

    fn seeds(&self) -> Seeds {
        Seeds {
            from: self.from,
            count: self.seeds,
            stride: self.stride,
        }
    }

    fn options(&self) -> RunOptions {
        RunOptions {
            twice: self.twice,
            keep: self.seed.is_some() || self.plan.is_some(),
            out: self.out.clone(),
        }
    }

    fn command(&self, share: &Seeds) -> Result<Command> {
        let program = std::env::current_exe().context("cannot find the path of this executable")?;
        let mut command = Command::new(program);
        interrupt::mark_as_child(&mut command).args(["sim", "--worker"]);
        command.args(["--from", &share.from.to_string()]);
        command.args(["--seeds", &share.count.to_string()]);
        command.args(["--stride", &share.stride.to_string()]);
        command.arg("--out").arg(&self.out);
        if self.twice {
            command.arg("--twice");
        }
        command.args(self.operator.then_some("--operator"));
        Ok(command)
    }
}

/// Prints the result of a single run, with all of its counters.
fn print_run(line: &SeedResult, has_operator: bool) -> Result<Outcome> {
    let mut out = stdout().lock();
    print_result(line, has_operator, &mut out)?;
    for judgement in &line.summary.verdict.judgements {
        for (fact, count) in &judgement.facts {
            writeln!(out, "  {}/{fact}: {count}", judgement.checker)?;
        }
    }
    for (what, count) in &line.messages {
        writeln!(out, "  messages {what}: {count}")?;
    }
    Ok(line.outcome())
}

fn print_result(
    line: &SeedResult,
    has_operator: bool,
    out: &mut impl Write,
) -> std::io::Result<()> {
    writeln!(out, "seed {}: {}", line.seed, line.outcome())?;
    for what in line.wrong() {
        writeln!(out, "  {what}")?;
    }
    if line.outcome() != Outcome::Valid {
        let flag = if has_operator { " --operator" } else { "" };
        writeln!(out, "  replay: chaos sim{flag} --seed {}", line.seed)?;
    }
    Ok(())
}

/// Prints periodic progress, and each seed that is not valid as soon as it finishes.
struct Progress {
    seeds: u64,
    has_operator: bool,
    /// Periodic checkpoint of the results, in case the campaign is interrupted.
    file: PathBuf,
    is_terminal: bool,
    reported_at: Instant,
    written: Instant,
}

impl Progress {
    #[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
    fn begin(seeds: u64, has_operator: bool, out: &Path) -> Self {
        Self {
            seeds,
            has_operator,
            file: out.join("sim-campaign.json"),
            written: Instant::now(),
            is_terminal: stderr().is_terminal(),
            reported_at: Instant::now(),
        }
    }

    #[allow(clippy::disallowed_methods, reason = "outside of any simulation")]
    fn report(&mut self, total: &Total, line: Option<&SeedResult>) {
        let mut err = stderr().lock();
        // A failure to print progress must not fail the campaign.
        if let Some(line) = line.filter(|line| line.outcome() != Outcome::Valid) {
            if self.is_terminal {
                let _ = writeln!(err);
            }
            let _ = print_result(line, self.has_operator, &mut err);
        }
        if self.written.elapsed() >= PROGRESS_INTERVAL {
            self.written = Instant::now();
            let _ = self.save(total);
        }
        if !self.is_terminal && self.reported_at.elapsed() < PROGRESS_INTERVAL {
            return;
        }
        self.reported_at = Instant::now();
        let episodes = &total.campaign.episodes;
        let bad = episodes.iter().filter(|e| e.outcome != Outcome::Valid);
        let text = format!(
            "{} of {} seeds, {} not valid, {:.0} simulated seconds in {:.0} s",
            describe::number(episodes.len() as u64),
            describe::number(self.seeds),
            bad.count(),
            total.campaign.totals.duration_ms as f64 / 1000.0,
            total.elapsed().as_secs_f64(),
        );
        let _ = if self.is_terminal {
            write!(err, "\r{text}")
        } else {
            writeln!(err, "{text}")
        };
    }

    fn save(&self, total: &Total) -> std::io::Result<()> {
        if let Some(out) = self.file.parent() {
            std::fs::create_dir_all(out)?;
        }
        write_json(&self.file, total)
    }

    fn end(self, total: &Total) -> std::io::Result<()> {
        if self.is_terminal {
            let _ = writeln!(stderr());
        }
        self.save(total)
    }
}
