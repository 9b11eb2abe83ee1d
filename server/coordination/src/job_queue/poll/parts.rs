//! Committing and replaying the steps of a poll.
//!
//! The steps of a call with a request ID are numbered [parts](part), and the state machine applies each part once. A retry replays
//! their [records](Record) in order, so it finds exactly the claims of its own call.

use baton_proto::log::QueueFinish;

use super::record::Record;
use super::state::Poll;
use crate::common::dedup::{part, without_id};
use crate::job_queue::claim::{Claimed, ClaimedJob, Resumed};
use crate::job_queue::finish::{Acknowledged, fitting};
use crate::job_queue::handoff;
use crate::job_queue::idle::Turn;
use crate::rpc::error::RpcError;

/// The part for acknowledgements that cannot share a step with the claim.
pub(super) const SEPARATE_ACKS: usize = usize::MAX;

impl Poll<'_> {
    /// Whether `acks` can share a step with the claim.
    pub(super) fn fit_with_claim(&self, acks: &[QueueFinish]) -> bool {
        let mut room = self.queue.room(self.coordinator, &self.identified);
        room.take(&self.own_claim(), 0) && fitting(room, acks) == acks.len()
    }

    /// Commits `acks` if they cannot share a step with the claim. Returns the acknowledgements that are left for that step.
    pub(super) async fn commit_oversized<'a>(
        &mut self,
        acks: &'a [QueueFinish],
    ) -> Result<&'a [QueueFinish], RpcError> {
        if self.fit_with_claim(acks) {
            return Ok(acks);
        }
        let caller = part(&self.identified, SEPARATE_ACKS);
        self.acknowledged =
            Box::pin(self.queue.commit_acks(self.coordinator, &caller, acks)).await?;
        Ok(&[])
    }

    /// Commits the next part, or replays it if another attempt has committed it.
    pub(super) async fn step(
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
            Turn::Claim => {
                let proposed = self.propose(acks).await;
                if matches!(proposed, Err(RpcError::NoSpace)) {
                    let (coordinator, caller) = (self.coordinator, &self.identified);
                    let has_claim = self.claim.most > 0;
                    let postponing =
                        self.queue
                            .postpone_refused(coordinator, caller, acks, has_claim);
                    Box::pin(postponing).await;
                }
                proposed?
            }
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
    pub(super) async fn replay(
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
}
