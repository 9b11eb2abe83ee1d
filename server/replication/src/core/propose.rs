//! The write path: proposes a command, forwards it to the leader, retries where that is safe, and waits for the outcome.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::command::Op;
use baton_proto::log::{Caller, Command};
use baton_proto::peer::{ProposeRequest, Purpose, SettleRequest, SettleResponse, call, reply};
use baton_recipes_core::priority::QueueWork;
use baton_state_machine::ApplyError;
use batond_base::chaos::{Point, reach};
use batond_base::core_thread;
use batond_base::feature_level::{self, FLOOR, LEVEL};
use batond_storage::apply::pending_proposals::Outcome;
use batond_storage::flusher::QUEUE_BYTES_MAX;
use bytes::Bytes;
use futures_util::{FutureExt, poll};
use metrics::counter;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::overload::Proposer;
use super::proposal::Proposal;
use super::{Committed, Core, Leadership, ProposeError};
use crate::peer::CallError;
use crate::raft::Proposed;

/// Delay before retrying a settle request to an unreachable leader.
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);

/// Counts a proposal as failed if it is dropped before it settles, that is, if its caller gives up.
struct FailureGuard(bool);

impl FailureGuard {
    /// Takes `self` by value, because a closure that only assigned the field would not capture the whole guard.
    fn settle(mut self, is_failure: bool) {
        self.0 = is_failure;
    }
}

impl Drop for FailureGuard {
    fn drop(&mut self) {
        if self.0 {
            counter!("etcd_server_proposals_failed_total").increment(1);
        }
    }
}

