//! The ListLocks and DescribeLock RPCs.

use std::cmp::Reverse;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::list_locks_request::Order;
use baton_recipes_core::txn;
use baton_recipes_core::wait_queue::keys;
use baton_recipes_core::wait_queue::status::StatusEntry;
use batond_base::clock::millis;
use batond_replication::core::scan;
use bytes::Bytes;
use tokio::task::consume_budget;

use super::lock_status::{LockStatus, keyed_place, read_status};
use super::possible_deadlocks::Stalls;
use super::viewer::Viewer;
use super::{resource, waits};
use crate::Coordinator;
use crate::common::page::{Filter, Page, invalid_cursor};
use crate::locks::status::{QueueName, place_of};
use crate::rpc::error::RpcError;

/// Number of characters of a value that a response includes.
const VALUE_CHARS_MAX: usize = 1000;

/// A lock's position in a list: its waiters if the list is ordered by them, its name, and whether it is a semaphore.
type Rank<'a> = (Reverse<u32>, (&'a str, bool));

fn rank(lock: &LockStatus, order: Order) -> Rank<'_> {
    let waiters = match order {
        Order::Name => 0,
        Order::Waiters => lock.waiters,
    };
    (Reverse(waiters), lock.order())
}

fn parse_rank(cursor: &str) -> Option<Rank<'_>> {
    let (waiters, rest) = cursor.split_once(':')?;
    let (is_semaphore, name) = rest.split_once(':')?;
    let name = (name, is_semaphore.parse().ok()?);
    Some((Reverse(waiters.parse().ok()?), name))
}

/// The ListLocks RPC: returns one page of the locks, elections and semaphores the caller may read.
pub async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListLocksRequest,
) -> Result<pb::ListLocksResponse, RpcError> {
    let (order, filter) = (request.order(), Filter::new(&request.filter));
    let after = match &*request.after {
        "" => None,
        cursor => Some(parse_rank(cursor).ok_or_else(|| invalid_cursor(cursor))?),
    };
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let (survey, labeled) = (coordinator.survey().await?, viewer.labeled(&filter).await?);
    let is_match = |lock: &&LockStatus| {
        filter.matches(&lock.resource.name) || lock.sessions.iter().any(|it| labeled.contains(it))
    };
    let mut locks = Vec::new();
    for lock in survey.locks.iter().filter(is_match) {
        if !request.elections_only || lock.is_election(viewer.core()).await? {
            locks.push(lock);
        }
        consume_budget().await;
    }
    let mut locks = viewer.visible(locks, |it| it.resource.clone()).await;
    locks.sort_by_key(|lock| rank(lock, order));
    let cursor = |lock: &&LockStatus| {
        let (Reverse(waiters), (name, is_semaphore)) = rank(lock, order);
        format!("{waiters}:{is_semaphore}:{name}")
    };
    let is_after = |lock: &&LockStatus| Some(rank(lock, order)) > after;
    let page = Page::new(locks, request.most, is_after, cursor);
    Ok(pb::ListLocksResponse {
        locks: summarize(&viewer, &page.entries).await?,
        next: page.next,
        total: page.total,
    })
}

