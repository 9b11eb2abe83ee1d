//! `chaos mutants`: builds the server with mutants and verifies that the checkers catch each one.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chaos_tests::mutants::{Mode, TRIALS, Trial};
use chaos_tests::plan::Plan;
use chaos_tests::real::interrupt;
use chaos_tests::verdict::Outcome;
use serde::Deserialize;

use super::series::{Series, SeriesOptions};

/// Options of `chaos mutants`.
#[derive(clap::Args)]
pub struct Mutants {
    /// Tests only the mutants whose names contain one of these strings.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// Tests only this many mutants, chosen by the seed.
    #[arg(long)]
    some: Option<usize>,
    /// Random seed of the runs.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Skips the control run, which repeats the plan without the mutant.
    #[arg(long)]
    no_control: bool,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Mutants {
    /// Builds the server with mutants, unless one is given, and tests whether each mutant is caught.
    pub fn run(mut self) -> Result<Outcome> {
        let bin = self.common.bin.take().map_or_else(build, Ok)?;
        self.common.bin = Some(bin.clone());
        let mut runner = MutantRunner {
            series: Series::begin(self.common, "mutants")?,
            chaos: bin.with_file_name("chaos"),
            seed: self.seed,
            runs_control: !self.no_control,
        };
        let mut trials: Vec<&Trial> = TRIALS
            .iter()
            .filter(|trial| {
                self.only.is_empty() || self.only.iter().any(|name| trial.mutant.contains(name))
            })
            .collect();
        ensure!(!trials.is_empty(), "no mutant matches the given names");
        let turn = usize::try_from(self.seed).unwrap_or_default() % trials.len();
        trials.rotate_left(turn);
        trials.truncate(self.some.unwrap_or(trials.len()));
        let mut results = BTreeMap::new();
        for trial in trials {
            results.insert(trial.mutant, runner.run_trial(trial)?);
        }
        for (mutant, result) in &results {
            println!("{mutant:26} {result}");
        }
        let outcomes = || results.values().map(MutantResult::outcome);
        let failed = outcomes().filter(|outcome| *outcome != Outcome::Valid);
        println!("{} mutants, {} not caught", results.len(), failed.count());
        Ok(outcomes().max().unwrap_or(Outcome::Valid))
    }
}

/// The result of testing one mutant.
pub enum MutantResult {
    /// An expected checker caught the mutant.
    Caught {
        /// Number of the run that caught it.
        run: u64,
        /// Time since the start of the first run.
        after: Duration,
        /// Name of the checker.
        checker: String,
    },
    /// No expected checker caught the mutant in any run.
    Missed,
    /// The test was interrupted.
    Interrupted,
    /// A checker reported a violation, but the control run without the mutant had this outcome, so the mutant may not be the
    /// cause.
    Doubtful(Outcome),
}

impl MutantResult {
    /// Maps the result to an outcome.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Caught { .. } => Outcome::Valid,
            Self::Missed => Outcome::HarnessError,
            Self::Interrupted => Outcome::Inconclusive,
            Self::Doubtful(without) => *without,
        }
    }
}

impl Display for MutantResult {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Caught {
                run,
                after,
                checker,
            } => {
                let seconds = after.as_secs();
                write!(f, "caught in run {run}, after {seconds} s, by {checker}")
            }
            Self::Missed => write!(f, "NOT CAUGHT"),
            Self::Interrupted => write!(f, "interrupted"),
            Self::Doubtful(without) => write!(f, "{without} EVEN WITHOUT THE MUTANT"),
        }
    }
}

/// Runs mutant trials.
pub struct MutantRunner {
    series: Series,
    /// A build of this program that can simulate the mutants.
    chaos: PathBuf,
    seed: u64,
    runs_control: bool,
}

impl MutantRunner {
    /// Creates a runner for a server built with mutants. A matching build of `chaos` must be in the same directory.
    pub fn begin(bin: PathBuf, out: PathBuf, seed: u64) -> Result<Self> {
        Ok(Self {
            chaos: bin.with_file_name("chaos"),
            series: Series::begin(SeriesOptions::of(bin, out), "")?,
            seed,
            runs_control: true,
        })
    }

    /// Runs until an expected checker catches the mutant, then repeats that run without the mutant as a control. The control must
    /// have no violation but may be inconclusive, because some mutants show in runs with little coverage.
    pub fn run_trial(&mut self, trial: &Trial) -> Result<MutantResult> {
        let began = Instant::now();
        for run in 1..=trial.runs {
            if interrupt::is_requested() {
                break;
            }
            let plan = trial.plan(self.seed, run);
            if self.play(trial.mode, &plan)? != Outcome::Invalid {
                continue;
            }
            let broken = self.series.last_broken();
            let found = broken
                .into_iter()
                .find(|checker| trial.checkers.contains(checker));
            if let Some(checker) = found.map(str::to_owned)
                && !interrupt::is_requested()
            {
                let after = began.elapsed();
                let without = match self.runs_control {
                    true => self.play(trial.mode, &Trial::without(plan))?,
                    false => Outcome::Valid,
                };
                return Ok(match without {
                    Outcome::Valid | Outcome::Inconclusive => MutantResult::Caught {
                        run,
                        after,
                        checker,
                    },
                    Outcome::Invalid | Outcome::HarnessError => MutantResult::Doubtful(without),
                });
            }
        }
        Ok(match interrupt::is_requested() {
            true => MutantResult::Interrupted,
            false => MutantResult::Missed,
        })
    }

    fn play(&mut self, mode: Mode, plan: &Plan) -> Result<Outcome> {
        match mode {
            Mode::Real => self.series.play(plan),
            Mode::Simulation => self.series.simulate(plan, &self.chaos),
        }
    }
}

/// Builds `batond` and `chaos` with failpoints and mutants in a separate target directory. Returns the server's path.
pub fn build() -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }
    let metadata = Command::new("cargo")
        .args(["metadata", "--format-version=1", "--no-deps"])
        .output()
        .context("cannot run cargo")?;
    let Metadata { target_directory } = serde_json::from_slice(&metadata.stdout)
        .context("not in the project's directory: give the server's path with --bin")?;
    let target = target_directory.join("chaos");
    let status = Command::new("cargo")
        .args(["build", "--package=batond", "--package=chaos"])
        .arg("--features=batond/chaos,chaos/chaos")
        .arg("--target-dir")
        .arg(&target)
        .status()?;
    if !status.success() {
        bail!("failed to build batond with the `chaos` feature");
    }
    Ok(target.join("debug/batond"))
}
