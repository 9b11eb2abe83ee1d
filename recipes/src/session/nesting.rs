//! Tracks the work that encloses the future being polled: blocks, leader callbacks, and job and shard handlers.
//!
//! A guard encloses nothing, because another future or task may own and release it.

use std::sync::Arc;

use super::id::SessionId;
use crate::{Error, Name};

tokio::task_local! {
    static ENCLOSING: Enclosing;
}

/// A chain of enclosing work, innermost first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Enclosing(Option<Arc<Scope>>);

#[derive(Debug)]
struct Scope {
    outer: Enclosing,
    session: SessionId,
    /// The lock of a [`Mutex::run`](crate::Mutex::run).
    lock: Option<Name>,
}

impl Enclosing {
    /// Returns the work that encloses the caller.
    pub(crate) fn current() -> Self {
        ENCLOSING.try_with(Self::clone).unwrap_or_default()
    }

    /// Runs `body` as work that is nested in this chain.
    pub(crate) fn enclose<F: Future>(
        self,
        session: SessionId,
        lock: Option<Name>,
        body: F,
    ) -> impl Future<Output = F::Output> {
        let scope = Scope {
            outer: self,
            session,
            lock,
        };
        ENCLOSING.scope(Self(Some(Arc::new(scope))), body)
    }

    fn scopes(&self) -> impl Iterator<Item = &Scope> {
        std::iter::successors(self.0.as_deref(), |scope| scope.outer.0.as_deref())
    }

    /// Whether any of the work belongs to `session`.
    pub(crate) fn includes(&self, session: SessionId) -> bool {
        self.scopes().any(|scope| scope.session == session)
    }

    /// # Errors
    /// [`Error::Deadlock`] if the chain includes the block of one of `names`.
    pub(crate) fn check_deadlock(&self, session: SessionId, names: &[Name]) -> Result<(), Error> {
        let own = self.scopes().filter(|scope| scope.session == session);
        let mut locks = own.filter_map(|scope| scope.lock.as_ref());
        match locks.find(|name| names.contains(name)) {
            Some(name) => Err(Error::Deadlock {
                name: name.as_str().to_owned(),
            }),
            None => Ok(()),
        }
    }
}
