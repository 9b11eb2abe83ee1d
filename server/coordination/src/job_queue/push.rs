//! The PushJob and PushJobs RPCs, and the follow-ups of an acknowledgement.

use std::collections::BTreeSet;
use std::pin::pin;

use baton_proto::log::{Caller, QueuePush, QueueStep, QueueStepResult};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::FOLLOW_UPS_MAX;
use baton_recipes_core::job_queue::{Dir, InvalidJob, NewJob, Policy, stats, step};
use baton_state_machine::Remembered;
use batond_base::core_thread;
use prost::Message;
use tonic::{Code, Status};

use super::queue::{Queue, now, read_state};
use crate::Coordinator;
use crate::common::dedup::{after_partial_effect, part, step_result};
use crate::rpc::error::RpcError;
use crate::rpc::field_limits;

/// The dedup note of one part of a push. Tag 1 is reserved, because earlier releases write it.
#[derive(Message)]
struct Note {
    /// Number of jobs in the part.
    #[prost(uint64, tag = "2")]
    len: u64,
}

/// One response per job of a part, or `None` if the queue was full.
type Pushed = Option<Vec<pb::PushJobResponse>>;

impl Queue {
    /// Pushes the job of a PushJob request.
    pub async fn push_one(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::PushJobRequest,
    ) -> Result<pb::PushJobResponse, RpcError> {
        let capacity = request.capacity;
        let jobs = [NewJob::from_request(request, now(coordinator)).map_err(invalid)?];
        let pushed = self.push(coordinator, caller, &jobs, capacity);
        Ok(pushed.await?.pop().unwrap_or_default())
    }

    /// Pushes the jobs of a PushJobs request, or none if one is invalid.
    pub async fn push_all(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::NewJob>,
        capacity: u64,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        core_thread::leave_to_visit(jobs.len()).await;
        let (room, now) = (self.room(coordinator, caller), now(coordinator));
        let jobs = jobs.into_iter().map(|job| {
            let job = NewJob::from_proto(job, now).map_err(invalid)?;
            match { room }.take(&QueuePush::from(job.clone()), 1) {
                true => Ok(job),
                false => Err(RpcError::RequestTooLarge),
            }
        });
        let jobs = jobs.collect::<Result<Vec<_>, _>>()?;
        self.push(coordinator, caller, &jobs, capacity).await
    }

    /// Converts the follow-ups of one of this queue's jobs into one step for each run of jobs with the same queue.
    pub(super) fn parse_follow_ups(
        &self,
        coordinator: &Coordinator,
        follow_ups: Vec<pb::FollowUp>,
    ) -> Result<Vec<QueueStep>, RpcError> {
        if follow_ups.len() > FOLLOW_UPS_MAX {
            let why = format!(
                "the job has {} follow-ups, but may have at most {FOLLOW_UPS_MAX}: let each follow-up push a part of the rest",
                follow_ups.len()
            );
            return Err(RpcError::InvalidQueueRequest(why.into()));
        }
        let mut steps: Vec<QueueStep> = Vec::new();
        for pb::FollowUp { queue, job } in follow_ups {
            let queue = match queue.is_empty() {
                true => self.clone(),
                false => Self::new(queue)?,
            };
            let job = job.unwrap_or_default();
            field_limits::follow_up(queue.keys.name(), &job)?;
            let job = NewJob::from_proto(job, now(coordinator)).map_err(invalid)?;
            match steps.last_mut().filter(|it| it.queue == queue.keys.name()) {
                Some(step) => step.push.push(job.into()),
                None => steps.push(QueueStep {
                    push: vec![job.into()],
                    ..queue.empty_step(coordinator)
                }),
            }
        }
        Ok(steps)
    }

    /// Pushes jobs in order, in as few steps as possible. A `capacity` of 0 means no limit.
    async fn push(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        capacity: u64,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let mut pushed = Vec::with_capacity(jobs.len());
        let mut number = 0;
        while pushed.len() < jobs.len() {
            let (caller, rest) = (part(caller, number), &jobs[pushed.len()..]);
            let len = self.part_len(coordinator, &caller, rest);
            // The first part checks the call's capacity for all.
            let capacity = (number == 0).then_some(capacity);
            // Pinned here, so that the call has space for it only once.
            let work = pin!(self.push_part(coordinator, &caller, rest, len, capacity));
            let outcome = coordinator.deduplicate_with(&caller, |first| replay(first, rest), work);
            match outcome
                .await
                .and_then(|part| part.ok_or(RpcError::QueueFull))
            {
                Ok(part) => pushed.extend(part),
                Err(error) if number == 0 => return Err(error),
                Err(error) => return Err(partly_pushed(error, pushed.len(), len, jobs.len())),
            }
            number += 1;
        }
        Ok(pushed)
    }

