//! Workers that wait for a job.
//!
//! Each has a key in the queue's wait queue, which orders the workers of all members. A worker gets a job in one of two ways:
//!
//! - A push on the same member [hands it over](super::handoff) in the push's own step.
//! - The worker claims once more jobs can be claimed than workers are ahead of it. Only the first idle worker of each member
//!   watches the queue, so a change wakes one task per member.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::QueueClaim;
use baton_recipes_core::job_queue::Dir;
use baton_recipes_core::job_queue::policy::{sleep_until_due, standby_interval};
use baton_recipes_core::job_queue::step::Outlook;
use baton_state_machine::KeyRange;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::claim::Claimed;
use super::queue::{Queue, now, read_state};
use crate::Coordinator;
use crate::common::ChangeListener;
use crate::locks::wait_queue::Waiter;
use crate::rpc::error::RpcError;

/// The create revision of a worker's key, and a number that distinguishes calls that share the key.
type SeatKey = (i64, u64);

/// This member's waiting workers, by queue.
#[derive(Default)]
pub(super) struct IdleWorkers(Mutex<BTreeMap<String, Seats>>);

/// This member's waiting workers of one queue.
#[derive(Default)]
struct Seats {
    /// The workers that can be given a turn.
    idle: BTreeMap<SeatKey, Seat>,
    /// The workers that are having their turn.
    busy: BTreeMap<SeatKey, Seat>,
    arrivals: u64,
}

#[derive(Default)]
struct Seat {
    /// Notified when the worker has become the first idle one, or has been offered a handoff.
    wake: Arc<Notify>,
    claim: QueueClaim,
    handoff: Option<Handoff>,
}

/// The outcome of a push that has offered to claim for a worker.
pub(crate) type Handoff = oneshot::Receiver<Result<Claimed, RpcError>>;

/// The pushing side of a [`Handoff`].
pub(super) struct Offer {
    pub claim: QueueClaim,
    pub outcome: oneshot::Sender<Result<Claimed, RpcError>>,
}

/// A waiting worker's chance to get jobs.
pub(crate) enum Turn {
    /// The worker proposes a claim.
    Claim,
    Handoff(Handoff),
}

fn sharing_key(create_revision: i64) -> RangeInclusive<SeatKey> {
    (create_revision, 0)..=(create_revision, u64::MAX)
}

impl Seats {
    fn wake_first(&self) {
        if let Some(first) = self.idle.values().next() {
            first.wake.notify_one();
        }
    }

    fn begin_turn(&mut self, seat_key: SeatKey) -> Option<&mut Seat> {
        let seat = self.idle.remove(&seat_key)?;
        self.wake_first();
        Some(self.busy.entry(seat_key).or_insert(seat))
    }
}

impl IdleWorkers {
    /// Offers a handoff to the first idle workers of `queue`, for as long as `is_wanted` accepts their claims.
    pub(super) fn offer(
        &self,
        queue: &str,
        mut is_wanted: impl FnMut(&QueueClaim) -> bool,
    ) -> Vec<Offer> {
        let mut queues = self.0.lock();
        let mut offers = Vec::new();
        while let Some(seats) = queues.get_mut(queue)
            && let Some((&seat_key, first)) = seats.idle.first_key_value()
            // A handoff deletes the worker's key, so no other call may be waiting with it.
            && [&seats.idle, &seats.busy].map(|it| it.range(sharing_key(seat_key.0)).take(2).count()) == [1, 0]
            && is_wanted(&first.claim)
            && let Some(seat) = seats.begin_turn(seat_key)
        {
            let (outcome, handoff) = oneshot::channel();
            seat.handoff = Some(handoff);
            seat.wake.notify_one();
            let claim = seat.claim.clone();
            offers.push(Offer { claim, outcome });
        }
        offers
    }
}

/// A call that waits for jobs. Dropping it leaves the wait queue, unless its waiter is shared.
pub(crate) struct IdleWorker<'a> {
    coordinator: &'a Coordinator,
    queue: &'a Queue,
    waiter: Arc<Waiter>,
    seat_key: SeatKey,
    wake: Arc<Notify>,
}

impl<'a> IdleWorker<'a> {
    pub(crate) fn new(
        coordinator: &'a Coordinator,
        queue: &'a Queue,
        waiter: impl Into<Arc<Waiter>>,
    ) -> Self {
        let waiter = waiter.into();
        let mut queues = coordinator.job_queues.idle.0.lock();
        let seats = queues.entry(queue.keys.name().to_owned()).or_default();
        seats.arrivals += 1;
        let seat_key = (waiter.create_revision, seats.arrivals);
        let wake = Arc::clone(&seats.busy.entry(seat_key).or_default().wake);
        Self {
            coordinator,
            queue,
            waiter,
            seat_key,
            wake,
        }
    }

    /// Returns the number of workers ahead of this one, on all members.
    pub(crate) fn ahead(&self) -> usize {
        self.coordinator.wait_queues.ahead(&self.waiter)
    }

    fn with_seats<T>(&self, visit: impl FnOnce(&mut Seats) -> T) -> T {
        let mut queues = self.coordinator.job_queues.idle.0.lock();
        let seats = queues.get_mut(self.queue.keys.name());
        visit(seats.expect("a waiting worker has a seat"))
    }

