//! Abandoning a poll whose response the client no longer awaits.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::QueueFinish;
use baton_recipes_core::txn;
use baton_state_machine::Access;

use super::parts::SEPARATE_ACKS;
use super::record::{ABANDONED, Record};
use super::state::Poll;
use crate::common::dedup::{part, with_note, without_id};
use crate::job_queue::claim::ClaimedJob;
use crate::rpc::error::RpcError;

impl Poll<'_> {
    /// Replays the call's parts, and fills the next one so that no attempt can commit it. Returns the jobs that the call claims.
    pub(super) async fn abandon(
        &mut self,
        acks: &[QueueFinish],
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let rpc = &self.coordinator.rpc;
        if self.identified.call.is_none() {
            return Err(RpcError::InvalidQueueRequest(
                "`abandon` needs the baton-request-id of the call to abandon".into(),
            ));
        }
        let mut acks = self.settle_oversized(acks).await?;
        let mut jobs = Vec::new();
        loop {
            let record = self.recall_or_fill(self.number).await?;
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
                .stale_state()
                .create_revision(&key)
                .is_some()
        {
            rpc.check_lease(&caller, Access::Write, self.visibility.lease)?;
            rpc.write(&caller, txn::when(Vec::new(), vec![txn::delete(&key)]))
                .await?;
        }
        Ok(jobs)
    }

    /// Like [`commit_oversized`](Self::commit_oversized), but drops acknowledgements of which none is committed. Their steps would
    /// wait behind the backlog of jobs, while the client does not renew its session.
    async fn settle_oversized<'a>(
        &mut self,
        acks: &'a [QueueFinish],
    ) -> Result<&'a [QueueFinish], RpcError> {
        if self.fit_with_claim(acks) {
            return Ok(acks);
        }
        if self.recall_or_fill(SEPARATE_ACKS).await? == Record::Abandoned {
            return Ok(&[]);
        }
        // The response cannot report only some acknowledgements, so the rest must commit. A lagging member would propose the
        // committed ones again.
        self.coordinator.core().read_barrier().await?;
        self.commit_oversized(acks).await
    }

    /// Returns the part with this number, after recording it as abandoned if no attempt has committed it.
    async fn recall_or_fill(&mut self, number: usize) -> Result<Record, RpcError> {
        if let Some(record) = self.recall(number)? {
            return Ok(record);
        }
        let caller = with_note(&part(&self.identified, number), &ABANDONED).into_owned();
        let rpc = &self.coordinator.rpc;
        let written = rpc.write(&caller, TxnRequest::default()).await;
        self.recall(number)?
            .ok_or_else(|| written.err().unwrap_or(RpcError::ResponseTooLong))
    }
}