    /// Returns how many of `jobs` to push with the next step. At least 1.
    fn part_len(&self, coordinator: &Coordinator, caller: &Caller, jobs: &[NewJob]) -> usize {
        if jobs.len() == 1 {
            return 1;
        }
        let mut room = self.room(coordinator, caller);
        let fits = |job: &&NewJob| room.take(&QueuePush::from((*job).clone()), 1);
        jobs.iter().take_while(fits).count().max(1)
    }

    /// Pushes the first `len` of `jobs`, and hands jobs to this member's idle workers in the same step. `capacity` is set for
    /// the first part.
    async fn push_part(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        len: usize,
        capacity: Option<u64>,
    ) -> Result<Pushed, RpcError> {
        if len < jobs.len()
            && let Some(capacity) = capacity
            && !self.has_room(coordinator, caller, jobs, capacity).await?
        {
            return Ok(None);
        }
        let jobs = &jobs[..len];
        let step = QueueStep {
            push: jobs.iter().cloned().map(QueuePush::from).collect(),
            capacity: capacity.unwrap_or_default(),
            ..self.empty_step(coordinator)
        };
        let note = Note { len: len as u64 };
        let result = self.step_with_handoff(coordinator, caller, step, note);
        Ok(responses(jobs, &result.await?))
    }

    /// Whether the queue has room for `jobs`, except those that will be skipped as duplicates. Not atomic with their push.
    async fn has_room(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        capacity: u64,
    ) -> Result<bool, RpcError> {
        self.authorize(coordinator, caller)?;
        coordinator.core().read_barrier().await?;
        let call = Policy {
            capacity: Some(capacity).filter(|capacity| *capacity > 0),
            ..Policy::default()
        };
        read_state(coordinator, |state, values| {
            let policy = state.queue_policy(&self.keys, values).with_overrides(call);
            let Some(capacity) = policy.capacity else {
                return true;
            };
            let len = state.queue_len(&self.keys);
            if stats::has_room(len, jobs.len(), capacity) {
                return true;
            }
            // Must count the same jobs as `check_capacity` in the Rust library.
            let mut seen = BTreeSet::new();
            let added = jobs.iter().filter(|job| {
                let Some(key) = &job.metadata.key else {
                    return true;
                };
                let holder = state.create_revision(&self.keys.key(Dir::Dedup, key));
                (holder.is_none() || job.on_duplicate != pb::OnDuplicate::Skip)
                    && seen.insert(key.clone())
            });
            let more = added.count();
            more == 0 || stats::has_room(len, more, capacity)
        })
    }
}

fn responses(jobs: &[NewJob], result: &QueueStepResult) -> Pushed {
    let jobs = jobs
        .iter()
        .map(|job| (job.priority, job.metadata.relations.tags()));
    (!result.is_full).then(|| step::pushed(jobs, result))
}

/// Rebuilds the outcome of the part that starts with `jobs`.
fn replay(first: Remembered, jobs: &[NewJob]) -> Option<Pushed> {
    let note = Note::decode(first.note.clone()).ok()?;
    let part = jobs.get(..usize::try_from(note.len).ok()?)?;
    Some(responses(part, &step_result(first)?))
}

/// Describes the failure of a part with `len` jobs, after `pushed` of `total` jobs were committed.
fn partly_pushed(cause: RpcError, pushed: usize, len: usize, total: usize) -> RpcError {
    let rest = match cause.wire().0 {
        Code::Unavailable => format!("the next {len} may have been"),
        _ => "the rest were not".to_owned(),
    };
    let (code, _) = after_partial_effect(cause.clone()).wire();
    let cause = Status::from(cause);
    let message = format!(
        "the first {pushed} of {total} jobs were pushed, and {rest}: {}",
        cause.message()
    );
    RpcError::PartlyPushed(code, message.into())
}

fn invalid(error: InvalidJob) -> RpcError {
    match error {
        InvalidJob::Priority(priority) => RpcError::too_large("priority", priority, u16::MAX),
        InvalidJob::Group(group, error) => RpcError::invalid_segment("group name", &group, error),
        InvalidJob::DelayInGroup => RpcError::DelayInGroup,
        InvalidJob::Option(why) => RpcError::InvalidQueueRequest(why.into()),
    }
}
