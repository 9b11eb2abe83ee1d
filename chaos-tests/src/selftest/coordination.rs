//! History mutations of leases, locks and elections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::{Event, KeyValue};
use baton_proto::v3electionpb as elections;
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::{add_revision, change_events, change_response, draw, model, revision_of};
use crate::check::creators::Creators;
use crate::check::deleters::{Deleters, place};
use crate::check::lease::account::accounts;
use crate::check::timing::Timing;
use crate::check::wait_queue::{Waiter, lines};
use crate::check::{election, event_log, exclusion, lease, renewals, waiters};
use crate::history::{
    Error, History, HoldEnd, MemberEvent, Nanos, Operation, Outcome, Request, Response, nanos,
};
use crate::model::FIRST_REVISION;
use crate::workload::{self, kv_ops};

mutations! {
    COORDINATION:
    lease::CHECKER {
        "a lease expires early" => end_early,
        "a lease expires far too late" => end_late,
        "a key outlives its lease" => leave_key,
        "a lease is renewed after it was revoked" => renew_revoked,
        "a member reports a live lease as expired" => say_gone,
        "a member reports too short a remaining TTL" => |history, rng| change_left(history, rng, |response| response.ttl = 0),
        "a member reports too long a granted TTL" => |history, rng| {
            change_left(history, rng, |response| response.granted_ttl += 1)
        },
    }
    renewals::CHECKER {
        "a lease expires despite a timely renewal" => refuse_timely_renewal,
    }
    lease::CHECKER {
        "a lease is granted twice" => grant_twice,
        "a member does not list a lease that it granted" => list_less,
        "a key is attached to a lease that has ended" => put_under_ended,
        "the key of an active waiter is deleted" => take_place,
    }
    exclusion::CHECKER {
        "two clients hold a lock at once" => hold_both,
        "a lock is granted to a deleted key" => grant_to_deleted_key,
        "a lock is granted out of order" => grant_out_of_turn,
        "a lock is granted to another lease" => return_other_key,
        "a former holder's guarded write succeeds" => write_late,
        "a fencing token decreases" => token_back,
        "a fenced resource loses an update" => lose_update,
        "a key is deleted while its holder relies on it" => lose_hold,
    }
    waiters::CHECKER {
        "a waiter is served before an earlier one" => serve_early,
        "a waiter acquires with a key that never existed" => hold_nothing,
        "the first waiter is never woken" => forget_waiter,
        "a cancelled wait leaks its key" => keep_given_up,
        "an unlocked key reappears in the wait queue" => haunt,
    }
    election::CHECKER {
        "a campaign is won by a key that was never first" => win_gone,
        "a deposed leader's proclamation takes effect" => hear_deposed,
        "an acknowledged proclamation is not written" => lose_proclamation,
        "an observer misses a leader" => skip_leader,
        "an observer misses a proclamation" => skip_proclamation,
        "an observer receives a duplicate" => report_twice,
        "an observer sees a leader that never existed" => report_invented,
        "the wrong leader is reported" => say_other_leads,
    }
}

// Helpers.

/// Picks an expired lease with at least the given number of keys, and the revision of its expiry.
fn expired(history: &History, rng: &mut SmallRng, keys: usize) -> Option<(i64, i64)> {
    let (accounts, deleters) = (accounts(history), Deleters::of(history));
    let (model, timing) = (model(history), Timing::of(history));
    let mut ends: BTreeMap<(i64, i64), usize> = BTreeMap::new();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&event_log::gather(history).revisions) {
        for event in seen.events.iter().filter(|event| event.r#type != 0) {
            let key = &event.kv.as_ref()?.key;
            let lease = model.get(key, revision - 1).map_or(0, |kv| kv.lease);
            let by_itself = accounts
                .get(&lease)
                .is_some_and(|account| account.is_single() && account.revocations.is_empty());
            if by_itself && !deleters.may_have(key, revision, &timing) {
                *ends.entry((lease, revision)).or_default() += 1;
            }
        }
    }
    let ends = ends.into_iter().filter(|(_, gone)| *gone >= keys);
    ends.map(|(end, _)| end).choose(rng)
}

