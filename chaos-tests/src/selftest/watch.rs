//! History mutations of watch streams.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::{floor, revision_of};
use crate::check::compactions::Compactions;
use crate::check::fault_spans;
use crate::check::watch::CHECKER;
use crate::history::{History, Member, Nanos, WatchEvent, WatchStep};
use crate::workload::watch::WORKLOAD;

mutations! {
    KEYS:
    CHECKER {
        "a watch skips a response" => |history, rng| remove(history, rng, |found| has_events(found) && !found.last),
        "a watch never sees the last events" => lose_last,
        "a watch misses the first event it asked for" => lose_first,
        "a watch misses an event of a transaction" => lose_part,
        "a watch misses a fragment" => lose_fragment,
        "a watch receives a duplicate" => |history, rng| repeat(history, rng, is_whole),
        "a watch receives responses out of order" => swap_messages,
        "a transaction is split across two responses" => split_transaction,
        "a watch sees an event from before its start" => below_start,
        "a filtered event is delivered" => pass_filter,
        "a watch receives a key outside its range" => another_key,
        "a watch receives the wrong value" => another_value,
        "a watch receives the wrong previous value" => another_previous,
        "a previous value is missing" => no_previous,
        "a previous value is sent although not requested" => unrequested_previous,
        "a progress notification overtakes events" => progress_ahead,
        "a watch receives events before it is confirmed" => |history, rng| {
            remove(history, rng, |found| found.response.created && found.served)
        },
        "a watch is confirmed twice" => |history, rng| repeat(history, rng, |found| found.response.created),
        "a watch is cancelled by a compaction that it has passed" => ended_behind,
        "a watch receives too high a compact revision" => wrong_floor,
        "a watch below the compact revision is not cancelled" => not_ended,
        "a watch is cancelled without a reason" => ended_silently,
        "a watch receives a response after it is cancelled" => after_end,
        "a response arrives for an unknown watch" => stray,
    }
}

/// The properties by which a watch response is selected.
struct Found<'a> {
    request: &'a pb::WatchCreateRequest,
    response: &'a pb::WatchResponse,
    /// Whether it is the first response with events, and whether it is the last.
    first: bool,
    last: bool,
    /// Whether its watch receives any events.
    served: bool,
    /// Whether the client had already requested cancellation.
    after_cancel: bool,
    /// The member that sent it.
    member: Member,
    /// When the watch was requested, and when the response arrived.
    requested_at: Nanos,
    at: Nanos,
}

/// Picks a response for which `wanted` holds, and returns its index among the watch records.
fn draw(
    history: &History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Found<'_>) -> bool,
) -> Option<usize> {
    let steps = &history.watches;
    let watchers: BTreeSet<u32> = steps
        .iter()
        .filter(|step| step.workload == WORKLOAD)
        .map(|step| step.watcher)
        .collect();
    let mut places = Vec::new();
    for watcher in watchers {
        let own: Vec<usize> = (0..steps.len())
            .filter(|at| steps[*at].watcher == watcher)
            .collect();
        let begins = |at: &usize| matches!(steps[*at].step, WatchEvent::Asked(_));
        for subscription in own.chunk_by(|_, next| !begins(next)) {
            let begun = &steps[subscription[0]];
            let WatchEvent::Asked(request) = &begun.step else {
                continue;
            };
            let response = |at: usize| match &steps[at].step {
                WatchEvent::Received(response) => Some(response),
                _ => None,
            };
            let with_events: Vec<usize> = subscription
                .iter()
                .copied()
                .filter(|at| response(*at).is_some_and(|r| !r.events.is_empty()))
                .collect();
            let is_cancel = |at: &&usize| matches!(steps[**at].step, WatchEvent::Cancelled);
            let cancelled = subscription.iter().find(is_cancel);
            for at in subscription {
                let Some(response) = response(*at) else {
                    continue;
                };
                let found = Found {
                    request,
                    response,
                    first: with_events.first() == Some(at),
                    last: with_events.last() == Some(at),
                    served: !with_events.is_empty(),
                    after_cancel: cancelled.is_some_and(|cancelled| cancelled < at),
                    member: begun.member,
                    requested_at: begun.at,
                    at: steps[*at].at,
                };
                if wanted(&found) {
                    places.push(*at);
                }
            }
        }
    }
    places.into_iter().choose(rng)
}

