//! Job queue checker: a pushed job is acknowledged once or dead-lettered after its attempts, and the jobs of a group run in
//! order.

use std::collections::{BTreeMap, BTreeSet};

use super::super::event_log;
use super::{by_name, changes, violation};
use crate::history::{History, Nanos, RecipeEvent, RecipeOp};
use crate::verdict::Judgement;
use crate::workload::recipes::{ATTEMPTS, LIBRARY_QUEUE, QueueNames, RESULTS, SHARED_QUEUE};

/// The checker's name for the `recipes` workload.
pub const CHECKER: &str = "jobs";
/// The checker's name for the `queue` workload.
pub const QUEUE_CHECKER: &str = "queue";

const PROMISE: &str = "No job is lost or acknowledged twice. The jobs of a group run in push order. A job is dead-lettered \
     when it has exhausted its attempts, and not before.";

/// The recorded lifecycle of a job.
#[derive(Debug, Default)]
struct JobHistory<'a> {
    pushed: Option<(&'a RecipeOp, Option<&'a str>)>,
    /// When a worker first claimed the job.
    taken: Option<Nanos>,
    /// Lower bound on when the job finished: the invocation of its last claim or final report.
    over: Option<Nanos>,
    acknowledged: usize,
    dead: Option<(&'a str, u32)>,
}

impl<'a> JobHistory<'a> {
    fn pushed(&self) -> Option<&'a RecipeOp> {
        self.pushed.map(|(recipe_op, _)| recipe_op)
    }
}

/// Checks the jobs of the `recipes` workload.
pub fn judge(history: &History) -> Judgement {
    judge_jobs(history, CHECKER, SHARED_QUEUE, "acknowledged")
}

/// Checks the jobs of the `queue` workload.
pub fn judge_queue(history: &History) -> Judgement {
    judge_jobs(history, QUEUE_CHECKER, LIBRARY_QUEUE, "acknowledgements")
}

/// `ack_fact` differs between the checkers, because the gates of stored plans refer to it.
fn judge_jobs(history: &History, checker: &str, names: QueueNames, ack_fact: &str) -> Judgement {
    let mut judgement = Judgement::new(checker, PROMISE);
    let witness = event_log::gather(history);
    judgement.inconclusive.extend(witness.lost.clone());
    let (mut results, mut claims) = (BTreeMap::new(), BTreeMap::new());
    let claim = format!("baton.recipes/queue/{}/claim/", names.queue);
    let session_ends: BTreeSet<i64> = changes(&witness)
        .filter(|(_, key, version)| *version == 0 && key.starts_with("baton.recipes/sessions/"))
        .map(|(revision, ..)| revision)
        .collect();
    for (revision, key, version) in changes(&witness) {
        if let Some(job) = key.strip_prefix(RESULTS) {
            results.insert(job, version);
        } else if let Some(id) = key.strip_prefix(&claim) {
            *claims.entry(id).or_insert(0) += u32::from(version == 1);
            judgement.count("claims", usize::from(version == 1));
            let is_lost = session_ends.contains(&revision);
            judgement.count("claims that ended with a lease", usize::from(is_lost));
        }
    }
    let all = by_name(history);
    let jobs = all.iter().filter_map(|(name, recipe_ops)| {
        Some((
            name.strip_prefix(names.job_prefix)?,
            job_history(recipe_ops),
        ))
    });
    let jobs: BTreeMap<&str, JobHistory<'_>> = jobs.collect();
    let drained = history
        .recipe_ops
        .iter()
        .find(|op| op.name == names.queue && op.what == RecipeEvent::Drained);
    for (job, job_history) in &jobs {
        let Some((pushed, _)) = job_history.pushed else {
            continue;
        };
        judgement.count("pushed", 1);
        judgement.count(ack_fact, job_history.acknowledged);
        let written = results.get(job).copied().unwrap_or(0);
        if job_history.acknowledged > 1 || written > 1 {
            let what = format!("pushed this job, which was acknowledged {written} times");
            judgement.violated(violation(pushed, what));
        }
        if job_history.acknowledged > 0 && written == 0 && witness.lost.is_none() {
            let what = "pushed this job, whose result was lost".to_owned();
            judgement.violated(violation(pushed, what));
        }
        if let Some((id, attempts)) = job_history.dead {
            judgement.count("dead", 1);
            let claimed = claims.get(id).copied().unwrap_or(0);
            if attempts.min(claimed) < ATTEMPTS && witness.lost.is_none() {
                let what = format!(
                    "pushed this job, which was dead-lettered after {attempts} attempts and {claimed} claims"
                );
                judgement.violated(violation(pushed, what));
            }
        }
        let is_known = pushed.told != Nanos::MAX;
        if drained.is_some() && is_known && written == 0 && job_history.dead.is_none() {
            judgement.violated(violation(
                pushed,
                "pushed this job, which was lost".to_owned(),
            ));
        }
    }
    if drained.is_none() && !jobs.is_empty() {
        let why = "jobs were left in the queue when the run ended";
        judgement.inconclusive.push(why.to_owned());
    }
    let groups = jobs
        .values()
        .filter_map(|job_history| job_history.pushed?.1);
    for group in groups.collect::<BTreeSet<&str>>() {
        let of_group = |job_history: &&JobHistory<'_>| {
            job_history.pushed.is_some_and(|(_, of)| of == Some(group))
        };
        in_order(&mut judgement, jobs.values().filter(of_group).collect());
    }
    judgement
}

