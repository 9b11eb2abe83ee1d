//! Deduplication records of a NextJobs or TakeJobs call, one per committed part. The first part's note is the call's lease.

use baton_proto::log::QueueStepResult;
use prost::Message;

use super::state::Poll;
use crate::common::dedup::{part, step_result};
use crate::rpc::error::RpcError;

/// The note of a transaction that records [`Record::Abandoned`]. No lease has this ID.
pub(super) const ABANDONED: i64 = 0;

/// A committed part of a call.
#[derive(Debug, PartialEq)]
pub(super) enum Record {
    /// A step, or a handoff in the step of a push.
    Step { lease: i64, result: QueueStepResult },
    /// The client has abandoned the call.
    Abandoned,
}

impl Poll<'_> {
    /// Returns the part with this number, if this member has applied it.
    pub(super) fn recall(&self, number: usize) -> Result<Option<Record>, RpcError> {
        if self.identified.call.is_none() {
            return Ok(None);
        }
        let caller = part(&self.identified, number);
        let first = self.coordinator.core().stale_state().recall(&caller)?;
        let Some(first) = first else { return Ok(None) };
        let lease = i64::decode(first.note.clone()).map_err(|_| RpcError::ResponseTooLong)?;
        match step_result(first) {
            Some(result) => {
                let lease = result.deliveries.first().map_or(lease, |it| it.lease);
                Ok(Some(Record::Step { lease, result }))
            }
            None if lease == ABANDONED => Ok(Some(Record::Abandoned)),
            None => Err(RpcError::ResponseTooLong),
        }
    }
}
