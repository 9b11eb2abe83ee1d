//! The ListSessions and DescribeSession RPCs.

use std::collections::BTreeSet;
use std::iter::successors;
use std::ops::Bound;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::job_queue::manage::page_size;
use baton_recipes_core::recovery;
use baton_recipes_core::txn::prefix_end;
use baton_recipes_core::wait_queue::keys::{self, LeaseHex};
use baton_recipes_core::wait_queue::{Position, lock};
use bytes::Bytes;
use tokio::task::consume_budget;

use super::directories::instance_at;
use super::leased_key::LeasedKey;
use super::resource;
use super::viewer::Viewer;
use crate::Coordinator;
use crate::common::page::{Filter, invalid_cursor};
use crate::locks::wait_queue::WaitError;
use crate::rpc::error::RpcError;

/// Maximum number of uses of a session in a list, and in its description.
const LISTED_USES: usize = 4;
const DESCRIBED_USES: usize = 1000;

/// Number of keys of one session that a list and a description look at.
const LISTED_KEYS: usize = 1000;
const DESCRIBED_KEYS: usize = 100_000;

/// The ListSessions RPC: returns one page of the leases visible to the caller, ordered by ID.
pub async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListSessionsRequest,
) -> Result<pb::ListSessionsResponse, RpcError> {
    let mut from = match &*request.after {
        "" => Some(i64::MIN),
        cursor => {
            let last: i64 = cursor.parse().map_err(|_| invalid_cursor(cursor))?;
            last.checked_add(1)
        }
    };
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let filter = Filter::new(&request.filter);
    let labeled = viewer.labeled(&filter).await?;
    // The HTTP API and older clients print session IDs in decimal.
    let decimal = request.filter.parse().ok();
    let first_from = |from| Some(viewer.state().leases_from(from).next()?.0);
    let (mut ids, mut page) = (BTreeSet::new(), pb::ListSessionsResponse::default());
    while let Some(id) = from.and_then(first_from) {
        from = id.checked_add(1);
        consume_budget().await;
        let is_match = labeled.contains(&id) || filter.matches(&LeaseHex(id).to_string());
        let is_match = is_match || decimal == Some(id);
        if !is_match || !is_visible(&viewer, id) {
            continue;
        }
        if ids.len() == page_size(request.most) {
            page.next = ids.last().map(i64::to_string).unwrap_or_default();
            break;
        }
        ids.insert(id);
    }
    for mut session in viewer.sessions(ids).await?.into_values() {
        add_uses(&viewer, &mut session, LISTED_KEYS, LISTED_USES).await?;
        page.sessions.push(session);
    }
    Ok(page)
}

/// The DescribeSession RPC: describes a lease. A lease hidden from the caller counts as not found.
pub async fn describe(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DescribeSessionRequest,
) -> Result<pb::SessionInfo, RpcError> {
    let (viewer, id) = (
        Viewer::linearizable(coordinator, caller).await?,
        request.session,
    );
    let ids = is_visible(&viewer, id).then_some(id).into_iter().collect();
    let Some(mut session) = viewer.sessions(ids).await?.remove(&id) else {
        let why = format!("session {} has ended or never existed", LeaseHex(id));
        return Err(RpcError::NotFound(why.into()));
    };
    add_uses(&viewer, &mut session, DESCRIBED_KEYS, DESCRIBED_USES).await?;
    Ok(session)
}

/// Returns the keys of a lease, but not a session's private keys: it has some for each hold, and
/// none is a use. Locks the state for one key at a time.
fn keys_of(viewer: &Viewer<'_>, id: i64) -> impl Iterator<Item = Bytes> + Send {
    let private = keys::lanes(id) + "/";
    let end = prefix_end(private.as_bytes());
    let next = move |start: Bound<&Bytes>| {
        let state = viewer.state();
        let keys = &state.lease(id)?.keys;
        let first = |start| keys.range::<Bytes, _>((start, Bound::Unbounded)).next();
        match first(start)? {
            key if key.starts_with(private.as_bytes()) => first(Bound::Included(&end)).cloned(),
            key => Some(key.clone()),
        }
    };
    successors(next(Bound::Unbounded), move |key| {
        next(Bound::Excluded(key))
    })
}

