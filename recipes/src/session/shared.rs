//! The session state that handles and tasks share, and retry loops that last as long as the session.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::v1::Wait;
use baton_client::{BootInstant, Client, Compare, Get, Put, Refusal, Seen, Txn, pb};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;
use tokio::sync::{Semaphore, watch};

use super::baton::Context;
use super::id::SessionId;
use super::key_numbers::KeyNumbers;
use super::nesting::Enclosing;
use super::period::Period;
use super::shared_reads::SharedReads;
use super::shutdown::{CLEANUP_TIMEOUT, Shutdown};
use super::state::{LossReason, Lost, SessionState, label_of};
use crate::retry::{Backoff, is_transient};
use crate::telemetry::count_transition;
use crate::{Error, Name};

/// Number of waiters that leave their queues at once, so that thousands do not delay the session's
/// other requests.
pub(super) const WITHDRAWALS_MAX: usize = 64;

/// Failed attempts after which a request that [must settle](Shared::until_settled) is overdue. A
/// time limit would let one slow attempt, such as at a hung member, cost the session's other holds.
const OVERDUE_AFTER_FAILURES: u32 = 5;

/// The state that a session's handles share with its tasks. It does not keep the session alive.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) id: SessionId,
    /// The highest revision of the session's fencing tokens and renewals.
    pub(crate) seen: Arc<Seen>,
    pub(super) label: String,
    pub(super) ttl: Duration,
    pub(crate) margin: Duration,
    /// Zero if the session is never suspended.
    pub(crate) grace: Duration,
    pub(crate) leader_stop_timeout: Duration,
    pub(super) period: watch::Sender<Arc<Period>>,
    /// Fires when the session ends, but not when it is suspended.
    pub(super) lost: watch::Sender<Option<LossReason>>,
    /// Fires when the keys need no more cleanup, which is later than `lost` after a passed
    /// deadline or close timeout.
    pub(super) abandoned: watch::Sender<Option<LossReason>>,
    /// Notified whenever a request has been [settled](Self::until_settled).
    pub(crate) settled: watch::Sender<()>,
    /// Number of requests that [keep failing to settle](Self::until_settled). While there are any,
    /// the lease is not renewed: losing the session is better than leaving an orphan key.
    pub(super) overdue: watch::Sender<usize>,
    /// Number of [cleanups](Cleanup) in progress.
    pub(super) cleanups: watch::Sender<usize>,
    /// Time of the last sign that the lease is gone. A later renewal clears it.
    pub(super) doubted: watch::Sender<Option<BootInstant>>,
    /// Last known mod revision of the session's key, or 0 if it was never written. Every create is conditional on it.
    pub(super) marker: AtomicI64,
    /// Serializes writes of the session's key, which would otherwise invalidate each other's conditions.
    pub(super) marker_lock: tokio::sync::Mutex<()>,
    pub(crate) context: Arc<Context>,
    pub(crate) key_numbers: KeyNumbers,
    pub(crate) withdrawals: Semaphore,
    /// The oldest key of each wait queue.
    pub(crate) first_keys: SharedReads<Option<KeyValue>>,
    /// The deadlock that blocks each wait queue, if any.
    pub(crate) cycles: SharedReads<Result<Vec<Wait>, baton_client::Error>>,
    /// An in-process mutex for each key that a session has only once, and for joining each queue.
    pub(super) turns: Lock<BTreeMap<Name, Weak<Semaphore>>>,
    pub(crate) shutdown: Shutdown,
}

impl Shared {
    /// Returns the current period, which may have ended.
    pub(crate) fn period(&self) -> Arc<Period> {
        self.period.borrow().clone()
    }

    /// Returns a period that has not ended. After the deadline, waits for the verdict of the
    /// keep-alive task, because a renewal can still succeed. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session has ended.
    pub(crate) async fn live(&self) -> Result<Arc<Period>, Error> {
        let mut periods = self.period.subscribe();
        loop {
            let period = periods.borrow_and_update().clone();
            let mut state = period.state.subscribe();
            if period.loss().is_none() {
                return Ok(period);
            }
            tokio::select! {
                biased;
                reason = self.lost() => return Err(Error::lost(reason)),
                _ = periods.changed() => {}
                _ = state.changed() => {}
            }
        }
    }

