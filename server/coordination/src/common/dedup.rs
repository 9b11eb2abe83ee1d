//! Deduplication of calls with a request ID. A retry on any member has no further effect and gets the first response.
//!
//! A call's write depends on its reads, so a retry must repeat neither. The state machine remembers the result of the first
//! write together with a *note*, from which the call rebuilds its response.

use std::borrow::Cow;

use baton_proto::log::{Call, Caller, QueueStepResult};
use baton_state_machine::{Remembered, Response};
use bytes::Bytes;
use prost::Message;
use tonic::{Code, Request, Status};

use crate::Coordinator;
use crate::rpc::error::RpcError;
use crate::rpc::metadata;
use crate::rpc::row::{Deduplication, Rpc};

/// Attaches the note that is remembered with a write. Usually the note is the call's response.
pub(crate) fn with_note<'a>(caller: &'a Caller, note: &impl Message) -> Cow<'a, Caller> {
    let mut caller = Cow::Borrowed(caller);
    if caller.call.is_some()
        && let Some(call) = &mut caller.to_mut().call
    {
        call.note = note.encode_to_vec().into();
    }
    caller
}

/// Returns the caller for one of several writes of a call. Its request ID contains NUL, which no client can send.
pub(crate) fn part(caller: &Caller, number: usize) -> Cow<'_, Caller> {
    let mut caller = Cow::Borrowed(caller);
    if number > 0 && !caller.retry_id.is_empty() {
        let name = [&caller.retry_id[..], b"\0", number.to_string().as_bytes()].concat();
        caller.to_mut().retry_id = name.into();
    }
    caller
}

/// Returns the caller without its request ID.
pub(crate) fn without_id(caller: &Caller) -> Caller {
    Caller {
        retry_id: Bytes::new(),
        call: None,
        ..caller.clone()
    }
}

/// Converts the error of a call of which an earlier write took effect. Any error but a timeout would promise that the call had
/// no effect.
pub(crate) fn after_partial_effect(error: RpcError) -> RpcError {
    use RpcError::{Timeout, TimeoutConnectionLost, TimeoutLeaderFailed};
    match error {
        Timeout | TimeoutLeaderFailed | TimeoutConnectionLost | RpcError::PartlyApplied(_) => error,
        // A retry may resolve these.
        RpcError::TooManyRequests | RpcError::MemoryBusy | RpcError::RateLimited(_) => Timeout,
        _ if error.wire().0 == Code::Unavailable => Timeout,
        _ => RpcError::PartlyApplied(Status::from(error).message().into()),
    }
}

impl Coordinator {
    /// Admits a call of `baton.v1` as its row says. The caller of a deduplicated call carries the request ID and a fingerprint.
    pub fn admit<R: Rpc<Request: Message>>(
        &self,
        request: &mut Request<R::Request>,
    ) -> Result<Caller, RpcError> {
        if R::ROW.requires_leader {
            metadata::require_leader(request.metadata_mut());
        }
        let mut caller = self.rpc.admit::<R>(request)?;
        if R::ROW.deduplication != Deduplication::None {
            caller.retry_id = metadata::request_id(request.metadata())?;
        }
        let request = request.get_ref();
        (R::ROW.check_limits)(request)?;
        if !caller.retry_id.is_empty() {
            // A retry may reach a member of another version, so the fingerprint must never change. The name distinguishes RPCs
            // whose requests have the same encoding.
            let encode = R::ROW.fingerprint.unwrap_or(Message::encode_to_vec);
            let name = crc32c::crc32c(R::NAME.as_bytes());
            caller.call = Some(Call {
                asked: crc32c::crc32c_append(name, &encode(request)),
                note: Bytes::new(),
            });
        }
        Ok(caller)
    }

    /// Runs `work` unless the call is a retry, in which case the remembered [note](with_note) is the response.
    pub async fn deduplicate<A: Message + Default>(
        &self,
        caller: &Caller,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<A, RpcError> {
        self.deduplicate_with(caller, |first| A::decode(first.note).ok(), work)
            .await
    }

    /// Like [`deduplicate`](Self::deduplicate), but `replay` builds the response of a retry from the remembered result.
    pub fn deduplicate_with<A>(
        &self,
        caller: &Caller,
        replay: impl Fn(Remembered) -> Option<A>,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> impl Future<Output = Result<A, RpcError>> {
        self.deduplicate_write(caller, replay, |_| false, work)
    }

    /// Like [`deduplicate_with`](Self::deduplicate_with). `is_committed` tells whether a response is
    /// the result of the call's own write. That proves a first attempt, because the state machine
    /// refuses the write of a retry.
    pub(crate) async fn deduplicate_write<A>(
        &self,
        caller: &Caller,
        replay: impl Fn(Remembered) -> Option<A>,
        is_committed: fn(&A) -> bool,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<A, RpcError> {
        if caller.retry_id.is_empty() {
            return work.await;
        }
        let first = || {
            let first = self.core().stale_state().recall(caller)?;
            let response = first.map(|first| replay(first).ok_or(RpcError::ResponseTooLong));
            response.transpose()
        };
        if let Some(response) = first()? {
            return Ok(response);
        }
        // This member may only now have applied the first attempt. If so, whatever `work` found, such as a deleted job, is
        // the effect of that attempt.
        let response = work.await;
        if response.as_ref().is_ok_and(is_committed) {
            return response;
        }
        match first() {
            Ok(Some(first)) => Ok(first),
            Err(error) if response.is_err() => Err(error),
            Ok(None) | Err(_) => response,
        }
    }
}

/// Returns the note and the response of a remembered transaction.
pub(crate) fn txn<N: Message + Default>(
    first: Remembered,
) -> Option<(N, baton_proto::etcdserverpb::TxnResponse)> {
    match first.response {
        Some(Response::Txn(response)) => Some((N::decode(first.note).ok()?, response)),
        _ => None,
    }
}

/// Returns the result of a remembered queue step. A cluster without steps stored a transaction instead, so a retry of such a call
/// fails as already applied.
pub(crate) fn step_result(first: Remembered) -> Option<QueueStepResult> {
    match first.response {
        Some(Response::QueueStep(outcome)) => Some(outcome.result),
        _ => None,
    }
}
