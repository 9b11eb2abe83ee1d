//! Runs a job that is suspected of crashing its workers alone, so that another crash costs no other job an attempt.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep_until};

use crate::LossReason;
use crate::queue::Job;

/// The activity of one of a worker's tasks.
#[derive(Clone)]
pub(super) enum Slot {
    /// The task has no job other than a waiting suspect, and is not claiming one.
    Idle,
    Claiming,
    /// A job whose outcome has yet to be reported, and its start time.
    Running(Arc<Job>, Instant),
}

pub(super) struct Isolation {
    slots: Vec<watch::Sender<Slot>>,
    /// Number of suspects that wait or run alone.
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

    /// Stops the claims, and waits until the suspect in `slot` may start. Cancel safe.
    pub(super) async fn enter(&self, slot: usize, job: &Job) -> Suspect {
        self.suspects.send_modify(|count| *count += 1);
        let mut suspect = Suspect {
            suspects: self.suspects.clone(),
            turn: None,
        };
        self.set(slot, Slot::Idle);
        suspect.turn = Some(self.turn.clone().lock_owned().await);
        let limit = job.claim.isolation().filter(|_| !job.claim.job.exclusive);
        wait_for_jobs(self.oldest_first(), limit, None).await;
        suspect
    }

    /// Records the start of the suspect in `slot`. The future resolves when its isolation ends.
    pub(super) fn start(&self, slot: usize, job: &Arc<Job>) -> impl Future<Output = ()> + use<> {
        self.set(slot, Slot::Running(job.clone(), Instant::now()));
        let limit = job.claim.isolation();
        wait_for_jobs(self.oldest_first(), limit, limit)
    }

    /// An exclusive job comes before its neighbours, because it has started alone.
    fn oldest_first(&self) -> Vec<watch::Receiver<Slot>> {
        let mut slots: Vec<_> = self.slots.iter().map(watch::Sender::subscribe).collect();
        slots.sort_by_cached_key(|slot| match &*slot.borrow() {
            Slot::Running(_, started) => *started,
            Slot::Idle | Slot::Claiming => Instant::now(),
        });
        slots
    }
}

/// Resolves when all slots are idle, or a job has run for `limit` (an exclusive job for `exclusive_limit`). Skips a handler that has
/// exceeded its time limit and may never return.
async fn wait_for_jobs(
    slots: Vec<watch::Receiver<Slot>>,
    limit: Option<Duration>,
    exclusive_limit: Option<Duration>,
) {
    for mut slot in slots {
        loop {
            let activity = slot.borrow_and_update().clone();
            let changed = match activity {
                Slot::Idle => break,
                Slot::Claiming => slot.changed().await,
                Slot::Running(job, started) => {
                    let limit = if job.claim.job.exclusive {
                        exclusive_limit
                    } else {
                        limit
                    };
                    let overdue = overdue(&job);
                    drop(job);
                    tokio::select! {
                        biased;
                        changed = slot.changed() => changed,
                        () = overdue => break,
                        () = sleep_until(started + limit.unwrap_or_default()), if limit.is_some() => return,
                    }
                }
            };
            if changed.is_err() {
                return;
            }
        }
    }
}

/// Resolves when a job exceeds its time limit. The future does not keep the job alive.
fn overdue(job: &Job) -> impl Future<Output = ()> + use<> {
    let lost = job.lost();
    async {
        if lost.await != LossReason::TimeLimit {
            pending::<()>().await;
        }
    }
}
