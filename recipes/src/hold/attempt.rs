//! The task behind a hold: it joins the queues, waits, serves the holder's commands and cleans up.

use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Txn};
use bytes::Bytes;
use futures_util::future::{join, select_all};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Span;

use super::deadlock::NestedWait;
use super::foreign_keys;
use super::grant::Signals;
use super::kind::Kind;
use super::limit::Limit;
use super::reservation::Reservation;
use super::step::Step;
use super::waiter::{EnterError, Entry, Progress, Waiter};
use crate::response::{reads, revision};
use crate::session::{Enclosing, Shared, label_of};
use crate::telemetry::Stage;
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
    pub(super) has_timeout: bool,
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
    pub(super) commands: mpsc::UnboundedSender<Command>,
}

/// `None` means that the conditions for joining did not hold.
type Reply = oneshot::Sender<Result<Option<Granted>, Error>>;

/// A command from the holder to its task.
pub(super) enum Command {
    /// Release, and reply with a revision at which the keys were gone.
    Release(oneshot::Sender<Result<i64, Error>>),
    /// Release only the first key.
    ReleaseFirst(Reply),
    /// End the hold with this transaction. Its failure branch must read the holder's key and the key that would replace it.
    EndBy(Txn, oneshot::Sender<Result<Option<i64>, Error>>),
}

impl Attempt {
    pub(super) async fn run(
        self,
        shared: Arc<Shared>,
        mut reservation: Reservation,
        mut reply: Reply,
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
                    Kind::Permits(_) | Kind::Queue => std::future::pending().await,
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
            let can_deadlock =
                !self.has_timeout && self.kind != Kind::Queue && self.enclosing.includes(shared.id);
            let deadlock =
                async { Box::pin(nested.until_deadlock(&self.enclosing, &self.names)).await };
            let waited = tokio::select! {
                biased;
                () = reply.closed() => None,
                reason = &mut lost => Some(Err(Error::Lost(reason))),
                waited = waiter.wait(&mut progress) => Some(waited),
                error = collision => Some(Err(error)),
                error = deadlock, if can_deadlock => Some(Err(error)),
            };
            if !matches!(waited, Some(Ok(()))) {
                if let Some(Err(error)) = waited {
                    let _ = reply.send(Err(error));
                }
                let _permit = shared.withdrawals.acquire().await;
                let _ = waiter.leave(Some(progress.token)).await;
                return;
            }
        }
        let now = BootInstant::now();
        metrics::histogram!("baton_recipes_wait_seconds", "recipe" => kind)
            .record(now.since(self.began).as_secs_f64());
        let (_task, token) = (shared.shutdown.hold_task(), progress.token);
        let mut operation = self.kind.observe(Stage::Hold, &self.names[0], &self.parent);
        operation.iter().for_each(|it| it.set_token(token));
        let terms = Terms {
            span: operation
                .as_ref()
                .map_or_else(Span::none, |it| it.span.clone()),
            kind,
            is_leader: self.kind == Kind::Election,
            names: &self.names,
            enclosing: &self.enclosing,
            limit: Limit::new(now, self.max_hold),
        };
        let reason = serve_hold(&shared, &mut waiter, progress, reservation, reply, terms).await;
        if let Some(mut operation) = operation.take() {
            operation.outcome = match reason {
                Some(LossReason::Released | LossReason::Closed | LossReason::Detached) => "ok",
                _ => "lost",
            };
        }
        if shared.shutdown.must_release(token) && !self.enclosing.includes(shared.id) {
            waiter.try_remove(token).await;
        }
        metrics::histogram!("baton_recipes_hold_seconds", "recipe" => kind)
            .record(BootInstant::now().since(now).as_secs_f64());
    }
}

/// The properties of a hold that never change.
struct Terms<'a> {
    kind: &'static str,
    /// A leader's work has no end of its own, so a shutdown tells it to stop.
    is_leader: bool,
    names: &'a [Name],
    enclosing: &'a Enclosing,
    limit: Limit,
    span: Span,
}

