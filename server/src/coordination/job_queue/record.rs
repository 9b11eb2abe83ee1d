//! Deduplication records of a NextJobs or TakeJobs call, one per committed part. The first part's note is the call's lease.

use baton_proto::log::{Caller, QueueStepResult};
use baton_state_machine::Response;
use prost::Message;

use crate::coordination::Coordinator;
use crate::coordination::common::dedup::part;
use crate::rpc::error::RpcError;

/// The note of a transaction that records [`Record::Abandoned`]. No lease has this ID.
pub(super) const ABANDONED: i64 = 0;

/// A committed part of a call.
#[derive(Debug, PartialEq)]
pub(super) enum Record {
    /// A step, or a handoff in the step of a push.
    Step { lease: i64, result: QueueStepResult },
    /// The start of a call in a cluster without steps. The call's claims are those that `lease` has made after `revision`.
    Start { lease: i64, revision: i64 },
    /// The client has abandoned the call.
    Abandoned,
}

impl Record {
    /// Returns the part with this number, if this member has applied it.
    pub(super) fn recall(
        coordinator: &Coordinator,
        caller: &Caller,
        number: usize,
    ) -> Result<Option<Self>, RpcError> {
        if caller.call.is_none() {
            return Ok(None);
        }
        let first = coordinator
            .core()
            .state()
            .read()
            .recall(&part(caller, number))?;
        let Some(first) = first else { return Ok(None) };
        let lease = i64::decode(first.note).map_err(|_| RpcError::ResponseTooLong)?;
        Ok(Some(match first.response {
            Some(Response::QueueStep(outcome)) => Self::Step {
                lease: outcome
                    .result
                    .deliveries
                    .first()
                    .map_or(lease, |it| it.lease),
                result: outcome.result,
            },
            _ if lease == ABANDONED => Self::Abandoned,
            _ => Self::Start {
                lease,
                revision: first.revision,
            },
        }))
    }
}
