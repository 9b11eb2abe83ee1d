//! Plans claims: the choice of jobs, and handoff to waiters.

use std::cell::{LazyCell, OnceCell};

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{QueueClaim, QueueDelivery};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::finish::held;
use super::isolation::{Budget, next_parked};
use super::promotion::delayed;
use super::rate::RateLimit;
use super::trials::Trials;
use super::{Phase, Plan, Planner, Rules, View, run_of, with_attempts};
use crate::job_queue::policy::{BATCH_MAX, PARKED, UNLIMITED_ATTEMPTS};
use crate::job_queue::{
    Candidate, Dir, Disposition, HeldJob, JobEvent, JobMetadata, Keys, Run, Tags, id,
};
use crate::txn::{delete, put};
use crate::wait_queue;

/// Maximum payload bytes that one claim delivers or moves, unless its first job is larger. The response then stays below gRPC's
/// default limit of 4 MiB.
pub const CLAIM_BYTES_MAX: usize = 3 << 20;

/// Maximum number of abandoned jobs that one claim backs off or dead-letters.
const OVERDUE_MAX: usize = 64;

/// Maximum number of deferrals that keep a suspect and a last retry apart, about five minutes in all. One of the two jobs may be
/// waiting for the other.
const DEFERRALS_MAX: u32 = 6;

/// The reason why a claim does not deliver an available job.
enum Obstacle {
    Superseded,
    /// Workers have abandoned the job too often.
    Overdue(Box<Disposition>),
    /// The job's predecessor has not ended. Contains the due time for the wait.
    Predecessor(u64),
    /// The job is a suspect, and the isolation budget is used up.
    Budget,
    /// The job must not run beside another job of the worker.
    Neighbour,
}

/// The work that a claim would find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// Number of jobs that are available or that a claim would promote, up to the requested limit.
    pub available: usize,
    /// Number of further claims that the queue allows: 0 while it is paused, and `usize::MAX` without a concurrency or rate limit.
    pub slots: usize,
    /// When the rate limit or backpressure may allow more claims, as Unix time in milliseconds.
    pub next_slot: Option<u64>,
    /// Due time of the first delayed job, as Unix time in milliseconds.
    pub next_due: Option<u64>,
}

/// Describes the work that a claim at `now` would find, counting up to `limit` jobs.
pub fn outlook(view: &impl View, keys: &Keys, now: u64, limit: usize) -> Outlook {
    let available = view.available().take(limit).count();
    let due = delayed(view, keys).take_while(|(due, ..)| *due <= now);
    let promoted = due
        .map(drop)
        .chain(view.unblocked().map(drop))
        .chain(view.unblocked_by_deaths().map(drop))
        .chain(view.ended_predecessors().map(drop))
        .chain(next_parked(view, keys).map(drop));
    let rate = RateLimit::of(view, keys, now);
    Outlook {
        available: available + promoted.take(limit - available).count(),
        slots: slots(view, rate.as_ref()),
        next_slot: rate.and_then(|rate| Some(now.saturating_add(rate.wait_ms()?))),
        next_due: delayed(view, keys).next().map(|(due, ..)| due),
    }
}

/// Returns the jobs of a delivery that are still claimed with its fencing token.
pub fn delivered(
    view: &impl View,
    keys: &Keys,
    delivery: &QueueDelivery,
) -> impl Iterator<Item = pb::Job> {
    delivery.ids.iter().filter_map(move |id| {
        let job = held(view, keys, id, delivery.fencing_token)?;
        let payload = view.value(payload_key(keys, id, job.plain_payload.is_some()).as_bytes());
        let run = run_of(view, keys, id, delivery.fencing_token).unwrap_or_default();
        // A delivery of earlier rules has no limit on attempts.
        let limit = (delivery.attempts > 0).then_some(delivery.attempts);
        let exclusive = run.is_isolated
            && job.is_last_attempt(limit.or(with_attempts(view, run.attempts).attempts));
        let max_attempts = job.metadata.options.max_attempts().or(limit);
        let mut job = pb::Job {
            fencing_token: job.token,
            attempt: job.attempt,
            isolation_ms: match run.is_isolated {
                true => job.isolation_ms(exclusive),
                false => 0,
            },
            exclusive,
            max_attempts: max_attempts
                .filter(|it| *it != UNLIMITED_ATTEMPTS)
                .unwrap_or(0),
            ..job.metadata.into_proto(job.id, payload.unwrap_or_default())
        };
        run.describe(&mut job);
        Some(job)
    })
}