fn is_visible(viewer: &Viewer<'_>, id: i64) -> bool {
    let mut keys = keys_of(viewer, id).take(LISTED_KEYS);
    if viewer.sees_everything {
        // The leases with which a recovered cluster times its waits belong to no client.
        let is_wait = |key: Bytes| key.starts_with(recovery::WAITS.as_bytes());
        return !keys.next().is_some_and(is_wait) && viewer.state().lease(id).is_some();
    }
    // Every role that may use sessions may read their own keys, so those do not count.
    keys.any(|key| LeasedKey::parse(&key, id).is_some() && viewer.may_read_key(&key))
}

async fn add_uses(
    viewer: &Viewer<'_>,
    session: &mut pb::SessionInfo,
    keys_max: usize,
    uses_max: usize,
) -> Result<(), RpcError> {
    for (index, key) in keys_of(viewer, session.session).enumerate() {
        if index == keys_max {
            session.truncated = true;
            break;
        }
        consume_budget().await;
        let Some(found) = use_of(viewer, &key, session.session).await? else {
            continue;
        };
        if session.uses.len() == uses_max {
            session.truncated = true;
            break;
        }
        session.uses.push(found);
    }
    Ok(())
}

async fn use_of(
    viewer: &Viewer<'_>,
    key: &Bytes,
    lease: i64,
) -> Result<Option<pb::SessionUse>, RpcError> {
    let core = viewer.core();
    let created = |key: &[u8]| viewer.state().create_revision(key);
    let parsed = LeasedKey::parse(key, lease).filter(|_| viewer.may_read_key(key));
    let (Some(parsed), Some(fencing_token)) = (parsed, created(key)) else {
        return Ok(None);
    };
    let (resource, waits, id) = match parsed {
        LeasedKey::Waiter(name) => {
            let Some(position) = Position::parse(key, lease) else {
                return Ok(None);
            };
            // A leading candidate and a writer that may downgrade have a second key, which stands for the same use.
            let twin = match lock::is_reader(&name, key) {
                true => Some(Position::exclusive(name.as_bytes(), lease).key)
                    .filter(|writer| created(writer) == Some(fencing_token)),
                false => position.leader().map(|leader| leader.key),
            };
            if twin.is_some_and(|twin| created(&twin).is_some()) {
                return Ok(None);
            }
            let wait_queues = &viewer.coordinator.wait_queues;
            let waits = match wait_queues.is_waiting(&position, fencing_token).await {
                // A malformed limit must not hide all other sessions.
                Err(WaitError::InvalidLimit) => true,
                waits => waits?,
            };
            (resource::of_wait_queue(&name), waits, String::new())
        }
        LeasedKey::Entry { directory, id } => match instance_at(core, key).await? {
            Some((service, instance)) => {
                (resource::new(Kind::Service, service), false, instance.id)
            }
            None => (resource::new(Kind::Group, directory), false, id.to_owned()),
        },
        LeasedKey::Claim { queue, job } => (resource::new(Kind::Queue, queue), false, job),
        LeasedKey::IdleWorker { queue } => (resource::new(Kind::Queue, queue), true, String::new()),
        LeasedKey::ShardWorker { group, id } => {
            (resource::new(Kind::ShardGroup, group), false, id.to_owned())
        }
        LeasedKey::Participant { barrier, id } => (
            resource::new(Kind::DoubleBarrier, barrier),
            false,
            id.to_owned(),
        ),
    };
    Ok(Some(pb::SessionUse {
        resource: Some(resource),
        waits,
        fencing_token,
        id,
    }))
}
