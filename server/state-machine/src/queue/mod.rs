//! Job queues in the state machine: applies [`QueueStep`] entries, and answers queries about a queue.
//!
//! The rules are in `baton_recipes_core::job_queue::step`. This module gives its planner a view of the state and runs its plans.

mod available;
mod backpressure;
mod completion;
mod cost;
mod frozen;
mod staged;
mod summary;
mod turns;
mod view;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{RequestOp, TxnRequest};
use baton_proto::log::{Caller, QueueDelivery, QueueStep, QueueStepResult};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::step::{
    self, Current, Outlook, PREVIOUS_RULES_LEVEL, Plan, Planner, RULES_LEVEL, Rules, View,
};
use baton_recipes_core::job_queue::{Candidate, Keys, Policy, Run, id};

pub(crate) use self::available::Cursors;
use self::backpressure::{CEILING_FACTOR, Feed, Pressure};
use self::frozen::{Frozen, Level17, Level20, Level21};
use self::view::QueueView;
use crate::applied::Changes;
use crate::archive::{NoArchive, ResponseContext};
use crate::dedup::RetryableRequest;
use crate::revision::NextRevision;
use crate::txn::{self, Branches};
use crate::{ApplyError, Archive, Effect, Response, State};

/// Interval at which the idle workers of a held queue look for a turn, which no key announces.
const HELD_POLL_MS: u64 = 500;

/// The response to a [`QueueStep`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueStepOutcome {
    /// The part that is stored to deduplicate retries.
    pub result: QueueStepResult,
    /// The jobs of all deliveries, in order. Empty on members that do not await the response, and in a stored response.
    pub jobs: Vec<pb::Job>,
    /// The queue's policy. Empty in a stored response.
    pub policy: Policy,
}

impl From<QueueStepResult> for Response {
    fn from(result: QueueStepResult) -> Self {
        Self::QueueStep(Box::new(QueueStepOutcome {
            result,
            ..QueueStepOutcome::default()
        }))
    }
}

/// The state machine's part of a version of the [`Rules`]. The provided methods are the current rules.
trait Executor: Rules {
    /// Whether follow-ups that a capacity limits and that can never fit are invalid.
    const REFUSES_OVERSIZED_FAN_OUT: bool = true;

    fn plan(planner: &Planner<'_, Self>, mut view: QueueView<'_>) -> Option<Plan> {
        if planner.claim().is_some() {
            view = view.under_pressure(planner.step().now);
            view.is_halted = frozen::halted_by(view.state, view.keys, view.archive).is_some();
        } else if planner.is_upkeep() {
            view.lifted_holds = view.state.lifted_holds(view.keys, view.archive);
        }
        planner.plan(&view)
    }

    /// See [`State::hold_back`].
    fn hold_back(
        state: &mut State,
        source: &Keys,
        now: u64,
        feeds: &[Feed<'_>],
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        state.hold_back(source, now, feeds, archive, changes);
    }

    /// See [`State::lift_holds`].
    fn lift_holds(state: &mut State, target: &Keys, archive: &dyn Archive, changes: &mut Changes) {
        state.lift_holds(target, archive, changes);
    }

    fn run_and_complete(
        state: &mut State,
        caller: Option<&Caller>,
        step: &QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        state.run_and_complete::<Self>(caller, step, plan, archive, changes)
    }
}

impl Executor for Current {}

impl State {
    pub(crate) fn queue_step(
        &mut self,
        caller: Option<&Caller>,
        step: &QueueStep,
        context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        match step.rules {
            RULES_LEVEL => self.run_step::<Current>(caller, step, context, changes),
            21 => self.run_step::<Level21>(caller, step, context, changes),
            20 => self.run_step::<Level20>(caller, step, context, changes),
            17 => self.run_step::<Level17>(caller, step, context, changes),
            0 => self.run_step::<Frozen>(caller, &frozen::effective(step), context, changes),
            _ => Err(ApplyError::Malformed),
        }
    }

