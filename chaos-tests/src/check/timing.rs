//! Bounds on when each revision was committed, and the periods without faults or leader changes.
//!
//! A revision has no timestamp. It was committed before any client observed it, and after the invocation of every request that
//! was executed before it. Both bounds hold under any delay.

use super::known_revisions::KnownRevisions;
use crate::history::{FaultStep, History, Member, MemberEvent, Nanos, Phase, Request};
use crate::workload::neighbour;

/// Bounds on commit times, and the periods of disturbance.
#[derive(Debug)]
pub struct Timing {
    known: KnownRevisions,
    /// For each revision, the latest invocation of a request that executed at or before it.
    called: Vec<(i64, Nanos)>,
    /// Sorted, disjoint periods of faults, stalls, downtime and elections.
    troubles: Vec<(Nanos, Nanos)>,
    /// When a leader of a new term was first seen.
    reigns: Vec<Nanos>,
}

impl Timing {
    /// Reads a history. Harness stalls and a noisy neighbour's heavy requests count as trouble, since they delay everything.
    pub fn of(history: &History) -> Self {
        let stalls = history.stalls.iter();
        let stalls = stalls.map(|(until, nanos)| (until.saturating_sub(*nanos), *until));
        Self::with_delays(history, stalls.chain(neighbour::heavy_requests(history)))
    }

    /// Reads a history. Only faults, downtime and leader changes count as trouble.
    pub fn of_faults(history: &History) -> Self {
        Self::with_delays(history, std::iter::empty())
    }

    fn with_delays(history: &History, delays: impl Iterator<Item = (Nanos, Nanos)>) -> Self {
        let mut timing = Self {
            known: KnownRevisions::of(history),
            called: called(history),
            troubles: Vec::new(),
            reigns: Vec::new(),
        };
        let changes = leader_changes(history);
        timing.reigns = changes.iter().map(|(_, seen)| *seen).collect();
        let mut troubles: Vec<(Nanos, Nanos)> = delays
            .chain(faults(&history.faults))
            .chain(downtimes(history).map(|(_, from, to)| (from, to)))
            .chain(changes)
            .collect();
        troubles.sort_unstable();
        for (from, to) in troubles {
            match timing.troubles.last_mut() {
                Some(last) if from <= last.1 => last.1 = last.1.max(to),
                _ => timing.troubles.push((from, to)),
            }
        }
        timing
    }

    /// Returns when `revision` was first observed, or `Nanos::MAX` if it never was.
    pub fn known(&self, revision: i64) -> Nanos {
        self.known.made(revision)
    }

    /// Returns a time at which `revision` did not exist yet, or 0 if none is known.
    pub fn not_before(&self, revision: i64) -> Nanos {
        let index = self
            .called
            .partition_point(|(before, _)| *before < revision);
        let last = index
            .checked_sub(1)
            .and_then(|index| self.called.get(index));
        last.map_or(0, |(_, at)| *at)
    }

    /// Returns the start of the undisturbed period that contains `at`, or `None` during a disturbance.
    pub fn calm_since(&self, at: Nanos) -> Option<Nanos> {
        let index = self.troubles.partition_point(|(from, _)| *from <= at);
        match index
            .checked_sub(1)
            .and_then(|index| self.troubles.get(index))
        {
            Some((_, to)) if *to >= at => None,
            Some((_, to)) => Some(*to),
            None => Some(0),
        }
    }

    /// Returns the start of the first disturbance after `at`, but no later than the last linearizable request.
    pub fn calm_until(&self, at: Nanos) -> Nanos {
        let index = self.troubles.partition_point(|(from, _)| *from <= at);
        let last = self.called.last().map_or(0, |(_, called)| *called);
        let next = self.troubles.get(index);
        next.map_or(last, |(from, _)| last.min(*from))
    }

    /// Returns whether the period from `from` to `to` is undisturbed.
    pub fn is_calm(&self, from: Nanos, to: Nanos) -> bool {
        self.calm_since(to).is_some_and(|since| since <= from)
    }

