//! Plans the end of claims: acknowledgements, failures and returns.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueFinish, QueueFinished};
use bytes::Bytes;

use super::{Phase, Plan, Planner, View, with_attempts};
use crate::job_queue::{Dir, Disposition, Finish, HeldJob, JobMetadata, Keys, id};
use crate::txn::{if_created, put};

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
        None => (
            None,
            JobMetadata::decode(&view.value(keys.path(Dir::Item, id).as_bytes())?),
        ),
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

impl Planner<'_> {
    pub(super) fn plan_finish(&self, view: &impl View) -> Plan {
        let mut plan = Plan {
            next: Phase::Promote,
            ..Plan::default()
        };
        plan.result.finished.reserve_exact(self.step.finish.len());
        let mut earlier: BTreeMap<&str, Action> = BTreeMap::new();
        for (index, finish) in self.step.finish.iter().enumerate() {
            let job = held(view, &self.keys, &finish.id, finish.fencing_token);
            let outcome = match (job, earlier.get(finish.id.as_str())) {
                (Some(job), None) => {
                    if index + 1 < self.step.finish.len() {
                        earlier.insert(&finish.id, finish.action());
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
        if self.is_guarded {
            let claim = keys.key(Dir::Claim, &job.id);
            plan.txn.compare.push(if_created(&claim, job.token));
        }
        let mut outcome = QueueFinished::default();
        let disposition = match finish.action() {
            Action::Acknowledge => Disposition::Ack,
            Action::Fail => {
                let policy = with_attempts(view, finish.attempts);
                outcome.is_dead = job.is_last_attempt(policy.attempts);
                if outcome.is_dead {
                    job.dead_letter(&finish.reason, now)
                } else {
                    let backoff = || policy.retry_ms(job.attempt, self.random(index));
                    outcome.retry_ms = finish.retry_ms.unwrap_or_else(backoff);
                    job.retry(&finish.reason, now.saturating_add(outcome.retry_ms))
                }
            }
            Action::Return => {
                plan.txn.success.extend(job.release(keys).success);
                // The key's version counts abandoned attempts, and a return must not erase the earlier one.
                if job.abandoned() > 0 {
                    let attempt = keys.key(Dir::Attempt, &job.id);
                    plan.txn.success.push(put(&attempt, Bytes::new(), 0));
                }
                plan.txn.success.extend(results(finish));
                return outcome;
            }
        };
        self.dispose(view, job, disposition, results(finish).collect(), plan);
        outcome
    }

    /// Adds the operations that delete, delay or dead-letter a job.
    pub(super) fn dispose(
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
        if self.is_guarded {
            plan.txn.compare.extend(finish.successor_unchanged());
        }
        super::append(&mut plan.txn.success, finish.unguarded_ops(keys));
    }
}

fn results(finish: &QueueFinish) -> impl Iterator<Item = RequestOp> {
    let results = finish.results.iter();
    results.map(|result| put(&result.key, result.value.clone(), 0))
}
