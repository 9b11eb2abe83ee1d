//! Supersession: an older payload of a deduplication key never runs after a newer one by itself.
//!
//! A live job is superseded for as long as its successor replaces it, so cancelling the successor
//! restores the job. A dead job has given up its key, and a later push finds it through
//! [`Dir::DeadKey`].

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::mvccpb::KeyValue;

use super::{Plan, Planner, Rules, View};
use crate::job_queue::dead_letter::{deletion, supersede_dead};
use crate::job_queue::{Dir, Disposition, HeldJob, JobMetadata, Tags};
use crate::txn::{delete, put};

impl<R: Rules> Planner<'_, R> {
    /// Whether a live job must not run again.
    pub(super) fn is_superseded(&self, view: &impl View, job: &HeldJob) -> bool {
        let key = job.metadata.key.as_ref().filter(|_| R::HAS_RELATIONS);
        let successor = key
            .and_then(|key| self.holder(view, key))
            .filter(|id| *id != job.id);
        let Some((_, successor)) = successor.and_then(|id| self.entry(view, &id, &job.metadata))
        else {
            return false;
        };
        successor.relations.replaces || job.metadata.options.superseded_at.is_some()
    }

    /// Adds the operations that delete a superseded job, and unblock its successor.
    pub(super) fn delete_superseded(&self, view: &impl View, job: HeldJob, plan: &mut Plan) {
        self.dispose(view, job, Disposition::Ack, Vec::new(), plan);
    }

    /// Returns the operations that end the delay of a job that has just been superseded. The next
    /// claim then deletes the job, so that its successor does not wait for a backoff.
    pub fn supersede(&self, view: &impl View, id: &str) -> Vec<RequestOp> {
        match self.entry(view, id, &JobMetadata::default()) {
            Some((entry, metadata)) if self.keys.tail(Dir::Later, &entry).is_some() => {
                vec![
                    delete(&entry),
                    put(&self.keys.key(Dir::Item, id), metadata.encode(), 0),
                ]
            }
            _ => Vec::new(),
        }
    }

    /// Marks a dying job that has a successor. Otherwise returns the write of its [`Dir::DeadKey`].
    pub(super) fn note_death(
        &self,
        view: &impl View,
        id: &str,
        job: &mut JobMetadata,
    ) -> Option<RequestOp> {
        let key = job.key.as_ref().filter(|_| R::HAS_RELATIONS)?;
        job.relations.is_superseded |= self.holder(view, key).is_some_and(|holder| holder != id);
        (!job.is_superseded())
            .then(|| put(&self.keys.key(Dir::DeadKey, key), id.to_owned().into(), 0))
    }

    /// Returns the operations on the dead job with `key`, when the job `id` gets a new payload,
    /// and whether `id` takes the place of a part that its set's total counts.
    pub(super) fn supersede_dead(
        &self,
        view: &impl View,
        key: &str,
        id: &str,
        replaces: bool,
    ) -> (Vec<RequestOp>, bool) {
        let marker = self.keys.key(Dir::DeadKey, key);
        let Some(dead) = view.value(&marker) else {
            return (Vec::new(), false);
        };
        let (dead, mut ops) = (String::from_utf8_lossy(&dead), vec![delete(&marker)]);
        let stands_in = match Tags::of(&*dead).part_of {
            0 => replaces,
            // The set then waits for the new part. Another set would finish without its part.
            set => set == Tags::of(id).part_of,
        };
        let entry = view.pair(self.keys.key(Dir::Dead, &dead));
        let is_deleted = stands_in && entry.is_some();
        match is_deleted {
            true => ops.extend(deletion(&self.keys, &dead)),
            false => ops.extend(entry.as_ref().map(supersede_dead)),
        }
        let is_counted = |entry: KeyValue| {
            let total = view.find(&self.keys.set_total(Tags::of(&*dead).part_of));
            total.is_some_and(|it| it.create_revision <= entry.create_revision)
        };
        (ops, is_deleted && entry.is_some_and(is_counted))
    }
}
