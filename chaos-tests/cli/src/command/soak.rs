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

/// After so many runs a planted bug is looked for.
const PLANTED_EVERY: u64 = 10;

/// Of so many runs, one has faults at points of the server's code.
const POINTS_EVERY: u64 = 4;

/// So many runs can be expected to have seen everything.
const ENOUGH: u64 = 30;

/// The command `soak`.
#[derive(clap::Args)]
pub struct Soak {
    /// How long it goes on. The run that is under way then is the last.
    #[arg(long)]
    hours: f64,
    /// Where everything is drawn from. Drawn itself if it is not given.
    #[arg(long)]
    seed: Option<u64>,
    /// The first run of it, to go on with one that was stopped.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// A server with fault points and planted bugs, built with the features `batond/chaos,chaos/chaos`, and `chaos` beside
    /// it. Every fourth run makes it crash or stall at points of its code; and every now and then one of the bugs is looked
    /// for, and has to be found.
    #[arg(long, value_name = "PATH")]
    planted_bin: Option<PathBuf>,
    /// Plays only runs that stress the state store: joins and snapshot catch-ups under large writes.
    #[arg(long)]
    store: bool,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Soak {
    /// Plays one drawn run after another.
    pub fn run(self) -> Result<Outcome> {
        ensure!(
            self.hours.is_finite() && self.hours > 0.0,
            "--hours takes a number above 0, not {}",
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
            println!("planted: {mutant:26} {result}");
            outcome = outcome.max(result.outcome());
        }
        println!("{outcome}");
        Ok(outcome)
    }
}
