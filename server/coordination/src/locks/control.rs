//! RPCs that change a queue from outside a hold: forced release, release requests, limits, proclaim and handover.

use std::borrow::Cow;

use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{PutRequest, RangeRequest, TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::log::stored_hold::End;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::txn::{delete, nested};
use baton_recipes_core::wait_queue::lock::force_release;
use baton_recipes_core::wait_queue::status::{Status, succession};
use baton_recipes_core::wait_queue::txn::{put_if_created, request_release};
use baton_recipes_core::wait_queue::{election, semaphore};
use batond_replication::core::admission::txn_cost;
use batond_replication::core::scan;
use futures_util::future::join;

use super::status::{QueueName, semaphore_directory};
use super::wait_queue::{self, Actor};
use crate::Coordinator;
use crate::common::dedup::{self, with_note, without_id};
use crate::rpc::error::RpcError;

/// Maximum number of release requests in one transaction.
const REQUEST_BATCH_MAX: usize = 100;
/// Far more keys than one waiter has in a queue. With a limit, the index finds them without a scan.
const OWN_KEYS_MAX: i64 = 1000;

impl Coordinator {
    /// The Release RPC: deletes the holder, waiter or candidate with a fencing token, if there is one.
    pub async fn release_by_token(
        &self,
        caller: &Caller,
        request: pb::ReleaseRequest,
    ) -> Result<pb::ReleaseResponse, RpcError> {
        let (core, fencing_token) = (self.core(), request.fencing_token);
        let (name, directory, is_semaphore) = QueueName::from(request.of).resolve()?;
        core.stale_state()
            .may_write(Some(caller), directory.start())?;
        if fencing_token <= 0 {
            return Ok(pb::ReleaseResponse { released: false });
        }
        // A writer may also have a standby reader key.
        let own = RangeRequest {
            min_create_revision: fencing_token,
            max_create_revision: fencing_token,
            keys_only: true,
            limit: OWN_KEYS_MAX,
            ..wait_queue::first_created(&directory)
        };
        core.read_barrier().await?;
        let mut keys = scan::range(core, caller, &own).await?.0.kvs;
        if keys.is_empty() && !is_semaphore {
            keys = self.readable_candidates(caller, &name).await?;
            keys.retain(|pair| pair.create_revision == fencing_token);
        }
        if keys.is_empty() {
            return Ok(pb::ReleaseResponse { released: false });
        }
        let mut txn = force_release(&keys, fencing_token);
        if is_semaphore {
            txn.success
                .push(delete(&semaphore::slots_key(&name, fencing_token)));
        }
        let mut caller = with_note(caller, &pb::ReleaseResponse { released: true });
        if request.forced {
            caller = Cow::Owned(self.ending_holds_as(End::Forced, &caller));
        }
        let released = self.rpc.write(&caller, txn).await?.succeeded;
        Ok(pb::ReleaseResponse { released })
    }

    /// Returns a caller whose write the hold history records as `end`.
    fn ending_holds_as(&self, end: End, caller: &Caller) -> Caller {
        let mut caller = caller.clone();
        // The entry needs a newer feature level, which must not prevent a rollback for nothing.
        if self.core().stale_state().holds_kept() > 0 {
            caller.set_hold_end(end);
        }
        caller
    }

    /// Writes a release request for every holder, or only for the one with `fencing_token`.
    pub async fn ask_to_release(
        &self,
        caller: &Caller,
        of: QueueName,
        reason: String,
        fencing_token: i64,
    ) -> Result<pb::AskToReleaseResponse, RpcError> {
        // After a semaphore's limit was lowered, any key can show that the older ones still hold.
        let has_all_holders =
            |it: &Status| it.limit().is_none() && it.queue().any(|entry| entry.position() > 0);
        let status = self
            .read_queue_for_write(caller, of, has_all_holders)
            .await?;
        let holders = status.front().map(|entry| entry.pair);
        let is_meant = |pair: &&KeyValue| {
            pair.lease != 0 && (fencing_token == 0 || pair.create_revision == fencing_token)
        };
        let holders: Vec<_> = holders.filter(is_meant).collect();
        let put_request = |holder: &&KeyValue| {
            nested(request_release(
                status.name(),
                holder,
                reason.clone().into(),
            ))
        };
        let mut requested = 0;
        for batch in holders.chunks(REQUEST_BATCH_MAX) {
            let txn = TxnRequest {
                success: batch.iter().map(put_request).collect(),
                ..TxnRequest::default()
            };
            let ticket = self.rpc.admit_acquisition(caller, txn_cost(&txn)).await?;
            let responses = self
                .core()
                .propose(ticket.by_member(), txn)
                .await?
                .response
                .responses;
            let written = responses.iter().filter(
                |response| matches!(&response.response, Some(Response::ResponseTxn(txn)) if txn.succeeded),
            );
            requested += written.count();
        }
        let requested = pb::AskToReleaseResponse {
            asked: u32::try_from(requested).unwrap_or(u32::MAX),
        };
        if caller.call.is_some() {
            // The server wrote the requests in its own name, so an empty write records the call for deduplication. If the member
            // stops before that write, a retry asks the holders again.
            self.rpc
                .write(&with_note(caller, &requested), TxnRequest::default())
                .await?;
        }
        Ok(requested)
    }

    /// The SetLimit RPC: sets a semaphore's total permits. A lower limit revokes no held permit.
    pub async fn set_limit(
        &self,
        caller: &Caller,
        request: pb::SetLimitRequest,
    ) -> Result<(), RpcError> {
        let semaphore = semaphore_directory(&request.semaphore)?;
        if request.limit == 0 {
            return Err(RpcError::InvalidLimit);
        }
        let put = PutRequest {
            key: semaphore::limit_key(&semaphore),
            value: request.limit.to_string().into(),
            ..PutRequest::default()
        };
        self.rpc.write(caller, put).await.map(drop)
    }

    /// The DeleteSemaphore RPC: deletes the limit of a semaphore without holders or waiters.
    pub async fn delete_semaphore(
        &self,
        caller: &Caller,
        request: pb::DeleteSemaphoreRequest,
    ) -> Result<pb::DeleteSemaphoreResponse, RpcError> {
        let txn = semaphore::delete(&semaphore_directory(&request.semaphore)?);
        let replay = |first| dedup::txn(first).map(|((), response)| response);
        let written = self.deduplicate_with(caller, replay, self.rpc.write(caller, txn));
        let deleted = semaphore::was_deleted(&written.await?).ok_or(RpcError::SemaphoreInUse)?;
        Ok(pb::DeleteSemaphoreResponse { deleted })
    }

    /// Changes the value of a holder or waiter. A candidate with a priority is not matched, because its client supplies the
    /// value again when it is elected. A semaphore's waiter is refused, because a rewritten key of a
    /// semaphore counts as a holder.
    pub async fn proclaim(
        &self,
        caller: &Caller,
        of: QueueName,
        fencing_token: i64,
        value: String,
    ) -> Result<(), RpcError> {
        let may_rewrite = |it: &Status| {
            it.limit().is_none()
                || it
                    .front()
                    .any(|it| it.pair.create_revision == fencing_token)
        };
        let is_enough = |it: &Status| {
            may_rewrite(it)
                && it
                    .queue()
                    .any(|it| it.pair.create_revision >= fencing_token)
        };
        let status = self.read_queue_for_write(caller, of, is_enough).await?;
        let own = status
            .queue()
            .find(|it| it.pair.create_revision == fencing_token);
        let key = &own.ok_or(RpcError::TokenNotFound)?.pair.key;
        if !may_rewrite(&status) {
            let why = format!(
                "`fencing_token` {fencing_token} belongs to a waiter, but only a holder of permits can change its value"
            );
            return Err(RpcError::InvalidField(why.into()));
        }
        let put = put_if_created(key, fencing_token, value.into());
        match self.rpc.write(caller, put).await?.succeeded {
            true => Ok(()),
            false => Err(RpcError::TokenNotFound),
        }
    }

    /// Replaces the leader that has `fencing_token` with a candidate. Returns the new leader's token.
    pub async fn hand_over(
        &self,
        caller: &Caller,
        request: pb::HandOverRequest,
    ) -> Result<i64, RpcError> {
        use pb::hand_over_request::To;
        let pb::HandOverRequest {
            election,
            fencing_token,
            to,
        } = request;
        if election.is_empty() {
            return Err(RpcError::NoElection);
        }
        let of = QueueName::Election(election.clone());
        let has_leader = |it: &Status| it.queue().next().is_some();
        let status = self.read_queue_for_write(caller, of, has_leader).await?;
        let leader = status.queue().next().map(|entry| entry.pair);
        let leader = leader.filter(|leader| leader.create_revision == fencing_token);
        let leader = leader.ok_or(RpcError::StaleLeaderToken)?;
        let waiting = succession(self.read_candidates(caller, &election).await?);
        let mut waiting = waiting.into_iter().map(|(_, pair)| pair);
        let candidate = waiting.find(|candidate| match &to {
            Some(To::Session(session)) => candidate.lease == *session,
            Some(To::Value(value)) => candidate.value == *value,
            None => false,
        });
        let candidate = candidate.ok_or(RpcError::NoSuccessor)?;
        let (key, caller) = (&leader.key, &self.ending_holds_as(End::HandedOver, caller));
        let handed = if candidate.lease == leader.lease {
            let txns = election::hand_over_in_session(&election, key, fencing_token, &candidate);
            Box::pin(self.resign_and_appoint(caller, txns)).await?
        } else {
            let txn = election::hand_over(&election, key, fencing_token, &candidate);
            self.rpc.write(caller, txn).await?
        };
        let header = handed.header.filter(|_| handed.succeeded);
        let token = header.ok_or(RpcError::NoSuccessor)?.revision;
        // A session without a stream would remain a candidate, too. After a failure, its next call settles the handover.
        let (core, created) = (self.core(), candidate.create_revision);
        let successor = Actor::of(&core.stale_state(), candidate.lease, created);
        if let Ok(Some(hold)) = successor.stored_hold(core).await {
            let _ = self.wait_queues.settle(hold).await;
        }
        Ok(token)
    }

    /// Commits a handover within one session, and returns the response to the appointment. Its
    /// transactions share a log entry, so that no other candidate is elected between them.
    async fn resign_and_appoint(
        &self,
        caller: &Caller,
        [resign, appoint]: [TxnRequest; 2],
    ) -> Result<TxnResponse, RpcError> {
        // A retry replays the appointment, whose revision is the new token.
        let resigner = without_id(caller);
        let both = join(
            self.rpc.write(&resigner, resign),
            self.rpc.write(caller, appoint),
        );
        match self.core().sharing_entries(both).await {
            (_, Ok(appointed)) if appointed.succeeded => Ok(appointed),
            (Err(error), _) => Err(error),
            // Other errors would tell the caller that it still leads.
            (Ok(resigned), _) if resigned.succeeded => Err(RpcError::StaleLeaderToken),
            (Ok(_), appointed) => appointed,
        }
    }
}
