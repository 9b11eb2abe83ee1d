//! Finds writes that a fence would have rejected.
//!
//! A write under an expired hold is legal until a successor has written to the same resource, because only then does the
//! database know the newer token.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::duration;
use chaos_tests::verdict::{Judgement, Violation};

use super::checker::{OVERLAP, STALE};
use super::effect::{self, Effect};
use crate::events::Phase;
use crate::fault_kind::FaultKind;
use crate::history::{Fault, History, Kind, Nanos, SECOND, names};

/// Maximum running time between a write and its report.
const REPORT_DELAY: Nanos = 2 * SECOND;

pub fn check(history: &History, effects: &[Effect<'_>]) -> Vec<Judgement> {
    let (mut stale, mut overlap) = (STALE.judgement(), OVERLAP.judgement());
    stale.count(
        "rejected writes",
        effects
            .iter()
            .filter(|it| it.phase() == Phase::Skipped)
            .count(),
    );
    // For each lock and written resource, the writes that raised the highest token.
    let mut fences = BTreeMap::<_, Vec<&Effect<'_>>>::new();
    let mut reported = BTreeSet::new();
    for effect in effects
        .iter()
        .filter(|it| it.phase() == Phase::Done && !it.hold.is_shared)
    {
        let (hold, at) = (effect.hold, effect.line.at);
        stale.count("writes", 1);
        if hold
            .until
            .is_some_and(|until| until < earliest_commit(history, effect).max(effect.not_before))
        {
            stale.count("writes after their hold", 1);
        }
        overlap.count("intervals", usize::from(effect.began.is_some()));
        let resource = &history.resources[hold.resource];
        // Keys without contention may be the waiters of one lock.
        let directory = (!resource.is_understood()).then(|| history.group_of(resource));
        let lock = (directory.is_none().then_some(hold.resource), directory);
        let fence = fences.entry((lock, effect.name)).or_default();
        if fence.last().is_none_or(|last| last.hold.token < hold.token) {
            fence.push(effect);
        }
        let Some(newer) = fence.get(fence.partition_point(|it| it.hold.token <= hold.token)) else {
            continue;
        };
        if earliest_commit(history, effect).max(effect.previous) < newer.line.at {
            // With `begin` lines, other pauses land before the write and decide the question, unless this was one.
            let is_at_write = |it: &Fault| {
                it.unwritten_since.is_some()
                    && it.replica == hold.replica
                    && (newer.line.at..at).contains(&it.until)
            };
            if effect.began.is_none() || history.faults.iter().any(is_at_write) {
                stale.count("writes of unknown order", 1);
            }
        } else if reported.insert((hold.resource, hold.token)) {
            let (judgement, verb) = match effect.began {
                Some(began) if began < newer.line.at => (&mut overlap, "was still writing"),
                _ => (&mut stale, "wrote"),
            };
            let what = format!(
                "{} {verb} to `{}` with token {}, {} after {} acquired token {} of {}, and {} after the newer holder had written",
                hold.holder(),
                effect.name.escape_debug(),
                hold.token,
                duration(at.saturating_sub(newer.hold.from)),
                newer.hold.holder(),
                newer.hold.token,
                history.describe(newer.hold),
                duration(at - newer.line.at),
            );
            if newer.hold.resource == hold.resource {
                judgement.violated(Violation::new(what).at(at));
            } else if judgement.inconclusive.is_empty() {
                judgement.inconclusive.push(format!("{what}. If the keys of that directory form one lock, the write was stale. Otherwise, name each effect after its row"));
            }
        }
    }
    if effects.iter().any(|it| it.began.is_some()) {
        vec![stale, overlap]
    } else {
        vec![stale]
    }
}

/// Returns the earliest time at which a write can have been committed, judging by its outcome's line.
fn earliest_commit(history: &History, effect: &Effect<'_>) -> Nanos {
    // The effect may be a write to Baton, whose response any fault can delay.
    let began = effect.previous.max(effect.hold.from);
    if effect.hold.last_key_write > began {
        return 0;
    }
    let mut earliest = effect.line.after.saturating_sub(REPORT_DELAY);
    let faults = &history.faults[..history
        .faults
        .partition_point(|it| it.from < effect.line.at)];
    for pause in faults
        .iter()
        .rev()
        .filter(|it| it.kind == FaultKind::Pause && it.replica == effect.hold.replica)
    {
        if pause.until < earliest {
            break;
        }
        let is_unwritten =
            pause.was_asleep || pause.unwritten_since.is_some_and(|since| since < began);
        if is_unwritten && pause.until < effect.line.at {
            return pause.until;
        }
        earliest = earliest.saturating_sub(pause.until - pause.from);
    }
    earliest
}

/// Names an effect that was written under several locks. That is a bug, unless the name stands for several rows.
pub fn under_different_locks(history: &History) -> Option<String> {
    let mut locks = BTreeMap::<&str, BTreeMap<_, _>>::new();
    for effect in effect::collect(history, false).0 {
        let resource = &history.resources[effect.hold.resource];
        if effect.phase() == Phase::Done && !effect.hold.is_shared && resource.kind != Kind::Queue {
            // The shards of a group divide the data by design.
            let is_divided = resource.kind == Kind::Shard;
            let lock = if is_divided {
                history.group_of(resource)
            } else {
                (resource.kind, resource.name.clone())
            };
            locks.entry(effect.name).or_default().insert(lock, resource);
        }
    }
    locks.retain(|_, locks| locks.len() > 1);
    let effects = names(locks.iter().map(|(name, locks)| {
        format!(
            "`{}` (under {})",
            name.escape_debug(),
            names(locks.values())
        )
    }));
    (!locks.is_empty()).then(|| format!("Written under different locks, which do not exclude each other: {effects}. Use one lock, or name each effect after its row."))
}
