//! Finds resources that are stuck after the faults. A resource without demand is idle, not stuck.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::{duration, plural};
use chaos_tests::verdict::{Judgement, Violation};

use super::checker::PROGRESS;
use super::work::{State, Work};
use crate::history::{History, Hold, Job, JobState, Kind, LONG_LIVED, Nanos, Resource};
use crate::target::is_redelivery;

/// Checks the progress since the faults ended at `healed`.
pub fn check(history: &History, healed: Nanos) -> Judgement {
    let mut judgement = PROGRESS.judgement();
    // For each queue, the number of jobs that are ready, and whether it has finished any.
    let mut queues = vec![(0, false); history.resources.len()];
    for job in &history.jobs {
        let (ready, has_finished) = &mut queues[job.resource];
        let is_recent = job
            .claims
            .last()
            .is_some_and(|it| history.holds[*it].until > Some(healed));
        *ready += usize::from(job.state == JobState::Ready && job.pushed < healed);
        *has_finished |= job.state != JobState::Ready && is_recent;
    }
    let work = Work::of(history);
    let mut silent = silent_resources(history, &work, healed);
    for (resource, (ready, has_finished)) in history.resources.iter().zip(queues) {
        let Some(last) = history
            .holds_of(resource)
            .next_back()
            .filter(|_| !resource.is_suspended && resource.is_understood())
        else {
            continue;
        };
        let is_active = history
            .holds_of(resource)
            .rev()
            .any(|hold| match hold.until {
                Some(until) => {
                    until > healed
                        && (hold.from > healed || !hold.is_disturbed)
                        && !hold.is_orphaned
                }
                None => !hold.is_orphaned,
            });
        let problem = match resource.kind {
            Kind::Queue => (ready > 0 && !has_finished).then(|| {
                format!(
                    "it has {}, but no worker finished one",
                    plural(ready, "job")
                )
            }),
            Kind::Shard => (!is_active).then(|| "no running replica owns it".to_owned()),
            Kind::Lock | Kind::Semaphore | Kind::Key => {
                lock_problem(history, &work, resource, last, is_active, healed)
            }
        };
        let problem = problem.or_else(|| match silent.remove(&last.resource)? {
            State::Stopped => Some(format!(
                "{} has acquired it, but no effect was reported",
                last.holder()
            )),
            _ => {
                judgement.inconclusive.push(format!(
                    "{resource} is held, but has had no effect since the faults. The application \
                     is stuck or out of work: give it work for the whole run"
                ));
                None
            }
        });
        let state = if problem.is_some() {
            "stuck"
        } else if is_active {
            "active"
        } else {
            "idle"
        };
        judgement.count(&format!("{state} resources"), 1);
        if let Some(problem) = problem {
            let waited = duration(history.now - healed);
            let what =
                format!("{resource} made no progress for {waited} after the faults: {problem}");
            judgement.violated(Violation::new(what).at(history.now));
        }
    }
    if judgement.violations.is_empty() && !judgement.facts.contains_key("active resources") {
        check_idle_application(history, &mut judgement);
    }
    judgement
}

/// Returns the resources that are held after `healed`, but whose effects have not resumed.
fn silent_resources(history: &History, work: &Work<'_>, healed: Nanos) -> BTreeMap<usize, State> {
    let mut silent = BTreeMap::new();
    for group in history.groups().values() {
        if group[0].is_run_once() || history.is_for_start_up(group) {
            continue;
        }
        let holds = || group.iter().flat_map(|it| history.holds_of(it));
        let resources = Vec::from_iter(BTreeSet::from_iter(holds().map(|it| it.resource)));
        // The earlier attempt of a job may have done its work.
        let recent = holds().filter(|it| {
            it.until.is_none_or(|until| until > healed)
                && !it.is_orphaned
                && !is_redelivery(history, it)
        });
        if let Some(last) = recent.clone().max_by_key(|it| it.from)
            && let state @ (State::Stopped | State::Unknown) = work.state(&resources, None)
        {
            silent.insert(last.resource, state);
        }
        // The work on one shard or election says nothing about a similar one.
        for hold in recent.filter(|it| it.until.is_none() && it.job.is_none()) {
            if (hold.from + LONG_LIVED < history.now || group[0].kind == Kind::Shard)
                && work.state(&[hold.resource], None) == State::Stopped
            {
                silent.insert(hold.resource, State::Stopped);
            }
        }
    }
    silent
}

