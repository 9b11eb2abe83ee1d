//! The error type of all recipes.

use std::fmt;
use std::sync::Arc;

use crate::{Fence, LossReason, SessionId};
use baton_client::Outcome;
use baton_recipes_core::shards;

/// The error type of the recipes.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument is invalid. The call had no effect.
    #[error("{0}")]
    Invalid(String),
    /// The session, the wait or the hold has ended.
    #[error("{}{reason}", subject(name))]
    Lost {
        /// Name of the resource; empty if the call has none.
        name: String,
        /// Why it ended.
        reason: LossReason,
    },
    /// The resource was still busy at the timeout. The waiter's key is deleted in the background.
    /// An acquisition that times out in an outage fails with [`Client`](Self::Client) instead.
    #[error("{}not acquired before the timeout", subject(name))]
    TimedOut {
        /// Name of the resource.
        name: String,
    },
    /// Work [delays the release](crate::Grant#work-delays-the-release) of a hold. The release or
    /// handover follows when that work ends.
    #[error(
        "{name:?} cannot be released while a clone of its grant is alive: stop the work at the loss signal, and drop the clone"
    )]
    InUse {
        /// Name of the resource.
        name: String,
    },
    /// A worker has stopped because too many of its handlers have not ended after they were told to stop.
    #[error(
        "the worker of queue {queue:?} has stopped: {handlers} handlers still run after their time limit or stop signal; give their blocking calls a timeout, and restart the process"
    )]
    HungHandlers {
        /// Name of the queue.
        queue: String,
        /// Number of handlers that have not ended.
        handlers: usize,
    },
    /// A fenced write was rejected because the hold had ended. The write had no effect.
    #[error("{fence} is no longer held: the request was not applied")]
    Stale {
        /// The hold that ended.
        fence: Fence,
    },
    /// No holder or waiter has this token. The call had no effect.
    #[error(
        "{name:?} has no holder or waiter with token {token}: it may already have been released; check with inspect"
    )]
    NoSuchHold {
        /// Name of the lock or election.
        name: String,
        /// The expected fencing token.
        token: u64,
    },
    /// The push would exceed the queue's capacity. None of its jobs were pushed.
    #[error(
        "queue {queue:?} is full ({jobs} jobs, capacity {capacity}): retry after some jobs complete"
    )]
    Full {
        /// Name of the queue.
        queue: String,
        /// Number of jobs in the queue.
        jobs: u64,
        /// Maximum number of jobs.
        capacity: u64,
    },
    /// [`push_all`](crate::Queue::push_all) failed after it had pushed some of its jobs. If the outcome of `source` is
    /// [`Outcome::NotDone`], none of the remaining jobs were pushed.
    #[error("only the first {} of {total} jobs were pushed: {source}", pushed.len())]
    PartlyPushed {
        /// The results of the first jobs, in order.
        pushed: Vec<crate::Pushed>,
        /// Number of jobs in the call.
        total: usize,
        /// The error of the next batch.
        source: Box<Error>,
    },
    /// A queue management call failed after it had changed some jobs. Repeat the call to change the rest.
    #[error("failed after changing {jobs} jobs: {source}")]
    PartlyApplied {
        /// Number of jobs that are known to have changed.
        jobs: u64,
        /// The error of the next request.
        source: Box<Error>,
    },
    /// Leadership cannot be handed over to this session. The call had no effect.
    #[error(
        "session {session} cannot become the leader of {election:?}: it must campaign with a priority, and no candidate without \
         a priority may be waiting"
    )]
    NoSuccessor {
        /// The name of the election.
        election: String,
        /// The intended successor.
        session: SessionId,
    },
    /// The request exceeds the semaphore's limit. No permits were acquired.
    #[error(
        "cannot acquire {wanted} permits of {name:?}: the semaphore's limit is {limit}; request fewer, or raise the limit"
    )]
    TooManyPermits {
        /// Name of the semaphore.
        name: String,
        /// Number of permits requested.
        wanted: u32,
        /// The semaphore's limit.
        limit: u32,
    },
    /// The session to resume does not exist.
    #[error("session {0} not found: it expired, was closed, or never existed; open a new session")]
    NoSuchSession(SessionId),
    /// The stored configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// Every attempt of a transaction conflicted with a concurrent write. Nothing was written.
    #[error(
        "the transaction conflicted with concurrent writes {tries} times in a row and was not applied"
    )]
    Contended {
        /// Number of attempts made.
        tries: u32,
    },
    /// A service or a group has too many entries to watch.
    #[error(
        "cannot watch {name:?}: it has {keys} keys, counting those of nested names, and the limit is {limit}; split it into \
         several names"
    )]
    TooLargeToWatch {
        /// Name of the service or group.
        name: String,
        /// Number of keys under the name.
        keys: usize,
        /// Maximum number of keys.
        limit: usize,
    },
    /// The resource is held by an enclosing block, or by a client that waits for such a block.
    #[error(
        "waiting for {name:?} would deadlock, because an enclosing block holds it or blocks its holder. Locks are not \
         reentrant: pass the block's grant to the inner code, and nest locks in the same order everywhere"
    )]
    Deadlock {
        /// Name of the lock.
        name: String,
    },
    /// Data or a service registration under the name of a lock or an election blocks its wait queue. The message names the key.
    /// The waiter's key is deleted in the background.
    #[error("name collision: {0}")]
    NameCollision(String),
    /// The shard must move to another worker. It is still owned until its handler returns.
    #[error("shard {shard:?} is being handed off")]
    Handoff {
        /// Name of the shard.
        shard: String,
    },
    /// Another worker has joined the shard group with the same ID.
    #[error(
        "worker {worker:?} of shard group {group:?} was replaced by another worker with the same ID: give each worker its own ID"
    )]
    Replaced {
        /// Name of the group.
        group: String,
        /// ID of the worker.
        worker: String,
    },
    /// The shard group has the maximum number of workers.
    #[error(
        "shard group {group:?} has the maximum of {limit} workers: split it into several groups"
    )]
    TooManyWorkers {
        /// Name of the group.
        group: String,
        /// Maximum number of workers.
        limit: usize,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] baton_client::Error),
    /// A semaphore with holders or waiters cannot be deleted. The call had no effect.
    #[error("semaphore {name:?} has holders or waiters: delete it once they have released it")]
    SemaphoreInUse {
        /// Name of the semaphore.
        name: String,
    },
    /// The application's block or leader callback failed. [`downcast`](Self::downcast) returns the
    /// original error.
    #[error(transparent)]
    Application(ApplicationError),
}

