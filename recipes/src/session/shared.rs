//! The session state that handles and tasks share, and retry loops that last as long as the session.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::v1::Wait;
use baton_client::{Client, Compare, Get, Put, Refusal, Txn, pb};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;
use tokio::sync::{Semaphore, watch};

use super::call_order::CallOrder;
use super::dropped_guards::DroppedGuards;
use super::id::SessionId;
use super::key_numbers::KeyNumbers;
use super::nesting::Enclosing;
use super::shared_reads::SharedReads;
use super::shutdown::{CLEANUP_TIMEOUT, Shutdown};
use super::state::{LossReason, Lost, SessionState, label_of};
use crate::retry::{Backoff, is_transient};
use crate::telemetry::count_transition;
use crate::{Error, Name};

/// Number of waiters that leave their queues at once. Thousands would make each other
/// [overdue](Shared::until_settled), and so cost the session.
pub(super) const WITHDRAWALS_MAX: usize = 64;

/// The state that a session's handles share with its tasks. It does not keep the session alive.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) id: SessionId,
    pub(super) label: String,
    pub(super) ttl: Duration,
    pub(crate) margin: Duration,
    pub(super) state: watch::Sender<SessionState>,
    pub(super) lost: watch::Sender<Option<LossReason>>,
    /// Number of requests that were not [settled](Self::until_settled) within the margin. While there are any, the lease is not
    /// renewed: losing the session is better than leaving an orphan key.
    pub(super) overdue: watch::Sender<usize>,
    /// Number of [cleanups](Cleanup) in progress.
    pub(super) cleanups: watch::Sender<usize>,
    /// Notified when an error suggests that the lease is gone.
    pub(super) check: tokio::sync::Notify,
    /// Last known mod revision of the session's key, or 0 if it was never written. Every create is conditional on it.
    pub(super) marker: AtomicI64,
    /// Serializes writes of the session's key, which would otherwise invalidate each other's conditions.
    pub(super) marker_lock: tokio::sync::Mutex<()>,
    /// The session's runtime. A guard may be dropped on a thread that has none.
    pub(super) runtime: tokio::runtime::Handle,
    pub(crate) key_numbers: KeyNumbers,
    pub(crate) dropped_guards: DroppedGuards,
    pub(crate) withdrawals: Semaphore,
    /// The oldest key of each wait queue.
    pub(crate) first_keys: SharedReads<Option<KeyValue>>,
    /// The deadlock that blocks each wait queue, if any.
    pub(crate) cycles: SharedReads<Result<Vec<Wait>, baton_client::Error>>,
    /// An in-process mutex for each key that a session has only once, and for joining each queue.
    pub(super) turns: Lock<BTreeMap<Name, Weak<Semaphore>>>,
    /// Orders the pushes that share a group or a deduplication key.
    pub(crate) push_order: CallOrder,
    pub(crate) shutdown: Shutdown,
}

impl Shared {
    pub(crate) fn is_alive(&self) -> bool {
        match *self.state.borrow() {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => {
                !until.remaining().is_zero()
            }
            SessionState::Lost(_) => false,
        }
    }

