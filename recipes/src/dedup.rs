//! Deduplicates transactions, so that retrying one after a lost response is safe.
//!
//! A lock's key makes its transaction idempotent. A job's key does not: the job may be acknowledged and deleted before the
//! retry arrives. Such a transaction runs on a *lane*, a session key whose version is a sequence number. Each transaction
//! compares and increments the version. A duplicate finds it incremented and reads the outcome and revision of the original.

use baton_client::pb::compare::CompareResult;
use baton_client::simulation::chance;
use baton_client::{Compare, Error as ClientError, Get, Outcome, Put, Refusal, Txn, pb};
use baton_recipes_core::txn::response::{nested, pairs};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;

use crate::response::revision;
use crate::retry::{Backoff, is_transient};
use crate::session::Shared;
use crate::{Error, LossReason, SessionId};

/// The outcome of a deduplicated transaction.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TxnOutcome {
    /// The conditions held, and the transaction committed at this revision.
    Done(i64),
    /// A condition failed. Contains the response of the failure branch.
    NotDone(pb::TxnResponse),
}

/// Values of a lane's key, which record the outcome of its last transaction.
const DONE: &str = "done";
const NOT_DONE: &str = "not done";

/// A recipe's pool of lanes. It grows to the peak number of concurrent transactions.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    idle: Lock<Vec<Lane>>,
}

#[derive(Debug)]
struct Lane {
    session: SessionId,
    key: String,
    /// Number of transactions that ran on the lane, which equals its key's version.
    used: i64,
}

impl Lane {
    fn new(session: &Shared) -> Self {
        Self {
            session: session.id,
            // Random, because a process that resumes a session must not reuse lanes that may have a transaction in flight.
            key: keys::lane(session.id.lease(), chance()),
            used: 0,
        }
    }
}

