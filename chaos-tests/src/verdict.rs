//! Checker results, and the verdict that combines them: VALID, INVALID, INCONCLUSIVE or HARNESS ERROR.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::plan::Gate;
use crate::units::Nanos;

/// The result of one checker.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Judgement {
    /// The checker's name.
    pub checker: String,
    /// The guarantee that it checks, as documented.
    pub promise: String,
    /// How many facts of each kind it examined.
    pub facts: BTreeMap<String, u64>,
    /// Violations of the guarantee.
    pub violations: Vec<Violation>,
    /// Reasons why the checker could not decide, such as an exhausted budget or an incomplete history.
    pub inconclusive: Vec<String>,
    /// Evidence of a bug or failure in the harness.
    pub harness_errors: Vec<String>,
}

impl Judgement {
    /// Creates an empty result.
    pub fn new(checker: &str, promise: &str) -> Self {
        Self {
            checker: checker.to_owned(),
            promise: promise.to_owned(),
            ..Self::default()
        }
    }

    /// Adds `how_many` to the count of `fact`.
    pub fn count(&mut self, fact: &str, how_many: usize) {
        let how_many = u64::try_from(how_many).unwrap_or(u64::MAX);
        *self.facts.entry(fact.to_owned()).or_default() += how_many;
    }

    /// Records a violation.
    pub fn violated(&mut self, violation: Violation) {
        self.violations.push(violation);
    }
}

/// A violation of a guarantee, with its evidence.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// A description that names the keys, revisions and members.
    pub what: String,
    /// IDs of the operations involved.
    pub operations: Vec<u64>,
    /// The watchers involved.
    pub watchers: Vec<u32>,
    /// The revision involved, if any.
    pub revision: Option<i64>,
    /// When the violation was observed.
    pub at: Option<Nanos>,
}

impl Violation {
    /// Creates a violation without evidence.
    pub fn new(what: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            ..Self::default()
        }
    }

    /// Adds operations as evidence.
    #[must_use]
    pub fn by(mut self, operations: impl IntoIterator<Item = u64>) -> Self {
        self.operations.extend(operations);
        self
    }

    /// Adds a watcher as evidence.
    #[must_use]
    pub fn seen_by(mut self, watcher: u32) -> Self {
        self.watchers.push(watcher);
        self
    }

    /// Sets the revision.
    #[must_use]
    pub fn at_revision(mut self, revision: i64) -> Self {
        self.revision = Some(revision);
        self
    }

    /// Sets the time.
    #[must_use]
    pub fn at(mut self, at: Nanos) -> Self {
        self.at = Some(at);
        self
    }
}

/// The outcome of a run, in ascending order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// All guarantees held, and coverage was sufficient.
    Valid,
    /// No violation was found, but coverage was insufficient.
    Inconclusive,
    /// A guarantee was violated.
    Invalid,
    /// The harness failed or its checkers contradict each other, so its findings cannot be trusted.
    HarnessError,
}

impl Outcome {
    /// Returns the process exit code, which is 0 only for a valid run.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::Invalid => 1,
            Self::Inconclusive => 2,
            Self::HarnessError => 3,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Valid => "VALID",
            Self::Invalid => "INVALID",
            Self::Inconclusive => "INCONCLUSIVE",
            Self::HarnessError => "HARNESS ERROR",
        })
    }
}

fn counted(judgements: &[Judgement], fact: &str) -> u64 {
    let (checker, fact) = fact.split_once('/').unwrap_or_default();
    let of_it = judgements.iter().filter(|it| it.checker == checker);
    of_it.filter_map(|it| it.facts.get(fact)).sum()
}

/// The verdict of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// The overall outcome.
    pub outcome: Outcome,
    /// The result of each checker.
    pub judgements: Vec<Judgement>,
    /// Missed gates, each with the actual count.
    pub missed: Vec<(Gate, u64)>,
}

impl Verdict {
    /// Combines the checkers' results and evaluates the gates.
    pub fn of(judgements: Vec<Judgement>, gates: &[Gate]) -> Self {
        let missed: Vec<(Gate, u64)> = gates
            .iter()
            .map(|gate| (gate.clone(), counted(&judgements, &gate.fact)))
            .filter(|(gate, counted)| *counted < gate.at_least)
            .collect();
        let any = |judged: fn(&Judgement) -> bool| judgements.iter().any(judged);
        let outcome = if any(|j| !j.harness_errors.is_empty()) {
            Outcome::HarnessError
        } else if any(|j| !j.violations.is_empty()) {
            Outcome::Invalid
        } else if any(|j| !j.inconclusive.is_empty()) || !missed.is_empty() {
            Outcome::Inconclusive
        } else {
            Outcome::Valid
        };
        Self {
            outcome,
            judgements,
            missed,
        }
    }

    /// Returns the count of `fact`, which is named as in a gate.
    pub fn counted(&self, fact: &str) -> u64 {
        counted(&self.judgements, fact)
    }

    /// Returns the main reason why the run is not valid.
    pub fn first(&self) -> Option<String> {
        let in_any = |found: fn(&Judgement) -> Option<&String>| {
            let mut found = self
                .judgements
                .iter()
                .filter_map(|judged| Some((judged, found(judged)?)));
            found
                .next()
                .map(|(judged, what)| format!("{}: {what}", judged.checker))
        };
        match self.outcome {
            Outcome::Valid => None,
            Outcome::HarnessError => in_any(|judged| judged.harness_errors.first()),
            Outcome::Invalid => {
                in_any(|judged| judged.violations.first().map(|violation| &violation.what))
            }
            Outcome::Inconclusive => in_any(|judged| judged.inconclusive.first()).or_else(|| {
                let (gate, counted) = self.missed.first()?;
                Some(format!(
                    "{}: counted {counted}, but at least {} are required",
                    gate.fact, gate.at_least
                ))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_in_which_nothing_was_examined_is_inconclusive() {
        let verdict = Verdict::of(
            vec![Judgement::new("leaders", "")],
            &[Gate::new("leaders/changes", 1)],
        );
        assert_eq!(verdict.outcome, Outcome::Inconclusive);
    }

    #[test]
    fn a_violation_outweighs_a_missed_gate_and_a_harness_error_outweighs_both() {
        let mut judgement = Judgement::new("leaders", "");
        judgement.violated(Violation::new("two of them"));
        let gates = [Gate::new("leaders/changes", 1)];
        let verdict = Verdict::of(vec![judgement.clone()], &gates);
        assert_eq!(verdict.outcome, Outcome::Invalid);
        judgement
            .harness_errors
            .push("two checkers disagree".into());
        let verdict = Verdict::of(vec![judgement], &gates);
        assert_eq!(verdict.outcome, Outcome::HarnessError);
    }

    #[test]
    fn only_a_valid_run_exits_with_zero() {
        let all = [
            Outcome::Valid,
            Outcome::Inconclusive,
            Outcome::Invalid,
            Outcome::HarnessError,
        ];
        let zero: Vec<Outcome> = all.into_iter().filter(|o| o.exit_code() == 0).collect();
        assert_eq!(zero, [Outcome::Valid]);
    }
}
