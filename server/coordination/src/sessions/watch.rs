//! The WatchSession RPC: sends a session's feed on a stream.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;

use super::changes::Position;
use super::feed::{Feed, OpenFeed, Owner};
use super::follower;
use crate::common::lease::check_session;
use crate::rpc::error::RpcError;
use crate::{Coordinator, Responses};

/// Streams the session's holds until the client disconnects or the session ends.
pub async fn watch(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::WatchSessionRequest,
    responses: &Responses<Box<pb::WatchSessionResponse>>,
) -> Result<(), RpcError> {
    let lease = check_session(request.session)?;
    let feed = OpenFeed::new(coordinator, lease, &caller.user, Owner::Stream);
    tokio::select! {
        biased;
        Err(error) = follower::run(coordinator, caller, &feed) => Err(error),
        () = send(&feed, responses) => Ok(()),
    }
}

/// Sends the feed's changes until the client disconnects. The claims serve as keepalives.
async fn send(feed: &Feed, responses: &Responses<Box<pb::WatchSessionResponse>>) {
    let mut position = None;
    while let Ok(permit) = responses.reserve().await {
        if let Some(response) = unsent(feed, &mut position) {
            permit.send(Ok(response));
            continue;
        }
        drop(permit);
        feed.has_news.notified().await;
    }
}

fn unsent(feed: &Feed, position: &mut Option<Position>) -> Option<Box<pb::WatchSessionResponse>> {
    let content = &mut *feed.content.lock();
    let claims = content.claims.as_ref()?;
    let claims = std::mem::take(&mut content.has_unsent_claims).then(|| claims.clone());
    let (holds, next) = content.holds.read(*position);
    *position = Some(next);
    let is_empty = holds.is_empty() && claims.is_none();
    (!is_empty).then(|| Box::new(pb::WatchSessionResponse { holds, claims }))
}
