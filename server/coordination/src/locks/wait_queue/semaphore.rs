//! Waiting for permits. The rules are in [`baton_recipes_core::wait_queue::semaphore`].
//!
//! Holders are at the front of the queue, so only the first waiter needs to recheck when a holder leaves or the limit changes.
//! The calls of one member order themselves with a [`Turnstile`]. Library clients watch their predecessor instead, so a call that
//! acquires rewrites its key if a client is directly behind it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::etcdserverpb::Compare;
use baton_recipes_core::wait_queue::Position;
use baton_recipes_core::wait_queue::semaphore::{self, Request};
use baton_recipes_core::wait_queue::txn::put_again;
use baton_state_machine::{KeyRange, State};
use batond_base::core_thread::pausable;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{DetachedBarrier, scan};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::WaitQueues;
use super::position::queue_of;
use super::waiter::{WaitError, Waiter};
use crate::common::ChangeListener;

/// Parses a stored limit.
///
/// # Errors
/// A client has overwritten the limit with something other than a number.
pub fn limit_of(value: &[u8]) -> Result<u32, WaitError> {
    semaphore::parse_limit(value).ok_or(WaitError::InvalidLimit)
}

/// Returns the permits of the keys older than `create_revision`, or `None` if they do not leave enough for `request`.
fn taken_if_fits(
    state: &State,
    position: &Position,
    create_revision: i64,
    request: Request,
) -> Result<Option<u64>, WaitError> {
    let room = request.limit.checked_sub(request.wanted);
    let room = room.ok_or(WaitError::TooManyPermits)?;
    let taken = state.permits_ahead(&queue_of(position), create_revision, room);
    Ok((taken <= u64::from(room)).then_some(taken))
}

/// Queue, create revision and call number. A resumed call shares the first two with the call that it replaces.
type Entry = (Bytes, i64, u64);

/// This member's calls that wait for permits.
#[derive(Debug, Default)]
pub struct Turnstiles {
    waiting: Mutex<BTreeMap<Entry, Arc<Notify>>>,
    calls: AtomicU64,
}

/// A call's entry in [`Turnstiles`]. Dropping it wakes the next call.
pub struct Turnstile<'a> {
    turnstiles: &'a Turnstiles,
    entry: Entry,
    woken: Arc<Notify>,
}

impl Turnstiles {
    /// Registers a call that waits with the key created at `create_revision`.
    pub fn wait(&self, position: &Position, create_revision: i64) -> Turnstile<'_> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        let entry = (position.queue.0.clone(), create_revision, call);
        let woken = Arc::new(Notify::new());
        self.waiting
            .lock()
            .insert(entry.clone(), Arc::clone(&woken));
        Turnstile {
            turnstiles: self,
            entry,
            woken,
        }
    }
}

impl Turnstile<'_> {
    /// Resolves when no older call of this member waits in the same queue.
    pub async fn first(&self) {
        loop {
            let (queue, create_revision, _) = &self.entry;
            let before = (queue.clone(), i64::MIN, 0)..(queue.clone(), *create_revision, 0);
            if self
                .turnstiles
                .waiting
                .lock()
                .range(before)
                .next()
                .is_none()
            {
                return;
            }
            self.woken.notified().await;
        }
    }
}

impl Drop for Turnstile<'_> {
    fn drop(&mut self) {
        let mut waiting = self.turnstiles.waiting.lock();
        waiting.remove(&self.entry);
        let (queue, create_revision, _) = &self.entry;
        let behind = (queue.clone(), *create_revision, 0)..=(queue.clone(), i64::MAX, u64::MAX);
        let mut next = None;
        for ((_, revision, _), woken) in waiting.range(behind) {
            if next.get_or_insert(revision) != &revision {
                break;
            }
            woken.notify_one();
        }
    }
}

