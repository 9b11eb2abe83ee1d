//! The server's wait queues, on which locks, elections and semaphores are built.
//!
//! [`baton_recipes_core::wait_queue`] defines the keys and the rules. Clients that use transactions and watches share the same
//! queues.
//!
//! ```text
//! enter   propose a transaction that creates the keys (enqueue.rs); first in the queue? -> acquired
//! wait    own key gone? -> expired; no blocker? -> acquired; else sleep until one of the two keys is deleted, and check again
//! leave   the last call that references a key has it deleted (key_refs.rs, cleaner.rs)
//! ```
//!
//! A handoff costs one commit and one response: the apply loop wakes the successor, which checks this member's applied state.
//! That state may be stale, but a waiter that is first in it was first at that revision, and lease expiry can end any hold at any
//! time anyway.
//!
//! # Cancellation
//!
//! The caller's future never owns a proposal. A spawned task creates the keys, learns the outcome, and sends back a [`Waiter`].
//! If the caller has gone or drops the waiter, its [`KeyRef`]s are dropped and the keys are deleted.

pub mod cleaner;
pub mod deadlock;
mod election;
mod enqueue;
mod foreign_keys;
mod idle_leases;
pub mod key_refs;
mod position;
mod revision_age;
pub mod semaphore;
mod session_candidates;
mod waiter;

use std::sync::Arc;
use std::time::Duration;

use baton_recipes_core::txn::{put, when};
use baton_recipes_core::wait_queue::{Rule, if_free, keys};
use batond_base::core_thread;
use batond_base::log_throttle::LogThrottle;
use batond_replication::core::overload::Proposer;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, DetachedBarrier, ProposeError};
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use deadlock::Searches;
use enqueue::Enqueue;
use key_refs::KeyRefs;
use position::{blocker, queue_of};
use revision_age::RevisionAges;
use semaphore::Turnstiles;

pub use baton_recipes_core::wait_queue::Position;
pub use deadlock::{Actor, AllWaits, Wait};
pub use foreign_keys::OnForeignKey;
pub use key_refs::{Claim, KeyRef};
pub use position::{first_created, keys_under, resumed};
pub use semaphore::limit_of;
pub use session_candidates::with_stage;
pub use waiter::{WaitError, Waiter};

/// This member's handle to all wait queues. Cloning is cheap.
#[derive(Clone)]
pub struct WaitQueues {
    core: Core,
    refs: Arc<KeyRefs>,
    logged_foreign_keys: Arc<LogThrottle<String>>,
    turnstiles: Arc<Turnstiles>,
    searches: Arc<Searches>,
    revision_ages: Arc<RevisionAges>,
    /// Leases of finished calls, to be revoked once idle.
    finished_leases: mpsc::UnboundedSender<i64>,
}

impl WaitQueues {
    /// Returns the wait queues and their background work, which the caller must poll.
    pub fn new(core: Core) -> (Self, impl Future<Output = ()>) {
        let (removals, pending) = mpsc::unbounded_channel();
        let (finished_leases, finished) = mpsc::unbounded_channel();
        let refs = KeyRefs::new(removals, core.stopping());
        let clean = cleaner::run(core.clone(), pending);
        let end = idle_leases::run(core.clone(), finished);
        let queues = Self {
            core,
            refs,
            logged_foreign_keys: Arc::default(),
            turnstiles: Arc::default(),
            searches: Arc::default(),
            revision_ages: Arc::default(),
            finished_leases,
        };
        let (core, revision_ages) = (queues.core.clone(), Arc::clone(&queues.revision_ages));
        let work = async move {
            tokio::select! {
                ((), ()) = async { tokio::join!(clean, end) } => {}
                never = revision_ages.sample(&core) => match never {},
            }
        };
        (queues, work)
    }