pub(super) fn payload_key(keys: &Keys, id: &str, is_plain: bool) -> String {
    keys.path(if is_plain { Dir::Job } else { Dir::Body }, id)
}

fn slots(view: &impl View, rate: Option<&RateLimit>) -> usize {
    let slots = match view.policy().concurrency {
        _ if view.is_paused() => 0,
        Some(limit) => u64::from(limit).saturating_sub(view.count(Dir::Claim)) as usize,
        None => usize::MAX,
    };
    rate.map_or(slots, |rate| slots.min(rate.permits()))
}

impl<R: Rules> Planner<'_, R> {
    pub(super) fn plan_claim(&self, view: &impl View, claim: &QueueClaim, index: usize) -> Plan {
        let mut plan = Plan {
            next: Phase::Claim(index + 1),
            ..Plan::default()
        };
        let waiter = (claim.waiter != 0)
            .then(|| wait_queue::keys::waiter(self.keys.line().as_bytes(), claim.lease));
        if let Some(key) = &waiter {
            let found = view.find(key).map(|key| (key.create_revision, key.lease));
            if found != Some((claim.waiter, claim.lease)) {
                return plan;
            }
            if view.oldest(self.keys.line().as_bytes(), 1).first() != Some(key) {
                return plan;
            }
        }
        let ids = self.choose(view, claim, &mut plan);
        if ids.is_empty() {
            // The remaining claims would find nothing either.
            if claim.most > 0 {
                plan.next = Phase::Done;
            }
            return plan;
        }
        if let Some(key) = &waiter {
            plan.txn.success.push(delete(key));
        }
        plan.result.deliveries = vec![QueueDelivery {
            lease: claim.lease,
            waiter: claim.waiter,
            fencing_token: 0,
            ids,
            attempts: Self::policy(view, claim.attempts)
                .attempts
                .filter(|_| R::HAS_OUTCOMES)
                .unwrap_or(0),
        }];
        plan
    }

    /// Claims the first available jobs and returns their ids. Overdue jobs among them are backed off or dead-lettered instead,
    /// and jobs that must wait for a predecessor or for another job of the worker are delayed.
    /// A suspect that exceeds the isolation budget is parked, and a superseded job is deleted.
    fn choose(&self, view: &impl View, claim: &QueueClaim, plan: &mut Plan) -> Vec<String> {
        let keys = &self.keys;
        // Each job stores the label and the queue's name twice, which would multiply a long one.
        let fitting = CLAIM_BYTES_MAX / (2 * (keys.root().len() + claim.label.len()));
        let limit = (claim.most as usize).min(fitting.clamp(1, BATCH_MAX));
        let rate = RateLimit::of(view, keys, self.step.now);
        let wanted = limit.min(slots(view, rate.as_ref()));
        let mut ids = Vec::new();
        if wanted == 0 {
            return ids;
        }
        let policy = Self::policy(view, claim.attempts);
        let (mut bytes, mut overdue) = (0, 0);
        let neighbours = LazyCell::new(|| view.runs_of_lease(claim.lease));
        let (mut budget, mut suspect) = (OnceCell::new(), None);
        let may_isolate = LazyCell::new(|| {
            let read = || Budget::of(view, keys, claim.lease, self.step.now);
            !(R::LIMITS_ISOLATION && claim.isolate)
                || budget.get_or_init(read).has_seat(view)
                || !has_other_work(view, keys, policy.attempts)
        });
        let mut trials = Trials::new(keys, self.step.now);
        let has_trial = |trials: &Trials<'_>, job: &HeldJob| {
            R::HAS_PIPELINES
                && !job.is_last_attempt(policy.attempts)
                && trials.has_one(view, job.crashes())
        };
        let mut available = view.available().peekable();
        let parked = next_parked(view, keys).filter(|parked| {
            available
                .peek()
                .is_none_or(|first| parked.order() < first.order())
                && (*may_isolate || has_trial(&trials, &as_held(view, parked, None)))
        });
        let is_parked = parked.is_some();
        plan.txn
            .success
            .extend(parked.iter().map(|it| delete(&it.key)));
        for candidate in parked.into_iter().chain(available) {
            let attempt = keys.key(Dir::Attempt, &candidate.id);
            let earlier = view.find(&attempt);
            let job = (earlier.is_some() || !candidate.is_plain)
                .then(|| as_held(view, &candidate, earlier.as_ref()));
            let last_worker = || view.value(&attempt).unwrap_or_default();
            let mut run = self.new_run(&policy, claim, job.as_ref());
            if let Some((run, job)) = run.as_mut().zip(job.as_ref())
                && run.is_isolated
                && has_trial(&trials, job)
            {
                (run.is_isolated, run.is_on_trial) = (false, true);
                run.start(self.step.now);
            }
            let is_suspect = run.as_ref().is_some_and(|run| run.is_isolated);
            let conflicts = |run: &Run| {
                (run.is_suspect() || run.is_last_retry)
                    && neighbours.iter().any(|other| run.conflicts_with(other))
            };
            let obstacle = job.as_ref().and_then(|job| {
                let random = self.random(overdue);
                if self.is_superseded(view, job) {
                    Some(Obstacle::Superseded)
                } else if let Some(to) = job.overdue(&policy, last_worker, self.step.now, random) {
                    Some(Obstacle::Overdue(Box::new(to)))
                } else if let Some(due) = self.blocked_until(view, &job.metadata) {
                    Some(Obstacle::Predecessor(due))
                } else if is_suspect && !*may_isolate {
                    Some(Obstacle::Budget)
                } else {
                    let may_defer = job.metadata.options.deferrals < DEFERRALS_MAX;
                    (may_defer && run.as_ref().is_some_and(conflicts))
                        .then_some(Obstacle::Neighbour)
                }
            });
            let is_delivered = obstacle.is_none();
            let is_isolated = is_delivered && is_suspect;
            if is_isolated && !ids.is_empty() {
                break;
            }
            // The size of a lone job does not matter.
            if wanted > 1 || overdue > 0 || !is_delivered {
                bytes +=
                    view.value_len(payload_key(keys, &candidate.id, candidate.is_plain).as_bytes());
                bytes += job
                    .as_ref()
                    .map_or(0, |it| it.metadata.options.header_bytes());
                if bytes > CLAIM_BYTES_MAX && ids.len() + overdue > 0 {
                    break;
                }
            }
            let claim_key = keys.key(Dir::Claim, &candidate.id);
            match (job, obstacle) {
                (Some(job), Some(obstacle)) => self.set_aside(view, job, obstacle, plan),
                (job, _) => {
                    let ops = &mut plan.txn.success;
                    if let Some(job) = job.as_ref().filter(|_| is_parked) {
                        ops.push(put(&keys.key(Dir::Item, &job.id), job.metadata.encode(), 0));
                    }
                    if let Some(job) = job.as_ref().filter(|_| run.iter().any(|it| it.is_on_trial))
                    {
                        trials.take(view, job.crashes());
                    }
                    suspect = job.filter(|_| is_isolated);
                    ops.push(put(&claim_key, claim.label.clone(), claim.lease));
                    // The attempt of a suspect counts only once it starts, because another job may crash the worker first.
                    if !is_isolated {
                        ops.push(put(&attempt, claim.label.clone(), 0));
                    }
                    if let Some(run) = run {
                        let key = keys.key(Dir::Run, &candidate.id);
                        ops.push(put(&key, run.encode(), claim.lease));
                    }
                    ids.push(candidate.id);
                }
            }
            overdue += usize::from(!is_delivered);
            if ids.len() == wanted || overdue == OVERDUE_MAX || is_isolated || is_parked {
                break;
            }
        }
        if let Some(mut budget) = budget.take() {
            if let Some(suspect) = &suspect {
                budget.take(suspect, policy.attempts);
            }
            plan.txn.success.extend(budget.into_op(keys));
        }
        plan.txn.success.extend(trials.ops());
        if view.has_tenants() && !is_parked {
            plan.txn.success.extend(self.pass_turns(view, &ids));
        }
        let rate = rate.filter(|_| !ids.is_empty());
        plan.txn
            .success
            .extend(rate.map(|it| it.take(keys, ids.len())));
        // A dead job may have unblocked its successor, and a backoff may be zero.
        plan.result.is_incomplete = overdue > 0 && ids.is_empty();
        ids
    }

    /// Returns the operations that record the last tenant that a claim serves at each priority.
    fn pass_turns(&self, view: &impl View, ids: &[String]) -> impl Iterator<Item = RequestOp> {
        ids.chunk_by(|a, b| id::priority(a) == id::priority(b))
            .filter_map(|ids| {
                let last = ids.last()?;
                let key = self.keys.turn(id::priority(last)?);
                let tenant = Bytes::from(format!("{:016x}", Tags::of(last).tenant));
                (view.value(&key).as_ref() != Some(&tenant)).then(|| put(&key, tenant, 0))
            })
    }

    fn set_aside(&self, view: &impl View, job: HeldJob, obstacle: Obstacle, plan: &mut Plan) {
        match obstacle {
            Obstacle::Superseded => self.delete_superseded(view, job, plan),
            Obstacle::Overdue(to) => self.dispose_overdue(view, job, *to, plan),
            Obstacle::Predecessor(due) => R::delay(self, view, job, due, plan),
            Obstacle::Budget => self.delay_suspect(view, job, PARKED, plan),
            Obstacle::Neighbour => self.defer(view, job, plan),
        }
    }

    fn dispose_overdue(
        &self,
        view: &impl View,
        job: HeldJob,
        mut disposition: Disposition,
        plan: &mut Plan,
    ) {
        if let Some(metadata) = disposition.metadata_mut()
            && job.abandoned() > 0
        {
            metadata.options.crashes = metadata.options.crashes.saturating_add(job.abandoned());
            self.record_failure(view, metadata, &job.id, "");
            plan.events.push(JobEvent::Failed);
        }
        if matches!(disposition, Disposition::Dead(_)) {
            plan.events.push(JobEvent::DeadLettered);
        }
        R::dispose(self, view, job, disposition, Vec::new(), plan);
    }
}

