//! [`ShardWorker`]: joins a shard group, and joins it again with a new session after each loss.

use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::simulation::chance;
use baton_client::v1;
use baton_recipes_core::shards::{TEMPORARY, check_worker};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::group::ShardGroup;
use super::handler::Handler;
use super::info::ShardConfig;
use super::membership::Membership;
use super::shard::Shard;
use super::term::Term;
use crate::retry::{Backoff, OUTAGE, is_outage};
use crate::task::run_detached;
use crate::{Error, LossReason};

const STALL_TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// A member of a shard group that runs a handler for each shard that it owns. Created by [`ShardGroup::worker`].
#[derive(Clone)]
#[must_use = "a worker does nothing until `work` is awaited"]
pub struct ShardWorker {
    settings: Settings,
    until: Shared<BoxFuture<'static, ()>>,
}

/// The part of a worker that moves to the handle's thread. It has no code of the application.
#[derive(Clone, Debug)]
struct Settings {
    group: ShardGroup,
    id: Option<String>,
    address: String,
    weight: u32,
    config: ShardConfig,
    stop_timeout: Duration,
    stall_timeout: Option<Duration>,
}

impl fmt::Debug for ShardWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ShardWorker").field(&self.settings).finish()
    }
}

impl ShardGroup {
    /// Returns a worker for this group. It opens its own sessions, with the handle's options, so
    /// the shards of a crashed worker move after the handle's TTL.
    pub fn worker(&self) -> ShardWorker {
        let settings = Settings {
            group: self.clone(),
            id: None,
            address: String::new(),
            weight: 1,
            config: ShardConfig::default(),
            stop_timeout: Duration::ZERO,
            stall_timeout: None,
        };
        ShardWorker {
            settings,
            until: pending().boxed().shared(),
        }
    }
}

impl ShardWorker {
    /// Sets a stable ID, with which a restarted worker gets its shards back within the group's
    /// [rejoin delay](ShardConfig::rejoin_delay). The default is a random ID that starts with `~`, for which no shard waits.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.settings.id = Some(id.into());
        self
    }

    /// Sets the address at which routers reach this worker.
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.settings.address = address.into();
        self
    }

    /// Sets this worker's share of the shards, relative to the other workers. The default is 1.
    pub fn weight(mut self, weight: u32) -> Self {
        self.settings.weight = weight;
        self
    }

    /// Makes the worker create the group if it does not exist. An existing group stays unchanged.
    pub fn create(mut self, config: ShardConfig) -> Self {
        self.settings.config = config;
        self
    }

    /// Sets how long a handler may continue after its shard is [lost](Shard::lost). Its future is then dropped. The default is
    /// zero. With a longer time, the handler can overlap with the next owner's.
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.settings.stop_timeout = timeout;
        self
    }

    /// Makes the worker give up a shard whose handler does not call [`Shard::heartbeat`] for this long. The shard is then lost with
    /// [`LossReason::TimeLimit`], and moves to another worker if possible. The default is no timeout.
    pub fn stall_timeout(mut self, timeout: Duration) -> Self {
        self.settings.stall_timeout = Some(timeout);
        self
    }

    /// Makes the worker also shut down when `shutdown` resolves.
    pub fn until(mut self, shutdown: impl Future<Output = ()> + Send + 'static) -> Self {
        self.until = shutdown.boxed().shared();
        self
    }

    /// Runs `handler` in its own task for each owned shard, until the handle is
    /// [shut down](crate::Baton::shutdown), and then returns `Ok`. The worker waits out outages, and
    /// joins again after it has lost its session.
    ///
    /// The handler is an async closure or function. Each shard gets a clone of it, so keep shared
    /// state in an `Arc`, and move that into the closure.
    ///
    /// A handler should run until its shard is [stopping](Shard::stopping). The next owner starts once it has returned. If it
    /// returns, fails or panics earlier, the server moves the shard to another worker, or grants it again after a backoff.
    ///
    /// On shutdown, the worker leaves the group, hands off every shard, and closes its session. Dropping the future shuts down in
    /// the background.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid option, [`Error::Replaced`] if another worker joins with the same ID,
    /// [`Error::TooManyWorkers`], [`Error::Lost`] if an enclosing hold is lost, and [`Error::Client`] for a permanent failure, such
    /// as a group that does not exist. All handlers have ended by then.
    pub async fn work<H, F>(self, handler: H) -> Result<(), Error>
    where
        H: FnOnce(Shard) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let Self { settings, until } = self;
        let (group, registration) = (settings.group.clone(), settings.registration()?);
        let handler = Arc::new(Handler::new(
            group.name(),
            Box::new(move |shard| handler.clone()(shard).boxed()),
            settings.stop_timeout,
            settings.stall_timeout,
        ));
        let named = |error: Error| error.naming(group.name());
        let enclosing = handler.enclosing.clone();
        enclosing.check().map_err(named)?;
        let Ok(delay) = group.baton.delay_shutdown() else {
            return Ok(());
        };
        // Dropping the sender shuts the worker down.
        let (running, receiver) = watch::channel(());
        let (reply, response) = oneshot::channel();
        let served = settings.serve(registration, handler.clone(), receiver);
        group.baton.spawn(async move {
            let _ = reply.send(served.await);
            drop(delay);
        });
        let mut worker = std::pin::pin!(run_detached(async move {
            let result = response.await.unwrap_or(Ok(()));
            // The last reference, so that the closure's destructor runs on the application's runtime.
            drop(handler);
            result
        }));
        tokio::select! {
            biased;
            () = until => drop(running),
            _ = enclosing.lost() => drop(running),
            result = &mut worker => return result.map_err(named),
        }
        worker.await.and(enclosing.check()).map_err(named)
    }
}

