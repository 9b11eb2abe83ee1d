//! Tracks the work that encloses the future being polled: blocks, leader callbacks, and job and shard handlers.
//! Whatever is acquired inside that work depends on the work's hold.
//!
//! A guard encloses nothing, because another future or task may own and release it.

use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use parking_lot::Mutex;

use super::id::SessionId;
use super::state::{LossReason, Lost};
use crate::hold::Usage;
use crate::{Error, Fence, Name};

tokio::task_local! {
    static ENCLOSING: Entered;
}

/// The hold, job or shard under which work runs.
pub(crate) trait Holder: Send + Sync {
    fn session_id(&self) -> SessionId;
    fn fences(&self) -> &[Fence];
    /// Returns why it has ended, judging by the local clock too.
    fn loss(&self) -> Option<LossReason>;
    fn lost(&self) -> Lost;
    /// Returns how long it is certain to last.
    fn remaining(&self) -> Duration;
    /// Returns a value that delays its release.
    fn usage(&self) -> Option<Usage> {
        None
    }
}

/// A chain of enclosing work, innermost first.
#[derive(Clone, Default)]
pub(crate) struct Enclosing(Option<Arc<Scope>>);

impl fmt::Debug for Enclosing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Enclosing").finish_non_exhaustive()
    }
}

struct Scope {
    outer: Enclosing,
    session: SessionId,
    /// The exclusive locks of an [`Acquire::with`](crate::Acquire::with).
    locks: Vec<Name>,
    state: Mutex<State>,
}

#[derive(Clone)]
enum State {
    Held(Arc<dyn Holder>),
    /// The hold was released, or its work ended first. A guard that outlives the work no longer depends on it.
    Ended,
    Lost,
}

impl State {
    fn refreshed(&self) -> Self {
        match self {
            Self::Held(holder) => match holder.loss() {
                None => self.clone(),
                Some(LossReason::Released) => Self::Ended,
                Some(_) => Self::Lost,
            },
            Self::Ended | Self::Lost => self.clone(),
        }
    }
}

impl Scope {
    fn state(&self) -> State {
        self.state.lock().refreshed()
    }

    async fn lost(&self) {
        let signal = match self.state() {
            State::Held(holder) => Some(holder.lost()),
            State::Ended | State::Lost => None,
        };
        if let Some(signal) = signal {
            signal.await;
        }
        if !matches!(self.state(), State::Lost) {
            pending::<()>().await;
        }
    }
}

/// Ends its scope when the work completes or is dropped.
struct Entered(Arc<Scope>);

impl Drop for Entered {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        *state = match state.refreshed() {
            State::Held(_) | State::Ended => State::Ended,
            State::Lost => State::Lost,
        };
    }
}

impl Enclosing {
    /// Returns the work that encloses the caller.
    pub(crate) fn current() -> Self {
        Self(ENCLOSING.try_with(|entered| entered.0.clone()).ok())
    }

    /// Runs `body` as the work of `holder`, nested in this chain.
    pub(crate) fn enclose<F: Future>(
        self,
        holder: Arc<dyn Holder>,
        locks: Vec<Name>,
        body: F,
    ) -> impl Future<Output = F::Output> {
        let scope = Scope {
            outer: self,
            session: holder.session_id(),
            locks,
            state: Mutex::new(State::Held(holder)),
        };
        ENCLOSING.scope(Entered(Arc::new(scope)), body)
    }

    fn scopes(&self) -> impl Iterator<Item = &Scope> {
        std::iter::successors(self.0.as_deref(), |scope| scope.outer.0.as_deref())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether any of the work belongs to `session`.
    pub(crate) fn includes(&self, session: SessionId) -> bool {
        self.scopes().any(|scope| scope.session == session)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.scopes()
            .any(|scope| matches!(scope.state(), State::Lost))
    }

    /// # Errors
    /// [`Error::Lost`] if an enclosing hold is lost.
    pub(crate) fn check(&self) -> Result<(), Error> {
        match self.is_lost() {
            true => Err(Error::lost(LossReason::Enclosing)),
            false => Ok(()),
        }
    }

    /// Returns values that delay the release of the enclosing holds.
    pub(crate) fn usages(&self) -> Vec<Usage> {
        let usage = |scope: &Scope| match scope.state() {
            State::Held(holder) => holder.usage(),
            State::Ended | State::Lost => None,
        };
        self.scopes().filter_map(usage).collect()
    }

    /// Returns how long all enclosing holds are certain to last.
    pub(crate) fn remaining(&self) -> Duration {
        let each = self.scopes().map(|scope| match scope.state() {
            State::Held(holder) => holder.remaining(),
            State::Ended => Duration::MAX,
            State::Lost => Duration::ZERO,
        });
        each.min().unwrap_or(Duration::MAX)
    }

    /// Resolves when an enclosing hold is lost. Cancel safe.
    pub(crate) async fn lost(&self) -> LossReason {
        if self.0.is_none() {
            return pending().await;
        }
        let signals: Vec<_> = self.scopes().map(|scope| Box::pin(scope.lost())).collect();
        select_all(signals).await;
        LossReason::Enclosing
    }

    /// Returns the fences of the enclosing holds of `session`. Another session may belong to another cluster or namespace.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub(crate) fn fences(&self, session: SessionId) -> Result<Vec<Fence>, Error> {
        let mut fences = Vec::new();
        for scope in self.scopes() {
            match scope.state() {
                State::Held(holder) if scope.session == session => {
                    fences.extend_from_slice(holder.fences())
                }
                State::Held(_) | State::Ended => {}
                State::Lost => return Err(Error::lost(LossReason::Enclosing)),
            }
        }
        Ok(fences)
    }

    /// # Errors
    /// [`Error::Deadlock`] if the chain includes the block of one of `names`.
    pub(crate) fn check_deadlock(&self, session: SessionId, names: &[Name]) -> Result<(), Error> {
        let own = self.scopes().filter(|scope| scope.session == session);
        let mut locks = own.flat_map(|scope| &scope.locks);
        match locks.find(|name| names.contains(name)) {
            Some(name) => Err(Error::Deadlock {
                name: name.as_str().to_owned(),
            }),
            None => Ok(()),
        }
    }
}
