//! This member's state as the store of the management operations.

use baton_proto::etcdserverpb::{TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::manage::{ManageError, Reader};
use baton_recipes_core::job_queue::{Dir, Keys};
use batond_base::core_thread;
use batond_replication::core::{Core, ReadBarrier, scan};
use bytes::Bytes;

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Reads this member's state.
pub(super) struct Local<'a> {
    core: &'a Core,
    caller: Option<&'a Caller>,
}

impl<'a> Local<'a> {
    /// Reads linearizably, with the permissions of `caller`.
    pub(super) fn new(barrier: ReadBarrier<'a>, caller: &'a Caller) -> Self {
        Self {
            core: barrier.core(),
            caller: Some(caller),
        }
    }

    /// Reads without a read barrier or authorization.
    pub(super) fn internal(coordinator: &'a Coordinator) -> Self {
        Self {
            core: coordinator.core(),
            caller: None,
        }
    }
}

impl Reader for Local<'_> {
    type Error = RpcError;

    async fn read(&self, txn: TxnRequest) -> Result<(TxnResponse, i64), RpcError> {
        // An operation may make thousands of reads that never suspend.
        tokio::task::consume_budget().await;
        let core = self.core;
        let Some(caller) = self.caller else {
            return Ok(scan::internal_txn(core, &txn).await?);
        };
        core_thread::leave().await;
        let mut ticket = core.read_ticket(caller);
        Ok(scan::txn_with(core, caller, &txn, &mut ticket, false).await?)
    }

    async fn indexed_keys(
        &self,
        keys: &Keys,
        ids: &[String],
    ) -> Result<Option<Vec<Bytes>>, RpcError> {
        let mut found = Vec::new();
        for id in ids {
            let state = self.core.stale_state();
            found.extend(state.job_keys(keys, Dir::Later, id));
            found.extend(state.job_keys(keys, Dir::Group, id));
        }
        Ok(Some(found))
    }

    async fn available_from(&self, keys: &Keys) -> (u32, i64) {
        // Until its next step, a queue may have no cursor that skips its claimed jobs.
        core_thread::leave().await;
        self.core.stale_state().available_from(keys)
    }

    fn is_set_pending(&self, keys: &Keys, set: u64) -> bool {
        self.core.stale_state().is_set_pending(keys, set)
    }

    fn batch_outcome(&self, keys: &Keys, set: u64) -> Option<pb::BatchOutcome> {
        let values = self.core.history().view();
        let outcome = self.core.stale_state().batch_outcome(keys, set, &values);
        (!values.torn()).then_some(outcome)
    }

    fn error(error: ManageError) -> RpcError {
        let text = error.to_string().into();
        match error {
            ManageError::NoEntry { .. } => RpcError::InvalidQueueKeys(text),
            _ => RpcError::InvalidQueueRequest(text),
        }
    }
}
