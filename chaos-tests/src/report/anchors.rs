//! Selects the violations that the HTML report details, and locates them on the page and in time.

use std::collections::BTreeSet;

use crate::history::{History, Nanos};
use crate::verdict::{Verdict, Violation};

/// The most violations that are shown with their evidence.
const SHOWN_MAX: usize = 40;
/// Where the page says how many more there are.
pub const MORE: &str = "more";

/// The places, among all violations, of those that are shown: of every checker about as many.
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

/// Where on the page the violation at this place stands.
pub fn anchor(chosen: &BTreeSet<usize>, place: usize) -> String {
    match chosen.contains(&place) {
        true => format!("v{}", place + 1),
        false => MORE.to_owned(),
    }
}

/// When a violation showed: as the checker says, or when the last of its operations returned.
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
