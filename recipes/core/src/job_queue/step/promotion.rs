//! Plans the transitions that no call asks for: jobs that are due or whose set or predecessor has
//! ended become available, isolations end, and obsolete keys are deleted.
//!
//! They follow from the state alone, and each step makes a bounded number. The leader proposes
//! empty steps for the rest, so that they do not depend on a worker.

use baton_proto::etcdserverpb::RequestOp;
use bytes::Bytes;

use super::isolation::Budget;
use super::{Planner, Rules, View, sets};
use crate::job_queue::policy::PARKED;
use crate::job_queue::{Dir, JobMetadata, Keys};
use crate::txn::{delete, put};

/// Maximum number of transitions of each kind in one step.
pub const PROMOTE_MAX: usize = 128;

/// Returns the due time and key of the first delayed jobs, without parked suspects.
pub(super) fn delayed<'a>(
    view: &'a impl View,
    keys: &'a Keys,
) -> impl Iterator<Item = (u64, &'a [u8])> {
    let first = view.delayed().take(PROMOTE_MAX);
    first.filter_map(|key| Some((keys.parse_later(key)?.0, key)))
}

impl<R: Rules> Planner<'_, R> {
    /// Returns the operations of these transitions.
    pub fn promotions(&self, view: &impl View) -> Vec<RequestOp> {
        let (step, keys, mut ops) = (self.step, &self.keys, Vec::new());
        let is_upkeep = self.is_upkeep();
        if is_upkeep || !step.claims.is_empty() {
            ops.extend(
                self.due(view)
                    .iter()
                    .flat_map(|key| self.promote_due(view, key))
                    .flatten(),
            );
        }
        ops.extend(self.release_waiting(view));
        if R::HAS_PIPELINES {
            for ended in view.ended_predecessors().take(PROMOTE_MAX) {
                ops.extend(self.release_successor(view, ended));
            }
        }
        if view.has_delivery_keys() {
            match super::len(view) {
                0 => ops.extend(clear(view, Dir::Delivery)),
                _ => ops.extend(Budget::of(view, keys, 0, step.now).into_op(keys)),
            }
        }
        if is_upkeep {
            self.upkeep(view, &mut ops);
        }
        ops
    }

    /// Adds the transitions that are too rare to look for in every step.
    fn upkeep(&self, view: &impl View, ops: &mut Vec<RequestOp>) {
        ops.extend(sets::expired(view, &self.keys, self.step.now, PROMOTE_MAX));
        ops.extend(view.lifted_holds().iter().map(delete));
        // Clients of earlier releases discard a dead job without this key.
        if view.count(Dir::Dead) == 0 {
            ops.extend(clear(view, Dir::DeadKey));
        }
        // An autoscaler starts no worker for parked suspects, which count as delayed.
        let mut parked = view.parked().take(PROMOTE_MAX).peekable();
        if parked.peek().is_some() && view.workers().is_empty() && view.available().next().is_none()
        {
            ops.extend(
                parked.flat_map(|id| self.make_available(view, id, &self.keys.later(PARKED, id))),
            );
        }
    }

    /// Returns the keys of the due jobs, or of the most urgent ones if there are too many.
    fn due(&self, view: &impl View) -> Vec<Bytes> {
        let due = delayed(view, &self.keys).take_while(|(due, _)| *due <= self.step.now);
        let due: Vec<_> = due.map(|(_, key)| Bytes::copy_from_slice(key)).collect();
        match due.len() {
            PROMOTE_MAX => view
                .due_by_priority(self.step.now)
                .take(PROMOTE_MAX)
                .collect(),
            _ => due,
        }
    }

    fn promote_due(&self, view: &impl View, from: &Bytes) -> Option<[RequestOp; 2]> {
        let ((_, id), value) = (self.keys.parse_later(from)?, view.value(from)?);
        let metadata = JobMetadata::decode(&value);
        // A suspect that could not start must not wait behind the backlog for each try.
        let is_deferred = metadata.options.crashes > 0 && metadata.options.deferrals > 0;
        let to = match self
            .blocked_until(view, &metadata)
            .or(is_deferred.then_some(PARKED))
        {
            Some(due) => self.keys.later(due, &id),
            None => self.keys.key(Dir::Item, &id),
        };
        Some([delete(from), put(&to, value, 0)])
    }

    fn make_available(&self, view: &impl View, id: &str, from: &Bytes) -> [RequestOp; 2] {
        let value = view.value(from).unwrap_or_default();
        [delete(from), put(&self.keys.key(Dir::Item, id), value, 0)]
    }
}

fn clear(view: &impl View, dir: Dir) -> impl Iterator<Item = RequestOp> {
    let first = view.keys(dir).take(PROMOTE_MAX);
    first.map(|key| delete(&Bytes::copy_from_slice(key)))
}
