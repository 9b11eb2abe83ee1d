//! Serves the calls that the [table of RPCs](batond_coordination::rpc::table) marks as audited.
//!
//! This layer is outside authorization and the handlers, so it sees every outcome, whichever protocol the call arrived by.

mod fields;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AuthenticateRequest, LeaseRevokeRequest};
use baton_proto::log::Caller;
use baton_proto::v1::CloseSessionRequest;
use baton_proto::v1::error::Reason;
use batond_base::telemetry::audit::{Outcome, Record, bounded, failed_login};
use batond_coordination::rpc::reason::reason_of;
use batond_coordination::rpc::row::Audit;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use http::{Request, Response};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use prost::Message;
use tonic::body::Body;
use tonic::{Code, Status};

use super::{Authenticator, PREFIX_BYTES, Route, Routes, descriptor_at};

/// Whether a call may need a record, as far as is known before its request is read.
pub(super) fn applies(route: &Route, is_auth_enabled: bool) -> bool {
    match route.method.audit {
        Audit::Never => false,
        Audit::Always | Audit::AlarmChanges | Audit::FailedLogins => true,
        Audit::ForeignSessions => is_auth_enabled,
        Audit::ForeignLeases => is_auth_enabled || !route.is_from_lease_holder,
    }
}

/// Authorizes and serves a call, and records it.
pub(super) async fn serve(
    authenticator: &Authenticator,
    routes: &Routes,
    route: Route,
    request: Request<Body>,
) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    let uri = head.uri.clone();
    // The gateway passes the origin of its client.
    let origin = head.extensions.get().copied().unwrap_or(route.origin);
    let (message, body) = peek(body, authenticator.message_bytes_max).await;
    let authorized = authenticator.authorize(route.method, &mut head).await;
    let user = head
        .extensions
        .get::<Caller>()
        .map(|it| it.user.clone())
        .unwrap_or_default();
    let call = async move {
        match authorized {
            Ok(()) => {
                let Ok(response) = routes.dispatch(Request::from_parts(head, body)).await;
                response
            }
            Err(refusal) => Status::from(refusal).into_http(),
        }
    };

    let is_own = |lease| {
        authenticator
            .user_of_lease(lease)
            .map(|owner| owner == user)
    };
    let is_recorded = match route.method.audit {
        Audit::Never => false,
        Audit::Always => true,
        Audit::AlarmChanges => decode::<AlarmRequest>(&message).action != AlarmAction::Get as i32,
        Audit::ForeignSessions => {
            is_own(decode::<CloseSessionRequest>(&message).session) != Some(true)
        }
        Audit::ForeignLeases => {
            !route.is_from_lease_holder
                || is_own(decode::<LeaseRevokeRequest>(&message).id) == Some(false)
        }
        Audit::FailedLogins => {
            let name = bounded(&decode::<AuthenticateRequest>(&message).name);
            // A queued login must not keep a large request in memory.
            drop(message);
            let response = call.await;
            if let Some(status) = Status::from_header_map(response.headers())
                && reason_of(&status) == Reason::AuthFailed
            {
                failed_login(&name, origin, status.message());
            }
            return response;
        }
    };
    if !is_recorded {
        return call.await;
    }

    let rpc = descriptor_at(uri.path()).expect("every row of the table has a descriptor");
    let mut record = Record::new(rpc.name(), origin, fields::of(rpc.input(), message));
    record.user = user;
    let (head, mut body) = call.await.into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        conclude(&mut record, &status);
    } else if rpc.is_server_streaming() {
        body = Body::new(body.map_frame(move |frame| {
            if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
                conclude(&mut record, &status);
            }
            frame
        }));
    } else {
        record.outcome = Outcome::Success;
        let message;
        (message, body) = peek(body, authenticator.message_bytes_max).await;
        record.result = Some(fields::of(rpc.output(), message));
    }
    Response::from_parts(head, body)
}

/// Decodes a request. The handler rejects a malformed one.
fn decode<T: Message + Default>(message: &[u8]) -> T {
    T::decode(message).unwrap_or_default()
}

fn conclude(record: &mut Record, status: &Status) {
    if status.code() == Code::Ok {
        record.outcome = Outcome::Success;
        return;
    }
    record.error = Some(status.message().to_owned());
    record.outcome = match reason_of(status) {
        Reason::Unauthenticated | Reason::PermissionDenied => Outcome::Denied,
        Reason::OutcomeUnknown => Outcome::Unknown,
        _ => Outcome::Failure,
    };
}

/// Returns the first message of a body, and a body with the same content. The message is empty if it is incomplete or too long.
async fn peek(body: Body, bytes_max: usize) -> (Bytes, Body) {
    let mut frames = StreamExt::fuse(BodyStream::new(body));
    let (mut data, mut other) = (BytesMut::new(), None);
    let message = loop {
        if let Some(&[_, a, b, c, d]) = data.first_chunk::<PREFIX_BYTES>() {
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            if length > bytes_max {
                break 0..0;
            } else if data.len() - PREFIX_BYTES >= length {
                break PREFIX_BYTES..PREFIX_BYTES + length;
            }
        }
        let frame = frames.next().await;
        let Some(chunk) = frame.as_ref().and_then(|it| it.as_ref().ok()?.data_ref()) else {
            other = frame;
            break 0..0;
        };
        data.extend_from_slice(chunk);
    };
    let data = data.freeze();
    let message = data.slice(message);
    let read = std::iter::once(Ok(Frame::data(data))).chain(other);
    (
        message,
        Body::new(StreamBody::new(stream::iter(read).chain(frames))),
    )
}
