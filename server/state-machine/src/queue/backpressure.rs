//! Backpressure slows the tenant that fills a queue, and never refuses finished work.
//!
//! Follow-ups that leave their *target* full put a [`Hold`] on the tenant of their job in its
//! *source* queue. The hold is *active* while the target is full and follow-ups of the tenant
//! [wait](FollowUps::waiting) there. That follows from the state, and the key is deleted only to
//! wake idle workers.
//!
//! The target's handlers may wait for a job of the source, so a held tenant gets a *turn* of one
//! claim every [`TURN_MS`] while the target is *stuck*: it has had claims for that long without an
//! acknowledgement, either at all or for this tenant. A target that is itself held is stuck if a
//! queue that it waits for is. A source does not wait for a target that waits for the source,
//! directly or through other queues.
//!
//! A quota also protects other users of the store. Far beyond it, a target is *overrun*: its holds
//! are active whatever its follow-ups do, even in a cycle, and their turns depend only on time.
//!
//! **Every member runs this code when it applies an entry**, like the planner. The keys are written
//! without checks: a worker of the target may have no permission for the source, and no limit
//! must keep a pipeline from draining.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueFinish, QueueFinished, QueuePush, QueueStep};
use baton_recipes_core::job_queue::step::{PROMOTE_MAX, Plan};
use baton_recipes_core::job_queue::{Dir, Keys, Tags};
use baton_recipes_core::txn::{delete, put};
use bytes::Bytes;

use crate::applied::Changes;
use crate::directories::{FollowUps, Hold, Holds};
use crate::prefixes::prefixes_of;
use crate::{Archive, KeyRange, State};

/// Time between the turns of a held tenant.
const TURN_MS: u64 = 5000;

/// The value of a hold whose turn has been passed on. Progress in the target does not revoke it.
const PASSED: u64 = 0;

/// The multiple of a quota beyond which a queue is overrun. The minimums leave room for a
/// recursion that ends by itself.
pub(super) const CEILING_FACTOR: u64 = 10;
const OVERRUN_JOBS_MIN: u64 = 10_000;
const OVERRUN_BYTES_MIN: u64 = 4 << 20;

/// Number of follow-ups up to which a queue is not blamed for the bytes of a quota, which it may
/// share with other keys.
const BLAMELESS_JOBS_MAX: u64 = 100;

/// The follow-ups that one acknowledgement has pushed to one queue.
pub(super) struct Feed<'a> {
    /// ID of the acknowledged job.
    pub job: &'a str,
    pub step: &'a QueueStep,
    pub plan: Plan,
}

impl Feed<'_> {
    /// Returns the follow-ups that were not skipped as duplicates.
    pub fn added(&self) -> impl Iterator<Item = &QueuePush> {
        let mut duplicates = self.plan.result.duplicates.iter().peekable();
        let jobs = self.step.push.iter().enumerate();
        jobs.filter(move |(index, _)| {
            duplicates
                .next_if(|it| it.index as usize == *index)
                .is_none()
        })
        .map(|(_, job)| job)
    }
}

/// Counts the follow-ups among `ids` for each tenant.
fn follow_ups_by_tenant<'a>(ids: impl Iterator<Item = &'a String>) -> BTreeMap<u64, u64> {
    let mut counts = BTreeMap::new();
    for tags in ids.map(Tags::of).filter(|it| it.is_follow_up) {
        *counts.entry(tags.tenant).or_default() += 1;
    }
    counts
}

/// Whether progress should postpone `time`. It does so only every half period, to save writes.
fn is_soon(time: u64, now: u64) -> bool {
    time < now.saturating_add(TURN_MS / 2)
}

fn is_held(pressure: Option<&Pressure<'_>>, tenant: u64) -> bool {
    pressure.is_some_and(|it| it.active(tenant).next().is_some())
}

/// A full queue that a source waits for.
struct Target<'a> {
    name: &'a str,
    holds: &'a BTreeSet<Hold>,
    follow_ups: &'a FollowUps,
    /// The queues with claims, among the target and those that it waits for.
    busy: Vec<Busy<'a>>,
    is_overrun: bool,
}

