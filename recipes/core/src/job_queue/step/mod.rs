//! The planner of a [`QueueStep`], which pushes or finishes jobs and then claims jobs.
//!
//! A step is a sequence of transactions, each planned from the state that the previous one left. The state machine runs them all
//! within one log entry.
//!
//! **Every member runs this code when it applies an entry.** A change to the operations or the result of a plan therefore needs a
//! new feature level. That includes the rules that the planner shares with portable clients: keys, ids, metadata, policy and
//! backoff. A golden test in the state machine pins them. Older log entries follow older [`Rules`].

mod claim;
mod completion;
mod dedup;
mod finish;
mod isolation;
mod promotion;
mod push;
mod rate;
mod rules;
mod run;
mod sets;
mod supersession;
mod trials;
mod uniqueness;
mod view;

use std::marker::PhantomData;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{
    QueueClaim, QueueDelivery, QueueFinished, QueuePush, QueueStep, QueueStepResult,
};

pub use claim::{CLAIM_BYTES_MAX, Outlook, delivered, has_only_excess_suspects, outlook};
pub use completion::{Completion, overdue_records};
pub use promotion::PROMOTE_MAX;
pub use push::{push_op, pushed};
pub use rules::{Current, PREVIOUS_RULES_LEVEL, RULES_LEVEL, Rules};
pub use run::run_of;
pub use sets::outcome;
pub use uniqueness::Origin;
pub use view::{View, direct_len, len};

use super::keys::Keys;
use super::{JobEvent, Policy, id};
use crate::txn::when;

/// A step that no correct proposer builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid queue step: {0}")]
pub struct InvalidStep(&'static str);

/// The parts of a step, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    Push,
    Finish,
    Promote,
    /// Serve the claim with this index.
    Claim(usize),
    #[default]
    Done,
}

/// The next transaction of a step.
#[derive(Debug, Default)]
pub struct Plan {
    /// The transaction. It has no operations if this part of the step has nothing to write.
    pub txn: TxnRequest,
    /// Positions in `txn.success` at which a new revision must begin.
    pub breaks: Vec<usize>,
    /// The acknowledged jobs that have follow-ups or are retained. The executor completes them after the transaction.
    pub completions: Vec<Completion>,
    /// The events of the jobs that the transaction changes.
    pub events: Vec<JobEvent>,
    /// This plan's part of the result, without fencing tokens.
    pub result: QueueStepResult,
    /// Why the step is refused, for the user. The executor then runs nothing.
    pub refusal: Option<String>,
    next: Phase,
}

/// The progress of one step.
#[derive(Debug)]
pub struct Planner<'a, R = Current> {
    rules: PhantomData<R>,
    step: &'a QueueStep,
    keys: Keys,
    /// Set if the step pushes follow-ups.
    origin: Option<Origin<'a>>,
    phase: Phase,
    result: QueueStepResult,
}

impl<'a> Planner<'a> {
    /// Returns a planner with the current rules. The caller must run each plan before the state can change.
    ///
    /// # Errors
    /// The step is invalid.
    pub fn new(step: &'a QueueStep) -> Result<Self, InvalidStep> {
        Self::with_rules(step)
    }
}

impl<'a, R: Rules> Planner<'a, R> {
    /// Like [`new`](Planner::new), with the rules `R`.
    ///
    /// # Errors
    /// The step is invalid.
    pub fn with_rules(step: &'a QueueStep) -> Result<Self, InvalidStep> {
        let keys = Keys::new(&step.queue).map_err(|_| InvalidStep("the queue name is invalid"))?;
        validate(step)?;
        let phase = match (step.push.is_empty(), step.finish.is_empty()) {
            (false, false) => return Err(InvalidStep("it both pushes and finishes jobs")),
            (false, true) => Phase::Push,
            (true, false) => Phase::Finish,
            (true, true) => Phase::Promote,
        };
        Ok(Self {
            rules: PhantomData,
            step,
            keys,
            origin: None,
            phase,
            result: QueueStepResult::default(),
        })
    }

