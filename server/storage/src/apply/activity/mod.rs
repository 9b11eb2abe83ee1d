//! Observes what applied entries do to locks and job queues, for metrics and charts. Nothing here affects the replicated state.
//!
//! Every member tracks every entry, so that a new leader can time a hold that began before the failover. Only the member that
//! appended an entry as the leader counts it in the metrics, so the sum over all members counts each event once.

mod jobs;
mod locks;
#[cfg(test)]
mod tests;
mod timeline;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::log::command::Op;
use baton_proto::v1 as pb;
use baton_state_machine::{Archive, Effect, RevisionEvents, State};
use batond_base::config::MetricNames;
use batond_base::telemetry::metrics::recipes::RecipeCounts;
use parking_lot::Mutex;
use tokio::time::Instant;

use locks::Locks;
use timeline::Timelines;

/// The kind of entry that changed keys, as far as it affects the meaning of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Expiry,
    RangeDeletion,
    QueueStep,
    Other,
}

impl Cause {
    pub(super) fn of(op: Option<&Op>) -> Self {
        match op {
            Some(Op::Expire(_)) => Self::Expiry,
            Some(Op::DeleteRange(_)) => Self::RangeDeletion,
            Some(Op::QueueStep(_)) => Self::QueueStep,
            _ => Self::Other,
        }
    }
}

/// An entry that has just been applied.
pub(super) struct AppliedEntry<'a> {
    pub term: u64,
    pub cause: Cause,
    pub revisions: &'a [Arc<RevisionEvents>],
    pub effects: &'a [Effect],
    /// The state after the entry.
    pub state: &'a State,
    pub archive: &'a dyn Archive,
    pub time: Instant,
}

/// The activity of locks and job queues since this member became ready.
#[derive(Debug, Default)]
pub struct Activity {
    /// The last term in which this member was the leader.
    led_term: AtomicU64,
    /// `None` until [`start`](Self::start).
    trackers: Mutex<Option<Trackers>>,
}

#[derive(Debug)]
struct Trackers {
    names: MetricNames,
    counts: RecipeCounts,
    locks: Locks,
    timelines: Timelines,
}

impl Activity {
    /// Starts observing. Call it after the log has been replayed, because replayed entries are old.
    pub fn start(&self, names: &MetricNames) {
        *self.trackers.lock() = Some(Trackers {
            names: names.clone(),
            counts: RecipeCounts::new(names),
            locks: Locks::default(),
            timelines: Timelines::new(Instant::now()),
        });
    }

    /// Records that this member is the leader of `term`.
    pub fn lead(&self, term: u64) {
        self.led_term.store(term, Ordering::Relaxed);
    }

    pub(super) fn observe(&self, entry: &AppliedEntry<'_>) {
        if entry.revisions.is_empty() {
            return;
        }
        let mut trackers = self.trackers.lock();
        let Some(trackers) = &mut *trackers else {
            return;
        };
        let is_counted = entry.term == self.led_term.load(Ordering::Relaxed);
        let RecipeCounts { locks, queues } = &mut trackers.counts;
        // Followers create the series too: Prometheus sees no increase in a series that starts above 0.
        trackers.locks.observe(entry, |name, event| {
            let counts = locks.of(name, entry.time);
            if is_counted {
                counts.record(event);
            }
        });
        for change in jobs::changes(entry) {
            trackers.timelines.record(&change, entry.time);
            let counts = queues.of(change.queue, entry.time);
            if let Some(event) = change.event.filter(|_| is_counted) {
                counts.record(event);
            }
        }
    }

    /// Forgets what a Raft snapshot has made obsolete. Call it under the state's write lock. Returns what is left to drop.
    pub(super) fn reset(&self) -> impl Send + use<> {
        self.trackers.lock().as_mut().map(|trackers| {
            let timelines = Timelines::new(Instant::now());
            (
                std::mem::take(&mut trackers.locks),
                std::mem::replace(&mut trackers.timelines, timelines),
            )
        })
    }

    /// Returns the names that metrics may reveal, and the totals of the events that this member has counted.
    pub fn counts(&self) -> (MetricNames, RecipeCounts) {
        let trackers = self.trackers.lock();
        let copy = |it: &Trackers| (it.names.clone(), it.counts.clone());
        trackers.as_ref().map(copy).unwrap_or_default()
    }

    /// Returns the recent history of a queue. `current` has the queue's present depth and number of dead jobs and the wall time;
    /// hold the state's lock from reading them until this call returns.
    pub fn of_queue(&self, queue: &str, current: pb::QueueSample) -> pb::QueueActivity {
        let trackers = self.trackers.lock();
        let samples = |it: &Trackers| it.timelines.samples(queue, current, Instant::now());
        pb::QueueActivity {
            samples: trackers.as_ref().map(samples).unwrap_or_default(),
            step_ms: timeline::STEP_MS,
        }
    }
}
