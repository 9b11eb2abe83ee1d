//! The task behind a hold: it joins the queues, waits, serves the holder's commands and cleans up.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Txn};
use bytes::Bytes;
use futures_util::future::{OptionFuture, join, select_all};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;
use tracing::Span;

use super::deadlock::NestedWait;
use super::foreign_keys;
use super::grant::Signals;
use super::kind::Kind;
use super::limit::Limit;
use super::reservation::Reservation;
use super::step::Step;
use super::tenure::{Tenure, confirm};
use super::waiter::{EnterError, Entry, Progress, Waiter};
use crate::deadline::Deadline;
use crate::response::{reads, revision};
use crate::session::{Enclosing, Period, Shared, label_of};
use crate::telemetry::{Operation, Stage};
use crate::{Error, LossReason, Name, Token};

/// A position in a wait queue: the number of waiters and holders ahead at the time of joining.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

pub(super) type OnEnqueued = Box<dyn FnOnce(Position) + Send>;

pub(super) struct Attempt {
    pub(super) names: Vec<Name>,
    pub(super) kind: Kind,
    pub(super) value: Bytes,
    pub(super) entry: Entry,
    pub(super) on_enqueued: Option<OnEnqueued>,
    /// Dropped when the task ends.
    pub(super) over: Option<oneshot::Sender<()>>,
    pub(super) max_hold: Option<Duration>,
    pub(super) deadline: Option<Deadline>,
    /// The period in which the attempt began.
    pub(super) period: Arc<Period>,
    pub(super) began: BootInstant,
    /// The caller's span.
    pub(super) parent: Span,
    pub(super) enclosing: Enclosing,
}

/// The task's message to the caller when it has acquired.
pub(super) struct Granted {
    pub(super) token: Token,
    pub(super) blocked_at: i64,
    pub(super) limit: Limit,
    pub(super) span: Span,
    /// In the order of the names.
    pub(super) keys: Vec<String>,
    pub(super) signals: Signals,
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
    /// End the hold with this transaction. Its failure branch must read the holder's key and the key that would replace it.
    EndBy(Txn, oneshot::Sender<Result<Option<i64>, Error>>),
}

impl Attempt {
    /// Drops `_running` after the reservation, which the next attempt may need.
    pub(super) async fn run(
        self,
        _running: watch::Sender<()>,
        shared: Arc<Shared>,
        mut reservation: Reservation,
        mut reply: Reply,
        mut commands: mpsc::UnboundedReceiver<Command>,
    ) {
        let kind = self.kind.label();
        let _over = self.over;
        let positions = std::mem::take(&mut reservation.positions);
        let mut waiter = Waiter::new(shared.clone(), positions);
        let entered = waiter
            .enter(&self.value, &self.entry, || !reply.is_closed())
            .await;
        reservation.joining = None;
        let mut progress = match entered {
            Ok(progress) => progress,
            Err(error) => {
                match error {
                    EnterError::Taken => drop(reply.send(Ok(None))),
                    EnterError::Abandoned => drop(reply),
                    EnterError::Failed(error) => drop(reply.send(Err(error))),
                }
                let _ = waiter.leave(None).await;
                return;
            }
        };
        if self.entry != Entry::Wait && progress.step != Step::Hold {
            // Leave first, or the key could block the caller's next try.
            let _ = waiter.leave(Some(progress.token)).await;
            drop(reservation);
            let _ = reply.send(Ok(None));
            return;
        }
        if let Some(callback) = self.on_enqueued
            && let Ok(ahead) = waiter.ahead(&progress).await
        {
            // Run the callback in its own task, so that a panic in it cannot skip the cleanup.
            let _ = tokio::spawn(async move { callback(Position(ahead)) }).await;
        }
        if progress.step != Step::Hold {
            let mut lost = shared.lost();
            let collision = async {
                match self.kind {
                    // These directories are reserved, so no name collides with them.
                    Kind::Permits(_) | Kind::Queue => pending().await,
                    _ => {
                        let checks = self
                            .names
                            .iter()
                            .map(|name| Box::pin(foreign_keys::until_collision(&shared, name)));
                        select_all(checks).await.0
                    }
                }
            };
            let key = waiter.keys().next().cloned().unwrap_or_default();
            let mut nested = NestedWait::new(shared.clone(), key, progress.token);
            // A wait with a timeout ends by itself, and an idle worker blocks no holder.
            let can_deadlock = self.deadline.is_none()
                && self.kind != Kind::Queue
                && self.enclosing.includes(shared.id);
            let deadlock =
                async { Box::pin(nested.until_deadlock(&self.enclosing, &self.names)).await };
            let waited = tokio::select! {
                biased;
                () = reply.closed() => None,
                reason = &mut lost => Some(Err(Error::Lost(reason))),
                waited = waiter.wait(&mut progress) => Some(waited),
                error = collision => Some(Err(error)),
                error = deadlock, if can_deadlock => Some(Err(error)),
                error = Deadline::passed(self.deadline) => Some(Err(error)),
            };
            if !matches!(waited, Some(Ok(()))) {
                let error = waited.and_then(Result::err);
                return withdraw(&shared, &mut waiter, progress.token, reply, error).await;
            }
        }
        let mut period = self.period;
        if period.loss().is_some() {
            let confirmed = tokio::select! {
                biased;
                () = reply.closed() => Err(None),
                confirmed = Box::pin(confirm(&shared, waiter.exists_txn(progress.token))) => confirmed.map_err(Some),
            };
            period = match confirmed {
                Ok(period) => period,
                Err(error) => {
                    return withdraw(&shared, &mut waiter, progress.token, reply, error).await;
                }
            };
        }
        let now = BootInstant::now();
        metrics::histogram!("baton_recipes_wait_seconds", "recipe" => kind)
            .record(now.since(self.began).as_secs_f64());
        let (_task, token) = (shared.shutdown.hold_task(), progress.token);
        let terms = Terms {
            kind: self.kind,
            names: &self.names,
            enclosing: &self.enclosing,
            limit: Limit::new(now, self.max_hold),
            parent: &self.parent,
            period,
        };
        serve_hold(
            &shared,
            &mut waiter,
            progress,
            reservation,
            reply,
            &mut commands,
            terms,
        )
        .await;
        if shared.shutdown.must_release(token) && !self.enclosing.includes(shared.id) {
            waiter.try_remove(token).await;
        }
        metrics::histogram!("baton_recipes_hold_seconds", "recipe" => kind)
            .record(BootInstant::now().since(now).as_secs_f64());
    }
}