impl Settings {
    fn registration(&self) -> Result<v1::ShardWorker, Error> {
        if self.weight == 0 {
            let why =
                "the worker's weight must be at least 1, got 0: to give it no shards, drain it";
            return Err(Error::Invalid(why.to_owned()));
        }
        if let Some(timeout) = self
            .stall_timeout
            .filter(|it| it.is_zero() || *it > STALL_TIMEOUT_MAX)
        {
            let why =
                format!("the stall timeout must be positive and at most 365 days, got {timeout:?}");
            return Err(Error::Invalid(why));
        }
        let temporary = || format!("{TEMPORARY}{:016x}", chance());
        let registration = v1::ShardWorker {
            id: self.id.clone().unwrap_or_else(temporary),
            address: self.address.clone(),
            weight: self.weight,
        };
        check_worker(&registration)?;
        Ok(registration)
    }

    /// Runs on the handle's thread, so that a blocked runtime costs no shard.
    async fn serve(
        self,
        registration: v1::ShardWorker,
        handler: Arc<Handler>,
        running: watch::Receiver<()>,
    ) -> Result<(), Error> {
        let shutdown = || {
            let (mut running, baton) = (running.clone(), &self.group.baton);
            async move {
                tokio::select! {
                    biased;
                    _ = running.changed() => {}
                    () = baton.closed() => {}
                }
            }
        };
        // Handlers that outlive their session must not delay the next term.
        let mut finishing = JoinSet::new();
        let (mut backoff, mut is_reported) = (Backoff::new(), false);
        let what = format!(
            "worker {:?} of shard group {:?}",
            registration.id,
            self.group.name()
        );
        let result = loop {
            let membership = tokio::select! {
                biased;
                () = shutdown() => break Ok(()),
                membership = self.open(&registration.id) => membership,
            };
            let served = async {
                let membership = membership?;
                let joined = membership.join(&registration).await;
                let mut term = Term::new(membership, handler.clone());
                if let Err(error) = joined {
                    term.finish().await;
                    return Err(error);
                }
                if std::mem::take(&mut is_reported) {
                    tracing::info!(target: OUTAGE, "{what} has joined");
                }
                let result = term.serve(shutdown()).await;
                finishing.spawn(term.finish());
                result
            };
            let why = match served.await {
                Err(error) if !is_recoverable(&error) => break Err(error),
                _ if shutdown().now_or_never().is_some() => break Ok(()),
                Err(error) => error.to_string(),
                Ok(()) => "its registration was deleted".to_owned(),
            };
            if !std::mem::replace(&mut is_reported, true) {
                tracing::warn!(target: OUTAGE, "{what} is not a member: {why}; retrying");
            }
            while finishing.try_join_next().is_some() {}
            tokio::select! {
                biased;
                () = shutdown() => {}
                () = backoff.pause() => {}
            }
        };
        while finishing.join_next().await.is_some() {}
        result
    }

    /// Opens a session, once it is known that the server supports shard groups and has this one.
    async fn open(&self, worker: &str) -> Result<Membership, Error> {
        self.group.create(self.config.clone()).await?;
        // A suspension would lose the shards too, and only delay the next term.
        let owner = self.group.baton.sibling(None).grace(Duration::ZERO);
        let owner = owner.single_session().build();
        Ok(Membership {
            group: self.group.clone(),
            worker: worker.to_owned(),
            session: owner.session().await?,
            owner,
        })
    }
}

/// Whether joining again with a new session may succeed.
fn is_recoverable(error: &Error) -> bool {
    match error {
        Error::Lost { reason, .. } => *reason != LossReason::Enclosing,
        _ => is_outage(error),
    }
}
