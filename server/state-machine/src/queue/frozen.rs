//! The rules of feature levels 12 to 21, as far as they differ from the current ones.
//!
//! **Do not fix anything here.** These steps are in the WALs of earlier releases, and during an upgrade members of those releases
//! apply them too. The golden tests pin their effect. A step without `has_job_options` has the rules of levels 12 and 13.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::empty;

use baton_proto::etcdserverpb::{RequestOp, TxnRequest};
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Caller, QueueStep};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::step::{Origin, Plan, Planner, Rules, View, len, outlook};
use baton_recipes_core::job_queue::{
    Candidate, Dir, Disposition, HeldJob, JobMetadata, JobOptions, Keys, Policy, Run, id, promote,
};
use baton_recipes_core::txn::{delete, put};
use bytes::Bytes;

use super::backpressure::{Feed, reachable};
use super::view::QueueView;
use super::{Executor, report, turns};
use crate::applied::Changes;
use crate::index::merged;
use crate::{ApplyError, Archive, State};

const PROMOTE_MAX: usize = 128;
const DELAYED_PER_REVISION: usize = 256;
/// Maximum number of entries that the search for a delayed job examines.
const SEARCHED_MAX: usize = 4096;

/// The rules of level 21. A source delivers no job while a target that it has overfilled has more
/// jobs than its capacity.
pub(super) struct Level21;

impl Rules for Level21 {
    const HAS_OUTCOMES: bool = false;
}

impl Executor for Level21 {
    fn plan(planner: &Planner<'_, Self>, mut view: QueueView<'_>) -> Option<Plan> {
        let (state, keys, archive) = (view.state, view.keys, view.archive);
        view.is_halted = planner.claim().is_some() && halted_by(state, keys, archive).is_some();
        if planner.is_upkeep() {
            let targets = view.index.overfilled.iter();
            let relieved = targets.filter(|it| !is_over_capacity(state, it, archive));
            let relieved = relieved.map(|target| keys.key(Dir::Overfilled, target));
            view.lifted_holds = relieved.take(PROMOTE_MAX).collect();
        }
        planner.plan(&view)
    }

    fn hold_back(
        state: &mut State,
        source: &Keys,
        _: u64,
        feeds: &[Feed<'_>],
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let feeds = feeds.iter().filter(|it| it.added().next().is_some());
        let targets: BTreeSet<_> = feeds.map(|it| it.step.queue.as_str()).collect();
        let ops = targets
            .into_iter()
            .filter(|it| *it != source.name() && is_over_capacity(state, it, archive))
            .map(|target| source.key(Dir::Overfilled, target))
            .filter(|key| !state.exists(key))
            .map(|key| put(&key, Bytes::new(), 0));
        state.write_ops(ops.collect(), archive, changes);
    }

    fn lift_holds(state: &mut State, target: &Keys, archive: &dyn Archive, changes: &mut Changes) {
        let queues = &state.index.directories().queues;
        let mut sources = queues.sources_of(target.name()).peekable();
        if sources.peek().is_none() || is_over_capacity(state, target.name(), archive) {
            return;
        }
        let sources = sources.filter_map(|name| Keys::new(str::from_utf8(name).ok()?).ok());
        let ops = sources.map(|source| delete(&source.key(Dir::Overfilled, target.name())));
        state.write_ops(ops.collect(), archive, changes);
    }
}

/// Returns the queue for which [`Level21`] withholds all jobs of `source`, if any.
pub(super) fn halted_by<'a>(
    state: &'a State,
    source: &Keys,
    archive: &'a dyn Archive,
) -> Option<&'a str> {
    let targets = |queue: &str| {
        let targets = state
            .index
            .directories()
            .queues
            .named(queue)
            .overfilled
            .iter();
        targets
            .map(|it| &**it)
            .filter(move |it| is_over_capacity(state, it, archive))
    };
    targets(source.name()).find(|target| !reachable(target, targets).contains(source.name()))
}

fn is_over_capacity(state: &State, queue: &str, archive: &dyn Archive) -> bool {
    Keys::new(queue).is_ok_and(|keys| {
        let capacity = state.queue_policy(&keys, archive).capacity;
        capacity.is_some_and(|capacity| state.queue_len(&keys) > capacity)
    })
}

/// The rules of level 20.
pub(super) struct Level20;

impl Rules for Level20 {
    const HAS_PIPELINES: bool = false;
    const HAS_OUTCOMES: bool = false;
}

impl Executor for Level20 {
    fn plan(planner: &Planner<'_, Self>, view: QueueView<'_>) -> Option<Plan> {
        planner.plan(&view)
    }
}

