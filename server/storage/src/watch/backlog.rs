//! The events that replaying watchers have found in the index, and the budget for their memory.
//!
//! Every scan visits all watched keys, so dividing the budget among all replays would make them
//! quadratic. Instead, a scan reserves a fixed part of the budget, and returns what its events do
//! not need. Other long replays wait, and evict a backlog whose turn is over, so a client that
//! reads slowly or not at all delays them by one turn.

use std::collections::VecDeque;
use std::ops::{Deref, Range};
use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_state_machine::{HistoryScan, PastEvent, State};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::hub::WatcherSpec;

/// Number of scans for which the budget has room.
const SCANS: usize = 4;
/// Memory of a scan that needs no reservation.
const SHORT_BYTES: usize = 16 << 10;
/// Time for which a backlog is safe from eviction. Much longer than a scan, which eviction wastes.
pub(super) const TURN: Duration = Duration::from_secs(2);
/// Number of keys visited per acquisition of the state's lock.
const SCAN_KEYS: usize = 512;

/// The budget of a member's backlogs.
#[derive(Debug)]
pub(super) struct Backlogs {
    free_bytes: Arc<Semaphore>,
    scan_bytes: usize,
    /// The backlogs that have a reservation, oldest first.
    admitted: Mutex<VecDeque<Weak<Mutex<Option<Content>>>>>,
}

/// A scan and then its events. Methods return `None` once the backlog has been evicted.
///
/// A stream is not polled while its client does not read, so eviction must not need its help.
#[derive(Debug)]
pub(super) struct Backlog(Arc<Mutex<Option<Content>>>);

#[derive(Debug)]
struct Content {
    scan: Option<HistoryScan>,
    events: Vec<PastEvent>,
    reservation: Option<OwnedSemaphorePermit>,
    turn_ends: Instant,
}

/// The outcome of [`Backlog::scan`].
pub(super) enum Scanned {
    Partly,
    /// The backlog has all matching events up to this revision.
    Through(i64),
    /// The events need a reservation.
    TooLong,
}

impl Backlogs {
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            free_bytes: Arc::new(Semaphore::new(bytes)),
            scan_bytes: bytes / SCANS,
            admitted: Mutex::default(),
        }
    }

    /// Returns a backlog for a few events, such as those of a lock's waiter, which never waits.
    pub(super) fn short(&self, scan: HistoryScan) -> Backlog {
        Backlog::new(scan.limited_to(SHORT_BYTES.min(self.scan_bytes / 2)), None)
    }

    /// Returns a backlog for many events, or `None` if other replays are having their turn.
    pub(super) fn try_long(&self, scan: HistoryScan) -> Option<Backlog> {
        let mut admitted = self.admitted.lock();
        let reservation = loop {
            let free_bytes = Arc::clone(&self.free_bytes);
            if let Ok(reservation) = free_bytes.try_acquire_many_owned(self.scan_bytes as u32) {
                break reservation;
            }
            if let Some(oldest) = admitted.front()?.upgrade() {
                let is_over = |content: &mut Content| content.turn_ends <= Instant::now();
                oldest.try_lock()?.take_if(is_over)?;
            }
            admitted.pop_front();
        };
        let backlog = Backlog::new(scan.limited_to(self.scan_bytes), Some(reservation));
        admitted.retain(|backlog| backlog.strong_count() > 0);
        admitted.push_back(Arc::downgrade(&backlog.0));
        Some(backlog)
    }
}

impl Backlog {
    fn new(scan: HistoryScan, reservation: Option<OwnedSemaphorePermit>) -> Self {
        Self(Arc::new(Mutex::new(Some(Content {
            scan: Some(scan),
            events: Vec::new(),
            reservation,
            turn_ends: Instant::now() + TURN,
        }))))
    }

    /// Visits the next keys. `state` is released before the events are sorted.
    pub(super) fn scan(
        &self,
        state: impl Deref<Target = State>,
        spec: &WatcherSpec,
    ) -> Option<Scanned> {
        let mut content = self.0.lock();
        let content = content.as_mut()?;
        let scan = content.scan.as_mut()?;
        let is_complete = scan.step(&state, SCAN_KEYS);
        drop(state);
        content.turn_ends = Instant::now() + TURN;
        if scan.has_overflowed() && content.reservation.is_none() {
            return Some(Scanned::TooLong);
        }
        if !is_complete {
            return Some(Scanned::Partly);
        }
        let last_revision = scan.last_revision();
        content.events = content.scan.take()?.finish();
        content.events.retain(|event| spec.wants_kind(event.kind));
        content.events.shrink_to_fit();
        if let Some(reservation) = &mut content.reservation {
            let used = content.events.iter().map(PastEvent::memory).sum();
            drop(reservation.split(reservation.num_permits().saturating_sub(used)));
        }
        Some(Scanned::Through(last_revision))
    }

    /// Returns the indexes of the events from `revision` on.
    pub(super) fn since(&self, revision: i64) -> Option<Range<usize>> {
        let content = self.0.lock();
        let events = &content.as_ref()?.events;
        Some(events.partition_point(|event| event.rev.main < revision)..events.len())
    }

    /// Returns an event. The turn restarts if it `is_first_batch`, so that no turn is in vain.
    pub(super) fn event(&self, index: usize, is_first_batch: bool) -> Option<PastEvent> {
        let mut content = self.0.lock();
        let content = content.as_mut()?;
        if is_first_batch {
            content.turn_ends = Instant::now() + TURN;
        }
        Some(content.events[index].clone())
    }
}
