//! `chaos quick`: the short campaign that CI runs.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use chaos_tests::campaign;
use chaos_tests::real::interrupt;
use chaos_tests::verdict::Outcome;

use super::series::{Common, Series};

/// The command `quick`.
#[derive(clap::Args)]
pub struct Quick {
    /// Where the runs draw what they leave open.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many simulated runs there are besides.
    #[arg(long, default_value_t = 20)]
    sim_seeds: u64,
    /// Plays only the runs whose names contain this text, without the self-test and simulation.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl Quick {
    /// Tries the checkers, simulates, and plays the runs.
    pub fn run(self) -> Result<Outcome> {
        ensure_as_shipped(&super::server(self.common.bin.clone())?)?;
        let mut series = Series::begin(self.common, "quick")?;
        let is_whole = self.only.is_none();
        let only = self.only.unwrap_or_default();
        let mut plans = campaign::quick(self.seed);
        plans.retain(|plan| plan.name.contains(&only));
        ensure!(!plans.is_empty(), "--only {only:?} matches no run's name");
        let mut outcome = match is_whole {
            true => series.ask(&["selftest", "--seeds", "10"])?,
            false => Outcome::Valid,
        };
        if is_whole && self.sim_seeds > 0 && !interrupt::is_requested() {
            let seeds = self.sim_seeds.to_string();
            let from = self.seed.to_string();
            let out = series.out().display().to_string();
            let simulated = [
                "sim", "--twice", "--seeds", &seeds, "--from", &from, "--out", &out,
            ];
            let simulated = series.ask(&simulated)?;
            outcome = outcome.max(simulated);
        }
        for plan in plans {
            if interrupt::is_requested() {
                break;
            }
            series.play(&plan)?;
        }
        outcome = outcome.max(series.end(campaign::SEEN_BY_QUICK.iter().filter(|_| is_whole))?);
        println!("{outcome}");
        Ok(outcome)
    }
}

/// Makes sure that the server is one as users get it, without fault points and planted bugs.
fn ensure_as_shipped(server: &Path) -> Result<()> {
    let named = || server.display().to_string();
    let program = fs::read(server).with_context(named)?;
    ensure!(
        memchr::memmem::find(&program, b"BATON_CHAOS_").is_none(),
        "{} was built with the feature `chaos`, and is no server for users: build it without",
        named()
    );
    Ok(())
}
