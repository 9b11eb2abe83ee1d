//! Mutual exclusion checker: each fencing token has at most one holder, tokens increase, and a write with a stale
//! token fails. Given bounded clock drift, a holder learns of its loss before another client can acquire the lock.
//!
//! * When the lock service grants a lock, the key exists and is first in its wait queue at the response's revision.
//! * Only the first in the queue writes guarded records, and their tokens increase.
//! * Holds of one lock, as each client computes them from its lease, never overlap, and their tokens increase.
//! * A holder's key exists for as long as the holder may rely on it.
//! * A resource that checks tokens loses no update. An unfenced resource is the control: its lost updates are counted, because
//!   they show that the run could have broken the fenced one.
//!
//! All times come from the harness's clock, which the servers do not share and no fault disturbs.

use std::collections::BTreeMap;

use super::deleters::{Deleters, place};
use super::event_log::{self, EventLog};
use super::timing::Timing;
use super::wait_queue::{WaitQueue, lines};
use crate::history::{History, Hold, HoldEnd, Request, Response};
use crate::model::FIRST_REVISION;
use crate::verdict::{Judgement, Violation};
use crate::workload::{election, lock};

/// The checker's name.
pub const CHECKER: &str = "exclusion";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Each fencing token has at most one holder, tokens increase, and a fenced write with a stale token \
     fails. If clock drift is bounded, a holder learns of its loss before another client acquires the lock.";

/// Judges the locks and all kinds of holds in a history.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let witness = event_log::gather(history);
    if let Some(lost) = &witness.lost {
        judgement.inconclusive.push(lost.clone());
    }
    let locks = lines(&witness, lock::LINES);
    replies(&mut judgement, history, &witness, &locks);
    records(&mut judgement, &witness, &locks);
    for line in locks.values() {
        judgement.count("hand-overs", line.holders().count().saturating_sub(1));
    }
    holds(&mut judgement, history);
    let elections = lines(&witness, election::LINES);
    keys_of_holds(
        &mut judgement,
        history,
        &[(lock::LOCK, &locks), (election::ELECTION, &elections)],
    );
    effects(&mut judgement, history);
    judgement
}

/// Extracts the name of a wait queue under `prefix`.
fn name_in(name: &[u8], prefix: &str) -> Option<String> {
    let name = std::str::from_utf8(name).ok()?;
    Some(name.strip_prefix(prefix)?.to_owned())
}

/// Checks the responses of the lock service.
fn replies(
    judgement: &mut Judgement,
    history: &History,
    witness: &EventLog,
    locks: &BTreeMap<String, WaitQueue>,
) {
    let mut beyond = 0;
    for (op, response) in history.successes() {
        let (Request::Lock(request), Response::Lock(response)) = (&op.request, response) else {
            continue;
        };
        let Some(name) = name_in(&request.name, lock::LINES) else {
            continue;
        };
        let revision = response.header.unwrap_or_default().revision;
        let key = String::from_utf8_lossy(&response.key);
        let violation = |what: String| {
            let violation = Violation::new(what).by([op.id]);
            violation.at_revision(revision).at(op.returned)
        };
        if response.key != place(&request.name, request.lease) {
            let what = format!(
                "the lock service returned the wrong key {key} for lease {:x}",
                request.lease
            );
            judgement.violated(violation(what));
            continue;
        }
        if revision > witness.end() {
            beyond += 1;
            continue;
        }
        judgement.count("lock replies", 1);
        let place = locks
            .get(&name)
            .and_then(|line| line.place_at(&response.key, revision));
        match place {
            None => judgement.violated(violation(format!(
                "the lock service granted the lock to {key} at revision {revision}, but the key did not exist at that revision"
            ))),
            Some(place) if !place.led_at(revision) => judgement.violated(violation(format!(
                "the lock service granted the lock to {key} (create revision {}) at revision {revision}, but another key was \
                 first in the wait queue",
                place.token
            ))),
            Some(_) => {}
        }
    }
    if beyond > 0 {
        let what =
            format!("{beyond} lock replies are newer than the last event that a witness saw");
        judgement.inconclusive.push(what);
    }
}

