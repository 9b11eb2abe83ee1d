//! Writes the keys with which an overfilled queue holds back its sources. The rule is in
//! `baton_recipes_core::job_queue::step::backpressure`.
//!
//! The keys are written without checks: a worker of the target may have no permission for the
//! source, and a quota must not keep a pipeline from draining.

use baton_proto::etcdserverpb::RequestOp;
use baton_recipes_core::job_queue::step::{Plan, held_back_by};
use baton_recipes_core::job_queue::{Dir, Keys};
use baton_recipes_core::txn::{delete, put};
use bytes::Bytes;

use crate::applied::Changes;
use crate::{Archive, State};

impl State {
    /// Returns the queue for which a queue withholds its jobs, if any.
    pub fn held_back_by(&self, keys: &Keys, archive: &dyn Archive) -> Option<String> {
        held_back_by(&self.queue_view(keys, archive), keys.name()).map(str::to_owned)
    }

    pub(super) fn is_over_capacity(&self, keys: &Keys, archive: &dyn Archive) -> bool {
        let capacity = self.queue_policy(keys, archive).capacity;
        capacity.is_some_and(|capacity| self.queue_len(keys) > capacity)
    }

    /// Records which `targets` the follow-ups of `source` have overfilled.
    pub(super) fn note_overfilled<'a>(
        &mut self,
        source: &Keys,
        targets: impl Iterator<Item = &'a Keys>,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let targets =
            targets.filter(|it| it.name() != source.name() && self.is_over_capacity(it, archive));
        let keys = targets.map(|target| source.key(Dir::Overfilled, target.name()));
        let ops = keys
            .filter(|key| !self.exists(key))
            .map(|key| put(&key, Bytes::new(), 0));
        self.write_ops(ops.collect(), archive, changes);
    }

    /// Deletes the keys of a target that has room again, which wakes the sources' idle workers.
    pub(super) fn relieve_sources(
        &mut self,
        target: &Keys,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let mut sources = self
            .index
            .directories()
            .queues
            .sources_of(target.name())
            .peekable();
        if sources.peek().is_none() || self.is_over_capacity(target, archive) {
            return;
        }
        let sources = sources.filter_map(|name| Keys::new(str::from_utf8(name).ok()?).ok());
        let ops = sources.map(|source| delete(&source.key(Dir::Overfilled, target.name())));
        self.write_ops(ops.collect(), archive, changes);
    }

    fn write_ops(&mut self, ops: Vec<RequestOp>, archive: &dyn Archive, changes: &mut Changes) {
        if !ops.is_empty() {
            let mut plan = Plan::default();
            plan.txn.success = ops;
            self.write_unchecked(&plan, archive, changes);
        }
    }
}
