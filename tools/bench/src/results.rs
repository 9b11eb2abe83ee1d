//! The raw figures of a comparison, as they are kept in a file, and what follows from them.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::generator::{Figure, Figures};
use crate::stats::median;

/// Both servers' rounds of one measure, in the order in which they ran.
pub type Rounds = BTreeMap<Figure, [Vec<f64>; 2]>;

/// Everything that was measured on two servers.
#[derive(Default, Serialize, Deserialize)]
pub struct Results {
    /// Name and version of each.
    pub servers: [String; 2],
    pub machine: String,
    /// How long a round of each measure took. Older files don't say.
    #[serde(default)]
    pub seconds: BTreeMap<String, u64>,
    /// The first server against itself.
    pub noise: BTreeMap<String, Rounds>,
    pub measures: BTreeMap<String, Rounds>,
}

/// How many times as much the first server gives as the second.
pub struct Ratio {
    pub median: f64,
    /// Of all rounds.
    pub least: f64,
    pub most: f64,
}

impl Ratio {
    /// Each round of one server is held against that of the other which ran next to it.
    pub fn of([a, b]: &[Vec<f64>; 2]) -> Self {
        let ratios = || a.iter().zip(b).map(|(a, b)| a / b);
        Self {
            median: median(ratios()),
            least: ratios().fold(f64::INFINITY, f64::min),
            most: ratios().fold(0.0, f64::max),
        }
    }
}

/// Adds a round of a server.
pub fn add(rounds: &mut Rounds, side: usize, figures: Figures) {
    for (figure, value) in figures {
        rounds.entry(figure).or_default()[side].push(value);
    }
}

impl Results {
    /// What `file` holds, if it is there and is about the same servers on the same machine; otherwise nothing yet.
    ///
    /// # Errors
    /// If it holds something else, or figures of other servers that would be lost: `only` these are measured, or all if it
    /// is empty.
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
                "{} has figures of {} / {} on {}, and some of them would be lost. Measure everything (without --only), \
                 or name another file by --json",
                file.display(),
                old.servers[0],
                old.servers[1],
                old.machine,
            );
        }
        println!("{} is about other servers and begins anew", file.display());
        Ok(new)
    }

    /// # Errors
    /// If the file cannot be read or holds something else.
    pub fn load(file: &Path) -> Result<Self> {
        let text =
            std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        serde_json::from_slice(&text)
            .with_context(|| format!("{} holds no figures", file.display()))
    }

    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, file: &Path) -> Result<()> {
        let text = serde_json::to_vec_pretty(self)?;
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has figures of two measures continued by those of another build.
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
    fn a_part_of_the_measures_does_not_replace_those_of_another_build() {
        assert!(continued_by_another_build(&["put-1".to_owned()]).is_err());
    }

    #[test]
    fn all_measures_replace_those_of_another_build() {
        let results = continued_by_another_build(&[]).unwrap();
        assert!(results.measures.is_empty());
    }

    #[test]
    fn a_file_that_does_not_say_how_long_rounds_took_still_loads() {
        let old = r#"{"servers": ["a", "b"], "machine": "m", "noise": {}, "measures": {}}"#;
        let results: Results = serde_json::from_str(old).unwrap();
        assert!(results.seconds.is_empty());
    }
}