/// Removes a waiter from its queues, and reports `error` meanwhile.
async fn withdraw(
    shared: &Shared,
    waiter: &mut Waiter,
    token: Token,
    mut reply: Reply,
    error: Option<Error>,
) {
    let mut settled = shared.settled.subscribe();
    let report = async {
        let Some(error) = error else { return };
        // A wait in an outage also reaches its timeout, so the cluster must have responded since.
        if matches!(error, Error::TimedOut(_)) {
            tokio::select! {
                biased;
                _ = settled.changed() => {}
                () = reply.closed() => {}
            }
        }
        let _ = reply.send(Err(error));
    };
    let leave = async {
        let _permit = shared.withdrawals.acquire().await;
        let _ = waiter.leave(Some(token)).await;
    };
    join(report, leave).await;
}

/// The properties of a hold that never change.
struct Terms<'a> {
    kind: Kind,
    names: &'a [Name],
    enclosing: &'a Enclosing,
    limit: Limit,
    /// The caller's span.
    parent: &'a Span,
    /// The period of the first grant.
    period: Arc<Period>,
}

/// Serves the holder's commands until the hold ends.
async fn serve_hold(
    shared: &Shared,
    waiter: &mut Waiter,
    mut progress: Progress,
    mut reservation: Reservation,
    mut reply: Reply,
    commands: &mut mpsc::UnboundedReceiver<Command>,
    terms: Terms<'_>,
) {
    let (kind, limit, token) = (terms.kind.label(), terms.limit, progress.token);
    let count_loss = |reason| {
        metrics::counter!(
            "baton_recipes_holds_lost_total", "recipe" => kind, "reason" => label_of(reason)
        )
        .increment(1);
    };
    let observe = || {
        let operation = terms
            .kind
            .observe(Stage::Hold, &terms.names[0], terms.parent);
        operation.inspect(|it| it.set_token(token))
    };
    let mut operation = observe();
    let mut tenure = Tenure::new(terms.period.clone());
    'hold: loop {
        let span = operation.as_ref().map(|it| it.span.clone());
        let granted = Granted {
            token,
            blocked_at: progress.blocked_at,
            limit,
            span: span.unwrap_or_else(Span::none),
            keys: waiter
                .keys()
                .map(|key| String::from_utf8_lossy(key).into_owned())
                .collect(),
            signals: tenure.signals(),
        };
        // If the caller has gone, so has the command sender, and the loop below releases.
        let _ = reply.send(Ok(Some(granted)));
        // The first reason is final, and the limit can pass before its timer fires.
        let signal = |reason: LossReason| {
            let reason = limit.loss().unwrap_or(reason);
            if tenure.end(reason) && reason == LossReason::MaxHold {
                count_loss(reason);
                tracing::warn!(session = %shared.id, name = %terms.names[0], "hold lost: {reason}");
            }
        };
        let (mut suspended_at, mut resuming) = (None, None::<Reply>);
        loop {
            // The keys stay until the holder releases them, because its work may still be running.
            let forward_loss = async {
                signal(terms.enclosing.lost().await);
                pending::<()>().await;
            };
            // A leader's work has no end of its own, so a shutdown stops it.
            let stepped_down = async {
                shared.shutdown.closing_with(true).await;
                tenure.step_down();
                sleep(shared.leader_stop_timeout).await;
                signal(LossReason::Closed);
                sleep(shared.margin).await;
                // A callback that blocks its thread has not been dropped yet.
                if !shared.shutdown.forget_guard(token) {
                    pending::<()>().await;
                }
            };
            let overdue = async {
                limit.passed(Duration::ZERO).await;
                signal(LossReason::MaxHold);
                limit.passed(shared.margin).await;
            };
            // A confirmed session would keep a forgotten hold forever.
            let expiry = suspended_at
                .filter(|_| !terms.enclosing.is_lost())
                .map(|at| Limit::new(at, Some(shared.grace.max(shared.margin))));
            let confirmation = resuming
                .is_some()
                .then(|| Box::pin(confirm(shared, waiter.exists_txn(token))));
            let may_suspend = suspended_at.is_none() && !shared.grace.is_zero();
            let command = tokio::select! {
                biased;
                LossReason::Suspended = tenure.period.lost(), if may_suspend => {
                    signal(LossReason::Suspended);
                    record(&mut operation, tenure.loss());
                    suspended_at = Some(BootInstant::now());
                    continue;
                }
                event = next_event(&tenure.period, commands, waiter.hold_ends(&mut progress)) => match event {
                    Ok(command) => command,
                    Err(reason) => {
                        signal(reason);
                        record(&mut operation, tenure.loss());
                        if limit.loss().is_none() {
                            count_loss(reason);
                        }
                        match reason {
                            LossReason::Removed => tracing::warn!(session = %shared.id, name = %terms.names[0], %token, "hold lost: {reason}"),
                            LossReason::DeadlinePassed => Box::pin(work_stopped(shared, commands, limit)).await,
                            _ => break 'hold,
                        }
                        // Even if a key is gone, a create still in flight could bring it back.
                        let _ = waiter.leave(Some(token)).await;
                        break 'hold;
                    }
                },
                () = overdue => {
                    let _ = waiter.leave(Some(token)).await;
                    break 'hold;
                }
                () = stepped_down, if terms.kind == Kind::Election => {
                    let _ = waiter.leave(Some(token)).await;
                    break 'hold;
                }
                () = forward_loss => unreachable!("the future stays pending until it is dropped"),
                () = expiry.unwrap_or_default().passed(Duration::ZERO) => {
                    signal(LossReason::DeadlinePassed);
                    count_loss(LossReason::DeadlinePassed);
                    let _ = waiter.leave(Some(token)).await;
                    break 'hold;
                }
                Some(confirmed) = OptionFuture::from(confirmation) => {
                    let caller = resuming.take().filter(|it| !it.is_closed());
                    match (confirmed, caller, tenure.loss()) {
                        (Ok(period), Some(caller), None | Some(LossReason::Suspended)) => {
                            // Otherwise a late renewal has prevented the suspension.
                            if !Arc::ptr_eq(&period, &tenure.period) {
                                (tenure, operation) = (Tenure::new(period), observe());
                            }
                            reply = caller;
                            break;
                        }
                        (Ok(_), ..) => continue,
                        (Err(error), ..) => {
                            tracing::warn!(session = %shared.id, name = %terms.names[0], %token, "cannot resume the hold: {error}");
                            let reason = match error {
                                Error::Lost(reason) => reason,
                                _ => LossReason::DeadlinePassed,
                            };
                            signal(reason);
                            count_loss(reason);
                            let _ = waiter.leave(Some(token)).await;
                            break 'hold;
                        }
                    }
                }
            };
            let leave = async |waiter: &mut Waiter| {
                signal(LossReason::Released);
                waiter.leave(Some(token)).await
            };
            match command {
                None => {
                    metrics::counter!("baton_recipes_dropped_releases_total", "recipe" => kind)
                        .increment(1);
                    // Blocking work can outlive the future that a suspension has dropped.
                    if let Some(at) = suspended_at {
                        sleep(at.plus(shared.margin).remaining()).await;
                    }
                    let _ = leave(waiter).await;
                    break 'hold;
                }
                Some(Command::Release(released)) => {
                    signal(LossReason::Released);
                    let left = waiter.release(token).await;
                    // Before the reply, so that the caller can reacquire at once.
                    drop(reservation);
                    let _ = released.send(left);
                    break 'hold;
                }
                Some(Command::EndBy(txn, ended)) => {
                    let end = end_by(shared, txn, token).await;
                    if let Ok(None) | Err(Error::Client(_)) = end {
                        let _ = ended.send(end);
                        continue;
                    }
                    let _ = leave(waiter).await;
                    drop(reservation);
                    let _ = ended.send(end);
                    break 'hold;
                }
                Some(Command::ReleaseFirst(next)) => {
                    signal(LossReason::Released);
                    if let Err(error) = waiter.release_first(token).await {
                        let _ = next.send(Err(error));
                        let _ = waiter.leave(Some(token)).await;
                        break 'hold;
                    }
                    reservation.release_first();
                    (tenure, reply) = (Tenure::new(tenure.period.clone()), next);
                    break;
                }
                Some(Command::Regrant(next)) => {
                    signal(LossReason::Released);
                    (tenure, reply) = (Tenure::new(tenure.period.clone()), next);
                    break;
                }
                Some(Command::Resume(caller)) => resuming = Some(caller),
            }
        }
    }
    record(&mut operation, tenure.loss());
}