    /// Creates the keys of `positions` with `lease` and `value`. Keys that already exist keep their create revision, and their
    /// value too if `value` is `None`.
    ///
    /// Waits for the outcome without a timeout. If the future is dropped, the keys are deleted.
    ///
    /// # Errors
    /// The proposal was rejected, or the member is stopping.
    pub async fn enter(
        &self,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Waiter, WaitError> {
        self.submit(self.enqueue(proposer, positions, lease, value))
            .await
    }

    /// Like [`enter`](Self::enter), for a call that lasts as long as its hold. The call owns the keys: they are deleted when it
    /// ends, even if they existed before or another client has written them.
    ///
    /// # Errors
    /// As [`enter`](Self::enter).
    pub async fn enter_for_call(
        &self,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Waiter, WaitError> {
        let enqueue = Enqueue {
            is_own: true,
            ..self.enqueue(proposer, positions, lease, value)
        };
        self.submit(enqueue).await
    }

    /// Like [`enter_for_call`](Self::enter_for_call), but never shares the keys of another call.
    ///
    /// # Errors
    /// As [`enter`](Self::enter), or [`WaitError::AlreadyQueued`] if a key exists.
    pub async fn create_for_call(
        &self,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Waiter, WaitError> {
        let enqueue = Enqueue {
            adopts: false,
            is_own: true,
            ..self.enqueue(proposer, positions, lease, value)
        };
        self.submit(enqueue).await
    }

    /// Like [`create_for_call`](Self::create_for_call), but creates keys only if they acquire at
    /// once. Keys of a failed attempt would block later attempts until they were deleted.
    ///
    /// A candidate with a priority takes the leader's position directly. A request for permits can lose a race and join without
    /// acquiring, so the caller must still [`wait`](Self::wait), and give up if the waiter is blocked.
    ///
    /// # Errors
    /// As [`enter`](Self::enter), or [`WaitError::NotFree`].
    ///
    /// # Panics
    /// A request for permits has no `barrier`. Free permits are counted in this member's state.
    pub async fn try_for_call(
        &self,
        barrier: Option<DetachedBarrier>,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Waiter, WaitError> {
        let is_free: Vec<_> = positions.iter().flat_map(if_free).collect();
        let semaphore = positions
            .iter()
            .find_map(|it| it.request().map(|request| (it.clone(), request)));
        let leader = |position: Position| position.leader().unwrap_or(position);
        let positions: Vec<_> = positions.into_iter().map(leader).collect();
        let mut conflicts = 0;
        loop {
            let mut conditions = is_free.clone();
            if let Some((position, request)) = &semaphore {
                let barrier = barrier.expect("a try for permits must follow a read barrier");
                conditions.extend(
                    self.if_permits_free(barrier, position, *request, conflicts)
                        .await?,
                );
            }
            let enqueue = Enqueue {
                conditions,
                adopts: false,
                is_own: true,
                ..self.enqueue(proposer, positions.clone(), lease, value.clone())
            };
            match self.submit(enqueue).await {
                // Other requests may have taken the permits since they were counted.
                Err(WaitError::NotFree) if semaphore.is_some() => conflicts += 1,
                entered => return entered,
            }
        }
    }

    /// Like [`enter_for_call`](Self::enter_for_call), but only adopts keys that were created at `create_revision`, which this
    /// member must have applied.
    ///
    /// # Errors
    /// As [`enter`](Self::enter), or [`WaitError::Expired`] if a key is gone.
    pub async fn resume_for_call(
        &self,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
        create_revision: i64,
    ) -> Result<Waiter, WaitError> {
        let enqueue = Enqueue {
            resumes: Some(create_revision),
            is_own: true,
            ..self.enqueue(proposer, positions, lease, value)
        };
        self.submit(enqueue).await
    }

    /// Whether any of these keys exists.
    pub fn any_exists(&self, positions: &[Position]) -> bool {
        let state = self.core.stale_state();
        let mut keys = positions.iter().map(|position| &position.key);
        keys.any(|key| state.create_revision(key).is_some())
    }

    fn enqueue(
        &self,
        proposer: Proposer<'_>,
        positions: Vec<Position>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Enqueue {
        assert!(
            !positions.is_empty(),
            "a waiter needs at least one position"
        );
        Enqueue {
            core: self.core.clone(),
            proposer: proposer.detach(),
            refs: Arc::clone(&self.refs),
            also: None,
            positions,
            lease,
            value,
            conditions: Vec::new(),
            resumes: None,
            adopts: true,
            is_own: false,
        }
    }

    async fn submit(&self, enqueue: Enqueue) -> Result<Waiter, WaitError> {
        let keys = enqueue
            .positions
            .iter()
            .map(|position| position.key.clone());
        let refs = keys.map(|key| self.refs.join(key)).collect();
        let (mut caller, entered) = oneshot::channel();
        tokio::spawn(core_thread::pausable(async move {
            let waiter = enqueue.run(refs, &mut caller).await;
            // If the caller has gone, dropping the waiter deletes its keys.
            let _ = caller.send(waiter);
        }));
        let stopped = Err(WaitError::Failed(ProposeError::Stopped));
        entered.await.unwrap_or(stopped)
    }

    /// Takes over existing keys from a call on another member, so that the member no longer deletes them. Call this before
    /// rewriting the keys.
    ///
    /// # Errors
    /// The proposal was rejected, or its outcome is unknown.
    pub async fn take_over(
        &self,
        keys: impl Iterator<Item = Bytes>,
        lease: i64,
    ) -> Result<(), ProposeError> {
        let keys: Vec<Bytes> = keys.collect();
        let exists = {
            let state = self.core.stale_state();
            keys.iter().any(|key| state.create_revision(key).is_some())
        };
        if !exists {
            return Ok(());
        }
        self.mark_taken_over(keys.iter(), lease).await.map(drop)
    }

    /// Writes a [taken-over marker](keys::taken_over) for each key, and returns the revision.
    ///
    /// # Errors
    /// The proposal was rejected, or its outcome is unknown.
    pub async fn mark_taken_over(
        &self,
        keys: impl Iterator<Item = &Bytes>,
        lease: i64,
    ) -> Result<i64, ProposeError> {
        let mark = |key: &Bytes| put(&keys::taken_over(key), Bytes::new(), lease);
        let txn = when(Vec::new(), keys.map(mark).collect());
        Ok(self.core.propose(INTERNAL_CALLER, txn).await?.revision)
    }

    /// Returns a lower bound on the age of a revision.
    pub fn since(&self, revision: i64) -> Duration {
        self.revision_ages.since(revision)
    }

    /// Whether the key of `position`, which was created at `created`, has yet to acquire.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn is_waiting(&self, position: &Position, created: i64) -> Result<bool, WaitError> {
        let Some(request) = position.request() else {
            let is_blocked = blocker(&self.core.stale_state(), position, created).is_some();
            return Ok(is_blocked || position.rule == Rule::Candidate);
        };
        let limit = self.limit(&position.name()).await?.unwrap_or_default();
        let state = self.core.stale_state();
        let ahead = state.permits_ahead(&queue_of(position), created, limit);
        // A rewritten key has acquired, even if the limit has been lowered since.
        let is_rewritten = state.mod_revision(&position.key) > Some(created);
        Ok(!is_rewritten && ahead + u64::from(request.wanted) > u64::from(limit))
    }

    /// Returns the number of keys ahead of `waiter` in the longest of its queues.
    pub fn ahead(&self, waiter: &Waiter) -> usize {
        let state = self.core.stale_state();
        let ahead = |position: &Position| match position.rule {
            Rule::Candidate => election::ahead(&state, position, waiter.create_revision),
            _ => state.ahead(&queue_of(position), waiter.create_revision),
        };
        waiter.positions.iter().map(ahead).max().unwrap_or_default()
    }

    /// Adopts a key that was created elsewhere: it is deleted when the result is dropped.
    pub fn own(&self, key: &Bytes, claim: Claim) -> KeyRef {
        let mut key_ref = self.refs.join(key.clone());
        key_ref.entered(claim);
        key_ref
    }

    /// Keeps this member's calls from deleting a key until the result is dropped.
    pub fn retain(&self, key: &Bytes) -> KeyRef {
        self.refs.join(key.clone())
    }

    /// Schedules the revocation of a lease that was granted for a call, once it has no keys.
    pub fn end_session(&self, lease: i64) {
        // Fails only during shutdown.
        let _ = self.finished_leases.send(lease);
    }

    /// Resolves when any of these keys, all created at `create_revision`, is gone.
    pub async fn gone(&self, keys: &[Bytes], create_revision: i64) {
        loop {
            let wake = {
                let state = self.core.stale_state();
                let exists = |key| state.create_revision(key) == Some(create_revision);
                if !keys.iter().all(|key| exists(key)) {
                    return;
                }
                self.core.delete_notifier().register(keys)
            };
            wake.woken().await;
        }
    }

    /// Waits until `waiter` acquires. Returns the revision of the release if the waiter was directly behind the holder, and
    /// otherwise the revision at which it found that it holds. Cancel safe.
    ///
    /// # Errors
    /// A key of the waiter was deleted, or it can never acquire.
    pub async fn wait(&self, waiter: &Waiter) -> Result<i64, WaitError> {
        self.wait_with(waiter, OnForeignKey::Wait).await
    }

    /// Like [`wait`](Self::wait), with a choice of how to react to a foreign key.
    ///
    /// # Errors
    /// Also [`WaitError::NameCollision`].
    pub async fn wait_with(
        &self,
        waiter: &Waiter,
        reaction: OnForeignKey<'_>,
    ) -> Result<i64, WaitError> {
        if let [position] = &waiter.positions[..]
            && let Rule::Permits(request) = position.rule
        {
            return Box::pin(self.wait_for_permits(waiter, position, request)).await;
        }
        let created = waiter.create_revision;
        let mut freed_at = None;
        loop {
            let (wake, directory, behind_holder) = {
                let state = self.core.stale_state();
                if !waiter.exists(&state) {
                    return Err(WaitError::Expired);
                }
                let mut positions = waiter.positions.iter();
                let blocked = positions.find_map(|it| Some((it, blocker(&state, it, created)?)));
                let Some((position, blocker)) = blocked else {
                    return Ok(freed_at.unwrap_or_else(|| state.revision()));
                };
                // A waiter that waits for its own key would block the queue for as long as its session lives.
                assert!(
                    position.key != blocker,
                    "a waiter must not be its own predecessor"
                );
                let directory = queue_of(position);
                let behind_holder = state.first_created(&directory) == Some(blocker);
                let keys = waiter
                    .keys()
                    .cloned()
                    .chain([Bytes::copy_from_slice(blocker)]);
                let wake = self
                    .core
                    .delete_notifier()
                    .register(keys.collect::<Vec<_>>());
                (wake, directory, behind_holder)
            };
            waiter.blocked.notify_one();
            // The wakeup may be for the deletion of an older key with the same name.
            let deleted_at = tokio::select! {
                biased;
                deleted_at = wake.woken() => deleted_at,
                error = self.until_collision(&directory, reaction) => return Err(error),
            };
            freed_at = deleted_at.filter(|at| behind_holder && *at > created);
        }
    }
}
