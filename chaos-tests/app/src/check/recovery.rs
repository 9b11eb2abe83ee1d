//! Finds replicas that are alive, but have stopped asking for a resource or working on it.
//!
//! Silence alone proves nothing: a try-lock leaves no key, and only the leader may need a lock.
//! A silent replica is therefore a [`Suspect`] until it has had the resource to itself.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::{duration, seconds};
use chaos_tests::verdict::{Judgement, Violation};

use super::checker::RECOVERY;
use super::progress;
use super::work::{State, Work};
use crate::history::{
    Fault, GroupName, History, Hold, JobState, Kind, LONG_LIVED, Nanos, Request, SECOND,
};
use crate::target::is_redelivery;

/// A running replica that is expected to use a group of resources again, and has not.
#[derive(Debug)]
pub struct Suspect {
    /// The replica's number.
    pub replica: u8,
    /// The group.
    pub group: GroupName,
    /// The resource of the replica's last request.
    pub resource: usize,
    /// Names the fault that interrupted the replica.
    cause: String,
    /// Whether the replica has ever waited in a queue's line of idle workers.
    waits_for_jobs: bool,
    /// The state of the replica's work, if it has asked again and only its effects are missing.
    work: Option<State>,
}

/// The requests of the replicas for one group, oldest first.
struct Usage<'a> {
    history: &'a History,
    outage: &'a Fault,
    work: &'a Work<'a>,
    requests: Vec<&'a Request>,
}

fn end(history: &History, request: &Request) -> Nanos {
    request.until.unwrap_or(history.now)
}

fn by_group(history: &History) -> BTreeMap<GroupName, Vec<&Request>> {
    let mut by_resource = vec![Vec::new(); history.resources.len()];
    for request in history.requests.iter().filter(|it| it.replica.is_some()) {
        by_resource[request.resource].push(request);
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (resource, requests) in history.resources.iter().zip(by_resource) {
        if resource.is_understood() && !resource.is_suspended && !resource.is_run_once() {
            let group = groups.entry(history.group_of(resource)).or_default();
            group.extend(requests);
        }
    }
    groups
        .values_mut()
        .for_each(|it| it.sort_by_key(|it| it.from));
    groups
}

/// Returns the replicas that have asked for a group.
pub fn users(history: &History, group: &GroupName) -> BTreeSet<u8> {
    let requests = by_group(history).remove(group).unwrap_or_default();
    requests.iter().filter_map(|it| it.replica).collect()
}

/// Returns the suspects, other than those whose usual pauses are too long to judge in `timeout`.
pub fn suspects(history: &History, timeout: Nanos) -> Vec<Suspect> {
    let Some(outage) = history.outage() else {
        return Vec::new();
    };
    let (work, mut suspects) = (&Work::of(history), Vec::new());
    for (group, requests) in by_group(history) {
        let replicas: BTreeSet<u8> = requests.iter().filter_map(|it| it.replica).collect();
        let usage = Usage {
            history,
            outage,
            work,
            requests,
        };
        let suspect = |replica| usage.suspect(replica, &group, timeout);
        suspects.extend(replicas.into_iter().filter_map(suspect));
    }
    suspects
}

impl Usage<'_> {
    fn suspect(&self, replica: u8, group: &GroupName, timeout: Nanos) -> Option<Suspect> {
        let Self {
            history, outage, ..
        } = *self;
        let own = self.requests.iter().copied();
        let own = Vec::from_iter(own.filter(|it| it.replica == Some(replica)));
        let last = *own.iter().max_by_key(|it| end(history, it))?;
        let exits = Vec::from_iter(history.exits.iter().filter(|it| it.replica == replica));
        let is_restarted = exits.last().is_some_and(|it| it.at > last.from);
        let has_asked = end(history, last) > history.settled(outage);
        let suspect = |cause: &Fault, work| Suspect {
            replica,
            group: group.clone(),
            resource: last.resource,
            cause: format!("the {} fault at {}", cause.kind.name(), seconds(cause.from)),
            waits_for_jobs: own.iter().any(|it| it.is_idle_worker),
            work,
        };
        if is_restarted || has_asked {
            let state = self
                .work
                .state(&Vec::from_iter(self.resources()), Some(replica));
            let is_silent = !is_restarted
                && exits.iter().all(|it| it.at < outage.from)
                && matches!(state, State::Stopped | State::Unknown);
            return is_silent.then(|| suspect(outage, Some(state)));
        }

        // A lock that each process takes at its start does not come again.
        let is_repeated = own.len() > exits.len() + 2;
        let pause = self.longest_pause(&own, Some(replica));
        let pause = pause.max(self.longest_pause(&self.requests, None));
        let is_due = |it: &&Request| end(history, it) + pause * 3 / 2 + SECOND > outage.from;
        let cause = match is_due(&last) {
            true => outage,
            false => self.interruption(last)?,
        };
        let is_in_use =
            (is_repeated || self.is_standing(group)) && self.requests.iter().any(is_due);
        // The earlier faults can have stopped every replica. A queue may just be empty.
        let is_abandoned = group.0 != Kind::Queue
            && progress::is_abandoned(history, &history.resources[last.resource]);
        let is_expected =
            (is_in_use || is_abandoned) && 2 * pause <= timeout && !self.has_moved_on(last, group);
        is_expected.then(|| suspect(cause, None))
    }

    fn resources(&self) -> BTreeSet<usize> {
        self.requests.iter().map(|it| it.resource).collect()
    }

    /// Returns the last fault that affected the replica during a request.
    fn interruption(&self, request: &Request) -> Option<&Fault> {
        self.history.faults.iter().rfind(|fault| {
            fault.replica.is_none_or(|it| Some(it) == request.replica)
                && fault.from <= end(self.history, request)
                && fault.until >= request.from
        })
    }

    /// Returns the longest time before the outage without any of `requests`.
    /// A single `replica` may be silent after a fault because its successor holds the resource.
    fn longest_pause(&self, requests: &[&Request], replica: Option<u8>) -> Nanos {
        let (mut longest, mut latest) = (0, None::<&Request>);
        for &request in requests.iter().filter(|it| it.from < self.outage.from) {
            let until = latest.map_or(request.from, |it| end(self.history, it));
            let pause = request.from.saturating_sub(until);
            let is_forced = |it| replica.is_some() && self.interruption(it).is_some();
            if pause > longest && !latest.is_some_and(is_forced) {
                longest = pause;
            }
            if end(self.history, request) >= until {
                latest = Some(request);
            }
        }
        longest
    }

    /// Whether a request lasts as long as its process, as a candidate's or a shard worker's does.
    fn is_standing(&self, group: &GroupName) -> bool {
        let Self {
            history, outage, ..
        } = *self;
        let is_lasting =
            |it: &&Request| it.from + LONG_LIVED < outage.from && end(history, it) > outage.from;
        let resources = self.resources();
        let holds = resources
            .iter()
            .flat_map(|it| history.holds_of(&history.resources[*it]));
        let holds = Vec::from_iter(holds.filter(|it| it.from < outage.from));
        let released = holds.iter().copied().filter_map(Hold::normal_duration);
        self.requests.iter().any(is_lasting)
            && (group.0 == Kind::Shard || 2 * released.count() <= holds.len())
    }

    /// Whether the replica has since been the first to use another name, as in a next phase.
    fn has_moved_on(&self, last: &Request, group: &GroupName) -> bool {
        let History {
            requests,
            resources,
            ..
        } = self.history;
        let mut seen = BTreeSet::new();
        let mut firsts = requests.iter().filter(|it| seen.insert(it.resource));
        firsts.any(|it| {
            it.replica == last.replica
                && it.from > end(self.history, last)
                && resources[it.resource].kind == group.0
        })
    }
}