    /// Waits for the worker's next turn. A handoff would make `claim` on its behalf. Returns `None` if the worker's key is gone.
    ///
    /// If the future is dropped, the worker must be dropped too.
    pub(crate) async fn turn(&self, mut claim: QueueClaim) -> Result<Option<Turn>, RpcError> {
        let (seat_key, waiter) = (self.seat_key, &self.waiter);
        claim.waiter = waiter.create_revision;
        self.with_seats(|seats| {
            let seat = seats.busy.remove(&seat_key).unwrap_or_default();
            seats.idle.insert(seat_key, Seat { claim, ..seat });
        });
        let keys = std::slice::from_ref(waiter.key());
        let mut gone = pin!(
            self.coordinator
                .wait_queues
                .gone(keys, waiter.create_revision)
        );
        let (mut watch, mut is_gone) = (None, false);
        loop {
            let (handoff, is_first, siblings) = self.with_seats(|seats| {
                let handoff = seats
                    .busy
                    .get_mut(&seat_key)
                    .and_then(|seat| seat.handoff.take());
                let is_first = seats.idle.keys().next() == Some(&seat_key);
                (
                    handoff,
                    is_first,
                    seats.busy.range(sharing_key(seat_key.0)).count(),
                )
            });
            if let Some(handoff) = handoff {
                return Ok(Some(Turn::Handoff(handoff)));
            }
            if !is_first {
                watch = None;
            }
            let is_due = is_gone
                || is_first
                    && watch
                        .get_or_insert_with(|| Watch::new(self))
                        .may_claim(self, siblings)?;
            if is_due {
                match self.with_seats(|seats| seats.begin_turn(seat_key).is_some()) {
                    true => return Ok((!is_gone).then_some(Turn::Claim)),
                    // A push was quicker.
                    false => continue,
                }
            }
            let changed = OptionFuture::from(watch.as_ref().map(Watch::changed));
            tokio::select! {
                biased;
                () = &mut gone => is_gone = true,
                () = self.wake.notified() => {}
                Some(()) = changed => {}
            }
        }
    }
}

impl Drop for IdleWorker<'_> {
    fn drop(&mut self) {
        let (name, mut queues) = (
            self.queue.keys.name(),
            self.coordinator.job_queues.idle.0.lock(),
        );
        let Some(seats) = queues.get_mut(name) else {
            return;
        };
        seats.idle.remove(&self.seat_key);
        seats.busy.remove(&self.seat_key);
        seats.wake_first();
        if seats.idle.is_empty() && seats.busy.is_empty() {
            queues.remove(name);
        }
    }
}

/// Returns the delay after which more jobs may be claimable even if no key changes.
pub(super) fn next_change(outlook: &Outlook, now: u64) -> Option<Duration> {
    let due = outlook.next_due.filter(|_| outlook.slots > 0);
    let times = due.into_iter().chain(outlook.next_slot);
    let time = times.filter(|time| *time > now).min()?;
    Some(sleep_until_due(time, now))
}

/// The first idle worker's view of the queue.
struct Watch {
    changes: ChangeListener,
    /// When the next delayed job is due, or the rate limit allows the next claim.
    due: Option<Instant>,
    /// Set while jobs are left to the workers ahead: their number, and the time at which this worker takes them for unresponsive.
    standby: Option<(usize, Instant)>,
}

impl Watch {
    fn new(worker: &IdleWorker<'_>) -> Self {
        let (core, keys) = (worker.coordinator.core(), &worker.queue.keys);
        // The wait queue directly follows the wake range.
        let range = KeyRange::new(keys.wake_range().0, keys.all(Dir::Line).range_end);
        Self {
            changes: ChangeListener::of_range(core, &range),
            due: None,
            standby: None,
        }
    }

    /// Whether the worker should claim now. `siblings` other calls with the same key are already claiming.
    fn may_claim(&mut self, worker: &IdleWorker<'_>, siblings: usize) -> Result<bool, RpcError> {
        let (now, instant) = (now(worker.coordinator), Instant::now());
        // Read first: a worker ahead claims before it leaves, so a later count could free a job twice.
        let ahead = worker.ahead() + siblings;
        let outlook = read_state(worker.coordinator, |state, values| {
            state.queue_outlook(&worker.queue.keys, now, ahead + 1, values)
        })?;
        let claimable = outlook.available.min(outlook.slots);
        self.due = next_change(&outlook, now).map(|delay| instant + delay);
        self.standby = match self.standby {
            _ if claimable == 0 => None,
            Some((before, until)) if before == ahead => Some((ahead, until)),
            _ => Some((ahead, instant + standby_interval(ahead))),
        };
        Ok(claimable > ahead || self.standby.is_some_and(|(_, until)| until <= instant))
    }

    /// Returns when [`may_claim`](Self::may_claim) may have a different result.
    async fn changed(&self) {
        let standby = self.standby.map(|(_, until)| until);
        let timer = OptionFuture::from(self.due.into_iter().chain(standby).min().map(sleep_until));
        tokio::select! {
            biased;
            () = self.changes.next() => {}
            Some(()) = timer => {}
        }
    }
}
