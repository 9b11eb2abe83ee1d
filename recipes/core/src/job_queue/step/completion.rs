//! The completion of an acknowledged job: its follow-ups, and the record that the policy retains.

use std::borrow::Cow;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{QueueFinish, QueueStep, QueueStepResult};
use baton_proto::v1::job_output::Content;
use baton_proto::v1::{self as pb, JobState};
use bytes::Bytes;
use prost::Message;

use super::claim::payload_key;
use super::push::{priority, pushed, tags};
use super::{Plan, Planner, Rules, View};
use crate::job_queue::policy::OUTPUT_BYTES_MAX;
use crate::job_queue::{Dir, HeldJob, Keys, id};
use crate::txn::put;

/// Maximum number of records per step that keep a large payload, so that applying the step stays short.
const LARGE_RECORDS_MAX: usize = 256;
const SMALL_PAYLOAD_BYTES: usize = 1 << 10;

/// An acknowledged job. Its follow-ups are pushed in later revisions of the same log entry, and then its record is written.
#[derive(Debug)]
pub struct Completion {
    /// Index of the acknowledgement in its step.
    pub index: usize,
    tenant: Option<String>,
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

    /// Adds the jobs that one of the acknowledgement's follow-up steps has pushed to the record.
    pub fn add_follow_ups(&mut self, step: &QueueStep, result: &QueueStepResult) {
        let Some(record) = &mut self.record else {
            return;
        };
        let jobs = step.push.iter().map(|it| (priority(it.priority), tags(it)));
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

impl<R: Rules> Planner<'_, R> {
    /// Adds a completion to the plan if the job that the acknowledgement at `index` is for needs one.
    pub(super) fn complete(&self, view: &impl View, index: usize, job: &HeldJob, plan: &mut Plan) {
        let finish = &self.step.finish[index];
        let is_retained = view.policy().completed_retention_ms.is_some();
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
            tenant,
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
