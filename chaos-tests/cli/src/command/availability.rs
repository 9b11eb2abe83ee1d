//! `chaos availability`: measures client-visible downtime of Baton and etcd under the same faults.

use std::fs;
use std::io::{IsTerminal, stderr};
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use chaos_tests::availability::catalogue::{Row, rows};
use chaos_tests::availability::comparison::middle;
use chaos_tests::availability::outage::{Measurements, Missing, figures};
use chaos_tests::availability::table::{PLACE, RowResult, head, markdown, put};
use chaos_tests::history::History;
use chaos_tests::real::{host, interrupt};
use chaos_tests::verdict::Outcome;

use super::series::{Series, SeriesOptions, remove_history_and_logs};

/// The products in column order. The first is the one under test.
const PRODUCTS: [&str; 2] = ["baton", "etcd"];

/// Options of `chaos availability`.
///
/// Runs a catalogue of faults on Baton and etcd concurrently, each in its own cluster with the same load and flags, and reports
/// the downtime that clients saw. Each row shows the medians of its rounds.
/// Exits with 1 if Baton is worse in any row.
#[derive(clap::Args)]
pub struct Availability {
    /// Runs only the rows with these names, or whose names contain one of these words, such as `leader-killed,disk`.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// Measures only this product, without a comparison.
    #[arg(long, value_parser = PRODUCTS)]
    product: Option<String>,
    /// Overrides the cluster size of each row: 1, 3 or 5.
    #[arg(long, value_parser = super::run::members)]
    members: Option<u64>,
    /// Overrides the fault duration of each row.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: Option<u64>,
    /// Number of rounds for each row.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// The etcd executable to compare with. Default: `etcd` in PATH.
    #[arg(long, value_name = "PATH")]
    etcd: Option<PathBuf>,
    /// Writes the table into this Markdown file, between the lines `<!-- table -->` and `<!-- end of table -->`.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    #[command(flatten)]
    common: SeriesOptions,
}

impl Availability {
    /// Runs the rows and reports where Baton is worse.
    pub fn run(self) -> Result<Outcome> {
        let rows = self.rows()?;
        if let Some(page) = &self.markdown {
            // Fail now rather than after an hour of measuring.
            fill(page, "")?;
        }
        let mut products = self.products()?;
        let made_with = made_with(&products)?;
        println!("{made_with}\n\n{}", head());
        let mut played = Vec::new();
        for (number, row) in rows.iter().enumerate() {
            progress(&format!("{}/{} {}", number + 1, rows.len(), row.name));
            let row = play(&mut products, *row, self.rounds.into())?;
            progress("");
            if interrupt::is_requested() {
                break;
            }
            println!("{}", row.line());
            for run in products.iter_mut().flat_map(|it| it.runs.drain(..)) {
                if !self.common.keep && row.worse().is_empty() {
                    remove_history_and_logs(&run);
                }
            }
            played.push(row);
        }
        let broken: Vec<&PathBuf> = products[0].broken.iter().collect();
        let outcome = sum_up(&played, &broken);
        if interrupt::is_requested() {
            return Ok(outcome.max(Outcome::Inconclusive));
        }
        if let Some(page) = &self.markdown {
            fs::write(page, fill(page, &markdown(&made_with, &played))?)
                .with_context(|| format!("cannot write {}", page.display()))?;
        }
        Ok(outcome)
    }

    /// Returns the selected rows, with the overrides applied.
    fn rows(&self) -> Result<Vec<Row>> {
        let is_meant = |row: &Row, name: &String| match rows().any(|row| row.name == name) {
            true => row.name == name,
            false => row.name.contains(name.as_str()),
        };
        for name in &self.only {
            let known: Vec<&str> = rows().map(|row| row.name).collect();
            let is_known = rows().any(|row| is_meant(row, name));
            ensure!(
                is_known,
                "no row name contains `{name}`; available rows: {}",
                known.join(", ")
            );
        }
        let meant = rows()
            .filter(|row| self.only.is_empty() || self.only.iter().any(|name| is_meant(row, name)));
        let shaped = meant.map(|row| {
            let row = row.of(self.members.unwrap_or(row.members));
            row.lasting(self.seconds.unwrap_or(row.seconds))
        });
        Ok(shaped.collect())
    }

    /// Returns the selected products.
    fn products(&self) -> Result<Vec<Product>> {
        let wanted = |name: &&str| self.product.as_deref().is_none_or(|only| only == *name);
        let products = PRODUCTS.into_iter().filter(wanted).map(|name| {
            let server = match (name, &self.etcd) {
                ("baton", _) => super::server(self.common.bin.clone())?,
                (_, Some(etcd)) => etcd.clone(),
                (_, None) => host::program("etcd").map_err(|why| {
                    anyhow!("{why}: install it, give its path with --etcd, or use --product baton")
                })?,
            };
            let common = self.common.for_one(name, server.clone(), "availability");
            Ok(Product {
                name,
                server,
                series: Series::begin(common, name)?.quiet(),
                runs: Vec::new(),
                broken: Vec::new(),
            })
        });
        products.collect()
    }
}

