//! Executes the transactions that end a claim.

use baton_client::{Get, Txn};
use baton_recipes_core::job_queue::{Disposition, Finish, HeldJob, Shape, finish};
use baton_recipes_core::txn::response::pairs;

use super::handle::Inner;
use super::id::JobId;
use crate::Error;
use crate::dedup::TxnOutcome;
use crate::response::revision;

/// The result of finishing a batch of jobs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finished {
    /// All jobs were finished at this revision.
    At(i64),
    /// Nothing was written, because the claims at these indexes are gone.
    Lost(Vec<usize>),
}

impl Inner {
    /// Finishes one job without results.
    pub(super) async fn finish_one(
        &self,
        job: HeldJob,
        disposition: Disposition,
    ) -> Result<Finished, Error> {
        self.finish(&mut [Finish::new(job, disposition, Vec::new())])
            .await
    }

    /// Finishes all of these jobs or none.
    pub(super) async fn finish(&self, jobs: &mut [Finish]) -> Result<Finished, Error> {
        loop {
            self.read_successors(jobs).await?;
            let request = finish(&self.keys, jobs, Shape::Library);
            let response = match self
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

    /// Releases a claim, retrying for as long as the session lives. If the release is not confirmed within the session's margin,
    /// renewals pause until it is, so that the claim expires with the session.
    pub(super) async fn release(&self, job: &HeldJob) -> Result<(), Error> {
        let request = job.release(&self.keys);
        let txn = Txn { request };
        let release = || self.session.client().txn(txn.clone());
        self.session().until_settled(release).await?;
        Ok(())
    }
}