    fn run_step<R: Executor>(
        &mut self,
        caller: Option<&Caller>,
        step: &QueueStep,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let archive = response_context.archive;
        let mut planner = Planner::<R>::with_rules(step).map_err(|_| ApplyError::Malformed)?;
        self.alarms.admit()?;
        for claim in step.claims.iter().filter(|claim| claim.waiter == 0) {
            self.alarms.admit_growth()?;
            if !self.leases.contains(claim.lease) {
                return Err(ApplyError::LeaseNotFound);
            }
        }
        let policy = self.queue_policy(planner.keys(), archive);
        let (mut is_first, mut is_refused) = (true, false);
        loop {
            let claim = planner.claim();
            let waiter = claim.and_then(|claim| claim.caller.as_ref());
            if waiter.is_some_and(|waiter| self.has_stored_response(waiter, caller)) {
                planner.skip_claim();
                continue;
            }
            if claim.is_some() {
                self.queue_cursors.advance(&self.index, planner.keys());
            }
            let view = QueueView::new(self, planner.keys(), policy, archive);
            let Some(mut plan) = R::plan(&planner, view) else {
                break;
            };
            let (served, finishes) = (planner.deliveries().len(), !plan.result.finished.is_empty());
            if is_first && begins_list(step) && !plan.result.is_full {
                let added = step.remaining.saturating_add(plan.events.len() as u64);
                // The jobs of later steps are assumed to be as large as these.
                let each = step::stored_bytes(step, 0) / step.push.len() as u64;
                let prefix = planner.keys().root().as_bytes();
                self.check_room(prefix, added, added.saturating_mul(each))?;
            }
            let outcome = match plan.completions.is_empty() {
                true => self.run_plan(caller, step, &plan, archive, changes),
                false => R::run_and_complete(self, caller, step, &mut plan, archive, changes),
            };
            match outcome {
                Ok(()) => {
                    report(step, &mut plan, changes);
                    planner.advance(plan, self.revision);
                }
                Err(error) if is_first => return Err(error),
                // An error must change nothing, so a step that has taken effect ends here. The next one reports the error.
                Err(_) => {
                    is_refused = true;
                    break;
                }
            }
            if let Some((waiter, delivery)) = waiter.zip(planner.deliveries().get(served)) {
                self.remember_handoff(waiter, delivery, changes);
            }
            if R::HAS_OUTCOMES && !self.backpressure().is_empty() {
                if finishes {
                    self.note_finished(planner.keys(), step, planner.finished(), archive, changes);
                } else if let Some(delivery) = planner.deliveries().get(served) {
                    self.note_claimed(planner.keys(), step.now, &delivery.ids, archive, changes);
                }
            }
            is_first = changes.events.is_empty() && step.push.is_empty() && step.finish.is_empty();
        }
        if R::HAS_PIPELINES {
            R::lift_holds(self, planner.keys(), archive, changes);
        }
        let view = QueueView::new(self, planner.keys(), policy, archive);
        let mut jobs = Vec::new();
        for delivery in planner
            .deliveries()
            .iter()
            .filter(|_| response_context.is_awaited)
        {
            jobs.extend(step::delivered(&view, planner.keys(), delivery));
        }
        let mut result = planner.into_result();
        result.is_incomplete |= is_refused;
        let outcome = QueueStepOutcome {
            result,
            jobs,
            policy,
        };
        Ok(Response::QueueStep(Box::new(outcome)))
    }

    /// Whether a waiter's request ID has a stored response, or is about to get that of the step.
    fn has_stored_response(&self, waiter: &Caller, proposer: Option<&Caller>) -> bool {
        RetryableRequest::by(waiter, self.dedup_rules, || 0).is_some_and(|call| {
            self.dedup.contains(&call) || proposer.is_some_and(|it| it.retry_id == waiter.retry_id)
        })
    }

    /// Stores a handoff as the response to the waiter's call, so that a retry of the call finds its jobs.
    fn remember_handoff(
        &mut self,
        waiter: &Caller,
        delivery: &QueueDelivery,
        changes: &mut Changes,
    ) {
        if let Some(call) = RetryableRequest::by(waiter, self.dedup_rules, || 0) {
            let result = QueueStepResult {
                deliveries: vec![delivery.clone()],
                ..QueueStepResult::default()
            };
            changes
                .rows
                .extend(self.dedup.keep(call, self.revision, &result.into()));
        }
    }

    /// Checks a plan like a transaction, and runs it without building a response.
    fn run_plan(
        &mut self,
        caller: Option<&Caller>,
        step: &QueueStep,
        plan: &Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        check_refusal(plan)?;
        if !plan.txn.success.is_empty() {
            let branches = self.admit_plan(caller, &plan.txn, archive)?;
            // A list reserves no room, so concurrent lists may need more than the quota to complete.
            let factor = if step.is_admitted { CEILING_FACTOR } else { 1 };
            self.check_scaled_quotas(&plan.txn, &branches, factor)?;
            self.write_plan(plan, &branches, archive, changes);
        }
        Ok(())
    }

