//! The `compare` command: runs scenarios on two servers in alternating rounds and reports ratios with their spread.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;

use crate::host;
use crate::metric::Metric;
use crate::report;
use crate::results::{self, Ratio, Results, Rounds};
use crate::scenarios::{self, Scenario, Topology};
use crate::stats::median;
use crate::target::{Target, Targets};
use crate::usage;

/// Selects scenarios and output files.
#[derive(Args)]
pub struct Options {
    /// Runs only these scenarios, separated by commas. `compare --list` lists them.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Lists all scenarios and exits.
    #[arg(long)]
    list: bool,
    /// Skips the initial A/A test, which compares the first server with itself to estimate noise.
    #[arg(long)]
    no_noise: bool,
    /// Writes the raw results to this file, keeping its existing results for other scenarios of the same servers.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Writes tables and plots from the --json results into this page, between its two markers.
    #[arg(long, requires = "json")]
    page: Option<PathBuf>,
}

impl Options {
    /// Returns whether any of these options was given.
    pub fn is_given(&self) -> bool {
        !self.only.is_empty() || self.list || self.no_noise || self.json.is_some()
    }

    fn scenarios(&self) -> Result<Vec<&'static Scenario>> {
        for name in &self.only {
            scenarios::find(name)?;
        }
        let chosen = scenarios::ALL.iter().filter(|scenario| {
            self.only.is_empty() || self.only.iter().any(|name| name == scenario.name)
        });
        Ok(chosen.collect())
    }
}

/// Runs the selected scenarios and prints each result. Fails on any error or wrong response.
pub async fn run(targets: &Targets, options: &Options, time: Duration) -> Result<()> {
    if options.list {
        for scenario in scenarios::ALL {
            println!("{:<20} {}", scenario.name, scenario.about);
        }
        return Ok(());
    }
    let chosen = options.scenarios()?;
    let (servers, machine) = (targets.versions()?, host::describe());
    println!("{} / {} on {machine}", servers[0], servers[1]);
    println!(
        "Medians of {} rounds of {time:?}, their ratio, and the range of the per-round ratios",
        targets.rounds
    );
    let mut results = match &options.json {
        Some(file) => Results::continued(file, servers, machine, &options.only)?,
        None => Results::default(),
    };
    if !options.no_noise
        && let Some(scenario) = noise_scenario(&chosen)
    {
        let mut pair = targets
            .start_first_twice(scenario.topology.members(targets.members))
            .await?;
        prepare(&pair).await?;
        println!("\nNoise: {} against itself", pair[0].name);
        let rounds = alternate(scenario, &mut pair, targets.rounds, time).await?;
        print(scenario, &rounds);
        results.noise = [(scenario.name.to_owned(), rounds)].into();
    }
    let mut running: Option<(Topology, [Target; 2])> = None;
    for scenario in chosen {
        let is_reusable = running
            .as_ref()
            .is_some_and(|(topology, _)| *topology == scenario.topology);
        if !is_reusable || scenario.topology.is_fresh() {
            // Stop the previous clusters first, so that they do not compete for the machine.
            drop(running.take());
            let pair = targets
                .start_with(scenario.topology.members(targets.members))
                .await?;
            if !scenario.topology.is_fresh() {
                prepare(&pair).await?;
            }
            running = Some((scenario.topology, pair));
        }
        let (_, pair) = running.as_mut().expect("it was just started");
        let count = if scenario.topology.is_fresh() {
            1
        } else {
            targets.rounds
        };
        let rounds = alternate(scenario, pair, count, time).await?;
        println!();
        print(scenario, &rounds);
        let name = scenario.name.to_owned();
        results.seconds.insert(name.clone(), time.as_secs());
        results.measures.insert(name, rounds);
        if let Some(file) = &options.json {
            results.save(file)?;
        }
    }
    match &options.page {
        Some(file) => report::write(file, &results),
        None => Ok(()),
    }
}

/// Picks the scenario for the A/A test: `put-64`, which exercises the most, or else the first repeatable one.
fn noise_scenario(chosen: &[&'static Scenario]) -> Option<&'static Scenario> {
    let suits = |scenario: &&&'static Scenario| !scenario.topology.is_fresh();
    let best = chosen.iter().find(|scenario| scenario.name == "put-64");
    best.or_else(|| chosen.iter().find(suits)).copied()
}

async fn prepare(pair: &[Target; 2]) -> Result<()> {
    for target in pair {
        scenarios::prepare(target).await?;
    }
    Ok(())
}

/// Runs rounds on both targets, swapping their order each time so that drift in machine speed favors neither.
async fn alternate(
    scenario: &Scenario,
    pair: &mut [Target; 2],
    count: usize,
    time: Duration,
) -> Result<Rounds> {
    let mut rounds = Rounds::default();
    for round in 0..count {
        for turn in [round % 2, (round + 1) % 2] {
            let metrics = scenario
                .round(&mut pair[turn], time)
                .await
                .with_context(|| format!("{} on {}", scenario.name, pair[turn].name))?;
            results::add(&mut rounds, turn, metrics);
        }
    }
    for (turn, target) in pair.iter().enumerate() {
        let whose = format!("{} ({})", target.name, scenario.name);
        usage::warn_of_busy_clients(&whose, client_utilization(&rounds, turn));
    }
    Ok(rounds)
}

/// Returns the median CPU utilization of the load generator for one target.
fn client_utilization(rounds: &Rounds, turn: usize) -> f64 {
    let of = |metric| {
        rounds
            .get(&metric)
            .into_iter()
            .flat_map(|targets| &targets[turn])
    };
    let each = of(Metric::PerSecond).zip(of(Metric::OwnCpuMicros));
    median(each.map(|(count, micros)| count * micros / 1e6))
}

fn print(scenario: &Scenario, rounds: &Rounds) {
    println!("{}: {}", scenario.name, scenario.about);
    for (metric, values) in rounds {
        let [a, b] = values
            .each_ref()
            .map(|values| median(values.iter().copied()));
        let ratio = Ratio::of(values);
        let ratio = match metric {
            Metric::OwnCpuMicros => String::new(),
            _ => format!(
                "{:>8.2}  ({:.2} to {:.2})",
                ratio.of_medians, ratio.min, ratio.max
            ),
        };
        println!("  {:<15}{a:>11.1}{b:>11.1}{ratio}", metric.name());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_utilization_is_cpu_per_operation_times_throughput() {
        let rounds = Rounds::from([
            (Metric::PerSecond, [vec![], vec![100_000.0]]),
            (Metric::OwnCpuMicros, [vec![], vec![9.0]]),
        ]);
        assert_eq!(client_utilization(&rounds, 1), 0.9);
    }
}