impl WaitQueues {
    /// The part of [`wait`](Self::wait) for semaphores.
    pub(super) async fn wait_for_permits(
        &self,
        waiter: &Waiter,
        position: &Position,
        mut request: Request,
    ) -> Result<i64, WaitError> {
        let core = &self.core;
        let semaphore = position.name();
        let limit_key = semaphore::limit_key(&semaphore);
        let turnstile = self.turnstiles.wait(position, waiter.create_revision);
        let created = waiter.create_revision;
        // The first check precedes the turnstile: older calls that have yet to run may leave enough permits for this one, too.
        let mut changes: Option<ChangeListener> = None;
        let mut limit_revision = None;
        loop {
            let is_limit_known = {
                let state = core.stale_state();
                if !waiter.exists(&state) {
                    return Err(WaitError::Expired);
                }
                let is_limit_known = limit_revision == Some(state.mod_revision(&limit_key));
                if is_limit_known && taken_if_fits(&state, position, created, request)?.is_some() {
                    return Ok(state.revision());
                }
                is_limit_known
            };
            if is_limit_known {
                waiter.blocked.notify_one();
                if let Some(changes) = &changes {
                    changes.next().await;
                    continue;
                }
                tokio::select! {
                    biased;
                    () = turnstile.first() => {}
                    () = self.gone(std::slice::from_ref(&position.key), created) => {}
                }
                let keys = KeyRange::directory(semaphore.as_bytes());
                changes = Some(ChangeListener::of_range(core, &keys));
                continue;
            }
            let stored = scan::pair(core, &limit_key).await?;
            limit_revision = Some(stored.as_ref().map(|stored| stored.mod_revision));
            if let Some(stored) = stored {
                request.limit = limit_of(&stored.value)?;
            }
        }
    }

    /// Checks that enough permits are free for a new waiter, and returns the [condition for joining](Request::if_room).
    pub(super) async fn if_permits_free(
        &self,
        barrier: DetachedBarrier,
        position: &Position,
        request: Request,
        conflicts: u32,
    ) -> Result<Option<Compare>, WaitError> {
        let (request, taken, revision) = self.count_permits(barrier, position, request).await?;
        Ok(request.if_room(&position.name(), taken, revision, conflicts))
    }

    /// Checks that enough permits are free for a new waiter. Returns the request with the stored limit, the permits that are
    /// taken, and the revision at which they were counted.
    ///
    /// # Errors
    /// [`WaitError::NotFree`], or the limit is too low or cannot be read.
    pub async fn count_permits(
        &self,
        barrier: DetachedBarrier,
        position: &Position,
        mut request: Request,
    ) -> Result<(Request, u64, i64), WaitError> {
        request.limit = self.limit(&position.name()).await?.unwrap_or(request.limit);
        let state = barrier.state(&self.core);
        let taken = taken_if_fits(&state, position, i64::MAX, request)?;
        Ok((request, taken.ok_or(WaitError::NotFree)?, state.revision()))
    }

    /// Reads the limit of a semaphore, if it has one.
    pub async fn limit(&self, semaphore: &str) -> Result<Option<u32>, WaitError> {
        let stored = scan::pair(&self.core, &semaphore::limit_key(semaphore)).await?;
        stored.map(|stored| limit_of(&stored.value)).transpose()
    }

    /// Wakes a library client that waits directly behind `waiter`, which has just acquired. If the write fails, the client wakes
    /// when `waiter` releases.
    pub fn wake_successor(&self, waiter: &Waiter) {
        let [position] = &waiter.positions[..] else {
            return;
        };
        if position.request().is_none() {
            return;
        }
        let is_client = {
            let state = self.core.stale_state();
            let next = state.successor(&queue_of(position), waiter.create_revision);
            next.is_some_and(|next| !semaphore::is_server_waiter(next))
        };
        if is_client {
            let core = self.core.clone();
            let put = put_again(&position.key, waiter.create_revision);
            tokio::spawn(pausable(async move {
                if let Err(error) = core.propose(INTERNAL_CALLER, put).await {
                    tracing::debug!(%error, "cannot wake the next semaphore waiter");
                }
            }));
        }
    }
}
