//! [`Hold`]: the RAII owner inside every guard, which sends commands to the hold's task.

use std::sync::Arc;

use baton_client::Txn;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::{Instrument, Span};

use super::attempt::{Attempt, Command, Granted, Reply};
use super::grant::Grant;
use super::reservation::Reservation;
use crate::session::{Enclosing, Interest, Running};
use crate::{Error, Fence, LossReason, Name, Session};

/// The owner of a hold. Dropping it releases the hold in the background.
pub struct Hold {
    pub(crate) grant: Grant,
    pub(crate) span: Span,
    commands: mpsc::UnboundedSender<Command>,
    /// Shared with the next owner of a resumed or downgraded hold.
    interest: Arc<Interest>,
    in_use: Mutex<Option<Running>>,
}

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold")
            .field("grant", &self.grant)
            .finish_non_exhaustive()
    }
}

/// Defines the `resume` method of a guard with the field `hold`.
macro_rules! resume_method {
    () => {
        /// Waits for the verdict on a [suspension](crate::SessionBuilder::grace). If the cluster
        /// confirms the hold, the guard is valid again, with the same fencing token and a new
        /// [loss signal](crate::Grant::lost). Earlier signals, clones of the earlier
        /// [`Grant`](crate::Grant) and nested holds stay lost. A valid guard returns at once.
        ///
        /// Stop the work first. A guard that is neither resumed nor dropped within the grace period
        /// is released. Cancel safe.
        ///
        /// # Errors
        /// [`Error::Lost`](crate::Error::Lost) if the hold has ended, or the session is shutting
        /// down.
        pub async fn resume(&mut self) -> Result<(), crate::Error> {
            self.hold.resume().await
        }
    };
}
pub(crate) use resume_method;

impl Hold {
    /// Spawns the attempt's task and waits for its result. Returns `None` if the conditions for joining did not hold.
    pub(super) async fn start(
        session: &Session,
        attempt: Attempt,
        reservation: Reservation,
    ) -> Result<Option<Self>, Error> {
        let (reply, response) = oneshot::channel();
        let (commands, received) = mpsc::unbounded_channel();
        let (names, enclosing) = (attempt.names.clone(), attempt.enclosing.clone());
        let shared = session.shared().clone();
        let (interest, running) = shared.releases.track(names.clone());
        tokio::spawn(attempt.run(running, shared, reservation, reply, received));
        let granted = tokio::select! {
            biased;
            // The task is dropped if the runtime shuts down.
            granted = response => granted.unwrap_or(Err(Error::Lost(LossReason::Closed)))?,
            // The task's cleanup outlasts the session.
            reason = session.shared().lost() => return Err(Error::Lost(reason)),
        };
        let interest = Arc::new(interest);
        Ok(granted.map(|it| Self::new(session, names, enclosing, it, commands, interest)))
    }

    fn new(
        session: &Session,
        names: Vec<Name>,
        enclosing: Enclosing,
        granted: Granted,
        commands: mpsc::UnboundedSender<Command>,
        interest: Arc<Interest>,
    ) -> Self {
        let fence = |(name, key): (&Name, String)| Fence {
            name: name.as_str().to_owned(),
            key,
            token: granted.token,
            session: session.id(),
        };
        let fences = names.iter().zip(granted.keys).map(fence).collect();
        let shutdown = &session.shared().shutdown;
        Self {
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
            commands,
            interest,
        }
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

    /// Releases the hold, and waits until its keys are gone or the session is lost or suspended.
    pub(crate) async fn release(&self) -> Result<i64, Error> {
        let nested = self.grant.enclosing().check();
        let released = self.send(Command::Release).await;
        // A leader's callback may keep its `Arc` beyond the term.
        self.in_use.lock().take();
        let revision = released?;
        match self.grant.ended().now() {
            Some(reason @ (LossReason::MaxHold | LossReason::Suspended)) => {
                Err(Error::Lost(reason))
            }
            _ => nested.map(|()| revision),
        }
    }

    /// Resolves when the hold's task or its session has ended.
    pub(crate) async fn ended(&self) {
        tokio::select! {
            biased;
            () = self.commands.closed() => {}
            _ = self.grant.session().shared().lost() => {}
        }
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
        tokio::select! {
            biased;
            result = response => result.unwrap_or_else(|_| Err(reason())),
            reason = self.grant.session().lost() => Err(Error::Lost(reason)),
        }
    }

    /// Releases the first key and returns the hold of the remaining keys.
    pub(crate) async fn release_first(self) -> Result<Self, Error> {
        let reason = || self.grant.ended().now().unwrap_or(LossReason::Closed);
        tokio::select! {
            biased;
            LossReason::Suspended = self.grant.period().lost() => Err(Error::Lost(LossReason::Suspended)),
            hold = self.regrant(Command::ReleaseFirst) => hold?.ok_or_else(|| Error::Lost(reason())),
        }
    }

    /// See [`MutexGuard::resume`](crate::MutexGuard::resume).
    pub(crate) async fn resume(&mut self) -> Result<(), Error> {
        if !self.grant.is_held() {
            *self = self.resumed().await?;
        }
        Ok(())
    }

    /// Waits for the verdict on a suspended hold, and returns its new owner.
    pub(crate) async fn resumed(&self) -> Result<Self, Error> {
        self.grant.enclosing().check()?;
        let resumed = async {
            tokio::select! {
                biased;
                Ok(Some(hold)) = self.regrant(Command::Resume) => Ok(hold),
                reason = self.grant.lost_for_good() => Err(Error::Lost(reason)),
            }
        };
        let shared = self.grant.session().shared();
        let hold = Box::pin(shared.acquire(true, resumed)).await?;
        self.in_use.lock().take();
        Ok(hold)
    }

    /// Ends the current grant and its spawned tasks, but keeps the keys. Returns the new owner.
    pub(crate) async fn regranted(&self) -> Result<Self, Error> {
        let ended = || Error::Lost(self.grant.ended().now().unwrap_or(LossReason::Closed));
        let hold = self.regrant(Command::Regrant).await?.ok_or_else(ended)?;
        self.in_use.lock().take();
        Ok(hold)
    }

    /// Sends a command that ends in a new grant. Returns `None` if the task does not reply.
    async fn regrant(&self, command: fn(Reply) -> Command) -> Result<Option<Self>, Error> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(command(reply));
        let granted = response.await.unwrap_or(Ok(None))?;
        let (session, commands) = (self.grant.session(), self.commands.clone());
        let (names, enclosing) = (self.grant.names().to_vec(), self.grant.enclosing().clone());
        let interest = self.interest.clone();
        Ok(granted.map(|it| Self::new(session, names, enclosing, it, commands, interest)))
    }
}
