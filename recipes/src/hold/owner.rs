//! [`Hold`]: the RAII owner inside every guard, which sends commands to the hold's task.

use std::sync::Arc;

use baton_client::{Txn, v1};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use tracing::instrument::WithSubscriber;
use tracing::{Instrument, Span};

use super::attempt::{Attempt, Position};
use super::grant::Grant;
use super::kind::public_name;
use super::reservation::Reservation;
use super::serve::{Command, Granted, Handover, Reply};
use super::usage::{BRIEF_WAIT, Usage, Users};
use crate::session::{Enclosing, Interest};
use crate::{Error, Fence, LossReason, Name, Session};

pub(super) type OnEnqueued = Box<dyn FnOnce(Position) + Send>;

/// The owner of a hold. Dropping it releases the hold in the background.
pub struct Hold {
    pub(crate) grant: Grant,
    pub(crate) span: Span,
    users: Users,
    /// Shared with the grant, and with the next owner of a resumed or downgraded hold.
    interest: Arc<Interest>,
    commands: mpsc::WeakUnboundedSender<Command>,
    /// Keeps the channel open. `None` in a [loan](Self::lend).
    owner: Option<mpsc::UnboundedSender<Command>>,
}

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold")
            .field("grant", &self.grant)
            .finish_non_exhaustive()
    }
}

impl Hold {
    /// Spawns the attempt's task and waits for its result. Returns `None` if the conditions for joining did not hold.
    pub(super) async fn start(
        session: &Session,
        mut attempt: Attempt,
        reservation: Reservation,
        on_enqueued: Option<OnEnqueued>,
    ) -> Result<Option<Self>, Error> {
        let (reply, response) = oneshot::channel();
        let (commands, received) = mpsc::unbounded_channel();
        let (names, enclosing) = (attempt.names.clone(), attempt.enclosing.clone());
        let shared = session.shared().clone();
        let (interest, running) = shared.context.releases.track(names.clone());
        let on_enqueued = on_enqueued.map(|callback| {
            let (sender, position) = oneshot::channel();
            attempt.enqueued = Some(sender);
            (callback, position)
        });
        let task = attempt.run(running, shared, reservation, reply, received);
        // The task's span has a parent, which only the caller's subscriber knows.
        session.shared().spawn(task.with_current_subscriber());
        let response = async {
            // The callback is the application's, so it must not run on the handle's thread.
            if let Some((callback, position)) = on_enqueued
                && let Ok(position) = position.await
            {
                callback(position);
            }
            response.await
        };
        let granted = tokio::select! {
            biased;
            granted = response => granted.unwrap_or(Err(Error::lost(LossReason::Closed)))?,
            // The task's cleanup outlasts the session.
            reason = session.shared().lost() => return Err(Error::lost(reason)),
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
        let (limit, signals, blocked_at) = (granted.limit, granted.signals, granted.blocked_at);
        let grant = Grant::new(
            limit,
            session.clone(),
            names,
            fences,
            signals,
            blocked_at,
            enclosing,
        );
        let usage = granted.users.add(interest.clone());
        drop(granted.in_transit);
        Self {
            grant: grant.with_usage(usage),
            span: granted.span,
            users: granted.users,
            interest,
            commands: commands.downgrade(),
            owner: Some(commands),
        }
    }

    /// Moves the use of the hold to a guard that does not own it. Also returns the use by the work
    /// that gets that guard, which may drop it early.
    pub(crate) fn lend(&mut self) -> (Self, Usage) {
        let loan = Self {
            grant: self.grant.clone(),
            span: self.span.clone(),
            users: self.users.clone(),
            interest: self.interest.clone(),
            commands: self.commands.clone(),
            owner: None,
        };
        self.grant.usage = None;
        (loan, self.users.add(()))
    }

    /// Resolves when no clone of this grant is left.
    pub(crate) async fn unused(&self) {
        self.users.tenure.closed().await;
    }

    /// Waits for a release or handover that has begun, until the session ends or shuts down.
    pub(crate) async fn released(&self) {
        let shared = self.grant.session().shared();
        tokio::select! {
            biased;
            () = self.interest.released() => {}
            _ = shared.lost() => {}
            _ = shared.interrupted(self.grant.enclosing(), true) => {}
        }
    }

    /// See [`Acquire::with`](crate::Acquire::with). Inside, waiting for `locks` is a deadlock.
    pub(super) async fn run<F: Future>(
        self,
        locks: Vec<Name>,
        body: impl FnOnce(Grant) -> F,
    ) -> Result<F::Output, Error> {
        let _running = self.grant.begin_work()?;
        let body = Box::pin(body(self.grant.for_block())).instrument(self.span.clone());
        let result = self.grant.enclose(locks, body).await?;
        // A body that blocks its thread can finish after the deadline, before any task has noticed.
        self.grant.check_held()?;
        if let Err(error) = self.release().await {
            use LossReason::{Enclosing, Removed, Revoked};
            if matches!(error.loss(), Some(Removed | Revoked | Enclosing)) {
                return Err(error);
            }
            tracing::debug!("the hold was released with its session: {error}");
        }
        Ok(result)
    }

    /// Releases the hold, and waits until its keys are gone or the session is lost or suspended.
    /// Returns 0 if work delays the release.
    pub(crate) async fn release(mut self) -> Result<i64, Error> {
        let is_orphaned = self.grant.enclosing().is_lost();
        self.grant.usage = None;
        let delayed = async {
            sleep(BRIEF_WAIT).await;
            self.users.hold.is_closed()
        };
        let revision = tokio::select! {
            biased;
            released = self.send(Command::Release) => released?,
            false = delayed => 0,
        };
        match self.grant.ended().now() {
            Some(reason @ (LossReason::MaxHold | LossReason::Suspended)) => {
                Err(self.grant.error(reason))
            }
            _ if is_orphaned => Err(self.grant.error(LossReason::Enclosing)),
            _ => Ok(revision),
        }
    }

    /// Ends the hold, which is released once this and all other users are dropped.
    pub(crate) async fn end(&self) {
        self.command(Command::Release(oneshot::channel().0));
        self.grant.ended().await;
    }

    /// Ends the hold with a [`Handover`]. Returns `None` if it had no effect.
    /// `is_shared` tells whether other work shares this guard.
    pub(crate) async fn hand_over(
        &self,
        request: v1::HandOverRequest,
        txns: Vec<Txn>,
        is_shared: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<Option<i64>, Error> {
        let session = self.grant.session();
        let enclosing = Enclosing::current().fences(session.id())?;
        // A run has its own use of the hold.
        let own = 1 + usize::from(self.owner.is_none() && enclosing.contains(self.grant.fence()));
        let (users, clones) = (
            self.users.hold.clone(),
            self.grant.usage.as_ref().map(Arc::downgrade),
        );
        let is_alone = Arc::new(move || {
            let is_cloned = clones.as_ref().is_some_and(|it| it.strong_count() > 1);
            !is_cloned && !is_shared() && users.receiver_count() <= own
        });
        let delayed = async {
            sleep(session.shared().leader_stop_timeout).await;
            is_alone()
        };
        let is_alone = is_alone.clone();
        let is_alone = Box::new(move || is_alone());
        let command = |reply| {
            Command::HandOver(Box::new(Handover {
                request,
                txns,
                is_alone,
                reply,
            }))
        };
        tokio::select! {
            biased;
            result = self.send(command) => result,
            false = delayed => Err(Error::InUse { name: public_name(self.grant.names()).to_owned() }),
        }
    }

    /// A command that the task no longer serves is dropped, together with its reply channel.
    fn command(&self, command: Command) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.send(command);
        }
    }

