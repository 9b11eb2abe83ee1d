//! Plans claims: promotion of due jobs, the choice of jobs, and handoff to waiters.

use baton_proto::log::{QueueClaim, QueueDelivery};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::finish::held;
use super::{Phase, Plan, Planner, View, with_attempts};
use crate::job_queue::policy::BATCH_MAX;
use crate::job_queue::{Candidate, Dir, HeldJob, JobMetadata, Keys, Policy, promote};
use crate::txn::{delete, if_created, if_modified, put};
use crate::wait_queue;

/// Maximum number of due jobs that one step makes available.
pub const PROMOTE_MAX: usize = 128;

/// Maximum payload bytes that one claim delivers or moves, unless its first job is larger. The response then stays below gRPC's
/// default limit of 4 MiB.
const CLAIM_BYTES_MAX: usize = 3 << 20;

/// Maximum number of abandoned jobs that one claim backs off or dead-letters.
const OVERDUE_MAX: usize = 64;

/// The work that a claim would find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// Number of jobs that are available or due, up to the requested limit.
    pub available: usize,
    /// Number of further claims that the queue allows: 0 while it is paused, and `usize::MAX` without a concurrency limit.
    pub slots: usize,
    /// Due time of the first delayed job, as Unix time in milliseconds.
    pub next_due: Option<u64>,
    /// The stored policy.
    pub policy: Policy,
}

/// Describes the work that a claim at `now` would find, counting up to `limit` jobs.
pub fn outlook(view: &impl View, keys: &Keys, now: u64, limit: usize) -> Outlook {
    let available = view.available().take(limit).count();
    let due = delayed(view, keys).take_while(|(due, ..)| *due <= now);
    Outlook {
        available: available + due.take(limit - available).count(),
        slots: slots(view),
        next_due: delayed(view, keys).next().map(|(due, ..)| due),
        policy: view.policy(),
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
        Some(pb::Job {
            fencing_token: job.token,
            attempt: job.attempt,
            ..job.metadata.into_proto(job.id, payload.unwrap_or_default())
        })
    })
}

fn payload_key(keys: &Keys, id: &str, is_plain: bool) -> String {
    keys.path(if is_plain { Dir::Job } else { Dir::Body }, id)
}

fn slots(view: &impl View) -> usize {
    match view.policy().concurrency {
        _ if view.is_paused() => 0,
        Some(limit) => u64::from(limit).saturating_sub(view.count(Dir::Claim)) as usize,
        None => usize::MAX,
    }
}

/// Returns the due time, id and key of the first delayed jobs.
fn delayed<'a>(
    view: &'a impl View,
    keys: &'a Keys,
) -> impl Iterator<Item = (u64, String, &'a [u8])> {
    let first = view.keys(Dir::Later).take(PROMOTE_MAX);
    first.filter_map(|key| keys.parse_later(key).map(|(due, id)| (due, id, key)))
}

impl Planner<'_> {
    pub(super) fn plan_promotion(&self, view: &impl View) -> Plan {
        let due = delayed(view, &self.keys).take_while(|(due, ..)| *due <= self.step.now);
        // Polling a paused or saturated queue must not write.
        let mut due = due.peekable();
        let mut plan = Plan {
            next: Phase::Claim(0),
            ..Plan::default()
        };
        if due.peek().is_some() && slots(view) > 0 {
            plan.txn.success.extend(due.filter_map(|(_, id, key)| {
                let entry = view.pair(Bytes::copy_from_slice(key))?;
                Some(promote(&self.keys, &id, &entry))
            }));
        }
        plan
    }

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
            if self.is_guarded {
                plan.txn.compare.push(if_created(key, claim.waiter));
            }
        }
        plan.result.deliveries = vec![QueueDelivery {
            lease: claim.lease,
            waiter: claim.waiter,
            fencing_token: 0,
            ids,
        }];
        plan
    }

    /// Claims the first available jobs and returns their ids. Overdue jobs among them are backed off or dead-lettered instead.
    fn choose(&self, view: &impl View, claim: &QueueClaim, plan: &mut Plan) -> Vec<String> {
        let keys = &self.keys;
        // Each job stores the label and the queue's name twice, which would multiply a long one.
        let fitting = CLAIM_BYTES_MAX / (2 * (keys.root().len() + claim.label.len()));
        let most = (claim.most as usize).min(fitting.clamp(1, BATCH_MAX));
        let wanted = most.min(slots(view));
        let mut ids = Vec::new();
        if wanted == 0 {
            return ids;
        }
        let policy = with_attempts(view, claim.attempts);
        let skip = match self.skip {
            0 => 0,
            skip => view
                .available()
                .take(skip.saturating_add(wanted))
                .count()
                .saturating_sub(wanted),
        };
        let (mut bytes, mut overdue) = (0, 0);
        for candidate in view.available().skip(skip) {
            let attempt = keys.key(Dir::Attempt, &candidate.id);
            let earlier = view.find(&attempt);
            let job = (earlier.is_some() || policy.attempts.is_some() && !candidate.is_plain)
                .then(|| as_held(view, &candidate, earlier.as_ref()));
            let last_worker = || view.value(&attempt).unwrap_or_default();
            let disposition = job.as_ref().and_then(|job| {
                job.overdue(&policy, last_worker, self.step.now, self.random(overdue))
            });
            // The size of a lone job does not matter.
            if wanted > 1 || overdue > 0 || disposition.is_some() {
                bytes +=
                    view.value_len(payload_key(keys, &candidate.id, candidate.is_plain).as_bytes());
                if bytes > CLAIM_BYTES_MAX && ids.len() + overdue > 0 {
                    break;
                }
            }
            let claim_key = keys.key(Dir::Claim, &candidate.id);
            if self.is_guarded {
                plan.txn.compare.extend([
                    if_created(&candidate.key, candidate.create_revision),
                    if_created(&claim_key, 0),
                    if_modified(&attempt, earlier.map_or(0, |key| key.mod_revision)),
                ]);
            }
            match job.zip(disposition) {
                Some((job, disposition)) => {
                    self.dispose(view, job, disposition, Vec::new(), plan);
                    overdue += 1;
                }
                None => {
                    plan.txn.success.extend([
                        put(&claim_key, claim.label.clone(), claim.lease),
                        put(&attempt, claim.label.clone(), 0),
                    ]);
                    ids.push(candidate.id);
                }
            }
            if ids.len() == wanted || overdue == OVERDUE_MAX {
                break;
            }
        }
        // A dead job may have unblocked its successor, and a backoff may be zero.
        plan.result.is_incomplete = overdue > 0 && ids.is_empty();
        ids
    }
}

/// Describes an available job as if the next revision had claimed it.
fn as_held(view: &impl View, job: &Candidate, attempt: Option<&KeyValue>) -> HeldJob {
    let metadata = match job.is_plain {
        true => JobMetadata::default(),
        false => JobMetadata::decode(&view.value(&job.key).unwrap_or_default()),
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