    /// Returns the undisturbed time between `from` and `to`, less `overhead` for each term. A term
    /// without that much undisturbed time may have committed nothing, and restarts the count.
    pub fn time_under_leaders(&self, from: Nanos, to: Nanos, overhead: Nanos) -> Nanos {
        let changes = self
            .reigns
            .iter()
            .copied()
            .filter(|at| from < *at && *at < to);
        let bounds = Vec::from_iter([from].into_iter().chain(changes).chain([to]));
        bounds.windows(2).fold(0, |total, term| {
            let troubles = self.troubles.iter();
            let troubled = troubles.map(|(a, b)| term[1].min(*b).saturating_sub(term[0].max(*a)));
            let calm = term[1].saturating_sub(term[0] + troubled.sum::<Nanos>());
            match calm.checked_sub(overhead) {
                Some(counted) => total + counted,
                None if term[1] == to => total,
                None => 0,
            }
        })
    }

    /// How many leaders of new terms were first seen after `from` and not after `to`.
    pub fn leader_changes(&self, from: Nanos, to: Nanos) -> usize {
        self.reigns
            .iter()
            .filter(|at| from < **at && **at <= to)
            .count()
    }
}

fn called(history: &History) -> Vec<(i64, Nanos)> {
    let mut called: Vec<(i64, Nanos)> = history
        .successes()
        .filter(|(op, _)| is_linearizable(&op.request))
        .map(|(op, response)| (response.header().revision, op.called))
        .collect();
    called.sort_unstable();
    let mut latest = 0;
    for (_, at) in &mut called {
        latest = latest.max(*at);
        *at = latest;
    }
    // Keep the last entry of each revision, which has the latest time.
    called.reverse();
    called.dedup_by_key(|(revision, _)| *revision);
    called.reverse();
    called
}

/// Returns whether the response's revision was current at some time after the invocation.
fn is_linearizable(request: &Request) -> bool {
    match request {
        Request::Put(_) | Request::DeleteRange(_) => true,
        Request::Range(range) => !range.serializable,
        // A transaction with serializable reads may be stale.
        Request::Txn(txn) => txn.success.iter().chain(&txn.failure).all(|op| {
            !matches!(
                &op.request,
                Some(baton_proto::etcdserverpb::request_op::Request::RequestRange(range))
                    if range.serializable
            )
        }),
        _ => false,
    }
}

/// Returns the span of each fault, which is unbounded unless the fault is known to have ended.
fn faults(steps: &[FaultStep]) -> Vec<(Nanos, Nanos)> {
    let mut faults: Vec<(usize, Nanos, Nanos)> = Vec::new();
    for step in steps {
        let known = faults.iter_mut().find(|(fault, _, _)| *fault == step.fault);
        match (&step.phase, known) {
            (Phase::Healed(_) | Phase::Skipped(_) | Phase::Idle(_), Some(fault)) => {
                fault.2 = step.at
            }
            (Phase::Healed(_) | Phase::Skipped(_) | Phase::Idle(_), None) => {}
            (_, Some(fault)) => fault.2 = Nanos::MAX,
            (_, None) => faults.push((step.fault, step.at, Nanos::MAX)),
        }
    }
    faults.into_iter().map(|(_, from, to)| (from, to)).collect()
}

/// Returns the periods from each exit of a member to its next start.
pub(super) fn downtimes(history: &History) -> impl Iterator<Item = (Member, Nanos, Nanos)> {
    let steps = history.members.iter().enumerate();
    let ends = steps.filter(|(_, step)| matches!(step.event, MemberEvent::Ended { .. }));
    ends.map(|(index, step)| {
        let again = history.members.iter().skip(index).find(|later| {
            later.member == step.member && matches!(later.event, MemberEvent::Started { .. })
        });
        let to = again.map_or(Nanos::MAX, |later| later.at);
        (step.member, step.at, to)
    })
}