    /// Resolves when the session has ended. Unlike the public signal, it ignores a suspension.
    pub(crate) fn lost(&self) -> Lost {
        Lost::new(self.lost.subscribe())
    }

    /// Resolves when cleanups may stop: the lease is gone, is being revoked, or must be left alone.
    pub(crate) fn abandoned(&self) -> Lost {
        Lost::new(self.abandoned.subscribe())
    }

    /// Whether `enclosing` is work that a shutdown of this session waits for.
    pub(crate) fn runs(&self, enclosing: &Enclosing) -> bool {
        enclosing.includes(self.id) || self.context.has_worker_in(enclosing)
    }

    /// Resolves when a wait for a hold or a job must fail: an enclosing hold is lost, or the session is closing. Running work
    /// may still acquire during a shutdown, unless the wait `always_stops`, as that of a candidate or worker does.
    pub(crate) async fn interrupted(&self, enclosing: &Enclosing, always_stops: bool) -> Error {
        let is_served = !always_stops && self.runs(enclosing);
        let reason = tokio::select! {
            biased;
            reason = enclosing.lost() => reason,
            () = self.shutdown.closing(), if !is_served => LossReason::Closed,
        };
        let loss = self.period().loss();
        Error::lost(
            loss.filter(|it| *it != LossReason::Suspended)
                .unwrap_or(reason),
        )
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
        if self.shutdown.is_closing() && !self.runs(&enclosing) {
            return Err(Error::lost(LossReason::Closed));
        }
        Ok(acquired)
    }

    /// Ends the current period, but not the session.
    pub(super) fn suspend(&self) {
        self.period.send_if_modified(|period| {
            if self.lost.borrow().is_none() {
                let reason = LossReason::Suspended;
                period.state.send_replace(SessionState::Lost(reason));
                period.lost.send_replace(Some(reason));
            }
            false
        });
        tracing::warn!(session = %self.id, grace = ?self.grace, "session suspended: its deadline has passed");
        count_transition("suspended");
    }

    /// Begins a new period in a suspended session.
    pub(super) fn confirm(&self, until: BootInstant) {
        self.period.send_if_modified(|period| {
            let is_suspended = self.lost.borrow().is_none();
            if is_suspended {
                *period = Arc::new(Period::new(until, self.grace));
            }
            is_suspended
        });
        tracing::info!(session = %self.id, "suspended session confirmed");
        count_transition("connected");
    }

    /// Marks the session as lost. The first reason is final.
    pub(super) fn lose(&self, reason: LossReason) {
        self.signal_loss(reason, reason == LossReason::DeadlinePassed);
    }

    /// Fires the loss signals. If `keeps_lease`, each hold must still delete its own keys.
    pub(super) fn signal_loss(&self, reason: LossReason, keeps_lease: bool) {
        let mut earlier = None;
        // The period's lock orders this with a suspension or a confirmation on another thread.
        self.period.send_if_modified(|period| {
            earlier = *self.lost.borrow();
            let first = earlier.unwrap_or(reason);
            // In this order, so that a woken task sees the state, and leaves detached keys alone.
            let (state, lost) = (&period.state, SessionState::Lost(first));
            state.send_if_modified(|state| std::mem::replace(state, lost) != lost);
            if !keeps_lease {
                self.abandoned.send_replace(Some(first));
            }
            self.lost.send_replace(Some(first));
            period.lost.send_replace(Some(first));
            false
        });
        if earlier.is_none() {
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
    }

    /// Spawns cleanup work on the handle's thread.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.context.thread.runtime.spawn(work);
    }

    /// Registers background work that should finish before the session is closed.
    pub(crate) fn cleanup(&self) -> Cleanup {
        self.cleanups.send_modify(|count| *count += 1);
        Cleanup(self.cleanups.clone())
    }