/// The rules of levels 17 to 19.
pub(super) struct Level17;

impl Rules for Level17 {
    const HAS_RELATIONS: bool = false;
    const LIMITS_ISOLATION: bool = false;
    const HAS_PIPELINES: bool = false;
    const HAS_OUTCOMES: bool = false;

    fn promotions(planner: &Planner<'_, Self>, view: &impl View) -> Vec<RequestOp> {
        promotions(planner, view)
    }

    /// The running attempt of a replaced job is its last, after which the job is dead-lettered.
    fn supersede(planner: &Planner<'_, Self>, view: &impl View, id: &str) -> Vec<RequestOp> {
        let Some((entry, metadata)) = planner.entry(view, id, &JobMetadata::default()) else {
            return Vec::new();
        };
        let keys = planner.keys();
        let [claim, attempt] = [Dir::Claim, Dir::Attempt].map(|dir| view.find(&keys.key(dir, id)));
        let token = claim.as_ref().map_or(i64::MAX, |it| it.create_revision);
        let mut job = HeldJob::new(id.to_owned(), token, None, metadata, attempt.as_ref());
        let used = job.attempt - u32::from(claim.is_none());
        job.metadata.options.superseded_at = Some(used.max(1));
        let value = job.metadata.encode();
        match used > 0 && keys.tail(Dir::Later, &entry).is_some() {
            true => vec![delete(&entry), put(&keys.key(Dir::Item, id), value, 0)],
            false => vec![put(&entry, value, 0)],
        }
    }
}

impl Executor for Level17 {
    const REFUSES_OVERSIZED_FAN_OUT: bool = false;

    fn plan(planner: &Planner<'_, Self>, view: QueueView<'_>) -> Option<Plan> {
        planner.plan(&FrozenView {
            view,
            has_job_options: true,
            is_level_17: true,
        })
    }
}

/// Only a claim promotes jobs, by due time, and only if the queue has a free slot.
fn promotions<R: Rules>(planner: &Planner<'_, R>, view: &impl View) -> Vec<RequestOp> {
    let (step, keys) = (planner.step(), planner.keys());
    let first = view.keys(Dir::Later).take(PROMOTE_MAX);
    let delayed = first.filter_map(|key| Some((keys.parse_later(key)?, key)));
    let mut due = delayed
        .take_while(|((due, _), _)| *due <= step.now)
        .peekable();
    if step.claims.is_empty() || due.peek().is_none() || outlook(view, keys, step.now, 0).slots == 0
    {
        return Vec::new();
    }
    let entry = |key| view.pair(Bytes::copy_from_slice(key));
    due.filter_map(|((_, id), key)| Some(promote(keys, &id, &entry(key)?)))
        .collect()
}

/// The rules of levels 12 to 16.
pub(super) struct Frozen;

/// Returns a step without the fields that its level ignores.
pub(super) fn effective(step: &QueueStep) -> Cow<'_, QueueStep> {
    if step.has_job_options {
        return Cow::Borrowed(step);
    }
    let mut step = step.clone();
    for finish in &mut step.finish {
        finish.follow_ups.clear();
        if finish.action() == Action::Return {
            finish.retry_ms = None;
        }
    }
    for claim in &mut step.claims {
        (claim.enforce_time_limit, claim.isolate) = (false, false);
    }
    Cow::Owned(step)
}

impl Rules for Frozen {
    const PROTECTS_LAST_RETRY: bool = false;
    const HAS_RELATIONS: bool = false;
    const LIMITS_ISOLATION: bool = false;
    const HAS_PIPELINES: bool = false;
    const HAS_OUTCOMES: bool = false;

    fn promotions(planner: &Planner<'_, Self>, view: &impl View) -> Vec<RequestOp> {
        promotions(planner, view)
    }

    fn delayed_per_revision(step: &QueueStep) -> usize {
        match step.has_job_options {
            true => DELAYED_PER_REVISION,
            false => usize::MAX,
        }
    }

    /// Without job options, a job has no failure history and no successor.
    fn dispose(
        planner: &Planner<'_, Self>,
        view: &impl View,
        job: HeldJob,
        mut disposition: Disposition,
        results: Vec<RequestOp>,
        plan: &mut Plan,
    ) {
        if planner.step().has_job_options {
            return planner.dispose(view, job, disposition, results, plan);
        }
        if let Some(metadata) = disposition.metadata_mut() {
            metadata.options = JobOptions::default();
        }
        planner.dispose_without_handover(view, job, disposition, results, plan);
    }