/// Picks a lock waiter that had to wait and reached the head of the queue.
fn waited(
    history: &History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Waiter) -> bool,
) -> Option<Waiter> {
    let lines = lines(&event_log::gather(history), workload::lock::LINES);
    let places = lines.values().flat_map(|line| &line.places);
    let waited = places.filter(|place| place.first.is_some_and(|first| first > place.token));
    waited.filter(|place| wanted(place)).choose(rng).cloned()
}

/// Picks a wait that was abandoned before its turn, and its entry in the wait queue.
fn given_up(
    history: &History,
    rng: &mut SmallRng,
    prefix: &str,
    wanted: impl Fn(&Operation, &Waiter) -> bool,
) -> Option<(usize, Waiter)> {
    let lines = lines(&event_log::gather(history), prefix);
    let timing = Timing::of(history);
    let places = lines.values().flat_map(|line| &line.places);
    let left: Vec<&Waiter> = places.filter(|place| place.first.is_none()).collect();
    let waits = history
        .operations
        .iter()
        .enumerate()
        .filter_map(|(at, op)| {
            let key = match &op.request {
                Request::Lock(request) => place(&request.name, request.lease),
                Request::Campaign(request) => place(&request.name, request.lease),
                _ => return None,
            };
            let made = |place: &Waiter| {
                timing.not_before(place.token) <= op.returned
                    && op.called <= timing.known(place.token)
            };
            let mut own = left.iter().filter(|place| place.key == key && made(place));
            let own = own.find(|place| wanted(op, place))?;
            matches!(op.outcome, Outcome::Unknown(_)).then(|| (at, (*own).clone()))
        });
    waits.choose(rng)
}

/// Changes the witnesses' event at a revision whose key begins with `prefix`.
fn change_event(
    history: &mut History,
    revision: i64,
    prefix: &str,
    change: impl Fn(&mut KeyValue),
) {
    change_events(history, |events| {
        let at = events
            .iter_mut()
            .filter(|event| revision_of(event) == revision);
        for kv in at.filter_map(|event| event.kv.as_mut()) {
            if kv.key.starts_with(prefix.as_bytes()) {
                change(kv);
            }
        }
    });
}

/// Picks a put of a key under a prefix.
fn draw_put(history: &History, rng: &mut SmallRng, prefix: &str) -> Option<KeyValue> {
    draw_event(history, rng, |event, kv| {
        event.r#type == 0 && kv.key.starts_with(prefix.as_bytes())
    })
}

/// Picks a random event of the witnesses.
fn draw_event(
    history: &History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Event, &KeyValue) -> bool,
) -> Option<KeyValue> {
    let gathered = event_log::gather(history);
    let events = gathered.revisions.iter().flat_map(|seen| &seen.events);
    let wanted = events.filter(|event| event.kv.as_ref().is_some_and(|kv| wanted(event, kv)));
    wanted.choose(rng).and_then(|event| event.kv.clone())
}

/// Longer than any run, so that no fault in the run excuses such a delay.
const LONG: Duration = Duration::from_secs(60);

/// Shifts everything from `from` onwards to much later.
fn delay(history: &mut History, from: Nanos) {
    let later = |at: &mut Nanos| {
        if *at >= from {
            *at += nanos(LONG);
        }
    };
    for op in &mut history.operations {
        later(&mut op.called);
        later(&mut op.returned);
    }
    for step in &mut history.watches {
        later(&mut step.at);
    }
    for hold in &mut history.holds {
        later(&mut hold.from);
        later(&mut hold.until);
    }
    for effect in &mut history.effects {
        later(&mut effect.at);
    }
    for observed in &mut history.observed {
        later(&mut observed.at);
    }
    for step in &mut history.members {
        later(&mut step.at);
    }
}

