//! The keep-alive task of a session: renews the lease, tracks the deadline, and revokes the lease at the end.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Client, Renewal};
use futures_util::StreamExt;
use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::id::SessionId;
use super::shared::Shared;
use super::state::{LossReason, SessionState};
use crate::Error;
use crate::deadline::unavailable;
use crate::retry::{BACKOFF_MAX, Backoff, is_transient};
use crate::telemetry::count_transition;
use crate::timer::Alarm;

/// Waits until the application has detached the session, or no longer uses it.
async fn requested_end(shared: &Shared, dropped: oneshot::Receiver<()>) -> LossReason {
    let Shared {
        shutdown, context, ..
    } = shared;
    let drained = async {
        if !shutdown
            .drained(context.close_timeout(), &context.workers)
            .await
        {
            shared.signal_loss(LossReason::Closed, true);
            shutdown.time_out(shared.id);
            shutdown.idle().await;
        }
    };
    let closed = async {
        select(pin!(drained), dropped).await;
        shared.cleaned_up().await;
    };
    tokio::select! {
        biased;
        _ = shared.abandoned() => LossReason::Detached,
        () = closed => LossReason::Closed,
    }
}

/// Returns the deadline that a renewal establishes. It counts from when the renewal was sent, the earliest time at which the
/// server can have received it.
pub(super) fn deadline(renewal: Renewal, margin: Duration) -> BootInstant {
    renewal.sent.plus(renewal.ttl).minus(margin)
}

/// Long enough for a failover.
const SHUTDOWN_REVOKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the keep-alive task.
pub(super) struct Keeper {
    pub(super) shared: Arc<Shared>,
    pub(super) ttl: Duration,
    /// When the last renewal was sent.
    pub(super) sent: BootInstant,
    /// The latest deadline that a successful renewal has established.
    pub(super) until: BootInstant,
}

impl Drop for Keeper {
    /// Also ends the session after a panic, because the lease is no longer renewed.
    fn drop(&mut self) {
        self.shared.lose(LossReason::Closed);
        self.shared.shutdown.finish(Ok(()));
    }
}

impl Keeper {
    pub(super) async fn run(mut self, dropped: oneshot::Receiver<()>) {
        count_transition("connected");
        let shared = self.shared.clone();
        let mut end = pin!(requested_end(&shared, dropped));
        let mut reason = tokio::select! {
            biased;
            reason = &mut end => reason,
            reason = self.renew_until_lost() => reason,
        };
        shared.lose(reason);
        // The lease may still exist, and a new Raft leader extends it. Revoking it spares the
        // waiters its expiry, but must not overtake work that is still stopping. Work that has only
        // a view of the session gets the margin.
        if reason == LossReason::DeadlinePassed {
            let stopped = async {
                sleep(self.until.plus(shared.margin).remaining()).await;
                shared.shutdown.idle().await;
            };
            reason = tokio::select! {
                biased;
                reason = end => reason,
                () = stopped => LossReason::Closed,
            };
        }
        if reason == LossReason::Closed && shared.lost().now() != Some(LossReason::Detached) {
            self.revoke().await;
        }
    }

    /// Returns the renewal interval, which fits three renewals before the deadline.
    fn interval(&self) -> Duration {
        (self.ttl - self.shared.margin) / 3
    }

    fn extend_deadline(&mut self, renewal: Renewal) {
        self.until = self.until.max(deadline(renewal, self.shared.margin));
        let doubted = &self.shared.doubted;
        doubted.send_if_modified(|at| at.take_if(|at| *at <= renewal.sent).is_some());
    }

    fn publish(&self, is_safe: bool) {
        let until = self.until;
        let state = if is_safe {
            SessionState::Safe { until }
        } else {
            SessionState::Jeopardy { until }
        };
        let period = self.shared.period();
        let before = *period.state.borrow();
        match before {
            SessionState::Lost(_) => return,
            SessionState::Safe { .. } if !is_safe => {
                count_transition("at_risk");
                tracing::warn!(
                    session = %self.shared.id,
                    remaining = ?until.remaining(),
                    "session in jeopardy: lease renewal is overdue"
                );
            }
            SessionState::Jeopardy { .. } if is_safe => {
                count_transition("connected");
                tracing::info!(session = %self.shared.id, "session safe again");
            }
            _ => {}
        }
        // `detach` sets the state from outside this task, and is final.
        period.state.send_if_modified(|current| {
            if matches!(current, SessionState::Lost(_)) {
                return false;
            }
            let is_new = *current != state;
            *current = state;
            is_new
        });
    }

