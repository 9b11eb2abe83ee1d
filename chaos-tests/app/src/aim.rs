//! Chooses the hold that the next fault targets, and the moment.
//!
//! [Groups](History::group_of) of resources take turns, and each goes through the plan at its own pace.
//! In overtime, they get only the faults that a pass still needs.

use std::collections::{BTreeMap, VecDeque};

use anyhow::Result;

use crate::check::coverage::{self, Missing};
use crate::fault_kind::FaultKind;
use crate::history::{
    GroupName, History, Hold, IDLE_MAX, Kind, LONG_LIVED, MILLISECOND, Nanos, SECOND,
};
use crate::observer::{Observer, POLL_INTERVAL};
use crate::options::{Options, SHORT_TTL};
use crate::plan::Plan;
use crate::sweep::Sweep;
use crate::target::{Target, is_suitable};
use crate::trace::Trace;

/// Number of recent holds from which a group's typical hold time is taken.
const SAMPLES: usize = 64;
/// Time for which a group that is one fault behind is awaited. A group that is further behind gets twice as long.
const TURN_TIMEOUT: Nanos = 3 * SECOND;
/// Time without a hold after which a group is no longer awaited.
const ACTIVE_FOR: Nanos = 10 * SECOND;
/// Time without a hold from which a group counts as periodic.
const IDLE_MIN: Nanos = 2 * SECOND;
/// Number of turns that a fault costs a group of long-lived keys without contention, which are probably registrations.
const REGISTRATION_TURNS: usize = 4;
/// Number of misses after which a fault switches between aiming by time and at a message. Very short holds need the latter.
const MISSES_PER_METHOD: u32 = 5;
/// Minimum time for which a fault that misses is aimed again.
const STEP_TIMEOUT: Nanos = 6 * SECOND;

#[derive(Default)]
struct Group {
    recent: VecDeque<usize>,
    faults: usize,
    turns: usize,
    /// Number of traces that have caught no holder at a position.
    failed_traces: usize,
    sweep: Sweep,
    /// The TTL in seconds, if the group consists of [`Kind::Key`]s and has been a target.
    ttl: Option<u64>,
    /// Time at which the TTL was read.
    since: Nanos,
}

pub struct Aim<'a> {
    options: &'a Options,
    plan: &'a Plan,
    groups: BTreeMap<GroupName, Group>,
    holds_seen: usize,
    missing: BTreeMap<GroupName, Missing>,
    /// Whether `--seconds` has passed, or `--hits` is reached.
    pub is_overtime: bool,
}

/// Whether a fault is now aimed by the method that its step does not name.
fn is_switched(misses: u32) -> bool {
    (misses / MISSES_PER_METHOD) % 2 == 1
}

/// Whether to skip a fault that has missed for `elapsed`, so that it does not hold up the plan.
pub fn should_skip(misses: u32, elapsed: Nanos) -> bool {
    misses > MISSES_PER_METHOD + 1 && elapsed >= STEP_TIMEOUT
}

impl Group {
    fn typical(&self, history: &History) -> Option<Nanos> {
        let holds = self.recent.iter().map(|hold| &history.holds[*hold]);
        // The time between two rebalances says nothing about the work on a shard.
        let holds = holds.filter(|hold| history.resources[hold.resource].kind != Kind::Shard);
        let mut durations: Vec<Nanos> = holds.filter_map(Hold::normal_duration).collect();
        chaos_tests::report::totals::percentile(&mut durations, 50)
    }

    /// Whether a holder keeps working far beyond the typical hold time. It is then a leader, and
    /// the earlier releases were resignations.
    fn is_led_by(&self, history: &History, hold: &Hold) -> bool {
        let works_after = |typical| {
            let lines = history.lines.iter().rev();
            let mut late = lines.take_while(|it| it.at > hold.from + 2 * typical + LONG_LIVED);
            late.any(|it| it.event.token == hold.token)
        };
        hold.job.is_none()
            && !hold.is_disturbed
            && hold.from + LONG_LIVED < history.now
            && self.typical(history).is_some_and(works_after)
    }

