//! Finding the jobs that nobody has.
//!
//! The state keeps the keys of each directory in the order in which they were created. So the first job without a claim is the
//! next. Calls of one member that look at the same time find different jobs. Those of other members may find the same: whoever
//! comes too late looks further behind next time, until it comes in time again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_state_machine::State;
use bytes::Bytes;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::head_cache::Front;
use super::{MOST, Queue, all, is_id, ticket};
use crate::coordination::Coordinator;
use crate::coordination::wait_queue::{self, if_created, op};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Among how many times as many jobs as it wants a call chooses at most.
const SPREAD_MAX: usize = 64;

/// Queues whose first free jobs are kept in mind.
const FRONTS_MAX: usize = 1000;

/// What calls of this member know of the jobs that they are taking.
#[derive(Debug, Default)]
pub struct Taking {
    /// By the names of the queues.
    fronts: Mutex<BTreeMap<String, Front>>,
    /// Among how many times as many jobs calls choose, less one.
    spread: AtomicUsize,
    /// Held by the call that makes delayed jobs free.
    freeing: tokio::sync::Mutex<()>,
}

/// A job that nobody had when it was found.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub id: String,
    /// Under `job/` or `item/`.
    pub key: Bytes,
    pub create_revision: i64,
    pub is_plain: bool,
    /// Of the claim, 0 where there is none.
    pub claimed_at: i64,
}

/// In the order in which they are to be taken.
impl Ord for Found {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.order().cmp(&other.order())
    }
}

impl PartialOrd for Found {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Found {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}

impl Eq for Found {}

/// Some that no other call of this member takes until this is dropped.
#[derive(Debug)]
pub(super) struct Chosen {
    pub found: Vec<Found>,
    queue: Queue,
    taking: Arc<Taking>,
}

impl Drop for Chosen {
    fn drop(&mut self) {
        let mut front = self.taking.front(&self.queue);
        front.put_back(std::mem::take(&mut self.found));
    }
}

impl Taking {
    fn front(&self, queue: &Queue) -> MappedMutexGuard<'_, Front> {
        let mut fronts = self.fronts.lock();
        if fronts.len() >= FRONTS_MAX {
            fronts.retain(|name, front| front.is_in_use() || *name == queue.0);
        }
        MutexGuard::map(fronts, |fronts| fronts.entry(queue.0.clone()).or_default())
    }

    /// So many of those that were chosen could be taken.
    pub(super) fn took(&self, count: usize) {
        let now = self.spread.load(Ordering::Relaxed);
        let next = match count {
            0 => (2 * now + 1).min(SPREAD_MAX - 1),
            _ => now - now.div_ceil(8),
        };
        self.spread.store(next, Ordering::Relaxed);
    }
}

impl Queue {
    /// The first free jobs, or as many a bit further behind.
    pub(super) fn choose(&self, coordinator: &Coordinator, most: usize) -> Chosen {
        let taking = &coordinator.taking;
        let spread = 1 + taking.spread.load(Ordering::Relaxed);
        let mut front = taking.front(self);
        let mut before = front.take(self, &coordinator.core, most * spread);
        let parts = before.len().div_ceil(most).clamp(1, spread);
        let drawn = match parts {
            1 => 0,
            _ => coordinator.rpc.lease_ids.draw().unsigned_abs() % parts as u64,
        };
        let mut found = before.split_off(most * usize::try_from(drawn).unwrap_or(0));
        let behind = found.split_off(most.min(found.len()));
        front.put_back(before);
        front.put_back(behind);
        Chosen {
            found,
            queue: self.clone(),
            taking: Arc::clone(taking),
        }
    }

    /// The first job that is neither taken nor being taken by a call of this member.
    fn first_free(&self, coordinator: &Coordinator) -> Option<Found> {
        let mut front = coordinator.taking.front(self);
        let first = front.take(self, &coordinator.core, 1);
        front.put_back(first.clone());
        first.into_iter().next()
    }

