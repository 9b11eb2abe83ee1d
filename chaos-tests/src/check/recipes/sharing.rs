//! Checker for locks, read-write locks, semaphores and leaderships.
//!
//! * Exclusive holds never overlap each other or shared holds, and the permits held never exceed the limit in effect. This also
//!   applies to each lock of a multi-lock, and to leaderships, slots, jobs and run-once work.
//! * Fencing tokens increase. Only the same client repeats one, when it resumes or downgrades.
//! * During a leadership handoff, there is a leader at every revision.
//! * No client waits forever, and a released or dropped hold leaves no key behind.

use std::collections::{BTreeMap, BTreeSet};

use super::super::event_log;
use super::super::timing::Timing;
use super::{by_name, changes, violation};
use crate::history::{History, Nanos, RecipeEvent, RecipeOp, Share, nanos};
use crate::verdict::Judgement;
use crate::workload::recipes::{CLEANUP_TIMEOUT, ELECTION, PERMITS, STUCK_AFTER};

/// The checker's name.
pub const CHECKER: &str = "sharing";

const PROMISE: &str = "Concurrent holders never conflict, a leadership is handed over without a gap, no client waits for a \
     free resource, and no keys are leaked.";

/// Checks all holds.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    for recipe_ops in by_name(history).values() {
        holds(&mut judgement, recipe_ops);
    }
    handed_over(&mut judgement, history);
    let timing = Timing::of(history);
    for recipe_op in &history.recipe_ops {
        let (what, since) = match &recipe_op.what {
            RecipeEvent::Stuck => (
                "kept waiting for a free resource".to_owned(),
                nanos(STUCK_AFTER),
            ),
            RecipeEvent::Left(keys) => (format!("leaked {keys}"), nanos(CLEANUP_TIMEOUT)),
            RecipeEvent::Refused(why) => (format!("was rejected: {why}"), 0),
            _ => continue,
        };
        if since == 0 || timing.is_calm(recipe_op.told.saturating_sub(since), recipe_op.told) {
            judgement.violated(violation(recipe_op, what));
        }
    }
    judgement
}

/// Checks the holds of one name: concurrent holds must be compatible, and fencing tokens must increase.
fn holds(judgement: &mut Judgement, recipe_ops: &[&RecipeOp]) {
    let held = recipe_ops
        .iter()
        .filter_map(|recipe_op| match recipe_op.what {
            // A client that learned of its grant too late to rely on it never held anything.
            RecipeEvent::Held { share, token } if recipe_op.told < recipe_op.until => {
                Some((*recipe_op, share, token))
            }
            _ => None,
        });
    let mut held: Vec<(&RecipeOp, Share, i64)> = held.collect();
    held.sort_by_key(|(recipe_op, ..)| recipe_op.told);
    judgement.count("holds", held.len());
    let by_call = held.iter().filter(|(recipe_op, ..)| recipe_op.by_call);
    judgement.count("holds by calls", by_call.count());
    let mut others: Vec<(&RecipeOp, Share)> = Vec::new();
    let mut newest = 0;
    let mut owners = BTreeMap::new();
    for (recipe_op, share, token) in held {
        others.retain(|(other, _)| other.until > recipe_op.told);
        let shares = |other: &Share| *other != Share::Alone && share != Share::Alone;
        if let Some((other, _)) = others.iter().find(|(_, other)| !shares(other)) {
            let what = format!(
                "held this resource in conflict with client {}",
                other.client
            );
            judgement.violated(violation(recipe_op, what));
        }
        judgement.count("holds beside others", usize::from(!others.is_empty()));
        others.push((recipe_op, share));
        if token < newest {
            let what = format!("held this resource with token {token} after token {newest}");
            judgement.violated(violation(recipe_op, what));
        }
        if share == Share::Alone {
            newest = newest.max(token);
            let owner = *owners.entry(token).or_insert(recipe_op.client);
            if owner != recipe_op.client {
                let what = format!("held this resource with token {token}, as did client {owner}");
                judgement.violated(violation(recipe_op, what));
            }
        }
        let permits = others.iter().map(|(_, share)| match share {
            Share::Permits(permits) => *permits,
            Share::Alone | Share::Read => 0,
        });
        let permits: u32 = permits.sum();
        // The last of these holders was granted its permits between these two times.
        let from = others.iter().map(|(other, _)| other.asked).max();
        let limit = limit(recipe_ops, from.unwrap_or(0), recipe_op.told);
        if permits > limit {
            let what =
                format!("raised the number of held permits to {permits}, but the limit is {limit}");
            judgement.violated(violation(recipe_op, what));
        }
    }
}

