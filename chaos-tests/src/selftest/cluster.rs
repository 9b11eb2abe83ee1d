//! History mutations of leadership, state hashes, liveness and autopilot.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::revision_of;
use crate::check::{autopilot, fault_spans, hashes, leaders, liveness};
use crate::history::{
    Error, History, Member, MemberEvent, MemberStep, Nanos, Operation, Outcome, Request, Response,
    WatchEvent,
};
use crate::workload::final_reads::FINAL;
use crate::workload::witness::WITNESS;

mutations! {
    KEYS:
    leaders::CHECKER {
        "two members are leader in one term" => two_leaders,
        "a running member's reported term decreases" => |history, rng| go_back(history, rng, |term, _| *term = 0),
        "a member's applied index decreases" => |history, rng| go_back(history, rng, |_, applied| *applied = 0),
    }
    hashes::CHECKER {
        "the members' states diverge" => states_part,
        "a member reapplies an entry with a different result" => applied_otherwise,
        "members hash a revision differently" => keys_part,
    }
    liveness::CHECKER {
        "a member reports a different leader at the end" => another_leader,
        "no member has a leader at the end" => no_leader,
        "a member still lags at the end" => stays_behind,
        "a member responds too late" => too_late,
        "a member hangs for a while" => hangs,
        "a witness misses the last revisions" => blind_witness,
    }
    autopilot::CHECKER {
        "a wiped member keeps its ID" => |history, rng| observe_midway(history, rng, MemberEvent::Retired),
        "the cluster stays too small" => |history, rng| observe_midway(history, rng, MemberEvent::NotConverged(String::new())),
    }
}

/// Records `event` for a member in the middle of the run.
fn observe_midway(history: &mut History, rng: &mut SmallRng, event: MemberEvent) -> Option<()> {
    let (member, at) = (any_member(rng), fault_spans::end(history) / 2);
    history.members.push(MemberStep { member, at, event });
    Some(())
}

fn any_member(rng: &mut SmallRng) -> Member {
    rng.random_range(1..=3)
}

/// Makes a follower also claim leadership of its term, for as long as it keeps applying entries.
fn two_leaders(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let mut reported: BTreeMap<(u64, bool, Member), BTreeSet<u64>> = BTreeMap::new();
    for step in &history.members {
        if let MemberEvent::Status {
            leads,
            term,
            applied_index,
            ..
        } = step.event
        {
            let applied = reported.entry((term, leads, step.member)).or_default();
            applied.insert(applied_index);
        }
    }
    reported.retain(|_, applied| applied.len() > 1);
    let another_leads = |term: u64, follower: Member| {
        let mut reported = reported.keys();
        reported.any(|(of, leads, leader)| *leads && *of == term && *leader != follower)
    };
    let followers = reported
        .keys()
        .filter(|(term, leads, follower)| !leads && another_leads(*term, *follower));
    let (of, _, follower) = followers.choose(rng)?;
    for step in &mut history.members {
        if let MemberEvent::Status { leads, term, .. } = &mut step.event
            && step.member == *follower
            && term == of
        {
            *leads = true;
        }
    }
    Some(())
}

/// Changes the term and applied index reported by a member that has already reported some since it started.
fn go_back(
    history: &mut History,
    rng: &mut SmallRng,
    change: impl FnOnce(&mut u64, &mut u64),
) -> Option<()> {
    let mut reported: BTreeMap<Member, usize> = BTreeMap::new();
    let mut later = Vec::new();
    for step in &mut history.members {
        let reported = reported.entry(step.member).or_default();
        match &mut step.event {
            MemberEvent::Started { .. } | MemberEvent::Ended { .. } => *reported = 0,
            MemberEvent::Status {
                term,
                applied_index,
                ..
            } if *applied_index > 0 => {
                *reported += 1;
                if *reported > 2 {
                    later.push((term, applied_index));
                }
            }
            _ => {}
        }
    }
    let drawn = later.into_iter().choose(rng);
    drawn.map(|(term, applied)| change(term, applied))
}

