//! Rate limit checker.
//!
//! * No interval has more permits than the rate allows, plus one burst.
//! * The `timers` workload gets one permit and no job.

use super::{by_name, violation};
use crate::history::{History, Nanos, RecipeEvent, RecipeOp};
use crate::verdict::Judgement;
use crate::workload::recipes::{BURST, RATE, timers};

/// The checker's name.
pub const CHECKER: &str = "pace";

const PROMISE: &str = "A rate limiter never exceeds its rate, and no delayed job runs early.";

/// Nanoseconds between two permits.
const INTERVAL: Nanos = 1_000_000_000 / RATE as Nanos;

/// Checks rate limiters and delayed jobs.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    for recipe_ops in by_name(history).values() {
        rate(&mut judgement, recipe_ops);
        polls(&mut judgement, recipe_ops);
    }
    judgement
}

/// Checks that no poll succeeds before the delay has passed, except for the rate limiter's first permit.
fn polls(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let mut granted = 0;
    for recipe_op in recipe_ops {
        let RecipeEvent::Polled(is_granted) = recipe_op.what else {
            continue;
        };
        judgement.count("polls", 1);
        granted += usize::from(is_granted);
        let (item, allowed) = match recipe_op.name.as_str() {
            timers::LIMITER => ("permit", 1),
            _ => ("job", 0),
        };
        if granted > allowed && recipe_op.told / 1_000_000 < timers::DELAY_MS {
            let what = format!("got a {item} that was not due");
            return judgement.violated(violation(recipe_op, what));
        }
    }
}

fn rate(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let permitted = recipe_ops
        .iter()
        .filter_map(|recipe_op| match recipe_op.what {
            RecipeEvent::Permitted(permits) => Some((*recipe_op, Nanos::from(permits))),
            _ => None,
        });
    limit(judgement, permitted.collect(), INTERVAL, BURST);
}

/// Checks that operations got one permit per `interval` at most, plus one burst. A permit is granted between invocation and
/// response, so it counts for a period only if both lie inside.
pub(super) fn limit(
    judgement: &mut Judgement,
    mut permitted: Vec<(&RecipeOp, Nanos)>,
    interval: Nanos,
    burst: u32,
) {
    permitted.sort_by_key(|(recipe_op, _)| recipe_op.told);
    judgement.count("permits of a rate", permitted.len());
    for (first, _) in &permitted {
        let from = first.asked;
        let mut given = 0;
        for (recipe_op, permits) in permitted
            .iter()
            .filter(|(recipe_op, _)| recipe_op.asked >= from)
        {
            given += permits;
            // Permits follow the wall clock, which is occasionally adjusted slightly, so one more is tolerated.
            let allowed = Nanos::from(burst) + (recipe_op.told - from) / interval + 1;
            if given > allowed {
                let millis = (recipe_op.told - from) / 1_000_000;
                let what = format!(
                    "got the last of {given} permits that were granted within {millis} ms, but the rate allows only {allowed}"
                );
                judgement.violated(violation(recipe_op, what));
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn wrong(recipe_ops: impl IntoIterator<Item = (Nanos, Nanos, RecipeEvent)>) -> usize {
        let recipe_ops = recipe_ops.into_iter();
        let recipe_ops = recipe_ops.map(|(started_at, completed_at, what)| {
            planted::recipe_op("a", [started_at, completed_at, completed_at], what)
        });
        planted::violations(judge, recipe_ops.collect())
    }

    #[test]
    fn detects_excess_permits_unless_possibly_granted_earlier() {
        let upper_bound = Nanos::from(BURST) + 1;
        let at_once = |permits, started_at: Nanos| {
            wrong((0..permits).map(|at| {
                (
                    started_at + at,
                    2 * INTERVAL + at,
                    RecipeEvent::Permitted(1),
                )
            }))
        };
        assert_eq!(at_once(upper_bound, 2 * INTERVAL - 9), 0);
        assert_eq!(at_once(upper_bound + 1, 2 * INTERVAL - 9), 1);
        assert_eq!(at_once(upper_bound + 1, 0), 0);
    }
}
