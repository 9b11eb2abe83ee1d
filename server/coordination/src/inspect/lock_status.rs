//! Summarizes the wait queue of one lock, election or semaphore.

use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::hold_record::Kind as HoldKind;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::txn;
use baton_recipes_core::wait_queue::status::{Status, StatusEntry};
use baton_recipes_core::wait_queue::{keys, semaphore};
use baton_state_machine::KeyRange;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use tokio::sync::OnceCell;

use super::resource;
use crate::Coordinator;
use crate::common::page::read;
use crate::locks::status;
use crate::locks::wait_queue::{Actor, first_created, limit_of};
use crate::rpc::error::RpcError;

/// The purpose of a wait queue. Locks and elections have the same keys, and only a session's hold records which it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    Lock,
    Election,
    /// The holder publishes a value, as every leader does and some lock holders do.
    ProbablyElection,
}

impl Usage {
    pub(super) async fn of(core: &Core, holder: &KeyValue) -> Result<Self, RpcError> {
        let actor = Actor::of(&core.stale_state(), holder.lease, holder.create_revision);
        if let Some(hold) = actor.stored_hold(core).await? {
            return Ok(match hold.record.kind() {
                HoldKind::Election => Self::Election,
                _ => Self::Lock,
            });
        }
        let pair = scan::pair(core, &holder.key).await?;
        Ok(match pair.is_some_and(|pair| !pair.value.is_empty()) {
            true => Self::ProbablyElection,
            false => Self::Lock,
        })
    }
}

/// Reads a wait queue without its values, and without authorization. `name` is that of a lock, or the directory of a semaphore.
pub(super) async fn read_status(core: &Core, name: String) -> Result<Status, RpcError> {
    if name.starts_with(keys::SEMAPHORES) {
        let (limit, _) = read_limit(core, &name).await?;
        let queue = read_queue(core, &semaphore::queue(&name)).await?;
        return Ok(Status::of_semaphore(name, limit, queue));
    }
    let candidates = read_candidates(core, &name).await?;
    let queue = read_queue(core, &name).await?;
    let mut status = Status::of_lock(name, queue);
    status.set_candidates(candidates, |it| core.stale_state().is_sdk_session(it));
    Ok(status)
}

/// Returns a semaphore's limit and the revision that set it.
pub(super) async fn read_limit(core: &Core, semaphore: &str) -> Result<(u32, i64), RpcError> {
    let stored = scan::pair(core, &semaphore::limit_key(semaphore)).await?;
    // A malformed limit must not hide all other resources.
    let parse = |it: KeyValue| (limit_of(&it.value).unwrap_or(0), it.mod_revision);
    Ok(stored.map_or((0, 0), parse))
}

pub(super) async fn read_candidates(
    core: &Core,
    election: &str,
) -> Result<Vec<KeyValue>, RpcError> {
    let directory = keys::candidates(election);
    let range = KeyRange::directory(directory.as_bytes());
    if core.stale_state().count_keys(&range) == 0 {
        return Ok(Vec::new());
    }
    let candidates = RangeRequest {
        keys_only: true,
        ..txn::prefix(&keys::prefix(&directory).into())
    };
    read(core, candidates).await
}

async fn read_queue(core: &Core, directory: &str) -> Result<Vec<KeyValue>, RpcError> {
    let directory = KeyRange::directory(directory.as_bytes());
    // With a limit, the index finds the keys of a short queue without visiting its history.
    let len = core.stale_state().count_keys(&directory);
    let all = RangeRequest {
        limit: i64::try_from(len + 1).unwrap_or(0),
        keys_only: true,
        ..first_created(&directory)
    };
    read(core, all).await
}

/// Returns an entry's key and its description, without its value, its age or the details of its session.
pub(super) fn keyed_place(entry: StatusEntry<'_>) -> (Bytes, pb::Place) {
    let (key, mut place) = (entry.pair.key.clone(), status::place(entry));
    place.holds &= place.foreign_key.is_empty();
    (key, place)
}

/// The summary of a lock, an election or a semaphore.
#[derive(Debug)]
pub(crate) struct LockStatus {
    pub resource: pb::Resource,
    pub holders: u32,
    /// Includes candidates with a priority.
    pub waiters: u32,
    /// Lower bound on how long the oldest holder has held.
    pub held: Duration,
    /// Lower bound on how long the oldest waiter has waited.
    pub longest_wait: Duration,
    /// The oldest key, which is a holder's unless it is foreign.
    pub(super) first: Option<(Bytes, pb::Place)>,
    pub(super) limit: u32,
    pub(super) permits: u32,
    /// Always set if there are waiters. Otherwise it is read on demand.
    pub(super) usage: OnceCell<Usage>,
    /// The sessions of all holders and waiters.
    pub(super) sessions: Vec<i64>,
}

impl LockStatus {
    pub(super) async fn new(coordinator: &Coordinator, status: &Status) -> Result<Self, RpcError> {
        let oldest = status.waiters().map(|it| it.pair.create_revision).min();
        let since = |revision| coordinator.wait_queues.since(revision);
        let first = status.queue().next();
        let has_candidates = status.candidates().next().is_some();
        let usage = match status.queue().find(|it| !it.is_foreign()) {
            _ if has_candidates => Some(Usage::Election),
            _ if status.limit().is_some() => Some(Usage::Lock),
            Some(client) if oldest.is_some() => {
                Some(Usage::of(coordinator.core(), client.pair).await?)
            }
            Some(holder) if holder.index == 0 => None,
            _ => Some(Usage::Lock),
        };
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let permits = status.front().map(|it| it.permits());
        Ok(Self {
            resource: resource::of_wait_queue(status.name()),
            holders: count(status.holders().count()),
            waiters: count(status.waiters().count()),
            held: first.map_or(Duration::ZERO, |it| coordinator.age(status, it)),
            longest_wait: oldest.map_or(Duration::ZERO, since),
            first: first.map(keyed_place),
            limit: status.limit().unwrap_or(0),
            permits: permits.fold(0, u32::saturating_add),
            usage: OnceCell::new_with(usage),
            sessions: status.entries().map(|it| it.pair.lease).collect(),
        })
    }

    /// Whether lists include the resource: it is in use, or a semaphore with a limit.
    pub(super) fn is_listed(&self) -> bool {
        self.holders + self.waiters > 0 || self.limit > 0
    }

    /// Whether the wait queue is, or probably is, that of an election.
    pub(super) async fn is_election(&self, core: &Core) -> Result<bool, RpcError> {
        let Some((key, holder)) = &self.first else {
            return Ok(self.usage.get() == Some(&Usage::Election));
        };
        let holder = KeyValue {
            key: key.clone(),
            lease: holder.session,
            create_revision: holder.fencing_token,
            ..KeyValue::default()
        };
        let usage = self.usage.get_or_try_init(|| Usage::of(core, &holder));
        Ok(*usage.await? != Usage::Lock)
    }

    /// Whether the waiters are, or probably are, the other candidates of an election.
    pub(super) fn has_standbys(&self) -> bool {
        self.usage.get().is_some_and(|usage| *usage != Usage::Lock)
    }

    pub(super) fn is_semaphore(&self) -> bool {
        self.resource.kind() == Kind::Semaphore
    }
}
