//! Raw results of `compare`: the JSON file format, and the ratios derived from it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::metric::{Metric, Metrics};
use crate::stats::median;

/// The values of each metric for both servers, in round order.
pub type Rounds = BTreeMap<Metric, [Vec<f64>; 2]>;

/// All results for one pair of servers.
#[derive(Default, Serialize, Deserialize)]
pub struct Results {
    /// Name and version of each.
    pub servers: [String; 2],
    pub machine: String,
    /// Round length by scenario. Missing in older files.
    #[serde(default)]
    pub seconds: BTreeMap<String, u64>,
    /// A/A test: the first server against itself.
    pub noise: BTreeMap<String, Rounds>,
    pub measures: BTreeMap<String, Rounds>,
}

/// Ratio of the first server to the second, over all rounds.
pub struct Ratio {
    /// The ratio of the two medians, so that it matches the figures that are reported next to it.
    pub of_medians: f64,
    pub min: f64,
    pub max: f64,
}

impl Ratio {
    /// `min` and `max` pair adjacent rounds, which ran under the most similar conditions.
    pub fn of([a, b]: &[Vec<f64>; 2]) -> Self {
        let ratios = || a.iter().zip(b).map(|(a, b)| a / b);
        Self {
            of_medians: median(a.iter().copied()) / median(b.iter().copied()),
            min: ratios().fold(f64::INFINITY, f64::min),
            max: ratios().fold(0.0, f64::max),
        }
    }
}

/// Appends one round of one server.
pub fn add(rounds: &mut Rounds, target: usize, metrics: Metrics) {
    for (metric, value) in metrics {
        rounds.entry(metric).or_default()[target].push(value);
    }
}

impl Results {
    /// Loads `file` if it describes the same servers and machine; otherwise starts empty.
    ///
    /// Fails if rerunning `only` some scenarios would discard other results of different servers.
    pub fn continued(
        file: &Path,
        servers: [String; 2],
        machine: String,
        only: &[String],
    ) -> Result<Self> {
        let new = Self {
            servers,
            machine,
            ..Self::default()
        };
        if !file.exists() {
            return Ok(new);
        }
        let old = Self::load(file)?;
        let is_same = old.servers == new.servers && old.machine == new.machine;
        if is_same {
            return Ok(old);
        }
        if !only.is_empty() && old.measures.keys().any(|name| !only.contains(name)) {
            bail!(
                "{} has results for {} / {} on {}, some of which would be lost. Run all measures (without --only), or choose \
                 another file with --json",
                file.display(),
                old.servers[0],
                old.servers[1],
                old.machine,
            );
        }
        println!(
            "{} has results for other servers and will be overwritten",
            file.display()
        );
        Ok(new)
    }

    pub fn load(file: &Path) -> Result<Self> {
        let text =
            std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        serde_json::from_slice(&text)
            .with_context(|| format!("{} is not a valid results file", file.display()))
    }

    pub fn save(&self, file: &Path) -> Result<()> {
        let text = serde_json::to_vec_pretty(self)?;
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Continues a file that has two scenarios of a different build.
    fn continued_by_another_build(only: &[String]) -> Result<Results> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("figures.json");
        let old = Results {
            measures: ["get-1", "put-1"]
                .map(|name| (name.to_owned(), Rounds::new()))
                .into(),
            ..Results::default()
        };
        old.save(&file)?;
        let servers = ["new", "new"].map(str::to_owned);
        Results::continued(&file, servers, String::new(), only)
    }

    #[test]
    fn the_ratio_matches_the_medians_and_the_spread_pairs_rounds() {
        let ratio = Ratio::of(&[vec![1.0, 4.0, 9.0], vec![4.0, 1.0, 2.0]]);
        assert_eq!((ratio.of_medians, ratio.min, ratio.max), (2.0, 0.25, 4.5));
    }

    #[test]
    fn a_partial_run_does_not_replace_the_results_of_another_build() {
        assert!(continued_by_another_build(&["put-1".to_owned()]).is_err());
    }

    #[test]
    fn a_full_run_replaces_the_results_of_another_build() {
        let results = continued_by_another_build(&[]).unwrap();
        assert!(results.measures.is_empty());
    }

    #[test]
    fn a_file_without_round_lengths_still_loads() {
        let old = r#"{"servers": ["a", "b"], "machine": "m", "noise": {}, "measures": {}}"#;
        let results: Results = serde_json::from_str(old).unwrap();
        assert!(results.seconds.is_empty());
    }
}