/// Delays a revision and all later ones, and adds a read just before it that does not see it yet.
fn delay_revision(history: &mut History, revision: i64) {
    let known = Timing::of(history).known(revision);
    delay(history, known);
    let id = history.operations.len() as u64 + 1000;
    let called = known + nanos(LONG) - 1_000_000;
    let header = pb::ResponseHeader {
        revision: revision - 1,
        ..Default::default()
    };
    history.operations.push(Operation {
        id,
        workload: "final".into(),
        client: u32::MAX,
        member: 1,
        called,
        returned: called + 500_000,
        request: kv_ops::get("nothing").into(),
        outcome: Outcome::Ok(Response::Range(pb::RangeResponse {
            header: Some(header),
            ..Default::default()
        })),
    });
}

/// Duplicates an operation.
fn repeat(history: &mut History, at: usize) {
    let mut again = history.operations[at].clone();
    again.id = history.operations.len() as u64 + 1000;
    again.called = again.returned + 1000;
    again.returned = again.called + 1000;
    history.operations.push(again);
}

// Leases.

fn end_early(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (lease, revision) = expired(history, rng, 1)?;
    let known = Timing::of(history).known(revision);
    let promise = history
        .operations
        .iter_mut()
        .rfind(|op| match &op.outcome {
            Outcome::Ok(Response::LeaseGrant(granted)) => granted.id == lease,
            Outcome::Ok(Response::LeaseKeepAlive(renewed)) => {
                renewed.id == lease && renewed.ttl > 0
            }
            _ => false,
        })?;
    promise.called = known - 300_000_000;
    promise.returned = known - 299_000_000;
    Some(())
}

fn end_late(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (_, revision) = expired(history, rng, 1)?;
    delay_revision(history, revision);
    Some(())
}

fn leave_key(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (_, revision) = expired(history, rng, 2)?;
    change_events(history, |events| {
        let of_it = |event: &Event| revision_of(event) == revision && event.r#type != 0;
        if let Some(first) = events.iter().position(of_it) {
            events.remove(first);
        }
    });
    Some(())
}

fn renew_revoked(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let accounts = accounts(history);
    change_response(history, rng, |op, response| match response {
        Response::LeaseKeepAlive(response) if response.ttl == 0 => {
            let gone = accounts.get(&response.id).and_then(|account| {
                let revoked = account
                    .revocations
                    .iter()
                    .filter(|r| r.acknowledged.is_some());
                account
                    .is_single()
                    .then_some(revoked.map(|r| r.returned).min()?)
            });
            let is_gone = gone.is_some_and(|gone| gone < op.called);
            if is_gone {
                response.ttl = 2;
            }
            is_gone
        }
        _ => false,
    })
}

fn refuse_timely_renewal(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    // Faults and leader changes would excuse the expiry.
    history.faults.clear();
    history.members.clear();
    history
        .operations
        .retain(|op| !matches!(op.outcome, Outcome::Failed(_)));
    let accounts = accounts(history);
    change_response(history, rng, |op, response| match response {
        Response::LeaseKeepAlive(response) if response.ttl > 0 => {
            let is_timely = accounts.get(&response.id).is_some_and(|account| {
                let until = account.promised_before(op.called).unwrap_or_default();
                account.is_single()
                    && op.called + renewals::MARGIN <= until
                    && !account.may_be_revoked_by(op.returned)
            });
            if is_timely {
                response.ttl = 0;
            }
            is_timely
        }
        _ => false,
    })
}

fn say_gone(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_left(history, rng, |response| {
        response.ttl = -1;
        response.granted_ttl = 0;
    })
}

/// Changes the remaining TTL that a member reports for a lease with at least one second left.
fn change_left(
    history: &mut History,
    rng: &mut SmallRng,
    change: impl Fn(&mut pb::LeaseTimeToLiveResponse),
) -> Option<()> {
    const SECOND: Nanos = 1_000_000_000;
    let accounts = accounts(history);
    change_response(history, rng, |op, response| match response {
        Response::LeaseTimeToLive(response) if response.ttl > 0 => {
            let lives = accounts.get(&response.id).is_some_and(|account| {
                let until = account.promised_before(op.called).unwrap_or_default();
                account.is_single()
                    && op.returned + SECOND < until
                    && !account.may_be_revoked_by(op.returned)
            });
            if lives {
                change(response);
            }
            lives
        }
        _ => false,
    })
}

