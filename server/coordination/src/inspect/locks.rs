//! The ListLocks and DescribeLock RPCs.

use std::cmp::Reverse;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::list_locks_request::Order;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::job_queue::manage::page_size;
use baton_recipes_core::txn;
use baton_recipes_core::wait_queue::keys;
use baton_recipes_core::wait_queue::status::StatusEntry;
use batond_base::clock::millis;
use batond_replication::core::scan;
use bytes::Bytes;
use tokio::task::consume_budget;

use super::lock_status::{LockStatus, keyed_place, read_status};
use super::possible_deadlocks::Stalls;
use super::queue_page::{PAGE_MAX, read_page};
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

fn cursor_of((Reverse(waiters), (name, is_semaphore)): Rank<'_>) -> String {
    format!("{waiters}:{is_semaphore}:{name}")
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
    if order == Order::Name && filter.is_empty() && !request.elections_only {
        return list_by_name(&viewer, after, request.most).await;
    }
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
    let cursor = |lock: &&LockStatus| cursor_of(rank(lock, order));
    let is_after = |lock: &&LockStatus| Some(rank(lock, order)) > after;
    let page = Page::new(locks, request.most, is_after, cursor);
    Ok(pb::ListLocksResponse {
        locks: summarize(&viewer, &page.entries).await?,
        next: page.next,
        total: page.total,
    })
}

/// Returns a page that the names alone select, and so reads only the wait queues of that page.
async fn list_by_name(
    viewer: &Viewer<'_>,
    after: Option<Rank<'_>>,
    most: u32,
) -> Result<pb::ListLocksResponse, RpcError> {
    let names = viewer.coordinator.lock_names().await?;
    let resource = |&(name, is_semaphore): &(&str, bool)| match is_semaphore {
        true => resource::new(Kind::Semaphore, name),
        false => resource::new(Kind::Lock, name),
    };
    let page = Page::new(
        viewer.visible(names.iter().collect(), resource).await,
        most,
        |name| Some((Reverse(0), *name)) > after,
        |name| cursor_of((Reverse(0), *name)),
    );
    let mut locks = Vec::with_capacity(page.entries.len());
    for (name, is_semaphore) in page.entries {
        let name = match is_semaphore {
            true => keys::semaphore(name),
            false => name.to_owned(),
        };
        let queue = read_status(viewer.core(), name).await?;
        locks.push(LockStatus::new(viewer.coordinator, &queue).await?);
        consume_budget().await;
    }
    // A lock may have been released since its name was found.
    let locks: Vec<_> = locks.iter().filter(|it| it.is_listed()).collect();
    Ok(pb::ListLocksResponse {
        locks: summarize(viewer, &locks).await?,
        next: page.next,
        total: page.total,
    })
}

/// The DescribeLock RPC: returns a page of holders and waiters. Only the first page has the
/// summary, the write guards and the wait-for graph, which take a read of the whole wait queue.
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
    let (queue, most) = match after {
        None => (
            read_status(viewer.core(), name.clone()).await?,
            request.most,
        ),
        Some((class, token)) => {
            // Candidates follow the whole wait queue.
            let token = if class == 0 { token } else { i64::MAX };
            let most = request.most.min(PAGE_MAX);
            let page = read_page(viewer.core(), name.clone(), token, page_size(most));
            (page.await?, most)
        }
    };
    let candidates = queue
        .candidates()
        .filter(|it| viewer.may_read_key(&it.pair.key));
    let page = Page::new(
        queue.queue().chain(candidates).collect(),
        most,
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
    if after.is_some() {
        return Ok(pb::DescribeLockResponse {
            places,
            next: page.next,
            ..pb::DescribeLockResponse::default()
        });
    }
    let status = LockStatus::new(coordinator, &queue).await?;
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
