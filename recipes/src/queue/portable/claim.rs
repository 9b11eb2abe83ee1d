//! Claiming jobs and waiting for them.
//!
//! While available jobs outnumber idle workers, a worker claims one directly. Otherwise it joins a wait queue, as for a lock.
//! Only the head of that queue scans and watches, and it leaves once it has a job, so a push wakes one worker, not the herd.
//! The other waiters poll slowly in case the head is unresponsive.

use baton_client::simulation::chance;
use baton_client::{Get, Txn, pb, v1};
use baton_recipes_core::job_queue::policy::{
    BATCH_MAX, UNLIMITED_ATTEMPTS, sleep_until_due, standby_interval,
};
use baton_recipes_core::job_queue::{Candidate, Claimant, Claimed, Dir, Disposition, Keys};
use baton_recipes_core::txn::response::{nested, pairs};
use baton_recipes_core::txn::{if_created, if_modified, over};
use bytes::Bytes;

use super::scan::{Limits, Scan};
use crate::dedup::TxnOutcome;
use crate::hold::Kind;
use crate::queue::Job;
use crate::queue::claim::Claim;
use crate::queue::handle::SessionQueue;
use crate::retry::{Backoff, is_transient_watch, watch_failure};
use crate::wall_clock::now_ms;
use crate::{Acquire, Error, LossReason, MutexGuard, Name};

/// A request for one job names this many, and falls back to the next whenever one is gone.
const ALTERNATIVES: usize = 3;

/// The result of trying to claim jobs without waiting.
enum TryClaim {
    Jobs(Vec<Job>),
    Empty(Box<Scan>),
}

impl SessionQueue {
    pub(in crate::queue) async fn pop_portable(&self, limit: usize) -> Result<Vec<Job>, Error> {
        if let TryClaim::Jobs(jobs) = self.try_claim(limit, true).await? {
            return Ok(jobs);
        }
        let wait_queue = Name::from(self.inner.keys.line());
        loop {
            let turn: Acquire<MutexGuard> =
                Acquire::new(&self.inner.session.pinned(), &wait_queue, Kind::Queue);
            let turn = tokio::select! {
                biased;
                turn = turn.into_future() => turn?,
                jobs = self.stand_by(limit) => return jobs,
            };
            let removed = turn.lost();
            tokio::select! {
                biased;
                jobs = self.wait_as_head(limit) => return jobs,
                reason = removed => {
                    if !matches!(reason, LossReason::Removed | LossReason::Suspended) {
                        return Err(Error::lost(reason));
                    }
                    tracing::info!(queue = self.name(), "rejoining the wait queue at the back: {reason}");
                }
            }
        }
    }

    pub(in crate::queue) async fn try_pop_portable(&self, limit: usize) -> Result<Vec<Job>, Error> {
        match self.try_claim(limit, false).await? {
            TryClaim::Jobs(jobs) => Ok(jobs),
            TryClaim::Empty(_) => Ok(Vec::new()),
        }
    }

    /// Claims up to `limit` jobs. With `yield_to_waiters`, claims only if available jobs outnumber idle workers.
    async fn try_claim(&self, limit: usize, yield_to_waiters: bool) -> Result<TryClaim, Error> {
        let inner = &self.inner;
        let mut has_promoted = false;
        loop {
            let mut scan = inner.scan(limit * inner.portable.spread.get()).await?;
            if scan.limits.slots() == 0 {
                scan.due = None;
                return Ok(TryClaim::Empty(Box::new(scan)));
            }
            // One promoting task per process, and one batch per call, is enough unless there is nothing else to do.
            let promoting = inner.portable.promoting.try_lock();
            if scan.is_due() && ((promoting.is_ok() && !has_promoted) || scan.available.is_empty())
            {
                inner.promote_due().await?;
                has_promoted = true;
                continue;
            }
            drop(promoting);
            let spoken_for = if yield_to_waiters { scan.waiting } else { 0 };
            if scan.available.len().min(scan.limits.slots()) <= spoken_for {
                return Ok(TryClaim::Empty(Box::new(scan)));
            }
            let limit = limit.min(scan.limits.slots());
            let chosen = choose(
                std::mem::take(&mut scan.available),
                limit,
                inner.portable.spread.get(),
            );
            let queue = self.clone();
            // The task outlives a cancelled call, and releases the jobs by dropping them.
            let jobs = self
                .detach(async move { queue.claim(chosen, limit == 1, &scan).await })
                .await?;
            // Each lost race leaves fewer available jobs, so the loop ends.
            if !jobs.is_empty() {
                return Ok(TryClaim::Jobs(jobs));
            }
        }
    }

