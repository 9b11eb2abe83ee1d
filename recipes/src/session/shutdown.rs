//! Graceful shutdown: tracks the running work that [`Session::close`](crate::Session::close) waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::id::SessionId;
use crate::{Error, LossReason, Name, Token};

/// Maximum time for which the end of a session is delayed by its cleanups.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Shutdown {
    timeout: Duration,
    /// Notifies only once the session is closing or lost.
    state: watch::Sender<State>,
    /// The holds of the work that was still running at the timeout.
    abandoned: OnceLock<Vec<Token>>,
    /// Each hold's task has a receiver.
    holds: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    is_closing: bool,
    is_lost: bool,
    /// Whether guards count as running work, as in [`Session::shutdown`](crate::Session::shutdown).
    awaits_guards: bool,
    last_id: u64,
    running: BTreeMap<u64, Work>,
    /// The IDs of the [cancellable](Running::cancellable) work that is between two polls.
    parked: BTreeSet<u64>,
}

impl State {
    fn awaited(&self) -> impl Iterator<Item = &Work> {
        self.running
            .values()
            .filter(|it| self.awaits_guards || !it.is_guard)
    }
}

/// A block, a leader callback, a shard handler, one task of a job worker, or the use of a guard.
pub(crate) struct Work {
    pub(crate) name: Name,
    /// The hold that must not be released under the work.
    pub(crate) token: Option<Token>,
    /// Lower bound for the close timeout.
    pub(crate) grace: Duration,
    pub(crate) is_guard: bool,
}

/// Delays the shutdown for as long as it exists.
pub(crate) struct Running(watch::Sender<State>, u64);

impl Running {
    /// Awaits work that checks its hold at the start of each poll. A shutdown may end that hold
    /// between two polls, so a caller that has stopped polling does not delay the handover.
    pub(crate) async fn cancellable<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| {
            self.set_parked(false);
            let poll = work.as_mut().poll(context);
            self.set_parked(poll.is_pending());
            poll
        })
        .await
    }

    fn set_parked(&self, is_parked: bool) {
        self.0.send_if_modified(|state| {
            match is_parked {
                true => state.parked.insert(self.1),
                false => state.parked.remove(&self.1),
            };
            false
        });
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send_if_modified(|state| {
            state.running.remove(&self.1);
            state.parked.remove(&self.1);
            state.is_closing || state.is_lost
        });
    }
}

impl Shutdown {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            state: watch::Sender::default(),
            abandoned: OnceLock::new(),
            holds: watch::Sender::new(()),
        }
    }

    /// Registers running work.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is closing, unless the work is nested in other work of the session.
    pub(crate) fn register(&self, work: Work, is_nested: bool) -> Result<Running, Error> {
        let mut running = Err(Error::Lost(LossReason::Closed));
        self.state.send_if_modified(|state| {
            if is_nested || !state.is_closing {
                state.last_id += 1;
                state.running.insert(state.last_id, work);
                running = Ok(Running(self.state.clone(), state.last_id));
            }
            false
        });
        running
    }

    /// Registers the use of a guard that the caller already has.
    pub(crate) fn register_guard(&self, name: Name, token: Option<Token>) -> Option<Running> {
        self.register(
            Work {
                name,
                token,
                grace: Duration::ZERO,
                is_guard: true,
            },
            true,
        )
        .ok()
    }

    /// Stops waiting for the guard and the parked work of a hold, unless other work is running
    /// under the hold. Returns whether the hold may be released.
    pub(crate) fn forget_guard(&self, token: Token) -> bool {
        self.state.send_if_modified(|state| {
            let is_own = |it: &Work| it.token == Some(token);
            let mut own = state.running.iter().filter(|(_, it)| is_own(it));
            let is_idle = own.all(|(id, it)| it.is_guard || state.parked.contains(id));
            if is_idle {
                state.running.retain(|_, it| !is_own(it));
            }
            is_idle
        })
    }

    pub(super) fn begin(&self, awaits_guards: bool) {
        self.state.send_modify(|state| {
            state.is_closing = true;
            state.awaits_guards |= awaits_guards;
        });
    }

    /// Resolves when a shutdown has begun that does, or does not, wait for guards.
    pub(crate) async fn closing_with(&self, awaits_guards: bool) {
        let mut state = self.state.subscribe();
        let _ = state
            .wait_for(|it| it.is_closing && it.awaits_guards == awaits_guards)
            .await;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.state.borrow().is_closing
    }

    /// Resolves when the shutdown has begun.
    pub(crate) async fn closing(&self) {
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.is_closing).await;
    }

    /// Waits for the shutdown to begin, and then for the running work to end. Returns false at the timeout.
    pub(super) async fn drained(&self) -> bool {
        self.closing().await;
        let mut state = self.state.subscribe();
        let grace = state.borrow().running.values().map(|it| it.grace).max();
        let idle = state.wait_for(|state| state.awaited().next().is_none());
        let limit = self.timeout.max(grace.unwrap_or_default());
        timeout(limit, idle).await.is_ok()
    }

    /// Waits until a lost session has no running work and no guard.
    pub(super) async fn idle(&self) {
        self.state.send_modify(|state| state.is_lost = true);
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.running.is_empty()).await;
    }

    /// Gives up on the running work, whose holds then expire with the lease.
    pub(super) fn abandon(&self, session: SessionId) {
        let (names, tokens): (Vec<_>, Vec<_>) = {
            let state = self.state.borrow();
            let running = state.awaited();
            running.map(|it| (it.name.to_string(), it.token)).unzip()
        };
        let _ = self.abandoned.set(tokens.into_iter().flatten().collect());
        tracing::warn!(%session, "close timed out while work is running under {names:?}: leaving the lease to expire");
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.abandoned.get().is_some()
    }

    /// Whether a hold's task must delete its keys itself, because the lease will not be revoked.
    pub(crate) fn must_release(&self, token: Token) -> bool {
        let abandoned = self.abandoned.get();
        abandoned.is_some_and(|tokens| !tokens.contains(&token))
    }

    /// Registers a hold's task until the receiver is dropped.
    pub(crate) fn hold_task(&self) -> watch::Receiver<()> {
        self.holds.subscribe()
    }

    /// Waits briefly for the tasks of all holds to end.
    pub(super) async fn holds_ended(&self) {
        let _ = timeout(CLEANUP_TIMEOUT, self.holds.closed()).await;
    }
}
