//! `chaos quick`: the short campaign.

use anyhow::{Result, ensure};
use chaos_tests::campaign;
use chaos_tests::plan::Plan;
use chaos_tests::real::interrupt;
use chaos_tests::verdict::Outcome;

use super::series::{Series, SeriesOptions};

/// Factors by which a run is stretched when it is repeated for lack of coverage.
const STRETCH_FACTORS: [u64; 2] = [2, 3];

/// Options of `chaos quick`.
#[derive(clap::Args)]
pub struct Quick {
    /// Random seed for the parameters that the predefined runs leave open.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of additional simulated runs.
    #[arg(long, default_value_t = 20)]
    sim_seeds: u64,
    /// Executes only the runs whose names contain this text, and skips the self-test and simulation.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Omits the runs that only apply further faults to guarantees that other runs check.
    #[arg(long, conflicts_with = "only")]
    essential: bool,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Quick {
    /// Runs the checker self-test, the simulation and the real-process runs.
    pub fn run(self) -> Result<Outcome> {
        let server = super::server(self.common.bin.clone())?;
        ensure!(
            server.is_file(),
            "the server {} does not exist",
            server.display()
        );
        let mut series = Series::begin(self.common, "quick")?;
        let is_whole = self.only.is_none();
        let only = self.only.unwrap_or_default();
        let mut plans = match self.essential {
            true => campaign::essential(self.seed),
            false => campaign::quick(self.seed),
        };
        plans.retain(|plan| plan.name.contains(&only));
        ensure!(!plans.is_empty(), "--only {only:?} matches no run name");
        let mut outcome = match is_whole {
            true => series.run_subcommand(&["selftest", "--seeds", "10"])?,
            false => Outcome::Valid,
        };
        if is_whole && self.sim_seeds > 0 && !interrupt::is_requested() {
            let seeds = self.sim_seeds.to_string();
            let from = self.seed.to_string();
            let out = series.out().display().to_string();
            let simulated = [
                "sim", "--twice", "--seeds", &seeds, "--from", &from, "--out", &out,
            ];
            let simulated = series.run_subcommand(&simulated)?;
            outcome = outcome.max(simulated);
        }
        for plan in plans.iter().take_while(|_| !interrupt::is_requested()) {
            play_until_covered(&mut series, plan)?;
        }
        if is_whole {
            add_missing_coverage(&mut series, &plans)?;
        }
        outcome = outcome.max(series.end(campaign::QUICK_COVERAGE.iter().filter(|_| is_whole))?);
        println!("{outcome}");
        Ok(outcome)
    }
}

/// Plays `plan`, and repeats it more slowly while it lacks only coverage. A run with a violation is never repeated.
fn play_until_covered(series: &mut Series, plan: &Plan) -> Result<()> {
    series.play(plan)?;
    for factor in STRETCH_FACTORS {
        if !last_run_lacks_only_coverage(series) {
            break;
        }
        series.discard_last();
        series.play(&plan.stretched(factor))?;
    }
    Ok(())
}

/// Plays longer versions of the runs that can supply the facts which the campaign as a whole still lacks.
fn add_missing_coverage(series: &mut Series, plans: &[Plan]) -> Result<()> {
    for factor in STRETCH_FACTORS {
        for plan in plans {
            // More runs cannot improve the verdict of a run that failed.
            let is_valid = series.campaign().outcome() == Outcome::Valid;
            if !is_valid || interrupt::is_requested() {
                return Ok(());
            }
            if campaign::could_add_coverage(plan, series.campaign()) {
                let mut plan = plan.stretched(factor);
                plan.name.push_str(" extra");
                // The first run has met the gates.
                plan.gates.clear();
                series.play(&plan)?;
                if last_run_lacks_only_coverage(series) {
                    series.discard_last();
                }
            }
        }
    }
    Ok(())
}

fn last_run_lacks_only_coverage(series: &Series) -> bool {
    let verdict = series.last_verdict();
    verdict.is_some_and(campaign::lacks_only_coverage) && !interrupt::is_requested()
}
