//! The state of a session, and the notification that a session or a hold has ended.

use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use baton_client::BootInstant;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;

/// Bounds of one sleep until a deadline. Tokio's clock stops while the machine is suspended.
const SLEEP_MIN: Duration = Duration::from_millis(1);
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Why a session, a wait or a hold ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LossReason {
    /// No renewal succeeded in time, or the cluster was restored. The lease expires soon, or has.
    #[error("the session's deadline passed without a successful lease renewal")]
    DeadlinePassed,
    /// A client revoked the lease, or the cluster has lost writes that the session has seen.
    #[error("the session's lease was revoked")]
    Revoked,
    /// The session was closed in this process, or its last handle was dropped.
    #[error("the session was closed")]
    Closed,
    /// The session was detached for another process, and is no longer renewed in this one.
    #[error("the session was detached")]
    Detached,
    /// Another client deleted the key. The session is still alive.
    #[error("the key was removed by another client (forced release)")]
    Removed,
    /// The owner released it.
    #[error("the hold was released")]
    Released,
    /// A job's time limit passed without a heartbeat. The session is still alive.
    #[error("the time limit expired without a heartbeat")]
    TimeLimit,
    /// The ownership of a shard was not extended before its deadline. The session may still be alive.
    #[error("the shard's ownership was not extended before its deadline")]
    NotExtended,
    /// The server ended the ownership of a shard, usually after the drain timeout. The session is still alive.
    #[error("the server has revoked the shard's ownership")]
    ShardRevoked,
    /// The lock, leadership, job or shard in whose work it is nested was lost. Retrying inside that work fails again.
    #[error("an enclosing hold was lost")]
    Enclosing,
    /// The [maximum hold time](crate::Acquire::max_hold) passed. The session is still alive.
    #[error("the maximum hold time was exceeded")]
    MaxHold,
    /// The deadline passed in a session with a [grace period](crate::BatonBuilder::grace). Stop
    /// as after any loss. A guard may then be [resumed](crate::MutexGuard::resume).
    #[error("the session was suspended: its deadline passed without a successful lease renewal")]
    Suspended,
}

impl LossReason {
    /// Whether only the local clock has decided, so that the lease and its keys may still exist.
    pub(crate) fn is_unconfirmed(self) -> bool {
        matches!(self, Self::DeadlinePassed | Self::Suspended)
    }
}

/// The state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionState {
    /// Renewals are succeeding.
    Safe {
        /// The lease exists until this time, unless it is revoked.
        until: BootInstant,
    },
    /// The last renewal failed or is overdue. Finish work that must not be interrupted.
    Jeopardy {
        /// The lease exists until this time, unless it is revoked.
        until: BootInstant,
    },
    /// The session has ended permanently, or is [suspended](LossReason::Suspended). In both cases,
    /// the receiver of this state never returns to `Safe`.
    Lost(LossReason),
}

/// The deadline of a session, hold, job or shard, which any thread can check.
pub(crate) trait Expiry: Send + Sync {
    fn remaining(&self) -> Duration;

    /// Returns the loss if the deadline has passed. A late renewal must not undo that loss.
    fn expire(&self) -> Option<LossReason>;
}

/// A future that resolves with the reason when a session or a hold has ended. It can be cloned, and dropping it has no effect.
pub struct Lost {
    state: watch::Receiver<Option<LossReason>>,
    expiry: Option<Arc<dyn Expiry>>,
    waiting: Option<BoxFuture<'static, LossReason>>,
}

impl Lost {
    /// Returns a signal without a timer. Call [`or_at`](Self::or_at) before an application gets it.
    pub(crate) fn new(state: watch::Receiver<Option<LossReason>>) -> Self {
        Self {
            state,
            expiry: None,
            waiting: None,
        }
    }

    pub(crate) fn or_at(mut self, expiry: Arc<dyn Expiry>) -> Self {
        self.expiry = Some(expiry);
        self
    }

    /// Returns the reason if the session or hold has already ended.
    pub fn now(&self) -> Option<LossReason> {
        let signaled = *self.state.borrow();
        signaled.or_else(|| self.expiry.as_ref()?.expire())
    }
}

async fn expired(expiry: Option<Arc<dyn Expiry>>) -> LossReason {
    // Another executor has no Tokio timer.
    let Some(expiry) = expiry.filter(|_| Handle::try_current().is_ok()) else {
        return pending().await;
    };
    loop {
        if let Some(reason) = expiry.expire() {
            return reason;
        }
        sleep(expiry.remaining().clamp(SLEEP_MIN, SLEEP_MAX)).await;
    }
}

impl Clone for Lost {
    fn clone(&self) -> Self {
        Self {
            state: self.state.clone(),
            expiry: self.expiry.clone(),
            waiting: None,
        }
    }
}

impl fmt::Debug for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lost").field(&self.now()).finish()
    }
}

impl Future for Lost {
    type Output = LossReason;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<LossReason> {
        let this = self.get_mut();
        let waiting = this.waiting.get_or_insert_with(|| {
            let (mut state, expiry) = (this.state.clone(), this.expiry.clone());
            Box::pin(async move {
                tokio::select! {
                    biased;
                    // A sender is dropped without a reason only if its task has panicked.
                    ended = state.wait_for(Option::is_some) => {
                        ended.ok().and_then(|it| *it).unwrap_or(LossReason::Closed)
                    }
                    reason = expired(expiry) => reason,
                }
            })
        });
        let reason = ready!(waiting.as_mut().poll(context));
        this.waiting = None;
        Poll::Ready(reason)
    }
}

/// Returns the `reason` label for metrics.
pub(crate) fn label_of(reason: LossReason) -> &'static str {
    match reason {
        LossReason::DeadlinePassed => "deadline",
        LossReason::Revoked => "revoked",
        LossReason::Closed => "closed",
        LossReason::Detached => "detached",
        LossReason::Removed => "removed",
        LossReason::Released => "released",
        LossReason::TimeLimit => "time limit",
        LossReason::NotExtended => "not extended",
        LossReason::ShardRevoked => "shard revoked",
        LossReason::Enclosing => "enclosing",
        LossReason::MaxHold => "max hold",
        LossReason::Suspended => "suspended",
    }
}
