//! Exactly-once checker for counters, ID generators, run-once work and latches.
//!
//! * A counter's value is at least the sum of the additions acknowledged before the read, and at most the sum of those invoked
//!   before its response. No two additions return the same sum.
//! * IDs are unique.
//! * All clients get the same result of run-once work, and none starts the work after a client has received its result.
//! * A latch counts each participant once, however often it arrives.

use std::collections::{BTreeMap, BTreeSet};

use super::{by_name, violation};
use crate::history::{History, Nanos, RecipeEvent, RecipeOp};
use crate::verdict::Judgement;
use crate::workload::recipes::ARRIVALS;

/// The checker's name.
pub const CHECKER: &str = "counting";

const PROMISE: &str = "Each addition to a counter counts once, each ID is issued once, and a run-once task has one result.";

/// Checks counters, sequences and run-once work.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    for recipe_ops in by_name(history).values() {
        sums(&mut judgement, recipe_ops);
        ids(&mut judgement, recipe_ops);
        results(&mut judgement, recipe_ops);
        arrivals(&mut judgement, recipe_ops);
    }
    judgement
}

fn sums(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let added = || {
        recipe_ops
            .iter()
            .filter_map(|recipe_op| match recipe_op.what {
                RecipeEvent::Added(sum) => Some((recipe_op, sum)),
                _ => None,
            })
    };
    let mut started_at: Vec<Nanos> = added().map(|(recipe_op, _)| recipe_op.asked).collect();
    let known = added().filter(|(_, sum)| sum.is_some());
    let mut completed_at: Vec<Nanos> = known.map(|(recipe_op, _)| recipe_op.told).collect();
    started_at.sort_unstable();
    completed_at.sort_unstable();
    let mut seen = BTreeSet::new();
    for recipe_op in recipe_ops {
        let (sum, own) = match recipe_op.what {
            RecipeEvent::Added(Some(sum)) => (sum, 1),
            RecipeEvent::Counted(sum) => (sum, 0),
            _ => continue,
        };
        judgement.count("sums", 1);
        let least =
            completed_at.partition_point(|completed_at| *completed_at < recipe_op.asked) + own;
        let upper_bound = started_at.partition_point(|started_at| *started_at < recipe_op.told);
        let sum = usize::try_from(sum).unwrap_or(0);
        if !(least..=upper_bound).contains(&sum) {
            let what = format!("got the counter value {sum}, expected {least} to {upper_bound}");
            judgement.violated(violation(recipe_op, what));
        }
        if own == 1 && !seen.insert(sum) {
            let what = format!("incremented the counter to {sum}, and so did another client");
            judgement.violated(violation(recipe_op, what));
        }
    }
}

fn ids(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let mut drawn = BTreeMap::new();
    for recipe_op in recipe_ops {
        let RecipeEvent::Drew(id) = recipe_op.what else {
            continue;
        };
        judgement.count("ids", 1);
        if let Some(other) = drawn.insert(id, recipe_op.client) {
            let what = format!("got the ID {id}, which was also issued to client {other}");
            judgement.violated(violation(recipe_op, what));
        }
    }
}

fn results(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let results = recipe_ops
        .iter()
        .filter_map(|recipe_op| match &recipe_op.what {
            RecipeEvent::Ran(result) => Some((recipe_op, result)),
            _ => None,
        });
    let Some((first, result)) = results.clone().min_by_key(|(recipe_op, _)| recipe_op.told) else {
        return;
    };
    for (recipe_op, other) in results {
        judgement.count("results", 1);
        if other != result {
            let what = format!(
                "got the result {other:?}, but client {} got {result:?}",
                first.client
            );
            judgement.violated(violation(recipe_op, what));
        }
    }
    let begun = recipe_ops.iter().filter(|recipe_op| {
        matches!(recipe_op.what, RecipeEvent::Held { .. }) && recipe_op.told > first.told
    });
    for recipe_op in begun {
        let what = format!(
            "started the task, although client {} had already seen its result",
            first.client
        );
        judgement.violated(violation(recipe_op, what));
    }
}

fn arrivals(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let missing = |is_there: &dyn Fn(&RecipeOp) -> bool| {
        let arrived = recipe_ops
            .iter()
            .filter_map(|recipe_op| match &recipe_op.what {
                RecipeEvent::Arrived(who) if is_there(recipe_op) => Some(who),
                _ => None,
            });
        let arrived = arrived.collect::<BTreeSet<_>>().len();
        ARRIVALS.saturating_sub(u32::try_from(arrived).unwrap_or(u32::MAX))
    };
    for recipe_op in recipe_ops {
        let RecipeEvent::Missing(reported) = recipe_op.what else {
            continue;
        };
        judgement.count("looks at latches", 1);
        let upper_bound = missing(&|arrived| arrived.told < recipe_op.asked);
        let least = missing(&|arrived| arrived.asked < recipe_op.told);
        if !(least..=upper_bound).contains(&reported) {
            let what = format!(
                "saw {reported} missing arrivals at the latch, expected {least} to {upper_bound}"
            );
            judgement.violated(violation(recipe_op, what));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn recipe_op(started_at: Nanos, completed_at: Nanos, what: RecipeEvent) -> RecipeOp {
        planted::recipe_op("a", [started_at, completed_at, completed_at], what)
    }

    fn wrong(recipe_ops: Vec<RecipeOp>) -> usize {
        planted::violations(judge, recipe_ops)
    }

    #[test]
    fn sum_is_bounded_by_acknowledged_and_invoked_additions() {
        let counted = |sum| {
            let lost = recipe_op(1, Nanos::MAX, RecipeEvent::Added(None));
            let added = recipe_op(2, 3, RecipeEvent::Added(Some(1)));
            let later = recipe_op(8, 9, RecipeEvent::Added(Some(3)));
            wrong(vec![
                lost,
                added,
                recipe_op(5, 6, RecipeEvent::Counted(sum)),
                later,
            ])
        };
        assert_eq!([0, 1, 2, 3].map(counted), [1, 0, 0, 1]);
    }

    #[test]
    fn detects_lost_update() {
        let twice = [(1, 5), (2, 6)].map(|(started_at, completed_at)| {
            recipe_op(started_at, completed_at, RecipeEvent::Added(Some(1)))
        });
        assert_eq!(wrong(twice.into()), 1);
    }

    #[test]
    fn latch_counts_only_arrived_participants() {
        let missing = |reported| {
            let arrived = |who: &str| RecipeEvent::Arrived(who.into());
            let twice = [1, 3].map(|at| recipe_op(at, at + 1, arrived("ann")));
            let lost = recipe_op(5, Nanos::MAX, arrived("bob"));
            let look = recipe_op(7, 8, RecipeEvent::Missing(reported));
            wrong(twice.into_iter().chain([lost, look]).collect())
        };
        assert_eq!([0, 1, 2, 3].map(missing), [1, 0, 0, 1]);
    }
}
