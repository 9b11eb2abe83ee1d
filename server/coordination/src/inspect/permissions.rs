//! The GetPermissions RPC, from which the web UI learns which actions to offer.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::permission_target::Of;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::cron;
use baton_recipes_core::wait_queue::keys;
use baton_state_machine::{Access, ApplyError, KeyRange, State};
use bytes::Bytes;
use tokio::task::consume_budget;

use super::resource::keys_of;
use super::viewer::Viewer;
use crate::Coordinator;
use crate::rpc::error::RpcError;

const TARGETS_MAX: u32 = 1000;

/// Returns the caller's readable keys, and whether it may change each target.
pub async fn get(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetPermissionsRequest,
) -> Result<pb::GetPermissionsResponse, RpcError> {
    let len = u32::try_from(request.targets.len()).unwrap_or(u32::MAX);
    if len > TARGETS_MAX {
        let why = format!("`targets` has {len} entries, but must have at most {TARGETS_MAX}");
        return Err(RpcError::InvalidField(why.into()));
    }
    let viewer = Viewer::local(coordinator, caller).await?;
    let mut may_change = Vec::new();
    for target in request.targets {
        let missing = || RpcError::InvalidField("each of the `targets` must set one field".into());
        let target = target.of.ok_or_else(missing)?;
        may_change.push(check(&viewer.state(), caller, &target).is_ok());
        consume_budget().await;
    }
    let on_wire = |range: &KeyRange| {
        let (key, range_end) = range.bounds_on_wire();
        pb::ReadableRange { key, range_end }
    };
    let readable = viewer
        .state()
        .auth()
        .permissions_of(Some(caller))?
        .readable();
    Ok(pb::GetPermissionsResponse {
        root: viewer.sees_everything,
        readable: readable.iter().map(on_wire).collect(),
        may_change,
    })
}

fn check(state: &State, caller: &Caller, target: &Of) -> Result<(), ApplyError> {
    let resource = match target {
        Of::Key(key) => return state.may_write(Some(caller), key),
        Of::Session(id) => return state.may_touch_lease(Some(caller), Access::Write, *id),
        Of::Resource(resource) => resource,
    };
    let permissions = state.auth().permissions_of(Some(caller))?;
    let Some(RangeRequest { key, range_end, .. }) = keys_of(resource) else {
        return permissions.everything();
    };
    let pb::Resource { name, queue, .. } = resource;
    // These keys are not needed to see the resource, but its actions change them.
    let more = match resource.kind() {
        Kind::Semaphore => Some(KeyRange::directory(keys::semaphore(name).as_bytes())),
        Kind::Schedule if queue.is_empty() => {
            Some(KeyRange::new(cron::record_key(name), Bytes::new()))
        }
        _ => None,
    };
    more.into_iter()
        .chain([KeyRange::new(key, range_end)])
        .try_for_each(|range| {
            permissions.check(Access::Read, &range)?;
            permissions.check(Access::Write, &range)
        })
}
