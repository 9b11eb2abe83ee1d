//! The GetCapabilities RPC.

use baton_proto::v1 as pb;

use crate::rpc::Context;

/// Returns what this member and its cluster support.
pub(super) fn of(_rpc: &Context) -> pb::Capabilities {
    pb::Capabilities::default()
}