    /// Returns a planner for the follow-ups of an acknowledgement. It ignores the capacity.
    ///
    /// # Errors
    /// The step is invalid.
    pub fn for_follow_ups(step: &'a QueueStep, origin: Origin<'a>) -> Result<Self, InvalidStep> {
        Ok(Self {
            origin: Some(origin),
            ..Self::with_rules(step)?
        })
    }

    /// The step.
    pub fn step(&self) -> &'a QueueStep {
        self.step
    }

    /// The keys of the step's queue.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The claim that the next plan serves, if any.
    pub fn claim(&self) -> Option<&'a QueueClaim> {
        match self.phase {
            Phase::Claim(index) => self.step.claims.get(index),
            _ => None,
        }
    }

    /// Moves on without serving the current [claim](Self::claim).
    pub fn skip_claim(&mut self) {
        if let Phase::Claim(index) = &mut self.phase {
            *index += 1;
        }
    }

    /// The deliveries so far.
    pub fn deliveries(&self) -> &[QueueDelivery] {
        &self.result.deliveries
    }

    /// The outcome of each element of the step's `finish`, once they have committed.
    pub fn finished(&self) -> &[QueueFinished] {
        &self.result.finished
    }

    /// Whether the step is empty, so that it only makes the transitions that no call asks for.
    pub fn is_upkeep(&self) -> bool {
        self.step.push.is_empty() && self.step.finish.is_empty() && self.step.claims.is_empty()
    }

    /// Plans the next transaction, or returns `None` if the step is complete.
    pub fn plan(&self, view: &impl View) -> Option<Plan> {
        match self.phase {
            Phase::Push => Some(self.plan_push(view).unwrap_or_else(|why| Plan {
                refusal: Some(why),
                ..Plan::default()
            })),
            Phase::Finish => Some(self.plan_finish(view)),
            Phase::Promote => {
                let mut plan = Plan {
                    txn: when(Vec::new(), R::promotions(self, view)),
                    next: Phase::Claim(0),
                    ..Plan::default()
                };
                if R::HAS_OUTCOMES {
                    self.end_sets(view, &mut plan);
                }
                Some(plan)
            }
            Phase::Claim(index) => Some(self.plan_claim(view, self.step.claims.get(index)?, index)),
            Phase::Done => None,
        }
    }

    /// Records that `plan` has committed at `revision`.
    pub fn advance(&mut self, mut plan: Plan, revision: i64) {
        for delivery in &mut plan.result.deliveries {
            delivery.fencing_token = revision;
        }
        if self.phase == Phase::Finish && !plan.txn.success.is_empty() {
            plan.result.finished_at = revision;
        }
        merge(&mut self.result, plan.result);
        self.phase = plan.next;
    }

    /// Returns the result of the plans that have committed.
    pub fn into_result(self) -> QueueStepResult {
        self.result
    }

    /// Returns the queue's policy with a call's limit on attempts, where 0 means none.
    fn policy(view: &impl View, attempts: u32) -> Policy {
        let policy = with_attempts(view, attempts);
        match R::HAS_OUTCOMES {
            true => policy.with_defaults(),
            false => policy,
        }
    }

    /// Returns the random number for the job at `index` of a plan (`SplitMix64`).
    fn random(&self, index: usize) -> u64 {
        let offset = (index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.step.seed.wrapping_add(offset);
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }
}

fn validate(step: &QueueStep) -> Result<(), InvalidStep> {
    let mut results = step.finish.iter().flat_map(|finish| &finish.results);
    let broken = if step.push.len() > id::INDEX_LIMIT {
        "it pushes too many jobs"
    } else if !step.push.iter().all(push::is_valid) {
        "a job to push is invalid"
    } else if results.any(|result| result.key.is_empty()) {
        "a result has no key"
    } else if step.claims.iter().any(|claim| claim.lease == 0) {
        "a claim has no lease"
    } else if !follow_ups(step).all(is_valid_follow_up) {
        "a follow-up is invalid"
    } else {
        return Ok(());
    };
    Err(InvalidStep(broken))
}

