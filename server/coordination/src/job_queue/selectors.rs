//! SelectQueue calls that wait for a job.
//!
//! One task per queue watches it for all of this member's calls, so a change costs one lookup however many calls and queues there
//! are. The task wakes one call for each claimable job, oldest call first, and another if the job stays unclaimed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_state_machine::KeyRange;
use batond_base::core_thread::pausable;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SetOnce};
use tokio::task::{AbortHandle, consume_budget};
use tokio::time::{Instant, sleep_until, timeout};

use super::idle::next_change;
use super::queue::{Queue, now, read_state};
use crate::Coordinator;
use crate::common::ChangeListener;
use crate::rpc::error::RpcError;

/// Time that a woken worker has to claim its job, before another worker is woken for it.
pub const CLAIM_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for which watches outlive a call, so that the worker's next call need not read its empty queues.
const LINGER: Duration = Duration::from_secs(5);
/// Maximum total number of queues of the ended calls whose watches linger.
const LINGERING_MAX: usize = 1 << 15;

/// This member's watched queues.
pub(super) struct Selectors {
    watches: Mutex<BTreeMap<String, Weak<Watch>>>,
    lingering: Arc<Semaphore>,
    arrivals: AtomicU64,
}

impl Default for Selectors {
    fn default() -> Self {
        Self {
            watches: Mutex::default(),
            lingering: Arc::new(Semaphore::new(LINGERING_MAX)),
            arrivals: AtomicU64::new(0),
        }
    }
}

/// The handle of a queue's task. Dropping it ends the task.
struct Watch {
    coordinator: Coordinator,
    shared: Arc<Shared>,
    task: AbortHandle,
}

/// The state that a queue's task shares with the calls.
pub struct Shared {
    /// The watched queue.
    pub queue: Queue,
    /// The calls that the task wakes.
    pub waiters: Mutex<Waiters>,
    /// Makes the task read the queue again.
    pub refresh: Notify,
}

/// The calls that wait for one queue.
#[derive(Default)]
pub struct Waiters {
    /// The waiting calls in order of arrival, each with the index of this queue in its request.
    pub calls: BTreeMap<u64, (Arc<Wake>, usize)>,
    /// Whether the task has found no claimable job, and is watching for one.
    pub is_empty: bool,
}

/// Index of the first queue that has woken a call.
pub type Wake = SetOnce<usize>;

/// One call's watches of its queues. Methods identify a queue by its index.
pub(super) struct Selector {
    coordinator: Coordinator,
    watches: Vec<Arc<Watch>>,
    /// Set once the call waits.
    arrival: Option<u64>,
}

impl Selector {
    pub(super) async fn new(coordinator: &Coordinator, queues: &[Queue]) -> Self {
        let mut watches = Vec::with_capacity(queues.len());
        for queue in queues {
            consume_budget().await;
            watches.push(Watch::of(coordinator, queue));
        }
        Self {
            coordinator: coordinator.clone(),
            watches,
            arrival: None,
        }
    }

    /// Whether a queue had no claimable job a moment ago. False if that is unknown.
    pub(super) fn is_empty(&self, index: usize) -> bool {
        self.watches[index].shared.waiters.lock().is_empty
    }

    /// Updates [`is_empty`](Self::is_empty) in the background.
    pub(super) fn refresh(&self, index: usize) {
        self.watches[index].shared.refresh.notify_one();
    }

    /// Waits for a queue that has a job for this call. Call it at most once.
    pub(super) async fn woken(&mut self) -> usize {
        let arrivals = &self.coordinator.job_queues.selectors.arrivals;
        let arrival = *self
            .arrival
            .insert(arrivals.fetch_add(1, Ordering::Relaxed));
        let wake = Arc::new(Wake::default());
        for (index, watch) in self.watches.iter().enumerate() {
            let mut waiters = watch.shared.waiters.lock();
            waiters.calls.insert(arrival, (Arc::clone(&wake), index));
            if !waiters.is_empty {
                watch.shared.refresh.notify_one();
            }
        }
        *wake.wait().await
    }
}

impl Drop for Selector {
    fn drop(&mut self) {
        let watches = std::mem::take(&mut self.watches);
        if let Some(arrival) = self.arrival {
            for watch in &watches {
                watch.shared.waiters.lock().calls.remove(&arrival);
            }
        }
        let lingering = Arc::clone(&self.coordinator.job_queues.selectors.lingering);
        if let Ok(permit) = lingering.try_acquire_many_owned(watches.len() as u32)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut stopping = self.coordinator.core().stopping();
            runtime.spawn(async move {
                let _ = timeout(LINGER, stopping.wait_for(|it| *it)).await;
                drop((watches, permit));
            });
        }
    }
}