    /// Returns the longest recent time without a hold, if the holds come periodically.
    fn period(&self, history: &History) -> Option<Nanos> {
        let holds = || self.recent.iter().map(|hold| &history.holds[*hold]);
        // A lock that each process takes at its start does not come again.
        let is_repeated = |hold: &Hold| {
            let exit = history
                .exits
                .iter()
                .rfind(|it| Some(it.replica) == hold.replica && it.code != 0 && it.at < hold.from);
            let started = exit.map_or(0, |it| it.at);
            holds().any(|it| it.replica == hold.replica && (started..hold.from).contains(&it.from))
        };
        let gaps = holds().zip(holds().skip(1)).filter_map(|(last, next)| {
            let gap = next.from.checked_sub(last.from + last.normal_duration()?)?;
            ((IDLE_MIN..=IDLE_MAX).contains(&gap) && next.job.is_none() && is_repeated(next))
                .then_some(gap)
        });
        gaps.max()
    }

    fn idle_time(&self, history: &History) -> Nanos {
        self.period(history)
            .unwrap_or(0)
            .max(self.sweep.silence.min(IDLE_MAX))
    }

    fn is_active(&self, name: &GroupName, history: &History) -> bool {
        let is_recent = |hold: &usize| {
            history.holds[*hold].until.is_none_or(|until| {
                until + ACTIVE_FOR + self.period(history).unwrap_or(0) > history.now
            })
        };
        self.recent
            .back()
            .is_some_and(|hold| is_recent(hold) && history.group_of_hold(*hold) == *name)
    }
}

impl<'a> Aim<'a> {
    pub fn new(options: &'a Options, plan: &'a Plan) -> Self {
        Self {
            options,
            plan,
            groups: BTreeMap::new(),
            holds_seen: 0,
            missing: BTreeMap::new(),
            is_overtime: false,
        }
    }

    /// Waits until a fault is due. Returns `None` at the deadline, or once the application has run out of work.
    /// `turn_began` is the end of the previous fault.
    pub async fn next(
        &mut self,
        observer: &mut Observer,
        misses: u32,
        turn_began: Nanos,
        deadline: Nanos,
    ) -> Result<Option<(Target, Option<Trace>)>> {
        while let Some(mut target) = self
            .next_hold(observer, misses, turn_began, deadline)
            .await?
        {
            let group = self.groups.entry(target.group.clone()).or_default();
            let resource = observer.history.holds[target.hold].resource;
            if observer.history.resources[resource].kind == Kind::Key && group.ttl.is_none() {
                group.ttl = Some(observer.ttl(target.hold).await?);
                group.since = observer.now();
                continue;
            }
            if !target.is_at_message && target.kind != FaultKind::KillAfterAck {
                return Ok(Some((target, None)));
            }
            let mut trace = Trace::begin(observer).await?;
            if target.kind == FaultKind::KillAfterAck {
                target.catch = trace.run_to_acknowledgement(observer, &target).await?;
                // Workers that acknowledge nothing must still get the other faults.
                group.faults += usize::from(target.catch.is_none());
            } else {
                let fixed = self.plan.only.as_ref().and_then(|it| it.before.as_ref());
                target.catch = trace
                    .run_to_position(observer, &target, &mut group.sweep, fixed)
                    .await?;
                if !group.sweep.is_empty() {
                    let found = group.sweep.found(target.is_long_lived);
                    observer.history.set_positions(target.hold, found);
                }
                target.idle_time = group.idle_time(&observer.history);
            }
            if let Some(catch) = &target.catch
                && let Some(replica) = observer.history.holds[catch.hold].replica
            {
                (target.hold, target.replica) = (catch.hold, replica);
                return Ok(Some((target, Some(trace))));
            }
            group.failed_traces += 1;
            group.sweep.skips = group.sweep.skips.max(1);
            group.turns += usize::from(group.period(&observer.history).is_some());
        }
        Ok(None)
    }

