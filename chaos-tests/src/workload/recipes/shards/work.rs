//! Work on one shard. It counts as going on until the last moment that the protocol allows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use baton_proto::v1 as pb;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::super::sessions::client::Session;
use crate::history::{Record, Recorder, ShardEvent, ShardWork};

/// A worker's view of one ownership.
#[derive(Clone, Copy)]
pub struct Ownership {
    /// Once it has passed, it never moves again.
    pub deadline: Instant,
    pub release_requested: bool,
    pub is_revoked: bool,
}

/// An ownership and the deadline of its session.
#[derive(Clone)]
struct Entitlement {
    ownership: watch::Receiver<Ownership>,
    session: watch::Receiver<Instant>,
}

impl Entitlement {
    fn deadline(&self) -> Instant {
        self.ownership.borrow().deadline.min(*self.session.borrow())
    }
}

/// A shard, a session and a fencing token.
type WorkId = (String, i64, i64);

/// The work that all workers are doing.
#[derive(Clone, Default)]
pub struct Running(Arc<Mutex<BTreeMap<WorkId, Entitlement>>>);

impl Running {
    /// Returns the current time, and the shards whose workers have not been asked to release them.
    pub fn undisputed(&self) -> (Instant, BTreeSet<String>) {
        let (all, now) = (self.0.lock(), Instant::now());
        let is_undisputed = |it: &Entitlement| {
            let Ownership {
                release_requested,
                is_revoked,
                ..
            } = *it.ownership.borrow();
            !release_requested && !is_revoked && now < it.deadline()
        };
        let undisputed = all.iter().filter(|(_, it)| is_undisputed(it));
        (
            now,
            undisputed.map(|((shard, ..), _)| shard.clone()).collect(),
        )
    }
}

/// Work in progress. Recorded in the history on drop.
pub struct Work {
    id: WorkId,
    worker: String,
    from: Instant,
    entitlement: Entitlement,
    running: Running,
    recorder: Recorder,
}

impl Work {
    pub fn start(
        running: &Running,
        session: &Session,
        worker: &str,
        owned: &pb::OwnedShard,
        ownership: watch::Receiver<Ownership>,
    ) -> Self {
        let work = Self {
            id: (
                owned.shard.clone(),
                session.journal.session,
                owned.fencing_token,
            ),
            worker: worker.to_owned(),
            from: Instant::now(),
            entitlement: Entitlement {
                ownership,
                session: session.deadline(),
            },
            running: running.clone(),
            recorder: session.journal.recorder.clone(),
        };
        running
            .0
            .lock()
            .insert(work.id.clone(), work.entitlement.clone());
        work
    }

    /// Works until `must_stop` or the ownership's deadline, and returns the ownership at that time.
    pub async fn until(&mut self, must_stop: impl Fn(&Ownership) -> bool) -> Ownership {
        let changes = &mut self.entitlement.ownership;
        loop {
            let ownership = *changes.borrow_and_update();
            if must_stop(&ownership) || Instant::now() >= ownership.deadline {
                return ownership;
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                () = sleep_until(ownership.deadline) => {}
            }
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.running.0.lock().remove(&self.id);
        let until = Instant::now().min(self.entitlement.deadline());
        let ownership = *self.entitlement.ownership.borrow();
        let (shard, session, token) = self.id.clone();
        // A grant that arrives after its deadline starts no work.
        if self.from <= until {
            self.recorder.add(Record::Shard(ShardEvent::Work(ShardWork {
                shard,
                worker: self.worker.clone(),
                session,
                token,
                from: self.recorder.time_of(self.from),
                until: self.recorder.time_of(until),
                was_asked: ownership.release_requested,
                was_revoked: ownership.is_revoked,
            })));
        }
    }
}