fn grant_twice(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let is_grant = |op: &Operation| matches!(op.outcome, Outcome::Ok(Response::LeaseGrant(_)));
    let at = draw(history, rng, is_grant)?;
    repeat(history, at);
    Some(())
}

fn list_less(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let accounts = accounts(history);
    let started: Vec<(u64, Nanos)> = history
        .members
        .iter()
        .filter(|step| matches!(step.event, MemberEvent::Started { .. }))
        .map(|step| (step.member, step.at))
        .collect();
    change_response(history, rng, |op, response| {
        let Response::LeaseLeases(list) = response else {
            return false;
        };
        let own = list.leases.iter().position(|lease| {
            accounts.get(&lease.id).is_some_and(|account| {
                let until = account.promised_before(op.called).unwrap_or_default();
                let granted = account.grants.first().filter(|grant| {
                    let since =
                        |(member, at): &(u64, Nanos)| *member == op.member && grant.called < *at;
                    grant.member == op.member
                        && grant.returned < op.called
                        && !started.iter().any(since)
                });
                granted.is_some()
                    && account.is_single()
                    && op.returned < until
                    && !account.may_be_revoked_by(op.returned)
            })
        });
        own.map(|own| list.leases.remove(own)).is_some()
    })
}

fn put_under_ended(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (lease, _) = expired(history, rng, 1)?;
    add_revision(history, |draft| {
        draft.set(&Bytes::from_static(b"lease/late"), "late".into(), lease);
    });
    Some(())
}

/// Reports to a waiter that its lease has expired, although the lease is alive.
fn take_place(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (accounts, timing) = (accounts(history), Timing::of(history));
    let wanted = |op: &Operation, place: &Waiter| {
        let gone = timing.known(place.end.unwrap_or(i64::MAX));
        accounts.get(&place.lease).is_some_and(|account| {
            let mut revoked = account.revocations.iter();
            account.is_single()
                && revoked.any(|r| r.acknowledged.is_some() && r.called > gone.max(op.returned))
        })
    };
    let (at, _) = given_up(history, rng, workload::lock::LINES, wanted)?;
    let reported = Error::new(2, "mutex: session is expired");
    history.operations[at].outcome = Outcome::Unknown(reported);
    Some(())
}

// Locks.

/// Returns the history indexes of two consecutive holds of the same lock.
fn successive_holds(history: &History, rng: &mut SmallRng) -> Option<(usize, usize)> {
    let holds = &history.holds;
    let counts = |at: &usize| holds[*at].from < holds[*at].until;
    let pairs = (0..holds.len()).filter(counts).flat_map(|first| {
        let later = (first + 1..holds.len()).filter(counts);
        let next = later.filter(|next| {
            holds[*next].workload == holds[first].workload
                && holds[*next].name == holds[first].name
                && holds[*next].from >= holds[first].until
        });
        next.min_by_key(|next| holds[*next].from)
            .map(|next| (first, next))
    });
    pairs.choose(rng)
}

fn hold_both(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (first, next) = successive_holds(history, rng)?;
    history.holds[first].until = history.holds[next].from + 1;
    Some(())
}

fn token_back(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (first, next) = successive_holds(history, rng)?;
    history.holds[next].token = history.holds[first].token - 1;
    Some(())
}

fn grant_to_deleted_key(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let end = event_log::gather(history).end();
    change_response(history, rng, |_, response| match response {
        Response::Lock(response) => response
            .header
            .as_mut()
            .map(|header| header.revision = end)
            .is_some(),
        _ => false,
    })
}

fn grant_out_of_turn(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let succeeded: BTreeSet<Bytes> = history
        .successes()
        .filter_map(|(_, response)| match response {
            Response::Lock(response) => Some(response.key.clone()),
            _ => None,
        })
        .collect();
    let waited = waited(history, rng, |place| succeeded.contains(&place.key))?;
    change_response(history, rng, |_, response| match response {
        Response::Lock(response) if response.key == waited.key => response
            .header
            .as_mut()
            .map(|header| header.revision = waited.token)
            .is_some(),
        _ => false,
    })
}

