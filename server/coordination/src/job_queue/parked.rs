//! Positions in the wait queue that are kept between the long polls of an idle worker.
//!
//! Leaving the wait queue and joining it again are writes. A poll that times out therefore parks its position, and the session's
//! next poll on this member resumes it. A parked position is given up as soon as it could delay a job for the workers behind it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_state_machine::KeyRange;
use batond_base::core_thread::pausable;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::idle::next_change;
use super::queue::{Queue, now, read_state};
use crate::Coordinator;
use crate::common::ChangeListener;
use crate::locks::wait_queue::Waiter;

/// Maximum time between two polls that share a position.
const PARKED_MAX: Duration = Duration::from_secs(1);

/// The waiter's key and label, and a number that distinguishes calls that share both.
type Id = (Bytes, Bytes, u64);

/// This member's parked positions.
#[derive(Default)]
pub(super) struct ParkedWaiters {
    waiters: Mutex<BTreeMap<Id, Arc<Waiter>>>,
    arrivals: AtomicU64,
}

impl ParkedWaiters {
    /// Takes a parked waiter with this key and label. Its key may have been deleted since.
    pub(super) fn take(&self, key: &Bytes, label: &Bytes) -> Option<Arc<Waiter>> {
        let id = |arrival| (key.clone(), label.clone(), arrival);
        let mut waiters = self.waiters.lock();
        let (found, _) = waiters.range(id(0)..=id(u64::MAX)).next()?;
        let found = found.clone();
        waiters.remove(&found)
    }
}

impl Queue {
    /// Keeps `waiter` in the wait queue for a short time.
    pub(super) fn park(&self, coordinator: &Coordinator, waiter: Arc<Waiter>, label: Bytes) {
        let parked = &coordinator.job_queues.parked;
        let arrival = parked.arrivals.fetch_add(1, Ordering::Relaxed);
        let id = (waiter.key().clone(), label, arrival);
        parked.waiters.lock().insert(id.clone(), waiter);
        let (queue, coordinator) = (self.clone(), coordinator.clone());
        tokio::spawn(pausable(async move {
            let mut is_shutting_down = coordinator.job_queues.is_shutting_down.subscribe();
            tokio::select! {
                biased;
                // A member that has stopped can no longer delete the key.
                _ = is_shutting_down.wait_for(|it| *it) => {}
                () = queue.until_active(&coordinator) => {}
                () = sleep(PARKED_MAX) => {}
            }
            coordinator.job_queues.parked.waiters.lock().remove(&id);
        }));
    }

    /// Returns when the queue may have a claimable job.
    async fn until_active(&self, coordinator: &Coordinator) {
        let (start, end) = self.keys.wake_range();
        let changes = ChangeListener::of_range(coordinator.core(), &KeyRange::new(start, end));
        let now = now(coordinator);
        let outlook = read_state(coordinator, |state, values| {
            state.queue_outlook(&self.keys, now, 1, values)
        });
        if let Ok(outlook) = outlook
            && outlook.available.min(outlook.slots) == 0
        {
            let delay = next_change(&outlook, now).unwrap_or(PARKED_MAX);
            let _ = tokio::time::timeout(delay, changes.next()).await;
        }
    }
}