fn job_history<'a>(recipe_ops: &[&'a RecipeOp]) -> JobHistory<'a> {
    let mut job_history = JobHistory::default();
    for recipe_op in recipe_ops {
        match &recipe_op.what {
            RecipeEvent::Pushed(group) => job_history.pushed = Some((recipe_op, group.as_deref())),
            RecipeEvent::Held { .. } => {
                // The job's end is not recorded if a response is lost or its last claim expires.
                job_history.over = job_history.over.max(Some(recipe_op.asked));
                job_history.taken = Some(
                    job_history
                        .taken
                        .map_or(recipe_op.told, |at| at.min(recipe_op.told)),
                );
            }
            RecipeEvent::Done | RecipeEvent::GaveUp => {
                job_history.over = job_history.over.max(Some(recipe_op.asked));
                job_history.acknowledged += usize::from(recipe_op.what == RecipeEvent::Done);
            }
            RecipeEvent::Dead { id, attempts } => job_history.dead = Some((id, *attempts)),
            _ => {}
        }
    }
    job_history
}

/// Checks that no job is claimed while one that was definitely pushed earlier is unfinished. Jobs of one batch are ordered by
/// name.
fn in_order(judgement: &mut Judgement, jobs: Vec<&JobHistory<'_>>) {
    let mut earlier = jobs.clone();
    earlier.sort_by_key(|job_history| job_history.pushed().map(|recipe_op| recipe_op.told));
    let mut later = jobs;
    later.sort_by_key(|job_history| job_history.pushed().map(|recipe_op| recipe_op.asked));
    let mut earlier = earlier.into_iter().peekable();
    let mut over = 0;
    let mut together = ((0, 0), 0);
    for job_history in later {
        let (Some(recipe_op), Some(taken)) = (job_history.pushed(), job_history.taken) else {
            continue;
        };
        let is_before =
            |other: &&JobHistory<'_>| other.pushed().is_some_and(|it| it.told < recipe_op.asked);
        while let Some(before) = earlier.next_if(is_before) {
            over = over.max(before.over.unwrap_or(0));
        }
        judgement.count("jobs of groups", 1);
        let push = (recipe_op.client, recipe_op.asked);
        if together.0 != push {
            together = (push, 0);
        }
        let over = over.max(together.1);
        together.1 = over.max(job_history.over.unwrap_or(0));
        if taken < over {
            let what =
                "pushed this job, which started before an earlier job of its group had finished";
            judgement.violated(violation(recipe_op, what.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::recipes::planted;

    fn recipe_op(name: &str, started_at: Nanos, what: RecipeEvent) -> RecipeOp {
        planted::recipe_op(name, [started_at, started_at + 1, started_at + 1], what)
    }

    fn held() -> RecipeEvent {
        let share = crate::history::Share::Alone;
        RecipeEvent::Held { share, token: 1 }
    }

    /// Returns whether the checker rejects a group's second job, pushed and claimed at these times, as too early. The first job
    /// is pushed at 1 and finishes at 20.
    fn is_early(pushed: Nanos, begun: Nanos) -> bool {
        let in_group = || RecipeEvent::Pushed(Some("g".into()));
        let recipe_ops = vec![
            recipe_op("job/a", 1, in_group()),
            recipe_op("job/b", pushed, in_group()),
            recipe_op("job/a", 10, held()),
            recipe_op("job/a", 20, RecipeEvent::Done),
            recipe_op("job/b", begun, held()),
        ];
        let found = judge(&planted::history(recipe_ops)).violations;
        found.iter().any(|it| it.what.contains("earlier"))
    }

    #[test]
    fn detects_job_started_before_its_predecessor_finished() {
        assert_eq!([15, 25].map(|begun| is_early(5, begun)), [true, false]);
    }

    #[test]
    fn predecessor_without_recorded_end_is_unfinished_until_its_last_claim() {
        let is_rejected = |begun| {
            let in_group = || RecipeEvent::Pushed(Some("g".into()));
            let recipe_ops = vec![
                recipe_op("job/a", 1, in_group()),
                recipe_op("job/b", 5, in_group()),
                recipe_op("job/a", 10, held()),
                recipe_op("job/a", 20, held()),
                recipe_op("job/b", begun, held()),
            ];
            let found = judge(&planted::history(recipe_ops)).violations;
            found.iter().any(|it| it.what.contains("earlier"))
        };
        assert_eq!([15, 25].map(is_rejected), [true, false]);
    }

    #[test]
    fn batched_jobs_are_ordered_by_name() {
        assert_eq!([15, 25].map(|begun| is_early(1, begun)), [true, false]);
    }

    #[test]
    fn job_neither_acknowledged_nor_dead_lettered_is_lost() {
        let recipe_ops = vec![
            recipe_op("job/a", 1, RecipeEvent::Pushed(None)),
            recipe_op("jobs", 9, RecipeEvent::Drained),
        ];
        let found = judge(&planted::history(recipe_ops)).violations;
        assert!(found[0].what.contains("lost"), "{found:?}");
    }
}
