//! One-off queries between peers, one of which has not started yet.

use std::time::Duration;

use baton_proto::peer::{
    Call, Frame, Hello, MembersRequest, MembersResponse, Purpose, Reply, call, frame, reply,
};
use batond_replication::peer::{self, PeerNet, PeerStream};
use futures_util::StreamExt;

/// Returns the timeout of one query.
pub(super) fn query_timeout(net: &dyn PeerNet) -> Duration {
    2 * net.round_trip_max()
}

/// Returns the `Hello` of a member that does not know its cluster yet.
pub(super) fn anonymous_hello() -> Hello {
    Hello {
        purpose: Purpose::Calls.into(),
        version_min: peer::PROTOCOL_VERSIONS.0,
        version_max: peer::PROTOCOL_VERSIONS.1,
        ..Hello::default()
    }
}

/// Queries the membership. Returns `None` if the peer does not respond or does not support the query.
pub(super) async fn query_members(stream: PeerStream) -> Option<MembersResponse> {
    match query_peer(stream, call::Question::Members(MembersRequest {})).await? {
        reply::Answer::Members(members) => Some(members),
        _ => None,
    }
}

/// Dials `urls` and [queries the membership](query_members).
pub(super) async fn members_at(net: &dyn PeerNet, urls: &[String]) -> Option<MembersResponse> {
    let response = async {
        let opened = net.open(urls.to_vec(), anonymous_hello()).await;
        query_members(opened.ok()?).await
    };
    tokio::time::timeout(query_timeout(net), response)
        .await
        .ok()?
}

/// Responds to the membership query on an anonymous stream.
pub(super) async fn respond_with_members(stream: PeerStream, response: MembersResponse) {
    respond(stream, |_| Some(reply::Answer::Members(response))).await;
}

/// Responds to the one request on an anonymous stream.
pub(super) async fn respond(
    mut stream: PeerStream,
    handle: impl FnOnce(call::Question) -> Option<reply::Answer>,
) {
    if let Some(frame::Kind::Call(call)) = stream.rx.next().await.and_then(|frame| frame.kind) {
        let kind = Some(frame::Kind::Reply(Reply {
            id: call.id,
            answer: call.question.and_then(handle),
        }));
        let _ = stream.tx.send(Frame { kind }).await;
    }
}

pub(super) async fn query_peer(
    mut stream: PeerStream,
    question: call::Question,
) -> Option<reply::Answer> {
    let call = Call {
        id: 1,
        question: Some(question),
    };
    let kind = Some(frame::Kind::Call(call));
    stream.tx.send(Frame { kind }).await.ok()?;
    match stream.rx.next().await?.kind? {
        frame::Kind::Reply(Reply { answer, .. }) => answer,
        _ => None,
    }
}
