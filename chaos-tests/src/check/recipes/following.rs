//! Checker for group membership, service discovery and configuration.
//!
//! * A member is listed with its value from its acknowledged registration until it leaves, and not afterwards.
//! * A member that was partitioned for long is listed again after it reconnects.
//! * Clients use only complete and valid configurations, never go back to an older one, and catch up with the latest.

use std::collections::{BTreeMap, BTreeSet};

use super::super::timing::Timing;
use super::violation;
use crate::history::{History, RecipeEvent, RecipeOp, nanos};
use crate::verdict::Judgement;
use crate::workload::recipes::CLEANUP_TIMEOUT;

/// The checker's name.
pub const CHECKER: &str = "following";

const PROMISE: &str = "Group members and service instances are listed while they are registered. A configuration is applied \
     atomically, and only if it is valid.";

/// Checks groups, services and configurations.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    looks(&mut judgement, history);
    configurations(&mut judgement, history);
    let timing = Timing::of(history);
    for recipe_op in &history.recipe_ops {
        let since = recipe_op.told.saturating_sub(nanos(CLEANUP_TIMEOUT));
        if recipe_op.what == RecipeEvent::Overlooked && timing.is_calm(since, recipe_op.told) {
            let what = "made a change that watchers were not notified of".to_owned();
            judgement.violated(violation(recipe_op, what));
        }
    }
    judgement
}

fn looks(judgement: &mut Judgement, history: &History) {
    // Keyed by directory and member name.
    let mut stays: BTreeMap<&str, Vec<(&str, &RecipeOp)>> = BTreeMap::new();
    for recipe_op in &history.recipe_ops {
        if let RecipeEvent::There(_) | RecipeEvent::Gone(_) = recipe_op.what
            && let Some((directory, name)) = recipe_op.name.rsplit_once('/')
        {
            stays.entry(directory).or_default().push((name, recipe_op));
        }
    }
    for look in &history.recipe_ops {
        let RecipeEvent::Found(found) = &look.what else {
            continue;
        };
        judgement.count("looks", 1);
        for (name, recipe_op) in stays.get(&*look.name).into_iter().flatten() {
            if recipe_op.told >= look.asked {
                continue;
            }
            let value = found.get(*name);
            let what = match &recipe_op.what {
                RecipeEvent::There(own) if look.told <= recipe_op.until => {
                    judgement.count("found", 1);
                    let is_found = value == Some(own);
                    (!is_found).then(|| {
                        format!("expected to find {name} with {own:?}, but found {value:?}")
                    })
                }
                RecipeEvent::Gone(own) if value == Some(own) => {
                    Some(format!("found {name} with {own:?} after it had left"))
                }
                _ => None,
            };
            if let Some(what) = what {
                judgement.violated(violation(look, what));
            }
        }
    }
}

fn configurations(judgement: &mut Judgement, history: &History) {
    let set = history
        .recipe_ops
        .iter()
        .filter_map(|recipe_op| match recipe_op.what {
            RecipeEvent::Set(number) => Some(number),
            _ => None,
        });
    let set: BTreeSet<i64> = set.collect();
    let mut last = BTreeMap::new();
    let mut used: Vec<&RecipeOp> = history.recipe_ops.iter().collect();
    used.sort_by_key(|recipe_op| recipe_op.told);
    for recipe_op in used {
        let RecipeEvent::Used { numbers, revision } = recipe_op.what else {
            continue;
        };
        judgement.count("configurations used", 1);
        let (one, other) = numbers;
        let before = last
            .insert((&recipe_op.name, recipe_op.client), revision)
            .unwrap_or(0);
        let what = if one < 0 || other < 0 {
            format!("applied the invalid configuration {numbers:?}")
        } else if one != other || !set.contains(&one) {
            format!(
                "applied the configuration {numbers:?}, whose values were never written together"
            )
        } else if revision < before {
            format!("applied revision {revision} after revision {before}")
        } else {
            continue;
        };
        judgement.violated(violation(recipe_op, what));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted::{self, recipe_op};
    use crate::history::Nanos;

    fn wrong(recipe_ops: Vec<RecipeOp>) -> usize {
        planted::violations(judge, recipe_ops)
    }

    #[test]
    fn members_are_listed_only_while_registered() {
        let look = |at: Nanos, value: Option<&str>| {
            let found = value.map(|value| ("ann".to_owned(), value.to_owned()));
            let found = RecipeEvent::Found(found.into_iter().collect());
            wrong(vec![
                recipe_op("g/ann", [1, 5, 20], RecipeEvent::There("1".into())),
                recipe_op("g/ann", [21, 30, 30], RecipeEvent::Gone("1".into())),
                recipe_op("g", [at, at + 1, at + 1], found),
            ])
        };
        // While joining, while registered, while leaving, and afterwards.
        assert_eq!([2, 10, 25, 40].map(|at| look(at, None)), [0, 1, 0, 0]);
        assert_eq!([2, 10, 25, 40].map(|at| look(at, Some("1"))), [0, 0, 0, 1]);
        assert_eq!(look(10, Some("of another time")), 1);
    }

    #[test]
    fn detects_torn_invalid_or_stale_configuration() {
        let used = |one, other, revision| {
            let used = |numbers, revision| RecipeEvent::Used { numbers, revision };
            let set =
                [7, 8, -9].map(|number| recipe_op("config", [1, 2, 2], RecipeEvent::Set(number)));
            let first = recipe_op("config", [3, 4, 4], used((7, 7), 5));
            let second = recipe_op("config", [5, 6, 6], used((one, other), revision));
            wrong(set.into_iter().chain([first, second]).collect())
        };
        assert_eq!(used(8, 8, 6), 0);
        assert_eq!([used(7, 8, 6), used(-9, -9, 6), used(8, 8, 4)], [1; 3]);
    }
}