fn return_other_key(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |op, response| match (&op.request, response) {
        (Request::Lock(request), Response::Lock(response)) => {
            response.key = place(&request.name, request.lease + 1);
            true
        }
        _ => false,
    })
}

fn write_late(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let prefix = workload::lock::RECORDS;
    let token = |kv: &KeyValue| {
        let mut parts = kv.value.split(|byte| *byte == b'/');
        parts.next().map(<[u8]>::to_vec)
    };
    let new = draw_put(history, rng, prefix)?;
    let old = draw_event(history, rng, |_, kv| {
        kv.key == new.key && kv.mod_revision < new.mod_revision && token(kv) != token(&new)
    })?;
    change_event(history, new.mod_revision, prefix, |kv| {
        kv.value = old.value.clone()
    });
    Some(())
}

fn lose_update(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let fenced = history
        .effects
        .iter_mut()
        .filter(|effect| effect.fenced && effect.accepted);
    let effect = fenced.choose(rng)?;
    effect.found += 1;
    Some(())
}

fn lose_hold(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (deleters, timing) = (Deleters::of(history), Timing::of(history));
    let gathered = event_log::gather(history);
    let lines = lines(&gathered, workload::lock::LINES);
    let ended: BTreeSet<i64> = lines
        .values()
        .flat_map(|line| &line.places)
        .filter(|place| {
            let end = place.end.unwrap_or(i64::MAX);
            timing.known(end) < Nanos::MAX && !deleters.may_have(&place.key, end, &timing)
        })
        .map(|place| place.token)
        .collect();
    let lost = history.holds.iter_mut().filter(|hold| {
        hold.end == HoldEnd::Lost && hold.from < hold.until && ended.contains(&hold.token)
    });
    let hold = lost.choose(rng)?;
    hold.until += nanos(LONG);
    Some(())
}

// Waiters.

fn serve_early(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let held: BTreeSet<i64> = history.holds.iter().map(|hold| hold.token).collect();
    let waited = waited(history, rng, |place| held.contains(&place.token))?;
    let early = Timing::of(history).not_before(waited.first.unwrap_or_default()) - 1;
    let mut holds = history.holds.iter_mut();
    let hold = holds.find(|hold| hold.token == waited.token);
    hold.map(|hold| hold.from = early)
}

fn hold_nothing(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let holds = history.holds.iter_mut();
    let workloads = [workload::lock::LOCK, workload::election::ELECTION];
    let of_lines =
        holds.filter(|hold| workloads.contains(&hold.workload.as_str()) && hold.from < hold.until);
    let hold = of_lines.choose(rng)?;
    hold.token += 1;
    Some(())
}

fn forget_waiter(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let timing = Timing::of(history);
    let first = |place: &Waiter| timing.known(place.first.unwrap_or_default());
    // The waiter's key must still exist when others are served afterwards.
    let is_reported = |place: &Waiter| {
        let first = first(place);
        let stays = |end| timing.not_before(end) > first;
        place.end.is_none_or(stays)
            && history.successes().any(|(op, response)| {
                matches!(response, Response::Lock(lock) if lock.key == place.key)
                    && op.called < first
                    && first < op.returned
                    && timing.is_calm(first, op.returned)
            })
    };
    let waited = waited(history, rng, is_reported)?;
    delay(history, first(&waited) + 1);
    Some(())
}

fn keep_given_up(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let timing = Timing::of(history);
    let is_calm = |op: &Operation, place: &Waiter| {
        place.end.is_some_and(|end| timing.known(end) > op.returned)
            && timing.is_calm(op.called, op.returned + nanos(LONG))
    };
    let (_, place) = given_up(history, rng, workload::lock::LINES, is_calm)?;
    delay_revision(history, place.end.unwrap_or_default());
    Some(())
}

fn haunt(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (creators, timing) = (Creators::of(history), Timing::of(history));
    let next = event_log::gather(history).end() + 1;
    let unlocked = |op: &Operation| {
        matches!(&op.request, Request::Unlock(unlock) if !creators.may_have(&unlock.key, next, &timing))
            && matches!(op.outcome, Outcome::Ok(_))
    };
    let at = draw(history, rng, unlocked)?;
    let Request::Unlock(request) = history.operations[at].request.clone() else {
        return None;
    };
    add_revision(history, |draft| {
        draft.set(&request.key, Bytes::new(), 0);
    });
    Some(())
}

