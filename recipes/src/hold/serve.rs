//! The task of a granted hold: it fires the signals, serves the owner's commands, and releases.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Reason, RequestId, Txn, v1};
use futures_util::future::{OptionFuture, join};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;
use tracing::Span;

use super::grant::Signals;
use super::kind::{Kind, public_name};
use super::limit::Limit;
use super::reservation::Reservation;
use super::tenure::{Tenure, confirm};
use super::usage::{BRIEF_WAIT, Users};
use super::waiter::{Progress, Waiter};
use crate::response::{needs_transactions, reads, revision};
use crate::session::{Enclosing, Shared, label_of};
use crate::telemetry::{Operation, Stage};
use crate::{Error, LossReason, Name, Token};

/// Delay after which a release that waits for work is logged.
const WARNING_DELAY: Duration = Duration::from_secs(5);

/// Interval at which a delayed handover counts the clones of an `Arc`, which sends no notification.
const HANDOVER_POLL: Duration = Duration::from_millis(10);

/// The task's message to the caller when it has acquired.
pub(super) struct Granted {
    pub(super) token: Token,
    pub(super) blocked_at: i64,
    pub(super) limit: Limit,
    pub(super) span: Span,
    /// In the order of the names.
    pub(super) keys: Vec<String>,
    pub(super) signals: Signals,
    pub(super) users: Users,
    /// Counts the message as a user until the caller has made a grant of it.
    pub(super) in_transit: watch::Receiver<()>,
}

/// `None` means that the conditions for joining did not hold.
pub(super) type Reply = oneshot::Sender<Result<Option<Granted>, Error>>;

/// A command from the holder to its task.
pub(super) enum Command {
    /// Release, and reply with a revision at which the keys were gone.
    Release(oneshot::Sender<Result<i64, Error>>),
    /// Release only the first key.
    ReleaseFirst(Reply),
    /// Grant the hold again once the cluster has confirmed it. A loss is reported by its signal.
    Resume(Reply),
    /// End the grant, and with it the tasks that it has spawned, and grant the same hold again.
    Regrant(Reply),
    HandOver(Box<Handover>),
}

/// A request to end the hold with a handover.
pub(super) struct Handover {
    pub(super) request: v1::HandOverRequest,
    /// The equivalent of `request` in etcd's API. Each runs if the previous one succeeds, and its
    /// failure branch must read the holder's key and the key that would replace it.
    pub(super) txns: Vec<Txn>,
    /// Whether the caller is the only user of the hold.
    pub(super) is_alone: Box<dyn Fn() -> bool + Send + Sync>,
    /// Gets `None` if the successor cannot lead next.
    pub(super) reply: oneshot::Sender<Result<Option<i64>, Error>>,
}

/// Why the task has stopped serving commands.
enum End {
    /// The owner has released the hold, or was dropped.
    Released(Option<oneshot::Sender<Result<i64, Error>>>),
    /// The handover has been sent, with this result, or must first wait for work.
    Handover(Box<Handover>, Option<Result<Option<i64>, Error>>),
    Lost(LossReason),
    /// The keys are deleted even if work is still running.
    Expired,
}

pub(super) struct Serving<'a> {
    pub(super) shared: &'a Shared,
    pub(super) kind: Kind,
    pub(super) names: &'a [Name],
    pub(super) enclosing: &'a Enclosing,
    pub(super) limit: Limit,
    /// The caller's span.
    pub(super) parent: &'a Span,
    pub(super) token: Token,
    pub(super) tenure: Tenure,
    /// The users of the grants of all tenures.
    pub(super) users: watch::Sender<()>,
    pub(super) suspended_at: Option<BootInstant>,
    pub(super) operation: Option<Operation>,
}

