//! Summary statistics of a run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::check::fault_spans;
use crate::history::{History, MemberEvent, Nanos, Operation, Outcome, Phase, Request};

/// The totals of a run. Totals of several runs can be summed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Time from the start to the last record, in milliseconds.
    pub duration_ms: u64,
    /// Operations that succeeded.
    pub ok: u64,
    /// Operations that definitely did not take effect.
    pub failed: u64,
    /// Operations that may have taken effect.
    pub unknown: u64,
    /// Events that watchers received.
    pub watch_events: u64,
    /// Faults that provably took effect, by kind.
    pub proved: BTreeMap<String, u64>,
    /// Faults that were injected without evidence of an effect, by kind.
    pub unproved: BTreeMap<String, u64>,
    /// Faults that this host could not inject, by kind.
    pub skipped: BTreeMap<String, u64>,
    /// Faults that were not applicable in the run, by kind.
    #[serde(default)]
    pub idle: BTreeMap<String, u64>,
    /// Faults that failed in the harness, by kind.
    pub broken: BTreeMap<String, u64>,
    /// Observed changes of the leader or its term.
    pub leader_changes: u64,
    /// Processes that were started.
    pub starts: u64,
    /// Processes that a fault terminated, by exit status.
    #[serde(default)]
    pub ended: BTreeMap<String, u64>,
    /// Process exits that no fault explains.
    pub unexpected_ends: u64,
}

impl Totals {
    /// Computes the totals of a history.
    pub fn of(history: &History) -> Self {
        let mut totals = Self {
            duration_ms: fault_spans::end(history) / 1_000_000,
            ..Self::default()
        };
        for operation in &history.operations {
            match operation.outcome {
                Outcome::Ok(_) => totals.ok += 1,
                Outcome::Failed(_) => totals.failed += 1,
                Outcome::Unknown(_) => totals.unknown += 1,
            }
        }
        for step in &history.watches {
            if let crate::history::WatchEvent::Received(message) = &step.step {
                totals.watch_events += u64::try_from(message.events.len()).unwrap_or_default();
            }
        }
        for step in &history.faults {
            let of_its_phase = match step.phase {
                Phase::Proved(_) => &mut totals.proved,
                Phase::Unproved(_) => &mut totals.unproved,
                Phase::Skipped(_) => &mut totals.skipped,
                Phase::Idle(_) => &mut totals.idle,
                Phase::Failed(_) => &mut totals.broken,
                Phase::Installing | Phase::Healing | Phase::Healed(_) => continue,
            };
            *of_its_phase.entry(step.kind.clone()).or_default() += 1;
        }
        let mut leading = None;
        for step in &history.members {
            match &step.event {
                MemberEvent::Started { .. } => totals.starts += 1,
                MemberEvent::Ended {
                    expected: false, ..
                } => totals.unexpected_ends += 1,
                MemberEvent::Ended { status, .. } => {
                    *totals.ended.entry(status.clone()).or_default() += 1;
                }
                // A partitioned leader still claims leadership for a while, so only a later term counts as a change.
                MemberEvent::Status {
                    leads: true, term, ..
                } => match leading {
                    Some(known) if known >= *term => {}
                    known => {
                        totals.leader_changes += u64::from(known.is_some());
                        leading = Some(*term);
                    }
                },
                _ => {}
            }
        }
        totals
    }

    /// Returns the number of operations.
    pub fn operations(&self) -> u64 {
        self.ok + self.failed + self.unknown
    }

    /// Returns the number of proved faults.
    pub fn faults(&self) -> u64 {
        self.proved.values().sum()
    }

    /// Adds the totals of another run.
    pub fn add(&mut self, other: &Self) {
        self.duration_ms += other.duration_ms;
        self.ok += other.ok;
        self.failed += other.failed;
        self.unknown += other.unknown;
        self.watch_events += other.watch_events;
        self.leader_changes += other.leader_changes;
        self.starts += other.starts;
        self.unexpected_ends += other.unexpected_ends;
        for (mine, theirs) in [
            (&mut self.ended, &other.ended),
            (&mut self.proved, &other.proved),
            (&mut self.unproved, &other.unproved),
            (&mut self.skipped, &other.skipped),
            (&mut self.idle, &other.idle),
            (&mut self.broken, &other.broken),
        ] {
            for (kind, count) in theirs {
                *mine.entry(kind.clone()).or_default() += count;
            }
        }
    }
}

/// Returns the latency of a call that got a response and does not block by design.
pub fn latency(operation: &Operation) -> Option<Nanos> {
    let waits = matches!(operation.request, Request::Lock(_) | Request::Campaign(_));
    let succeeded = matches!(operation.outcome, Outcome::Ok(_));
    (succeeded && !waits).then(|| operation.returned.saturating_sub(operation.called))
}

/// Sorts `values` and returns the given percentile.
pub fn percentile(values: &mut [Nanos], percent: usize) -> Option<Nanos> {
    values.sort_unstable();
    let rank = (values.len() * percent).div_ceil(100).max(1);
    values.get(rank - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{MemberStep, Record};

    fn leads(member: u64, at: Nanos, term: u64) -> Record {
        Record::Member(MemberStep {
            member,
            at,
            event: MemberEvent::Status {
                leads: true,
                term,
                applied_index: 1,
                revision: 1,
            },
        })
    }

    #[test]
    fn stale_partitioned_leader_is_not_a_leader_change() {
        let history = History::of([
            leads(1, 1, 2),
            leads(2, 2, 3),
            leads(1, 3, 2),
            leads(2, 4, 3),
        ]);
        assert_eq!(Totals::of(&history).leader_changes, 1);
    }

    #[test]
    fn percentile_is_an_observed_value() {
        let mut values: Vec<Nanos> = (1..=200).rev().collect();
        assert_eq!(percentile(&mut values, 50), Some(100));
        assert_eq!(percentile(&mut values, 99), Some(198));
        assert_eq!(percentile(&mut [], 99), None);
    }
}
