//! Waiting for jobs after a poll has found none.

use std::future::pending;
use std::sync::Arc;

use batond_base::core_thread;
use futures_util::future::OptionFuture;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::record::Record;
use super::state::Poll;
use crate::common::ChangeListener;
use crate::common::dedup::{part, without_id};
use crate::common::duplicate_calls::CallAttempt;
use crate::job_queue::claim::ClaimedJob;
use crate::job_queue::idle::{IdleWorker, Turn};
use crate::locks::metrics::{Kind, Waiting};
use crate::locks::wait_queue::Waiter;
use crate::rpc::error::RpcError;

impl Poll<'_> {
    /// Proposes further steps after one that found no job.
    pub(super) async fn keep_trying(&mut self) -> Result<Vec<ClaimedJob>, RpcError> {
        let coordinator = self.coordinator;
        let mut attempt = None;
        if !self.wait.is_zero() {
            // The core thread has room for few calls, and idle workers would take it all.
            core_thread::leave().await;
            self.visibility.prepare(0).await?;
            let (lease, is_first) = (self.visibility.lease, !self.is_retry);
            attempt = CallAttempt::register(coordinator, &self.identified, lease, is_first).await?;
        }
        let mut jobs = Vec::new();
        while jobs.is_empty() && self.may_find_more {
            jobs = self.step(&[], Turn::Claim).await?;
        }
        if jobs.is_empty() && !self.wait.is_zero() {
            let waiting = Waiting::new(Kind::Queue);
            jobs = self.wait(attempt.as_ref()).await?;
            waiting.granted();
        }
        match attempt.as_ref().is_some_and(CallAttempt::is_superseded) {
            true => Err(RpcError::SupersededByRetry),
            false => Ok(jobs),
        }
    }

    /// Joins the wait queue and waits for jobs.
    async fn wait(
        &mut self,
        attempt: Option<&CallAttempt<'_>>,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let (coordinator, queue) = (self.coordinator, self.queue);
        let timeout = sleep(self.wait);
        if !self.visibility.renew().await? {
            self.visibility.prepare(0).await?;
        }
        // A separate task, because this call is paused while a long entry is applied. Dropping the set aborts it.
        let mut renewing = JoinSet::new();
        if let Some(session) = self.visibility.session.clone() {
            let coordinator = coordinator.clone();
            renewing.spawn(async move { session.keep(&coordinator, || {}).await });
        }
        let waiter = match self.resumed.take() {
            Some(waiter) if self.visibility.lease == self.session => waiter,
            _ => match self.enter().await {
                Err(RpcError::LeaseNotFound) => return self.lease_ended(),
                waiter => Arc::new(waiter?),
            },
        };
        let idle = IdleWorker::new(coordinator, queue, Arc::clone(&waiter));
        self.identified = coordinator.established(&self.identified)?;
        let caller = without_id(&self.identified);
        self.visibility.caller = caller.clone();
        let denied = coordinator.until_denied(|state| queue.may_work(state, &caller));
        let superseded = OptionFuture::from(attempt.map(CallAttempt::superseded));
        tokio::pin!(timeout, denied, superseded);
        loop {
            let mut claim = self.own_claim();
            if self.identified.call.is_some() {
                claim.caller = Some(part(&self.identified, self.number).into_owned());
            }
            let turn = async {
                // Another attempt may have committed the part while this one was joining the wait queue.
                match self.recall(self.number)? {
                    Some(_) => Ok(Some(Turn::Claim)),
                    None => idle.turn(claim).await,
                }
            };
            let turn = tokio::select! {
                biased;
                error = &mut denied => return Err(error),
                Some(()) = &mut superseded => return Err(RpcError::SupersededByRetry),
                taken = self.until_first_part_is_taken(&waiter) => return taken.and(Err(RpcError::SupersededByRetry)),
                turn = turn => turn?,
                () = &mut timeout => None,
                Some(_) = renewing.join_next() => return self.lease_ended(),
            };
            let Some(turn) = turn else { break };
            let was_first = self.number == 0;
            let jobs = self.step(&[], turn).await?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
            // The step has replayed the first part of a retry.
            if was_first && self.is_retry {
                return Err(RpcError::SupersededByRetry);
            }
            if timeout.is_elapsed() {
                break;
            }
        }
        drop(idle);
        self.policy = None;
        // Another attempt may have claimed with this call's key.
        if self.recall(self.number)?.is_some() {
            return self.step(&[], Turn::Claim).await;
        }
        let exists = coordinator
            .core()
            .stale_state()
            .lease(self.visibility.lease)
            .is_some();
        if !exists || !self.visibility.renew().await? {
            return self.lease_ended();
        }
        if timeout.is_elapsed() && self.may_park()? {
            queue.park(coordinator, waiter, self.claim.label.clone());
        }
        Ok(Vec::new())
    }

    /// Returns once a retry has committed, without claiming, the first part that this attempt has skipped. That retry goes on to
    /// rewrite the waiter's key.
    async fn until_first_part_is_taken(&self, waiter: &Waiter) -> Result<(), RpcError> {
        if self.number > 0 || self.identified.call.is_none() {
            return pending().await;
        }
        let changes = ChangeListener::of_keys(self.coordinator.core(), [waiter.key().clone()]);
        loop {
            match self.recall(0)? {
                Some(Record::Step { result, .. }) if result.deliveries.is_empty() => return Ok(()),
                _ => changes.next().await,
            }
        }
    }

    /// Ends a wait whose lease is gone. The next call gets a new lease, unless the client manages it.
    fn lease_ended(&mut self) -> Result<Vec<ClaimedJob>, RpcError> {
        if self.visibility.client_renews {
            return Err(RpcError::LeaseNotFound);
        }
        self.visibility.set(0);
        Ok(Vec::new())
    }
}