    /// Waits briefly until no [cleanup](Cleanup) is in progress, but not beyond the session's deadline.
    pub(crate) async fn cleaned_up(&self) {
        let remaining = self.period().remaining();
        let mut cleanups = self.cleanups.subscribe();
        let done = cleanups.wait_for(|count| *count == 0);
        let _ = tokio::time::timeout(remaining.min(CLEANUP_TIMEOUT), done).await;
    }

    /// Triggers an immediate renewal, to find out whether the lease is gone.
    pub(crate) fn check_now(&self) {
        self.doubted.send_replace(Some(BootInstant::now()));
    }

    /// Like [`live`](Self::live), but also waits for the result of a [check](Self::check_now).
    pub(super) async fn verified(&self) -> Result<(), Error> {
        let mut doubted = self.doubted.subscribe();
        tokio::select! {
            biased;
            reason = self.lost() => return Err(Error::lost(reason)),
            _ = doubted.wait_for(Option::is_none) => {}
        }
        self.live().await.map(drop)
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
        request: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        self.retry_until(self.lost(), what, request).await
    }

    /// Whether the recipes take the server path. Waits through an outage.
    pub(crate) async fn has_baton_api(&self) -> Result<bool, Error> {
        let ask = || self.client.has_baton_api();
        self.retry("read the capabilities", ask).await
    }

    /// Like [`retry`](Self::retry), but gives up at `lost`.
    pub(crate) async fn retry_until<T, F>(
        &self,
        mut lost: Lost,
        what: &str,
        mut request: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        let mut backoff = Backoff::new();
        loop {
            tokio::select! {
                biased;
                reason = &mut lost => return Err(Error::lost(reason)),
                result = request() => match result {
                    Ok(response) => return Ok(response),
                    Err(error) if !is_transient(&error) => return Err(error.into()),
                    Err(error) => tracing::debug!(session = %self.id, "{what} failed; retrying: {error}"),
                }
            }
            tokio::select! {
                biased;
                reason = &mut lost => return Err(Error::lost(reason)),
                () = backoff.pause() => {}
            }
        }
    }

    /// Retries a request whose outcome must become known, such as the deletion of an orphan key, on any error until the session
    /// ends. Lease renewal pauses while the request keeps failing: the key blocks its queue, and
    /// then only lease expiry can delete it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends first.
    pub(crate) async fn until_settled<T, F>(&self, request: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        self.settle_until(self.lost(), request).await
    }

    /// Like [`until_settled`](Self::until_settled), but gives up at `lost`. A cleanup in the
    /// background passes [`abandoned`](Self::abandoned), because a new Raft leader extends the
    /// lease of a lost session.
    pub(crate) async fn settle_until<T, F>(
        &self,
        mut lost: Lost,
        mut request: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, baton_client::Error>>,
    {
        let settled = async {
            let mut backoff = Backoff::new();
            let (mut failures, mut overdue) = (0u32, None);
            loop {
                // A hung member must not block the waiters for longer than a crashed holder would.
                let attempt = tokio::time::timeout(self.ttl, request()).await;
                let timed_out = |_| baton_client::Error::Unknown {
                    reason: format!("request timed out after {:?}", self.ttl),
                };
                match attempt.map_err(timed_out).and_then(|result| result) {
                    Ok(response) => {
                        self.settled.send_replace(());
                        return Ok(response);
                    }
                    Err(error) => {
                        if let Some(reason) = self.lost().now().filter(|_| !is_transient(&error)) {
                            return Err(Error::lost(reason));
                        }
                        if error.refusal().is_some_and(Refusal::is_lease_not_found) {
                            self.check_now();
                        }
                        failures = failures.saturating_add(1);
                        if failures >= OVERDUE_AFTER_FAILURES {
                            overdue.get_or_insert_with(|| Overdue::new(self));
                        }
                        tracing::debug!(session = %self.id, "retrying a request with an unknown outcome: {error}");
                    }
                }
                backoff.pause().await;
            }
        };
        tokio::select! {
            biased;
            // Checked first: the keys of a detached session must not be deleted.
            reason = &mut lost => Err(Error::lost(reason)),
            result = settled => result,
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
