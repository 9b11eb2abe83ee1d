//! Fan-in: the checks of a push, the keys of a set, and the release of its waiting jobs.
//!
//! A set consists of the jobs whose ID has its [tag](Tags). A job that waits for the set is
//! released once no part is left. An empty set may have finished or may not
//! have begun, so the first part *opens* the set with a key, which the waiting job deletes.
//!
//! Finished parts leave no key, so the set's total is stored. All other counts are derived.
//! Dead parts outlast their set, so those that are older than the total do not count.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::QueuePush;
use baton_proto::v1::OnDuplicate;

use super::push::tags;
use super::{PROMOTE_MAX, Plan, Planner, Rules, View};
use crate::job_queue::{Dir, Disposition, HeldJob, JobEvent, JobMetadata, Keys, Outcome, Tags};
use crate::txn::{delete, put};

/// Time after which an open set is forgotten, because its producer has probably failed.
const OPEN_MS: u64 = 7 * 86_400_000;

/// The reason with which the waiting jobs of a broken set are dead-lettered.
const PURGED: &str = "a purge has deleted unfinished parts of the set that this job waited for";

/// The sets that a push names, by tag.
pub(super) type Named = BTreeMap<u64, Additions>;

/// The jobs that a push adds to one set.
#[derive(Default)]
pub(super) struct Additions {
    parts: u64,
    /// Number of those that replace a dead part of the set.
    replacements: u64,
    has_waiter: bool,
    /// Whether the push can be the start of a batch: it has a part, or is an empty batch.
    may_begin: bool,
}

/// Returns the state of the set with this tag. A set that earlier rules have begun has no total,
/// so its finished parts are unknown.
pub fn outcome(view: &impl View, keys: &Keys, set: u64) -> Outcome {
    let ((parts, dead), earlier) = (view.parts(set), view.earlier_parts(set));
    let parts = parts.saturating_sub(earlier);
    let total = number(view, &keys.set_total(set)).unwrap_or(0).max(parts);
    // A purged part has gone too, but has not finished.
    let before_purge = number(view, &keys.broken_set(set)).unwrap_or(u64::MAX);
    Outcome {
        total,
        finished: (total - parts).min(before_purge),
        dead: dead - earlier,
    }
}

/// Returns `None` if the key does not exist.
fn number(view: &impl View, key: &[u8]) -> Option<u64> {
    let value = view.value(key)?;
    Some(String::from_utf8_lossy(&value).parse().unwrap_or(0))
}

/// Checks a job whose deduplication key belongs to the job `holder`, which may stand in for it.
pub(super) fn check_duplicate(
    job: &QueuePush,
    holder: &str,
    mode: OnDuplicate,
) -> Result<(), String> {
    let [own, other] = [tags(job), Tags::of(holder)].map(|it| (it.part_of, it.after));
    if own == other || own == (0, 0) && mode == OnDuplicate::Skip {
        return Ok(());
    }
    Err(format!(
        "deduplication key {:?} belongs to job {holder}, which has another part_of or after: \
         name the same set, or use another key",
        job.key
    ))
}

/// Returns the operations that forget up to `limit` sets that have been open for too long.
pub(super) fn expired(view: &impl View, keys: &Keys, now: u64, limit: usize) -> Vec<RequestOp> {
    let dir = keys.path(Dir::OpenSet, "");
    let oldest = view.oldest(dir.trim_end_matches('/').as_bytes(), limit);
    let expired = oldest
        .iter()
        .take_while(|key| now.saturating_sub(number(view, key).unwrap_or(0)) >= OPEN_MS);
    expired.map(delete).collect()
}

