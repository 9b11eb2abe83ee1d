//! Finds job effects that were applied twice or never.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::{duration, plural};
use chaos_tests::verdict::{Judgement, Violation};

use super::checker::{LOST, REPEATED};
use super::effect::Effect;
use crate::events::Phase;
use crate::history::{History, Hold, JobState, Nanos, SECOND};

/// An exit this soon after an acknowledgement can have ended work that the handler left running.
const BACKGROUND_WORK: Nanos = 5 * SECOND;

pub fn repeated(history: &History, effects: &[Effect<'_>]) -> Judgement {
    let mut judgement = REPEATED.judgement();
    judgement.count(
        "deduplicated writes",
        effects
            .iter()
            .filter(|it| it.phase() == Phase::Skipped)
            .count(),
    );
    let (mut firsts, mut reported) = (BTreeMap::new(), BTreeSet::new());
    for effect in effects.iter().filter(|it| it.phase() == Phase::Done) {
        judgement.count("writes", 1);
        let first = *firsts
            .entry((effect.hold.job, effect.name))
            .or_insert(effect);
        if first.hold.token != effect.hold.token && reported.insert(effect.hold.job) {
            let what = format!(
                "{} wrote to `{}` twice: on {} with token {}, and {} later on {} with token {}",
                history.describe(effect.hold),
                effect.name.escape_debug(),
                first.hold.holder(),
                first.hold.token,
                duration(effect.line.at - first.line.at),
                effect.hold.holder(),
                effect.hold.token,
            );
            judgement.violated(Violation::new(what).at(effect.line.at));
        }
    }
    judgement
}

pub fn lost(history: &History, effects: &[Effect<'_>]) -> Judgement {
    let mut judgement = LOST.judgement();
    // A skip on the first attempt means that the job needs no write. On a later one, it claims that an earlier attempt wrote.
    let is_first_attempt = |hold: &Hold| {
        hold.job
            .is_some_and(|job| history.holds[history.jobs[job].claims[0]].token == hold.token)
    };
    let accounted = effects
        .iter()
        .filter(|it| it.phase() != Phase::Skipped || is_first_attempt(it.hold));
    let accounted: BTreeSet<usize> = accounted.filter_map(|it| it.hold.job).collect();
    let queues_with = |test: &dyn Fn(&Effect<'_>) -> bool| -> BTreeSet<usize> {
        effects
            .iter()
            .filter(|it| test(it))
            .map(|it| it.hold.resource)
            .collect()
    };
    let reporting = queues_with(&|_| true);
    let without_begin = queues_with(&|it| it.began.is_none());
    let skipping = queues_with(&|it| it.phase() == Phase::Skipped && is_first_attempt(it.hold));
    let skipped: BTreeSet<usize> = effects
        .iter()
        .filter(|it| it.phase() == Phase::Skipped)
        .filter_map(|it| it.hold.job)
        .collect();

    // The queues in which jobs have no effect even without a fault.
    let mut optional = BTreeSet::new();
    let mut suspects = Vec::new();
    for (index, job) in history.jobs.iter().enumerate() {
        let claims: Vec<&Hold> = job.claims.iter().map(|it| &history.holds[*it]).collect();
        let (JobState::Removed(at), Some((last, earlier))) = (job.state, claims.split_last())
        else {
            continue;
        };
        // A superseded job is deleted after a failure too, which looks like an acknowledgement.
        if last.until != Some(at) || job.has_successor || !reporting.contains(&job.resource) {
            continue;
        }
        judgement.count("acknowledged jobs", 1);
        if accounted.contains(&index)
            || skipping.contains(&job.resource) && skipped.contains(&index)
        {
            continue;
        }
        judgement.count("jobs without an effect", 1);
        if !claims.iter().any(|it| it.is_disturbed) && !has_exited(history, last, at) {
            optional.insert(job.resource);
        } else if !without_begin.contains(&job.resource)
            || earlier.iter().all(|it| was_asleep(history, it))
        {
            // Otherwise an earlier worker may have died between its write and its only line.
            let attempts = plural(claims.len(), "attempt");
            let what = format!(
                "{} acknowledged {} after {attempts}, but its effect was never applied",
                last.holder(),
                history.describe(last)
            );
            suspects.push((job.resource, Violation::new(what).at(at)));
        }
    }
    suspects.retain(|(queue, _)| !optional.contains(queue));
    judgement
        .violations
        .extend(suspects.into_iter().map(|(_, violation)| violation));
    judgement
}

fn has_exited(history: &History, claim: &Hold, acknowledged: Nanos) -> bool {
    let exits = history.exits[history.exits.partition_point(|it| it.at < claim.from)..].iter();
    exits
        .take_while(|it| it.at < acknowledged + BACKGROUND_WORK)
        .any(|it| Some(it.replica) == claim.replica && it.code != 0)
}

fn was_asleep(history: &History, claim: &Hold) -> bool {
    let faults = history.faults[history.faults.partition_point(|it| it.from < claim.from)..].iter();
    faults
        .take_while(|it| Some(it.from) < claim.until)
        .find(|it| it.replica == claim.replica)
        .is_some_and(|it| it.was_asleep)
}