impl Serving<'_> {
    pub(super) async fn run(
        mut self,
        mut waiter: Waiter,
        progress: Progress,
        mut reservation: Reservation,
        reply: Reply,
        commands: mpsc::UnboundedReceiver<Command>,
    ) {
        let (shared, token) = (self.shared, self.token);
        let in_use = shared.shutdown.register_guard(self.names[0].clone());
        self.observe();
        let end = self
            .serve(&mut waiter, progress, &mut reservation, reply, commands)
            .await;
        self.record();
        match &end {
            // Nothing is left to protect.
            End::Lost(LossReason::Removed) if self.names.len() == 1 => {}
            End::Expired | End::Handover(_, Some(_)) => {}
            // Work that has no clone of the grant gets the margin.
            End::Lost(LossReason::DeadlinePassed) => {
                self.work_ended(join(self.users.closed(), sleep(shared.margin)))
                    .await;
            }
            End::Released(None) if let Some(at) = self.suspended_at => {
                let margin = sleep(at.plus(shared.margin).remaining());
                self.work_ended(join(self.users.closed(), margin)).await;
            }
            End::Released(_) | End::Lost(_) => self.work_ended(self.users.closed()).await,
            End::Handover(handover, None) => {
                let is_ready = || {
                    self.users.is_closed() || !handover.reply.is_closed() && (handover.is_alone)()
                };
                let ready = async {
                    while !is_ready() {
                        sleep(HANDOVER_POLL).await;
                    }
                };
                self.work_ended(ready).await;
            }
        }
        // A shutdown waits briefly for a reply, but not through an outage.
        let has_caller = matches!(end, End::Released(Some(_)) | End::Handover(..));
        let _cleanup = has_caller.then(|| shared.cleanup());
        drop(in_use);
        // The reservation is dropped before a reply, so that the caller can reacquire at once.
        match end {
            End::Released(Some(reply)) => {
                let left = waiter.release(token).await;
                drop(reservation);
                let _ = reply.send(left);
            }
            End::Handover(handover, result) => {
                let result = match result {
                    Some(result) => result,
                    None => hand_over(shared, &handover, token).await,
                };
                let _ = waiter.leave(Some(token)).await;
                drop(reservation);
                let _ = handover.reply.send(result);
            }
            // Even if a key is gone, a create still in flight could bring it back.
            _ => drop(waiter.leave(Some(token)).await),
        }
    }

    /// Grants the hold, and serves the owner's commands until the hold's signal has fired.
    async fn serve(
        &mut self,
        waiter: &mut Waiter,
        mut progress: Progress,
        reservation: &mut Reservation,
        reply: Reply,
        mut commands: mpsc::UnboundedReceiver<Command>,
    ) -> End {
        let (shared, token) = (self.shared, self.token);
        let (mut reply, mut resuming) = (Some(reply), None::<Reply>);
        // The users of a write lock whose downgrade waits for them.
        let mut writers = None::<watch::Sender<()>>;
        loop {
            if let Some(reply) = reply.take() {
                let keys = waiter.keys().skip(writers.iter().len());
                let keys = keys.map(|key| String::from_utf8_lossy(key).into_owned());
                // If the caller has gone, so has the command sender, and the hold is released below.
                let _ = reply.send(Ok(Some(self.grant(keys.collect(), progress.blocked_at))));
            }
            let confirmation = resuming
                .is_some()
                .then(|| Box::pin(confirm(shared, waiter.exists_txn(token))));
            let may_suspend = self.suspended_at.is_none() && !shared.grace.is_zero();
            let command = tokio::select! {
                biased;
                LossReason::Suspended = self.tenure.period.lost(), if may_suspend => {
                    self.signal(LossReason::Suspended);
                    self.record();
                    self.suspended_at = Some(BootInstant::now());
                    continue;
                }
                // Before the commands, because the holder can see the deadline pass and drop its
                // guard before the keep-alive task has run.
                reason @ LossReason::DeadlinePassed = self.tenure.period.lost() => return self.lose(reason),
                command = commands.recv() => command,
                reason = waiter.hold_ends(&mut progress) => return self.lose(reason),
                () = self.expired() => return End::Expired,
                () = self.forward_signals() => unreachable!("the future stays pending"),
                Some(()) = OptionFuture::from(writers.as_ref().map(watch::Sender::closed)) => {
                    writers = None;
                    if let Err(error) = waiter.release_first(token).await {
                        return self.lose(error.loss().unwrap_or(LossReason::Removed));
                    }
                    reservation.release_first();
                    continue;
                }
                Some(confirmed) = OptionFuture::from(confirmation) => {
                    let caller = resuming.take().filter(|it| !it.is_closed());
                    match (confirmed, caller, self.tenure.loss()) {
                        (Ok(period), Some(caller), None | Some(LossReason::Suspended)) => {
                            // Otherwise a late renewal has prevented the suspension.
                            if !Arc::ptr_eq(&period, &self.tenure.period) {
                                self.tenure = Tenure::new(period);
                                self.observe();
                            }
                            (self.suspended_at, reply) = (None, Some(caller));
                        }
                        (Ok(_), ..) => {}
                        (Err(error), ..) => {
                            tracing::warn!(session = %shared.id, name = %self.names[0], %token, "cannot resume the hold: {error}");
                            return self.lose(error.loss().unwrap_or(LossReason::DeadlinePassed));
                        }
                    }
                    continue;
                }
            };
            let end = match command {
                None => {
                    let kind = self.kind.label();
                    metrics::counter!("baton_recipes_dropped_releases_total", "recipe" => kind)
                        .increment(1);
                    End::Released(None)
                }
                Some(Command::Release(reply)) => End::Released(Some(reply)),
                Some(Command::HandOver(handover)) if (handover.is_alone)() => {
                    let result = hand_over(shared, &handover, token).await;
                    if let Ok(None) | Err(Error::Client(_)) = result {
                        let _ = handover.reply.send(result);
                        continue;
                    }
                    End::Handover(handover, Some(result))
                }
                Some(Command::HandOver(handover)) => End::Handover(handover, None),
                Some(Command::ReleaseFirst(next)) => {
                    let users = self.next_tenure();
                    let _ = tokio::time::timeout(BRIEF_WAIT, users.closed()).await;
                    if !users.is_closed() {
                        writers = Some(users);
                    } else if let Err(error) = waiter.release_first(token).await {
                        let _ = next.send(Err(error));
                        return End::Released(None);
                    } else {
                        reservation.release_first();
                    }
                    reply = Some(next);
                    continue;
                }
                Some(Command::Regrant(next)) => {
                    self.next_tenure();
                    reply = Some(next);
                    continue;
                }
                Some(Command::Resume(caller)) => {
                    resuming = Some(caller);
                    continue;
                }
            };
            self.signal(LossReason::Released);
            return end;
        }
    }

    fn grant(&self, keys: Vec<String>, blocked_at: i64) -> Granted {
        let span = self.operation.as_ref().map(|it| it.span.clone());
        Granted {
            token: self.token,
            blocked_at,
            limit: self.limit,
            span: span.unwrap_or_else(Span::none),
            keys,
            signals: self.tenure.signals(),
            users: Users {
                hold: self.users.clone(),
                tenure: self.tenure.users.clone(),
            },
            in_transit: self.users.subscribe(),
        }
    }

    /// Ends the current grant, and returns its users.
    fn next_tenure(&mut self) -> watch::Sender<()> {
        self.signal(LossReason::Released);
        self.suspended_at = None;
        let next = Tenure::new(self.tenure.period.clone());
        std::mem::replace(&mut self.tenure, next).users
    }

    /// Fires the loss signal. The first reason is final, and the limit can pass before its timer fires.
    fn signal(&self, reason: LossReason) {
        let reason = self.limit.loss().unwrap_or(reason);
        if self.tenure.end(reason) && reason == LossReason::MaxHold {
            self.count_loss(reason);
        }
    }

    fn lose(&self, reason: LossReason) -> End {
        self.signal(reason);
        if self.limit.loss().is_none() {
            self.count_loss(reason);
        }
        End::Lost(reason)
    }

    fn count_loss(&self, reason: LossReason) {
        let (kind, label) = (self.kind.label(), label_of(reason));
        metrics::counter!("baton_recipes_holds_lost_total", "recipe" => kind, "reason" => label)
            .increment(1);
        if matches!(reason, LossReason::Removed | LossReason::MaxHold) {
            tracing::warn!(session = %self.shared.id, name = %self.names[0], token = %self.token, "hold lost: {reason}");
        }
    }

    /// Signals a shutdown and the loss of an enclosing hold. Never resolves: the keys stay until the
    /// owner releases them, because its work may still be running.
    async fn forward_signals(&self) {
        let shutdown = &self.shared.shutdown;
        let stop = async {
            if self.kind != Kind::Election {
                shutdown.runs_ended().await;
                return self.tenure.ask_to_stop();
            }
            // A leader's work has no end of its own.
            shutdown.closing().await;
            self.tenure.ask_to_stop();
            sleep(self.shared.leader_stop_timeout).await;
            self.signal(LossReason::Closed);
        };
        join(stop, async { self.signal(self.enclosing.lost().await) }).await;
        pending().await
    }

    /// Resolves when the hold must be released even if it is in use: one margin after its maximum
    /// hold time, or when it has not been resumed in time. A confirmed session would keep it forever.
    async fn expired(&self) {
        let Shared { margin, grace, .. } = *self.shared;
        let overdue = async {
            self.limit.passed(Duration::ZERO).await;
            self.signal(LossReason::MaxHold);
            self.limit.passed(margin).await;
        };
        let suspended_at = self.suspended_at.filter(|_| !self.enclosing.is_lost());
        let expiry = suspended_at.map(|at| Limit::new(at, Some(grace.max(margin))));
        tokio::select! {
            biased;
            () = overdue => {}
            () = expiry.unwrap_or_default().passed(Duration::ZERO) => drop(self.lose(LossReason::DeadlinePassed)),
        }
    }

    /// Waits for `work`, unless the keys must go or are gone first. Reports work that takes long.
    async fn work_ended(&self, work: impl Future) {
        let report = async {
            let error = || Error::InUse {
                name: public_name(self.names).to_owned(),
            };
            sleep(WARNING_DELAY).await;
            if !self.users.is_closed() {
                tracing::warn!(session = %self.shared.id, "{}", error());
            }
            sleep(
                self.shared
                    .context
                    .close_timeout()
                    .saturating_sub(WARNING_DELAY),
            )
            .await;
            let health = self.shared.context.health_reporter();
            if !self.users.is_closed() {
                health.fail(error());
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            _ = work => {}
            _ = self.shared.abandoned() => {}
            () = self.expired() => {}
            () = report => {}
        }
    }

    /// Starts the span and the metrics of a grant.
    fn observe(&mut self) {
        let operation = self.kind.observe(Stage::Hold, &self.names[0], self.parent);
        self.operation = operation.inspect(|it| it.set_token(self.token));
    }

    /// Ends the span and the metrics, unless they have ended.
    fn record(&mut self) {
        if let Some(mut operation) = self.operation.take() {
            operation.outcome = match self.tenure.loss() {
                Some(LossReason::Released | LossReason::Closed | LossReason::Detached) => "ok",
                _ => "lost",
            };
        }
    }
}