impl Target<'_> {
    fn is_active(&self, hold: &Hold) -> bool {
        self.is_overrun || self.follow_ups.waiting(hold.waiting) > 0
    }
}

struct Busy<'a> {
    follow_ups: &'a FollowUps,
    /// Whether the queue is stuck for all tenants.
    is_stuck: bool,
}

/// Returns the key with the time from which a target's claims count as stuck.
fn progress_key(target: &Keys) -> Bytes {
    target.key(Dir::Delivery, "progress")
}

/// The backpressure on one source at one time.
pub(super) struct Pressure<'a> {
    state: &'a State,
    archive: &'a dyn Archive,
    source: &'a Keys,
    now: u64,
    targets: Vec<Target<'a>>,
}

impl<'a> Pressure<'a> {
    /// Returns `None` if the source waits for no queue.
    pub fn on(
        state: &'a State,
        source: &'a Keys,
        now: u64,
        archive: &'a dyn Archive,
    ) -> Option<Self> {
        let full = |queue| {
            let targets = state.backpressure().of_source(queue);
            targets.filter(move |(target, _)| state.is_full(target, archive))
        };
        let next = |queue| full(queue).map(|(target, _)| target);
        let busy = |queue: &str| {
            let keys = Keys::new(queue).ok().filter(|it| state.claims(it) > 0)?;
            Some(Busy {
                follow_ups: state.follow_ups(queue),
                is_stuck: state.next_turn(&progress_key(&keys), archive) <= now,
            })
        };
        let targets = full(source.name()).filter_map(|(name, holds)| {
            let (chain, is_overrun) = (reachable(name, next), state.is_overrun(name));
            (is_overrun || !chain.contains(source.name())).then(|| Target {
                is_overrun,
                name,
                holds,
                follow_ups: state.follow_ups(name),
                busy: chain.iter().filter_map(|it| busy(it)).collect(),
            })
        });
        let targets: Vec<_> = targets.collect();
        (!targets.is_empty()).then_some(Self {
            state,
            archive,
            source,
            now,
            targets,
        })
    }

    /// Returns the first queue that holds back some tenant.
    pub fn target(&self) -> Option<&'a str> {
        let holds_back = |target: &&Target<'_>| target.holds.iter().any(|it| target.is_active(it));
        self.targets.iter().find(holds_back).map(|it| it.name)
    }

    /// Returns the number of claims that a tenant may get.
    pub fn allowance(&self, tenant: u64) -> usize {
        let mut holds = self.active(tenant).peekable();
        if holds.peek().is_none() {
            return usize::MAX;
        }
        // One target is enough: its handlers may occupy the workers of the others.
        usize::from(holds.any(|(target, hold)| {
            if target.busy.is_empty() && !target.is_overrun {
                return false;
            }
            let is_stuck = |it: &Busy<'_>| it.is_stuck || it.follow_ups.claims(hold.waiting) > 0;
            let key = hold.key(self.source, target.name);
            match self.state.next_turn(&key, self.archive) {
                PASSED => true,
                time => time <= self.now && (target.is_overrun || target.busy.iter().any(is_stuck)),
            }
        }))
    }

    fn active(&self, tenant: u64) -> impl Iterator<Item = (&Target<'a>, Hold)> {
        self.targets.iter().flat_map(move |target| {
            let bound = |waiting| Hold { tenant, waiting };
            let holds = target.holds.range(bound(0)..=bound(u64::MAX));
            let active = holds.filter(move |it| target.is_active(it));
            active.map(move |hold| (target, *hold))
        })
    }

    /// Returns the keys of a tenant's active holds.
    fn keys(&self, tenant: u64) -> impl Iterator<Item = Bytes> {
        self.active(tenant)
            .map(|(target, hold)| hold.key(self.source, target.name))
    }

    /// Whether an acknowledgement adds to a queue that holds back its tenant.
    fn is_fed_by(&self, finish: &QueueFinish) -> bool {
        let mut steps = finish.follow_ups.iter();
        let tenant = Tags::of(&finish.id).tenant;
        steps.any(|step| {
            self.active(tenant)
                .any(|(target, _)| target.name == step.queue)
        })
    }
}

