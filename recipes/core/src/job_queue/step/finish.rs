//! Plans the end of claims: acknowledgements, failures, expired time limits and returns.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueFinish, QueueFinished};
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::trials::Trials;
use super::{Phase, Plan, Planner, Rules, View, run_of};
use crate::job_queue::{Dir, Disposition, Finish, HeldJob, JobEvent, JobMetadata, Keys, id};
use crate::txn::{delete, put};

/// Returns the job that is claimed with this fencing token. The payload of a plain job is left empty.
pub(super) fn held(view: &impl View, keys: &Keys, id: &str, token: i64) -> Option<HeldJob> {
    if !id::is_valid(id)
        || view
            .find(keys.path(Dir::Claim, id).as_bytes())?
            .create_revision
            != token
    {
        return None;
    }
    let (payload, metadata) = match view.find(keys.path(Dir::Job, id).as_bytes()) {
        Some(_) => (Some(Bytes::new()), JobMetadata::default()),
        None => (None, view.metadata(keys.path(Dir::Item, id).as_bytes())?),
    };
    let attempt = view.find(keys.path(Dir::Attempt, id).as_bytes());
    Some(HeldJob::new(
        id.to_owned(),
        token,
        payload,
        metadata,
        attempt.as_ref(),
    ))
}

impl<R: Rules> Planner<'_, R> {
    pub(super) fn plan_finish(&self, view: &impl View) -> Plan {
        let mut plan = Plan {
            next: Phase::Promote,
            ..Plan::default()
        };
        plan.result.finished.reserve_exact(self.step.finish.len());
        let mut earlier: BTreeMap<&str, Action> = BTreeMap::new();
        let mut trials = Trials::new(&self.keys, self.step.now);
        for (index, finish) in self.step.finish.iter().enumerate() {
            let job = held(view, &self.keys, &finish.id, finish.fencing_token);
            let outcome = match (job, earlier.get(finish.id.as_str())) {
                (Some(job), None) => {
                    if index + 1 < self.step.finish.len() {
                        earlier.insert(&finish.id, finish.action());
                    }
                    if R::HAS_PIPELINES
                        && finish.action() == Action::Acknowledge
                        && job.crashes() > 1
                        && run_of(view, &self.keys, &job.id, job.token)
                            .is_some_and(|it| it.is_suspect())
                    {
                        trials.note_success(view, job.crashes());
                    }
                    self.finish_one(view, finish, job, index, &mut plan)
                }
                // Reporting a repeated acknowledgement as lost would suggest that the job runs again.
                (Some(_), Some(Action::Acknowledge)) if finish.action() == Action::Acknowledge => {
                    plan.txn.success.extend(results(finish));
                    QueueFinished::default()
                }
                _ => QueueFinished {
                    is_lost: true,
                    ..QueueFinished::default()
                },
            };
            plan.result.finished.push(outcome);
        }
        plan.txn.success.extend(trials.ops());
        plan
    }

    fn finish_one(
        &self,
        view: &impl View,
        finish: &QueueFinish,
        job: HeldJob,
        index: usize,
        plan: &mut Plan,
    ) -> QueueFinished {
        let (keys, now) = (&self.keys, self.step.now);
        let mut outcome = QueueFinished::default();
        let (action, run) = (finish.action(), run_of(view, keys, &job.id, job.token));
        if matches!(action, Action::Start | Action::Progress | Action::Extend) {
            return self.update_run(view, finish, &job, run.unwrap_or_default(), plan);
        }
        let is_expired = run
            .as_ref()
            .and_then(|it| it.deadline)
            .is_some_and(|it| it <= now);
        if action == Action::Expire && !is_expired {
            outcome.is_lost = true;
            return outcome;
        }
        if run.is_some() {
            plan.txn.success.push(delete(&keys.key(Dir::Run, &job.id)));
        }
        if action != Action::Acknowledge && self.is_superseded(view, &job) {
            plan.events
                .extend((action != Action::Return).then_some(JobEvent::Failed));
            self.delete_superseded(view, job, plan);
            outcome.is_superseded = true;
            return outcome;
        }
        let disposition = match (action, run) {
            (Action::Acknowledge, _) => {
                self.complete(view, index, &job, plan);
                Disposition::Ack
            }
            (Action::Expire, Some(run)) if run.is_pending => {
                self.defer(view, job, plan);
                return outcome;
            }
            (Action::Expire, Some(run)) => {
                let limit = match run.time_limit_ms {
                    millis if millis % 1000 == 0 => format!("{} s", millis / 1000),
                    millis => format!("{millis} ms"),
                };
                let failure = QueueFinish {
                    reason: format!("exceeded its time limit of {limit}"),
                    attempts: run.attempts,
                    ..QueueFinish::default()
                };
                self.fail(view, &failure, &job, index, &mut outcome)
            }
            (Action::Fail, _) => self.fail(view, finish, &job, index, &mut outcome),
            _ => {
                self.release(view, finish, job, plan);
                plan.txn.success.extend(results(finish));
                return outcome;
            }
        };
        plan.events.extend_from_slice(match disposition {
            Disposition::Ack => &[JobEvent::Completed],
            Disposition::Retry(..) => &[JobEvent::Failed],
            Disposition::Dead(_) => &[JobEvent::Failed, JobEvent::DeadLettered],
        });
        R::dispose(
            self,
            view,
            job,
            disposition,
            results(finish).collect(),
            plan,
        );
        outcome
    }

    fn fail(
        &self,
        view: &impl View,
        failure: &QueueFinish,
        job: &HeldJob,
        index: usize,
        outcome: &mut QueueFinished,
    ) -> Disposition {
        let (policy, now) = (Self::policy(view, failure.attempts), self.step.now);
        // A worker dead-letters a job at once by allowing one attempt, whatever the job's own limit.
        let is_fatal = failure.attempts == 1 && failure.action() == Action::Fail;
        outcome.is_dead = is_fatal || job.is_last_attempt(policy.attempts);
        let mut disposition = if outcome.is_dead {
            job.dead_letter(&failure.reason, now)
        } else {
            let backoff = || policy.retry_ms(job.attempt, self.random(index));
            outcome.retry_ms = failure.retry_ms.unwrap_or_else(backoff);
            job.retry(&failure.reason, now.saturating_add(outcome.retry_ms))
        };
        if let Some(metadata) = disposition.metadata_mut() {
            metadata.options.clear_suspicion();
            self.record_failure(view, metadata, &job.id, &failure.stack_trace);
        }
        disposition
    }

    /// Adds the failure that `metadata` has just counted to the job's history.
    pub(super) fn record_failure(
        &self,
        view: &impl View,
        metadata: &mut JobMetadata,
        id: &str,
        stack_trace: &str,
    ) {
        metadata.options.record(pb::JobFailure {
            attempt: metadata.failures,
            error: metadata.error.clone().unwrap_or_default(),
            stack_trace: stack_trace.to_owned(),
            failed_ms: self.step.now,
            worker: self.label(view, Dir::Attempt, id),
        });
    }

    /// Returns the worker's label in a job's claim or attempt key.
    pub(super) fn label(&self, view: &impl View, dir: Dir, id: &str) -> String {
        let label = view.value(&self.keys.key(dir, id)).unwrap_or_default();
        String::from_utf8_lossy(&label).into_owned()
    }

    /// Ends a claim without counting the attempt.
    fn release(&self, view: &impl View, finish: &QueueFinish, mut job: HeldJob, plan: &mut Plan) {
        if let Some(delay) = finish.retry_ms {
            job.metadata.options.clear_suspicion();
            return R::delay(self, view, job, self.step.now.saturating_add(delay), plan);
        }
        plan.txn.success.extend(job.release(&self.keys).success);
        // The key's version counts abandoned attempts, and a return must not erase the earlier one.
        if job.abandoned() > 0 {
            let attempt = self.keys.key(Dir::Attempt, &job.id);
            plan.txn.success.push(put(&attempt, Bytes::new(), 0));
        }
    }

    /// Delays a job that cannot start beside a worker's other jobs. The delay lets that worker claim other jobs again.
    pub(super) fn defer(&self, view: &impl View, mut job: HeldJob, plan: &mut Plan) {
        let options = &mut job.metadata.options;
        let due = self.step.now.saturating_add(options.start_timeout_ms());
        options.deferrals = options.deferrals.saturating_add(1);
        self.delay_suspect(view, job, due, plan);
    }

    /// Delays a job and keeps its count of crashes, which the attempt key would take with it.
    pub(super) fn delay_suspect(
        &self,
        view: &impl View,
        mut job: HeldJob,
        due: u64,
        plan: &mut Plan,
    ) {
        job.metadata.options.crashes = job.crashes();
        R::delay(self, view, job, due, plan);
    }

    /// Adds the operations that delay a job without counting the attempt.
    pub fn delay(&self, view: &impl View, job: HeldJob, due: u64, plan: &mut Plan) {
        let metadata = JobMetadata {
            failures: job.attempt - 1,
            ..job.metadata.clone()
        };
        R::dispose(
            self,
            view,
            job,
            Disposition::Retry(due, metadata),
            Vec::new(),
            plan,
        );
    }

    /// Adds the operations that delete, delay or dead-letter a job.
    pub fn dispose(
        &self,
        view: &impl View,
        mut job: HeldJob,
        mut disposition: Disposition,
        results: Vec<RequestOp>,
        plan: &mut Plan,
    ) {
        let mut handover = self.dedup_ops(view, &mut job, &disposition);
        if let Disposition::Dead(metadata) = &mut disposition {
            handover.extend(self.note_death(view, &job.id, metadata));
        }
        self.dispose_without_handover(view, job, disposition, results, plan);
        plan.txn.success.extend(handover);
    }

    /// Like [`dispose`](Self::dispose), but ignores a successor with the same deduplication key.
    pub fn dispose_without_handover(
        &self,
        view: &impl View,
        mut job: HeldJob,
        disposition: Disposition,
        results: Vec<RequestOp>,
        plan: &mut Plan,
    ) {
        let keys = &self.keys;
        if let Some(payload) = &mut job.plain_payload
            && !matches!(disposition, Disposition::Ack)
        {
            *payload = view.value(&keys.key(Dir::Job, &job.id)).unwrap_or_default();
        }
        let mut finish = Finish::new(job, disposition, results);
        if let Some(group) = finish.group() {
            let members = view.oldest(&keys.key(Dir::Group, group), 2).into_iter();
            let members: Vec<_> = members.filter_map(|key| view.pair(key)).collect();
            finish.set_successor(keys, &members, view.revision());
        }
        super::append(&mut plan.txn.success, finish.unguarded_ops(keys));
    }

    /// Returns the operations on a job's deduplication key and successor. Removes the key from `job` if another job has it.
    fn dedup_ops(&self, view: &impl View, job: &mut HeldJob, to: &Disposition) -> Vec<RequestOp> {
        let key = job.metadata.key.as_ref();
        let Some((key, holder)) = key.and_then(|key| Some((key, self.holder(view, key)?))) else {
            return Vec::new();
        };
        match (holder == job.id, matches!(to, Disposition::Retry(..))) {
            (true, true) => vec![self.hold(key, &job.id)],
            (true, false) | (false, true) => Vec::new(),
            (false, false) => {
                let ops = self.unblock(view, &holder, &job.id, &job.metadata);
                job.metadata.key = None;
                ops
            }
        }
    }
}

fn results(finish: &QueueFinish) -> impl Iterator<Item = RequestOp> {
    let results = finish.results.iter();
    results.map(|result| match result.is_delete {
        true => delete(&result.key),
        false => put(&result.key, result.value.clone(), 0),
    })
}
