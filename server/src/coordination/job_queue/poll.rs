//! The NextJobs and TakeJobs RPCs, for workers that long-poll.
//!
//! On a busy queue, a call is one step, which acknowledges and claims. If that step finds no job, the call may wait and propose
//! further steps. The steps of a call with a request ID are numbered [parts](part), and the state machine applies each part
//! once. A retry [replays](super::record) the parts in order, so it finds exactly the claims of its own call.
//!
//! A call that resumes a [parked](super::parked) position skips the first step, so an idle worker writes nothing. Its first part is
//! then its claim. A retry takes itself for the first attempt and commits that part, which supersedes the waiting call.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::{Caller, QueueClaim, QueueFinish};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::Policy;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::txn;
use baton_state_machine::Access;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::{Code, Response};

use super::claim::{Claimed, ClaimedJob, Resumed};
use super::detached::Detached;
use super::finish::{Acknowledged, fitting};
use super::handoff;
use super::idle::{IdleWorker, Turn};
use super::queue::Queue;
use super::record::{ABANDONED, Record};
use super::step::has_job_options;
use super::visibility::Visibility;
use crate::coordination::Coordinator;
use crate::coordination::common::ChangeListener;
use crate::coordination::common::dedup::{after_partial_effect, part, with_note, without_id};
use crate::coordination::common::duplicate_calls::CallAttempt;
use crate::coordination::locks::metrics::{Kind, Waiting};
use crate::coordination::locks::wait_queue::{KeyRef, Position, Waiter};
use crate::core::admission::pair_cost;
use crate::rpc::error::RpcError;
use crate::rpc::receipt::Receipt;

/// The part for acknowledgements that cannot share a step with the claim.
const SEPARATE_ACKS: usize = usize::MAX;

/// Serves TakeJobs, which is NextJobs without acknowledgements.
pub(crate) async fn take(
    coordinator: &Coordinator,
    identified: Caller,
    request: pb::TakeJobsRequest,
) -> Result<Response<pb::TakeJobsResponse>, RpcError> {
    let request = pb::NextJobsRequest {
        queue: request.queue,
        most: Some(request.most.max(1)),
        wait_ms: request.wait_ms,
        time_limit_ms: request.time_limit_ms,
        session: request.session,
        attempts: request.attempts,
        value: request.value,
        ..pb::NextJobsRequest::default()
    };
    let response = next(coordinator, identified, request).await?;
    Ok(response.map(|next| pb::TakeJobsResponse {
        jobs: next.jobs,
        session: next.session,
        safe_ms: next.safe_ms,
    }))
}

/// Acknowledges and claims jobs. Returns the claimed jobs to the queue if the response cannot be sent.
pub(crate) async fn next(
    coordinator: &Coordinator,
    identified: Caller,
    mut request: pb::NextJobsRequest,
) -> Result<Response<pb::NextJobsResponse>, RpcError> {
    let queue = Queue::new(std::mem::take(&mut request.queue))?;
    let caller = without_id(&identified);
    queue.authorize_worker(coordinator, &caller)?;
    let acks = std::mem::take(&mut request.acknowledge);
    let acks = queue.parse_acks(coordinator, &identified, acks).await?;
    let has_job_options = has_job_options(coordinator);
    // Without `client_renews`, the time limit is the TTL of the lease.
    let enforces = has_job_options && request.client_renews && request.enforce_time_limit;
    let mut poll = Poll {
        coordinator,
        queue: &queue,
        visibility: Visibility::new(coordinator, &queue, caller, &request),
        claim: QueueClaim {
            label: request.value.into(),
            most: request.most.unwrap_or(1).min(BATCH_MAX as u32),
            attempts: request.attempts,
            enforce_time_limit: enforces,
            time_limit_ms: if enforces { request.time_limit_ms } else { 0 },
            isolate: has_job_options && request.isolate,
            ..QueueClaim::default()
        },
        has_job_options,
        wait: Duration::from_millis(request.wait_ms.into()),
        session: request.session,
        follows_policy: !request.client_renews && request.time_limit_ms == 0,
        resumed: None,
        identified,
        number: 0,
        is_retry: false,
        may_find_more: false,
        acknowledged: Acknowledged::default(),
        policy: None,
    };
    let claimed = match request.abandon {
        true => Box::pin(poll.abandon(&acks)).await,
        false => poll.run(&acks).await,
    };
    match claimed {
        Ok(claimed) => poll.respond(claimed),
        Err(error) if poll.acknowledged.revision == 0 || error == RpcError::SupersededByRetry => {
            Err(error)
        }
        Err(error) if error.wire().0 == Code::Unavailable => Err(after_partial_effect(error)),
        // The acknowledgements are committed, so the call has succeeded. The next call reports the error.
        Err(_) => poll.respond(Vec::new()),
    }
}