impl Core {
    /// Proposes a change and waits until it is applied *on this member*.
    ///
    /// Retries until the request timeout if the proposal certainly never reached the Raft log, or was permanently overwritten
    /// there.
    ///
    /// # Errors
    /// See [`ProposeError`]: each variant says whether the outcome is known.
    pub fn propose<'a, P: Proposal>(
        &'a self,
        proposer: Proposer<'a>,
        proposal: P,
    ) -> impl Future<Output = Result<Committed<P::Response>, ProposeError>> {
        let started = Instant::now();
        let proposed = self.propose_until_known(proposer, proposal, std::future::pending());
        let failed = FailureGuard(true);
        let limit = self.shared.identity.request_timeout;
        tokio::time::timeout(limit, proposed).map(move |result| {
            let result = result.unwrap_or_else(|_| Err(self.timeout_error(started)));
            failed.settle(result.as_ref().is_err_and(|error| error.is_failure()));
            let kind = P::NAME.trim_end_matches("Request");
            let times = &self.shared.request_times;
            times.record(kind, result.is_ok(), started);
            result
        })
    }

    /// Like [`propose`](Self::propose), without a timeout. Once `superseded` resolves, no further attempt is made: unless the
    /// attempt in flight takes effect, the result is [`ProposeError::Superseded`].
    ///
    /// The call may wait until the leader's term ends, because a lost message to the leader goes undetected. If the future is
    /// dropped, the outcome is unknown.
    ///
    /// # Errors
    /// See [`ProposeError`]: each variant says whether the outcome is known.
    pub fn propose_until_known<'a, P: Proposal>(
        &'a self,
        proposer: Proposer<'a>,
        proposal: P,
        superseded: impl Future<Output = ()>,
    ) -> impl Future<Output = Result<Committed<P::Response>, ProposeError>> {
        let commit = self.commit(proposer.caller(), proposal.into_op(), superseded);
        core_thread::pausable(commit).map(|committed| {
            let committed = committed?;
            let response = P::response(committed.response).ok_or(ApplyError::Malformed)?;
            Ok(Committed {
                response,
                revision: committed.revision,
            })
        })
    }

    /// One of these exists for every proposal in flight, so rare branches are boxed to keep it small.
    #[expect(
        clippy::manual_async_fn,
        reason = "an async fn reserves space for its arguments twice"
    )]
    fn commit<'a>(
        &'a self,
        caller: Option<&'a Caller>,
        op: Op,
        superseded: impl Future<Output = ()>,
    ) -> impl Future<Output = Result<Committed, ProposeError>> {
        async move {
            if self.delays_write(&op) {
                return Err(ProposeError::AwaitingOldHolder);
            }
            let shared = &*self.shared;
            let proposer = shared.waiters.enter();
            let id = proposer.id();
            let shared_cost = self.shared_cost(&op);
            let level = match self.feature_level() {
                // Below this level, all members ignore the end that a caller names.
                LEVEL.. if is_above_floor(&op) || caller.is_some_and(|it| it.hold_end != 0) => {
                    LEVEL
                }
                // A tick is a plain transaction, but needs the current rules of a queue's quota too.
                LEVEL.. if QueueWork::of(&op) == QueueWork::Jobs => LEVEL,
                _ if is_above_floor(&op) => return Err(ProposeError::MembersTooOld),
                // Not higher, so that a member of the previous release can still start or join.
                FLOOR.. => FLOOR,
                level if works_below_floor(&op, caller) => level,
                _ => Box::pin(self.wait_for_floor()).await.map(|()| FLOOR)?,
            };
            let mut command = self.encode(id, level, caller, op)?;
            self.propose_backpressure().await;
            let mut superseded = pin!(superseded);
            let mut pause = Backoff::default();
            loop {
                let mut leadership = *shared.leadership.borrow();
                if leadership.leader == 0 {
                    leadership = Box::pin(self.leader_unless(superseded.as_mut())).await?;
                }
                let outcome = shared.waiters.wait(id, leadership.term);
                // Check only after registering: stopping notifies the proposals that are registered by then.
                if *shared.stopping.borrow() {
                    return Err(ProposeError::Stopped);
                }
                if poll!(&mut superseded).is_ready() {
                    return Err(ProposeError::Superseded);
                }
                // `leadership` may lag behind the apply loop, and a proposal registered for a past term never resolves.
                let applied_term = shared.applied.borrow().map_or(0, |id| id.term);
                if applied_term > leadership.term {
                    Box::pin(pause.wait(self)).await?;
                    continue;
                }
                let outcome = match shared_cost {
                    Some(cost) if self.share(id, &command, cost, leadership) => {
                        outcome.await.unwrap_or(Outcome::Unknown)
                    }
                    _ => self.outcome(id, &command, leadership, outcome).await,
                };
                match outcome {
                    Outcome::Applied(Err(ApplyError::AuthRevisionOld)) => {
                        let refreshed = self.refresh_auth_revision(&command);
                        command = refreshed.ok_or(ApplyError::AuthRevisionOld)?;
                    }
                    Outcome::Applied(Err(ApplyError::NoSpace)) => {
                        command = self.with_reserve(&command).ok_or(ApplyError::NoSpace)?;
                    }
                    Outcome::Applied(result) => return Ok(result?),
                    Outcome::NotProposed => Box::pin(pause.wait(self)).await?,
                    Outcome::Unknown if *shared.stopping.borrow() => {
                        return Err(ProposeError::Stopped);
                    }
                    Outcome::Unknown => return Err(ProposeError::Timeout),
                }
            }
        }
    }

    /// Returns the cluster's feature level, as far as this member has applied the log.
    pub fn feature_level(&self) -> u32 {
        feature_level::of_cluster(&self.stale_state())
    }

    /// Waits until the cluster's feature level has reached the floor. The wait covers members that
    /// start together on old data, and ends before the request timeout, so that the caller knows
    /// that nothing was proposed.
    async fn wait_for_floor(&self) -> Result<(), ProposeError> {
        let mut applied = self.shared.applied.clone();
        let deadline = Instant::now() + self.shared.identity.request_timeout / 4;
        loop {
            applied.mark_unchanged();
            if self.feature_level() >= FLOOR {
                return Ok(());
            }
            tokio::time::timeout_at(deadline, applied.changed())
                .await
                .map_err(|_| ProposeError::MembersTooOld)?
                .map_err(|_| ProposeError::Stopped)?;
        }
    }

    /// Encodes `op` as the command of a log entry.
    fn encode(
        &self,
        id: u64,
        level: u32,
        caller: Option<&Caller>,
        op: Op,
    ) -> Result<Bytes, ProposeError> {
        let identity = &self.shared.identity;
        let mut command = Command {
            origin: identity.member_id,
            request_id: id,
            level,
            caller: caller.cloned(),
            time: self.history_timestamp(&op),
            op: Some(op),
            ..Command::default()
        };
        if has_request_id(&command) {
            command.time = self.clock().now_ms();
        }
        let command = Bytes::from(command.encode_to_vec());
        match command.len() > identity.request_bytes_max {
            true => Err(ProposeError::TooLarge),
            false => Ok(command),
        }
    }

    /// Fails all pending and future proposals.
    pub(crate) fn end_proposals(&self) {
        self.shared.stopping.send_replace(true);
        self.shared.waiters.stopped();
    }

    /// Returns the Unix time in milliseconds for the hold history, or 0 if the history is disabled or `op` cannot change a lock's
    /// holder.
    fn history_timestamp(&self, op: &Op) -> u64 {
        let may_change = match op {
            Op::Put(put) => put.lease != 0,
            Op::DeleteRange(_) | Op::Txn(_) | Op::LeaseRevoke(_) | Op::Expire(_) => true,
            Op::AcquireHold(_) | Op::ReleaseHold(_) => true,
            // A result may overwrite a holder's key.
            Op::QueueStep(step) => step.finish.iter().any(|job| !job.results.is_empty()),
            _ => false,
        };
        match may_change && self.stale_state().holds_kept() > 0 {
            true => self.clock().now_ms(),
            false => 0,
        }
    }

    /// Updates the auth revision of a command that was rejected because users or roles changed after its caller authenticated.
    /// Returns `None` if the caller's credentials may no longer be valid.
    fn refresh_auth_revision(&self, command: &Bytes) -> Option<Bytes> {
        let auth = &self.shared.auth;
        let mut command = Command::decode(command.clone()).ok()?;
        let caller = command.caller.as_mut()?;
        // Read the revision before revalidating the caller, so that any later change rejects the command again.
        let auth_revision = *auth.revision().borrow();
        if caller.auth_revision == 0 || !auth.has_valid_credentials(caller) {
            return None;
        }
        caller.auth_revision = auth_revision;
        Some(command.encode_to_vec().into())
    }

    /// Submits the command to the leader and waits for its outcome.
    pub(super) async fn outcome(
        &self,
        id: u64,
        command: &Bytes,
        leadership: Leadership,
        outcome: oneshot::Receiver<Outcome>,
    ) -> Outcome {
        let shared = &*self.shared;
        let term = leadership.term;
        if leadership.leader == self.member_id() {
            let waiters = Arc::clone(&shared.waiters);
            let done = move |proposed| {
                if proposed == Proposed::Refused {
                    waiters.refused(id, term);
                }
            };
            if shared
                .raft
                .propose(command.clone(), term, done)
                .await
                .is_err()
            {
                return Outcome::NotProposed;
            }
            return outcome.await.unwrap_or(Outcome::Unknown);
        }
        Box::pin(self.remote_outcome(command, leadership, outcome)).await
    }

    /// Forwards the command to a remote leader and waits for its outcome.
    async fn remote_outcome(
        &self,
        command: &Bytes,
        leadership: Leadership,
        mut outcome: oneshot::Receiver<Outcome>,
    ) -> Outcome {
        let shared = &*self.shared;
        let question = call::Question::Propose(ProposeRequest {
            command: command.clone(),
            term: leadership.term,
        });
        let forwarded = async {
            reach(Point::ForwardSend).await;
            let peers = &shared.peers;
            peers
                .call(leadership.leader, Purpose::Calls, question)
                .await
        };
        tokio::select! {
            biased;
            known = &mut outcome => return known.unwrap_or(Outcome::Unknown),
            reply = forwarded => match reply {
                // The leader did not propose the command.
                Err(CallError::Unreachable(..) | CallError::Refused(_)) => return Outcome::NotProposed,
                Ok(_) => return outcome.await.unwrap_or(Outcome::Unknown),
                Err(CallError::Lost(_)) => {}
            },
        }
        tokio::select! {
            biased;
            known = outcome => known.unwrap_or(Outcome::Unknown),
            () = self.settled(leadership) => Outcome::NotProposed,
        }
    }

    /// Waits until this member has applied every proposal that the leader accepted from it over a broken stream. A proposal that
    /// still has no outcome then was never appended.
    async fn settled(&self, leadership: Leadership) {
        let shared = &*self.shared;
        let Leadership { term, leader, .. } = leadership;
        loop {
            let question = call::Question::Settle(SettleRequest { term });
            match shared.peers.call(leader, Purpose::Calls, question).await {
                Ok(reply::Answer::Settle(SettleResponse { index })) => {
                    let mut applied = shared.applied.clone();
                    let _ = applied
                        .wait_for(|id| id.is_some_and(|id| id.index >= index))
                        .await;
                    return;
                }
                // The peer is no longer the leader, or its release lacks this request. The end of the term decides the outcome.
                Ok(_) | Err(CallError::Refused(_)) => return std::future::pending().await,
                Err(CallError::Unreachable(..) | CallError::Lost(_)) => {
                    tokio::time::sleep(SETTLE_INTERVAL).await;
                }
            }
        }
    }

    async fn leader_unless(
        &self,
        superseded: impl Future<Output = ()>,
    ) -> Result<Leadership, ProposeError> {
        let mut stopping = self.stopping();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => Err(ProposeError::Stopped),
            () = superseded => Err(ProposeError::Superseded),
            leadership = self.leader() => leadership,
        }
    }

    /// Waits until a leader is known.
    pub(super) async fn leader(&self) -> Result<Leadership, ProposeError> {
        let mut leadership = self.shared.leadership.clone();
        let known = leadership.wait_for(|l| l.leader != 0).await;
        known.map(|l| *l).map_err(|_| ProposeError::Stopped)
    }

    fn timeout_error(&self, started: Instant) -> ProposeError {
        let leadership = *self.shared.leadership.borrow();
        let lost_before = leadership.since - 2 * self.shared.identity.election_timeout;
        if leadership.leader != 0 && started > lost_before && started < leadership.since {
            return ProposeError::TimeoutLeaderFailed;
        }
        let silence = self.shared.raft.view().since_quorum_ack;
        if silence.is_some_and(|silence| silence > started.elapsed()) {
            return ProposeError::TimeoutConnectionLost;
        }
        ProposeError::Timeout
    }

    /// Returns the number of this member's proposals whose outcome is not known yet.
    pub fn proposals_pending(&self) -> usize {
        self.shared.waiters.count()
    }

    /// Applies backpressure: waits while the flusher's queue exceeds the limit for new proposals.
    pub(crate) async fn propose_backpressure(&self) {
        self.shared.flusher.room(QUEUE_BYTES_MAX).await;
    }
}

