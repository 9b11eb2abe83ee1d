//! Runs a job that is suspected of crashing its workers alone, so that another crash costs no other job an attempt.

use std::future::pending;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::LossReason;
use crate::queue::Job;

/// The activity of one of a worker's tasks.
#[derive(Clone)]
pub(super) enum Slot {
    /// The task has no job other than a suspect, and is not claiming one.
    Idle,
    Claiming,
    /// The job's outcome has yet to be reported.
    Running(Arc<Job>),
}

pub(super) struct Isolation {
    slots: Vec<watch::Sender<Slot>>,
    /// Number of suspects that wait or run.
    suspects: watch::Sender<usize>,
    turn: Arc<Mutex<()>>,
}

/// Keeps the worker from claiming until it is dropped.
pub(super) struct Suspect {
    suspects: watch::Sender<usize>,
    turn: Option<OwnedMutexGuard<()>>,
}

impl Drop for Suspect {
    fn drop(&mut self) {
        self.suspects.send_modify(|count| *count -= 1);
    }
}

impl Isolation {
    pub(super) fn new(slots: usize) -> Self {
        Self {
            slots: (0..slots).map(|_| watch::Sender::new(Slot::Idle)).collect(),
            suspects: watch::Sender::new(0),
            turn: Arc::default(),
        }
    }

    pub(super) fn set(&self, slot: usize, activity: Slot) {
        self.slots[slot].send_replace(activity);
    }

    pub(super) fn has_suspect(&self) -> bool {
        *self.suspects.borrow() > 0
    }

    /// Runs `claim` while the worker has no suspect. Cancels it when one arrives, and repeats it afterwards.
    pub(super) async fn claim<F: Future>(&self, slot: usize, claim: impl Fn() -> F) -> F::Output {
        let mut suspects = self.suspects.subscribe();
        loop {
            // Set before the check, so that a suspect either sees this claim or prevents it.
            self.set(slot, Slot::Claiming);
            tokio::select! {
                biased;
                _ = suspects.wait_for(|count| *count > 0) => {}
                claimed = claim() => return claimed,
            }
            self.set(slot, Slot::Idle);
            let _ = suspects.wait_for(|count| *count == 0).await;
        }
    }

    /// Stops the claims, and waits until the suspect in `slot` is the worker's only running job. Cancel safe.
    pub(super) async fn enter(&self, slot: usize) -> Suspect {
        self.suspects.send_modify(|count| *count += 1);
        let mut suspect = Suspect {
            suspects: self.suspects.clone(),
            turn: None,
        };
        self.set(slot, Slot::Idle);
        suspect.turn = Some(self.turn.clone().lock_owned().await);
        for other in &self.slots {
            ended(other.subscribe()).await;
        }
        suspect
    }
}

/// Resolves when a slot is idle, or its handler has exceeded its time limit and may never return.
async fn ended(mut slot: watch::Receiver<Slot>) {
    loop {
        let activity = slot.borrow_and_update().clone();
        match activity {
            Slot::Idle => return,
            Slot::Claiming => drop(slot.changed().await),
            Slot::Running(job) => tokio::select! {
                biased;
                _ = slot.changed() => {}
                () = overdue(&job) => return,
            },
        }
    }
}

/// Resolves when a job exceeds its time limit. The future does not keep the job alive.
pub(super) fn overdue(job: &Job) -> impl Future<Output = ()> + use<> {
    let lost = job.lost();
    async {
        if lost.await != LossReason::TimeLimit {
            pending::<()>().await;
        }
    }
}