/// A product, and its runs.
struct Product {
    name: &'static str,
    server: PathBuf,
    series: Series,
    /// Runs of the current row in which the checkers found no violation.
    runs: Vec<PathBuf>,
    /// Runs in which the checkers found a violation.
    broken: Vec<PathBuf>,
}

impl Product {
    /// Runs one round of a row.
    fn play(&mut self, row: &Row, round: usize) -> Result<Result<Measurements, Missing>> {
        let plan = row.plan(&round.to_string());
        let outcome = self.series.play(&plan)?;
        let episode = self.series.last_episode();
        let Some(episode) = episode.filter(|_| !interrupt::is_requested()) else {
            return Ok(Err(Missing::Unclear("interrupted".into())));
        };
        let run = episode.directory.clone();
        if outcome == Outcome::HarnessError {
            let why = episode.why.clone().unwrap_or_default();
            return Ok(Err(Missing::Unclear(why)));
        }
        let history = History::load(&run.join("history.jsonl"))?;
        match outcome {
            Outcome::Invalid => self.broken.push(run),
            _ => self.runs.push(run),
        }
        Ok(figures(&history, plan.members, row.since))
    }

    /// Returns the version that the server reports.
    fn version(&self) -> Result<String> {
        let said = std::process::Command::new(&self.server)
            .arg("--version")
            .output()
            .with_context(|| format!("cannot run {}", self.server.display()))?;
        let said = String::from_utf8_lossy(&said.stdout);
        // Baton also prints the etcd version that it emulates.
        let mut versions = said
            .lines()
            .filter_map(|line| line.split_once(" Version: "));
        let own = versions.find(|(name, _)| name.eq_ignore_ascii_case(self.name));
        let (name, version) = own.unwrap_or((self.name, "of an unknown version"));
        Ok(format!("{name} {version}"))
    }
}

/// Runs a row on all products. A round counts only if it is clear for all of them.
fn play(products: &mut [Product], row: Row, round_count: usize) -> Result<RowResult> {
    let mut rounds: Vec<Vec<Measurements>> = vec![Vec::new(); products.len()];
    let mut round = 0;
    loop {
        round += 1;
        let mut played = RowResult {
            row,
            products: play_once(products, &row, round)?,
        };
        if !played.is_unclear() {
            for (rounds, (_, seen)) in rounds.iter_mut().zip(&played.products) {
                rounds.extend(seen.clone());
            }
        }
        for (rounds, (_, seen)) in rounds.iter().zip(&mut played.products) {
            if let Some(middle) = middle(rounds) {
                *seen = Ok(middle);
            }
        }
        if round == round_count || interrupt::is_requested() {
            return Ok(played);
        }
    }
}

/// Runs a row on all products concurrently.
fn play_once(
    products: &mut [Product],
    row: &Row,
    round: usize,
) -> Result<Vec<(&'static str, Result<Measurements, Missing>)>> {
    thread::scope(|scope| {
        let begun = products
            .iter_mut()
            .map(|product| (product.name, scope.spawn(|| product.play(row, round))));
        let begun: Vec<_> = begun.collect();
        let ended = begun.into_iter().map(|(name, thread)| {
            let seen = thread
                .join()
                .map_err(|_| anyhow!("{name}: a thread panicked"))?;
            Ok((name, seen?))
        });
        ended.collect()
    })
}

/// Describes the product versions and the machine in one line.
fn made_with(products: &[Product]) -> Result<String> {
    let versions: Result<Vec<String>> = products.iter().map(Product::version).collect();
    Ok(format!("{} on {}", versions?.join(" / "), host::machine()))
}

/// Returns the page with its table replaced by `table`.
fn fill(page: &Path, table: &str) -> Result<String> {
    let name = page.display();
    let text = fs::read_to_string(page).with_context(|| format!("cannot read {name}"))?;
    let [begin, end] = PLACE.map(str::trim_end);
    put(&text, table).with_context(|| {
        format!("{name} has no table markers: add the lines `{begin}` and `{end}`")
    })
}

/// Shows progress on a terminal.
fn progress(text: &str) {
    if stderr().is_terminal() {
        eprint!("\r\x1b[2K{text}");
    }
}

/// Prints a summary of all rows and returns the overall outcome.
fn sum_up(played: &[RowResult], broken: &[&PathBuf]) -> Outcome {
    let worse: Vec<&RowResult> = played
        .iter()
        .filter(|row| !row.worse().is_empty())
        .collect();
    let better = played.iter().filter(|row| row.is_better()).count();
    let unclear = played.iter().filter(|row| row.is_unclear()).count();
    let compared = played.iter().filter(|row| row.both().is_some()).count();
    println!(
        "\n{compared} rows compared: Baton better in {better}, worse in {}; {unclear} rows unclear",
        worse.len()
    );
    for row in &worse {
        println!("{}", row.line());
    }
    for run in broken {
        println!("VIOLATION {}", run.join("report.html").display());
    }
    if !worse.is_empty() || !broken.is_empty() {
        Outcome::Invalid
    } else if unclear > 0 || played.is_empty() {
        Outcome::Inconclusive
    } else {
        Outcome::Valid
    }
}