/// Whether the previous release would apply `op` differently, or not at all.
fn is_above_floor(op: &Op) -> bool {
    match op {
        Op::QueueStep(step) => step.rules > FLOOR,
        Op::RevokeToken(_) => true,
        _ => false,
    }
}

/// Whether `op` may be proposed below the floor, because every release applies it. An operator must
/// log in to remove a member, and the clients of older members still rely on expiry and alarms.
/// A member with a root password must enable authentication to become ready.
fn works_below_floor(op: &Op, caller: Option<&Caller>) -> bool {
    match op {
        Op::Publish(_) | Op::AssignToken(_) | Op::Expire(_) | Op::Alarm(_) => true,
        Op::UserDelete(_)
        | Op::UserAdd(_)
        | Op::RoleAdd(_)
        | Op::UserGrantRole(_)
        | Op::AuthEnable(_) => caller.is_none(),
        _ => false,
    }
}

/// Whether a command stores a response: for its caller, or for a waiter to which it hands jobs.
fn has_request_id(command: &Command) -> bool {
    let claims = match &command.op {
        Some(Op::QueueStep(step)) => &step.claims[..],
        _ => &[],
    };
    let waiters = claims.iter().flat_map(|claim| &claim.caller);
    waiters
        .chain(&command.caller)
        .any(|it| !it.retry_id.is_empty())
}

/// Exponential backoff between attempts, cut short by a leader change.
#[derive(Default)]
struct Backoff {
    millis: u64,
}

impl Backoff {
    /// Fails once Raft has shut down, because this member will never see another leader.
    async fn wait(&mut self, core: &Core) -> Result<(), ProposeError> {
        self.millis = (self.millis * 2).clamp(2, 64);
        let mut leadership = core.shared.leadership.clone();
        leadership.borrow_and_update();
        let pause = Duration::from_millis(self.millis);
        match tokio::time::timeout(pause, leadership.changed()).await {
            Ok(Err(_)) => Err(ProposeError::Stopped),
            Ok(Ok(())) | Err(_) => Ok(()),
        }
    }
}
