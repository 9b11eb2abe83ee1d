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

/// The command `mutants`.
#[derive(clap::Args)]
pub struct Mutants {
    /// Only bugs whose names hold one of these.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// Only this many of them: which, the seed says.
    #[arg(long)]
    some: Option<usize>,
    /// Where the runs are drawn from.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Mutants {
    /// Builds the server with planted bugs, unless one is given, and tries whether each is found.
    pub fn run(mut self) -> Result<Outcome> {
        let bin = match self.common.bin.take() {
            Some(bin) => bin,
            None => build()?,
        };
        self.common.bin = Some(bin.clone());
        let mut runner = MutantRunner {
            series: Series::begin(self.common, "mutants")?,
            chaos: bin.with_file_name("chaos"),
            seed: self.seed,
        };
        let mut trials: Vec<&Trial> = TRIALS
            .iter()
            .filter(|trial| {
                self.only.is_empty() || self.only.iter().any(|name| trial.mutant.contains(name))
            })
            .collect();
        ensure!(!trials.is_empty(), "there is no such bug");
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
        println!("{} bugs, {} not caught", results.len(), failed.count());
        Ok(outcomes().max().unwrap_or(Outcome::Valid))
    }
}

/// What came of looking for a planted bug.
pub enum MutantResult {
    /// A checker that is to find it has.
    Caught {
        /// In which run.
        run: u64,
        /// How long it took, from the first run on.
        after: Duration,
        /// Who.
        checker: String,
    },
    /// None has in any run.
    Missed,
    /// It was to end before its time.
    Interrupted,
    /// One has, but the same run without the bug came to this: whatever was found may have been no bug of those planted.
    Doubtful(Outcome),
}

impl MutantResult {
    /// What that says.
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
            Self::Interrupted => write!(f, "not looked for to the end"),
            Self::Doubtful(without) => write!(f, "{without} WITHOUT IT, TOO"),
        }
    }
}

/// Looks for planted bugs.
pub struct MutantRunner {
    series: Series,
    /// A build of this program that can simulate them.
    chaos: PathBuf,
    seed: u64,
}

impl MutantRunner {
    /// One for a server with planted bugs, with this program, built like it, beside it.
    pub fn begin(bin: PathBuf, out: PathBuf, seed: u64) -> Result<Self> {
        Ok(Self {
            chaos: bin.with_file_name("chaos"),
            series: Series::begin(SeriesOptions::of(bin, out), "")?,
            seed,
        })
    }

    /// Plays runs until a checker that is to find the bug has, and that same run without the bug, which must not be found to
    /// be wrong. That may see too little: some bugs come to light in what is not enough otherwise.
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
                let without = self.play(trial.mode, &Trial::without(plan))?;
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

/// Builds `batond`, and this program to simulate it, with fault points and planted bugs, beside the ordinary builds, and says
/// where the server is.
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
        .context("this is not the directory of the project: name a server with --bin")?;
    let target = target_directory.join("chaos");
    let status = Command::new("cargo")
        .args(["build", "--package=batond", "--package=chaos"])
        .arg("--features=batond/chaos,chaos/chaos")
        .arg("--target-dir")
        .arg(&target)
        .status()?;
    if !status.success() {
        bail!("batond cannot be built with the feature chaos");
    }
    Ok(target.join("debug/batond"))
}
