//! The deduplication modes: successors that wait for a running job with the same key, and replacement of a waiting job.
//!
//! A successor takes over the deduplication key and waits as a delayed job that is never due. The
//! step that ends its predecessor makes it available. A predecessor can also be cancelled, or
//! finished by a plain transaction. The next step then finds the successor through [`Dir::Successor`].

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::v1::OnDuplicate;
use bytes::Bytes;

use super::{Planner, Rules, View};
use crate::job_queue::options::Predecessor;
use crate::job_queue::policy::NEVER_DUE;
use crate::job_queue::{Dir, JobMetadata, NewJob, Relations};
use crate::txn::{delete, put};

/// Delay of a successor that earlier rules have pushed, which has no key in [`Dir::Successor`].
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
        let due = || match R::HAS_PIPELINES && exists(Dir::Successor) {
            true => NEVER_DUE,
            false => self.step.now.saturating_add(RECHECK_MS).max(*due),
        };
        (exists(Dir::Body) && !exists(Dir::Dead)).then(due)
    }

    /// Makes `job` the successor of `holder`, and returns the write of its key in [`Dir::Successor`].
    /// The caller pushes the job as `id` without its deduplication key, which `holder` still has.
    pub(super) fn succeed(
        &self,
        view: &impl View,
        id: &str,
        job: &mut NewJob,
        holder: String,
    ) -> Option<RequestOp> {
        let key = self.keys.key(Dir::Successor, &holder);
        job.metadata.options.after = Some(Predecessor {
            id: holder,
            due: job.due.unwrap_or_default(),
        });
        // A job first waits in its group or for its set, and is delayed afterwards.
        if job.metadata.group.is_none() && job.metadata.relations.after.is_none() {
            let due = self.blocked_until(view, &job.metadata);
            job.due = due
                .map(|due| if R::HAS_PIPELINES { NEVER_DUE } else { due })
                .or(job.due);
        }
        R::HAS_PIPELINES.then(|| put(&key, id.to_owned().into(), 0))
    }

    /// Returns the operations that end the wait for the job `ended`, unless its step has done so.
    pub(super) fn release_successor(&self, view: &impl View, ended: &str) -> Vec<RequestOp> {
        let key = self.keys.key(Dir::Successor, ended);
        let successor = view.value(&key).unwrap_or_default();
        let successor = String::from_utf8_lossy(&successor);
        let mut ops = self.unblock(view, &successor, ended, &JobMetadata::default());
        ops.push(delete(&key));
        ops
    }

    /// Returns the operations that end the wait of `successor`, if it waits for the job `ending`.
    pub(super) fn unblock(
        &self,
        view: &impl View,
        successor: &str,
        ending: &str,
        hint: &JobMetadata,
    ) -> Vec<RequestOp> {
        let entry = view.waiting_entry(successor, hint);
        let Some(entry) = entry.filter(|key| self.keys.tail(Dir::Later, key).is_some()) else {
            return Vec::new();
        };
        let mut metadata = view.metadata(&entry).unwrap_or_default();
        match metadata.options.after.take_if(|after| after.id == ending) {
            Some(after) => self.move_entry(view, successor, &entry, &metadata, after.due),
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
        ops.extend(self.move_entry(view, id, &entry, &metadata, due));
        ops.push(delete(&keys.key(Dir::Attempt, id)));
        ops
    }

    /// Returns the operations that rewrite the entry of an unclaimed job, for the start time `due`.
    fn move_entry(
        &self,
        view: &impl View,
        id: &str,
        from: &Bytes,
        job: &JobMetadata,
        due: u64,
    ) -> Vec<RequestOp> {
        let is_delayed = due > self.step.now;
        let to = match is_delayed {
            true => self.keys.later(due, id),
            false => self.keys.key(Dir::Item, id),
        };
        let mut ops = vec![put(&to, job.encode(), 0)];
        // An entry that stays keeps its position, and its create revision.
        if to != *from {
            ops.push(delete(from));
            // A job that has waited for a set may have a successor of its own.
            let is_holder = |key: &&String| {
                !R::HAS_PIPELINES || self.holder(view, key).is_none_or(|holder| holder == id)
            };
            ops.extend(
                job.key
                    .iter()
                    .filter(is_holder)
                    .map(|key| self.hold(key, id)),
            );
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
