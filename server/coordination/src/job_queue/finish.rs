//! The AcknowledgeJob(s), FailJob, ReturnJob, StartJob and ReportProgress RPCs.

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{
    Caller, QueueFinish, QueueFinished, QueueStep, QueueStepResult, QueueWrite,
};
use baton_proto::v1 as pb;
use baton_proto::v1::job_output;
use baton_proto::v1::job_result::Content;
use baton_recipes_core::job_queue::policy::{ERROR_MAX, OUTPUT_BYTES_MAX};
use baton_recipes_core::job_queue::shorten_stack_trace;
use batond_base::core_thread;
use bytes::Bytes;

use super::queue::Queue;
use super::step::Room;
use crate::Coordinator;
use crate::common::dedup::{after_partial_effect, part, step_result};
use crate::rpc::error::RpcError;

/// Maximum number of jobs, results and follow-ups in a step with several acknowledgements. Each acknowledgement is atomic by
/// itself, so a large call is split to let locks in between.
const ACK_ITEMS_MAX: usize = 128;

/// The outcome of acknowledgements.
#[derive(Default)]
pub(super) struct Acknowledged {
    /// IDs of the jobs whose fencing token is stale.
    pub lost: Vec<String>,
    /// Revision of the last acknowledgement, or 0 if there was none.
    pub revision: i64,
}

impl Acknowledged {
    /// Interprets the result of a step that acknowledged a prefix of `acks`.
    pub(super) fn of(acks: &[QueueFinish], result: &QueueStepResult) -> Self {
        let lost = acks.iter().zip(&result.finished);
        let lost = lost.filter(|(_, it)| it.is_lost);
        Self {
            lost: lost.map(|(ack, _)| ack.id.clone()).collect(),
            revision: result.finished_at,
        }
    }
}

/// Returns how many of `acks` fit into one step that has `room`.
pub(super) fn fitting(mut room: Room, acks: &[QueueFinish]) -> usize {
    let mut total = 0;
    let fits = |ack: &&QueueFinish| {
        let follow_ups: usize = ack.follow_ups.iter().map(|step| step.push.len()).sum();
        let items = 1 + ack.results.len() + follow_ups;
        total += items;
        total <= ACK_ITEMS_MAX && room.take(*ack, items)
    };
    acks.iter().take_while(fits).count()
}

impl Queue {
    /// Acknowledges jobs and writes their results. Returns the IDs of the jobs whose fencing token is stale.
    pub async fn acknowledge(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::DoneJob>,
    ) -> Result<Vec<String>, RpcError> {
        self.authorize(coordinator, caller)?;
        let acks = self.parse_acks(coordinator, caller, jobs).await?;
        Ok(self.commit_acks(coordinator, caller, &acks).await?.lost)
    }

    /// Validates all acknowledgements of a call, before any is committed.
    pub(super) async fn parse_acks(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::DoneJob>,
    ) -> Result<Vec<QueueFinish>, RpcError> {
        let items = jobs.iter().map(|job| 1 + job.follow_ups.len());
        core_thread::leave_to_visit(items.sum()).await;
        let mut results = jobs.iter().flat_map(|job| &job.results);
        let follow_ups = jobs.iter().flat_map(|job| &job.follow_ups);
        let mut follow_ups = follow_ups.flat_map(|follow_up| &follow_up.job);
        let fields = [
            ("delete", results.any(|it| it.delete)),
            ("allow_dead_parts", follow_ups.any(|it| it.allow_dead_parts)),
        ];
        coordinator.check_new_fields(fields).await?;
        let room = self.room(coordinator, caller);
        let parse = |job: pb::DoneJob| {
            if job.results.len() > coordinator.rpc.limits.max_txn_ops {
                return Err(RpcError::TooManyOps);
            }
            let results = job.results.into_iter().map(parse_result);
            let ack = QueueFinish {
                id: job.id,
                fencing_token: job.fencing_token,
                results: results.collect::<Result<_, _>>()?,
                output: job.output.map(parse_output).transpose()?,
                exceeds_capacity: !job.follow_ups.is_empty(),
                follow_ups: self.parse_follow_ups(coordinator, job.follow_ups)?,
                ..QueueFinish::default()
            };
            match { room }.take(&ack, 1) {
                true => Ok(ack),
                false => Err(RpcError::RequestTooLarge),
            }
        };
        jobs.into_iter().map(parse).collect()
    }

    /// Commits acknowledgements in order, in steps of bounded size.
    pub(super) async fn commit_acks(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        acks: &[QueueFinish],
    ) -> Result<Acknowledged, RpcError> {
        let mut all = Acknowledged::default();
        let (mut number, mut finished) = (0, 0);
        while finished < acks.len() {
            let (caller, rest) = (part(caller, number), &acks[finished..]);
            let len = fitting(self.room(coordinator, &caller), rest).max(1);
            let result = self.finish(coordinator, &caller, rest[..len].to_vec());
            let result = result.await;
            if matches!(result, Err(RpcError::NoSpace)) {
                Box::pin(self.postpone_refused(coordinator, &caller, &rest[..len], false)).await;
            }
            let result = match result {
                Err(error) if all.revision > 0 => return Err(after_partial_effect(error)),
                result => result?,
            };
            finished += result.finished.len();
            let done = Acknowledged::of(rest, &result);
            all.lost.extend(done.lost);
            all.revision = all.revision.max(done.revision);
            number += 1;
        }
        Ok(all)
    }

