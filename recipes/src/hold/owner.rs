//! [`Hold`]: the RAII owner inside every guard, which sends commands to the hold's task.

use baton_client::Txn;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::{Instrument, Span};

use super::attempt::{Attempt, Command, Granted};
use super::grant::Grant;
use super::reservation::Reservation;
use crate::session::{Enclosing, Running};
use crate::{Error, Fence, LossReason, Name, Session};

/// The owner of a hold. Dropping it releases the hold in the background.
pub struct Hold {
    pub(crate) grant: Grant,
    pub(crate) span: Span,
    commands: mpsc::UnboundedSender<Command>,
    in_use: Mutex<Option<Running>>,
}

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold")
            .field("grant", &self.grant)
            .finish_non_exhaustive()
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.grant.note_drop();
    }
}

impl Hold {
    /// Spawns the attempt's task and waits for its result. Returns `None` if the conditions for joining did not hold.
    pub(super) async fn start(
        session: &Session,
        attempt: Attempt,
        reservation: Reservation,
    ) -> Result<Option<Self>, Error> {
        let (reply, response) = oneshot::channel();
        let (names, enclosing) = (attempt.names.clone(), attempt.enclosing.clone());
        tokio::spawn(attempt.run(session.shared().clone(), reservation, reply));
        Self::granted(session, names, enclosing, response).await
    }

    async fn granted(
        session: &Session,
        names: Vec<Name>,
        enclosing: Enclosing,
        response: oneshot::Receiver<Result<Option<Granted>, Error>>,
    ) -> Result<Option<Self>, Error> {
        let Ok(granted) = response.await else {
            // The task was dropped, so the runtime is shutting down.
            return Err(Error::Lost(LossReason::Closed));
        };
        let Some(granted) = granted? else {
            return Ok(None);
        };
        let fence = |(name, key): (&Name, String)| Fence {
            name: name.as_str().to_owned(),
            key,
            token: granted.token,
            session: session.id(),
        };
        let fences = names.iter().zip(granted.keys).map(fence).collect();
        let shutdown = &session.shared().shutdown;
        Ok(Some(Self {
            in_use: Mutex::new(shutdown.register_guard(names[0].clone(), Some(granted.token))),
            grant: Grant::new(
                granted.limit,
                session.clone(),
                names,
                fences,
                granted.signals,
                granted.blocked_at,
                enclosing,
            ),
            span: granted.span,
            commands: granted.commands,
        }))
    }

    /// See [`Acquire::run`](crate::Acquire::run). Inside, waiting for `locks` is a deadlock.
    pub(super) async fn run<F: Future>(
        self,
        locks: Vec<Name>,
        body: impl FnOnce(Grant) -> F,
    ) -> Result<F::Output, Error> {
        let _running = self.grant.begin_work()?;
        let body = Box::pin(body(self.grant.clone())).instrument(self.span.clone());
        let result = self.grant.enclose(locks, body).await?;
        // A body that blocks its thread can finish after the deadline, before any task has noticed.
        self.grant.check_held()?;
        match self.release().await {
            Ok(_) => {}
            Err(
                error @ Error::Lost(
                    LossReason::Removed | LossReason::Revoked | LossReason::Enclosing,
                ),
            ) => return Err(error),
            Err(error) => {
                let name = &self.grant.names()[0];
                tracing::debug!(%name, "the hold was released with its session: {error}");
            }
        }
        Ok(result)
    }

    /// Releases the hold and waits until its keys are gone.
    pub(crate) async fn release(&self) -> Result<i64, Error> {
        let nested = self.grant.enclosing().check();
        let released = self.send(Command::Release).await;
        // A leader's callback may keep its `Arc` beyond the term.
        self.in_use.lock().take();
        let revision = released?;
        match self.grant.ended().now() {
            Some(reason @ LossReason::MaxHold) => Err(Error::Lost(reason)),
            _ => nested.map(|()| revision),
        }
    }

    /// Resolves when the hold's task has ended.
    pub(crate) async fn ended(&self) {
        self.commands.closed().await;
    }

    /// Ends the hold with a transaction. Returns `None`, and keeps holding, if the transaction's conditions fail.
    pub(crate) async fn end_by(&self, txn: Txn) -> Result<Option<i64>, Error> {
        self.send(|reply| Command::EndBy(txn, reply)).await
    }

    async fn send<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Command,
    ) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        let reason = || Error::Lost(self.grant.ended().now().unwrap_or(LossReason::Closed));
        if self.commands.send(command(reply)).is_err() {
            return Err(reason());
        }
        response.await.unwrap_or_else(|_| Err(reason()))
    }

    /// Releases the first key and returns the hold of the remaining keys.
    pub(crate) async fn release_first(self) -> Result<Self, Error> {
        let (reply, response) = oneshot::channel();
        let reason = || Error::Lost(self.grant.ended().now().unwrap_or(LossReason::Closed));
        if self.commands.send(Command::ReleaseFirst(reply)).is_err() {
            return Err(reason());
        }
        let names = self.grant.names().to_vec();
        let enclosing = self.grant.enclosing().clone();
        let hold = Self::granted(self.grant.session(), names, enclosing, response).await?;
        hold.ok_or_else(reason)
    }
}