    /// Returns why the session has ended, judging by the local clock too.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if let SessionState::Lost(reason) = *self.state.borrow() {
            return Some(reason);
        }
        (!self.is_alive()).then_some(LossReason::DeadlinePassed)
    }

    /// # Errors
    /// [`Error::Lost`] if the session has ended.
    pub(crate) fn check_alive(&self) -> Result<(), Error> {
        self.loss()
            .map_or(Ok(()), |reason| Err(Error::Lost(reason)))
    }

    pub(crate) fn lost(&self) -> Lost {
        Lost::new(self.lost.subscribe())
    }

    /// Resolves when a wait for a hold or a job must fail: an enclosing hold is lost, or the session is closing. Running work
    /// may still acquire during a shutdown, unless the wait `always_stops`, as that of a candidate or worker does.
    pub(crate) async fn interrupted(&self, enclosing: &Enclosing, always_stops: bool) -> Error {
        let is_served = !always_stops && enclosing.includes(self.id);
        let reason = tokio::select! {
            biased;
            reason = enclosing.lost() => reason,
            () = self.shutdown.closing(), if !is_served => LossReason::Closed,
        };
        Error::Lost(self.loss().unwrap_or(reason))
    }

    /// Runs a cancel-safe acquisition until it is [interrupted](Self::interrupted).
    pub(crate) async fn acquire<T>(
        &self,
        always_stops: bool,
        acquisition: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let enclosing = Enclosing::current();
        let acquired = tokio::select! {
            biased;
            error = self.interrupted(&enclosing, always_stops) => return Err(error),
            result = acquisition => result?,
        };
        // The deadline of an enclosing hold can pass before its signal fires.
        enclosing.check()?;
        // A shutdown on another thread may have looked for guards just before this one existed.
        if self.shutdown.is_closing() && !enclosing.includes(self.id) {
            return Err(Error::Lost(LossReason::Closed));
        }
        Ok(acquired)
    }

    /// Marks the session as lost. Returns the first reason that was recorded.
    pub(super) fn lose(&self, reason: LossReason) -> LossReason {
        let mut final_reason = reason;
        let first = self.state.send_if_modified(|state| {
            if let SessionState::Lost(earlier) = *state {
                final_reason = earlier;
                return false;
            }
            *state = SessionState::Lost(reason);
            true
        });
        // Notify after setting the state, so that a woken task sees it.
        if first {
            self.lost.send_replace(Some(reason));
            match reason {
                LossReason::Closed | LossReason::Detached => {
                    tracing::debug!(session = %self.id, "{reason}");
                    count_transition("closed");
                }
                _ => {
                    tracing::warn!(session = %self.id, "session lost: {reason}");
                    count_transition("lost");
                }
            }
            metrics::counter!("baton_recipes_sessions_ended_total", "reason" => label_of(reason))
                .increment(1);
        }
        final_reason
    }

    /// Spawns cleanup work on the session's runtime, from any thread.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// Registers background work that should finish before the session is closed.
    pub(crate) fn cleanup(&self) -> Cleanup {
        self.cleanups.send_modify(|count| *count += 1);
        Cleanup(self.cleanups.clone())
    }

    /// Waits briefly until no [cleanup](Cleanup) is in progress, but not beyond the session's deadline.
    pub(crate) async fn cleaned_up(&self) {
        let remaining = match *self.state.borrow() {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => until.remaining(),
            SessionState::Lost(_) => return,
        };
        let mut cleanups = self.cleanups.subscribe();
        let done = cleanups.wait_for(|count| *count == 0);
        let _ = tokio::time::timeout(remaining.min(CLEANUP_TIMEOUT), done).await;
    }

    /// Triggers an immediate renewal, to find out whether the lease is gone.
    pub(crate) fn check_now(&self) {
        self.check.notify_one();
    }

    /// Returns the FIFO mutex of a name.
    pub(crate) fn turns(&self, name: &Name) -> Arc<Semaphore> {
        let mut turns = self.turns.lock();
        if let Some(turn) = turns.get(name).and_then(Weak::upgrade) {
            return turn;
        }
        // Amortized cleanup of names that are no longer in use.
        if turns.len().is_power_of_two() {
            turns.retain(|_, turn| turn.strong_count() > 0);
        }
        let turn = Arc::new(Semaphore::new(1));
        turns.insert(name.clone(), Arc::downgrade(&turn));
        turn
    }

    /// Acquires the right to [bump the marker](Self::bump_marker).
    pub(crate) async fn marker_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.marker_lock.lock().await
    }

    /// Returns the last known mod revision of the session's key.
    pub(crate) fn marker(&self) -> i64 {
        self.marker.load(Ordering::Acquire)
    }

    /// Returns the condition that lets [`bump_marker`](Self::bump_marker) cancel a create.
    pub(crate) fn if_marker_is(&self, marker: i64) -> Compare {
        use baton_client::pb::compare::CompareResult;
        Compare::mod_revision(keys::session(self.id.0), CompareResult::Equal, marker)
    }

    /// Rewrites the session's key, which cancels all creates in flight.
    pub(crate) fn bump_marker(&self) -> Put {
        Put::new(keys::session(self.id.0), &self.label).lease(self.id.0)
    }

    /// Records a mod revision of the session's key. A stale value only costs the next create a retry.
    pub(crate) fn marker_seen(&self, mod_revision: i64) {
        self.marker.store(mod_revision, Ordering::Release);
    }

    pub(crate) fn get_marker(&self) -> Get {
        Get::key(keys::session(self.id.0)).keys_only()
    }

    /// Retries an idempotent transaction. See [`retry`](Self::retry).
    pub(crate) async fn retry_txn(&self, what: &str, txn: &Txn) -> Result<pb::TxnResponse, Error> {
        let request = || self.client.txn(txn.clone());
        self.retry(what, request).await
    }

    /// Retries an idempotent request for as long as its errors are [transient](is_transient).
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends first, [`Error::Client`] for a permanent error.
    pub(crate) async fn retry<T, F>(
        &self,
        what: &str,
        mut request: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        let mut lost = self.lost();
        let mut backoff = Backoff::new();
        loop {
            tokio::select! {
                biased;
                reason = &mut lost => return Err(Error::Lost(reason)),
                result = request() => match result {
                    Ok(response) => return Ok(response),
                    Err(error) if !is_transient(&error) => return Err(error.into()),
                    Err(error) => tracing::debug!(session = %self.id, "{what} failed; retrying: {error}"),
                }
            }
            tokio::select! {
                biased;
                reason = &mut lost => return Err(Error::Lost(reason)),
                () = backoff.pause() => {}
            }
        }
    }

    /// Retries a request whose outcome must become known, such as the deletion of an orphan key, on any error until the session
    /// ends. Lease renewal pauses while the request takes longer than the margin, and as soon as it is denied permission: the key
    /// blocks its queue, and then only lease expiry can delete it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends first.
    pub(crate) async fn until_settled<T, F>(
        &self,
        mut request: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        let mut lost = self.lost();
        let settled = async {
            let mut backoff = Backoff::new();
            let mut denied = None;
            loop {
                match request().await {
                    Ok(response) => return response,
                    Err(error) => {
                        let refusal = error.refusal();
                        if refusal.is_some_and(Refusal::is_lease_not_found) {
                            self.check_now();
                        }
                        if refusal.is_some_and(Refusal::is_permission_denied) && denied.is_none() {
                            denied = Some(Overdue::new(self));
                        }
                        tracing::debug!(session = %self.id, "retrying a request with an unknown outcome: {error}");
                    }
                }
                backoff.pause().await;
            }
        };
        let late = async {
            tokio::time::sleep(self.margin).await;
            let _overdue = Overdue::new(self);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            // Checked first: the keys of a detached session must not be deleted.
            reason = &mut lost => Err(Error::Lost(reason)),
            response = settled => Ok(response),
            () = late => unreachable!("the future stays pending until it is dropped"),
        }
    }
}

/// Background work that revoking the lease does not replace, such as the release of a job: revocation would count an attempt.
pub(crate) struct Cleanup(watch::Sender<usize>);

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Pauses lease renewal for as long as it exists.
struct Overdue<'a>(&'a Shared);

impl<'a> Overdue<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.overdue.send_modify(|count| *count += 1);
        Self(shared)
    }
}

impl Drop for Overdue<'_> {
    fn drop(&mut self) {
        self.0.overdue.send_modify(|count| *count -= 1);
    }
}
