//! History mutations of cluster membership.

use baton_proto::etcdserverpb as pb;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::{change_response, draw};
use crate::check::members::CHECKER;
use crate::history::{History, MemberEvent, Nanos, Operation, Outcome, Request, Response};

mutations! {
    MEMBERS:
    CHECKER {
        "an added member is missing" => forget,
        "a removed member reappears" => come_back,
        "a member appears that was never added" => appear,
        "a promoted member is listed as a learner" => lose_vote,
        "a member ID is reused" => reuse_id,
        "a removed member serves after a restart" => serve,
        "the process of a removed member keeps running" => go_on,
    }
}

/// Returns the members in a list response that the checker verifies.
fn listed(response: &mut Response) -> Option<&mut Vec<pb::Member>> {
    match response {
        Response::MemberList(list) => Some(&mut list.members),
        _ => None,
    }
}

/// Returns the removals and additions that were acknowledged before an operation was invoked.
fn changed_before<'a>(
    history: &'a History,
    operation: &'a Operation,
) -> impl Iterator<Item = (&'a Request, &'a Response)> {
    let succeeded = history.successes();
    let before = succeeded.filter(|(op, _)| op.returned < operation.called);
    before.map(|(op, response)| (&op.request, response))
}

/// Returns the first member whose removal was acknowledged before an operation was invoked.
fn removed_before(history: &History, operation: &Operation) -> Option<u64> {
    changed_before(history, operation).find_map(|(request, _)| match request {
        Request::MemberRemove(removed) => Some(removed.id),
        _ => None,
    })
}

fn forget(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let before = history.clone();
    change_response(history, rng, |operation, response| {
        let removals = before.operations.iter().filter_map(|op| match op.request {
            Request::MemberRemove(removed) if op.called < operation.returned => Some(removed.id),
            _ => None,
        });
        let removals: Vec<u64> = removals.collect();
        let mut added =
            changed_before(&before, operation).filter_map(|(_, response)| match response {
                Response::MemberAdd(added) => added.member.as_ref().map(|member| member.id),
                _ => None,
            });
        let (Some(members), Some(id)) = (listed(response), added.find(|id| !removals.contains(id)))
        else {
            return false;
        };
        members.retain(|member| member.id != id);
        true
    })
}

fn come_back(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let before = history.clone();
    change_response(history, rng, |operation, response| {
        let removed = removed_before(&before, operation);
        let (Some(members), Some(id)) = (listed(response), removed) else {
            return false;
        };
        members.push(pb::Member {
            id,
            ..Default::default()
        });
        true
    })
}

fn appear(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |_, response| {
        let stranger = pb::Member {
            id: 0xbad,
            ..Default::default()
        };
        listed(response)
            .map(|members| members.push(stranger))
            .is_some()
    })
}

fn lose_vote(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |_, response| {
        let member =
            listed(response).and_then(|members| members.iter_mut().find(|m| !m.is_learner));
        member.map(|member| member.is_learner = true).is_some()
    })
}

fn reuse_id(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let before = history.clone();
    change_response(history, rng, |operation, response| {
        let Response::MemberAdd(added) = response else {
            return false;
        };
        let removed = removed_before(&before, operation);
        let (Some(member), Some(id)) = (&mut added.member, removed) else {
            return false;
        };
        member.id = id;
        true
    })
}

/// Picks a removal after which the member's process exited before another member started on its machine. Returns the removal, and
/// the exit and the start among the member events.
fn ended(history: &History, rng: &mut SmallRng) -> Option<(usize, usize, usize)> {
    let removals = history.operations.iter().enumerate();
    let found = removals.filter_map(|(at, operation)| {
        let is_removal = matches!(operation.request, Request::MemberRemove(_));
        if !is_removal || !matches!(operation.outcome, Outcome::Ok(_)) {
            return None;
        }
        let mut steps = history.members.iter().enumerate();
        let (left, leaves) = steps.rfind(|(_, step)| {
            step.at < operation.called && matches!(step.event, MemberEvent::Leaves)
        })?;
        let mut later = history.members.iter().enumerate().skip(left);
        let (end, _) = later.find(|(_, step)| {
            step.member == leaves.member && matches!(step.event, MemberEvent::Ended { .. })
        })?;
        let mut later = history.members.iter().enumerate().skip(left);
        let (join, _) = later.find(|(_, step)| {
            step.member == leaves.member && matches!(step.event, MemberEvent::Joins { .. })
        })?;
        let is_in_order = history.members[end].at > operation.returned && end < join;
        is_in_order.then_some((at, end, join))
    });
    found.choose(rng)
}

fn serve(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (removal, end, _) = ended(history, rng)?;
    let Request::MemberRemove(pb::MemberRemoveRequest { id }) = history.operations[removal].request
    else {
        return None;
    };
    history.members[end].event = MemberEvent::Started { pid: 99 };
    let since = history.members[end].at;
    let later = draw(history, rng, |op| {
        op.called > since && matches!(&op.outcome, Outcome::Ok(Response::Range(_)))
    });
    let Some(Outcome::Ok(Response::Range(response))) =
        later.map(|at| &mut history.operations[at].outcome)
    else {
        return None;
    };
    response.header.get_or_insert_default().member_id = id;
    Some(())
}

fn go_on(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    const LONG: Nanos = 11_000_000_000;
    let (_, end, join) = ended(history, rng)?;
    // Faults would excuse the violation.
    history.faults.clear();
    history.members[end].at += LONG;
    history.members[join].at += LONG;
    Some(())
}