/// Whether a job other than a suspect may be available.
fn has_other_work(view: &impl View, keys: &Keys, max_attempts: Option<u32>) -> bool {
    view.available().enumerate().any(|(index, job)| {
        let attempt = view.find(&keys.key(Dir::Attempt, &job.id));
        index == OVERDUE_MAX || !as_held(view, &job, attempt.as_ref()).is_suspect(max_attempts)
    })
}

/// Whether a claim would find only suspects that exceed the isolation budget. The worker's limit on
/// attempts is unknown, so one crash counts.
pub fn has_only_excess_suspects(view: &impl View, keys: &Keys, now: u64) -> bool {
    view.find(&keys.isolation()).is_some()
        && !Budget::of(view, keys, 0, now).has_seat(view)
        && !has_other_work(view, keys, Some(1))
}

/// Describes an available job as if the next revision had claimed it.
fn as_held(view: &impl View, job: &Candidate, attempt: Option<&KeyValue>) -> HeldJob {
    let metadata = match job.is_plain {
        true => JobMetadata::default(),
        false => view.metadata(&job.key).unwrap_or_default(),
    };
    let payload = job.is_plain.then(Bytes::new);
    HeldJob::new(
        job.id.clone(),
        view.revision() + 1,
        payload,
        metadata,
        attempt,
    )
}
