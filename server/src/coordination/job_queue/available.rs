//! Finding available jobs, promoting delayed ones, and waiting for either.

use std::future::pending;
use std::sync::Arc;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_recipes_core::job_queue::policy::{BATCH_MAX, sleep_until_due};
use baton_recipes_core::job_queue::{Candidate, Dir, promote};
use baton_recipes_core::txn;
use baton_state_machine::KeyRange;
use tokio::time::sleep;

use super::head_cache::JobQueues;
use super::queue::{Queue, now, random};
use crate::coordination::Coordinator;
use crate::coordination::wait_queue::ChangeListener;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Jobs that no other call on this member tries to claim until this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    pub jobs: Vec<Candidate>,
    queue: Queue,
    shared: Arc<JobQueues>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let jobs = std::mem::take(&mut self.jobs);
        self.shared.head(&self.queue).unreserve(jobs);
    }
}

/// The first available job, and the due time of the first delayed job if that has passed.
pub(super) type Head = (Option<Candidate>, Option<u64>);

/// Wakes the head of the wait queue when a job may have become available.
pub(crate) struct JobListener<'a> {
    queue: &'a Queue,
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    changes: ChangeListener,
}

impl JobListener<'_> {
    /// Returns when the queue has changed since the previous call, or a delayed job is due.
    pub(crate) async fn next(&self) -> Result<(), RpcError> {
        let due = self.queue.next_due(self.coordinator, self.caller).await?;
        let due = async {
            match due {
                Some(due) => sleep(sleep_until_due(due, now())).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.changes.next() => {}
            () = due => {}
        }
        Ok(())
    }
}

impl Queue {
    pub(crate) fn listen<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        caller: &'a Caller,
    ) -> JobListener<'a> {
        let (start, end) = self.keys.wake_range();
        JobListener {
            queue: self,
            coordinator,
            caller,
            changes: ChangeListener::of_range(coordinator.core(), &KeyRange::new(start, end)),
        }
    }

    /// Reserves the first `limit` available jobs or, under contention, a random batch further back.
    pub(super) fn reserve(&self, coordinator: &Coordinator, limit: usize) -> Reservation {
        let shared = &coordinator.job_queues;
        let spread = shared.spread.get();
        let mut head = shared.head(self);
        let mut before = head.reserve(self, coordinator.core(), limit * spread);
        let batch = match before.len().div_ceil(limit).clamp(1, spread) {
            1 => 0,
            batches => random(coordinator) % batches as u64,
        };
        let mut jobs = before.split_off(limit * usize::try_from(batch).unwrap_or(0));
        let after = jobs.split_off(limit.min(jobs.len()));
        head.unreserve(before);
        head.unreserve(after);
        Reservation {
            jobs,
            queue: self.clone(),
            shared: Arc::clone(shared),
        }
    }

    /// Whether a job is available or due.
    pub(super) async fn has_work(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<bool, RpcError> {
        Ok(self.peek(coordinator, caller).await? != (None, None))
    }

    /// Returns the head of the queue, ignoring reserved jobs.
    pub(super) async fn peek(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<Head, RpcError> {
        let first = {
            let mut head = coordinator.job_queues.head(self);
            let mut first = head.reserve(self, coordinator.core(), 1);
            head.unreserve(first.clone());
            first.pop()
        };
        let due = self.next_due(coordinator, caller).await?;
        Ok((first, due.filter(|due| *due <= now())))
    }

    /// Returns the due time of the first delayed job.
    async fn next_due(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<Option<u64>, RpcError> {
        let (core, delayed) = (coordinator.core(), self.range(Dir::Later));
        if core.state().read().by_directory(&delayed).next().is_none() {
            return Ok(None);
        }
        let first = RangeRequest {
            keys_only: true,
            ..self.keys.first(Dir::Later, 1)
        };
        let (range, _) = scan::range(core, caller, &first).await?;
        let first = range.kvs.first();
        Ok(first.and_then(|first| Some(self.keys.parse_later(&first.key)?.0)))
    }

    /// Makes all due jobs available.
    pub(super) async fn promote_due(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(), RpcError> {
        let is_due = |due: Option<u64>| due.is_some_and(|due| due <= now());
        if !is_due(self.next_due(coordinator, caller).await?) {
            return Ok(());
        }
        let _promoting = coordinator.job_queues.promoting.lock().await;
        while is_due(self.next_due(coordinator, caller).await?) {
            let first = self.keys.first(Dir::Later, BATCH_MAX);
            let (range, _) = scan::range(coordinator.core(), caller, &first).await?;
            let now = now();
            let ops = range.kvs.iter().filter_map(|entry| {
                let (due, id) = self.keys.parse_later(&entry.key)?;
                (due <= now).then(|| promote(&self.keys, &id, entry))
            });
            let txn = txn::when(Vec::new(), ops.collect());
            coordinator.core().propose(caller, txn).await?;
        }
        Ok(())
    }
}