/// Sends a [`Handover`]. Returns `None` if it had no effect.
async fn hand_over(
    shared: &Shared,
    handover: &Handover,
    token: Token,
) -> Result<Option<i64>, Error> {
    let id = RequestId::random();
    let request = || shared.client.hand_over(&handover.request, &id);
    let is = |error: &Error, reason: Reason| match error {
        Error::Client(error) => error.refusal().is_some_and(|it| it.has_reason(reason)),
        _ => false,
    };
    // Boxed to keep the task of every hold small.
    match Box::pin(shared.retry("hand over", request)).await {
        Ok(response) => return Ok(Some(response.fencing_token)),
        Err(Error::Client(error)) if needs_transactions(&shared.client, &error) => {}
        // Only the response is lost, and the failure branch below finds the successor's revision.
        Err(error) if is(&error, Reason::AlreadyApplied) => {}
        Err(error) if is(&error, Reason::Conflict) => return Ok(None),
        Err(error) if is(&error, Reason::NotHeld) => return Err(Error::lost(LossReason::Removed)),
        Err(error) => return Err(error),
    }
    let mut at = None;
    for txn in &handover.txns {
        let response = match shared.retry_txn("hand over", txn).await {
            Err(Error::Client(_)) if at.is_some() => return Err(Error::lost(LossReason::Released)),
            response => response?,
        };
        at = Some(revision(response.header.as_ref()));
        if response.succeeded {
            continue;
        }
        let mut found =
            reads(response).map(|found| found.first().map_or(0, |key| key.create_revision));
        return match (found.next().unwrap_or(0), found.next().unwrap_or(0)) {
            (own, _) if own == token.revision() => Ok(None),
            (_, 0) => Err(Error::lost(LossReason::Removed)),
            // A duplicate of this request may have succeeded.
            (_, since) => Ok(Some(since)),
        };
    }
    Ok(at)
}
