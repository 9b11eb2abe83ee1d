//! Summarizes the wait queue of one lock, election or semaphore.

use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::hold_record::Kind as HoldKind;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::txn;
use baton_recipes_core::wait_queue::election::priority_of;
use baton_recipes_core::wait_queue::{Position, keys, semaphore};
use baton_state_machine::KeyRange;
use bytes::Bytes;

use super::resource;
use crate::coordination::Coordinator;
use crate::coordination::common::page::read;
use crate::coordination::locks::status::QueueSnapshot;
use crate::coordination::locks::wait_queue::{Actor, first_created, limit_of};
use crate::core::{Core, scan};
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
        let actor = Actor::of(&core.state().read(), holder.lease, holder.create_revision);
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

/// The keys of a wait queue, without their values.
pub(super) struct WaitQueue {
    pub snapshot: QueueSnapshot,
    /// Candidates with a priority that do not lead, the best first.
    pub candidates: Vec<KeyValue>,
}

impl WaitQueue {
    /// Reads a wait queue without authorization. `name` is that of a lock, or the directory of a semaphore.
    pub(super) async fn read(core: &Core, name: String) -> Result<Self, RpcError> {
        let (mut queue, mut limit, mut candidates) = (name.clone(), None, Vec::new());
        let keys_only = |range| RangeRequest {
            keys_only: true,
            ..range
        };
        if name.starts_with(keys::SEMAPHORES) {
            let stored = scan::pair(core, &semaphore::limit_key(&name)).await?;
            // A malformed limit must not hide all other resources.
            limit = Some(stored.map_or(0, |it| limit_of(&it.value).unwrap_or(0)));
            queue = semaphore::queue(&name);
        } else {
            let prefix = keys::prefix(&keys::candidates(&name));
            candidates = read(core, keys_only(txn::prefix(&prefix.into()))).await?;
        }
        let directory = KeyRange::directory(queue.as_bytes());
        // With a limit, the index finds the keys of a short queue without visiting its history.
        let len = core.state().read().count_keys(&directory);
        let all = RangeRequest {
            limit: i64::try_from(len + 1).unwrap_or(0),
            ..first_created(&directory)
        };
        let pairs = read(core, keys_only(all)).await?;
        let leader = pairs.first().map(|pair| pair.lease);
        candidates.retain(|candidate| Some(candidate.lease) != leader);
        candidates.sort_by_key(|pair| (priority_of(&pair.key), pair.create_revision));
        Ok(Self {
            snapshot: QueueSnapshot::new(name, pairs, limit, false),
            candidates,
        })
    }

    /// Whether a key of the wait queue belongs to none of its holders and waiters.
    pub(super) fn is_foreign(&self, pair: &KeyValue) -> bool {
        let position = Position::parse(&pair.key, pair.lease);
        pair.lease == 0 || position.is_none_or(|it| it.name() != self.snapshot.name)
    }

    /// Returns the waiters and the waiting candidates.
    pub(super) fn waiters(&self) -> impl Iterator<Item = &KeyValue> {
        let queued = self.snapshot.pairs.iter().skip(self.snapshot.holders);
        queued
            .filter(|pair| !self.is_foreign(pair))
            .chain(&self.candidates)
    }

    pub(super) async fn status(&self, coordinator: &Coordinator) -> Result<LockStatus, RpcError> {
        let QueueSnapshot { pairs, limit, .. } = &self.snapshot;
        let holders = &pairs[..self.snapshot.holders];
        let oldest = self.waiters().map(|pair| pair.create_revision).min();
        let since = |revision| coordinator.wait_queues.since(revision);
        let first = pairs.first();
        let blocked_by = first.filter(|pair| self.is_foreign(pair));
        let usage = match first {
            _ if !self.candidates.is_empty() => Some(Usage::Election),
            _ if limit.is_some() || blocked_by.is_some() => Some(Usage::Lock),
            Some(holder) if oldest.is_some() => Some(Usage::of(coordinator.core(), holder).await?),
            _ => None,
        };
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let permits = holders.iter().map(|pair| semaphore::permits_of(&pair.key));
        let sessions = pairs.iter().chain(&self.candidates).map(|pair| pair.lease);
        Ok(LockStatus {
            resource: resource::of_wait_queue(&self.snapshot.name),
            holders: count(holders.iter().filter(|it| !self.is_foreign(it)).count()),
            waiters: count(self.waiters().count()),
            held: first.map_or(Duration::ZERO, |_| self.snapshot.age(coordinator, 0)),
            longest_wait: oldest.map_or(Duration::ZERO, since),
            first: first.map(|pair| (pair.key.clone(), self.place(0, pair))),
            limit: limit.unwrap_or(0),
            permits: limit.map_or(0, |_| permits.fold(0, u32::saturating_add)),
            usage,
            sessions: sessions.collect(),
        })
    }

    /// Describes the key at `at`, without its value, its age or the details of its session.
    pub(super) fn place(&self, at: usize, pair: &KeyValue) -> pb::Place {
        let is_foreign = self.is_foreign(pair);
        pb::Place {
            foreign_key: match is_foreign {
                true => pair.key.clone(),
                false => Bytes::new(),
            },
            ..(self.snapshot).place(pair, at < self.snapshot.holders && !is_foreign)
        }
    }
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
    /// `None` without waiters, where it is not worth a read.
    pub(super) usage: Option<Usage>,
    /// The sessions of all holders and waiters.
    pub(super) sessions: Vec<i64>,
}

impl LockStatus {
    pub(super) fn is_semaphore(&self) -> bool {
        self.resource.kind() == Kind::Semaphore
    }
}