/// Returns the queue `from`, and the queues to which a path leads from it.
pub(super) fn reachable<'a, I: Iterator<Item = &'a str>>(
    from: &'a str,
    targets: impl Fn(&'a str) -> I,
) -> BTreeSet<&'a str> {
    let (mut seen, mut unvisited) = (BTreeSet::from([from]), vec![from]);
    while let Some(queue) = unvisited.pop() {
        unvisited.extend(targets(queue).filter(|it| seen.insert(it)));
    }
    seen
}

/// The new time of the next turn for each key, or `None` to delete the key.
type Turns = BTreeMap<Bytes, Option<u64>>;

impl State {
    pub(super) fn backpressure(&self) -> &Holds {
        &self.index.directories().queues.holds
    }

    fn follow_ups(&self, queue: &str) -> &FollowUps {
        &self.index.directories().queues.named(queue).follow_ups
    }

    fn claims(&self, keys: &Keys) -> usize {
        self.index.count(&KeyRange::in_queue(keys, Dir::Claim))
    }

    /// Whether a queue has more follow-ups than its capacity, or exceeds a quota.
    fn is_full(&self, queue: &str, archive: &dyn Archive) -> bool {
        let Ok(keys) = Keys::new(queue) else {
            return false;
        };
        let exceeds = |used, limit: Option<u64>| limit.is_some_and(|limit| used > limit);
        let mut quotas = prefixes_of(&self.quotas.by_prefix, keys.root().as_bytes());
        exceeds(
            self.follow_ups(queue).backlog(),
            self.queue_policy(&keys, archive).capacity,
        ) || quotas.any(|(_, it)| {
            exceeds(it.usage.keys, it.limits.max_keys)
                || exceeds(it.usage.bytes, it.limits.max_bytes)
        })
    }

    /// Whether follow-ups have taken a queue far beyond a quota.
    fn is_overrun(&self, queue: &str) -> bool {
        let jobs = self.follow_ups(queue).live();
        let Some(keys) = Keys::new(queue).ok().filter(|_| jobs > BLAMELESS_JOBS_MAX) else {
            return false;
        };
        let overruns = |used: u64, limit: Option<u64>, min: u64| {
            limit.is_some_and(|limit| used > limit.saturating_mul(CEILING_FACTOR).max(min))
        };
        let mut quotas = prefixes_of(&self.quotas.by_prefix, keys.root().as_bytes());
        quotas.any(|(_, it)| {
            overruns(jobs, it.limits.max_keys, OVERRUN_JOBS_MIN)
                || overruns(it.usage.bytes, it.limits.max_bytes, OVERRUN_BYTES_MIN)
        })
    }

    fn next_turn(&self, key: &[u8], archive: &dyn Archive) -> u64 {
        let parse = || {
            str::from_utf8(&self.stored_value(key, archive)?)
                .ok()?
                .parse()
                .ok()
        };
        parse().unwrap_or(PASSED)
    }

    /// Returns keys of a source's holds that are not active. The target's steps delete most of
    /// them, but a purge, a new policy or a new quota does not. Visits every hold of the source.
    pub(super) fn lifted_holds(&self, source: &Keys, archive: &dyn Archive) -> Vec<Bytes> {
        let lifted = self
            .backpressure()
            .of_source(source.name())
            .flat_map(|(target, holds)| {
                let (is_full, follow_ups) =
                    (self.is_full(target, archive), self.follow_ups(target));
                let is_overrun = self.is_overrun(target);
                let lifted = holds.iter().filter(move |it| {
                    !is_full || !is_overrun && follow_ups.waiting(it.waiting) == 0
                });
                lifted.map(move |hold| hold.key(source, target))
            });
        // A hold of level 21 lasts until its excess, which counts as direct pushes, has drained.
        let earlier = self
            .index
            .directories()
            .queues
            .get(source)
            .overfilled
            .iter();
        let has_excess = |keys: Keys| {
            let capacity = self.queue_policy(&keys, archive).capacity;
            capacity.is_some_and(|it| self.direct_len(&keys) > it)
        };
        let earlier = earlier.filter(|target| !Keys::new(target).is_ok_and(has_excess));
        let earlier = earlier.map(|target| source.key(Dir::Overfilled, target));
        lifted.chain(earlier).take(PROMOTE_MAX).collect()
    }