    /// Whether a group gets faults. A key that may not be a lock gets little time, unless there is no better target.
    fn is_eligible(&self, name: &GroupName, history: &History) -> bool {
        let (group, quarter) = (&self.groups[name], self.options.seconds / 4);
        let holders = |group: &Group| {
            group
                .recent
                .iter()
                .filter(|it| history.open.contains(it))
                .count()
        };
        let is_worthwhile = |ttl| {
            let is_better = |(name, other): (&GroupName, &Group)| match name.0 {
                // A leader's key has one holder, whereas every replica registers.
                Kind::Key => (1..holders(group)).contains(&holders(other)),
                _ => ttl > quarter,
            };
            // A better target can appear late.
            let is_best = || {
                history.now > group.since + quarter * SECOND && !self.groups.iter().any(is_better)
            };
            ttl <= self.options.ttl_max() && (name.0 != Kind::Key || ttl <= SHORT_TTL || is_best())
        };
        self.plan.targets(name)
            && group.ttl.is_none_or(is_worthwhile)
            && (!self.is_overtime || self.missing.contains_key(name))
    }

    async fn next_hold(
        &mut self,
        observer: &mut Observer,
        misses: u32,
        turn_began: Nanos,
        deadline: Nanos,
    ) -> Result<Option<Target>> {
        let began = observer.history.now;
        let mut last_busy = began;
        self.missing = coverage::missing(&observer.history, self.plan);
        while observer.now() < deadline.min(last_busy + self.options.timeout * SECOND) {
            let history = &observer.history;
            if history.faults.is_empty()
                || !history.open.is_empty()
                || history.holds.len() > self.holds_seen
            {
                last_busy = history.now;
            }
            let new =
                std::mem::replace(&mut self.holds_seen, history.holds.len())..history.holds.len();
            // An open hold can have moved to another group.
            for hold in new.chain(history.open.iter().copied()) {
                let group = self.groups.entry(history.group_of_hold(hold)).or_default();
                if group.is_led_by(history, &history.holds[hold]) {
                    group.recent.retain(|it| history.open.contains(it));
                }
                let recent = &mut group.recent;
                if recent.back() < Some(&hold) {
                    recent.push_back(hold);
                }
                if recent.len() > SAMPLES {
                    recent.pop_front();
                }
            }
            let active = self.groups.iter().filter(|(name, group)| {
                self.is_eligible(name, history) && group.is_active(name, history)
            });
            if self.is_overtime && !self.groups.keys().any(|it| self.is_eligible(it, history)) {
                break;
            }
            // A trace can wait for the next hold of a periodic group.
            let periodic = active
                .clone()
                .filter(|(_, group)| group.period(history).is_some());
            let timeouts = (history.now.saturating_sub(turn_began) / TURN_TIMEOUT) as usize;
            let turn = active
                .map(|(_, group)| group.turns + timeouts)
                .min()
                .filter(|_| timeouts < 2);
            let targets = history
                .open
                .iter()
                .chain(periodic.filter_map(|(_, group)| group.recent.back()))
                .filter_map(|hold| self.schedule(history, *hold, misses, began, turn));
            let mut wait = POLL_INTERVAL;
            if let Some((due, target)) = targets.min_by_key(|(due, _)| *due) {
                // Timers round up to the next millisecond.
                wait = wait.min(due.saturating_sub(observer.now() + MILLISECOND));
                if wait == 0 {
                    return Ok(Some(target));
                }
            }
            observer.step(wait).await?;
        }
        Ok(None)
    }