impl Lanes {
    /// Retries a transaction until its outcome is known or the session ends. The failure branch must be read-only.
    ///
    /// Not cancel safe: if the future is dropped, the transaction may have committed or may still commit. Run it in a task where
    /// that matters.
    ///
    /// Set `must_be_known` if an unnoticed commit would block other clients for as long as the session lives. A rejection is then
    /// final only if no earlier attempt can have committed, and lease renewal pauses if resolving the outcome keeps failing.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended and the transaction certainly did not commit; [`Error::Client`] if the session ended
    /// with the outcome [unknown](Outcome::Unknown), or if the server rejects the request.
    pub(crate) async fn run(
        &self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<TxnOutcome, Error> {
        let ran = self.run_with_response(session, txn, must_be_known).await;
        ran.map(|(outcome, _)| outcome)
    }

    /// Like [`run`](Self::run), but also returns the response of the attempt that committed, unless that response was lost.
    ///
    /// # Errors
    /// The same as [`run`](Self::run).
    pub(crate) async fn run_with_response(
        &self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<(TxnOutcome, Option<pb::TxnResponse>), Error> {
        // The keys of an earlier session's lanes have expired with it.
        let idle =
            std::iter::from_fn(|| self.idle.lock().pop()).find(|it| it.session == session.id);
        let mut lane = idle.unwrap_or_else(|| Lane::new(session));
        let result = lane.run(session, txn, must_be_known).await;
        // After an unknown outcome the lane's version is uncertain, so the lane cannot be reused.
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
    /// Returns a put of the lane's key, which increments its version.
    fn increment(&self, session: &Shared, outcome: &str) -> Put {
        Put::new(&self.key, outcome).lease(session.id.lease())
    }

    async fn run(
        &mut self,
        session: &Shared,
        txn: Txn,
        must_be_known: bool,
    ) -> Result<(TxnOutcome, Option<pb::TxnResponse>), Error> {
        let is_next = Compare::version(&self.key, CompareResult::Equal, self.used);
        let lane = txn.request.failure.len();
        // A failure increments the version too, so that a duplicate still in flight cannot commit later.
        let not_done = Txn::new()
            .when(is_next.clone())
            .then(self.increment(session, NOT_DONE))
            .or_else(Get::key(&self.key));
        let txn = txn
            .when(is_next)
            .then(self.increment(session, DONE))
            .or_else(not_done);
        let mut lost = session.lost();
        let mut backoff = Backoff::new();
        // The error of an earlier attempt whose outcome is unknown.
        let mut unknown = None;
        // The rejection to return if the earlier attempt turns out not to have committed.
        let mut over_quota = None;
        let response = loop {
            if let Some(reason) = lost.now() {
                return Err(unknown_or(unknown, Error::lost(reason)));
            }
            let response = tokio::select! {
                biased;
                reason = &mut lost => {
                    // The attempt in flight may have committed, too.
                    let reason = format!("{reason} before a response arrived");
                    return Err(unknown.unwrap_or(ClientError::Unknown { reason }).into());
                }
                response = session.client.txn(txn.clone()) => response,
            };
            match response {
                Ok(response) => break response,
                Err(error) if error.outcome() == Outcome::Unknown => unknown = Some(error),
                Err(error) if is_transient(&error) => {
                    tracing::debug!(session = %session.id, "retrying transaction: {error}");
                }
                // The rejection of this attempt does not reveal the outcome of the earlier one.
                Err(error) if must_be_known && unknown.is_some() => {
                    let mut settle = txn.clone();
                    // A quota or the store can stay full indefinitely. The failure branch only writes the lane's key, which Baton
                    // still accepts, and so fences the earlier attempt.
                    let is_full = |it: &Refusal| it.is_quota_exceeded() || it.is_no_space();
                    if error.refusal().is_some_and(is_full) {
                        settle = settle.when(Compare::version(&self.key, CompareResult::Less, 0));
                        over_quota = Some(Error::Client(error));
                    }
                    let again = || session.client.txn(settle.clone());
                    match session.until_settled(again).await {
                        Ok(response) => break response,
                        Err(error) => return Err(unknown_or(unknown, error)),
                    }
                }
                Err(error) => {
                    let is_gone = error.refusal().is_some_and(|it| it.is_lease_not_found());
                    let error = if is_gone {
                        session.check_now();
                        Error::lost(LossReason::Revoked)
                    } else {
                        Error::Client(error)
                    };
                    return Err(unknown_or(unknown, error));
                }
            }
            tokio::select! {
                biased;
                reason = &mut lost => return Err(unknown_or(unknown, Error::lost(reason))),
                () = backoff.pause() => {}
            }
        };
        if response.succeeded {
            self.used += 1;
            let done = TxnOutcome::Done(revision(response.header.as_ref()));
            return Ok((done, Some(response)));
        }
        let Some(counted) = nested(&response, lane) else {
            let reason = "the transaction response lacks an operation's result".to_owned();
            return Err(ClientError::Malformed(reason).into());
        };
        if counted.succeeded {
            self.used += 1;
            return over_quota.map_or(Ok((TxnOutcome::NotDone(response), None)), Err);
        }
        let ran = pairs(counted, 0).first();
        let Some(ran) = ran.filter(|ran| ran.version == self.used + 1) else {
            // No other client writes the lane's key, so it was deleted, which only happens when the lease ends.
            session.check_now();
            return Err(unknown_or(unknown, Error::lost(LossReason::Revoked)));
        };
        self.used += 1;
        if ran.value == DONE {
            return Ok((TxnOutcome::Done(ran.mod_revision), None));
        }
        over_quota.map_or(Ok((TxnOutcome::NotDone(response), None)), Err)
    }
}

/// Returns the unknown outcome of an earlier attempt if there is one, because that attempt may have committed; otherwise `error`.
fn unknown_or(unknown: Option<ClientError>, error: Error) -> Error {
    match unknown {
        Some(unknown) => Error::Client(unknown),
        None => error,
    }
}
