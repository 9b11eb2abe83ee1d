//! Cron and rate limit checker.
//!
//! * Each scheduled time starts at most one run.
//! * No interval has more permits than the rate allows, plus one burst.

use std::collections::BTreeMap;

use super::{by_name, violation};
use crate::history::{History, Nanos, RecipeOp, What};
use crate::verdict::Judgement;
use crate::workload::recipes::{BURST, RATE};

/// Its name.
pub const CHECKER: &str = "pace";

const PROMISE: &str = "What recipes set to a time is started once for it, and no more is permitted than a rate allows.";

/// Nanoseconds between two permits.
const INTERVAL: Nanos = 1_000_000_000 / RATE as Nanos;
/// Permits are given by the time of day, which is set a little now and then.
const DOUBT: Nanos = INTERVAL;

/// Judges cron jobs and rate limiters.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    for deeds in by_name(history).values() {
        starts(&mut judgement, deeds);
        rate(&mut judgement, deeds);
    }
    judgement
}

fn starts(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let mut started = BTreeMap::new();
    for deed in deeds {
        let What::Started(time) = deed.what else {
            continue;
        };
        judgement.count("starts", 1);
        if let Some(other) = started.insert(time, deed.client) {
            let what = format!("started what was due at {time} s, as client {other} did");
            judgement.violated(violation(deed, what));
        }
    }
}

/// A permit was given at some time between asking and being told. So of a period, those count that lie in it with both.
fn rate(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let permitted = deeds.iter().filter_map(|deed| match deed.what {
        What::Permitted(permits) => Some((*deed, Nanos::from(permits))),
        _ => None,
    });
    let mut permitted: Vec<(&RecipeOp, Nanos)> = permitted.collect();
    permitted.sort_by_key(|(deed, _)| deed.told);
    judgement.count("permits of a rate", permitted.len());
    for (first, _) in &permitted {
        let from = first.asked;
        let mut given = 0;
        for (deed, permits) in permitted.iter().filter(|(deed, _)| deed.asked >= from) {
            given += permits;
            let allowed = Nanos::from(BURST) + (deed.told - from + DOUBT) / INTERVAL;
            if given > allowed {
                let millis = (deed.told - from) / 1_000_000;
                let what = format!("had the last of {given} permits in {millis} ms, of {allowed}");
                judgement.violated(violation(deed, what));
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn wrong(deeds: impl IntoIterator<Item = (Nanos, Nanos, What)>) -> usize {
        let deeds = deeds.into_iter();
        let deeds = deeds.map(|(asked, told, what)| planted::deed("a", [asked, told, told], what));
        planted::violations(judge, deeds.collect())
    }

    #[test]
    fn more_permits_than_a_burst_and_the_rate_are_found_unless_they_may_have_been_given_earlier() {
        let most = Nanos::from(BURST) + 1;
        let at_once = |permits, asked: Nanos| {
            wrong((0..permits).map(|at| (asked + at, 2 * INTERVAL + at, What::Permitted(1))))
        };
        assert_eq!(at_once(most, 2 * INTERVAL - 9), 0);
        assert_eq!(at_once(most + 1, 2 * INTERVAL - 9), 1);
        assert_eq!(at_once(most + 1, 0), 0);
    }
}
