//! Handlers for sessions and holds.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::ack_timeout::AckTimeout;
use batond_base::core_thread::pausable;
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata;
use batond_coordination::rpc::subject::Subject;
use batond_coordination::sessions::hold::Hold;
use batond_coordination::sessions::{self, binding};
use futures_util::TryStreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response};

use super::stream::{Call, Stream, serve};
use crate::api::grpc::message_body;

/// Number of responses of `Hold` that are buffered for a slow client.
const RESPONSE_BUFFER: usize = 4;

pub(super) async fn open(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::OpenSessionRequest>,
) -> Result<Response<pb::OpenSessionResponse>, RpcError> {
    let token = binding::token_hash(&request);
    let response = sessions::open(coordinator, &caller, token, request.into_inner()).await?;
    Ok(Response::new(response))
}

pub(super) async fn renew(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::RenewSessionRequest>,
) -> Result<Response<pb::RenewSessionResponse>, RpcError> {
    let token = binding::renewal_token_hash(&request);
    let timeout = metadata::attempt_timeout(request.metadata())?;
    let request = request.into_inner();
    let response = sessions::renew(coordinator, &caller, token, timeout, request).await?;
    Ok(Response::new(response))
}

pub(super) type WatchStream = Stream<pb::WatchSessionResponse>;

pub(super) fn watch(
    call: Call,
    request: pb::WatchSessionRequest,
) -> Result<Response<WatchStream>, RpcError> {
    // The responses are boxed, because a channel soon has space for 64 of them, whatever its capacity.
    serve!(call, |coordinator, caller, responses| {
        sessions::watch(coordinator, caller, request, responses)
    })
}

pub(super) type HoldStream = Stream<pb::HoldResponse>;

pub(super) async fn hold(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::HoldRequest>,
) -> Result<Response<HoldStream>, RpcError> {
    // Refusing to resume a hold could end it.
    if request.get_ref().fencing_token == 0 {
        super::stream::admit()?;
    }
    let requires_leader = metadata::requires_leader(request.metadata());
    let end = metadata::stream_end(coordinator.core().clone(), requires_leader);
    let (subject, user) = (Subject::of(request.get_ref()), caller.user.clone());
    // A separate task, so that the lease is revoked again if the call is cancelled during the grant.
    let opening = tokio::spawn(pausable(Hold::open(
        coordinator.clone(),
        caller,
        request.into_inner(),
    )));
    let hold = opening.await.unwrap_or(Err(RpcError::Stopped))?;
    let ack_timeout = AckTimeout(hold.session.ttl);
    let (responses, receiver) = mpsc::channel(RESPONSE_BUFFER);
    tokio::spawn(hold.serve(responses, end));
    let explain = move |status| subject.explain(status, &user);
    let responses = ReceiverStream::new(receiver).map_err(explain);
    let mut response = message_body::respond(responses);
    response.extensions_mut().insert(ack_timeout);
    Ok(response)
}