/// Returns, for each leader change, the times of the last status of the old leader and the first of the new one.
fn leader_changes(history: &History) -> Vec<(Nanos, Nanos)> {
    let mut changes = Vec::new();
    let mut newest: Option<(u64, Nanos)> = None;
    for step in &history.members {
        let MemberEvent::Status {
            leads: true, term, ..
        } = step.event
        else {
            continue;
        };
        match &mut newest {
            Some((known, at)) if term > *known => {
                changes.push((*at, step.at));
                (*known, *at) = (term, step.at);
            }
            Some((known, at)) if term == *known => *at = step.at,
            Some(_) => {}
            None => newest = Some((term, step.at)),
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{fault, leads, put_acknowledged};
    use crate::history::Record;

    fn put(revision: i64, called: Nanos, returned: Nanos) -> Record {
        let mut put = put_acknowledged(revision, returned);
        put.called = called;
        Record::Operation(put)
    }

    #[test]
    fn a_revision_is_made_after_every_call_of_an_earlier_one() {
        let history = History::of([put(2, 10, 40), put(3, 5, 30), put(4, 50, 60)]);
        let timing = Timing::of(&history);
        let revisions = [2, 3, 4, 5];
        assert_eq!(revisions.map(|r| timing.not_before(r)), [0, 10, 10, 50]);
        assert_eq!(revisions.map(|r| timing.known(r)), [30, 30, 60, Nanos::MAX]);
    }

    #[test]
    fn there_is_trouble_from_the_making_of_a_fault_until_it_is_gone() {
        let proved = Phase::Proved("it is gone".into());
        let healed = Phase::Healed("it serves".into());
        let history = History::of([
            fault("kill", 100, Phase::Installing),
            fault("kill", 110, proved),
            fault("kill", 150, Phase::Healing),
            fault("kill", 200, healed),
        ]);
        let timing = Timing::of(&history);
        let times = [99, 100, 199, 200, 201];
        let calm = [Some(0), None, None, None, Some(200)];
        assert_eq!(times.map(|at| timing.calm_since(at)), calm);
        assert!(timing.is_calm(201, 300) && !timing.is_calm(150, 300));
    }

    #[test]
    fn it_is_calm_until_the_next_fault_and_no_longer_than_requests_are_sent() {
        let next = fault("kill", 60, Phase::Installing);
        let history = History::of([put(2, 10, 40), next, put(3, 90, 95)]);
        assert_eq!(Timing::of(&history).calm_until(20), 60);
        let history = History::of([put(2, 10, 40), put(3, 90, 95)]);
        assert_eq!(Timing::of(&history).calm_until(20), 90);
    }

    #[test]
    fn a_fault_that_is_not_known_to_be_gone_is_there_for_ever() {
        let failed = Phase::Failed("no such process".into());
        let history = History::of([
            fault("kill", 100, Phase::Installing),
            fault("kill", 110, failed),
        ]);
        assert_eq!(Timing::of(&history).calm_since(1_000_000), None);
    }

    #[test]
    fn time_under_leaders_adds_up_until_a_term_is_too_short() {
        let terms = [(2, 0, 30), (3, 32, 60), (4, 62, 64), (5, 66, 90)];
        let looks = terms.map(|(term, first, last)| [leads(1, term, first), leads(1, term, last)]);
        let timing = Timing::of(&History::of(looks.into_iter().flatten()));
        assert_eq!(timing.time_under_leaders(0, 60, 5), 25 + 23);
        assert_eq!(timing.time_under_leaders(0, 90, 5), 19);
    }

    #[test]
    fn a_change_of_leader_is_trouble_between_the_looks_at_both() {
        let history = History::of([leads(1, 2, 10), leads(1, 2, 20), leads(2, 3, 50)]);
        let timing = Timing::of(&history);
        assert_eq!(timing.leader_changes(0, 100), 1);
        assert_eq!(timing.leader_changes(50, 100), 0);
        assert_eq!(timing.calm_since(30), None);
        assert_eq!(timing.calm_since(51), Some(50));
    }
}
