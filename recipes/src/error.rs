//! The error type of all recipes.

use std::time::Duration;

use crate::{Fence, LossReason, SessionId};
use baton_client::Outcome;

/// The error type of the recipes.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument is invalid. No request was sent.
    #[error("{0}")]
    Invalid(String),
    /// The session, the wait or the hold has ended.
    #[error("{0}")]
    Lost(LossReason),
    /// The wait timed out. The waiter's key is deleted in the background.
    #[error("not obtained within {0:?}")]
    TimedOut(Duration),
    /// A fenced write was rejected because the hold had ended. The write had no effect.
    #[error("{fence} is not held any more: nothing was done")]
    Stale {
        /// The hold that ended.
        fence: Fence,
    },
    /// No holder or waiter has this token. The call had no effect.
    #[error(
        "nobody holds or waits for {name:?} with token {token}: it may have ended by itself; look again with inspect"
    )]
    NoSuchHold {
        /// Name of the lock or election.
        name: String,
        /// The expected fencing token.
        token: u64,
    },
    /// The push would exceed the queue's capacity. None of its jobs were pushed.
    #[error(
        "the queue {queue:?} is full: it has {jobs} jobs, and {capacity} at most; push again when some are done"
    )]
    Full {
        /// Name of the queue.
        queue: String,
        /// Number of jobs in the queue.
        jobs: u64,
        /// Maximum number of jobs.
        capacity: u64,
    },
    /// Leadership cannot be handed over to this session. The call had no effect.
    #[error(
        "session {session} cannot be made the leader of {election:?}: it has to campaign with a priority, and nobody may \
         wait in line without one"
    )]
    NoSuccessor {
        /// The name of the election.
        election: String,
        /// The intended successor.
        session: SessionId,
    },
    /// The request exceeds the semaphore's limit. No permits were acquired.
    #[error(
        "{wanted} permits can never be had at once, for the semaphore has {limit}: ask for fewer, or raise its limit"
    )]
    TooManyPermits {
        /// Number of permits requested.
        wanted: u32,
        /// The semaphore's limit.
        limit: u32,
    },
    /// The session to resume does not exist.
    #[error("there is no session {0}: it ran out, was closed, or never was; open a new one")]
    NoSuchSession(SessionId),
    /// The stored configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// Every attempt of a transaction conflicted with a concurrent write. Nothing was written.
    #[error("others changed what it had read, {tries} times in a row: nothing was done")]
    Contended {
        /// Number of attempts made.
        tries: u32,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] baton_client::Error),
}

impl Error {
    /// Returns whether the request took effect. A failed lock request or campaign cleans up after itself, so only writes can have
    /// an unknown outcome.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Client(error) => error.outcome(),
            _ => Outcome::NotDone,
        }
    }
}
