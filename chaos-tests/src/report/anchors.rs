//! Selects the violations that the HTML report details, and locates them on the page and in time.

use std::collections::BTreeSet;

use crate::history::{History, Nanos};
use crate::verdict::{Verdict, Violation};

/// Maximum number of violations shown with their evidence.
const SHOWN_MAX: usize = 40;
/// Anchor of the note that counts the omitted violations.
pub const MORE: &str = "more";

/// Returns the indexes of the violations to show, spread evenly over the checkers.
pub fn chosen(verdict: &Verdict) -> BTreeSet<usize> {
    let mut first = 0;
    let mut turns = Vec::new();
    for judgement in &verdict.judgements {
        let count = judgement.violations.len();
        turns.extend((0..count).map(|nth| (nth, first + nth)));
        first += count;
    }
    turns.sort_unstable();
    turns.truncate(SHOWN_MAX);
    turns.into_iter().map(|(_, place)| place).collect()
}

/// Returns the page anchor of the violation at this index.
pub fn anchor(chosen: &BTreeSet<usize>, place: usize) -> String {
    match chosen.contains(&place) {
        true => format!("v{}", place + 1),
        false => MORE.to_owned(),
    }
}

/// Returns the time of a violation: the checker's, or else when its last operation returned.
pub fn moment(violation: &Violation, history: &History) -> Option<Nanos> {
    let returned = |id: &u64| {
        let place = history
            .operations
            .binary_search_by_key(id, |operation| operation.id);
        place.ok().map(|place| history.operations[place].returned)
    };
    violation
        .at
        .or_else(|| violation.operations.iter().filter_map(returned).max())
}
