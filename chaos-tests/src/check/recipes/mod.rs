//! Checkers for the recipes, based on the results that clients recorded. They deliberately share no code with the recipes.

pub mod counting;
pub mod following;
pub mod guarding;
pub mod jobs;
pub mod pace;
pub mod sharing;

use std::collections::BTreeMap;

use super::event_log::EventLog;
use crate::history::{History, RecipeOp};
use crate::model::FIRST_REVISION;
use crate::verdict::Violation;

/// What was done, by the name of what it was done with.
fn by_name(history: &History) -> BTreeMap<&str, Vec<&RecipeOp>> {
    let mut by_name: BTreeMap<&str, Vec<&RecipeOp>> = BTreeMap::new();
    for deed in &history.deeds {
        by_name.entry(&deed.name).or_default().push(deed);
    }
    by_name
}

fn violation(deed: &RecipeOp, what: String) -> Violation {
    Violation::new(format!("{}: client {} {what}", deed.name, deed.client)).at(deed.until)
}

/// The changes of keys that the recipes made, with their revisions: the key, its version, 0 if it was deleted.
fn changes(witness: &EventLog) -> impl Iterator<Item = (i64, &str, i64)> {
    let revisions = (FIRST_REVISION + 1..).zip(&witness.revisions);
    let events = revisions.flat_map(|(at, seen)| seen.events.iter().map(move |event| (at, event)));
    events.filter_map(|(at, event)| {
        let kv = event.kv.as_ref()?;
        let key = std::str::from_utf8(&kv.key).ok()?;
        Some((at, key, kv.version))
    })
}

#[cfg(test)]
mod planted {
    use super::{History, RecipeOp};
    use crate::history::{Nanos, What};
    use crate::verdict::Judgement;

    pub fn deed(name: &str, [asked, told, until]: [Nanos; 3], what: What) -> RecipeOp {
        RecipeOp {
            client: 1,
            by_call: false,
            name: name.into(),
            asked,
            told,
            until,
            what,
        }
    }

    /// How many violations a judge finds in them.
    pub fn violations(judge: fn(&History) -> Judgement, deeds: Vec<RecipeOp>) -> usize {
        let history = History {
            deeds,
            ..History::default()
        };
        judge(&history).violations.len()
    }
}