/// Returns a mutable reference to the response at an index.
fn message(history: &mut History, at: usize) -> Option<&mut pb::WatchResponse> {
    match history.watches.get_mut(at).map(|step| &mut step.step) {
        Some(WatchEvent::Received(response)) => Some(response),
        _ => None,
    }
}

fn has_events(found: &Found<'_>) -> bool {
    !found.response.events.is_empty()
}

fn is_whole(found: &Found<'_>) -> bool {
    has_events(found) && !found.response.fragment
}

/// Changes a random response for which `wanted` holds.
fn change(
    history: &mut History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Found<'_>) -> bool,
    change: impl FnOnce(&mut pb::WatchResponse),
) -> Option<()> {
    let at = draw(history, rng, wanted)?;
    message(history, at).map(change)
}

/// Removes a random response.
fn remove(
    history: &mut History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Found<'_>) -> bool,
) -> Option<()> {
    let at = draw(history, rng, wanted)?;
    history.watches.remove(at);
    Some(())
}

/// Duplicates a random response.
fn repeat(
    history: &mut History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Found<'_>) -> bool,
) -> Option<()> {
    let at = draw(history, rng, wanted)?;
    history.watches.insert(at, history.watches[at].clone());
    Some(())
}

/// Inserts a response after the one at `at`.
fn add(history: &mut History, at: usize, response: pb::WatchResponse) {
    let before = &history.watches[at];
    let step = WatchStep {
        step: WatchEvent::Received(response),
        ..before.clone()
    };
    history.watches.insert(at + 1, step);
}

/// Drops the last events of a watch that stays open long enough for their delivery to be required.
fn lose_last(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    const STAYS: Nanos = 60_000_000_000;
    let wanted = |found: &Found<'_>| is_whole(found) && found.last && !found.after_cancel;
    let at = draw(history, rng, wanted)?;
    let end = WatchStep {
        at: fault_spans::end(history) + STAYS,
        step: WatchEvent::Cancelled,
        ..history.watches[at].clone()
    };
    let mut after = history.watches.split_off(at);
    after.retain(|step| step.watcher != end.watcher);
    history.watches.append(&mut after);
    history.watches.push(end);
    Some(())
}

fn lose_first(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| {
        let events = &found.response.events;
        found.first && events.len() > 1 && found.request.start_revision > 0
    };
    change(history, rng, wanted, |response| {
        response.events.remove(0);
    })
}

/// Finds two adjacent events of the same revision in a response, and returns the index of the second.
fn pair(response: &pb::WatchResponse) -> Option<usize> {
    let events = &response.events;
    (1..events.len()).find(|at| revision_of(&events[*at]) == revision_of(&events[at - 1]))
}

fn lose_part(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| pair(found.response).is_some();
    change(history, rng, wanted, |response| {
        if let Some(at) = pair(response) {
            response.events.remove(at);
        }
    })
}

/// Drops the first of two fragments into which a response could have been split.
fn lose_fragment(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| found.request.fragment && found.response.events.len() > 1;
    change(history, rng, wanted, |response| {
        let half = response.events.len() / 2;
        response.events.drain(..half);
    })
}

fn swap_messages(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| {
        let events = &found.response.events;
        is_whole(found) && events.first().map(revision_of) != events.last().map(revision_of)
    };
    change(history, rng, wanted, |response| {
        response.events.reverse();
    })
}

fn split_transaction(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| is_whole(found) && pair(found.response).is_some();
    let at = draw(history, rng, wanted)?;
    let response = message(history, at)?;
    let mut rest = response.clone();
    rest.events = pair(response).map_or_else(Vec::new, |pair| response.events.split_off(pair));
    add(history, at, rest);
    Some(())
}

