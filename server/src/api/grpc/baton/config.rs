//! The handler that follows a configuration.

use baton_proto::v1 as pb;
use batond_coordination::config;

use super::stream::{Call, Streamed, serve};

pub(super) fn follow(call: Call, request: pb::FollowRequest) -> Streamed<pb::FollowResponse> {
    serve!(call, |coordinator, caller, responses| {
        config::follow(coordinator, caller, &request.prefix, responses)
    })
}
