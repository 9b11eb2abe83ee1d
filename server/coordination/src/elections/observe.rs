//! The ObserveElection RPC: streams an election's current leader.
//!
//! The leader is the oldest key of the election, unless that key is foreign. While the key exists, an observer listens only to
//! it, so candidates that join or leave cost the observer nothing.

use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::wait_queue::lock;
use baton_state_machine::KeyRange;
use batond_replication::core::{Core, scan};
use tokio::time::{Instant, timeout_at};

use crate::common::ChangeListener;
use crate::locks::status;
use crate::locks::wait_queue::first_created;
use crate::rpc::error::RpcError;
use crate::{Coordinator, KEEPALIVE_INTERVAL, Responses, check_election};

/// Streams the leader until the client disconnects.
pub async fn observe(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ObserveElectionRequest,
    responses: &Responses<pb::ObserveElectionResponse>,
) -> Result<(), RpcError> {
    let core = coordinator.core();
    let name = check_election(request.election)?;
    let election = KeyRange::directory(name.as_bytes());
    core.read_barrier().await?;
    let caller = &coordinator.established(caller)?;
    let (mut sent, mut keepalive_at) = (None, Instant::now());
    loop {
        let (mut oldest, revision) = scan::range(core, caller, &first_created(&election)).await?;
        let pair = oldest.kvs.pop();
        let is_candidate =
            |pair: &&KeyValue| lock::is_waiter(name.as_bytes(), &pair.key, pair.lease);
        let mut leader = pair
            .as_ref()
            .filter(is_candidate)
            .map(|pair| status::place_of(pair, true));
        coordinator.label(caller, leader.as_mut_slice()).await?;
        if leader != sent || keepalive_at <= Instant::now() {
            sent.clone_from(&leader);
            let response = pb::ObserveElectionResponse { leader, revision };
            if responses.send(Ok(response)).await.is_err() {
                return Ok(());
            }
            keepalive_at = Instant::now() + KEEPALIVE_INTERVAL;
        }
        let _ = timeout_at(keepalive_at, until_changed(core, &election, pair)).await;
    }
}

/// Resolves when `leader` may no longer be the election's oldest key, or may have another value.
async fn until_changed(core: &Core, election: &KeyRange, leader: Option<KeyValue>) {
    let changes = match &leader {
        Some(leader) => ChangeListener::of_keys(core, [leader.key.clone()]),
        None => ChangeListener::of_range(core, election),
    };
    // The listener misses a change between the read and its registration.
    let is_current = {
        let state = core.stale_state();
        match &leader {
            Some(leader) => state.mod_revision(&leader.key) == Some(leader.mod_revision),
            None => state.first_created(election).is_none(),
        }
    };
    if is_current {
        changes.next().await;
    }
}
