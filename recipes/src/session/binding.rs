//! [`Binding`]: where a recipe gets its session.

use baton_client::Client;

use super::call_order::CallOrder;
use super::{Enclosing, LossReason, Session, SessionManager};
use crate::Error;
use crate::queue::BatchedPush;
use crate::retry::{is_outage, is_session_loss};

#[derive(Clone, Debug)]
pub(crate) enum Binding {
    /// The recipe ends with this session.
    Session(Session),
    /// The recipe uses the handle's current session in each call.
    Handle(SessionManager),
}

impl From<&Session> for Binding {
    fn from(session: &Session) -> Self {
        Self::Session(session.clone())
    }
}

impl From<&SessionManager> for Binding {
    fn from(handle: &SessionManager) -> Self {
        Self::Handle(handle.clone())
    }
}

impl Binding {
    pub(crate) fn client(&self) -> &Client {
        match self {
            Self::Session(session) => session.client(),
            Self::Handle(handle) => handle.client(),
        }
    }

    pub(crate) fn push_order(&self) -> &CallOrder<BatchedPush> {
        match self {
            Self::Session(session) => &session.shared().push_order,
            Self::Handle(handle) => handle.push_order(),
        }
    }

    /// Whether both always have the same session.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Session(own), Self::Session(other)) => own.id() == other.id(),
            (Self::Handle(own), Self::Handle(other)) => own.is_same(other),
            _ => false,
        }
    }

    /// Returns the session for one call. Fails if a handle cannot open one. Cancel safe.
    pub(crate) async fn session(&self) -> Result<Session, Error> {
        match self {
            Self::Session(session) => Ok(session.clone()),
            Self::Handle(handle) => {
                let enclosing = Enclosing::current();
                tokio::select! {
                    biased;
                    session = Box::pin(handle.session()) => session,
                    reason = enclosing.lost() => Err(Error::Lost(reason)),
                }
            }
        }
    }

    /// Like [`session`](Self::session), but a handle waits through any outage.
    pub(crate) async fn next_session(&self) -> Result<Session, Error> {
        self.persist(|session| async { Ok(session) }).await
    }

    /// Runs a cancel-safe `wait`. If its session ends, a handle runs it again with the next one,
    /// however long that takes. A handle fails only if it cannot open the first session.
    pub(crate) async fn rejoin<F, T>(&self, mut wait: impl FnMut(Session) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let session = self.session().await?;
        let is_retried = |error: &Error| self.replaces_session_after(error);
        match (wait(session).await, self) {
            (Err(error), Self::Handle(handle)) if is_retried(&error) => {
                handle.retry(is_retried, wait).await
            }
            (result, _) => result,
        }
    }

    /// Runs the cancel-safe `work` of a background role. A handle retries it through any outage.
    pub(crate) async fn persist<F, T>(&self, mut work: impl FnMut(Session) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        match self {
            Self::Session(session) => work(session.clone()).await,
            Self::Handle(handle) => handle.retry(|error| self.outlives(error), work).await,
        }
    }

    /// Whether a candidate or worker continues after this error.
    pub(crate) fn outlives(&self, error: &Error) -> bool {
        matches!(self, Self::Handle(_)) && is_outage(error) || self.replaces_session_after(error)
    }

    fn replaces_session_after(&self, error: &Error) -> bool {
        match (self, error) {
            (Self::Session(_), _) => false,
            // A session also closes with the runtime that has opened it.
            (Self::Handle(handle), Error::Lost(LossReason::Closed | LossReason::Detached)) => {
                !handle.is_closed()
            }
            (Self::Handle(_), error) => is_session_loss(error),
        }
    }
}

/// Turns the end of a candidate or worker in a shutdown into a success.
pub(crate) fn ok_if_closed(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(Error::Lost(LossReason::Closed)) => Ok(()),
        result => result,
    }
}
