//! `chaos known-bad`: verifies that the checkers report the known bugs of etcd 3.4, and nothing else.

use anyhow::Result;
use chaos_tests::known_bad::{CASES, Case, CaseResult};
use chaos_tests::real::host;
use chaos_tests::verdict::Outcome;

use super::series::{Series, SeriesOptions};

/// Maximum runs per case. A bug does not reproduce in every run, and a busy host may get too little coverage. An unexpected
/// violation in any run fails the case.
const RUNS: u64 = 3;

/// Options of `chaos known-bad`.
#[derive(clap::Args)]
pub struct KnownBad {
    /// Random seed of the runs.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    common: SeriesOptions,
}

impl KnownBad {
    /// Runs the cases and reports whether each had the expected result.
    pub fn run(mut self) -> Result<Outcome> {
        if self.common.bin.is_none() {
            let etcd = host::program("etcd").map_err(anyhow::Error::msg)?;
            self.common.bin = Some(etcd);
        }
        let mut series = Series::begin(self.common, "known-bad")?;
        let mut gravest = Outcome::Valid;
        for case in CASES {
            let (said, found) = try_out(case, self.seed, &mut series)?;
            let (verdict, outcome) = match said {
                CaseResult::AsExpected => ("as expected", Outcome::Valid),
                CaseResult::NotYet => ("NOT FOUND", Outcome::HarnessError),
                CaseResult::Nothing => ("inconclusive", Outcome::Inconclusive),
                CaseResult::Wrong => ("WRONG", Outcome::HarnessError),
            };
            println!("{:12} {verdict}: {found} ({})", case.name, case.about);
            gravest = gravest.max(outcome);
        }
        println!("{} cases, {gravest}", CASES.len());
        Ok(gravest)
    }
}

/// Repeats a case until it has the expected result or an unexpected violation. Returns the findings of the last run.
fn try_out(case: &Case, seed: u64, series: &mut Series) -> Result<(CaseResult, String)> {
    let mut run = 1;
    loop {
        let outcome = series.play(&case.plan(seed, run))?;
        let said = series
            .last_verdict()
            .map_or(CaseResult::Nothing, |verdict| case.said(verdict));
        if matches!(said, CaseResult::AsExpected | CaseResult::Wrong) || run == RUNS {
            let broken = series.last_broken();
            let found = match broken.is_empty() {
                true => outcome.to_string(),
                false => broken.join(", "),
            };
            return Ok((said, found));
        }
        run += 1;
    }
}