    /// Holds back the tenants whose follow-ups have left a queue full.
    pub(super) fn hold_back(
        &mut self,
        source: &Keys,
        now: u64,
        feeds: &[Feed<'_>],
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let (mut is_full, mut turns) = (BTreeMap::new(), Turns::new());
        for feed in feeds {
            let target = feed.step.queue.as_str();
            let is_overrun = self.is_overrun(target);
            if target == source.name() && !is_overrun {
                continue;
            }
            if !*is_full
                .entry(target)
                .or_insert_with(|| self.is_full(target, archive))
            {
                continue;
            }
            let tenant = Tags::of(feed.job).tenant;
            let waiting = feed.added().map(|job| match &*job.tenant {
                "" => tenant,
                name => Tags::hash(name),
            });
            // The follow-ups may name several tenants. The one with the most drains last.
            let waiting = waiting
                .map(|tag| (self.follow_ups(target).waiting(tag), tag))
                .max();
            if let Some((_, waiting)) = waiting.filter(|it| it.0 > 0 || is_overrun) {
                let key = Hold { tenant, waiting }.key(source, target);
                if !self.exists(&key) {
                    turns.insert(key, Some(now.saturating_add(TURN_MS)));
                }
            }
        }
        self.write_turns(turns, archive, changes);
    }

    /// Updates the holds after the `finish` of a step has committed with these outcomes.
    pub(super) fn note_finished(
        &mut self,
        keys: &Keys,
        step: &QueueStep,
        outcomes: &[QueueFinished],
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let ended = step
            .finish
            .iter()
            .zip(outcomes)
            .filter(|(finish, outcome)| {
                !outcome.is_lost
                    && !matches!(
                        finish.action(),
                        Action::Start | Action::Progress | Action::Extend
                    )
            });
        let (ended, mut turns) = (ended.map(|(finish, _)| finish), Turns::new());
        let pressure = Pressure::on(self, keys, step.now, archive);
        // As a source: a job that adds nothing passes its place to one other job.
        if let Some(pressure) = &pressure {
            let harmless = ended.clone().filter(|it| !pressure.is_fed_by(it));
            let holds = harmless.flat_map(|it| pressure.keys(Tags::of(&it.id).tenant));
            let holds = holds.filter(|key| self.next_turn(key, archive) != PASSED);
            turns.extend(holds.map(|key| (key, Some(PASSED))));
        }
        // As a target: an acknowledgement is progress.
        let acknowledged = ended.filter(|it| it.action() == Action::Acknowledge);
        if acknowledged.clone().next().is_some() {
            self.restart_clock(keys, step.now, archive, &mut turns);
        }
        let tenants = follow_ups_by_tenant(acknowledged.map(|it| &it.id)).into_keys();
        let tenants = tenants.filter(|it| !is_held(pressure.as_ref(), *it));
        self.postpone_turns(keys, tenants, step.now, archive, &mut turns);
        self.write_turns(turns, archive, changes);
    }

    /// Notes that the claims of `target` are not stuck at `now`, if it holds back a source.
    fn restart_clock(&self, target: &Keys, now: u64, archive: &dyn Archive, turns: &mut Turns) {
        let mut holds = self.backpressure().of_target(target.name(), 0);
        if holds.next().is_some() {
            let key = progress_key(target);
            if is_soon(self.next_turn(&key, archive), now) {
                turns.insert(key, Some(now.saturating_add(TURN_MS)));
            }
        }
    }

    /// Notes that the claims of these tenants in `target` are not stuck, for all queues upstream.
    fn postpone_turns(
        &self,
        target: &Keys,
        tenants: impl Iterator<Item = u64>,
        now: u64,
        archive: &dyn Archive,
        turns: &mut Turns,
    ) {
        let mut unvisited: Vec<_> = tenants.map(|it| (target.name(), it)).collect();
        let mut seen = BTreeSet::from_iter(unvisited.clone());
        while let Some((target, waiting)) = unvisited.pop() {
            for (source, hold, key) in self.holds_waiting_for(target, waiting) {
                let time = self.next_turn(&key, archive);
                if time != PASSED && is_soon(time, now) {
                    let later = Some(now.saturating_add(TURN_MS));
                    turns.entry(key).or_insert(later);
                }
                unvisited.extend(Some((source, hold.tenant)).filter(|it| seen.insert(*it)));
            }
        }
    }

    /// Updates the holds after the jobs `ids` have been claimed.
    pub(super) fn note_claimed(
        &mut self,
        keys: &Keys,
        now: u64,
        ids: &[String],
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let mut turns = Turns::new();
        let pressure = Pressure::on(self, keys, now, archive);
        // As a source: a held tenant has used its turn.
        if let Some(pressure) = &pressure {
            let holds = ids.iter().flat_map(|id| pressure.keys(Tags::of(id).tenant));
            turns.extend(holds.map(|key| (key, Some(now.saturating_add(TURN_MS)))));
        }
        // As a target: the first claims, of the queue or of a tenant, cannot be stuck yet.
        if self.claims(keys) == ids.len() {
            self.restart_clock(keys, now, archive, &mut turns);
        }
        let (follow_ups, mut first) = (self.follow_ups(keys.name()), Vec::new());
        for (tenant, claimed) in follow_ups_by_tenant(ids.iter()) {
            if follow_ups.waiting(tenant) == 0 && !self.is_overrun(keys.name()) {
                let holds = self.holds_waiting_for(keys.name(), tenant);
                turns.extend(holds.map(|(.., key)| (key, None)));
            } else if follow_ups.claims(tenant) == claimed && !is_held(pressure.as_ref(), tenant) {
                first.push(tenant);
            }
        }
        self.postpone_turns(keys, first.into_iter(), now, archive, &mut turns);
        self.write_turns(turns, archive, changes);
    }

    /// Deletes holds of a target that is no longer full.
    pub(super) fn lift_holds(
        &mut self,
        target: &Keys,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let holds = || self.backpressure().of_target(target.name(), 0);
        if holds().next().is_some() && !self.is_full(target.name(), archive) {
            let keys = holds().filter_map(|(source, hold)| {
                Some(hold.key(&Keys::new(source).ok()?, target.name()))
            });
            let turns = keys.take(PROMOTE_MAX).map(|key| (key, None)).collect();
            self.write_turns(turns, archive, changes);
        }
    }

    /// Returns the source and the key of the holds that wait for a tenant's follow-ups in `target`.
    fn holds_waiting_for<'a>(
        &'a self,
        target: &'a str,
        tenant: u64,
    ) -> impl Iterator<Item = (&'a str, Hold, Bytes)> {
        let holds = self.backpressure().of_target(target, tenant);
        let holds = holds.take_while(move |(_, hold)| hold.waiting == tenant);
        holds.take(PROMOTE_MAX).filter_map(move |(source, hold)| {
            Some((source, hold, hold.key(&Keys::new(source).ok()?, target)))
        })
    }

    fn write_turns(&mut self, turns: Turns, archive: &dyn Archive, changes: &mut Changes) {
        let ops = turns.into_iter().map(|(key, turn)| match turn {
            Some(time) => put(&key, time.to_string().into(), 0),
            None => delete(&key),
        });
        self.write_ops(ops.collect(), archive, changes);
    }

    pub(super) fn write_ops(
        &mut self,
        ops: Vec<RequestOp>,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        if !ops.is_empty() {
            let mut plan = Plan::default();
            plan.txn.success = ops;
            self.write_unchecked(&plan, archive, changes);
        }
    }
}
