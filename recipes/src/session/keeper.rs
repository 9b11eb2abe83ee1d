//! The keep-alive task of a session: renews the lease, tracks the deadline, and revokes the lease at the end.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Client, Renewal};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::id::SessionId;
use super::shared::Shared;
use super::state::{LossReason, SessionState};
use crate::Error;
use crate::retry::{BACKOFF_MAX, Backoff};
use crate::telemetry::count_transition;
use crate::timer::Alarm;

pub(super) enum Command {
    Close(oneshot::Sender<Result<(), Error>>),
    Detach,
}

/// How the application has ended a session.
enum End {
    /// It was closed, and its running work has ended.
    Closed,
    /// It was closed, but work is still running at the close timeout.
    TimedOut,
    Detached,
    /// Its last handle was dropped.
    Dropped,
}

/// Waits until the application ends the session, and collects the callers of `close` in `waiting`.
async fn requested_end(
    shared: &Shared,
    commands: &mut mpsc::UnboundedReceiver<Command>,
    waiting: &mut Vec<oneshot::Sender<Result<(), Error>>>,
) -> End {
    let mut drained = pin!(shared.shutdown.drained());
    loop {
        tokio::select! {
            biased;
            is_drained = &mut drained => return if is_drained { End::Closed } else { End::TimedOut },
            command = commands.recv() => match command {
                Some(Command::Close(reply)) => waiting.push(reply),
                Some(Command::Detach) => return End::Detached,
                // `close` may have consumed the last handle.
                None if shared.shutdown.is_closing() => return End::Closed,
                None => return End::Dropped,
            },
        }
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
    /// If the runtime shuts down, the lease is no longer renewed.
    fn drop(&mut self) {
        self.shared.lose(LossReason::Closed);
    }
}

impl Keeper {
    pub(super) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        count_transition("connected");
        let mut waiting = Vec::new();
        let reason = self.renew_until_over(&mut commands, &mut waiting).await;
        // It may have been detached a moment before.
        let result = match self.shared.lose(reason) {
            LossReason::Closed if self.shared.shutdown.has_timed_out() => {
                self.shared.shutdown.holds_ended().await;
                Ok(())
            }
            LossReason::Closed => self.revoke().await,
            // The lease may still exist. Revoking it spares the waiters its expiry, but would take the safety margin from work
            // that is still stopping. So wait until the application has closed the session or dropped its handles and guards.
            LossReason::DeadlinePassed => {
                let end = requested_end(&self.shared, &mut commands, &mut waiting);
                match timeout(self.expired_at().remaining(), end).await {
                    Ok(End::Closed | End::Dropped) => self.revoke().await,
                    Ok(End::TimedOut | End::Detached) | Err(_) => Ok(()),
                }
            }
            _ => Ok(()),
        };
        commands.close();
        while let Some(command) = commands.recv().await {
            if let Command::Close(reply) = command {
                waiting.push(reply);
            }
        }
        for reply in waiting {
            let _ = reply.send(result.clone());
        }
    }

    /// Returns the renewal interval, which fits three renewals before the deadline.
    fn interval(&self) -> Duration {
        (self.ttl - self.shared.margin) / 3
    }

    fn extend_deadline(&mut self, renewal: Renewal) {
        self.until = self.until.max(deadline(renewal, self.shared.margin));
    }

    fn publish(&self, is_safe: bool) {
        let until = self.until;
        let state = if is_safe {
            SessionState::Safe { until }
        } else {
            SessionState::Jeopardy { until }
        };
        let before = *self.shared.state.borrow();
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
        self.shared.state.send_if_modified(|current| {
            if matches!(current, SessionState::Lost(_)) {
                return false;
            }
            let is_new = *current != state;
            *current = state;
            is_new
        });
    }

    async fn renew_until_over(
        &mut self,
        commands: &mut mpsc::UnboundedReceiver<Command>,
        waiting: &mut Vec<oneshot::Sender<Result<(), Error>>>,
    ) -> LossReason {
        let shared = self.shared.clone();
        let mut overdue = shared.overdue.subscribe();
        let mut alarm = Alarm::new();
        // Renewals run concurrently, so that a stuck one does not block the next.
        let mut renewals = FuturesUnordered::new();
        let mut next = self.sent.plus(self.interval());
        let mut end = pin!(requested_end(&shared, commands, waiting));
        loop {
            let is_paused = *overdue.borrow_and_update() > 0;
            let wake = if is_paused {
                self.until
            } else {
                next.min(self.until)
            };
            tokio::select! {
                biased;
                end = &mut end => {
                    match end {
                        End::Closed => shared.cleaned_up().await,
                        End::TimedOut => shared.shutdown.abandon(shared.id),
                        End::Detached => return LossReason::Detached,
                        End::Dropped => {}
                    }
                    return LossReason::Closed;
                }
                Some(result) = renewals.next() => match result {
                    Ok(Some(renewal)) => {
                        self.extend_deadline(renewal);
                        self.publish(!is_paused);
                    }
                    Ok(None) => return LossReason::Revoked,
                    Err(error) => {
                        let error: baton_client::Error = error;
                        tracing::debug!(session = %shared.id, "lease renewal failed: {error}");
                        self.publish(false);
                        let retry_at = BootInstant::now().plus(self.interval().min(BACKOFF_MAX) / 4);
                        next = next.min(retry_at);
                    }
                },
                () = shared.check.notified() => next = BootInstant::now(),
                _ = overdue.changed() => {
                    self.publish(*overdue.borrow() == 0);
                }
                () = alarm.at(wake) => {
                    if self.until.remaining().is_zero() {
                        return LossReason::DeadlinePassed;
                    }
                    if !is_paused {
                        if !renewals.is_empty() {
                            self.publish(false);
                        }
                        self.sent = BootInstant::now();
                        next = self.sent.plus(self.interval());
                        let client = shared.client.clone();
                        let id = shared.id.0;
                        renewals.push(async move { client.renew(id).await });
                    }
                }
            }
        }
    }

    /// Returns when the lease will have expired, even if a renewal without a response has extended it.
    fn expired_at(&self) -> BootInstant {
        self.until.plus(self.shared.margin).plus(self.ttl)
    }

    async fn revoke(&self) -> Result<(), Error> {
        let shared = &self.shared;
        // `close` reports an outage, whereas `shutdown` lets the process exit.
        let give_up = async {
            shared.shutdown.closing_with(true).await;
            tokio::time::sleep(SHUTDOWN_REVOKE_TIMEOUT).await;
            tracing::warn!(session = %shared.id, "cannot revoke the lease: leaving it to expire");
        };
        tokio::select! {
            biased;
            revoked = revoke(&shared.client, shared.id.0, self.expired_at()) => Ok(revoked?),
            () = give_up => Ok(()),
        }
    }
}

/// Revokes a lease. Retries until `expired_at`, when the lease has expired anyway.
pub(crate) async fn revoke(
    client: &Client,
    id: i64,
    expired_at: BootInstant,
) -> Result<(), baton_client::Error> {
    let mut backoff = Backoff::new();
    loop {
        let error = match client.revoke(id).await {
            Ok(_) => return Ok(()),
            Err(error) if error.refusal().is_some_and(|it| it.is_lease_not_found()) => {
                return Ok(());
            }
            Err(error) => error,
        };
        if expired_at.remaining().is_zero() {
            tracing::warn!(session = %SessionId(id), "cannot revoke the lease: {error}");
            return Err(error);
        }
        backoff.pause().await;
    }
}