/// Serves the holder's commands until the hold ends, and returns the reason.
async fn serve_hold(
    shared: &Shared,
    waiter: &mut Waiter,
    mut progress: Progress,
    mut reservation: Reservation,
    mut reply: Reply,
    terms: Terms<'_>,
) -> Option<LossReason> {
    let (kind, limit) = (terms.kind, terms.limit);
    let count_loss = |reason| {
        metrics::counter!(
            "baton_recipes_holds_lost_total", "recipe" => kind, "reason" => label_of(reason)
        )
        .increment(1);
    };
    loop {
        let (lost, stop) = (watch::Sender::new(None), watch::Sender::new(None));
        let (commands, mut received) = mpsc::unbounded_channel();
        let granted = Granted {
            token: progress.token,
            blocked_at: progress.blocked_at,
            limit,
            span: terms.span.clone(),
            keys: waiter
                .keys()
                .map(|key| String::from_utf8_lossy(key).into_owned())
                .collect(),
            signals: Signals {
                lost: lost.subscribe(),
                stop: stop.subscribe(),
            },
            commands,
        };
        // If the caller has gone, this drops the command sender, and the loop below releases.
        let _ = reply.send(Ok(Some(granted)));
        // The first reason is final, and the limit can pass before its timer fires.
        let signal = |reason: LossReason| {
            let reason = limit.loss().unwrap_or(reason);
            let is_first = fire(&lost, reason);
            fire(&stop, reason);
            if is_first && reason == LossReason::MaxHold {
                count_loss(reason);
                tracing::warn!(session = %shared.id, name = %terms.names[0], "hold lost: {reason}");
            }
        };
        loop {
            // The keys stay until the holder releases them, because its work may still be running.
            let forward_loss = async {
                let step_down = async {
                    if terms.is_leader {
                        shared.shutdown.closing_with(true).await;
                        fire(&stop, LossReason::Closed);
                    }
                };
                join(async { signal(terms.enclosing.lost().await) }, step_down).await;
                std::future::pending::<()>().await;
            };
            let overdue = async {
                limit.passed(Duration::ZERO).await;
                signal(LossReason::MaxHold);
                limit.passed(shared.margin).await;
            };
            let command = tokio::select! {
                biased;
                command = received.recv() => command,
                reason = waiter.hold_ends(&mut progress) => {
                    signal(reason);
                    if limit.loss().is_none() {
                        count_loss(reason);
                    }
                    if reason == LossReason::Removed {
                        tracing::warn!(session = %shared.id, token = %progress.token, "hold lost: {reason}");
                        // The key is gone, but a create still in flight could bring it back.
                        let _ = waiter.leave(Some(progress.token)).await;
                    }
                    return *lost.borrow();
                }
                () = overdue => {
                    let _ = waiter.leave(Some(progress.token)).await;
                    return *lost.borrow();
                }
                () = forward_loss => unreachable!("the future stays pending until it is dropped"),
            };
            let leave = async |waiter: &mut Waiter| {
                signal(LossReason::Released);
                waiter.leave(Some(progress.token)).await
            };
            match command {
                None => {
                    metrics::counter!("baton_recipes_dropped_releases_total", "recipe" => kind)
                        .increment(1);
                    let _ = leave(waiter).await;
                    // Before `lost`, which the session's next attempt waits for.
                    drop(reservation);
                    return *lost.borrow();
                }
                Some(Command::Release(released)) => {
                    signal(LossReason::Released);
                    let left = waiter.release(progress.token).await;
                    // Before the reply, so that the caller can reacquire at once.
                    drop(reservation);
                    let _ = released.send(left);
                    return *lost.borrow();
                }
                Some(Command::EndBy(txn, ended)) => {
                    let end = end_by(shared, txn, progress.token).await;
                    if let Ok(None) | Err(Error::Client(_)) = end {
                        let _ = ended.send(end);
                        continue;
                    }
                    let _ = leave(waiter).await;
                    drop(reservation);
                    let _ = ended.send(end);
                    return *lost.borrow();
                }
                Some(Command::ReleaseFirst(next)) => {
                    signal(LossReason::Released);
                    if let Err(error) = waiter.release_first(progress.token).await {
                        let _ = next.send(Err(error));
                        let _ = waiter.leave(Some(progress.token)).await;
                        return *lost.borrow();
                    }
                    reservation.release_first();
                    reply = next;
                    break;
                }
            }
        }
    }
}

/// Fires a signal, and returns whether it had not fired before.
fn fire(signal: &watch::Sender<Option<LossReason>>, reason: LossReason) -> bool {
    signal.send_if_modified(|it| it.is_none() && it.replace(reason).is_none())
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
