//! Aggregates and formats the results of many runs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::check::growth::{Growth, RESOURCES, Resource};
use crate::report::totals::{Totals, percentile};
use crate::report::{Summary, describe};
use crate::verdict::Outcome;

/// A run of a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Episode {
    /// The plan's name.
    pub name: String,
    /// The run's directory.
    pub directory: PathBuf,
    /// The outcome.
    pub outcome: Outcome,
    /// Number of violations by checker.
    pub broken: BTreeMap<String, usize>,
    /// The main reason why the run is not valid.
    pub why: Option<String>,
    /// Resource usage of each member.
    #[serde(default)]
    pub growth: Vec<Growth>,
}

/// The aggregate results of many runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Campaign {
    /// The runs.
    pub episodes: Vec<Episode>,
    /// Totals of all runs.
    pub totals: Totals,
    /// How many facts of each kind the checkers examined, by checker and fact.
    pub facts: BTreeMap<String, u64>,
    /// Coverage that the campaign as a whole lacks.
    #[serde(default)]
    pub missed: Vec<String>,
}

impl Campaign {
    /// Adds a run.
    pub fn add(&mut self, name: &str, directory: PathBuf, summary: &Summary) {
        let Summary {
            verdict,
            totals,
            growth,
        } = summary;
        self.totals.add(totals);
        let mut broken = BTreeMap::new();
        for judgement in &verdict.judgements {
            for (fact, count) in &judgement.facts {
                *self
                    .facts
                    .entry(format!("{}/{fact}", judgement.checker))
                    .or_default() += count;
            }
            if !judgement.violations.is_empty() {
                broken.insert(judgement.checker.clone(), judgement.violations.len());
            }
        }
        self.episodes.push(Episode {
            name: name.to_owned(),
            directory,
            outcome: verdict.outcome,
            broken,
            why: verdict.first(),
            growth: growth.clone(),
        });
    }

    /// Returns the count of `fact`, which is named as in a gate.
    pub fn counted(&self, fact: &str) -> u64 {
        self.facts.get(fact).copied().unwrap_or_default()
    }

    /// Returns the worst outcome of any run. A campaign without runs or with missing coverage is at best inconclusive.
    pub fn outcome(&self) -> Outcome {
        let outcomes = self.episodes.iter().map(|episode| episode.outcome);
        let is_enough = !self.episodes.is_empty() && self.missed.is_empty();
        outcomes
            .chain((!is_enough).then_some(Outcome::Inconclusive))
            .max()
            .unwrap_or(Outcome::Inconclusive)
    }

    /// Formats the result of the last run as one line.
    pub fn line(&self) -> String {
        let Some(last) = self.episodes.last() else {
            return String::new();
        };
        let why = last
            .why
            .as_ref()
            .map(|why| format!("  {why}"))
            .unwrap_or_default();
        format!(
            "{:>4}  {:13}  {}{why}",
            self.episodes.len(),
            last.outcome.to_string(),
            last.name
        )
    }
}

/// Minimum observation time for which a member's resource growth is reported.
const LONG_MS: u64 = 240_000;