    /// The claim and the attempt are deleted last, because the metrics of those releases would otherwise count a failure.
    fn delay(
        planner: &Planner<'_, Self>,
        view: &impl View,
        job: HeldJob,
        due: u64,
        plan: &mut Plan,
    ) {
        let attempt = view.find(&planner.keys().key(Dir::Attempt, &job.id));
        let start = plan.txn.success.len();
        planner.delay(view, job, due, plan);
        plan.txn.success[start..].rotate_left(1 + usize::from(attempt.is_some()));
    }

    /// A replaced job keeps its retries.
    fn supersede(_: &Planner<'_, Self>, _: &impl View, _: &str) -> Vec<RequestOp> {
        Vec::new()
    }
}

impl Executor for Frozen {
    fn plan(planner: &Planner<'_, Self>, view: QueueView<'_>) -> Option<Plan> {
        planner.plan(&FrozenView {
            view,
            has_job_options: planner.step().has_job_options,
            is_level_17: false,
        })
    }

    /// Follow-ups are checked on the state before the entry, and then planned again and written without a check.
    fn run_and_complete(
        state: &mut State,
        caller: Option<&Caller>,
        step: &QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        let whole = with_follow_ups(state, step, plan, archive)?;
        let branches = state.admit_plan(caller, &whole, archive)?;
        state.check_txn_quotas(&whole, &branches)?;
        state.write_unchecked(plan, archive, changes);
        for completion in &mut plan.completions {
            for follow_up in &step.finish[completion.index].follow_ups {
                let planner = Planner::<Self>::for_follow_ups(follow_up, Origin::default())
                    .expect("validated with its step");
                let view = state.queue_view(planner.keys(), archive);
                let mut push = Self::plan(&planner, view).unwrap_or_default();
                state.write_unchecked(&push, archive, changes);
                report(follow_up, &mut push, changes);
                completion.add_follow_ups(follow_up, &push.result);
            }
        }
        state.write_records::<Self>(step, plan, archive, changes);
        Ok(())
    }
}

/// Checks the capacity of the follow-ups' queues, and returns one transaction with the writes of the plan and its follow-ups.
fn with_follow_ups(
    state: &State,
    step: &QueueStep,
    plan: &Plan,
    archive: &dyn Archive,
) -> Result<TxnRequest, ApplyError> {
    let finished = step.finish.iter().zip(&plan.result.finished);
    let ended = finished
        .filter(|(finish, it)| it.is_dead || !it.is_lost && finish.action() == Action::Acknowledge);
    let (mut whole, ended) = (plan.txn.clone(), ended.count() as u64);
    let mut added: BTreeMap<&str, u64> = BTreeMap::new();
    let finishes = plan.completions.iter().map(|it| &step.finish[it.index]);
    for follow_up in finishes.flat_map(|finish| &finish.follow_ups) {
        let planner = Planner::<Frozen>::for_follow_ups(follow_up, Origin::default())
            .expect("validated with its step");
        let view = state.queue_view(planner.keys(), archive);
        if let Some(capacity) = view.policy().capacity {
            let added = added.entry(&follow_up.queue).or_default();
            *added += planner.added(&view);
            let freed = if follow_up.queue == step.queue {
                ended
            } else {
                0
            };
            if *added > freed && len(&view) + *added - freed > capacity {
                return Err(ApplyError::QueueFull(follow_up.queue.as_str().into()));
            }
        }
        let push = Frozen::plan(&planner, view).unwrap_or_default();
        whole.success.extend(push.txn.success);
    }
    Ok(whole)
}

/// Hides what later levels have added to a queue.
struct FrozenView<'a> {
    view: QueueView<'a>,
    has_job_options: bool,
    is_level_17: bool,
}

