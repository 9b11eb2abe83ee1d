//! The deduplication modes: successors that wait for a running job with the same key, and replacement of a waiting job.
//!
//! A successor takes over the deduplication key and waits as a delayed job. The step that ends its predecessor makes it available.
//! A predecessor can also be cancelled, or finished by a plain transaction, so the successor is due after [`RECHECK_MS`] in any case.
//! A step that then finds the predecessor alive delays the successor again.

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::v1::OnDuplicate;
use bytes::Bytes;

use super::{Planner, Rules, View};
use crate::job_queue::options::Predecessor;
use crate::job_queue::{Dir, HeldJob, JobMetadata, NewJob, Relations};
use crate::txn::{delete, put};

/// Delay of a successor whose predecessor has not ended.
const RECHECK_MS: u64 = 10_000;

/// Maximum number of delayed jobs with a deduplication key that a push creates in one revision. It bounds the search for one by
/// create revision, on which clients and earlier rules rely.
pub(super) const DELAYED_PER_REVISION: usize = 256;

impl<R: Rules> Planner<'_, R> {
    /// Returns the id of the job that has a deduplication key.
    pub(super) fn holder(&self, view: &impl View, key: &str) -> Option<String> {
        let id = view.value(&self.keys.key(Dir::Dedup, key))?;
        Some(String::from_utf8_lossy(&id).into_owned())
    }

    /// Whether a push in this mode adds a successor to `holder`.
    pub(super) fn needs_successor(
        &self,
        view: &impl View,
        holder: &str,
        mode: OnDuplicate,
    ) -> bool {
        let exists = |dir| view.find(&self.keys.key(dir, holder)).is_some();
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
    pub(super) fn succeed(&self, view: &impl View, job: &mut NewJob, holder: String) {
        job.metadata.options.after = Some(Predecessor {
            id: holder,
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
        successor: &str,
        ending: &HeldJob,
    ) -> Vec<RequestOp> {
        let entry = view.waiting_entry(successor, &ending.metadata);
        let Some(entry) = entry.filter(|key| self.keys.tail(Dir::Later, key).is_some()) else {
            return Vec::new();
        };
        let mut metadata = view.metadata(&entry).unwrap_or_default();
        match metadata
            .options
            .after
            .take_if(|after| after.id == ending.id)
        {
            Some(after) => self.move_entry(successor, &entry, &metadata, after.due),
            None => Vec::new(),
        }
    }

    /// Returns the operations that give the unclaimed job `id` the content of `job`, and reset its attempts.
    pub(super) fn replace(&self, view: &impl View, id: &str, job: NewJob) -> Vec<RequestOp> {
        let keys = &self.keys;
        let mut ops = vec![put(&keys.key(Dir::Body, id), job.payload, 0)];
        let Some((entry, old)) = self.entry(view, id, &job.metadata) else {
            return ops;
        };
        if let Some(predecessor) = &old.options.after {
            ops.extend(R::supersede(self, view, &predecessor.id));
        }
        let mut metadata = JobMetadata {
            group: old.group,
            relations: Relations {
                replaces: R::HAS_RELATIONS && old.options.after.is_some(),
                is_superseded: false,
                ..old.relations
            },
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

    /// Returns the key and the metadata of the entry of a job that is neither plain nor dead.
    pub fn entry(
        &self,
        view: &impl View,
        id: &str,
        hint: &JobMetadata,
    ) -> Option<(Bytes, JobMetadata)> {
        let read = |key: Bytes| view.metadata(&key).map(|metadata| (key, metadata));
        read(self.keys.key(Dir::Item, id)).or_else(|| read(view.waiting_entry(id, hint)?))
    }
}
