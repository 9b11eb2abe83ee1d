//! Write guard checker: only the holder of a lock changes the keys that the lock guards.
//!
//! Each write records its fencing token, which must be the token of the head of the wait queue at that revision.

use std::collections::BTreeMap;

use baton_proto::mvccpb::Event;

use super::super::event_log;
use crate::history::{History, RecipeEvent};
use crate::model::FIRST_REVISION;
use crate::verdict::{Judgement, Violation};
use crate::workload::recipes::{GUARD, GUARDED};

/// The checker's name.
pub const CHECKER: &str = "guarding";

const PROMISE: &str = "Only the client that holds a lock at a revision can change the keys under its write guard at that revision.";

/// Checks all writes to guarded keys.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let refused = history
        .recipe_ops
        .iter()
        .filter(|recipe_op| recipe_op.what == RecipeEvent::TurnedAway);
    judgement.count("changes refused", refused.count());
    let place = format!("{GUARD}/");
    // The wait queue, keyed by fencing token.
    let mut line = BTreeMap::new();
    let witness = event_log::gather(history);
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&witness.revisions) {
        let pairs = seen.events.iter().filter_map(|event| event.kv.as_ref());
        if pairs
            .clone()
            .any(|pair| pair.key.starts_with(GUARDED.as_bytes()))
        {
            judgement.count("changes", 1);
            let token = seen.events.iter().find_map(token_of);
            let holder = line.keys().next().copied();
            if token != holder {
                let name =
                    |token: Option<i64>| token.map_or("none".to_owned(), |it| it.to_string());
                let (token, holder) = (name(token), name(holder));
                let what = format!(
                    "{GUARD}: a guarded key was changed with token {token}, but the lock was held with token {holder}"
                );
                let violation = Violation::new(what).at(seen.at);
                judgement.violated(violation.at_revision(revision));
            }
        }
        for pair in pairs.filter(|pair| pair.key.starts_with(place.as_bytes())) {
            match pair.version {
                0 => line.retain(|_, key| *key != pair.key),
                _ => drop(line.insert(pair.create_revision, pair.key.clone())),
            }
        }
    }
    judgement
}

/// Returns the fencing token with which an event was written.
fn token_of(event: &Event) -> Option<i64> {
    let value = &event.kv.as_ref()?.value;
    std::str::from_utf8(value).ok()?.parse().ok()
}
