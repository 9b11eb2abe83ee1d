//! Ending a claim with a transaction.

use std::borrow::Borrow;

use baton_client::simulation::chance;
use baton_client::{Get, Txn};
use baton_recipes_core::job_queue::{Disposition, Finish, HeldJob, finish};
use baton_recipes_core::txn::response::pairs;

use crate::Error;
use crate::dedup::TxnOutcome;
use crate::queue::ack::{Ack, Acked};
use crate::queue::claim::{Claim, Retry};
use crate::queue::handle::{Inner, SessionQueue};
use crate::queue::{Failed, Job, JobId};
use crate::response::revision;
use crate::wall_clock::{after_ms, now_ms};

impl Claim {
    pub(in crate::queue) async fn fail_portable(
        &self,
        held: &HeldJob,
        reason: &str,
        retry: Retry,
    ) -> Result<Failed, Error> {
        let delay = match retry {
            Retry::After(delay) => Some(delay),
            Retry::ByPolicy if !held.is_last_attempt(self.policy.attempts) => {
                Some(self.policy.retry_delay(held.attempt, chance()))
            }
            Retry::ByPolicy | Retry::Never => None,
        };
        let (disposition, failed) = match delay.map(after_ms) {
            Some(due) => (held.retry(reason, due), Failed::again_at(due)),
            None => (held.dead_letter(reason, now_ms()), Failed::Dead),
        };
        let is_done = self.queue.inner.finish_one(held, disposition).await?;
        is_done.then_some(failed).ok_or_else(|| self.stale())
    }
}

impl SessionQueue {
    pub(in crate::queue) async fn ack_portable<J: Borrow<Job>>(
        &self,
        batch: &[Ack<J>],
        claim: usize,
    ) -> Result<Acked, Error> {
        let (mut acked, mut acks) = (Acked::default(), Vec::with_capacity(batch.len()));
        for (job, results) in batch {
            let job: &Job = job.borrow();
            let held = job.claim.portable.clone().ok_or_else(|| {
                let id = job.id();
                Error::Invalid(format!(
                    "job {id} was claimed from another cluster or namespace"
                ))
            })?;
            acks.push(Finish::new(held, Disposition::Ack, results.clone()));
        }
        while !acks.is_empty() {
            match self.inner.finish(&mut acks).await? {
                Finished::At(revision) => {
                    acked.revision = revision;
                    break;
                }
                Finished::Lost(indexes) => {
                    let id = |index: &usize| JobId::parse(&acks[*index].job.id);
                    acked.lost.extend(indexes.iter().filter_map(id));
                    for index in indexes.into_iter().rev() {
                        acks.remove(index);
                    }
                }
            }
        }
        if claim > 0 {
            // An error must not hide the acknowledgement. The worker's next `pop` reports it.
            acked.next = self.try_pop_many(claim).await.unwrap_or_default();
        }
        Ok(acked)
    }
}

/// The result of finishing a batch of jobs.
enum Finished {
    /// All jobs were finished at this revision.
    At(i64),
    /// Nothing was written, because the claims at these indexes are gone.
    Lost(Vec<usize>),
}

impl Inner {
    /// Finishes one job without results. Returns false if its claim is gone.
    pub(super) async fn finish_one(&self, job: &HeldJob, how: Disposition) -> Result<bool, Error> {
        let mut jobs = [Finish::new(job.clone(), how, Vec::new())];
        Ok(matches!(self.finish(&mut jobs).await?, Finished::At(_)))
    }

    /// Finishes all of these jobs or none.
    async fn finish(&self, jobs: &mut [Finish]) -> Result<Finished, Error> {
        loop {
            self.read_successors(jobs).await?;
            let request = finish(&self.keys, jobs);
            let response = match self
                .portable
                .lanes
                .run(self.session(), Txn { request }, true)
                .await?
            {
                TxnOutcome::Done(at) => return Ok(Finished::At(at)),
                TxnOutcome::NotDone(response) => response,
            };
            let is_lost = |index: &usize| jobs[*index].is_lost(&response, *index);
            let lost: Vec<usize> = (0..jobs.len()).filter(is_lost).collect();
            if !lost.is_empty() {
                return Ok(Finished::Lost(lost));
            }
        }
    }

    async fn read_successors(&self, jobs: &mut [Finish]) -> Result<(), Error> {
        let (mut txn, mut grouped) = (Txn::new(), Vec::new());
        for job in jobs {
            if let Some(request) = job.successor_request(&self.keys) {
                txn = txn.then(Get { request });
                grouped.push(job);
            }
        }
        if grouped.is_empty() {
            return Ok(());
        }
        let response = self
            .session()
            .retry_txn("find next job in group", &txn)
            .await?;
        let revision = revision(response.header.as_ref());
        for (index, job) in grouped.into_iter().enumerate() {
            let group = job.group().unwrap_or_default().to_owned();
            let next = job.set_successor(&self.keys, pairs(&response, index), revision);
            // A key that does not round-trip would never be deleted, and its job would succeed itself forever.
            if let Some((id, member)) = next
                && (JobId::parse(id).is_none() || self.keys.member(&group, id) != member.key)
            {
                return Err(self.foreign_key(&member.key));
            }
        }
        Ok(())
    }
}
