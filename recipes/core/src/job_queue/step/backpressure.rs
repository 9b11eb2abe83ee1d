//! Backpressure stops new work, and never refuses finished work.
//!
//! A worker's follow-ups may exceed a queue's capacity. The *source* queue then gets a key in
//! [`Dir::Overfilled`], and delivers no jobs until the *target* is within its capacity again.
//!
//! A source does not wait for a target that in turn waits for the source, directly or through other
//! queues. Every chain of waiting queues therefore ends in queues that deliver jobs.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::RequestOp;

use super::{PROMOTE_MAX, View};
use crate::job_queue::{Dir, Keys};
use crate::txn::delete;

/// Returns the queue for which the queue `source` withholds its jobs, if any.
pub fn held_back_by<'a>(view: &'a impl View, source: &'a str) -> Option<&'a str> {
    targets(view, source).find(|target| !leads_to(view, target, source))
}

/// Returns the queues that `source` has overfilled, and that are still over their capacity.
fn targets<'a>(view: &'a impl View, source: &'a str) -> impl Iterator<Item = &'a str> {
    view.overfilled_by(source)
        .filter(|it| view.is_over_capacity(it))
}

fn leads_to<'a>(view: &'a impl View, from: &'a str, to: &str) -> bool {
    let (mut seen, mut unvisited) = (BTreeSet::from([from]), vec![from]);
    while let Some(queue) = unvisited.pop() {
        if queue == to {
            return true;
        }
        unvisited.extend(targets(view, queue).filter(|it| seen.insert(it)));
    }
    false
}

/// Returns the operations that forget the targets that have room again. A step of the target does
/// that itself, but a purge or a new policy does not.
pub(super) fn relieved(view: &impl View, keys: &Keys) -> impl Iterator<Item = RequestOp> {
    let relieved = view
        .overfilled_by(keys.name())
        .filter(|it| !view.is_over_capacity(it));
    relieved
        .take(PROMOTE_MAX)
        .map(|target| delete(&keys.key(Dir::Overfilled, target)))
}