/// The DescribeLock RPC: returns a page of holders and waiters, write guards and a wait-for graph.
pub async fn describe(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DescribeLockRequest,
) -> Result<pb::DescribeLockResponse, RpcError> {
    let (name, ..) = QueueName::from(request.of).resolve()?;
    let after = match &*request.after {
        "" => None,
        cursor => Some(parse_position(cursor).ok_or_else(|| invalid_cursor(cursor))?),
    };
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    viewer.authorize(&resource::of_wait_queue(&name))?;
    let queue = read_status(viewer.core(), name.clone()).await?;
    let status = LockStatus::new(coordinator, &queue).await?;
    let candidates = queue
        .candidates()
        .filter(|it| viewer.may_read_key(&it.pair.key));
    let page = Page::new(
        queue.queue().chain(candidates).collect(),
        request.most,
        |entry| Some(position(entry)) > after,
        |entry| {
            let (class, token) = position(entry);
            format!("{class}:{token}")
        },
    );
    let with_age = |entry: &StatusEntry<'_>| {
        let (key, mut place) = keyed_place(*entry);
        place.since_ms = millis(coordinator.age(&queue, *entry));
        (key, place)
    };
    let places = page.entries.iter().map(with_age).collect();
    let mut places = complete(&viewer, places).await?;
    for place in places.iter_mut().filter(|place| place.holds) {
        let request = keys::release_request(&name, place.session);
        let requested_at = viewer.state().mod_revision(&request);
        place.release_requested = requested_at > Some(place.fencing_token);
    }
    let graph = coordinator.waits_around(caller, &places, &name).await?;
    let (mut possible, mut stalls) = (None, Stalls::default());
    stalls.add(coordinator, &queue);
    // Most locks have not stalled, and need no survey.
    if !status.has_standbys() && !stalls.is_empty() {
        let survey = coordinator.survey().await?;
        let mut cycles = survey.possible_deadlocks.iter();
        possible = cycles
            .find(|cycle| cycle.iter().any(|it| it.name == name))
            .cloned();
    }
    Ok(pb::DescribeLockResponse {
        places,
        next: page.next,
        info: summarize(&viewer, &[&status]).await?.pop(),
        graph: Some(waits::render(&viewer, graph, possible.as_slice()).await?),
        guards: guards(&viewer, &name),
    })
}

/// Returns a key's position in a lock's description: the wait queue first, and then the candidates by priority.
fn position(entry: &StatusEntry<'_>) -> (u32, i64) {
    let class = entry.priority.map_or(0, |priority| u32::from(priority) + 1);
    (class, entry.pair.create_revision)
}

fn parse_position(cursor: &str) -> Option<(u32, i64)> {
    let (class, token) = cursor.split_once(':')?;
    Some((class.parse().ok()?, token.parse().ok()?))
}

fn guards(viewer: &Viewer<'_>, name: &str) -> Vec<pb::Guard> {
    let prefixes: Vec<Bytes> = {
        let state = viewer.state();
        let own = state.guards().filter(|(_, lock)| *lock == name);
        own.map(|(prefix, _)| prefix.clone()).collect()
    };
    let is_readable = |prefix: &&Bytes| viewer.may_read(&txn::prefix(prefix)).is_ok();
    let guard = |prefix: &Bytes| pb::Guard {
        prefix: String::from_utf8_lossy(prefix).into_owned(),
        lock: name.to_owned(),
    };
    prefixes.iter().filter(is_readable).map(guard).collect()
}

async fn summarize(
    viewer: &Viewer<'_>,
    locks: &[&LockStatus],
) -> Result<Vec<pb::LockInfo>, RpcError> {
    let firsts = locks.iter().filter_map(|lock| lock.first.clone()).collect();
    let mut firsts = complete(viewer, firsts).await?.into_iter();
    let mut infos = Vec::with_capacity(locks.len());
    for lock in locks {
        let holder = lock.first.as_ref().and_then(|_| firsts.next());
        infos.push(pb::LockInfo {
            resource: Some(lock.resource.clone()),
            holders: lock.holders,
            waiters: lock.waiters,
            holder: holder.map(|holder| pb::Place {
                since_ms: millis(lock.held),
                ..holder
            }),
            longest_wait_ms: millis(lock.longest_wait),
            limit: lock.limit,
            permits: lock.permits,
            election: lock.is_election(viewer.core()).await?,
        });
    }
    Ok(infos)
}

/// Adds the value of its key, and the label and lease of its session, to each place.
async fn complete(
    viewer: &Viewer<'_>,
    places: Vec<(Bytes, pb::Place)>,
) -> Result<Vec<pb::Place>, RpcError> {
    let sessions = places.iter().map(|(_, place)| place.session).collect();
    let sessions = viewer.sessions(sessions).await?;
    let mut completed = Vec::with_capacity(places.len());
    for (key, mut place) in places {
        if let Some(pair) = scan::pair(viewer.core(), &key).await? {
            let value = place_of(&pair, false).value;
            place.value = value.chars().take(VALUE_CHARS_MAX).collect();
        }
        if let Some(session) = sessions.get(&place.session) {
            (place.label, place.lease) = (session.label.clone(), session.lease);
        }
        completed.push(place);
    }
    Ok(completed)
}
