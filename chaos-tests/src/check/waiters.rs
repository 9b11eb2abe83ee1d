//! Fairness checker: waiters are served in create-revision order, and a crashed or cancelled waiter leaves no key
//! behind and wakes only its successor.
//!
//! * No waiter acquires before all earlier waiters are gone.
//! * In a healthy cluster, the new head of a queue is notified promptly.
//! * A cancelled waiter's key is deleted promptly, although its lease is alive. The lease checker covers crashed waiters.
//! * Every key in a queue is due to a request made at that time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::creators::Creators;
use super::deleters::place;
use super::event_log;
use super::timing::Timing;
use super::wait_queue::{WaitQueue, Waiter, lines};
use crate::history::{History, Nanos, Operation, Outcome, Request, nanos};
use crate::verdict::{Judgement, Violation};
use crate::workload::{election, lock};

/// Time that the server may take to notify a waiter or to remove its key.
const SOON: Duration = Duration::from_secs(5);

/// The checker's name.
pub const CHECKER: &str = "waiters";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Waiters are served in create-revision order. A crashed or cancelled waiter leaves no key behind, and \
     wakes only its successor.";

/// Judges the waiters of all locks and elections.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let witness = event_log::gather(history);
    if let Some(lost) = &witness.lost {
        judgement.inconclusive.push(lost.clone());
    }
    let timing = Timing::of(history);
    let end = timing.not_before(witness.end() + 1);
    let creators = Creators::of(history);
    for (workload, prefix) in [
        (lock::LOCK, lock::LINES),
        (election::ELECTION, election::LINES),
    ] {
        let lines = lines(&witness, prefix);
        for line in lines.values() {
            let died = line
                .places
                .iter()
                .filter(|p| p.first.is_none() && p.end.is_some());
            judgement.count("left before their turn", died.count());
            for place in &line.places {
                judgement.count("places", 1);
                if !creators.may_have(&place.key, place.token, &timing) {
                    let key = String::from_utf8_lossy(&place.key);
                    let what =
                        format!("{key} joined the wait queue, but no request was in flight for it");
                    let at = timing.known(place.token);
                    judgement.violated(Violation::new(what).at_revision(place.token).at(at));
                }
            }
        }
        turns(&mut judgement, history, workload, &lines, &timing);
        for op in &history.operations {
            let wait = match &op.request {
                Request::Lock(request) => (&request.name, request.lease),
                Request::Campaign(request) => (&request.name, request.lease),
                _ => continue,
            };
            let name = std::str::from_utf8(wait.0).ok();
            let line = name.and_then(|name| lines.get(name.strip_prefix(prefix)?));
            if let Some(line) = line {
                let key = place(wait.0, wait.1);
                for place in line.places.iter().filter(|place| place.key == key) {
                    returns_promptly(&mut judgement, op, place, &timing);
                    taken_away(&mut judgement, op, place, &timing, end);
                }
            }
        }
    }
    judgement
}

/// Checks that no waiter is granted the lock while an earlier key certainly exists.
fn turns(
    judgement: &mut Judgement,
    history: &History,
    workload: &str,
    lines: &BTreeMap<String, WaitQueue>,
    timing: &Timing,
) {
    let holds = history
        .holds
        .iter()
        .filter(|hold| hold.workload == workload);
    for hold in holds.filter(|hold| hold.from < hold.until) {
        let Some(line) = lines.get(&hold.name) else {
            continue;
        };
        judgement.count("turns", 1);
        let Some(place) = line.place(hold.key.as_bytes(), hold.token) else {
            let what = format!(
                "{} {} was held by {} with token {}, but no such key ever existed",
                workload, hold.name, hold.key, hold.token
            );
            judgement.violated(Violation::new(what).at_revision(hold.token).at(hold.from));
            continue;
        };
        if place
            .first
            .is_some_and(|first| timing.not_before(first) <= hold.from)
        {
            continue;
        }
        let before = line
            .places
            .iter()
            .take_while(|before| before.token < place.token);
        let before = before
            .filter(|before| {
                before
                    .end
                    .is_none_or(|end| timing.not_before(end) > hold.from)
            })
            .map(|before| before.token)
            .max();
        let what = match before {
            Some(before) => format!(
                "token {} of {workload} {} was served before token {before}",
                hold.token, hold.name
            ),
            None => format!(
                "token {} of {workload} {} was served without ever heading the wait queue",
                hold.token, hold.name
            ),
        };
        judgement.violated(Violation::new(what).at_revision(hold.token).at(hold.from));
    }
}

/// Returns whether the key may be the one with which the call waited.
fn may_be_of(op: &Operation, place: &Waiter, timing: &Timing) -> bool {
    timing.not_before(place.token) <= op.returned && timing.known(place.token) >= op.called
}

/// Checks that a call returns soon after its key reaches the head of the queue.
fn returns_promptly(judgement: &mut Judgement, op: &Operation, place: &Waiter, timing: &Timing) {
    let Some(first) = place.first.map(|first| timing.known(first)) else {
        return;
    };
    let Some(calm) = timing.calm_since(op.returned) else {
        return;
    };
    if !may_be_of(op, place, timing) {
        return;
    }
    let from = first.max(calm).max(op.called);
    let is_there_until = match place.end {
        Some(end) => timing.not_before(end).min(op.returned),
        None => op.returned,
    };
    let late = from + nanos(SOON);
    // A wait cannot be called stuck if it is cancelled or disturbed before its deadline.
    let is_over = matches!(op.outcome, Outcome::Ok(_)) || op.returned > late;
    let is_judged = is_over && late < timing.calm_until(op.returned);
    let fact = "waits judged for being stuck";
    judgement.count(fact, usize::from(is_judged));
    if is_there_until > late {
        let what = format!(
            "{} was first in the wait queue for {} ms without being granted",
            String::from_utf8_lossy(&place.key),
            (is_there_until - from) / 1_000_000
        );
        let violation = Violation::new(what).by([op.id]).at(is_there_until);
        judgement.violated(violation.at_revision(place.first.unwrap_or(place.token)));
    }
}

/// Checks that the key of a cancelled wait is deleted soon.
fn taken_away(
    judgement: &mut Judgement,
    op: &Operation,
    place: &Waiter,
    timing: &Timing,
    end: Nanos,
) {
    if !matches!(op.outcome, Outcome::Unknown(_)) || !may_be_of(op, place, timing) {
        return;
    }
    judgement.count("waits given up", 1);
    // A waiter that reached the head at the last moment may have been granted the lock.
    if place
        .first
        .is_some_and(|first| timing.not_before(first) <= op.returned)
    {
        return;
    }
    let until = op.returned + nanos(SOON);
    if !timing.is_calm(op.called, until) {
        return;
    }
    judgement.count("keys of waits given up", 1);
    let there = place.end.map_or(end, |end| timing.not_before(end));
    if there > until {
        let what = format!(
            "{} still existed {} ms after its wait was cancelled",
            String::from_utf8_lossy(&place.key),
            (there - op.returned) / 1_000_000
        );
        judgement.violated(
            Violation::new(what)
                .by([op.id])
                .at_revision(place.token)
                .at(there),
        );
    }
}