    /// Checks a plan like a transaction, except against the quotas.
    fn admit_plan(
        &self,
        caller: Option<&Caller>,
        txn: &TxnRequest,
        archive: &dyn Archive,
    ) -> Result<Branches, ApplyError> {
        if txn::may_grow(txn) {
            self.alarms.admit_growth()?;
        }
        let branches = Branches::decide(self, txn, archive);
        self.admit_changes(caller, txn, &branches)?;
        Ok(branches)
    }

    fn write_plan(
        &mut self,
        plan: &Plan,
        branches: &Branches,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let ops = &plan.txn.success;
        let (mut nested, mut start) = (branches.walk().skip(1), 0);
        for end in plan.breaks.iter().copied().chain([ops.len()]) {
            let mut next = NextRevision::begin(self, changes);
            write(&mut next, &ops[start..end], &mut nested, archive);
            next.commit();
            start = end;
        }
    }

    /// Returns a queue's stored policy.
    pub fn queue_policy(&self, keys: &Keys, archive: &dyn Archive) -> Policy {
        let stored = self.stored_value(&keys.policy(), archive);
        stored.map_or_else(Policy::default, |value| Policy::decode(&value))
    }

    /// Returns the number of a queue's jobs that are not dead.
    pub fn queue_len(&self, keys: &Keys) -> u64 {
        step::len(&QueueView::new(self, keys, Policy::default(), &NoArchive))
    }

    /// Returns the number of those jobs that were pushed directly, which the capacity limits.
    pub fn direct_len(&self, keys: &Keys) -> u64 {
        step::direct_len(&QueueView::new(self, keys, Policy::default(), &NoArchive))
    }

    /// Returns a queue for which a queue withholds the jobs of some tenant.
    pub fn held_back_by(&self, keys: &Keys, archive: &dyn Archive) -> Option<String> {
        let target = Pressure::on(self, keys, 0, archive).and_then(|it| it.target());
        target
            .or_else(|| frozen::halted_by(self, keys, archive))
            .map(str::to_owned)
    }

    /// Describes the work that a claim at `now` would find, counting up to `limit` jobs.
    pub fn queue_outlook(
        &self,
        keys: &Keys,
        now: u64,
        limit: usize,
        archive: &dyn Archive,
    ) -> Outlook {
        let mut view = self.queue_view(keys, archive).under_pressure(now);
        view.is_halted = frozen::halted_by(self, keys, archive).is_some();
        let mut outlook = step::outlook(&view, keys, now, limit);
        if view.pressure.is_some() {
            outlook
                .next_slot
                .get_or_insert(now.saturating_add(HELD_POLL_MS));
        }
        outlook
    }

    /// Whether a claim at `now` would find only suspects that exceed the isolation budget.
    pub fn has_only_excess_suspects(&self, keys: &Keys, now: u64, archive: &dyn Archive) -> bool {
        step::has_only_excess_suspects(&self.queue_view(keys, archive), keys, now)
    }

    /// Whether a job waits for a set, or the set is open because such a job may yet be pushed.
    pub fn is_set_pending(&self, keys: &Keys, set: u64) -> bool {
        QueueView::new(self, keys, Policy::default(), &NoArchive).is_awaited(set)
            || self.exists(&keys.open_set(set))
    }

    /// Counts the dead jobs that retention spares. Visits every set.
    pub fn dead_parts_of_pending_sets(&self, keys: &Keys) -> u64 {
        let sets = self
            .index
            .directories()
            .queues
            .get(keys)
            .sets
            .with_dead_parts();
        sets.filter(|(tag, _)| self.is_set_pending(keys, *tag))
            .map(|(_, dead)| dead)
            .sum()
    }

    /// Returns the time at which an empty step with these `rules` will change a queue, or 0 if it
    /// does at `now`.
    pub fn next_queue_upkeep(
        &self,
        keys: &Keys,
        rules: u32,
        now: u64,
        archive: &dyn Archive,
    ) -> Option<u64> {
        let step = QueueStep {
            queue: keys.name().to_owned(),
            now,
            ..QueueStep::default()
        };
        let policy = self.queue_policy(keys, archive);
        let view = || QueueView::new(self, keys, policy, archive);
        let plan = match rules {
            PREVIOUS_RULES_LEVEL => Level21::plan(&Planner::with_rules(&step).ok()?, view()),
            _ => Current::plan(&Planner::new(&step).ok()?, view()),
        };
        match plan?.txn.success.is_empty() {
            true => Some(keys.parse_later(view().delayed().next()?)?.0),
            false => Some(0),
        }
    }

