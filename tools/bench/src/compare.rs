//! Measures two servers in turn, and says by how much they differ and how far that can be trusted.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::generator::Figure;
use crate::host;
use crate::report;
use crate::results::{self, Ratio, Results, Rounds};
use crate::scenarios::{self, Measure, Place};
use crate::stats::median;
use crate::target::{Side, Sides};
use crate::usage;

/// What is measured, and where the figures go.
#[derive(Args)]
pub struct Choice {
    /// Measures only these, separated by commas. `compare --list` names them all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Names all measures, and measures nothing.
    #[arg(long)]
    list: bool,
    /// Leaves out the first part, which measures the first server against itself to show what is noise.
    #[arg(long)]
    no_noise: bool,
    /// Writes the raw figures to this file. Other measures of the same servers that it holds already stay.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Writes tables and plots into this page, between its two marks, from the figures of --json.
    #[arg(long, requires = "json")]
    page: Option<PathBuf>,
}

impl Choice {
    /// Whether anything was chosen.
    pub fn is_given(&self) -> bool {
        !self.only.is_empty() || self.list || self.no_noise || self.json.is_some()
    }

    fn measures(&self) -> Result<Vec<&'static Measure>> {
        let known = |name: &str| scenarios::ALL.iter().any(|measure| measure.name == name);
        if let Some(unknown) = self.only.iter().find(|name| !known(name)) {
            bail!("there is no measure {unknown}: see baton-bench compare --list");
        }
        let chosen = scenarios::ALL.iter().filter(|measure| {
            self.only.is_empty() || self.only.iter().any(|name| name == measure.name)
        });
        Ok(chosen.collect())
    }
}

/// Measures what was chosen, and prints each measure when it is done.
///
/// # Errors
/// If a server does not start, refuses, or gives a wrong answer.
pub async fn run(sides: &Sides, choice: &Choice, time: Duration) -> Result<()> {
    if choice.list {
        for measure in scenarios::ALL {
            println!("{:<20} {}", measure.name, measure.about);
        }
        return Ok(());
    }
    let chosen = choice.measures()?;
    let (servers, machine) = (sides.versions()?, host::describe());
    println!("{} / {} on {machine}", servers[0], servers[1]);
    println!(
        "Medians of {} rounds of {time:?}; ratios with the least and the greatest of a round",
        sides.rounds
    );
    let mut results = match &choice.json {
        Some(file) => Results::continued(file, servers, machine, &choice.only)?,
        None => Results::default(),
    };
    if !choice.no_noise
        && let Some(measure) = noise_of(&chosen)
    {
        let mut pair = sides
            .start_first_twice(measure.place.members(sides.members))
            .await?;
        prepare(&pair).await?;
        println!("\nNoise: {} against itself", pair[0].name);
        let rounds = in_turn(measure, &mut pair, sides.rounds, time).await?;
        print(measure, &rounds);
        results.noise = [(measure.name.to_owned(), rounds)].into();
    }
    let mut place: Option<(Place, [Side; 2])> = None;
    for measure in chosen {
        let is_there = place
            .as_ref()
            .is_some_and(|(there, _)| *there == measure.place);
        if !is_there || measure.place.is_new() {
            // The old ones leave the machine first.
            drop(place.take());
            let pair = sides
                .start_with(measure.place.members(sides.members))
                .await?;
            if !measure.place.is_new() {
                prepare(&pair).await?;
            }
            place = Some((measure.place, pair));
        }
        let (_, pair) = place.as_mut().expect("it was just started");
        let count = if measure.place.is_new() {
            1
        } else {
            sides.rounds
        };
        let rounds = in_turn(measure, pair, count, time).await?;
        println!();
        print(measure, &rounds);
        let name = measure.name.to_owned();
        results.seconds.insert(name.clone(), time.as_secs());
        results.measures.insert(name, rounds);
        if let Some(file) = &choice.json {
            results.save(file)?;
        }
    }
    match &choice.page {
        Some(file) => report::write(file, &results),
        None => Ok(()),
    }
}

/// What shows the noise: puts of many clients, which use everything there is, or else whatever is measured first.
fn noise_of(chosen: &[&'static Measure]) -> Option<&'static Measure> {
    let suits = |measure: &&&'static Measure| !measure.place.is_new();
    let best = chosen.iter().find(|measure| measure.name == "put-64");
    best.or_else(|| chosen.iter().find(suits)).copied()
}

async fn prepare(pair: &[Side; 2]) -> Result<()> {
    for side in pair {
        scenarios::prepare(side).await?;
    }
    Ok(())
}

/// Rounds of both sides. Who begins changes each time, so that neither gains when the machine gets faster or slower.
async fn in_turn(
    measure: &Measure,
    pair: &mut [Side; 2],
    count: usize,
    time: Duration,
) -> Result<Rounds> {
    let mut rounds = Rounds::default();
    for round in 0..count {
        for turn in [round % 2, (round + 1) % 2] {
            let figures = measure
                .round(&mut pair[turn], time)
                .await
                .with_context(|| format!("{} on {}", measure.name, pair[turn].name))?;
            results::add(&mut rounds, turn, figures);
        }
    }
    for (turn, side) in pair.iter().enumerate() {
        let whose = format!("{} ({})", side.name, measure.name);
        usage::warn_of_busy_clients(&whose, clients_part(&rounds, turn));
    }
    Ok(rounds)
}

/// How much of the time the clients of a server ran.
fn clients_part(rounds: &Rounds, turn: usize) -> f64 {
    let of = |figure| {
        rounds
            .get(&figure)
            .into_iter()
            .flat_map(|sides| &sides[turn])
    };
    let each = of(Figure::PerSecond).zip(of(Figure::OwnCpuMicros));
    median(each.map(|(count, micros)| count * micros / 1e6))
}

fn print(measure: &Measure, rounds: &Rounds) {
    println!("{}: {}", measure.name, measure.about);
    for (figure, values) in rounds {
        let [a, b] = values
            .each_ref()
            .map(|values| median(values.iter().copied()));
        let ratio = Ratio::of(values);
        let ratio = match figure {
            Figure::OwnCpuMicros => String::new(),
            _ => format!(
                "{:>8.2}  ({:.2} to {:.2})",
                ratio.median, ratio.least, ratio.most
            ),
        };
        println!("  {:<15}{a:>11.1}{b:>11.1}{ratio}", figure.name());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_take_nine_microseconds_a_hundred_thousand_times_run_nine_tenths_of_the_time() {
        let rounds = Rounds::from([
            (Figure::PerSecond, [vec![], vec![100_000.0]]),
            (Figure::OwnCpuMicros, [vec![], vec![9.0]]),
        ]);
        assert_eq!(clients_part(&rounds, 1), 0.9);
    }
}