/// One attempt of a call.
struct Poll<'a> {
    coordinator: &'a Coordinator,
    queue: &'a Queue,
    /// The caller with its request ID, if any.
    identified: Caller,
    visibility: Visibility<'a>,
    /// The claim, without its lease.
    claim: QueueClaim,
    /// Whether the cluster had job options when `claim` was built.
    has_job_options: bool,
    wait: Duration,
    /// The session that the request names, or 0.
    session: i64,
    /// Whether the lease's TTL is the visibility timeout of the policy.
    follows_policy: bool,
    /// The position that the session's previous call has parked.
    resumed: Option<Arc<Waiter>>,
    /// Number of the next part.
    number: usize,
    is_retry: bool,
    /// Whether another step may find a job although the last one did not.
    may_find_more: bool,
    acknowledged: Acknowledged,
    /// The policy that the last step saw.
    policy: Option<Policy>,
}

impl Poll<'_> {
    async fn run(&mut self, mut acks: &[QueueFinish]) -> Result<Vec<ClaimedJob>, RpcError> {
        if !self.can_combine(acks) {
            self.acknowledge_separately(std::mem::take(&mut acks))
                .await?;
        }
        let mut jobs = Vec::new();
        if self.has_lost_first_part()? {
            (self.number, self.is_retry, self.may_find_more) = (1, true, true);
        } else if !acks.is_empty() || self.needs_first_step().await? {
            jobs = self.step(acks, Turn::Claim).await?;
        }
        if !jobs.is_empty() || self.claim.most == 0 {
            return Ok(jobs);
        }
        Box::pin(self.keep_trying()).await
    }

    /// Whether `acks` can share a step with the claim.
    fn can_combine(&self, acks: &[QueueFinish]) -> bool {
        let mut room = self.queue.room(self.coordinator, &self.identified);
        room.take(&self.own_claim(), 0) && fitting(room, acks) == acks.len()
    }

    async fn acknowledge_separately(&mut self, acks: &[QueueFinish]) -> Result<(), RpcError> {
        let caller = part(&self.identified, SEPARATE_ACKS);
        self.acknowledged =
            Box::pin(self.queue.commit_acks(self.coordinator, &caller, acks)).await?;
        Ok(())
    }

    /// Whether the call has waited for so long that the cluster remembers its claim, but no longer its first step.
    fn has_lost_first_part(&self) -> Result<bool, RpcError> {
        Ok(!self.wait.is_zero() && self.recall(1)?.is_some() && self.recall(0)?.is_none())
    }

    /// Whether a call without acknowledgements has a reason to commit a step before it responds or waits.
    async fn needs_first_step(&mut self) -> Result<bool, RpcError> {
        if self.claim.most == 0 {
            return Ok(false);
        }
        if self.queue.claimable(self.coordinator, 1)? > 0 {
            return Ok(true);
        }
        if !self.wait.is_zero() {
            if Box::pin(self.resume_position()).await? {
                return Ok(self.recall(0)?.is_some());
            }
            // The step tells a retry that it is one, and which lease to use.
            return Ok(self.identified.call.is_some());
        }
        // This member may lag.
        Box::pin(self.coordinator.core().read_barrier()).await?;
        Ok(self.queue.claimable(self.coordinator, 1)? > 0 || self.recall(0)?.is_some())
    }

    /// Takes over the position that the session's previous call has parked. Returns false if there is none.
    async fn resume_position(&mut self) -> Result<bool, RpcError> {
        let (core, parked) = (self.coordinator.core(), &self.coordinator.job_queues.parked);
        let Some(waiter) = parked.take(&self.position().key, &self.claim.label) else {
            return Ok(false);
        };
        // The call commits nothing, so only this brings the member up to date.
        core.read_barrier().await?;
        let created = core.state().read().create_revision(waiter.key());
        self.resumed = (created == Some(waiter.create_revision)).then_some(waiter);
        Ok(self.resumed.is_some())
    }

    /// Whether the session's next call is likely to wait with the same lease.
    fn may_park(&self) -> Result<bool, RpcError> {
        if self.visibility.lease != self.session {
            return Ok(false);
        }
        if !self.follows_policy {
            return Ok(true);
        }
        // A parked key would keep the next call from replacing a lease whose TTL is no longer that of the policy.
        let ttl = self.visibility.session.as_ref().map(|it| it.ttl);
        let stored = self.queue.policy(self.coordinator)?.time_limit_ms;
        Ok(stored.is_none_or(|millis| ttl == Some(Duration::from_millis(millis.into()))))
    }

    /// Returns once a retry has committed, without claiming, the first part that this attempt has skipped. That retry goes on to
    /// rewrite the waiter's key.
    async fn until_first_part_is_taken(&self, waiter: &Waiter) -> Result<(), RpcError> {
        if self.number > 0 || self.identified.call.is_none() {
            return pending().await;
        }
        let changes = ChangeListener::of_keys(self.coordinator.core(), [waiter.key().clone()]);
        loop {
            match self.recall(0)? {
                Some(Record::Step { result, .. }) if result.deliveries.is_empty() => return Ok(()),
                _ => changes.next().await,
            }
        }
    }

    fn recall(&self, number: usize) -> Result<Option<Record>, RpcError> {
        Record::recall(self.coordinator, &self.identified, number)
    }

    fn own_claim(&self) -> QueueClaim {
        QueueClaim {
            lease: self.visibility.lease,
            ..self.claim.clone()
        }
    }

    /// Commits the next part, or replays it if another attempt has committed it.
    async fn step(
        &mut self,
        acks: &[QueueFinish],
        turn: Turn,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        if matches!(turn, Turn::Handoff(_)) || self.recall(self.number)?.is_none() {
            let error = match self.commit(acks, turn).await {
                Ok(jobs) => return Ok(jobs),
                Err(error) => error,
            };
            if self.recall(self.number)?.is_none() {
                return Err(error);
            }
        }
        match self.recall(self.number)? {
            Some(Record::Abandoned) => Err(RpcError::SupersededByRetry),
            Some(record) => Box::pin(self.replay(record, acks)).await,
            None => Err(RpcError::ResponseTooLong),
        }
    }

    async fn commit(
        &mut self,
        acks: &[QueueFinish],
        turn: Turn,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let (claimed, is_alive) = match turn {
            Turn::Claim => self.propose(acks).await?,
            Turn::Handoff(handoff) => {
                let (claimed, is_alive) =
                    tokio::join!(biased; handoff::receive(handoff), self.visibility.renew());
                let claimed = claimed?;
                if claimed.jobs.is_empty() {
                    return Ok(Vec::new());
                }
                self.number += 1;
                (claimed, is_alive)
            }
        };
        if !acks.is_empty() {
            self.acknowledged = Acknowledged::of(acks, &claimed.result);
        }
        self.policy = Some(claimed.policy);
        let mut is_alive = is_alive?;
        // A slow step must not use up the worker's time.
        if !claimed.jobs.is_empty() && self.visibility.is_stale() {
            is_alive = self.visibility.renew().await?;
        }
        self.may_find_more = claimed.result.is_incomplete || !is_alive;
        // The leader is about to revoke a lease that it does not renew, so its jobs are returned and claimed again.
        Ok(if is_alive { claimed.jobs } else { Vec::new() })
    }

    /// Proposes a step, and meanwhile renews the lease. Also returns the result of the renewal.
    async fn propose(
        &mut self,
        acks: &[QueueFinish],
    ) -> Result<(Claimed, Result<bool, RpcError>), RpcError> {
        let (coordinator, queue) = (self.coordinator, self.queue);
        if self.claim.most == 0 {
            let claimed = queue.claim(coordinator, self.identified.clone(), acks.to_vec(), None, 0);
            return Ok((claimed.await?, Ok(true)));
        }
        loop {
            self.visibility.prepare(acks.len()).await?;
            let caller = part(&self.identified, self.number).into_owned();
            let is_identified = caller.call.is_some();
            // A step with an empty note is remembered only if it claims, so a long wait uses up no parts.
            let note = if self.number == 0 {
                self.visibility.lease
            } else {
                0
            };
            let claiming = queue.claim(
                coordinator,
                caller,
                acks.to_vec(),
                Some(self.own_claim()),
                note,
            );
            match tokio::join!(biased; claiming, self.visibility.renew()) {
                (Err(RpcError::LeaseNotFound), _) if !self.visibility.client_renews => {
                    self.visibility.set(0)
                }
                (claimed, is_alive) => {
                    let claimed = claimed?;
                    self.number +=
                        usize::from(is_identified && (note != 0 || !claimed.jobs.is_empty()));
                    return Ok((claimed, is_alive));
                }
            }
        }
    }

    /// Adopts the outcome of a part that another attempt has committed. Returns the jobs that it still claims.
    async fn replay(
        &mut self,
        record: Record,
        acks: &[QueueFinish],
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let (coordinator, queue) = (self.coordinator, self.queue);
        (self.is_retry, self.may_find_more) = (true, true);
        self.number += 1;
        let Record::Step { lease, result } = record else {
            return Ok(Vec::new());
        };
        if !acks.is_empty() {
            self.acknowledged = Acknowledged::of(acks, &result);
        }
        if self.claim.most == 0 {
            return Ok(Vec::new());
        }
        self.visibility.set(lease);
        let (caller, mut jobs) = (without_id(&self.identified), Vec::new());
        if self.visibility.renew().await? {
            for delivery in result.deliveries {
                jobs.extend(
                    queue
                        .resume(coordinator, &caller, delivery, Resumed::Keep)
                        .await?,
                );
            }
        }
        Ok(jobs)
    }

    /// Proposes further steps after one that found no job.
    async fn keep_trying(&mut self) -> Result<Vec<ClaimedJob>, RpcError> {
        let coordinator = self.coordinator;
        let mut attempt = None;
        if !self.wait.is_zero() {
            self.visibility.prepare(0).await?;
            let (lease, is_first) = (self.visibility.lease, !self.is_retry);
            attempt = CallAttempt::register(coordinator, &self.identified, lease, is_first).await?;
        }
        let mut jobs = Vec::new();
        while jobs.is_empty() && self.may_find_more {
            jobs = self.step(&[], Turn::Claim).await?;
        }
        if jobs.is_empty() && !self.wait.is_zero() {
            let waiting = Waiting::new(Kind::Queue);
            jobs = self.wait(attempt.as_ref()).await?;
            waiting.granted();
        }
        match attempt.as_ref().is_some_and(CallAttempt::is_superseded) {
            true => Err(RpcError::SupersededByRetry),
            false => Ok(jobs),
        }
    }

    /// Joins the wait queue and waits for jobs.
    async fn wait(
        &mut self,
        attempt: Option<&CallAttempt<'_>>,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let (coordinator, queue) = (self.coordinator, self.queue);
        let timeout = sleep(self.wait);
        if !self.visibility.renew().await? {
            self.visibility.prepare(0).await?;
        }
        // A separate task, because this call is paused while a long entry is applied. Dropping the set aborts it.
        let mut renewing = JoinSet::new();
        if let Some(session) = self.visibility.session.clone() {
            let coordinator = coordinator.clone();
            renewing.spawn(async move { session.keep(&coordinator, || {}).await });
        }
        let waiter = match self.resumed.take() {
            Some(waiter) if self.visibility.lease == self.session => waiter,
            _ => match self.enter().await {
                Err(RpcError::LeaseNotFound) => return self.lease_ended(),
                waiter => Arc::new(waiter?),
            },
        };
        let idle = IdleWorker::new(coordinator, queue, Arc::clone(&waiter));
        self.identified = coordinator.established(&self.identified)?;
        let caller = without_id(&self.identified);
        self.visibility.caller = caller.clone();
        let denied = coordinator.until_denied(|state| queue.may_work(state, &caller));
        let superseded = async {
            match attempt {
                Some(attempt) => attempt.superseded().await,
                None => pending().await,
            }
        };
        tokio::pin!(timeout, denied, superseded);
        loop {
            let mut claim = self.own_claim();
            if self.identified.call.is_some() {
                claim.caller = Some(part(&self.identified, self.number).into_owned());
            }
            let turn = async {
                // Another attempt may have committed the part while this one was joining the wait queue.
                match self.recall(self.number)? {
                    Some(_) => Ok(Some(Turn::Claim)),
                    None => idle.turn(claim).await,
                }
            };
            let turn = tokio::select! {
                biased;
                error = &mut denied => return Err(error),
                () = &mut superseded => return Err(RpcError::SupersededByRetry),
                taken = self.until_first_part_is_taken(&waiter) => return taken.and(Err(RpcError::SupersededByRetry)),
                turn = turn => turn?,
                () = &mut timeout => None,
                Some(_) = renewing.join_next() => return self.lease_ended(),
            };
            let Some(turn) = turn else { break };
            let was_first = self.number == 0;
            let jobs = self.step(&[], turn).await?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
            // The step has replayed the first part of a retry.
            if was_first && self.is_retry {
                return Err(RpcError::SupersededByRetry);
            }
            if timeout.is_elapsed() {
                break;
            }
        }
        drop(idle);
        self.policy = None;
        // Another attempt may have claimed with this call's key.
        if self.recall(self.number)?.is_some() {
            return self.step(&[], Turn::Claim).await;
        }
        let exists = coordinator
            .core()
            .state()
            .read()
            .lease(self.visibility.lease)
            .is_some();
        if !exists || !self.visibility.renew().await? {
            return self.lease_ended();
        }
        if timeout.is_elapsed() && self.may_park()? {
            queue.park(coordinator, waiter, self.claim.label.clone());
        }
        Ok(Vec::new())
    }

    /// Ends a wait whose lease is gone. The next call gets a new lease, unless the client manages it.
    fn lease_ended(&mut self) -> Result<Vec<ClaimedJob>, RpcError> {
        if self.visibility.client_renews {
            return Err(RpcError::LeaseNotFound);
        }
        self.visibility.set(0);
        Ok(Vec::new())
    }

    fn position(&self) -> Position {
        Position::exclusive(self.queue.line().as_bytes(), self.visibility.lease)
    }

    async fn enter(&self) -> Result<Waiter, RpcError> {
        let (position, lease) = (self.position(), self.visibility.lease);
        let value = Some(self.claim.label.clone());
        let (wait_queues, caller) = (
            self.coordinator.wait_queues.clone(),
            without_id(&self.identified),
        );
        let cost = pair_cost(position.key.len() + self.claim.label.len());
        let ticket = self
            .coordinator
            .rpc
            .admit_acquisition(&caller, cost)
            .await?;
        let proposer = ticket.by(&caller).detach();
        // The lease may still have a key from a call whose member stopped. This call takes the key over, and removes it even if
        // the call is cancelled.
        Detached::new(async move {
            wait_queues
                .take_over([position.key.clone()].into_iter(), lease)
                .await?;
            Ok(wait_queues
                .enter_for_call(proposer.get(), vec![position], lease, value)
                .await?)
        })
        .await
    }

    /// Replays the call's parts, and fills the next one so that no attempt can commit it. Returns the jobs that the call claims.
    async fn abandon(&mut self, mut acks: &[QueueFinish]) -> Result<Vec<ClaimedJob>, RpcError> {
        let rpc = &self.coordinator.rpc;
        if self.identified.call.is_none() {
            return Err(RpcError::InvalidQueueRequest(
                "`abandon` needs the baton-request-id of the call to abandon".into(),
            ));
        }
        if !self.can_combine(acks) {
            self.acknowledge_separately(std::mem::take(&mut acks))
                .await?;
        }
        let mut jobs = Vec::new();
        loop {
            let Some(record) = self.recall(self.number)? else {
                let caller = part(&self.identified, self.number);
                let written = rpc
                    .write(&with_note(&caller, &ABANDONED), TxnRequest::default())
                    .await;
                if self.recall(self.number)?.is_none() {
                    return Err(written.err().unwrap_or(RpcError::ResponseTooLong));
                }
                continue;
            };
            // The cluster may have forgotten the first part of a call that is still waiting.
            let is_last = record == Record::Abandoned && (self.number > 0 || self.wait.is_zero());
            jobs.extend(self.replay(record, std::mem::take(&mut acks)).await?);
            if is_last {
                break;
            }
        }
        let (key, caller) = (self.position().key, without_id(&self.identified));
        // An attempt that joins the wait queue later finds the record, and leaves by itself.
        if !self.wait.is_zero()
            && self
                .coordinator
                .core()
                .state()
                .read()
                .create_revision(&key)
                .is_some()
        {
            rpc.check_lease(&caller, Access::Write, self.visibility.lease)?;
            rpc.write(&caller, txn::when(Vec::new(), vec![txn::delete(&key)]))
                .await?;
        }
        Ok(jobs)
    }

    fn respond(self, claimed: Vec<ClaimedJob>) -> Result<Response<pb::NextJobsResponse>, RpcError> {
        let policy = match self.policy {
            Some(policy) => policy,
            None => self.queue.policy(self.coordinator)?,
        };
        let (claims, jobs): (Vec<_>, _) =
            claimed.into_iter().map(|it| (it.key_ref, it.job)).unzip();
        let mut response = Response::new(pb::NextJobsResponse {
            jobs,
            session: self.visibility.lease,
            safe_ms: self.visibility.safe_ms(),
            lost: self.acknowledged.lost,
            policy: (policy != Policy::default()).then(|| policy.into()),
            revision: self.acknowledged.revision,
            has_job_options: self.has_job_options,
        });
        if !claims.is_empty() {
            let receipt = Receipt::new(move || claims.iter().for_each(KeyRef::keep));
            response.extensions_mut().insert(receipt);
        }
        Ok(response)
    }
}
