//! The completion of an acknowledged job: its follow-ups, and the record that the policy retains.

use std::borrow::Cow;
use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{QueueFinish, QueueStep, QueueStepResult};
use baton_proto::v1::job_output::Content;
use baton_proto::v1::{self as pb, JobState};
use bytes::Bytes;
use prost::Message;

use super::claim::payload_key;
use super::push::{id_tags, priority, pushed};
use super::{Plan, Planner, Rules, View};
use crate::job_queue::policy::OUTPUT_BYTES_MAX;
use crate::job_queue::{Dir, HeldJob, Keys, Tags, id};
use crate::txn::{delete, put};

/// Maximum number of records per step that keep a large payload, so that applying the step stays short.
const LARGE_RECORDS_MAX: usize = 256;
const SMALL_PAYLOAD_BYTES: usize = 1 << 10;

/// Time after its retention at which a record is overdue. It covers the pause of the leader's sweep,
/// and the differences between the members' clocks.
const OVERDUE_MS: u64 = 2000;

/// An acknowledged job. Its follow-ups are pushed in later revisions of the same log entry, and then its record is written.
#[derive(Debug)]
pub struct Completion {
    /// Index of the acknowledgement in its step.
    pub index: usize,
    /// The job's deduplication key.
    pub key: Option<String>,
    tenant: Option<String>,
    part_of: Option<String>,
    record: Option<Box<pb::JobInfo>>,
}

impl Completion {
    /// Returns a follow-up step in which the jobs without a tenant have the acknowledged job's.
    pub fn with_tenant<'a>(&self, follow_up: &'a QueueStep) -> Cow<'a, QueueStep> {
        let mut step = Cow::Borrowed(follow_up);
        if let Some(tenant) = &self.tenant {
            let jobs = step
                .to_mut()
                .push
                .iter_mut()
                .filter(|job| job.tenant.is_empty());
            jobs.for_each(|job| job.tenant.clone_from(tenant));
        }
        step
    }

    /// Checks the acknowledgement's follow-up `step` to another queue, which `view` shows. The job
    /// that waits for a set does not wait for a part in another queue.
    ///
    /// # Errors
    /// A follow-up names the acknowledged job's set, and no job waits for that name in its queue.
    pub fn check_sets(
        &self,
        view: &impl View,
        step: &QueueStep,
        all: &[QueueStep],
    ) -> Result<(), String> {
        let Some(set) = self
            .part_of
            .as_ref()
            .filter(|set| step.push.iter().any(|it| it.part_of == **set))
        else {
            return Ok(());
        };
        let mut pushes = all
            .iter()
            .filter(|it| it.queue == step.queue)
            .flat_map(|it| &it.push);
        if view.is_awaited(Tags::hash(set)) || pushes.any(|it| it.after == *set) {
            return Ok(());
        }
        Err(format!(
            "a follow-up in queue {:?} has part_of {set:?}, but that set is in the job's own queue, \
             and a set cannot span queues: push the part to the job's queue",
            step.queue
        ))
    }

    /// Adds the jobs that one of the acknowledgement's follow-up steps has pushed to the record.
    pub fn add_follow_ups(&mut self, step: &QueueStep, result: &QueueStepResult) {
        let Some(record) = &mut self.record else {
            return;
        };
        let jobs = step.push.iter().map(|it| {
            (
                priority(it.priority),
                id_tags(it, result.has_key_tags, true),
            )
        });
        let jobs = pushed(jobs, result).into_iter();
        record.follow_ups.extend(jobs.map(|job| pb::JobReference {
            queue: step.queue.clone(),
            id: job.id,
        }));
    }

    /// Returns the operation that writes the record, if the job is retained.
    pub fn into_op(self, keys: &Keys) -> Option<RequestOp> {
        let record = self.record?;
        let key = keys.key(Dir::Done, &record.job.as_ref()?.id);
        Some(put(&key, record.encode_to_vec().into(), 0))
    }
}

/// Returns the operations that delete as many overdue records as `completions` add. Retention then
/// keeps up with any rate of completions, however little time the leader's sweep gets.
pub fn overdue_records(
    view: &impl View,
    keys: &Keys,
    completions: &[Completion],
    now: u64,
) -> Vec<RequestOp> {
    // The records are not read, so each may have a key.
    let retention = view.policy().retention_ms(true);
    let Some(cutoff) = retention.and_then(|it| now.checked_sub(it.saturating_add(OVERDUE_MS)))
    else {
        return Vec::new();
    };
    let mut added = BTreeMap::new();
    for record in completions.iter().filter_map(|it| it.record.as_ref()) {
        *added.entry(record.priority).or_insert(0) += 1;
    }
    let is_overdue = |key: &Bytes| {
        let record = view.value(key).and_then(|it| pb::JobInfo::decode(it).ok());
        record.is_some_and(|it| it.completed_ms <= cutoff)
    };
    let oldest = added.into_iter().map(|(priority, count)| {
        let directory = keys.path(Dir::Done, &id::prefix(priority));
        view.oldest(directory.trim_end_matches('/').as_bytes(), count)
    });
    // Only the newest of them is read, because a record may be on disk.
    let overdue = oldest.filter(|keys| keys.last().is_some_and(is_overdue));
    overdue.flatten().map(|key| delete(&key)).collect()
}

impl<R: Rules> Planner<'_, R> {
    /// Adds a completion to the plan if the job that the acknowledgement at `index` is for needs one.
    pub(super) fn complete(&self, view: &impl View, index: usize, job: &HeldJob, plan: &mut Plan) {
        let finish = &self.step.finish[index];
        let is_retained = view
            .policy()
            .retention_ms(R::HAS_OUTCOMES && job.metadata.key.is_some())
            .is_some();
        if !is_retained && finish.follow_ups.is_empty() {
            return;
        }
        let payload_max = match plan.completions.len() < LARGE_RECORDS_MAX {
            true => OUTPUT_BYTES_MAX,
            false => SMALL_PAYLOAD_BYTES,
        };
        let record = is_retained.then(|| Box::new(self.record(view, finish, job, payload_max)));
        let tenant = job.metadata.relations.tenant.clone();
        plan.completions.push(Completion {
            index,
            key: job.metadata.key.clone(),
            tenant,
            part_of: job.metadata.relations.part_of.clone(),
            record,
        });
    }

    fn record(
        &self,
        view: &impl View,
        finish: &QueueFinish,
        job: &HeldJob,
        payload_max: usize,
    ) -> pb::JobInfo {
        let key = payload_key(&self.keys, &job.id, job.plain_payload.is_some());
        let is_kept = view.value_len(key.as_bytes()) <= payload_max;
        let payload = is_kept.then(|| view.value(key.as_bytes())).flatten();
        let mut described =
            (job.metadata.clone()).into_proto(job.id.clone(), payload.unwrap_or_default());
        described.content.take_if(|_| !is_kept);
        described.attempt = job.attempt;
        pb::JobInfo {
            job: Some(described),
            state: JobState::Completed.into(),
            priority: id::priority(&job.id).unwrap_or_default(),
            worker: self.label(view, Dir::Claim, &job.id),
            failures: job.metadata.options.failures(),
            completed_ms: self.step.now,
            output: finish.output.clone().map(output),
            ..pb::JobInfo::default()
        }
    }
}

fn output(bytes: Bytes) -> pb::JobOutput {
    let content = match str::from_utf8(&bytes) {
        Ok(text) => Content::Text(text.to_owned()),
        Err(_) => Content::Data(bytes),
    };
    pb::JobOutput {
        content: Some(content),
    }
}
