//! Runs a worker's handler for one ownership: never twice at once for a shard, and reports it if it fails or hangs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use baton_client::v1;
use baton_recipes_core::shards::ERROR_CHARS_MAX;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::shard::Shard;
use crate::retry::OUTAGE;
use crate::session::Enclosing;
use crate::{Error, LossReason};

/// How long a shard waits for a handler that has lost its ownership, before the worker gives the shard up.
const HANDLER_WAIT: Duration = Duration::from_secs(2);

type Function = dyn Fn(Shard) -> BoxFuture<'static, anyhow::Result<()>> + Send + Sync;

/// The lock under which a shard's handler runs.
type Slot = Arc<tokio::sync::Mutex<()>>;

/// Passes the shards that are to be released to their term, each with the error to report.
#[derive(Clone)]
pub(super) struct Releaser {
    pub(super) sender: mpsc::UnboundedSender<(v1::OwnedShard, String)>,
}

impl Releaser {
    fn release(&self, shard: &Shard, error: &str) {
        shard.end(LossReason::Released);
        let owned = v1::OwnedShard {
            shard: shard.id().to_owned(),
            fencing_token: shard.token().revision(),
            ..v1::OwnedShard::default()
        };
        // A term that has finished has closed its session.
        let _ = self
            .sender
            .send((owned, error.chars().take(ERROR_CHARS_MAX).collect()));
    }
}

/// The application's handler, which all sessions of a worker share.
pub(super) struct Handler {
    group: String,
    function: Box<Function>,
    /// The application's runtime, on which `function` runs.
    runtime: Handle,
    stop_timeout: Duration,
    stall_timeout: Option<Duration>,
    /// The work in which the worker runs.
    pub(super) enclosing: Enclosing,
    slots: Mutex<BTreeMap<String, Slot>>,
}

impl Handler {
    pub(super) fn new(
        group: &str,
        function: Box<Function>,
        stop_timeout: Duration,
        stall_timeout: Option<Duration>,
    ) -> Self {
        Self {
            group: group.to_owned(),
            function,
            runtime: Handle::current(),
            stop_timeout,
            stall_timeout,
            enclosing: Enclosing::current(),
            slots: Mutex::default(),
        }
    }

    /// Runs the handler and releases the shard. Returns once the handler and its work have ended, which
    /// can be after the release.
    pub(super) async fn own(self: Arc<Self>, shard: Shard, releaser: Releaser) {
        let id = shard.id().to_owned();
        let slot = self.slots.lock().entry(id.clone()).or_default().clone();
        let turn = tokio::select! {
            biased;
            turn = slot.lock_owned() => turn,
            () = shard.stopping() => return releaser.release(&shard, &self.own_fault(&shard).unwrap_or_default()),
            () = sleep(HANDLER_WAIT) => {
                return self.give_up(&shard, &releaser, "the handler of an earlier ownership is still running");
            }
        };
        let mut error = None;
        if shard.check().is_ok()
            && let Ok(_running) = shard.grant().begin_work()
        {
            shard.set_stall_timeout(self.stall_timeout);
            let work = async {
                let error = self.run(&shard).await;
                self.await_clones(&shard).await;
                error
            };
            error = tokio::select! {
                biased;
                error = work => error,
                never = self.watch_over(&shard, &releaser) => match never {},
            };
        }
        // After an early release, this one has no effect.
        releaser.release(
            &shard,
            &error.or_else(|| self.own_fault(&shard)).unwrap_or_default(),
        );
        let mut slots = self.slots.lock();
        // The map and this guard have one reference each. Any other belongs to a later ownership that waits.
        if slots.get(&id).map(Arc::strong_count) == Some(2) {
            slots.remove(&id);
        }
        // Dropped under the lock, so that the next ownership counts correctly.
        drop(turn);
        drop(slots);
    }

    fn describe(&self, shard: &Shard) -> String {
        format!("shard {:?} of group {:?}", shard.id(), self.group)
    }

    fn give_up(&self, shard: &Shard, releaser: &Releaser, error: &str) {
        tracing::warn!(target: OUTAGE, "{}: {error}; giving the shard up", self.describe(shard));
        releaser.release(shard, error);
    }