/// Returns the holder's next command, or why the hold has ended. A passed deadline comes first,
/// because the holder can see it and drop its guard before the keep-alive task has run.
async fn next_event(
    period: &Period,
    commands: &mut mpsc::UnboundedReceiver<Command>,
    hold_ends: impl Future<Output = LossReason>,
) -> Result<Option<Command>, LossReason> {
    tokio::select! {
        biased;
        reason @ LossReason::DeadlinePassed = period.lost() => Err(reason),
        command = commands.recv() => Ok(command),
        reason = hold_ends => Err(reason),
    }
}

/// Ends the span and the metrics of a hold, unless they have ended.
fn record(operation: &mut Option<Operation>, loss: Option<LossReason>) {
    if let Some(mut operation) = operation.take() {
        operation.outcome = match loss {
            Some(LossReason::Released | LossReason::Closed | LossReason::Detached) => "ok",
            _ => "lost",
        };
    }
}

/// Waits until the keys of a hold whose session has missed its deadline may be deleted: the holder
/// has let go, and blocking work that outlives its future has had the margin.
async fn work_stopped(
    shared: &Shared,
    commands: &mut mpsc::UnboundedReceiver<Command>,
    limit: Limit,
) {
    let released =
        async { while !matches!(commands.recv().await, None | Some(Command::Release(_))) {} };
    tokio::select! {
        biased;
        _ = shared.abandoned() => {}
        () = limit.passed(shared.margin) => {}
        _ = join(released, sleep(shared.margin)) => {}
    }
}

/// Runs the transaction of [`Command::EndBy`]. Returns `None` if the hold continues.
async fn end_by(shared: &Shared, txn: Txn, token: Token) -> Result<Option<i64>, Error> {
    let response = shared.retry_txn("hand over", &txn).await?;
    let at = revision(response.header.as_ref());
    if response.succeeded {
        return Ok(Some(at));
    }
    let mut found = reads(response).map(|found| found.first().map_or(0, |key| key.create_revision));
    let (own, next) = (found.next().unwrap_or(0), found.next().unwrap_or(0));
    if own == token.revision() {
        return Ok(None);
    }
    // A duplicate of this request may have succeeded.
    match next {
        0 => Err(Error::Lost(LossReason::Removed)),
        since => Ok(Some(since)),
    }
}
