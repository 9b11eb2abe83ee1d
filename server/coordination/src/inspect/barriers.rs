//! The ListDoubleBarriers RPC.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::double_barrier::{Layout, State};
use batond_replication::core::scan;

use super::directories::select;
use super::viewer::Viewer;
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// The ListDoubleBarriers RPC: returns one page of the double barriers that have a participant.
pub async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListRequest,
) -> Result<pb::ListDoubleBarriersResponse, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let names: Vec<_> = coordinator
        .survey()
        .await?
        .barriers
        .iter()
        .cloned()
        .collect();
    let page = select(&viewer, &request, (Kind::DoubleBarrier, &names), |it| it).await;
    let mut barriers = Vec::with_capacity(page.entries.len());
    for name in page.entries {
        let layout = Layout::new(&name);
        let (found, _) = scan::internal_txn(viewer.core(), &layout.read("", false)).await?;
        // A barrier with a malformed key is listed without details.
        let state = State::parse_read(&layout, &found).unwrap_or_default();
        barriers.push(state.describe(name));
    }
    Ok(pb::ListDoubleBarriersResponse {
        barriers,
        next: page.next,
        total: page.total,
    })
}
