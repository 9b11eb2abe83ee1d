//! Deduplicates transactions, so that retrying one after a lost response is safe.
//!
//! A lock's key makes its transaction idempotent. A job's key does not: the job may be acknowledged and deleted before the
//! retry arrives. Such a transaction runs on a *lane*, a session key whose version is a sequence number. Each transaction
//! compares and increments the version. A duplicate finds it incremented and reads the outcome and revision of the original.

use baton_client::pb::compare::CompareResult;
use baton_client::simulation::chance;
use baton_client::{Compare, Error as ClientError, Get, Outcome, Put, Txn, pb};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;

use crate::response::{nested, pairs, revision};
use crate::retry::{Backoff, is_transient};
use crate::session::Shared;
use crate::{Error, LossReason};

/// What became of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Once {
    /// Its conditions held: it was done at this revision.
    Done(i64),
    /// A condition did not hold: it was not done. Has what its other list of operations answered.
    NotDone(pb::TxnResponse),
}

/// A lane's value: what ran on it last.
const DONE: &str = "done";
const NOT_DONE: &str = "not done";

/// The lanes of a session that one recipe uses: as many as it had transactions under way at the same time.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    idle: Lock<Vec<Lane>>,
}

#[derive(Debug)]
struct Lane {
    key: String,
    /// How many transactions ran on it: its key's version.
    used: i64,
}

impl Lane {
    fn new(session: &Shared) -> Self {
        Self {
            // Random, because a process that resumes a session must not reuse lanes that may have a transaction in flight.
            key: keys::lane(session.id.lease(), chance()),
            used: 0,
        }
    }
}

impl Lanes {
    /// Sends a transaction, whose other list of operations only reads, until it is known whether it was done, as long as the session lives.
    ///
    /// Dropped, it was done, or is not done, or will be: let a task own it where that matters.
    ///
    /// `must_be_known`: done without anybody knowing, it would be in the way of others while the session lives. So a
    /// refusal is final only if no earlier copy can have been done; the session is not renewed if that takes long.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended and it certainly was not done; [`Error::Client`] if it ended and that is
    /// not known ([`Outcome::Unknown`]), or if the server refuses.
    pub(crate) async fn run(
        &self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<Once, Error> {
        let ran = self.run_and_tell(session, txn, must_be_known).await;
        ran.map(|(once, _)| once)
    }

    /// The same, with what the operations answered. There is none if the answer of the copy that did them was lost.
    ///
    /// # Errors
    /// The same.
    pub(crate) async fn run_and_tell(
        &self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<(Once, Option<pb::TxnResponse>), Error> {
        let mut lane = self.idle.lock().pop().unwrap_or_else(|| Lane::new(session));
        let result = lane.run(session, txn, must_be_known).await;
        // A lane of which it is not known what ran on it is of no further use.
        let is_known = result
            .as_ref()
            .map_or_else(|error| error.outcome() == Outcome::NotDone, |_| true);
        if is_known {
            self.idle.lock().push(lane);
        }
        result
    }
}

impl Lane {
    /// Puts the lane's key, which raises its version.
    fn raise(&self, session: &Shared, what_ran: &str) -> Put {
        Put::new(&self.key, what_ran).lease(session.id.lease())
    }

    async fn run(
        &mut self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<(Once, Option<pb::TxnResponse>), Error> {
        let is_next = Compare::version(&self.key, CompareResult::Equal, self.used);
        let lane = txn.request.failure.len();
        // Not done counts as well, so that no copy that is still under way does it later.
        let not_done = Txn::new()
            .when(is_next.clone())
            .then(self.raise(session, NOT_DONE))
            .or_else(Get::key(&self.key));
        let txn = txn
            .when(is_next)
            .then(self.raise(session, DONE))
            .or_else(not_done);
        let mut lost = session.lost();
        let mut backoff = Backoff::new();
        // A copy was sent of which it is not known what became of it.
        let mut unknown = None;
        let response = loop {
            if let Some(reason) = lost.now() {
                return Err(unknown_or(unknown, Error::Lost(reason)));
            }
            let response = tokio::select! {
                biased;
                reason = &mut lost => {
                    // This copy may have been done, too.
                    let reason = format!("{reason} before there was an answer");
                    return Err(unknown.unwrap_or(ClientError::Unknown { reason }).into());
                }
                response = session.client.txn(txn.clone()) => response,
            };
            match response {
                Ok(response) => break response,
                Err(error) if error.outcome() == Outcome::Unknown => unknown = Some(error),
                Err(error) if is_transient(&error) => {
                    tracing::debug!(session = %session.id, "a transaction is sent once more: {error}");
                }
                // That this copy is refused does not tell what became of the other.
                Err(_) if must_be_known && unknown.is_some() => {
                    let again = || session.client.txn(txn.clone());
                    match session.until_settled(again).await {
                        Ok(response) => break response,
                        Err(error) => return Err(unknown_or(unknown, error)),
                    }
                }
                Err(error) => {
                    let is_gone = error.refusal().is_some_and(|it| it.is_lease_not_found());
                    let error = if is_gone {
                        session.check_now();
                        Error::Lost(LossReason::Revoked)
                    } else {
                        Error::Client(error)
                    };
                    return Err(unknown_or(unknown, error));
                }
            }
            tokio::select! {
                biased;
                reason = &mut lost => return Err(unknown_or(unknown, Error::Lost(reason))),
                () = backoff.pause() => {}
            }
        };
        if response.succeeded {
            self.used += 1;
            let done = Once::Done(revision(response.header.as_ref()));
            return Ok((done, Some(response)));
        }
        let Some(counted) = nested(&response, lane) else {
            let reason = "a transaction's answer lacks an operation's".to_owned();
            return Err(ClientError::Malformed(reason).into());
        };
        if counted.succeeded {
            self.used += 1;
            return Ok((Once::NotDone(response), None));
        }
        let ran = pairs(counted, 0).first();
        let Some(ran) = ran.filter(|ran| ran.version == self.used + 1) else {
            // Nobody else writes it: it is gone, and it goes with the lease alone.
            session.check_now();
            return Err(unknown_or(unknown, Error::Lost(LossReason::Revoked)));
        };
        self.used += 1;
        let once = if ran.value == DONE {
            Once::Done(ran.mod_revision)
        } else {
            Once::NotDone(response)
        };
        Ok((once, None))
    }
}

/// What a failure is, once a copy was sent that may have been done.
fn unknown_or(unknown: Option<ClientError>, error: Error) -> Error {
    match unknown {
        Some(unknown) => Error::Client(unknown),
        None => error,
    }
}