    fn end_error(&self) -> Error {
        let reason = self.grant.ended().now();
        self.grant.error(reason.unwrap_or(LossReason::Closed))
    }

    async fn send<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Command,
    ) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        self.command(command(reply));
        let result = tokio::select! {
            biased;
            result = response => result.unwrap_or_else(|_| Err(self.end_error())),
            reason = self.grant.session().lost() => Err(Error::lost(reason)),
        };
        result.map_err(|error| error.naming(public_name(self.grant.names())))
    }

    /// Releases the first key and returns the hold of the remaining keys.
    pub(crate) async fn release_first(mut self) -> Result<Self, Error> {
        self.grant.usage = None;
        tokio::select! {
            biased;
            reason @ LossReason::Suspended = self.grant.period().lost() => Err(self.grant.error(reason)),
            hold = self.regrant(Command::ReleaseFirst) => hold?.ok_or_else(|| self.end_error()),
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
                reason = self.grant.lost_for_good() => Err(Error::lost(reason)),
            }
        };
        let shared = self.grant.session().shared();
        let hold = Box::pin(shared.acquire(true, resumed)).await;
        hold.map_err(|error| error.naming(public_name(self.grant.names())))
    }

    /// Ends the current grant and its spawned tasks, but keeps the keys. Returns the new owner.
    pub(crate) async fn regranted(&self) -> Result<Self, Error> {
        self.regrant(Command::Regrant)
            .await?
            .ok_or_else(|| self.end_error())
    }

    /// Sends a command that ends in a new grant. Returns `None` if the task does not reply.
    async fn regrant(&self, command: fn(Reply) -> Command) -> Result<Option<Self>, Error> {
        let (reply, response) = oneshot::channel();
        self.command(command(reply));
        let granted = response.await.unwrap_or(Ok(None));
        let granted = granted.map_err(|error| error.naming(public_name(self.grant.names())))?;
        let session = self.grant.session();
        let (names, enclosing) = (self.grant.names().to_vec(), self.grant.enclosing().clone());
        let (interest, granted) = (self.interest.clone(), granted.zip(self.owner.clone()));
        Ok(granted
            .map(|(it, commands)| Self::new(session, names, enclosing, it, commands, interest)))
    }
}
