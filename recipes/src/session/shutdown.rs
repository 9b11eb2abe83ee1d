//! Tracks the work that [`Baton::shutdown`](crate::Baton::shutdown) waits for.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::id::SessionId;
use crate::{Error, LossReason, Name};

/// Maximum time for which the end of a session is delayed by its cleanups.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Shutdown {
    /// Notifies only once the session is closing or lost.
    state: watch::Sender<State>,
    /// Whether the shutdown waits only for guards.
    runs_ended: watch::Sender<bool>,
    /// The result for the callers of `shutdown`.
    outcome: watch::Sender<Option<Result<(), Error>>>,
}

#[derive(Default)]
struct State {
    is_closing: bool,
    is_lost: bool,
    last_id: u64,
    running: BTreeMap<u64, Work>,
}

/// A block, a leader callback, a shard handler, one task of a job worker, or the use of a guard.
pub(crate) struct Work {
    pub(crate) name: Name,
    /// Lower bound for the close timeout.
    pub(crate) grace: Duration,
    pub(crate) is_guard: bool,
}

/// Delays the shutdown for as long as it exists.
pub(crate) struct Running(watch::Sender<State>, u64);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send_if_modified(|state| {
            state.running.remove(&self.1);
            state.is_closing || state.is_lost
        });
    }
}

impl Shutdown {
    /// Registers running work.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is closing, unless the work is nested in other work of the session.
    pub(crate) fn register(&self, work: Work, is_nested: bool) -> Result<Running, Error> {
        let mut running = Err(Error::lost(LossReason::Closed));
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
    pub(crate) fn register_guard(&self, name: Name) -> Option<Running> {
        self.register(
            Work {
                name,
                grace: Duration::ZERO,
                is_guard: true,
            },
            true,
        )
        .ok()
    }

    pub(super) fn begin(&self) {
        self.state.send_modify(|state| state.is_closing = true);
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.state.borrow().is_closing
    }

    /// Resolves when the shutdown has begun.
    pub(crate) async fn closing(&self) {
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.is_closing).await;
    }

    /// Resolves when the shutdown waits only for guards.
    pub(crate) async fn runs_ended(&self) {
        let _ = self.runs_ended.subscribe().wait_for(|it| *it).await;
    }

    /// Waits for the shutdown to begin, and then for the running work and the `workers` of the
    /// handle to end. Returns false at the timeout.
    pub(super) async fn drained(&self, limit: Duration, workers: &watch::Sender<()>) -> bool {
        self.closing().await;
        let mut state = self.state.subscribe();
        let grace = state.borrow().running.values().map(|it| it.grace).max();
        let idle = async {
            workers.closed().await;
            let _ = state
                .wait_for(|it| it.running.values().all(|it| it.is_guard))
                .await;
            self.runs_ended.send_replace(true);
            let _ = state.wait_for(|it| it.running.is_empty()).await;
        };
        timeout(limit.max(grace.unwrap_or_default()), idle)
            .await
            .is_ok()
    }

    /// Waits until a lost session has no running work and no guard.
    pub(super) async fn idle(&self) {
        self.state.send_modify(|state| state.is_lost = true);
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.running.is_empty()).await;
    }

    /// Lets the callers of `shutdown` return although work is running.
    pub(super) fn time_out(&self, session: SessionId) {
        let names = Vec::from_iter(
            self.state
                .borrow()
                .running
                .values()
                .map(|it| it.name.to_string()),
        );
        tracing::warn!(%session, "shutdown timed out while {names:?} are in use: they stay held until their guards and grants are dropped, or the process ends");
        self.finish(Ok(()));
    }

    /// Sets the result of the shutdown. The first one is final.
    pub(super) fn finish(&self, result: Result<(), Error>) {
        self.outcome
            .send_modify(|outcome| _ = outcome.get_or_insert(result));
    }

    pub(super) async fn outcome(&self) -> Result<(), Error> {
        let mut outcome = self.outcome.subscribe();
        let outcome = outcome.wait_for(Option::is_some).await;
        outcome.ok().and_then(|it| it.clone()).unwrap_or(Ok(()))
    }
}
