//! Exactly-once checker for counters, ID generators, run-once work and latches.
//!
//! * A counter's value is at least the sum of the additions acknowledged before the read, and at most the sum of those invoked
//!   before its response. No two additions return the same sum.
//! * IDs are unique.
//! * All clients get the same result of run-once work, and none starts the work after a client has received its result.
//! * A latch counts each participant once, however often it arrives.

use std::collections::{BTreeMap, BTreeSet};

use super::{by_name, violation};
use crate::history::{History, Nanos, RecipeOp, What};
use crate::verdict::Judgement;
use crate::workload::recipes::ARRIVALS;

/// Its name.
pub const CHECKER: &str = "counting";

const PROMISE: &str =
    "What recipes do once happens once: an addition counts, an id is given, and work has a result.";

/// Judges counters, sequences, and work that is done once.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    for deeds in by_name(history).values() {
        sums(&mut judgement, deeds);
        ids(&mut judgement, deeds);
        results(&mut judgement, deeds);
        arrivals(&mut judgement, deeds);
    }
    judgement
}

fn sums(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let added = || {
        deeds.iter().filter_map(|deed| match deed.what {
            What::Added(sum) => Some((deed, sum)),
            _ => None,
        })
    };
    let mut asked: Vec<Nanos> = added().map(|(deed, _)| deed.asked).collect();
    let known = added().filter(|(_, sum)| sum.is_some());
    let mut told: Vec<Nanos> = known.map(|(deed, _)| deed.told).collect();
    asked.sort_unstable();
    told.sort_unstable();
    let mut seen = BTreeSet::new();
    for deed in deeds {
        let (sum, own) = match deed.what {
            What::Added(Some(sum)) => (sum, 1),
            What::Counted(sum) => (sum, 0),
            _ => continue,
        };
        judgement.count("sums", 1);
        let least = told.partition_point(|told| *told < deed.asked) + own;
        let most = asked.partition_point(|asked| *asked < deed.told);
        let sum = usize::try_from(sum).unwrap_or(0);
        if !(least..=most).contains(&sum) {
            let what = format!("was told {sum}, and there were {least} to {most}");
            judgement.violated(violation(deed, what));
        }
        if own == 1 && !seen.insert(sum) {
            let what = format!("made it {sum}, as another did");
            judgement.violated(violation(deed, what));
        }
    }
}

fn ids(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let mut drawn = BTreeMap::new();
    for deed in deeds {
        let What::Drew(id) = deed.what else { continue };
        judgement.count("ids", 1);
        if let Some(other) = drawn.insert(id, deed.client) {
            let what = format!("was given {id}, which client {other} has");
            judgement.violated(violation(deed, what));
        }
    }
}

fn results(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let results = deeds.iter().filter_map(|deed| match &deed.what {
        What::Ran(result) => Some((deed, result)),
        _ => None,
    });
    let Some((first, result)) = results.clone().min_by_key(|(deed, _)| deed.told) else {
        return;
    };
    for (deed, other) in results {
        judgement.count("results", 1);
        if other != result {
            let what = format!("was told {other:?}, and client {} {result:?}", first.client);
            judgement.violated(violation(deed, what));
        }
    }
    let begun = deeds
        .iter()
        .filter(|deed| matches!(deed.what, What::Held { .. }) && deed.told > first.told);
    for deed in begun {
        let what = format!("began it, though client {} knew its result", first.client);
        judgement.violated(violation(deed, what));
    }
}

fn arrivals(judgement: &mut Judgement, deeds: &[&RecipeOp]) {
    let missing = |is_there: &dyn Fn(&RecipeOp) -> bool| {
        let arrived = deeds.iter().filter_map(|deed| match &deed.what {
            What::Arrived(who) if is_there(deed) => Some(who),
            _ => None,
        });
        let arrived = arrived.collect::<BTreeSet<_>>().len();
        ARRIVALS.saturating_sub(u32::try_from(arrived).unwrap_or(u32::MAX))
    };
    for deed in deeds {
        let What::Missing(told) = deed.what else {
            continue;
        };
        judgement.count("looks at latches", 1);
        let most = missing(&|arrived| arrived.told < deed.asked);
        let least = missing(&|arrived| arrived.asked < deed.told);
        if !(least..=most).contains(&told) {
            let what = format!("was told that {told} are missing, and it were {least} to {most}");
            judgement.violated(violation(deed, what));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn deed(asked: Nanos, told: Nanos, what: What) -> RecipeOp {
        planted::deed("a", [asked, told, told], what)
    }

    fn wrong(deeds: Vec<RecipeOp>) -> usize {
        planted::violations(judge, deeds)
    }

    #[test]
    fn a_sum_has_all_that_was_certainly_added_and_nothing_that_was_not_asked_for() {
        let counted = |sum| {
            let lost = deed(1, Nanos::MAX, What::Added(None));
            let added = deed(2, 3, What::Added(Some(1)));
            let later = deed(8, 9, What::Added(Some(3)));
            wrong(vec![lost, added, deed(5, 6, What::Counted(sum)), later])
        };
        assert_eq!([0, 1, 2, 3].map(counted), [1, 0, 0, 1]);
    }

    #[test]
    fn an_addition_that_overwrites_another_is_found() {
        let twice = [(1, 5), (2, 6)].map(|(asked, told)| deed(asked, told, What::Added(Some(1))));
        assert_eq!(wrong(twice.into()), 1);
    }

    #[test]
    fn a_latch_counts_names_that_have_arrived_and_no_others() {
        let missing = |told| {
            let arrived = |who: &str| What::Arrived(who.into());
            let twice = [1, 3].map(|at| deed(at, at + 1, arrived("ann")));
            let lost = deed(5, Nanos::MAX, arrived("bob"));
            let look = deed(7, 8, What::Missing(told));
            wrong(twice.into_iter().chain([lost, look]).collect())
        };
        assert_eq!([0, 1, 2, 3].map(missing), [1, 0, 0, 1]);
    }
}
