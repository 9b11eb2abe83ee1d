//! Plans the [`Run`] of a claim: its creation, the start of a suspect, progress, and the extension of its time limit.

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueClaim, QueueFinish, QueueFinished};

use super::{Plan, Planner, Rules, View};
use crate::job_queue::policy::DEFAULT_TIME_LIMIT_MS;
use crate::job_queue::{Dir, HeldJob, Keys, Policy, Run};
use crate::txn::put;

/// Returns the run of the claim with this fencing token, if it has one.
pub fn run_of(view: &impl View, keys: &Keys, id: &str, token: i64) -> Option<Run> {
    if !view.has_runs() {
        return None;
    }
    Run::of_claim(&view.pair(keys.key(Dir::Run, id))?, token)
}

impl<R: Rules> Planner<'_, R> {
    /// Returns the run of a new claim, if it needs one. `job` may be `None` for a plain job without an earlier attempt.
    pub(super) fn new_run(
        &self,
        policy: &Policy,
        claim: &QueueClaim,
        job: Option<&HeldJob>,
    ) -> Option<Run> {
        let workers = Some(claim.time_limit_ms).filter(|limit| *limit > 0);
        let default = workers.or(policy.time_limit_ms);
        let own = job.and_then(|job| job.metadata.options.time_limit_ms);
        let time_limit_ms = own.or(default.filter(|_| claim.enforce_time_limit));
        let is_isolated = claim.isolate && job.is_some_and(|job| job.is_suspect(policy.attempts));
        let is_last_retry = R::PROTECTS_LAST_RETRY
            && claim.isolate
            && !is_isolated
            && job.is_some_and(|job| job.attempt > 1 && job.is_last_attempt(policy.attempts));
        (is_isolated || is_last_retry || time_limit_ms.is_some()).then(|| {
            let mut run = Run {
                time_limit_ms: time_limit_ms.unwrap_or_default(),
                attempts: claim.attempts,
                client_renews: claim.enforce_time_limit,
                is_isolated,
                is_last_retry,
                is_pending: true,
                ..Run::default()
            };
            match job.filter(|_| is_isolated) {
                Some(job) => {
                    let timeout = job.metadata.options.start_timeout_ms();
                    run.deadline = Some(self.step.now.saturating_add(timeout));
                }
                None => run.start(self.step.now),
            }
            run
        })
    }

    /// Plans an action that changes the run of a claim without ending the claim.
    pub(super) fn update_run(
        &self,
        view: &impl View,
        finish: &QueueFinish,
        job: &HeldJob,
        mut run: Run,
        plan: &mut Plan,
    ) -> QueueFinished {
        let (keys, mut outcome) = (&self.keys, QueueFinished::default());
        let claim = view.pair(keys.key(Dir::Claim, &job.id)).unwrap_or_default();
        match finish.action() {
            Action::Start if run.is_pending => {
                run.start(self.step.now);
                let attempt = keys.key(Dir::Attempt, &job.id);
                plan.txn.success.push(put(&attempt, claim.value, 0));
            }
            Action::Progress => run.progress = Some((finish.percent, finish.reason.clone())),
            Action::Extend => {
                let requested = finish.retry_ms.and_then(|it| u32::try_from(it).ok());
                let current = Some(run.time_limit_ms).filter(|limit| *limit > 0);
                let limit = requested.or(current).or(view.policy().time_limit_ms);
                run.time_limit_ms = limit.unwrap_or(DEFAULT_TIME_LIMIT_MS);
                outcome.retry_ms = run.time_limit_ms.into();
                if !run.is_pending {
                    run.start(self.step.now);
                }
            }
            _ => return outcome,
        }
        let key = keys.key(Dir::Run, &job.id);
        plan.txn.success.push(put(&key, run.encode(), claim.lease));
        outcome
    }
}