impl<R: Rules> Planner<'_, R> {
    /// Whether a set has parts that no released job has waited for.
    fn has_begun(&self, view: &impl View, set: u64) -> bool {
        view.parts(set).0 > 0 || view.find(&self.keys.open_set(set)).is_some()
    }

    /// Whether the job `holder`, which has the deduplication key of `job`, was released before the
    /// latest parts of their set. It then cannot stand in for `job`.
    pub(super) fn would_miss_parts(
        &self,
        view: &impl View,
        job: &QueuePush,
        holder: &str,
        named: &Named,
    ) -> bool {
        let set = tags(job).after;
        // Dead parts can be left over from the release. A later part would have opened the set.
        let has_later_parts = || {
            let (parts, dead) = view.parts(set);
            let seen = if R::HAS_OUTCOMES { dead } else { 0 };
            parts > seen || view.find(&self.keys.open_set(set)).is_some()
        };
        R::HAS_PIPELINES
            && set != 0
            && view.find(&self.keys.waiting(holder)).is_none()
            && (named.contains_key(&set) || has_later_parts())
    }

    /// Adds the set of a new job to `named`. Fails if a waiting job could start too early.
    pub(super) fn name_set(
        &self,
        view: &impl View,
        job: &QueuePush,
        replaces_dead_part: bool,
        named: &mut Named,
    ) -> Result<(), String> {
        let Tags { part_of, after, .. } = tags(job);
        if part_of != 0 {
            let set = named.entry(part_of).or_default();
            if set.has_waiter {
                return Err(format!(
                    "a part of set {:?} follows the job that waits for the set: push that job last",
                    job.part_of
                ));
            }
            set.parts += 1;
            set.replacements += u64::from(replaces_dead_part);
            set.may_begin = true;
        }
        if after == 0 {
            return Ok(());
        }
        let is_named = named.contains_key(&after);
        let set = named.entry(after).or_default();
        set.has_waiter = true;
        set.may_begin |= job.allows_empty_set && !self.step.is_admitted;
        if !is_named && !self.has_begun(view, after) && !(R::HAS_PIPELINES && job.allows_empty_set)
        {
            return Err(format!(
                "after is {:?}, but queue {:?} has no such set: push its parts first, with \
                 part_of, or push the parts and this job as one batch, which may be empty",
                job.after, self.step.queue
            ));
        }
        Ok(())
    }

    /// Adds the operations that open, close and count the sets of a push.
    pub(super) fn update_sets(&self, view: &impl View, named: Named, plan: &mut Plan) {
        let (keys, ops) = (&self.keys, &mut plan.txn.success);
        for (set, added) in named {
            let key = keys.open_set(set);
            let (is_open, is_awaited) = (view.find(&key).is_some(), view.is_awaited(set));
            match (added.has_waiter || is_awaited, is_open) {
                (true, true) => ops.push(delete(&key)),
                (false, false) => ops.push(put(&key, self.step.now.to_string().into(), 0)),
                _ => {}
            }
            if !R::HAS_OUTCOMES {
                continue;
            }
            let (total, (parts, dead)) = (keys.set_total(set), view.parts(set));
            let has_ended = !is_open && !is_awaited && parts == dead && !self.has_staged(view, set);
            let mut stored = number(view, &total);
            // The keys of an earlier set with this name may not have been deleted yet.
            if has_ended {
                ops.push(delete(&keys.broken_set(set)));
                if stored.take().is_some() {
                    ops.push(delete(&total));
                    plan.breaks.push(ops.len());
                }
            }
            // The index does not show the parts that die in the step of a follow-up.
            let may_have_dead = dead > 0 || self.origin.is_some() && parts > 0;
            let count = match stored {
                Some(stored) => stored.saturating_add(added.parts - added.replacements),
                None if has_ended && added.may_begin => added.parts,
                // A new total would disown the set's dead parts.
                None if may_have_dead => continue,
                None => parts + added.parts,
            };
            ops.push(put(&total, count.to_string().into(), 0));
        }
    }

    /// Whether an earlier follow-up of this step has added to the set, which no index shows yet.
    fn has_staged(&self, view: &impl View, set: u64) -> bool {
        let total = view.find(&self.keys.set_total(set));
        total.is_some_and(|it| it.mod_revision > view.revision())
    }

    /// Returns the operations that release the jobs whose set has finished.
    pub(super) fn release_waiting(&self, view: &impl View) -> Vec<RequestOp> {
        let (keys, mut ops) = (&self.keys, Vec::new());
        let by_deaths = view.unblocked_by_deaths().take_while(|_| R::HAS_OUTCOMES);
        for id in view.unblocked().chain(by_deaths).take(PROMOTE_MAX) {
            let (entry, set) = (keys.waiting(id), Tags::of(id).after);
            let mut value = view.value(&entry).unwrap_or_default();
            if R::HAS_OUTCOMES {
                if view.find(&keys.broken_set(set)).is_some() {
                    continue;
                }
                let mut metadata = JobMetadata::decode(&value);
                metadata.relations.outcome = Some(outcome(view, keys, set));
                value = metadata.encode();
            }
            ops.extend([
                delete(&entry),
                put(&keys.key(Dir::Item, id), value, 0),
                delete(&keys.open_set(set)),
            ]);
        }
        ops
    }

    /// Dead-letters the jobs whose set has lost parts, and deletes the keys of the sets that have ended.
    pub(super) fn end_sets(&self, view: &impl View, plan: &mut Plan) {
        let keys = &self.keys;
        for id in view.stranded().take(PROMOTE_MAX) {
            let (entry, set) = (keys.waiting(id), Tags::of(id).after);
            let mut metadata = view.metadata(&entry).unwrap_or_default();
            metadata.relations.outcome = Some(outcome(view, keys, set));
            let dead = Disposition::Dead(metadata.failed(0, PURGED).died_at(self.step.now));
            let job = HeldJob::new(id.to_owned(), view.revision() + 1, None, metadata, None);
            self.dispose(view, job, dead, vec![delete(&entry)], plan);
            plan.txn.success.push(delete(&keys.open_set(set)));
            plan.events.push(JobEvent::DeadLettered);
        }
        for set in view.ended_sets().take(PROMOTE_MAX) {
            let ended = [keys.set_total(set), keys.broken_set(set)];
            plan.txn.success.extend(ended.iter().map(delete));
        }
    }
}