impl Watch {
    /// Returns the watch of `queue`, and starts it if there is none.
    fn of(coordinator: &Coordinator, queue: &Queue) -> Arc<Self> {
        let name = queue.keys.name();
        let mut watches = coordinator.job_queues.selectors.watches.lock();
        if let Some(watch) = watches.get(name).and_then(Weak::upgrade) {
            return watch;
        }
        let shared = Arc::new(Shared {
            queue: queue.clone(),
            waiters: Mutex::default(),
            refresh: Notify::new(),
        });
        let task = tokio::spawn(pausable(Arc::clone(&shared).run(coordinator.clone())));
        let watch = Arc::new(Self {
            coordinator: coordinator.clone(),
            shared,
            task: task.abort_handle(),
        });
        watches.insert(name.to_owned(), Arc::downgrade(&watch));
        watch
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
        let name = self.shared.queue.keys.name();
        let mut watches = self.coordinator.job_queues.selectors.watches.lock();
        // Another call may already have started a new watch.
        if watches.get(name).is_some_and(|it| it.strong_count() == 0) {
            watches.remove(name);
        }
    }
}

/// Identifies a claimable job. A count would not show that one job was claimed and another has arrived.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Claimable {
    /// The ID of an available job.
    Available(String),
    /// The due time of the first delayed job, and the job's position among those that are due.
    Due(Option<u64>, usize),
}

/// The jobs for which a call was woken, each with the time by which it should be claimed.
pub type Announced = BTreeMap<Claimable, Instant>;

impl Shared {
    async fn run(self: Arc<Self>, coordinator: Coordinator) {
        let (start, end) = self.queue.keys.wake_range();
        let changes = ChangeListener::of_range(coordinator.core(), &KeyRange::new(start, end));
        let mut announced = Announced::new();
        loop {
            let limit = announced.len() + self.waiters.lock().calls.len() + 1;
            let (is_watching, time) = match self.read(&coordinator, limit) {
                Ok((jobs, time)) => {
                    let is_watching = self.announce(jobs, limit, &mut announced);
                    let times = announced.values().copied().chain(time);
                    (is_watching, times.min())
                }
                // A snapshot is replacing the state.
                Err(_) => (true, Some(Instant::now() + CLAIM_TIMEOUT)),
            };
            let timer = OptionFuture::from(time.map(sleep_until));
            tokio::select! {
                biased;
                () = self.refresh.notified() => {}
                () = changes.next(), if is_watching => {}
                Some(()) = timer, if is_watching => {}
            }
        }
    }

    /// Returns up to `limit` claimable jobs, and the time at which there may be more even if no key changes.
    fn read(
        &self,
        coordinator: &Coordinator,
        limit: usize,
    ) -> Result<(Vec<Claimable>, Option<Instant>), RpcError> {
        let (keys, now) = (&self.queue.keys, now(coordinator));
        read_state(coordinator, |state, values| {
            let outlook = state.queue_outlook(keys, now, limit, values);
            let available = state.next_jobs(keys, now, limit, values).into_iter();
            let available = available.map(|job| Claimable::Available(job.id));
            let due = (0..).map(|position| Claimable::Due(outlook.next_due, position));
            let count = outlook.available.min(outlook.slots);
            let time = next_change(&outlook, now).map(|delay| Instant::now() + delay);
            (available.chain(due).take(count).collect(), time)
        })
    }

    /// Wakes a call for each of `jobs` that no worker is about to claim. Returns whether the task must watch the queue, which it
    /// need not while the queue has jobs and no call waits.
    pub fn announce(&self, jobs: Vec<Claimable>, limit: usize, announced: &mut Announced) -> bool {
        let (before, now) = (std::mem::take(announced), Instant::now());
        let may_have_more = jobs.len() == limit;
        let mut waiters = self.waiters.lock();
        waiters.is_empty = jobs.is_empty();
        for job in jobs {
            if let Some(deadline) = before.get(&job).filter(|it| **it > now) {
                announced.insert(job, *deadline);
            } else if waiters.wake_first() {
                announced.insert(job, now + CLAIM_TIMEOUT);
            }
        }
        // Calls have arrived since `limit` was computed.
        if may_have_more && !waiters.calls.is_empty() {
            self.refresh.notify_one();
        }
        waiters.is_empty || !waiters.calls.is_empty()
    }
}

impl Waiters {
    /// Wakes the oldest call that no other queue has woken. Returns false if there is none.
    fn wake_first(&mut self) -> bool {
        while let Some((_, (wake, index))) = self.calls.pop_first() {
            if wake.set(index).is_ok() {
                return true;
            }
        }
        false
    }
}
