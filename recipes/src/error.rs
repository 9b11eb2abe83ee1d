//! The error type of all recipes.

use std::time::Duration;

use crate::{Fence, LossReason, SessionId};
use baton_client::Outcome;

/// Why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument is invalid. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
    /// The session, the place in line or the hold has ended.
    #[error("{0}")]
    Lost(LossReason),
    /// The time limit for waiting is over. The key is being removed in the background.
    #[error("not obtained within {0:?}")]
    TimedOut(Duration),
    /// A fenced write came too late, because the hold had ended. Nothing was done.
    #[error("{fence} is not held any more: nothing was done")]
    Stale {
        /// The hold that ended.
        fence: Fence,
    },
    /// No holder or waiter has this token. Nothing was done.
    #[error(
        "nobody holds or waits for {name:?} with token {token}: it may have ended by itself; look again with inspect"
    )]
    NoSuchHold {
        /// The name.
        name: String,
        /// The token that was expected.
        token: u64,
    },
    /// The queue has as many jobs as it may have. None of these was pushed.
    #[error(
        "the queue {queue:?} is full: it has {jobs} jobs, and {capacity} at most; push again when some are done"
    )]
    Full {
        /// The queue.
        queue: String,
        /// How many jobs are in it.
        jobs: u64,
        /// How many there may be.
        capacity: u64,
    },
    /// A leadership can't be handed over to this session. Nothing was done.
    #[error(
        "session {session} cannot be made the leader of {election:?}: it has to campaign with a priority, and nobody may \
         wait in line without one"
    )]
    NoSuccessor {
        /// The name of the election.
        election: String,
        /// The session that was to lead.
        session: SessionId,
    },
    /// More permits were asked for than a semaphore has. Nothing was done.
    #[error(
        "{wanted} permits can never be had at once, for the semaphore has {limit}: ask for fewer, or raise its limit"
    )]
    TooManyPermits {
        /// How many were asked for.
        wanted: u32,
        /// The semaphore's limit.
        limit: u32,
    },
    /// There is no session with this id to resume.
    #[error("there is no session {0}: it ran out, was closed, or never was; open a new one")]
    NoSuchSession(SessionId),
    /// The stored configuration can't be used.
    #[error("{0}")]
    Config(String),
    /// A transaction was given up, because others kept changing what it had read. Nothing was done.
    #[error("others changed what it had read, {tries} times in a row: nothing was done")]
    Contended {
        /// How often it was tried.
        tries: u32,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] baton_client::Error),
}

impl Error {
    /// Whether the request took effect. A lock or an election that fails undoes what it did, so only fenced writes can
    /// have an unknown outcome.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Client(error) => error.outcome(),
            _ => Outcome::NotDone,
        }
    }
}