// Elections.

fn win_gone(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let prefix = workload::election::LINES;
    let (at, place) = given_up(history, rng, prefix, |_, _| true)?;
    let leader = elections::LeaderKey {
        key: place.key,
        rev: place.token,
        lease: place.lease,
        ..Default::default()
    };
    history.operations[at].outcome = Outcome::Ok(Response::Campaign(elections::CampaignResponse {
        leader: Some(leader),
        ..Default::default()
    }));
    Some(())
}

fn hear_deposed(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let refused = |op: &Operation| {
        matches!(op.request, Request::Proclaim(_)) && matches!(op.outcome, Outcome::Unknown(_))
    };
    let at = draw(history, rng, refused)?;
    let Request::Proclaim(request) = history.operations[at].request.clone() else {
        return None;
    };
    let leader = request.leader.unwrap_or_default();
    add_revision(history, |draft| {
        draft.set(&leader.key, request.value, leader.lease);
    });
    Some(())
}

fn lose_proclamation(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let accepted = |op: &Operation| {
        matches!(op.request, Request::Proclaim(_)) && matches!(op.outcome, Outcome::Ok(_))
    };
    let at = draw(history, rng, accepted)?;
    if let Request::Proclaim(request) = &mut history.operations[at].request {
        request.value = "p/never".into();
    }
    Some(())
}

/// Picks an observer's notification between two other leaders.
fn notification_between(history: &History, rng: &mut SmallRng) -> Option<usize> {
    let observed = &history.observed;
    let inner = (0..observed.len()).filter(|at| {
        let reported = &observed[*at];
        let mut of_others = observed
            .iter()
            .filter(|other| other.observer == reported.observer);
        of_others.clone().any(|other| other.token < reported.token)
            && of_others.any(|other| other.token > reported.token)
    });
    inner.choose(rng)
}

fn skip_leader(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = notification_between(history, rng)?;
    let skipped = history.observed[at].clone();
    history.observed.retain(|reported| {
        reported.observer != skipped.observer || reported.token != skipped.token
    });
    Some(())
}

fn skip_proclamation(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = notification_between(history, rng)?;
    history.observed.remove(at);
    Some(())
}

fn report_twice(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = notification_between(history, rng)?;
    let again = history.observed[at].clone();
    history.observed.insert(at, again);
    Some(())
}

fn report_invented(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let reported = history.observed.iter_mut().choose(rng)?;
    reported.token += 1;
    Some(())
}

fn say_other_leads(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |_, response| match response {
        Response::Leader(response) => {
            if let Some(kv) = &mut response.kv {
                kv.create_revision -= 1;
            }
            response.kv.is_some()
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::operation;
    use crate::seed;
    use crate::selftest::COORDINATION;

    #[test]
    fn observer_may_skip_a_leader_only_after_compaction() {
        let mut history = COORDINATION.history.clone();
        let at = notification_between(&history, &mut seed::stream(0, "missed")).expect("leaders");
        let missed = history.observed[at].clone();
        let lines = lines(&event_log::gather(&history), workload::election::LINES);
        let place = lines[&missed.election].place(missed.key.as_bytes(), missed.token);
        let end = place.and_then(|place| place.end).expect("its end");
        let is_missed = |token| token == missed.token;
        history
            .observed
            .retain(|reported| reported.observer != missed.observer || !is_missed(reported.token));
        let mut found = |revision| {
            let request = pb::CompactionRequest {
                revision,
                ..Default::default()
            };
            let lost = Outcome::Unknown(Error::new(1, "lost"));
            history
                .operations
                .push(operation("maintenance", 0, 0..1, request, lost));
            election::judge(&history, false).violations.len()
        };
        assert_eq!(
            found(end - 1),
            1,
            "the last revision at which it led could be read"
        );
        assert_eq!(found(end), 0);
    }
}
