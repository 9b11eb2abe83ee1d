//! Calls that may be sent again. They take effect once, whichever member is asked the second time, and get their first answer.
//!
//! What a call writes depends on what it has read. So where it is sent again, it must neither read nor write once more: what it
//! wrote first says what it did, together with a note that only this call understands.

use std::borrow::Cow;

use baton_proto::log::{Call, Caller};
use baton_state_machine::{Remembered, Response};
use bytes::Bytes;
use prost::Message;
use tonic::Request;

use super::Coordinator;
use crate::base::chaos::{Mutant, planted};
use crate::rpc::error::RpcError;
use crate::rpc::metadata;

/// What a write says of the answer to its call, for when that is sent again. Most often it is the answer.
pub(crate) fn noting<'a>(caller: &'a Caller, note: &impl Message) -> Cow<'a, Caller> {
    let mut caller = Cow::Borrowed(caller);
    if caller.call.is_some()
        && let Some(call) = &mut caller.to_mut().call
    {
        call.note = note.encode_to_vec().into();
    }
    caller
}

/// The caller of a part of a call that writes several times. No client can give it the name that it has.
pub(crate) fn part(caller: &Caller, number: usize) -> Cow<'_, Caller> {
    let mut caller = Cow::Borrowed(caller);
    if number > 0 && !caller.retry_id.is_empty() {
        let name = [&caller.retry_id[..], b"\0", number.to_string().as_bytes()].concat();
        caller.to_mut().retry_id = name.into();
    }
    caller
}

impl Coordinator {
    /// Admits a call that changes something, which may have a name. `what` tells calls from each other that look the same.
    pub(crate) fn admit_change<T: Message>(
        &self,
        what: &str,
        request: Request<T>,
    ) -> Result<(Caller, T), RpcError> {
        let mut caller = self.rpc.admit(&request)?;
        if !planted(Mutant::CallRepeated) {
            caller.retry_id = metadata::request_id(request.metadata())?;
        }
        let request = request.into_inner();
        if !caller.retry_id.is_empty() {
            let asked = crc32c::crc32c(what.as_bytes());
            caller.call = Some(Call {
                asked: crc32c::crc32c_append(asked, &request.encode_to_vec()),
                note: Bytes::new(),
            });
        }
        Ok((caller, request))
    }

    /// Does what a call asks for, unless that has been done. Its answer is what was [noted](noting) then.
    pub(crate) async fn once<A: Message + Default>(
        &self,
        caller: &Caller,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<A, RpcError> {
        self.once_or(caller, |first| A::decode(first.note).ok(), work)
            .await
    }

    /// The same for a call whose answer `again` makes from what came of it first.
    pub(crate) async fn once_or<A>(
        &self,
        caller: &Caller,
        again: impl Fn(Remembered) -> Option<A>,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<A, RpcError> {
        if caller.retry_id.is_empty() {
            return work.await;
        }
        let first = || {
            let first = self.core.state().read().recall(caller)?;
            let answer = first.map(|first| again(first).ok_or(RpcError::AnswerTooLong));
            answer.transpose()
        };
        if let Some(answer) = first()? {
            return Ok(answer);
        }
        // Until now this member may not have heard of it. Whatever it found then, such as a job that is gone, is what the call
        // itself did.
        let answer = work.await;
        match first() {
            Ok(Some(first)) => Ok(first),
            Err(error) if answer.is_err() => Err(error),
            Ok(None) | Err(_) => answer,
        }
    }
}

/// What a transaction answered, with what was noted.
pub(crate) fn txn<N: Message + Default>(
    first: Remembered,
) -> Option<(N, baton_proto::etcdserverpb::TxnResponse)> {
    match first.response {
        Some(Response::Txn(answer)) => Some((N::decode(first.note).ok()?, answer)),
        _ => None,
    }
}
