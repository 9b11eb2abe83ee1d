//! The handler that streams the owners of shards.

use baton_proto::v1 as pb;
use batond_coordination::shards::owners;

use super::stream::{Call, Streamed, serve};

pub(super) fn watch_owners(
    call: Call,
    request: pb::WatchShardOwnersRequest,
) -> Streamed<pb::ShardOwnerChanges> {
    serve!(call, |coordinator, caller, responses| {
        owners::watch(coordinator, caller, request, responses)
    })
}