impl View for FrozenView<'_> {
    fn has_runs(&self) -> bool {
        self.has_job_options && self.view.has_runs()
    }

    fn runs_of_lease(&self, lease: i64) -> Vec<Run> {
        match self.is_level_17 {
            true => self.view.runs_of_lease(lease),
            false => Vec::new(),
        }
    }

    fn policy(&self) -> Policy {
        match self.has_job_options {
            true => self.view.policy(),
            false => self.view.policy().without_job_options(),
        }
    }

    fn metadata(&self, key: &[u8]) -> Option<JobMetadata> {
        match self.has_job_options {
            true => Some(JobMetadata::decode_without_relations(&self.value(key)?)),
            false => Some(JobMetadata::decode_without_options(&self.value(key)?)),
        }
    }

    /// Without job options, a write of the attempt key after the claim counts as an abandoned attempt.
    fn find(&self, key: &[u8]) -> Option<KeyValue> {
        let (mut found, keys) = (self.view.find(key)?, self.view.keys);
        if !self.has_job_options
            && let Some(id) = keys.id(Dir::Attempt, key)
            && let Some(claim) = self.view.find(&keys.key(Dir::Claim, id))
            && found.mod_revision > claim.create_revision
        {
            found.mod_revision = 0;
        }
        Some(found)
    }

    /// Finds a delayed job only if it was delayed when its deduplication key was last written, and a blocked job only in the group
    /// of `hint`. Level 17 finds both by ID.
    fn waiting_entry(&self, id: &str, hint: &JobMetadata) -> Option<Bytes> {
        if self.is_level_17 {
            return self.view.waiting_entry(id, hint);
        }
        let (keys, directories) = (self.view.keys, self.view.state.index.directories());
        let revision = self
            .find(&keys.key(Dir::Dedup, hint.key.as_ref()?))?
            .mod_revision;
        let prefix = keys.path(Dir::Later, "");
        let suffix = format!("-{}", id::to_segment(id));
        let start = Some((prefix.as_bytes(), revision));
        let delayed = directories
            .starting_at(prefix.clone().into_bytes(), start)
            .take_while(|it| it.create_revision == revision)
            .take(SEARCHED_MAX)
            .map(|it| Bytes::from(it.key()))
            .find(|key| key.ends_with(suffix.as_bytes()));
        let member = hint.group.as_ref().map(|group| keys.member(group, id));
        delayed.or_else(|| member.filter(|key| self.find(key).is_some()))
    }

    fn revision(&self) -> i64 {
        self.view.revision()
    }

    fn is_paused(&self) -> bool {
        self.view.is_paused()
    }

    fn value(&self, key: &[u8]) -> Option<Bytes> {
        self.view.value(key)
    }

    fn value_len(&self, key: &[u8]) -> usize {
        self.view.value_len(key)
    }

    fn count(&self, dir: Dir) -> u64 {
        self.view.count(dir)
    }

    fn keys(&self, dir: Dir) -> impl Iterator<Item = &[u8]> {
        self.view.keys(dir)
    }

    fn oldest(&self, name: &[u8], limit: usize) -> Vec<Bytes> {
        self.view.oldest(name, limit)
    }

    /// The tags of an ID have no meaning.
    fn available(&self) -> impl Iterator<Item = Candidate> {
        let QueueView {
            state, keys, index, ..
        } = self.view;
        let tagged = index
            .tenants
            .all()
            .flat_map(|(tag, _)| turns::of_tenant(keys, &index.tenants, tag));
        let mut tagged: Vec<_> = tagged.collect();
        tagged.sort_by(|a, b| a.order().cmp(&b.order()));
        let others = state.queue_cursors.available(&state.index, keys);
        merged(others, tagged.into_iter(), |a, b| {
            (a.order(), a.is_plain) < (b.order(), b.is_plain)
        })
    }

    fn delayed(&self) -> impl Iterator<Item = &[u8]> {
        self.keys(Dir::Later)
    }

    fn due_by_priority(&self, _: u64) -> impl Iterator<Item = Bytes> {
        empty()
    }

    fn parked(&self) -> impl Iterator<Item = &str> {
        empty()
    }

    fn workers(&self) -> BTreeSet<i64> {
        BTreeSet::new()
    }

    fn has_delivery_keys(&self) -> bool {
        false
    }

    fn has_tenants(&self) -> bool {
        false
    }

    fn claims_of_tenant(&self, _: u64) -> u64 {
        0
    }

    fn is_held_back(&self, _: u64) -> bool {
        false
    }

    fn follow_ups(&self) -> u64 {
        0
    }

    fn parts(&self, _: u64) -> (u64, u64) {
        (0, 0)
    }

    fn earlier_parts(&self, _: u64) -> u64 {
        0
    }

    fn is_awaited(&self, _: u64) -> bool {
        false
    }

    fn unblocked(&self) -> impl Iterator<Item = &str> {
        empty()
    }

    fn unblocked_by_deaths(&self) -> impl Iterator<Item = &str> {
        empty()
    }

    fn stranded(&self) -> impl Iterator<Item = &str> {
        empty()
    }

    fn ended_sets(&self) -> impl Iterator<Item = u64> {
        empty()
    }

    fn last_completed(&self, _: u64) -> Option<&str> {
        None
    }

    fn lifted_holds(&self) -> &[Bytes] {
        &[]
    }

    fn ended_predecessors(&self) -> impl Iterator<Item = &str> {
        empty()
    }
}