/// Returns the highest semaphore limit that may have been in effect between two times.
fn limit(recipe_ops: &[&RecipeOp], from: Nanos, to: Nanos) -> u32 {
    let first = (0, 0, PERMITS);
    let set = recipe_ops
        .iter()
        .filter_map(|recipe_op| match recipe_op.what {
            RecipeEvent::Limit(limit) => Some((recipe_op.asked, recipe_op.told, limit)),
            _ => None,
        });
    let all: Vec<(Nanos, Nanos, u32)> = set.chain([first]).collect();
    let stood = all.iter().filter(|(started_at, completed_at, _)| {
        // Unless another change definitely superseded it before that time.
        *started_at <= to
            && !all
                .iter()
                .any(|(later, done, _)| later > completed_at && *done < from)
    });
    stood.map(|(.., limit)| *limit).max().unwrap_or(PERMITS)
}

/// Checks that one client leads until the revision of a handoff, and another from that revision on.
fn handed_over(judgement: &mut Judgement, history: &History) {
    let witness = event_log::gather(history);
    let line = format!("{ELECTION}/");
    let (mut came, mut left) = (BTreeSet::new(), BTreeSet::new());
    for (revision, _, version) in changes(&witness).filter(|(_, key, _)| key.starts_with(&line)) {
        match version {
            0 => left.insert(revision),
            _ => came.insert(revision),
        };
    }
    for recipe_op in &history.recipe_ops {
        let RecipeEvent::HandedOver(revision) = recipe_op.what else {
            continue;
        };
        judgement.count("leaderships handed over", 1);
        let is_seen = revision <= witness.end();
        if is_seen && !(came.contains(&revision) && left.contains(&revision)) {
            let what =
                format!("handed over the leadership at revision {revision}, which left no leader");
            judgement.violated(violation(recipe_op, what).at_revision(revision));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn recipe_op(
        started_at: Nanos,
        completed_at: Nanos,
        until: Nanos,
        what: RecipeEvent,
    ) -> RecipeOp {
        planted::recipe_op("a", [started_at, completed_at, until], what)
    }

    fn held(started_at: Nanos, completed_at: Nanos, until: Nanos, share: Share) -> RecipeOp {
        let token = i64::try_from(completed_at).unwrap();
        recipe_op(
            started_at,
            completed_at,
            until,
            RecipeEvent::Held { share, token },
        )
    }

    /// Returns the violations in the operations on one name.
    fn wrong(recipe_ops: &[RecipeOp]) -> usize {
        let mut judgement = Judgement::new(CHECKER, PROMISE);
        holds(&mut judgement, &recipe_ops.iter().collect::<Vec<_>>());
        judgement.violations.len()
    }

    #[test]
    fn read_holds_are_shared_and_write_holds_exclusive() {
        let concurrent = |share| {
            let first = held(1, 2, 10, Share::Read);
            wrong(&[first, held(3, 5, 8, share)])
        };
        assert_eq!((concurrent(Share::Read), concurrent(Share::Alone)), (0, 1));
        let after = [held(1, 2, 5, Share::Alone), held(3, 5, 8, Share::Alone)];
        assert_eq!(wrong(&after), 0);
    }

    #[test]
    fn permits_are_checked_against_the_highest_possible_limit() {
        let two = Share::Permits(2);
        let both = |limit: RecipeOp| wrong(&[held(1, 2, 90, two), held(30, 40, 50, two), limit]);
        let limit = |started_at, completed_at| {
            recipe_op(
                started_at,
                completed_at,
                completed_at,
                RecipeEvent::Limit(5),
            )
        };
        // The limit is set before the second client's request, at an unknown time, during its wait, and after its response.
        assert_eq!(both(limit(10, 20)), 0);
        assert_eq!(both(limit(10, Nanos::MAX)), 0);
        assert_eq!(both(limit(35, 36)), 0);
        assert_eq!(both(limit(45, 46)), 1);
    }

    #[test]
    fn only_the_same_client_repeats_the_token_of_an_exclusive_hold() {
        let repeated_by = |client| {
            let first = held(1, 2, 5, Share::Alone);
            let second = RecipeOp {
                client,
                ..recipe_op(6, 7, 9, first.what.clone())
            };
            wrong(&[first, second])
        };
        assert_eq!([1, 2].map(repeated_by), [0, 1]);
    }
}
