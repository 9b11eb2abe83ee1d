//! Fan-in: the checks of a push, and the key of an open set.
//!
//! A set consists of the jobs whose ID has its [tag](Tags). A job that waits for the set is
//! [promoted](super::promotion) once no part is left. An empty set may have finished or may not
//! have begun, so the first part *opens* the set with a key, which the waiting job deletes.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::QueuePush;
use baton_proto::v1::OnDuplicate;

use super::push::tags;
use super::{Planner, Rules, View};
use crate::job_queue::{Dir, Keys, Tags};
use crate::txn::{delete, put};

/// Time after which an open set is forgotten, because its producer has probably failed.
const OPEN_MS: u64 = 7 * 86_400_000;

/// The sets that a push names, and whether it adds a job that waits for each.
pub(super) type Named = BTreeMap<u64, bool>;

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
    let opened = |key: &[u8]| str::from_utf8(&view.value(key)?).ok()?.parse().ok();
    let dir = keys.path(Dir::OpenSet, "");
    let oldest = view.oldest(dir.trim_end_matches('/').as_bytes(), limit);
    let expired = oldest
        .iter()
        .take_while(|key| now.saturating_sub(opened(key).unwrap_or(0)) >= OPEN_MS);
    expired.map(delete).collect()
}

impl<R: Rules> Planner<'_, R> {
    /// Whether a set has parts that no released job has waited for.
    fn has_begun(&self, view: &impl View, set: u64) -> bool {
        view.has_parts(set) || view.find(&self.keys.open_set(set)).is_some()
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
        R::HAS_PIPELINES
            && set != 0
            && view.find(&self.keys.waiting(holder)).is_none()
            && (named.contains_key(&set) || self.has_begun(view, set))
    }

    /// Adds the set of a new job to `named`. Fails if a waiting job could start too early.
    pub(super) fn name_set(
        &self,
        view: &impl View,
        job: &QueuePush,
        named: &mut Named,
    ) -> Result<(), String> {
        let Tags { part_of, after, .. } = tags(job);
        if part_of != 0 && *named.entry(part_of).or_default() {
            return Err(format!(
                "a part of set {:?} follows the job that waits for the set: push that job last",
                job.part_of
            ));
        }
        if after != 0
            && named.insert(after, true).is_none()
            && !self.has_begun(view, after)
            && !(R::HAS_PIPELINES && job.allows_empty_set)
        {
            return Err(format!(
                "after is {:?}, but queue {:?} has no such set: push its parts first, with \
                 part_of, or push the parts and this job as one batch, which may be empty",
                job.after, self.step.queue
            ));
        }
        Ok(())
    }

    /// Returns the operations that open and close the sets of a push.
    pub(super) fn open_sets(
        &self,
        view: &impl View,
        named: Named,
    ) -> impl Iterator<Item = RequestOp> {
        named.into_iter().filter_map(|(set, has_new_waiter)| {
            let key = self.keys.open_set(set);
            match (has_new_waiter || view.is_awaited(set), view.find(&key)) {
                (true, Some(_)) => Some(delete(&key)),
                (false, None) => Some(put(&key, self.step.now.to_string().into(), 0)),
                _ => None,
            }
        })
    }
}
