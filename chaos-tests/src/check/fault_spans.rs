//! The time span of each fault, from injection to healing.

use std::collections::BTreeMap;

use crate::history::{History, Member, Nanos, Phase};

/// The timeline of one fault.
#[derive(Debug, Clone, PartialEq)]
pub struct FaultSpan {
    /// Its kind, such as `isolate`.
    pub kind: String,
    /// The affected members, as far as known.
    pub members: Vec<Member>,
    /// Start of the injection.
    pub from: Nanos,
    /// When its effect was proved.
    pub proved: Option<Nanos>,
    /// Start of the healing.
    pub healing: Option<Nanos>,
    /// When it was proved healed, or when it was skipped.
    pub gone: Option<Nanos>,
    /// Why the fault was not injected.
    pub skipped: Option<String>,
    /// Why its effect was not proved.
    pub unproved: Option<String>,
    /// The harness error that leaves its state unknown.
    pub failed: Option<String>,
}

impl FaultSpan {
    /// Returns whether the fault may have been in force between `from` and `to`.
    pub fn overlaps(&self, from: Nanos, to: Nanos) -> bool {
        self.skipped.is_none() && self.from <= to && self.gone.is_none_or(|gone| from <= gone)
    }
}

/// The faults of a run, by their number in the plan.
pub fn fault_spans(history: &History) -> BTreeMap<usize, FaultSpan> {
    let mut fault_spans: BTreeMap<usize, FaultSpan> = BTreeMap::new();
    for step in &history.faults {
        let life = fault_spans.entry(step.fault).or_insert_with(|| FaultSpan {
            kind: step.kind.clone(),
            members: Vec::new(),
            from: step.at,
            proved: None,
            healing: None,
            gone: None,
            skipped: None,
            unproved: None,
            failed: None,
        });
        for member in &step.members {
            if !life.members.contains(member) {
                life.members.push(*member);
            }
        }
        match &step.phase {
            Phase::Installing => {}
            Phase::Proved(_) => {
                life.proved.get_or_insert(step.at);
            }
            Phase::Unproved(why) => life.unproved = Some(why.clone()),
            Phase::Healing => {
                life.healing.get_or_insert(step.at);
            }
            Phase::Healed(_) => life.gone = Some(step.at),
            Phase::Skipped(why) | Phase::Idle(why) => {
                life.skipped = Some(why.clone());
                life.gone = Some(step.at);
            }
            Phase::Failed(why) => life.failed = Some(why.clone()),
        }
    }
    fault_spans
}

/// The last moment at which anything was recorded.
pub fn end(history: &History) -> Nanos {
    let operations = history.operations.iter().map(|op| op.returned);
    let watches = history.watches.iter().map(|step| step.at);
    let faults = history.faults.iter().map(|step| step.at);
    let members = history.members.iter().map(|step| step.at);
    let all = operations.chain(watches).chain(faults).chain(members);
    all.max().unwrap_or_default()
}

/// Returns whether the harness stalled between `from` and `to`.
pub fn stalled(history: &History, from: Nanos, to: Nanos) -> bool {
    let mut stalls = history.stalls.iter();
    stalls.any(|(at, nanos)| at.saturating_sub(*nanos) <= to && from <= *at)
}
