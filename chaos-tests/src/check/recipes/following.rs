//! Checker for group membership, service discovery and configuration.
//!
//! * A member is listed with its value from its acknowledged registration until it leaves, and not afterwards.
//! * A member that was partitioned for long is listed again after it reconnects.
//! * Clients use only complete and valid configurations, never go back to an older one, and catch up with the latest.

use std::collections::{BTreeMap, BTreeSet};

use super::super::timing::Timing;
use super::violation;
use crate::history::{History, RecipeOp, What, nanos};
use crate::verdict::Judgement;
use crate::workload::recipes::UNDONE;

/// Its name.
pub const CHECKER: &str = "following";

const PROMISE: &str = "Members of a group and instances of a service are found while they are there, and a configuration is used \
                       whole, and only if it is good.";

/// Judges groups, services and configurations.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    looks(&mut judgement, history);
    configurations(&mut judgement, history);
    let timing = Timing::of(history);
    for deed in &history.deeds {
        let since = deed.told.saturating_sub(nanos(UNDONE));
        if deed.what == What::Overlooked && timing.is_calm(since, deed.told) {
            let what = "did what others were to be told of, and they were not".to_owned();
            judgement.violated(violation(deed, what));
        }
    }
    judgement
}

fn looks(judgement: &mut Judgement, history: &History) {
    // By the directory and the name in it.
    let mut stays: BTreeMap<&str, Vec<(&str, &RecipeOp)>> = BTreeMap::new();
    for deed in &history.deeds {
        if let What::There(_) | What::Gone(_) = deed.what
            && let Some((directory, name)) = deed.name.rsplit_once('/')
        {
            stays.entry(directory).or_default().push((name, deed));
        }
    }
    for look in &history.deeds {
        let What::Found(found) = &look.what else {
            continue;
        };
        judgement.count("looks", 1);
        for (name, deed) in stays.get(&*look.name).into_iter().flatten() {
            if deed.told >= look.asked {
                continue;
            }
            let value = found.get(*name);
            let what = match &deed.what {
                What::There(own) if look.told <= deed.until => {
                    judgement.count("found", 1);
                    let is_found = value == Some(own);
                    (!is_found).then(|| format!("did not find {name} with {own:?}, but {value:?}"))
                }
                What::Gone(own) if value == Some(own) => {
                    Some(format!("found {name} with {own:?}, which had gone"))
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
    let set = history.deeds.iter().filter_map(|deed| match deed.what {
        What::Set(number) => Some(number),
        _ => None,
    });
    let set: BTreeSet<i64> = set.collect();
    let mut last = BTreeMap::new();
    let mut used: Vec<&RecipeOp> = history.deeds.iter().collect();
    used.sort_by_key(|deed| deed.told);
    for deed in used {
        let What::Used { numbers, revision } = deed.what else {
            continue;
        };
        judgement.count("configurations used", 1);
        let (one, other) = numbers;
        let before = last
            .insert((&deed.name, deed.client), revision)
            .unwrap_or(0);
        let what = if one < 0 || other < 0 {
            format!("used {numbers:?}, which is bad")
        } else if one != other || !set.contains(&one) {
            format!("used {numbers:?}, which nobody had set together")
        } else if revision < before {
            format!("used revision {revision} after revision {before}")
        } else {
            continue;
        };
        judgement.violated(violation(deed, what));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted::{self, deed};
    use crate::history::Nanos;

    fn wrong(deeds: Vec<RecipeOp>) -> usize {
        planted::violations(judge, deeds)
    }

    #[test]
    fn whoever_is_there_has_to_be_found_and_whoever_has_gone_must_not() {
        let look = |at: Nanos, value: Option<&str>| {
            let found = value.map(|value| ("ann".to_owned(), value.to_owned()));
            let found = What::Found(found.into_iter().collect());
            wrong(vec![
                deed("g/ann", [1, 5, 20], What::There("1".into())),
                deed("g/ann", [21, 30, 30], What::Gone("1".into())),
                deed("g", [at, at + 1, at + 1], found),
            ])
        };
        // While it comes, while it is there, while it leaves, and after that.
        assert_eq!([2, 10, 25, 40].map(|at| look(at, None)), [0, 1, 0, 0]);
        assert_eq!([2, 10, 25, 40].map(|at| look(at, Some("1"))), [0, 0, 0, 1]);
        assert_eq!(look(10, Some("of another time")), 1);
    }

    #[test]
    fn a_configuration_that_is_torn_bad_or_older_is_found() {
        let used = |one, other, revision| {
            let used = |numbers, revision| What::Used { numbers, revision };
            let set = [7, 8, -9].map(|number| deed("config", [1, 2, 2], What::Set(number)));
            let first = deed("config", [3, 4, 4], used((7, 7), 5));
            let second = deed("config", [5, 6, 6], used((one, other), revision));
            wrong(set.into_iter().chain([first, second]).collect())
        };
        assert_eq!(used(8, 8, 6), 0);
        assert_eq!([used(7, 8, 6), used(-9, -9, 6), used(8, 8, 4)], [1; 3]);
    }
}