/// Formats the campaign: verdicts, operations, faults by kind, facts, and every run that is not valid.
pub fn text(campaign: &Campaign) -> String {
    let mut out = String::new();
    let totals = &campaign.totals;
    let mut row = |name: &str, value: String| {
        let _ = writeln!(out, "  {name:22}{value}");
    };
    let of = |outcome: Outcome| {
        campaign
            .episodes
            .iter()
            .filter(|e| e.outcome == outcome)
            .count()
    };
    let verdicts: Vec<String> = [
        Outcome::Valid,
        Outcome::Invalid,
        Outcome::Inconclusive,
        Outcome::HarnessError,
    ]
    .into_iter()
    .filter(|outcome| of(*outcome) > 0)
    .map(|outcome| format!("{} {outcome}", of(outcome)))
    .collect();
    row(
        "episodes",
        format!("{} ({})", campaign.episodes.len(), verdicts.join(", ")),
    );
    row(
        "time under test",
        describe::duration(totals.duration_ms * 1_000_000),
    );
    row(
        "operations",
        format!(
            "{} ({} ok, {} failed, {} unknown)",
            describe::number(totals.operations()),
            describe::number(totals.ok),
            describe::number(totals.failed),
            describe::number(totals.unknown)
        ),
    );
    row("watch events", describe::number(totals.watch_events));
    row("leader changes", describe::number(totals.leader_changes));
    row(
        "power cuts",
        describe::number(totals.proved.get("power_cut").copied().unwrap_or_default()),
    );
    row(
        "processes",
        format!(
            "{} started, {} exited unexpectedly",
            totals.starts, totals.unexpected_ends
        ),
    );
    for (name, kinds) in [
        ("ended by faults", &totals.ended),
        ("faults proved", &totals.proved),
        ("faults not proved", &totals.unproved),
        ("faults skipped", &totals.skipped),
        ("faults not applicable", &totals.idle),
        ("faults failed", &totals.broken),
    ] {
        if !kinds.is_empty() {
            let kind_labels: Vec<String> = kinds
                .iter()
                .map(|(kind, count)| format!("{} {count}", describe::spaced(kind)))
                .collect();
            row(
                name,
                format!(
                    "{}: {}",
                    kinds.values().sum::<u64>(),
                    kind_labels.join(", ")
                ),
            );
        }
    }
    for Resource { name, unit, of, .. } in RESOURCES {
        let mut used: Vec<u64> = campaign
            .episodes
            .iter()
            .flat_map(|episode| &episode.growth)
            .map(|growth| of(&growth.last))
            .collect();
        if let (Some(usual), Some(max)) = (percentile(&mut used, 50), used.last()) {
            let formatted = format!("{usual}{unit} at the end of a run, at most {max}{unit}");
            row(name, formatted);
        }
    }
    for episode in &campaign.episodes {
        for growth in &episode.growth {
            if growth.watched_ms < LONG_MS {
                continue;
            }
            let grown = RESOURCES.map(|Resource { name, unit, of, .. }| {
                let (early, last) = (of(&growth.early), of(&growth.last));
                format!("{name} {early} to {last}{unit}")
            });
            let seconds = growth.watched_ms / 1000;
            let formatted = format!("m{} in {seconds} s: {}", growth.member, grown.join(", "));
            row(&episode.name, formatted);
        }
    }
    let examined: u64 = campaign.facts.values().sum();
    row("facts examined", describe::number(examined));
    for (fact, count) in &campaign.facts {
        let _ = writeln!(out, "    {:>14}  {fact}", describe::number(*count));
    }
    for episode in campaign
        .episodes
        .iter()
        .filter(|episode| episode.outcome != Outcome::Valid)
    {
        let place = match episode.outcome {
            Outcome::Invalid => &episode.directory.join("report.html"),
            _ => &episode.directory,
        };
        let _ = writeln!(
            out,
            "{}  {}  {}\n    {}",
            episode.outcome,
            episode.name,
            place.display(),
            episode.why.as_deref().unwrap_or_default()
        );
    }
    for missed in &campaign.missed {
        let _ = writeln!(out, "MISSED {missed}");
    }
    let _ = writeln!(out, "{}", campaign.outcome());
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Usage;
    use crate::report::example;
    use crate::verdict::Verdict;

    #[test]
    fn campaign_sums_totals_and_lists_failed_runs() {
        let (plan, history) = example::run();
        let took = |mib: u64| Usage {
            memory_kib: mib * 1024,
            ..Usage::default()
        };
        let growth = |watched_ms| Growth {
            member: 3,
            watched_ms,
            early: took(60),
            last: took(90),
        };
        let summary = |verdict, growth| Summary {
            verdict,
            totals: Totals::of(&history),
            growth: vec![growth],
        };
        let mut campaign = Campaign::default();
        let good = Verdict::of(Vec::new(), &[]);
        campaign.add("good", "out/1".into(), &summary(good, growth(600_000)));
        let bad = example::verdict(&plan, &history);
        campaign.add("bad", "out/2".into(), &summary(bad, growth(60_000)));
        assert_eq!(campaign.outcome(), Outcome::Invalid);
        assert!(campaign.line().contains("INVALID"), "{}", campaign.line());
        let text = text(&campaign);
        assert!(text.contains("2 (1 VALID, 1 INVALID)"), "{text}");
        assert!(text.contains("6: isolate 2, kill 2, pause 2"), "{text}");
        assert!(text.contains("2: power cut 2"), "{text}");
        assert!(text.contains("5 120  real_time/reads compared"), "{text}");
        assert!(
            text.contains("INVALID  bad  out/2/report.html\n    real_time: operation"),
            "{text}"
        );
        assert!(
            text.contains("90 MiB at the end of a run, at most 90 MiB"),
            "{text}"
        );
        assert!(
            text.contains("m3 in 600 s: memory 60 to 90 MiB, descriptors 0 to 0"),
            "{text}"
        );
        assert!(!text.contains("m3 in 60 s"), "{text}");
        assert!(text.ends_with("INVALID\n"), "{text}");
    }

    #[test]
    fn empty_campaign_is_inconclusive() {
        assert_eq!(Campaign::default().outcome(), Outcome::Inconclusive);
    }
}