/// Returns the start of a message about the resource `name`.
fn subject(name: &str) -> String {
    match name {
        "" => String::new(),
        name => format!("{name:?}: "),
    }
}

/// The error of a block or a leader callback. It has the message and the causes of the original.
#[derive(Clone)]
pub struct ApplicationError(Arc<anyhow::Error>);

impl ApplicationError {
    /// Returns the original error if it has the type `E`.
    pub fn downcast_ref<E: fmt::Display + fmt::Debug + Send + Sync + 'static>(&self) -> Option<&E> {
        self.0.downcast_ref()
    }

    pub(crate) fn chain(&self) -> anyhow::Chain<'_> {
        self.0.chain()
    }
}

impl fmt::Debug for ApplicationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for ApplicationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl std::error::Error for ApplicationError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

impl From<shards::Invalid> for Error {
    fn from(invalid: shards::Invalid) -> Self {
        Self::Invalid(invalid.to_string())
    }
}

impl Error {
    /// Returns a loss that has yet to be [named](Self::naming).
    pub(crate) fn lost(reason: LossReason) -> Self {
        let name = String::new();
        Self::Lost { name, reason }
    }

    /// Returns a timeout that has yet to be [named](Self::naming).
    pub(crate) fn timed_out() -> Self {
        let name = String::new();
        Self::TimedOut { name }
    }

    /// Sets the name of the resource, unless the error has one.
    pub(crate) fn naming(mut self, resource: impl AsRef<str>) -> Self {
        if let Self::Lost { name, .. } | Self::TimedOut { name } | Self::TooManyPermits { name, .. } =
            &mut self
            && name.is_empty()
        {
            name.push_str(resource.as_ref());
        }
        self
    }

    pub(crate) fn loss(&self) -> Option<LossReason> {
        match self {
            Self::Lost { reason, .. } => Some(*reason),
            _ => None,
        }
    }

    /// Converts the error of an application's closure. Baton's own errors keep their variants.
    pub(crate) fn of_application(error: anyhow::Error) -> Self {
        // Not `anyhow::Error::downcast`, which would discard a context.
        let outermost: &(dyn std::error::Error + 'static) = error.as_ref();
        if let Some(own) = outermost.downcast_ref::<Self>() {
            return own.clone();
        }
        match outermost.downcast_ref::<baton_client::Error>() {
            Some(own) => own.clone().into(),
            None => Self::Application(ApplicationError(Arc::new(error))),
        }
    }

    /// Returns the application's own error, if a block or a leader callback failed with an `E`.
    ///
    /// ```
    /// #[derive(Debug, thiserror::Error)]
    /// enum AppError {
    ///     #[error("out of stock")]
    ///     OutOfStock,
    ///     #[error(transparent)]
    ///     Baton(baton_recipes::Error),
    /// }
    ///
    /// // With this conversion, `?` passes an `AppError` through a block unchanged.
    /// impl From<baton_recipes::Error> for AppError {
    ///     fn from(error: baton_recipes::Error) -> Self {
    ///         error.downcast().unwrap_or_else(Self::Baton)
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns `self` if it is another error, or if a clone of it exists.
    pub fn downcast<E: fmt::Display + fmt::Debug + Send + Sync + 'static>(self) -> Result<E, Self> {
        let Self::Application(ApplicationError(shared)) = self else {
            return Err(self);
        };
        let original = Arc::try_unwrap(shared).and_then(|it| it.downcast().map_err(Arc::new));
        original.map_err(|shared| Self::Application(ApplicationError(shared)))
    }

    /// Returns whether the request took effect. A failed lock request or campaign cleans up after itself, so only writes can have
    /// an unknown outcome. The result says nothing about the earlier requests of a block: one that
    /// fails with [`Error::Lost`] may have completed some of its writes.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Client(error) => error.outcome(),
            // Repeating the whole call would push duplicates.
            Self::PartlyPushed { .. } => Outcome::Unknown,
            Self::PartlyApplied { .. } | Self::Application(_) => Outcome::Unknown,
            _ => Outcome::NotDone,
        }
    }
}