fn below_start(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| found.first && found.request.start_revision > 2;
    change(history, rng, wanted, |response| {
        let mut early = response.events[0].clone();
        if let Some(kv) = &mut early.kv {
            kv.mod_revision = 2;
        }
        response.events.insert(0, early);
    })
}

fn pass_filter(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| has_events(found) && !found.request.filters.is_empty();
    change(history, rng, wanted, |response| {
        let mut event = response.events[0].clone();
        event.r#type = 1 - event.r#type;
        response.events.insert(0, event);
    })
}

fn another_key(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| has_events(found) && found.request.range_end != b"\0"[..];
    change(history, rng, wanted, |response| {
        if let Some(kv) = &mut response.events[0].kv {
            kv.key = Bytes::from_static(b"zzz");
        }
    })
}

/// Returns the first put event of a response.
fn put(response: &mut pb::WatchResponse) -> Option<&mut Event> {
    response.events.iter_mut().find(|event| event.r#type == 0)
}

fn another_value(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| found.response.events.iter().any(|event| event.r#type == 0);
    change(history, rng, wanted, |response| {
        if let Some(kv) = put(response).and_then(|event| event.kv.as_mut()) {
            kv.value = Bytes::from_static(b"another");
        }
    })
}

fn another_previous(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| {
        let mut events = found.response.events.iter();
        events.any(|event| event.prev_kv.is_some())
    };
    change(history, rng, wanted, |response| {
        let mut events = response.events.iter_mut();
        if let Some(kv) = events.find_map(|event| event.prev_kv.as_mut()) {
            kv.mod_revision -= 1;
        }
    })
}

fn no_previous(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let lacks = |event: &Event, floor: i64| event.prev_kv.is_some() && revision_of(event) > floor;
    let wanted = |found: &Found<'_>| {
        let floor = floor(history, found.at);
        let mut events = found.response.events.iter();
        events.any(|event| lacks(event, floor))
    };
    let at = draw(history, rng, wanted)?;
    let floor = floor(history, history.watches[at].at);
    let events = message(history, at).map(|response| &mut response.events);
    let event = events.and_then(|events| events.iter_mut().find(|event| lacks(event, floor)));
    event.map(|event| event.prev_kv = None)
}

fn unrequested_previous(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| has_events(found) && !found.request.prev_kv;
    change(history, rng, wanted, |response| {
        let event = &mut response.events[0];
        event.prev_kv = event.kv.clone();
    })
}

fn progress_ahead(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, |found| is_whole(found) && found.first)?;
    let response = message(history, at)?;
    let progress = pb::WatchResponse {
        events: Vec::new(),
        ..response.clone()
    };
    add(history, at, progress);
    history.watches.swap(at, at + 1);
    Some(())
}

fn ended_behind(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, |found| is_whole(found) && found.last)?;
    let end = pb::WatchResponse {
        canceled: true,
        compact_revision: 1,
        ..Default::default()
    };
    add(history, at, end);
    Some(())
}

fn wrong_floor(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| found.response.compact_revision > 0;
    let beyond = floor(history, Nanos::MAX) + 1;
    change(history, rng, wanted, |response| {
        response.compact_revision = beyond;
    })
}

fn not_ended(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let compactions = Compactions::of(history, false);
    let wanted = |found: &Found<'_>| {
        let start = found.request.start_revision;
        let floor = compactions.floor(found.member, found.requested_at);
        found.response.compact_revision > 0 && 0 < start && start < floor
    };
    change(history, rng, wanted, |response| {
        response.canceled = false;
        response.compact_revision = 0;
    })
}

fn ended_silently(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let wanted = |found: &Found<'_>| is_whole(found) && found.last && !found.after_cancel;
    let at = draw(history, rng, wanted)?;
    let end = pb::WatchResponse {
        canceled: true,
        ..Default::default()
    };
    add(history, at, end);
    Some(())
}

fn after_end(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, |found| found.response.canceled)?;
    add(history, at, pb::WatchResponse::default());
    Some(())
}

fn stray(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, has_events)?;
    let response = message(history, at).cloned().unwrap_or_default();
    add(history, at, response);
    history.watches[at + 1].watcher = 1_000_000;
    Some(())
}
