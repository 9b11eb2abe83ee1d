//! The task behind a hold: it joins the queues and waits, and then [serves](super::serve) the hold.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::BootInstant;
use bytes::Bytes;
use futures_util::future::{join, select_all};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Span;

use super::deadlock::NestedWait;
use super::foreign_keys;
use super::kind::Kind;
use super::limit::Limit;
use super::recovery;
use super::reservation::Reservation;
use super::serve::{Command, Reply, Serving};
use super::step::Step;
use super::tenure::{Tenure, confirm};
use super::waiter::{EnterError, Entry, Waiter};
use crate::deadline::Deadline;
use crate::session::{Enclosing, Period, Shared};
use crate::{Error, Name, Token};

/// A position in a wait queue: the number of waiters and holders ahead at the time of joining.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

pub(super) struct Attempt {
    pub(super) names: Vec<Name>,
    pub(super) kind: Kind,
    pub(super) value: Bytes,
    pub(super) entry: Entry,
    /// Gets the position, if the caller wants it.
    pub(super) enqueued: Option<oneshot::Sender<Position>>,
    pub(super) max_hold: Option<Duration>,
    pub(super) deadline: Option<Deadline>,
    /// The period in which the attempt began.
    pub(super) period: Arc<Period>,
    pub(super) began: BootInstant,
    /// The caller's span.
    pub(super) parent: Span,
    pub(super) enclosing: Enclosing,
}

impl Attempt {
    /// Drops `_running` after the reservation, which the next attempt may need.
    pub(super) async fn run(
        self,
        _running: watch::Sender<()>,
        shared: Arc<Shared>,
        mut reservation: Reservation,
        mut reply: Reply,
        commands: mpsc::UnboundedReceiver<Command>,
    ) {
        let kind = self.kind.label();
        let positions = std::mem::take(&mut reservation.positions);
        let mut waiter = Waiter::new(shared.clone(), positions);
        let keys = waiter.keys().cloned().collect();
        let is_try = self.entry != Entry::Wait;
        let entered = tokio::select! {
            biased;
            entered = waiter.enter(&self.value, &self.entry, || !reply.is_closed()) => Some(entered),
            () = Box::pin(recovery::refuses(&shared, keys, is_try, self.deadline)) => None,
        };
        let entered = entered.unwrap_or_else(|| {
            waiter.abandon_create();
            Err(if is_try {
                EnterError::Taken
            } else {
                Error::timed_out().into()
            })
        });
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
        if is_try && progress.step != Step::Hold {
            // Leave first, or the key could block the caller's next try.
            let _ = waiter.leave(Some(progress.token)).await;
            drop(reservation);
            let _ = reply.send(Ok(None));
            return;
        }
        if let Some(enqueued) = self.enqueued
            && let Ok(ahead) = waiter.ahead(&progress).await
        {
            let _ = enqueued.send(Position(ahead));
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
                reason = &mut lost => Some(Err(Error::lost(reason))),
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
        let serving = Serving {
            shared: &shared,
            kind: self.kind,
            names: &self.names,
            enclosing: &self.enclosing,
            limit: Limit::new(now, self.max_hold),
            parent: &self.parent,
            token: progress.token,
            tenure: Tenure::new(period),
            users: watch::Sender::default(),
            suspended_at: None,
            operation: None,
        };
        serving
            .run(waiter, progress, reservation, reply, commands)
            .await;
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
        if matches!(error, Error::TimedOut { .. }) {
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
