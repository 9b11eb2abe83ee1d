//! `chaos shrink`: minimizes the plan of a failed run.

use std::fs;
use std::io::{self, IsTerminal, stderr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use chaos_tests::plan::Plan;
use chaos_tests::real::interrupt;
use chaos_tests::report::{Summary, describe};
use chaos_tests::run::{RunMode, plan_of, read_json, write_json};
use chaos_tests::shrink::{self, Budget};
use chaos_tests::verdict::{Outcome, Verdict};

/// Options of `chaos shrink`.
#[derive(clap::Args)]
pub struct Shrink {
    /// The directory of an INVALID run.
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    /// The checker whose violation must be preserved. Default: any checker that found one.
    #[arg(long)]
    checker: Option<String>,
    /// Overrides the server executable of a real-process run.
    #[arg(long, value_name = "PATH")]
    bin: Option<PathBuf>,
    /// Attempts per plan before it counts as passing. Simulated plans are deterministic and run once.
    #[arg(long, default_value_t = 3)]
    tries: u32,
    /// Maximum total number of runs.
    #[arg(long, default_value_t = 100)]
    runs: u32,
}

impl Shrink {
    /// Minimizes the plan. Writes the result to `shrunk.json` and its failing run to `shrunk/`.
    pub fn run(self) -> Result<Outcome> {
        let plan = plan_of(&self.directory)?;
        let verdict: Verdict = read_json(&self.directory.join("verdict.json"))?;
        let mut checkers = shrink::broken(&verdict);
        if let Some(checker) = &self.checker {
            checkers.retain(|broken| broken == checker);
        }
        if checkers.is_empty() {
            bail!(
                "{} has no matching violation to preserve",
                self.directory.display()
            );
        }
        let made: RunMode = read_json(&self.directory.join("run.json"))?;
        let (server, tries) = match &made {
            RunMode::Real { server, .. } => {
                let server = self.bin.as_deref().unwrap_or(server);
                (Some(server), self.tries)
            }
            RunMode::Simulated => (self.bin.as_deref(), 1),
        };
        let (trial, kept) = (self.directory.join("trial"), self.directory.join("shrunk"));
        let mut number = 0;
        let run = |plan: &Plan| {
            number += 1;
            println!("{number}: {}", describe::plan(plan));
            let verdict = play(plan, &made, server, &trial)?;
            let broken = shrink::broken(&verdict);
            let names: Vec<&str> = broken.iter().map(String::as_str).collect();
            println!("   {}  {}", verdict.outcome, names.join(", "));
            if verdict.outcome == Outcome::Invalid && !broken.is_disjoint(&checkers) {
                clear(&kept)?;
                fs::rename(&trial, &kept)?;
            }
            Ok(verdict)
        };
        let effort = Budget {
            tries,
            runs: self.runs,
        };
        let shrunk = shrink::shrink(&plan, &checkers, effort, run)?;
        clear(&trial)?;
        let file = self.directory.join("shrunk.json");
        write_json(&file, &shrunk.plan)?;
        println!("{}", describe::plan(&shrunk.plan));
        let why = match shrunk.minimal {
            true => "the plan is minimal",
            false => "the run budget is exhausted",
        };
        println!("{} after {} runs; {why}", file.display(), shrunk.runs);
        println!("{}", kept.join("report.html").display());
        Ok(Outcome::Invalid)
    }
}

/// Runs a plan in a child process, in the mode of the original run. A run without a verdict is a harness error.
fn play(plan: &Plan, made: &RunMode, server: Option<&Path>, directory: &Path) -> Result<Verdict> {
    clear(directory)?;
    fs::create_dir(directory)?;
    let planned = directory.join("plan.json");
    write_json(&planned, plan)?;
    made.save(directory)?;
    let mut replay = Command::new(std::env::current_exe()?);
    replay.arg("replay").arg(&planned);
    replay.arg("--out").arg(directory);
    if let Some(server) = server {
        replay.arg("--bin").arg(server);
    }
    replay.stdout(Stdio::null());
    if !stderr().is_terminal() {
        replay.stderr(fs::File::create(directory.join("output"))?);
    }
    let status = interrupt::run_child(&mut replay).context("cannot start a run")?;
    ensure!(!interrupt::is_requested(), "interrupted");
    let verdict = read_json(&directory.join("verdict.json"));
    Ok(verdict
        .unwrap_or_else(|_| Summary::without_verdict(format!("no verdict ({status})")).verdict))
}

fn clear(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