/// Guarded records in the store.
fn records(judgement: &mut Judgement, witness: &EventLog, locks: &BTreeMap<String, WaitQueue>) {
    let mut last: BTreeMap<String, i64> = BTreeMap::new();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&witness.revisions) {
        for kv in seen.events.iter().filter_map(|event| event.kv.as_ref()) {
            let Some(name) = name_in(&kv.key, lock::RECORDS) else {
                continue;
            };
            let value = String::from_utf8_lossy(&kv.value);
            let token = value
                .split('/')
                .next()
                .and_then(|token| token.parse::<i64>().ok());
            let Some(token) = token else { continue };
            judgement.count("guarded writes", 1);
            let first = locks
                .get(&name)
                .and_then(|line| line.first_at(revision - 1));
            if first.is_none_or(|first| first.token != token) {
                let holder =
                    first.map_or("nobody".into(), |first| format!("token {}", first.token));
                let what =
                    format!("{name} was written with token {token} when {holder} held the lock");
                judgement.violated(Violation::new(what).at_revision(revision).at(seen.at));
            }
            let before = last.insert(name.clone(), token).unwrap_or(0);
            if token < before {
                let what = format!("{name} was written with token {token} after token {before}");
                judgement.violated(Violation::new(what).at_revision(revision).at(seen.at));
            }
        }
    }
}

fn format_hold(hold: &Hold) -> String {
    format!(
        "{} {} was held by client {} with token {} from {} to {} ms",
        hold.workload,
        hold.name,
        hold.client,
        hold.token,
        hold.from / 1_000_000,
        hold.until / 1_000_000
    )
}

/// Checks that no two clients held the same lock at once, and that fencing tokens increase.
fn holds(judgement: &mut Judgement, history: &History) {
    let mut by_name: BTreeMap<(&str, &str), Vec<&Hold>> = BTreeMap::new();
    for hold in &history.holds {
        if hold.end == HoldEnd::Lost {
            judgement.count("lost while holding", 1);
        }
        // A client whose lease was already in doubt at the grant never held the lock.
        if hold.from < hold.until {
            by_name
                .entry((&hold.workload, &hold.name))
                .or_default()
                .push(hold);
        }
    }
    for holds in by_name.values_mut() {
        holds.sort_by_key(|hold| hold.from);
        judgement.count("holds compared", holds.len());
        let mut longest: Option<&Hold> = None;
        let mut newest: Option<&Hold> = None;
        for hold in holds {
            if let Some(before) = longest
                && hold.from < before.until
            {
                let what = format!("{}, while {}", format_hold(hold), format_hold(before));
                judgement.violated(Violation::new(what).at(hold.from));
            }
            if let Some(before) = newest
                && hold.token <= before.token
            {
                let what = format!("{}, after {}", format_hold(hold), format_hold(before));
                judgement.violated(Violation::new(what).at(hold.from));
            }
            if longest.is_none_or(|longest| longest.until < hold.until) {
                longest = Some(hold);
            }
            newest = Some(hold);
        }
    }
}

/// Checks that a holder's key exists for as long as the holder relies on it.
fn keys_of_holds(
    judgement: &mut Judgement,
    history: &History,
    lines: &[(&str, &BTreeMap<String, WaitQueue>)],
) {
    let timing = Timing::of(history);
    let deleters = Deleters::of(history);
    for hold in history.holds.iter().filter(|hold| hold.from < hold.until) {
        let lines = lines
            .iter()
            .find(|(workload, _)| *workload == hold.workload);
        let line = lines.and_then(|(_, lines)| lines.get(&hold.name));
        let place = line.and_then(|line| line.place(hold.key.as_bytes(), hold.token));
        let Some(end) = place.and_then(|place| place.end) else {
            continue;
        };
        let known = timing.known(end);
        judgement.count("holds whose end is known", 1);
        if known < hold.until && !deleters.may_have(hold.key.as_bytes(), end, &timing) {
            let what = format!(
                "{}, but its key had been deleted by {} ms",
                format_hold(hold),
                known / 1_000_000
            );
            judgement.violated(Violation::new(what).at_revision(end).at(known));
        }
    }
}

/// Checks the writes to external resources.
fn effects(judgement: &mut Judgement, history: &History) {
    let mut tokens: BTreeMap<(&str, &str), i64> = BTreeMap::new();
    for effect in &history.effects {
        if !effect.fenced {
            judgement.count("control writes", 1);
            let is_lost = usize::from(effect.found != effect.read);
            judgement.count("control broken", is_lost);
            continue;
        }
        let newest = tokens.entry((&effect.workload, &effect.name)).or_default();
        if !effect.accepted {
            judgement.count("fenced writes refused", 1);
            continue;
        }
        judgement.count("fenced writes accepted", 1);
        if effect.token < *newest {
            judgement.harness_errors.push(format!(
                "the fenced resource {} accepted token {} after token {newest}",
                effect.name, effect.token
            ));
        }
        *newest = effect.token.max(*newest);
        if effect.found != effect.read {
            let what = format!(
                "lost update: client {} with token {} of {} {} read {} from the fenced resource, but overwrote {}",
                effect.client,
                effect.token,
                effect.workload,
                effect.name,
                effect.read,
                effect.found
            );
            judgement.violated(Violation::new(what).at(effect.at));
        }
    }
}