/// Whether a suspect that still ran its loop would have been seen in the last half of `timeout`.
fn had_chance(history: &History, suspect: &Suspect, timeout: Nanos) -> bool {
    let resource = &history.resources[suspect.resource];
    let is_old = |at: Nanos| at + timeout / 2 < history.now;
    if suspect.work.is_some() {
        let began = history.outage().map_or(0, |it| it.from);
        let mut holds = (0..history.holds.len()).filter_map(|index| {
            let hold = &history.holds[index];
            let is_own = hold.replica == Some(suspect.replica)
                && hold.from > began
                && history.group_of_hold(index) == suspect.group;
            (is_own && !is_redelivery(history, hold)).then_some(hold)
        });
        return holds.clone().any(|it| is_old(it.from))
            && holds.any(|it| !it.until.is_some_and(is_old));
    }
    if resource.kind == Kind::Queue {
        let mut jobs = history
            .jobs
            .iter()
            .filter(|it| it.resource == suspect.resource);
        return suspect.waits_for_jobs
            || jobs.any(|it| it.state == JobState::Ready && is_old(it.pushed));
    }
    // A cut-off does not reach `--load`, or a client that bypasses its proxies.
    let mut holds = history.holds_of(resource);
    !holds.any(|it| it.until.is_none() && is_old(it.from))
}

/// Judges the suspects of the group that they have had to themselves for `timeout`, if any.
pub fn check(history: &History, timeout: Nanos, group: Option<&GroupName>) -> Judgement {
    let mut judgement = RECOVERY.judgement();
    judgement.count("replicas", history.services.len());
    let mut suspects = suspects(history, timeout);
    suspects.retain(|it| Some(&it.group) == group && had_chance(history, it, timeout));
    for suspect in suspects {
        let resource = &history.resources[suspect.resource];
        let activity = match resource.kind {
            Kind::Queue => "claiming jobs of",
            Kind::Shard => "working in the group of",
            Kind::Semaphore => "acquiring",
            Kind::Lock | Kind::Key => "locking or campaigning for",
        };
        let (name, cause) = (history.replica_name(suspect.replica), suspect.cause);
        let what = match suspect.work.is_some() {
            true => format!(
                "{name} has acquired {resource} again, but has reported no effect since {cause}"
            ),
            false => format!(
                "{name} is running, but has stopped {activity} {resource} since {cause}. It did \
                 not try again in {}, although the cluster was available and no other replica \
                 competed",
                duration(timeout),
            ),
        };
        match suspect.work {
            Some(State::Unknown) => judgement.inconclusive.push(format!(
                "{what}. It is stuck or out of work: give it work for the whole run"
            )),
            _ => judgement.violated(Violation::new(what).at(history.now)),
        }
    }
    judgement
}