    /// Describes a loss that the server does not know of, so that only a release moves the shard.
    fn own_fault(&self, shard: &Shard) -> Option<String> {
        match (shard.check(), self.stall_timeout) {
            (
                Err(Error::Lost {
                    reason: LossReason::TimeLimit,
                    ..
                }),
                Some(timeout),
            ) => Some(format!("the handler sent no heartbeat for {timeout:?}")),
            (
                Err(Error::Lost {
                    reason: reason @ LossReason::NotExtended,
                    ..
                }),
                _,
            ) => Some(reason.to_string()),
            _ => None,
        }
    }

    /// Runs the handler. Returns the error to report if it ended without being asked to.
    async fn run(self: &Arc<Self>, shard: &Shard) -> Option<String> {
        let what = self.describe(shard);
        let result = self.call_in_task(shard).await;
        if let Err(stop) = shard.check() {
            if let Error::Lost { reason, .. } = &stop {
                let reason = self.own_fault(shard).unwrap_or_else(|| reason.to_string());
                tracing::warn!(target: OUTAGE, "{what} is lost: {reason}");
            } else if let Some(error) = result.err().filter(|it| !is_handoff(it)) {
                tracing::warn!(target: OUTAGE, "{what}: the handler failed during the handoff: {error:#}");
            }
            return None;
        }
        shard.set_stall_timeout(None);
        let error = result.err().map_or_else(
            || "the handler returned early".to_owned(),
            |it| format!("{it:#}"),
        );
        tracing::warn!(target: OUTAGE, "{what}: {error}; restarting in another worker or after a backoff");
        Some(error)
    }

    /// Tells the work that the handler has started to stop, and waits for it.
    async fn await_clones(&self, shard: &Shard) {
        shard.end(LossReason::Released);
        let mut returned = pin!(shard.returned());
        if timeout(HANDLER_WAIT, &mut returned).await.is_err() {
            tracing::warn!(target: OUTAGE, "{}: the handler has ended, but a clone of its Shard delays the release; drop it", self.describe(shard));
            returned.await;
        }
    }

    /// Runs the handler on the application's runtime.
    async fn call_in_task(self: &Arc<Self>, shard: &Shard) -> anyhow::Result<()> {
        let (this, holder, mut task) = (self.clone(), Arc::new(shard.clone()), JoinSet::new());
        let call = async move {
            let enclosing = this.enclosing.clone();
            enclosing
                .enclose(holder.clone(), Vec::new(), this.call(&holder))
                .await
        };
        task.spawn_on(call, &self.runtime);
        // The task is cancelled only if the runtime shuts down.
        task.join_next()
            .await
            .and_then(Result::ok)
            .unwrap_or(Ok(()))
    }

    /// Enforces the stall timeout, and gives up a lost shard even if its handler blocks a thread.
    async fn watch_over(&self, shard: &Shard, releaser: &Releaser) -> Infallible {
        while let Some(left) = shard.until_stall().filter(|_| shard.is_held()) {
            let _ = timeout(left, shard.lost()).await;
        }
        if shard.until_stall() == Some(Duration::ZERO) {
            shard.end(LossReason::TimeLimit);
        }
        shard.lost().await;
        if let Some(error) = self.own_fault(shard) {
            sleep(HANDLER_WAIT).await;
            self.give_up(shard, releaser, &error);
        }
        pending().await
    }

    async fn call(&self, shard: &Shard) -> anyhow::Result<()> {
        let handled = AssertUnwindSafe(async { (self.function)(shard.lend()).await });
        let overdue = async {
            shard.lost().await;
            if !self.stop_timeout.is_zero() {
                sleep(self.stop_timeout).await;
            }
        };
        tokio::select! {
            biased;
            () = overdue => Ok(()),
            handled = handled.catch_unwind() => handled.unwrap_or_else(|_| Err(anyhow::anyhow!("the handler panicked"))),
        }
    }
}

/// Whether a handler has only passed on the error of [`Shard::check`].
fn is_handoff(error: &anyhow::Error) -> bool {
    error
        .chain()
        .any(|cause| matches!(cause.downcast_ref(), Some(Error::Handoff { .. })))
}