fn is_valid_follow_up(step: &QueueStep) -> bool {
    let only_pushes = !step.push.is_empty() && step.finish.is_empty() && step.claims.is_empty();
    only_pushes && Planner::new(step).is_ok()
}

/// Returns the follow-ups of all acknowledgements of a step.
pub fn follow_ups(step: &QueueStep) -> impl Iterator<Item = &QueueStep> {
    step.finish.iter().flat_map(|finish| &finish.follow_ups)
}

fn merge(result: &mut QueueStepResult, part: QueueStepResult) {
    // No `..`, so that a field added to the message must be handled here.
    let QueueStepResult {
        now,
        seed,
        is_full,
        duplicates,
        finished,
        deliveries,
        is_incomplete,
        finished_at,
        has_key_tags,
    } = part;
    if (now, seed) != (0, 0) {
        (result.now, result.seed) = (now, seed);
    }
    result.finished_at = result.finished_at.max(finished_at);
    result.is_full |= is_full;
    result.has_key_tags |= has_key_tags;
    result.is_incomplete |= is_incomplete;
    append(&mut result.duplicates, duplicates);
    append(&mut result.finished, finished);
    append(&mut result.deliveries, deliveries);
}

/// Like `extend`, but reuses the allocation of `more` if `list` is empty, as it usually is.
fn append<T>(list: &mut Vec<T>, more: Vec<T>) {
    match list.is_empty() {
        true => *list = more,
        false => list.extend(more),
    }
}

/// Like [`Planner::policy`], without the defaults.
fn with_attempts(view: &impl View, attempts: u32) -> Policy {
    view.policy().with_overrides(Policy {
        attempts: (attempts > 0).then_some(attempts),
        ..Policy::default()
    })
}

/// Whether a job has nothing but a payload and a priority, so that a single key stores it.
pub fn is_plain(job: &QueuePush) -> bool {
    job.group.is_empty() && job.key.is_empty() && job.due == 0 && !push::has_options(job)
}

/// Estimates the bytes that a step adds to the store, given the overhead of one key-value pair.
pub fn stored_bytes(step: &QueueStep, pair_overhead: u64) -> u64 {
    /// Length of a job's key without the queue's name, rounded up.
    const KEY_BYTES: usize = 64;
    let pair = |bytes: usize| pair_overhead + (KEY_BYTES + step.queue.len() + bytes) as u64;
    let pushes = step.push.iter().map(|job| {
        let headers = job.headers.iter().map(|it| it.0.len() + it.1.len());
        let names = [&job.group, &job.key, &job.tenant, &job.part_of, &job.after].map(String::len);
        let metadata: usize = headers.chain(names).sum();
        pair(job.payload.len()) + if is_plain(job) { 0 } else { 2 * pair(metadata) }
    });
    let results = step.finish.iter().flat_map(|finish| &finish.results);
    let results = results.map(|result| pair(result.key.len() + result.value.len()));
    let failures = step
        .finish
        .iter()
        .filter(|finish| matches!(finish.action(), Action::Fail | Action::Progress));
    let failures = failures.map(|finish| pair(finish.reason.len() + finish.stack_trace.len()));
    let outputs = step.finish.iter().filter_map(|it| it.output.as_ref());
    let outputs = outputs.map(|output| pair(output.len()));
    let follow_ups = follow_ups(step).map(|step| stored_bytes(step, pair_overhead));
    let claims = step.claims.iter().filter(|claim| claim.waiter == 0);
    let claims = claims.map(|claim| 2 * pair(claim.label.len()));
    let finishes = results.chain(failures).chain(outputs).chain(follow_ups);
    pushes.chain(finishes).chain(claims).sum()
}