    /// Returns the first jobs that can be claimed together at `now`, up to `limit`.
    pub fn next_jobs(
        &self,
        keys: &Keys,
        now: u64,
        limit: usize,
        archive: &dyn Archive,
    ) -> Vec<Candidate> {
        self.queue_view(keys, archive)
            .under_pressure(now)
            .available()
            .take(limit)
            .collect()
    }

    /// Returns a queue's unclaimed jobs in delivery order, whatever the tenants' turn and limit.
    pub fn available_jobs<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = Candidate> {
        self.jobs_in_turns(keys, None, |_| None, |_| usize::MAX)
    }

    /// Returns a priority and a create revision before which no job of a queue is available.
    pub fn available_from(&self, keys: &Keys) -> (u32, i64) {
        // The cursor does not cover the jobs of tenants.
        if !self.index.directories().queues.get(keys).tenants.is_empty() {
            return (0, 0);
        }
        match self.queue_cursors.available(&self.index, keys).next() {
            Some(job) => (id::priority(&job.id).unwrap_or(0), job.create_revision),
            None => (u16::MAX.into(), i64::MAX),
        }
    }

    /// See [`turns::in_turns`], whose allocations a queue without tenants avoids.
    fn jobs_in_turns<'a>(
        &'a self,
        keys: &'a Keys,
        limit: Option<u32>,
        last: impl Fn(u32) -> Option<u64> + Copy + 'a,
        allowance: impl Fn(u64) -> usize + Copy + 'a,
    ) -> impl Iterator<Item = Candidate> {
        let tenants = &self.index.directories().queues.get(keys).tenants;
        let jobs = self
            .queue_cursors
            .available(&self.index, keys)
            .take(allowance(0));
        let mut jobs = match tenants.is_empty() {
            true => (Some(jobs), None),
            false => (
                None,
                Some(Box::new(turns::in_turns(
                    keys, tenants, jobs, limit, last, allowance,
                ))),
            ),
        };
        std::iter::from_fn(move || match &mut jobs {
            (Some(jobs), _) => jobs.next(),
            (None, in_turns) => in_turns.as_mut()?.next(),
        })
    }

    /// Returns the jobs of a delivery that are still claimed with its fencing token.
    pub fn delivered_jobs(
        &self,
        keys: &Keys,
        delivery: &QueueDelivery,
        archive: &dyn Archive,
    ) -> Vec<pb::Job> {
        step::delivered(&self.queue_view(keys, archive), keys, delivery).collect()
    }

    /// Returns the run of the claim with this fencing token, if it has one.
    pub fn job_run(&self, keys: &Keys, id: &str, token: i64, archive: &dyn Archive) -> Option<Run> {
        step::run_of(
            &QueueView::new(self, keys, Policy::default(), archive),
            keys,
            id,
            token,
        )
    }

    fn queue_view<'a>(&'a self, keys: &'a Keys, archive: &'a dyn Archive) -> QueueView<'a> {
        QueueView::new(self, keys, self.queue_policy(keys, archive), archive)
    }
}

/// Whether `step` is the first of several that push one list.
fn begins_list(step: &QueueStep) -> bool {
    step.remaining > 0 && !step.is_admitted && !step.push.is_empty()
}

fn check_refusal(plan: &Plan) -> Result<(), ApplyError> {
    plan.refusal
        .as_deref()
        .map_or(Ok(()), |why| Err(ApplyError::InvalidPush(why.into())))
}

/// Reports the events of a plan of `step` that has been written.
fn report(step: &QueueStep, plan: &mut Plan, changes: &mut Changes) {
    if !plan.events.is_empty() {
        changes.effects.push(Effect::JobsChanged {
            queue: step.queue.clone(),
            events: std::mem::take(&mut plan.events),
        });
    }
}

fn write(
    next: &mut NextRevision<'_>,
    ops: &[RequestOp],
    branches: &mut impl Iterator<Item = bool>,
    archive: &dyn Archive,
) {
    let response_context = ResponseContext {
        archive,
        is_awaited: false,
    };
    for op in ops {
        match &op.request {
            Some(Request::RequestPut(put)) => drop(next.put(put, response_context)),
            Some(Request::RequestDeleteRange(delete)) => {
                drop(next.delete_range(delete, response_context))
            }
            Some(Request::RequestTxn(nested)) => {
                let ops = txn::taken(nested, branches.next().unwrap_or_default());
                write(next, ops, branches, archive);
            }
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}
