//! Uniqueness for a period: the record of a completed job keeps its deduplication key in use.
//!
//! A member finds the record by the [tag](Tags::key) in its ID. No other key refers to it, so
//! deleting the record in any way frees the deduplication key.

use baton_proto::log::QueuePush;
use baton_proto::v1::{self as pb, OnDuplicate};
use prost::Message;

use super::sets::Named;
use super::{Planner, Rules, View};
use crate::job_queue::{Dir, Tags};

/// The acknowledgement that pushes follow-ups. Both fields are empty if its job is in another queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// The job's deduplication key. A follow-up may reuse it, or else a chain of jobs would end.
    pub key: Option<&'a str>,
    /// The keys and IDs of the jobs that the same step acknowledges, which have no record yet.
    pub acknowledged: &'a [(String, String)],
}

impl<R: Rules> Planner<'_, R> {
    /// Returns the ID of the completed job that stands in for `job`, whose key no live job has.
    pub(super) fn completed_duplicate(
        &self,
        view: &impl View,
        job: &QueuePush,
        mode: OnDuplicate,
        named: &Named,
    ) -> Option<String> {
        let applies = R::HAS_OUTCOMES && mode == OnDuplicate::Skip;
        let period = view.policy().unique_for_ms.filter(|_| applies)?;
        let origin = self.origin.unwrap_or_default();
        if origin.key == Some(&job.key) {
            return None;
        }
        let id = match origin.acknowledged.iter().find(|(key, _)| *key == job.key) {
            Some((_, id)) => id.clone(),
            None => {
                let id = view.last_completed(Tags::hash(&job.key))?;
                let record = view.value(&self.keys.key(Dir::Done, id))?;
                let record = pb::JobInfo::decode(record).ok()?;
                let is_recent = self.step.now < record.completed_ms.saturating_add(period);
                record.job.filter(|it| is_recent && it.key == job.key)?.id
            }
        };
        (!self.would_miss_parts(view, job, &id, named)).then_some(id)
    }
}