    async fn wait_as_head(&self, limit: usize) -> Result<Vec<Job>, Error> {
        let mut backoff = Backoff::new();
        loop {
            let scan = match self.try_claim(limit, false).await? {
                TryClaim::Jobs(jobs) => return Ok(jobs),
                TryClaim::Empty(scan) => *scan,
            };
            let until_due = scan.due.map(|due| sleep_until_due(due, now_ms()));
            let woken = tokio::select! {
                changed = self.inner.wait_for_change(&scan) => changed,
                () = tokio::time::sleep(until_due.unwrap_or_default()), if until_due.is_some() => Ok(()),
            };
            match woken {
                Ok(()) => backoff = Backoff::new(),
                Err(error) if is_transient_watch(&error) => {
                    tracing::debug!(queue = self.name(), "scanning the queue again: {error}");
                    backoff.pause().await;
                }
                Err(error) => return Err(watch_failure(error).into()),
            }
        }
    }

    /// Claims jobs that the head of the wait queue leaves unclaimed.
    async fn stand_by(&self, limit: usize) -> Result<Vec<Job>, Error> {
        let mut interval = standby_interval(0);
        let mut previous = (None, None);
        loop {
            let jitter = u32::try_from(chance() % 512).unwrap_or(0);
            tokio::time::sleep(interval + interval * jitter / 1024).await;
            let scan = self.inner.scan(1).await?;
            interval = standby_interval(scan.waiting);
            let due = scan.due.filter(|_| scan.is_due());
            let head = (scan.available.into_iter().next(), due);
            if head != (None, None)
                && head == previous
                && let TryClaim::Jobs(jobs) = self.try_claim(limit, false).await?
            {
                return Ok(jobs);
            }
            previous = head;
        }
    }

    /// Claims the candidates that are still available, or only the first of those. A job that earlier workers have abandoned may
    /// move to retry backoff or the dead-letter queue instead.
    async fn claim(
        &self,
        candidates: Vec<Candidate>,
        only_one: bool,
        scan: &Scan,
    ) -> Result<Vec<Job>, Error> {
        let inner = &self.inner;
        let ids = candidates.iter().map(|job| inner.job_id(&job.key));
        let ids = ids.collect::<Result<Vec<_>, Error>>()?;
        let conditions = conditions(&inner.keys, &scan.limits, scan.revision);
        let Some((revision, claims)) = self.send_claims(&candidates, only_one, conditions).await?
        else {
            return Ok(Vec::new());
        };
        inner.portable.spread.record(match only_one {
            true => usize::from(claims.first().is_some_and(Option::is_some)),
            false => claims.iter().flatten().count(),
        });
        let policy = self.effective(scan.limits.policy);
        let (mut jobs, mut overdue) = (Vec::new(), Vec::new());
        for (id, claimed) in ids.into_iter().zip(claims) {
            let Some(claimed) = claimed else { continue };
            let disposition = claimed.overdue(&policy, now_ms(), chance());
            let (held, metadata) = (claimed.job.clone(), claimed.job.metadata);
            let max_attempts = metadata.options.max_attempts().or(policy.attempts);
            let job = v1::Job {
                fencing_token: revision,
                attempt: held.attempt,
                max_attempts: max_attempts
                    .filter(|max| *max != UNLIMITED_ATTEMPTS)
                    .unwrap_or(0),
                // No server enforces the limit.
                time_limit_ms: 0,
                ..metadata.into_proto(id.to_string(), claimed.payload)
            };
            // An overdue job is a `Job` too, so that an error releases it.
            let job = Job::new(Claim::from_proto(
                self.clone(),
                job,
                policy,
                Some(held.clone()),
            )?);
            match disposition {
                Some(disposition) => overdue.push((job, held, disposition)),
                None => jobs.push(job),
            }
        }
        for (job, held, disposition) in overdue {
            let dead = match &disposition {
                Disposition::Dead(dead) => Some((dead.failures, dead.error.clone())),
                _ => None,
            };
            if inner.finish_one(&held, disposition).await?
                && let Some((attempts, Some(reason))) = dead
            {
                tracing::warn!(queue = self.name(), job = %job.id(), "job dead-lettered after {attempts} attempts: {reason}");
            }
            job.settle();
        }
        Ok(jobs)
    }