    /// Returns the next fault for a hold and its time, unless the hold is not a suitable target.
    fn schedule(
        &self,
        history: &History,
        index: usize,
        misses: u32,
        began: Nanos,
        turn: Option<usize>,
    ) -> Option<(Nanos, Target)> {
        let name = history.group_of_hold(index);
        let (hold, group) = (&history.holds[index], &self.groups[&name]);
        if !is_suitable(history, hold)
            || !self.is_eligible(&name, history)
            || turn.is_some_and(|turn| group.turns > turn)
        {
            return None;
        }
        let steps = self.plan.steps(hold.job.is_some());
        let mut step = steps[group.faults.checked_rem(steps.len())?];
        let missing = self.missing.get(&name);
        let owed = missing
            .filter(|_| self.is_overtime)
            .and_then(|it| coverage::owed(it, group.faults + group.failed_traces));
        step.kind = owed.unwrap_or(step.kind);
        let untested = missing.and_then(|it| it.get(&step.kind));
        let is_fixed = owed.is_some() || step.is_at_message && self.plan.only.is_some();
        // Periodic holds are too few to be hit by chance. They are traced unless they have no messages.
        let period = group.period(history).filter(|_| {
            is_fixed
                || history.has_breakpoints && group.sweep.skips <= 1 && self.plan.only.is_none()
        });
        let is_at_message = is_fixed
            || period.is_some()
            || step.is_at_message != is_switched(misses)
                && history.has_breakpoints
                && group.sweep.skips == 0;
        // Holds that end before their fault is due count as misses too.
        let earlier = group.recent.iter().map(|it| &history.holds[*it]);
        let escaped = earlier
            .filter(|it| it.from > began && it.until.is_some_and(|until| until <= hold.from));
        let misses = misses + escaped.count() as u32 / 2;
        let part = |duration: Nanos| (duration as f64 * step.fraction_after(misses)) as Nanos;
        let typical = group.typical(history);
        let mut due = hold.from
            + match (step.kind, typical) {
                // The handler must finish before the withheld renewals cost the worker its session.
                (FaultKind::KillBeforeAck, Some(typical)) => typical - part(typical.min(SECOND)),
                (FaultKind::KillBeforeAck, None) | (FaultKind::KillAfterAck, _) => 0,
                (_, Some(_)) if is_at_message => 0,
                (_, Some(typical)) => part(typical),
                (_, None) => SECOND / 2 + part(SECOND),
            };
        if let Some(until) = hold.until {
            due = began.max(until + period? / 2);
        }
        let is_long_lived = typical.is_none() || due < began;
        // The trace of a quiet leader can outlast a short run, so the first hit is aimed by time.
        let is_at_message =
            is_at_message && (is_fixed || !is_long_lived || history.hits().next().is_some());
        if let Some(typical) = typical.filter(|_| due < began) {
            // The moment has passed, so a later hold is better. A fault would also free a leaked lock, and hide that bug.
            if history.expects_release(&history.resources[hold.resource]) {
                return None;
            }
            due = began + typical + part(SECOND);
        }
        Some((
            due,
            Target {
                kind: step.kind,
                hold: index,
                group: name,
                replica: hold.replica?,
                typical,
                fraction: step.fraction_after(misses),
                is_long_lived,
                idle_time: group.idle_time(history),
                is_at_message,
                untested: untested.cloned().unwrap_or_default(),
                catch: None,
            },
        ))
    }

    /// Moves the target's group to the next step of the plan.
    pub fn advance(&mut self, target: Target) {
        let is_registration = target.group.0 == Kind::Key && target.is_long_lived;
        let group = self.groups.entry(target.group).or_default();
        group.faults += 1;
        group.turns += if is_registration {
            REGISTRATION_TURNS
        } else {
            1
        };
        group.sweep.skips = group.sweep.skips.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_fault_is_skipped_only_after_both_methods_have_missed() {
        let misses = (0..100).find(|misses| should_skip(*misses, Nanos::MAX));
        assert!((0..misses.unwrap()).any(is_switched));
    }
}