    async fn renew_until_lost(&mut self) -> LossReason {
        let shared = self.shared.clone();
        let mut overdue = shared.overdue.subscribe();
        let mut doubted = shared.doubted.subscribe();
        doubted.mark_changed();
        let mut alarm = Alarm::new();
        // Renewals run concurrently, so that a stuck one does not block the next.
        let mut renewals = FuturesUnordered::new();
        let mut next = self.sent.plus(self.interval());
        let mut is_suspended = false;
        loop {
            let is_paused = *overdue.borrow_and_update() > 0;
            let limit = match is_suspended {
                true => self.until.plus(shared.grace),
                // A loss signal has fired, so a late renewal must not save this period.
                false
                    if shared
                        .period()
                        .lost()
                        .now()
                        .is_some_and(LossReason::is_unconfirmed) =>
                {
                    BootInstant::now()
                }
                false => self.until,
            };
            let wake = if is_paused { limit } else { next.min(limit) };
            tokio::select! {
                biased;
                Some(result) = renewals.next() => match result {
                    Ok(Ok(renewal)) if is_suspended && !limit.remaining().is_zero() => {
                        if deadline(renewal, shared.margin).remaining().is_zero() {
                            next = BootInstant::now();
                            continue;
                        }
                        self.extend_deadline(renewal);
                        shared.confirm(self.until);
                        is_suspended = false;
                        renewals.clear();
                        // One of those renewals may have been a check.
                        doubted.mark_changed();
                    }
                    Ok(_) if is_suspended => return LossReason::DeadlinePassed,
                    Ok(Ok(renewal)) => {
                        self.extend_deadline(renewal);
                        self.publish(!is_paused);
                    }
                    Ok(Err(reason)) => return reason,
                    Err(error) => {
                        tracing::debug!(session = %shared.id, "lease renewal failed: {error}");
                        self.publish(false);
                        let retry_at = BootInstant::now().plus(self.interval().min(BACKOFF_MAX) / 4);
                        next = next.min(retry_at);
                    }
                },
                // Even while paused: a cleanup cannot settle once the lease is gone.
                _ = doubted.changed() => {
                    if doubted.borrow().is_some() {
                        renewals.push(renew(&shared, is_suspended));
                    }
                }
                _ = overdue.changed() => {
                    self.publish(*overdue.borrow() == 0);
                }
                () = alarm.at(wake) => {
                    if limit.remaining().is_zero() {
                        if is_suspended || shared.grace.is_zero() {
                            return LossReason::DeadlinePassed;
                        }
                        shared.suspend();
                        is_suspended = true;
                        // An ordinary renewal may not tell a restored cluster from the original.
                        renewals.clear();
                        next = BootInstant::now();
                    } else if !is_paused {
                        if !renewals.is_empty() {
                            self.publish(false);
                        }
                        self.sent = BootInstant::now();
                        next = self.sent.plus(self.interval());
                        renewals.push(renew(&shared, is_suspended));
                    }
                }
            }
        }
    }

    /// Returns when the lease expires if no election extends it, even after a lost response.
    fn expired_at(&self) -> BootInstant {
        self.until.plus(self.shared.margin).plus(self.ttl)
    }

    /// Revokes the lease. Until this task ends, the session's holds keep releasing.
    async fn revoke(&self) {
        let shared = &self.shared;
        let release_caller = async {
            shared.shutdown.closing().await;
            sleep(SHUTDOWN_REVOKE_TIMEOUT).await;
            tracing::warn!(session = %shared.id, "cannot revoke the lease: leaving it to expire");
            shared.shutdown.finish(Ok(()));
            pending().await
        };
        // The attempts last as long as the handle.
        let give_up = async {
            shared.context.thread.handles.closed().await;
            sleep(self.expired_at().remaining().max(SHUTDOWN_REVOKE_TIMEOUT)).await;
        };
        tokio::select! {
            biased;
            result = revoke_lease(shared.client.clone(), shared.id.0) => {
                shared.shutdown.finish(result.map_err(Error::from));
            }
            () = release_caller => {}
            () = give_up => {}
        }
    }
}

/// Renews the lease, or returns why the session is lost.
async fn renew(
    shared: &Shared,
    is_suspended: bool,
) -> Result<Result<Renewal, LossReason>, baton_client::Error> {
    let (seen, incarnation) = (shared.seen.clone(), shared.seen.incarnation);
    let renewal = shared.client.renew_checked(shared.id.0, shared.ttl, seen);
    let renewal = renewal.await?;
    let is_same = match shared.client.incarnation() {
        // A confirmation needs proof that the cluster is the same.
        0 => !is_suspended,
        current => incarnation == 0 || incarnation == current,
    };
    if !is_same {
        tracing::warn!(session = %shared.id, "the cluster was reset or restored");
    }
    Ok(match renewal {
        None => Err(LossReason::Revoked),
        Some(renewal) if is_same => Ok(renewal),
        // The restored cluster has a copy of the lease and its keys, which needs the same cleanup
        // as a lease that may have outlived its deadline.
        Some(_) => Err(LossReason::DeadlinePassed),
    })
}

/// Revokes a lease. In an outage, fails at `expired_at`, and continues in the background.
pub(crate) async fn revoke(
    client: &Client,
    id: i64,
    expired_at: BootInstant,
) -> Result<(), baton_client::Error> {
    let limit = expired_at.remaining();
    match timeout(limit, tokio::spawn(revoke_lease(client.clone(), id))).await {
        Ok(Ok(result)) => result,
        _ => Err(unavailable(client, limit)),
    }
}

/// Retries until the cluster responds, because the next Raft leader extends the lease.
async fn revoke_lease(client: Client, id: i64) -> Result<(), baton_client::Error> {
    let mut backoff = Backoff::new();
    loop {
        match client.revoke(id).await {
            Err(error) if is_transient(&error) => backoff.pause().await,
            Err(error) if !error.refusal().is_some_and(|it| it.is_lease_not_found()) => {
                tracing::warn!(session = %SessionId(id), "cannot revoke the lease: {error}");
                return Err(error);
            }
            _ => return Ok(()),
        }
    }
}