    /// Runs the claim transaction. Returns its revision and the result for each candidate, or `None` if a condition failed.
    async fn send_claims(
        &self,
        candidates: &[Candidate],
        only_one: bool,
        conditions: Vec<pb::Compare>,
    ) -> Result<Option<(i64, Vec<Option<Claimed>>)>, Error> {
        let inner = &self.inner;
        let claimant = Claimant {
            lease: inner.session.id().lease(),
            label: &Bytes::copy_from_slice(inner.session.label().as_bytes()),
        };
        let claims = candidates.iter().map(|job| Txn {
            request: job.claim(&inner.keys, claimant),
        });
        let mut txn = match only_one {
            // Each alternative is nested in the failure branch of its predecessor.
            true => {
                let first = claims.rev().reduce(|next, claim| claim.or_else(next));
                first.into_iter().fold(Txn::new(), Txn::then)
            }
            false => claims.fold(Txn::new(), Txn::then),
        };
        txn.request.compare = conditions;
        let (outcome, response) = inner
            .portable
            .lanes
            .run_with_response(inner.session(), txn, true)
            .await?;
        let TxnOutcome::Done(revision) = outcome else {
            return Ok(None);
        };
        let Some(response) = response else {
            return Ok(Some((
                revision,
                self.recover_claims(candidates, revision).await?,
            )));
        };
        let mut parent = Some(&response);
        let claims = candidates.iter().enumerate().map(|(index, job)| {
            let claim = match only_one {
                true => nested(parent?, 0),
                false => nested(&response, index),
            };
            parent = claim.filter(|claim| !claim.succeeded);
            job.claimed(claim?, revision)
        });
        Ok(Some((revision, claims.collect())))
    }

    /// Reads the results of a claim transaction that committed at `revision` but whose response was lost.
    async fn recover_claims(
        &self,
        candidates: &[Candidate],
        revision: i64,
    ) -> Result<Vec<Option<Claimed>>, Error> {
        const READS: usize = 4;
        let inner = &self.inner;
        let mut claims = Vec::with_capacity(candidates.len());
        for batch in candidates.chunks(BATCH_MAX / 2) {
            let txn = batch.iter().fold(Txn::new(), |txn, job| {
                let get = |dir| Get::key(inner.keys.path(dir, &job.id));
                txn.then(get(Dir::Claim).keys_only())
                    .then(get(Dir::Attempt))
                    .then(Get::key(&job.key))
                    .then(get(Dir::Body))
            });
            // Giving up would leave jobs claimed by a worker that does not know about them.
            let request = || inner.session.client().txn(txn.clone());
            let response = inner.session().until_settled(request).await?;
            claims.extend(batch.iter().enumerate().map(|(index, job)| {
                let [claim, attempt, entry, body] =
                    std::array::from_fn(|read| pairs(&response, index * READS + read).first());
                claim.filter(|claim| claim.create_revision == revision)?;
                Some(job.claimed_from_keys(revision, entry?, body, attempt))
            }));
        }
        Ok(claims)
    }
}

/// Returns the conditions under which `limits`, as read at `revision`, still allow a claim.
fn conditions(keys: &Keys, limits: &Limits, revision: i64) -> Vec<pb::Compare> {
    let mut conditions = vec![
        if_created(&keys.paused(), 0),
        if_modified(&keys.policy(), limits.policy_revision),
    ];
    if limits.policy.concurrency.is_some() {
        // A condition cannot count keys. Without a new claim, however, the count can only have fallen.
        let claims = keys.all(Dir::Claim);
        conditions.push(pb::Compare {
            result: pb::compare::CompareResult::Less.into(),
            ..over(if_created(&claims.key, revision + 1), claims.range_end)
        });
    }
    conditions
}

/// Picks a random one of the first `spread` batches of `limit` jobs. A single job comes with random alternatives.
fn choose<T>(mut available: Vec<T>, limit: usize, spread: usize) -> Vec<T> {
    let random = |below: usize| usize::try_from(chance() % below as u64).unwrap_or(0);
    let batches = spread.min(available.len().div_ceil(limit)).max(1);
    let batch = random(batches);
    if limit == 1 {
        available.truncate(batches.max(ALTERNATIVES));
        let mut chosen = vec![available.remove(batch)];
        while chosen.len() < ALTERNATIVES && !available.is_empty() {
            chosen.push(available.remove(random(available.len())));
        }
        return chosen;
    }
    available.drain(..batch * limit);
    available.truncate(limit);
    available
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_uncontended_worker_chooses_the_first_jobs() {
        assert_eq!(choose((0..9).collect(), 2, 1), [0, 1]);
        assert_eq!(choose(vec![0], 60, 1), [0]);
    }

    #[test]
    fn a_single_job_comes_with_alternatives() {
        let chosen = choose((0..9).collect(), 1, 1);
        assert_eq!((chosen[0], chosen.len()), (0, ALTERNATIVES));
        assert_eq!(choose(vec![0], 1, 1), [0]);
    }

    #[test]
    fn a_contended_worker_still_chooses_a_batch() {
        for spread in 1..=64 {
            assert!((1..=2).contains(&choose(vec![0; 7], 2, spread).len()));
        }
    }
}