/// Picks a member's state hash at an index for which another member also reported one.
fn compared_hash(history: &History, rng: &mut SmallRng) -> Option<(MemberStep, u64)> {
    let mut reported: BTreeMap<u64, BTreeSet<Member>> = BTreeMap::new();
    let mut hashes = Vec::new();
    for step in &history.members {
        if let MemberEvent::StateHash { index, .. } = step.event {
            reported.entry(index).or_default().insert(step.member);
            hashes.push((step, index));
        }
    }
    let compared = hashes
        .into_iter()
        .filter(|(_, index)| reported[index].len() > 1);
    let drawn = compared.choose(rng);
    drawn.map(|(step, index)| (step.clone(), index))
}

fn states_part(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (parts, from) = compared_hash(history, rng)?;
    for step in &mut history.members {
        if let MemberEvent::StateHash { index, hash, .. } = &mut step.event
            && step.member == parts.member
            && *index >= from
        {
            *hash ^= 1;
        }
    }
    Some(())
}

fn applied_otherwise(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (mut again, _) = compared_hash(history, rng)?;
    again.at = fault_spans::end(history) + 1;
    if let MemberEvent::StateHash { hash, .. } = &mut again.event {
        *hash ^= 1;
    }
    history.members.push(again);
    Some(())
}

/// Changes a final response of a random member.
fn change_final(
    history: &mut History,
    rng: &mut SmallRng,
    change: impl Fn(&mut Response) -> bool,
) -> Option<()> {
    let member = any_member(rng);
    let mut changed = false;
    for op in &mut history.operations {
        if op.workload == FINAL
            && op.member == member
            && let Outcome::Ok(response) = &mut op.outcome
        {
            changed |= change(response);
        }
    }
    changed.then_some(())
}

fn keys_part(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_final(history, rng, |response| match response {
        Response::HashKv(response) => {
            response.hash ^= 1;
            true
        }
        _ => false,
    })
}

fn another_leader(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_final(history, rng, |response| match response {
        Response::Status(status) => {
            status.leader += 1;
            true
        }
        _ => false,
    })
}

fn no_leader(history: &mut History, _: &mut SmallRng) -> Option<()> {
    for operation in &mut history.operations {
        if let Outcome::Ok(Response::Status(status)) = &mut operation.outcome {
            status.leader = 0;
        }
    }
    Some(())
}

fn stays_behind(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_final(history, rng, |response| match response {
        Response::Status(status) => {
            if let Some(header) = &mut status.header {
                header.revision -= 7;
            }
            true
        }
        _ => false,
    })
}

fn too_late(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    const TOO_LONG: Nanos = 60_000_000_000;
    let member = any_member(rng);
    let operations = history.operations.iter_mut();
    let mut served = operations.filter(|op| op.member == member).peekable();
    let first = served.peek()?.called;
    for op in served {
        op.returned = first + TOO_LONG;
    }
    Some(())
}

fn hangs(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    const SECOND: Nanos = 1_000_000_000;
    let member = any_member(rng);
    let is_put = |op: &&Operation| op.member == member && matches!(op.request, Request::Put(_));
    let put = history.operations.iter().find(is_put).cloned()?;
    let (began, last) = (fault_spans::end(history), history.operations.len() as u64);
    history.operations.extend((1..40).map(|number| Operation {
        id: last + number,
        called: began + number * SECOND,
        returned: began + (number + 1) * SECOND,
        outcome: Outcome::Unknown(Error::new(4, "no response in time")),
        ..put.clone()
    }));
    Some(())
}

fn blind_witness(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let member = any_member(rng);
    let writes = history
        .successes()
        .filter_map(|(op, response)| match response {
            Response::Put(_) if op.workload == FINAL => Some(response.header().revision),
            _ => None,
        });
    let last = writes.max().unwrap_or_default();
    history.watches.retain(|step| {
        let newest = match &step.step {
            WatchEvent::Received(reported) => reported.events.last().map_or(0, revision_of),
            _ => 0,
        };
        step.workload != WITNESS || step.member != member || newest < last
    });
    Some(())
}