    /// Whether a job is free, or one of the delayed jobs is due.
    pub(crate) async fn has_free(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<bool, RpcError> {
        Ok(self.next(coordinator, caller).await? != (None, None))
    }

    /// The first free job, and when the first of the delayed jobs was due, if that is past.
    pub(super) async fn next(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(Option<Found>, Option<u64>), RpcError> {
        let first = self.first_free(coordinator);
        let due = self.due(coordinator, caller).await?;
        Ok((first, due.filter(|due| *due <= ticket::now())))
    }

    /// The first jobs that are neither taken nor being taken, and the last of them if there may be more behind it.
    ///
    /// There are as many more than `most` as it had to pass: so often one need not look again.
    pub(super) fn free(
        &self,
        state: &State,
        taking: &BTreeSet<Bytes>,
        most: usize,
    ) -> (BTreeSet<Found>, Option<Found>) {
        let kinds = [("job", self.range("job")), ("item", self.range("item"))];
        let [mut plain, mut tickets] = kinds.each_ref().map(|(what, range)| {
            let found = |key| self.found(state, what, key);
            state.by_directory(range).filter_map(found).peekable()
        });
        let (mut free, mut passed) = (BTreeSet::new(), 0);
        while free.len() < most + passed {
            let is_plain = match (plain.peek(), tickets.peek()) {
                (Some(job), Some(ticket)) => job < ticket,
                (job, _) => job.is_some(),
            };
            let next = if is_plain { &mut plain } else { &mut tickets };
            let Some(found) = next.next() else {
                return (free, None);
            };
            match found.claimed_at == 0 && !taking.contains(&found.key) {
                true => drop(free.insert(found)),
                false => passed += 1,
            }
        }
        let last = free.last().cloned();
        (free, last)
    }

    /// The job whose key this is, in the directory `what`.
    pub(super) fn found(&self, state: &State, what: &str, key: &[u8]) -> Option<Found> {
        let id = self.id(what, key)?;
        Some(Found {
            id: id.to_owned(),
            key: Bytes::copy_from_slice(key),
            create_revision: state.create_revision(key)?,
            is_plain: what == "job",
            claimed_at: state
                .create_revision(&self.key("claim", id))
                .unwrap_or_default(),
        })
    }

    /// The job with this id, unless it rests or is dead.
    pub(super) fn found_by_id(&self, state: &State, id: &str) -> Option<Found> {
        let found = |what| self.found(state, what, &self.key(what, id));
        found("job").or_else(|| found("item"))
    }

    /// When the first of the delayed jobs is due, in milliseconds since 1970.
    pub(super) async fn due(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<Option<u64>, RpcError> {
        let delayed = self.range("later");
        let core = &coordinator.core;
        if core.state().read().by_directory(&delayed).next().is_none() {
            return Ok(None);
        }
        let first = RangeRequest {
            limit: 1,
            keys_only: true,
            ..all(&delayed)
        };
        let (range, _) = scan::range(core, caller, &first).await?;
        let first = range.kvs.first();
        Ok(first.and_then(|first| Some(self.delayed(&first.key)?.0)))
    }

    /// The time of a delayed job, and its id.
    fn delayed(&self, key: &[u8]) -> Option<(u64, String)> {
        let directory = self.directory("later");
        let tail = key.strip_prefix(directory.as_bytes())?.strip_prefix(b"/")?;
        let (time, id) = std::str::from_utf8(tail).ok()?.split_once('-')?;
        let id = id.replacen('-', "/", 1);
        Some((time.parse().ok()?, Some(id).filter(|id| is_id(id))?))
    }

    /// Makes jobs free whose time has come.
    pub(super) async fn free_due(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(), RpcError> {
        let is_due = |due: Option<u64>| due.is_some_and(|due| due <= ticket::now());
        if !is_due(self.due(coordinator, caller).await?) {
            return Ok(());
        }
        let _one = coordinator.taking.freeing.lock().await;
        while is_due(self.due(coordinator, caller).await?) {
            let first = RangeRequest {
                limit: i64::try_from(MOST).unwrap_or(i64::MAX),
                ..all(&self.range("later"))
            };
            let (range, _) = scan::range(&coordinator.core, caller, &first).await?;
            let now = ticket::now();
            let free = range.kvs.into_iter().filter_map(|ticket| {
                let (_, id) = self.delayed(&ticket.key).filter(|(due, _)| *due <= now)?;
                let item = Request::RequestPut(PutRequest {
                    key: self.key("item", &id),
                    value: ticket.value,
                    ..PutRequest::default()
                });
                Some(op(Request::RequestTxn(TxnRequest {
                    compare: vec![if_created(&ticket.key, ticket.create_revision)],
                    success: vec![wait_queue::delete(&ticket.key), op(item)],
                    failure: Vec::new(),
                })))
            });
            let txn = TxnRequest {
                success: free.collect(),
                ..TxnRequest::default()
            };
            coordinator.core.propose(caller, txn).await?;
        }
        Ok(())
    }
}

impl Found {
    fn order(&self) -> (&str, i64, &str) {
        let priority = self.id.split('/').next().unwrap_or_default();
        (priority, self.create_revision, &self.id)
    }
}
