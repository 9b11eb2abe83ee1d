//! The deduplication modes: successors that wait for a running job with the same key, and replacement of a waiting job.
//!
//! A successor takes over the deduplication key and waits as a delayed job. The step that ends its predecessor makes it available.
//! A predecessor can also be cancelled, or finished by a plain transaction, so the successor is due after [`RECHECK_MS`] in any case.
//! A claim that then finds the predecessor alive delays the successor again.

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::v1::OnDuplicate;
use bytes::Bytes;

use super::{Planner, View};
use crate::job_queue::options::Predecessor;
use crate::job_queue::{Dir, JobMetadata, NewJob, id};
use crate::txn::{delete, put};

/// Delay of a successor whose predecessor has not ended.
const RECHECK_MS: u64 = 10_000;

/// Maximum number of delayed jobs with a deduplication key that a push creates in one revision. It bounds the search for one.
pub(super) const DELAYED_PER_REVISION: usize = 256;

/// Maximum number of entries that one search examines. Only pushes without `has_job_options` and unkeyed jobs exceed the above.
const SEARCHED_MAX: usize = 16 * DELAYED_PER_REVISION;

/// The job that has a deduplication key.
pub(super) struct Holder {
    pub id: String,
    /// Mod revision of the key.
    revision: i64,
}

impl Planner<'_> {
    pub(super) fn holder(&self, view: &impl View, key: &str) -> Option<Holder> {
        let pair = view.pair(self.keys.key(Dir::Dedup, key))?;
        Some(Holder {
            id: String::from_utf8_lossy(&pair.value).into_owned(),
            revision: pair.mod_revision,
        })
    }

    /// Whether a push in this mode adds a successor to `holder`.
    pub(super) fn needs_successor(
        &self,
        view: &impl View,
        holder: &Holder,
        mode: OnDuplicate,
    ) -> bool {
        let exists = |dir| view.find(&self.keys.key(dir, &holder.id)).is_some();
        match mode {
            OnDuplicate::Skip => false,
            // An abandoned job may be dead-lettered without running again.
            OnDuplicate::RunAfter => exists(Dir::Claim) || exists(Dir::Attempt),
            OnDuplicate::Replace => exists(Dir::Claim),
        }
    }

    /// Returns the operation that gives a deduplication key to the job `id`, or renews the key's mod revision.
    pub(super) fn hold(&self, key: &str, id: &str) -> RequestOp {
        put(&self.keys.key(Dir::Dedup, key), id.to_owned().into(), 0)
    }

    /// Returns the time until which a job must be delayed because its predecessor has not ended.
    pub(super) fn blocked_until(&self, view: &impl View, metadata: &JobMetadata) -> Option<u64> {
        let Predecessor { id, due } = metadata.options.after.as_ref()?;
        let exists = |dir| view.find(&self.keys.key(dir, id)).is_some();
        (exists(Dir::Body) && !exists(Dir::Dead))
            .then(|| self.step.now.saturating_add(RECHECK_MS).max(*due))
    }

    /// Makes `job` the successor of `holder`. The caller pushes it without its key, which `holder` still has.
    pub(super) fn succeed(&self, view: &impl View, job: &mut NewJob, holder: Holder) {
        job.metadata.options.after = Some(Predecessor {
            id: holder.id,
            due: job.due.unwrap_or_default(),
        });
        // A job joins its group first, and is delayed when it reaches the head.
        if job.metadata.group.is_none() {
            job.due = self.blocked_until(view, &job.metadata).or(job.due);
        }
    }

    /// Returns the operations that end the wait of `successor`, if it waits for the job `ending`.
    pub(super) fn unblock(
        &self,
        view: &impl View,
        successor: &Holder,
        ending: &str,
    ) -> Vec<RequestOp> {
        let Some(entry) = self.delayed_entry(view, successor) else {
            return Vec::new();
        };
        let mut metadata = view.metadata(&entry).unwrap_or_default();
        match metadata.options.after.take_if(|after| after.id == ending) {
            Some(after) => self.move_entry(&successor.id, &entry, &metadata, after.due),
            None => Vec::new(),
        }
    }

    /// Returns the operations that give the unclaimed `holder` the content of `job`, and reset its attempts.
    pub(super) fn replace(&self, view: &impl View, holder: &Holder, job: NewJob) -> Vec<RequestOp> {
        let (keys, id) = (&self.keys, holder.id.as_str());
        let mut ops = vec![put(&keys.key(Dir::Body, id), job.payload, 0)];
        let existing = |key: Bytes| view.find(&key).map(|_| key);
        let group = job.metadata.group.as_ref();
        let entry = existing(keys.key(Dir::Item, id))
            .or_else(|| self.delayed_entry(view, holder))
            .or_else(|| existing(keys.member(group?, id)));
        let Some(entry) = entry else {
            return ops;
        };
        let old = view.metadata(&entry).unwrap_or_default();
        let mut metadata = JobMetadata {
            group: old.group,
            ..job.metadata
        };
        if keys.tail(Dir::Group, &entry).is_some() {
            metadata.options.after = old.options.after;
            ops.push(put(&entry, metadata.encode(), 0));
            return ops;
        }
        let due = job.due.unwrap_or_default();
        metadata.options.after = old.options.after.map(|it| Predecessor { due, ..it });
        let due = self.blocked_until(view, &metadata).unwrap_or(due);
        ops.extend(self.move_entry(id, &entry, &metadata, due));
        ops.push(delete(&keys.key(Dir::Attempt, id)));
        ops
    }

    /// Returns the operations that rewrite the entry of an unclaimed job that has its deduplication key, for the start time `due`.
    fn move_entry(&self, id: &str, from: &Bytes, job: &JobMetadata, due: u64) -> Vec<RequestOp> {
        let is_delayed = due > self.step.now;
        let to = match is_delayed {
            true => self.keys.later(due, id),
            false => self.keys.key(Dir::Item, id),
        };
        let mut ops = vec![put(&to, job.encode(), 0)];
        // An entry that stays keeps its position, and its create revision.
        if to != *from {
            ops.push(delete(from));
            ops.extend(job.key.iter().map(|key| self.hold(key, id)));
        }
        ops
    }

    fn delayed_entry(&self, view: &impl View, holder: &Holder) -> Option<Bytes> {
        let suffix = format!("-{}", id::to_segment(&holder.id));
        let mut entries = view.delayed_at(holder.revision).take(SEARCHED_MAX);
        entries.find(|key| key.ends_with(suffix.as_bytes()))
    }
}