    /// Schedules a retry of a failed job, or dead-letters it after its last attempt.
    pub async fn fail(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::FailJobRequest,
    ) -> Result<pb::FailJobResponse, RpcError> {
        let failure = QueueFinish {
            id: request.id,
            fencing_token: request.fencing_token,
            action: Action::Fail.into(),
            reason: request.reason.chars().take(ERROR_MAX).collect(),
            attempts: request.attempts,
            retry_ms: request.retry_ms,
            stack_trace: shorten_stack_trace(request.stack_trace),
            ..QueueFinish::default()
        };
        let finished = self.finish_one(coordinator, caller, failure).await?;
        Ok(pb::FailJobResponse {
            dead: finished.is_dead,
            retry_ms: finished.retry_ms,
            superseded: finished.is_superseded,
        })
    }

    /// Puts a job back at its old position or postpones it, without counting the attempt.
    pub async fn release(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::ReturnJobRequest,
    ) -> Result<pb::ReturnJobResponse, RpcError> {
        let release = QueueFinish {
            id: request.id,
            fencing_token: request.fencing_token,
            action: Action::Return.into(),
            retry_ms: Some(request.delay_ms).filter(|delay| *delay > 0),
            ..QueueFinish::default()
        };
        self.finish_one(coordinator, caller, release).await?;
        Ok(pb::ReturnJobResponse {})
    }

    /// Starts the attempt of an isolated job.
    pub async fn start(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::StartJobRequest,
    ) -> Result<pb::StartJobResponse, RpcError> {
        let start = QueueFinish {
            id: request.id,
            fencing_token: request.fencing_token,
            action: Action::Start.into(),
            ..QueueFinish::default()
        };
        self.finish_one(coordinator, caller, start).await?;
        Ok(pb::StartJobResponse {})
    }

    /// Stores the progress of a running job.
    pub async fn report_progress(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::ReportProgressRequest,
    ) -> Result<pb::ReportProgressResponse, RpcError> {
        let pb::JobProgress { percent, message } = request.progress.unwrap_or_default();
        if percent > 100 {
            return Err(RpcError::too_large("percent", percent, 100_u32));
        }
        let progress = QueueFinish {
            id: request.id,
            fencing_token: request.fencing_token,
            action: Action::Progress.into(),
            percent,
            reason: message.chars().take(ERROR_MAX).collect(),
            ..QueueFinish::default()
        };
        self.finish_one(coordinator, caller, progress).await?;
        Ok(pb::ReportProgressResponse {})
    }

    /// Ends or updates one claim, or fails if the claim is lost.
    pub(super) async fn finish_one(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        finish: QueueFinish,
    ) -> Result<QueueFinished, RpcError> {
        self.authorize(coordinator, caller)?;
        let mut result = self.finish(coordinator, caller, vec![finish]).await?;
        let finished = result.finished.pop().filter(|it| !it.is_lost);
        finished.ok_or(RpcError::JobNotHeld)
    }

    /// Commits a step that only finishes jobs. A retry gets the result of the first attempt.
    async fn finish(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        finish: Vec<QueueFinish>,
    ) -> Result<QueueStepResult, RpcError> {
        let work = async {
            let step = QueueStep {
                finish,
                ..self.empty_step(coordinator)
            };
            Ok(self.step(coordinator, caller, step, &()).await?.result)
        };
        coordinator
            .deduplicate_write(caller, step_result, |_| true, work)
            .await
    }
}

fn parse_output(output: pb::JobOutput) -> Result<Bytes, RpcError> {
    let bytes = match output.content {
        Some(job_output::Content::Text(text)) => text.into(),
        Some(job_output::Content::Data(data)) => data,
        None => Bytes::new(),
    };
    if bytes.len() > OUTPUT_BYTES_MAX {
        let why = format!(
            "the job's output has {} bytes, but may have at most {OUTPUT_BYTES_MAX}: store it elsewhere, and output a reference",
            bytes.len()
        );
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    Ok(bytes)
}

fn parse_result(result: pb::JobResult) -> Result<QueueWrite, RpcError> {
    if result.key.is_empty() {
        return Err(RpcError::KeyNotProvided);
    }
    if result.delete && result.content.is_some() {
        let why = format!(
            "result {:?} has both `delete` and a value: omit one of the two",
            result.key
        );
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    Ok(QueueWrite {
        is_delete: result.delete,
        key: result.key.into(),
        value: match result.content {
            Some(Content::Text(text)) => text.into(),
            Some(Content::Data(data)) => data,
            None => Bytes::new(),
        },
    })
}