fn lock_problem(
    history: &History,
    work: &Work<'_>,
    lock: &Resource,
    last: &Hold,
    is_active: bool,
    healed: Nanos,
) -> Option<String> {
    let holds = || history.holds_of(lock).rev();
    if let Some(holder) = holds().find(|hold| hold.until.is_none()) {
        let was_released = holds().any(|hold| hold.until > Some(healed) && !hold.is_orphaned);
        let is_leaked =
            history.expects_release(lock) && !was_released && !work.is_working(holder, healed);
        let is_stuck = !is_active && lock.waiters > 0 || is_leaked;
        let waiters = plural(lock.waiters, "waiter");
        return is_stuck.then(|| {
            format!(
                "{} still holds it with token {}, and blocks {waiters}",
                holder.holder(),
                holder.token
            )
        });
    }
    (!is_active && is_abandoned(history, lock)).then(|| {
        format!(
            "no replica acquired it or campaigned again after its loss. The last holder was {}",
            last.holder()
        )
    })
}

/// Whether several replicas have held a lock, and a fault has ended the last hold of each.
pub(super) fn is_abandoned(history: &History, lock: &Resource) -> bool {
    // An application that has run out of work releases its last hold normally.
    let last_holds: BTreeMap<_, _> = history.holds_of(lock).map(|it| (it.replica, it)).collect();
    let last = history.holds_of(lock).next_back().map_or(0, |it| it.from);
    // With a lock per entity, the application moves on to other names.
    let has_moved_on = || {
        history.resources.iter().any(|other| {
            let mut holds = history.holds_of(other);
            let is_similar = history.group_of(other) == history.group_of(lock);
            let hold = if is_similar {
                holds.next_back()
            } else {
                holds.next()
            };
            other.kind == lock.kind && hold.is_some_and(|it| it.from > last)
        })
    };
    last_holds.len() > 1
        && last_holds.values().all(|hold| hold.is_hit)
        && !lock.is_run_once()
        && !has_moved_on()
}

/// Distinguishes an application that has run out of work from one that has stopped working.
fn check_idle_application(history: &History, judgement: &mut Judgement) {
    let Some(last) = history
        .holds
        .iter()
        .rfind(|it| history.resources[it.resource].is_understood())
    else {
        return;
    };
    // A replica may keep exiting while the cluster is down.
    let since = last.from.max(history.outage().map_or(0, |it| it.until));
    let crashes: Vec<_> = history
        .exits
        .iter()
        .filter(|exit| exit.is_crash && exit.at > since)
        .collect();
    if let Some(crash) = crashes.last()
        && crashes
            .iter()
            .filter(|it| it.replica == crash.replica)
            .count()
            > 2
    {
        let what = format!(
            "replica {} keeps exiting with status {}, and no replica acquires anything",
            crash.replica, crash.code
        );
        judgement.violated(Violation::new(what).at(crash.at));
    } else if last.is_disturbed && last.job.is_none() {
        judgement.inconclusive.push(format!(
            "nothing was acquired after a fault hit {} on {}. The application is stuck or out of work: give it work for the whole run",
            last.holder(),
            history.describe(last)
        ));
    }
}

/// Counts the unfinished jobs that were pushed before `until` and that workers can be expected to finish.
pub fn backlog(history: &History, until: Nanos) -> usize {
    let is_pending = |job: &&Job| {
        let queue = &history.resources[job.resource];
        let is_due = match job.state {
            JobState::Ready | JobState::Blocked => true,
            JobState::Delayed => !job.claims.is_empty(),
            JobState::Dead | JobState::Removed(_) => false,
        };
        is_due && job.pushed < until && !queue.holds.is_empty() && !queue.is_suspended
    };
    history.jobs.iter().filter(is_pending).count()
}
