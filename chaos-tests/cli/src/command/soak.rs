//! `chaos soak`: runs random plans for hours.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chaos_tests::campaign;
use chaos_tests::mutants::TRIALS;
use chaos_tests::real::interrupt;
use chaos_tests::verdict::Outcome;

use super::mutants::MutantRunner;
use super::series::{Series, SeriesOptions};

/// Number of runs between mutant trials.
const PLANTED_EVERY: u64 = 10;

/// One in this many runs uses failpoints.
const POINTS_EVERY: u64 = 4;

/// Number of runs after which full coverage is expected.
const ENOUGH: u64 = 30;

/// Options of `chaos soak`.
#[derive(clap::Args)]
pub struct Soak {
    /// Duration of the soak test. The run in progress at the end is completed.
    #[arg(long)]
    hours: f64,
    /// Random seed. Default: random.
    #[arg(long)]
    seed: Option<u64>,
    /// Index of the first run, for resuming a stopped soak test.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// A server executable from `chaos-tests/mutants/build`, with the matching `chaos` next to it. Every fourth
    /// run then crashes or stalls this server at failpoints, and a mutant is enabled periodically, which a checker must catch.
    #[arg(long, value_name = "PATH")]
    planted_bin: Option<PathBuf>,
    /// Executes only runs that stress the state store: joins and snapshot catch-ups under large writes.
    #[arg(long)]
    store: bool,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Soak {
    /// Runs random plans sequentially.
    pub fn run(self) -> Result<Outcome> {
        ensure!(
            self.hours.is_finite() && self.hours > 0.0,
            "--hours must be greater than 0, got {}",
            self.hours
        );
        let length = Duration::try_from_secs_f64(self.hours * 3600.0)?;
        let seed = self.seed.unwrap_or_else(rand::random);
        println!("seed {seed}");
        let mut series = Series::begin(self.common, &format!("soak-{seed}"))?;
        let planted = series.out().join("planted");
        let mut runner = self
            .planted_bin
            .clone()
            .map(|bin| MutantRunner::begin(bin, planted, seed))
            .transpose()?;
        let mut results = Vec::new();
        let began = Instant::now();
        while began.elapsed() < length && !interrupt::is_requested() {
            let number = self.from + series.len();
            match &self.planted_bin {
                _ if self.store => {
                    series.play(&campaign::store(seed, number, campaign::STORE_ROUNDS))?;
                }
                Some(bin) if number % POINTS_EVERY == POINTS_EVERY - 1 => {
                    series.play_on(Some(bin), &campaign::points(seed, number / POINTS_EVERY))?;
                }
                _ => {
                    series.play(&campaign::soak(seed, number))?;
                }
            }
            let turn = (number + 1) / PLANTED_EVERY;
            if let Some(runner) = &mut runner
                && (number + 1).is_multiple_of(PLANTED_EVERY)
                && let Some(trial) = TRIALS.iter().cycle().nth(usize::try_from(turn)?)
            {
                let result = runner.run_trial(trial)?;
                results.push((trial.mutant, result));
            }
        }
        let wanted = [campaign::QUICK_COVERAGE, campaign::SOAK_COVERAGE].concat();
        let enough = series.len() >= ENOUGH && !self.store;
        let mut outcome = series.end(wanted.iter().filter(|_| enough))?;
        for (mutant, result) in &results {
            println!("mutant: {mutant:26} {result}");
            outcome = outcome.max(result.outcome());
        }
        println!("{outcome}");
        Ok(outcome)
    }
}
