//! `chaos mutants`: builds the server with mutants and verifies that the checkers catch each one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use chaos_tests::mutants::{Mode, TRIALS, Trial, TrialResult};
use chaos_tests::real::interrupt;
use chaos_tests::verdict::Outcome;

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
        let outcomes = || results.values().map(TrialResult::outcome);
        let failed = outcomes().filter(|outcome| *outcome != Outcome::Valid);
        println!("{} mutants, {} not caught", results.len(), failed.count());
        Ok(outcomes().max().unwrap_or(Outcome::Valid))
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

    /// Conducts a trial, with each run in a child process.
    pub fn run_trial(&mut self, trial: &Trial) -> Result<TrialResult> {
        trial.conduct(trial.plans(self.seed), self.runs_control, |plan| {
            if !interrupt::is_requested() {
                match trial.mode {
                    Mode::Real => self.series.play(plan)?,
                    Mode::Simulation => self.series.simulate(plan, &self.chaos)?,
                };
            }
            let verdict = self.series.last_verdict().cloned();
            Ok(verdict.filter(|_| !interrupt::is_requested()))
        })
    }
}

/// Builds `batond` and `chaos` from a copy of the source with mutants. Returns the server's path.
fn build() -> Result<PathBuf> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../mutants/build");
    let built = Command::new(script)
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {script}: give the server's path with --bin"))?;
    ensure!(built.status.success(), "cannot build the mutants");
    Ok(String::from_utf8(built.stdout)?.trim_end().into())
}
