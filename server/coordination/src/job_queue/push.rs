//! The PushJob and PushJobs RPCs, and the follow-ups of an acknowledgement.

use std::collections::BTreeSet;
use std::pin::pin;

use baton_proto::log::{Caller, QueuePush, QueueStep, QueueStepResult};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::FOLLOW_UPS_MAX;
use baton_recipes_core::job_queue::step::RULES_LEVEL;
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

/// The capacity check of a step. The fields are those of [`QueueStep`].
#[derive(Clone, Copy, Default)]
struct Admission {
    capacity: u64,
    remaining: u64,
    is_admitted: bool,
}

impl Queue {
    /// Pushes the job of a PushJob request.
    pub async fn push_one(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::PushJobRequest,
    ) -> Result<pb::PushJobResponse, RpcError> {
        let fields = [("allow_dead_parts", request.allow_dead_parts)];
        coordinator.check_new_fields(fields).await?;
        let admission = Admission {
            capacity: request.capacity,
            ..Admission::default()
        };
        let jobs = [NewJob::from_request(request, now(coordinator)).map_err(invalid)?];
        let pushed = self.push(coordinator, caller, &jobs, admission);
        Ok(pushed.await?.pop().unwrap_or_default())
    }

    /// Pushes the jobs of a PushJobs request, or none if one is invalid.
    pub async fn push_all(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::PushJobsRequest,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let jobs = request.jobs;
        core_thread::leave_to_visit(jobs.len()).await;
        let fields = [
            ("remaining", request.remaining > 0),
            ("admitted", request.admitted),
            (
                "allow_dead_parts",
                jobs.iter().any(|it| it.allow_dead_parts),
            ),
        ];
        coordinator.check_new_fields(fields).await?;
        let admission = Admission {
            capacity: request.capacity,
            remaining: request.remaining,
            is_admitted: request.admitted,
        };
        let (room, now) = (self.room(coordinator, caller), now(coordinator));
        let jobs = jobs.into_iter().map(|job| {
            let job = NewJob::from_proto(job, now).map_err(invalid)?;
            match { room }.take(&QueuePush::from(job.clone()), 1) {
                true => Ok(job),
                false => Err(RpcError::RequestTooLarge),
            }
        });
        let jobs = jobs.collect::<Result<Vec<_>, _>>()?;
        self.push(coordinator, caller, &jobs, admission).await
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

    /// Pushes jobs in order, in as few steps as possible.
    async fn push(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        mut admission: Admission,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let mut pushed = Vec::with_capacity(jobs.len());
        let mut number = 0;
        while pushed.len() < jobs.len() {
            let (caller, rest) = (part(caller, number), &jobs[pushed.len()..]);
            let len = self.part_len(coordinator, &caller, rest);
            // Pinned here, so that the call has space for it only once.
            let work = pin!(self.push_part(coordinator, &caller, rest, len, admission));
            let replay = |first| replay(first, rest);
            let outcome = coordinator.deduplicate_write(&caller, replay, Option::is_some, work);
            match outcome
                .await
                .and_then(|part| part.ok_or(RpcError::QueueFull))
            {
                Ok(part) => pushed.extend(part),
                Err(error) if number == 0 => return Err(error),
                Err(error) => return Err(partly_pushed(error, pushed.len(), len, jobs.len())),
            }
            // The first part has checked the room for all.
            admission = Admission {
                is_admitted: true,
                ..Admission::default()
            };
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

    /// Pushes the first `len` of `jobs`, and hands jobs to this member's idle workers in the same step.
    async fn push_part(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        len: usize,
        admission: Admission,
    ) -> Result<Pushed, RpcError> {
        let mut step = self.empty_step(coordinator);
        step.capacity = admission.capacity;
        let mut later = 0;
        if len < jobs.len() && !admission.is_admitted {
            self.authorize(coordinator, caller)?;
            Box::pin(coordinator.core().read_barrier()).await?;
            let added = self.count_added(coordinator, jobs)?;
            later = added.saturating_sub(self.count_added(coordinator, &jobs[..len])?);
            if step.rules < RULES_LEVEL && !self.has_room(coordinator, added, step.capacity)? {
                return Ok(None);
            }
        }
        if step.rules >= RULES_LEVEL {
            step.remaining = admission.remaining.saturating_add(later as u64);
            step.is_admitted = admission.is_admitted;
        }
        let jobs = &jobs[..len];
        step.push = jobs.iter().cloned().map(QueuePush::from).collect();
        let note = Note { len: len as u64 };
        let result = self.step_with_handoff(coordinator, caller, step, note);
        Ok(responses(jobs, &result.await?))
    }

    /// Counts the `jobs` that will not be skipped as duplicates. Not atomic with their push.
    fn count_added(&self, coordinator: &Coordinator, jobs: &[NewJob]) -> Result<usize, RpcError> {
        read_state(coordinator, |state, _| {
            let mut seen = BTreeSet::new();
            let added = jobs.iter().filter(|job| {
                let Some(key) = &job.metadata.key else {
                    return true;
                };
                let holder = state.create_revision(&self.keys.key(Dir::Dedup, key));
                (holder.is_none() || job.on_duplicate != pb::OnDuplicate::Skip) && seen.insert(key)
            });
            added.count()
        })
    }

    /// Whether the queue has room for `added` jobs. The previous rules check only a step's own jobs.
    fn has_room(
        &self,
        coordinator: &Coordinator,
        added: usize,
        capacity: u64,
    ) -> Result<bool, RpcError> {
        let call = Policy {
            capacity: Some(capacity).filter(|capacity| *capacity > 0),
            ..Policy::default()
        };
        read_state(coordinator, |state, values| {
            let policy = state.queue_policy(&self.keys, values).with_overrides(call);
            let fits = |capacity| stats::has_room(state.queue_len(&self.keys), added, capacity);
            added == 0 || policy.capacity.is_none_or(fits)
        })
    }
}

fn responses(jobs: &[NewJob], result: &QueueStepResult) -> Pushed {
    let jobs = jobs.iter().map(|job| (job.priority, job.metadata.tags()));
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
