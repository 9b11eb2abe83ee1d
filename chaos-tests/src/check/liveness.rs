//! Liveness checker. Without it, a cluster that never responds would pass all safety checkers.
//!
//! After the last fault is healed, every member responds within a bound, all members name one leader, and every witness reaches
//! the last write. Earlier in the run, a member that no fault affects is never unresponsive for that long. The final-read
//! checker compares the members' contents. `write_outage.rs` checks that writes continue while a minority has failed.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb as pb;

use super::effects::{is_ok, needs_quorum};
use super::fault_spans::{self, fault_spans};
use super::timing::{Timing, downtimes};
use super::{members, write_outage};
use crate::history::{History, Member, Nanos, Operation, Outcome, Request, Response, WatchEvent};
use crate::plan::Plan;
use crate::verdict::{Judgement, Violation};
use crate::workload::final_reads::FINAL;
use crate::workload::witness::WITNESS;

/// The checker's name.
pub const CHECKER: &str = "liveness";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Without faults, the cluster has one leader and every member serves requests. Writes continue while a minority has failed.";

/// Time within which a member must respond after the last fault is healed.
pub(super) const RECOVERY_TIMEOUT: Nanos = 30_000_000_000;

/// A member counts as unresponsive only after more than this many failed calls.
const ATTEMPTS_MIN: usize = 10;

/// Shorter faults are ignored when counting those during which clients were served.
const FAULT_DURATION_MIN: Nanos = 1_000_000_000;

/// Judges a history. Facts: `members that answered again`, `members that name a leader in the end`,
/// `witnesses that saw the end`, `faults that left a quorum`, `faults that left a quorum and were served through`.
pub fn judge(history: &History, plan: &Plan) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    through_faults(history, plan.members, &mut judgement);
    between_faults(history, plan.members, &mut judgement);
    write_outage::check(history, plan, &mut judgement);
    on_slow_links(history, plan, &mut judgement);
    let closing: Vec<&Operation> = history
        .operations
        .iter()
        .filter(|op| op.workload == FINAL)
        .collect();
    // Only the members that got a final write count, because some runs leave a minority down.
    let writes = closing
        .iter()
        .filter(|op| matches!(op.request, Request::Put(_)));
    let requested: BTreeSet<Member> = writes.map(|op| op.member).collect();
    if requested.is_empty() {
        let missing = "no request was sent to the members after the faults were healed";
        judgement.inconclusive.push(missing.into());
        return judgement;
    }
    let healed = fault_spans(history)
        .into_values()
        .filter_map(|life| life.gone);
    let healed = healed.max().unwrap_or_default();
    let mut last = 0;
    for member in &requested {
        responds_in_time(history, *member, healed, &mut judgement);
        let responses = closing.iter().filter(|op| op.member == *member);
        let taken = responses.filter_map(|op| match &op.outcome {
            Outcome::Ok(Response::Put(response)) => {
                Some(response.header.unwrap_or_default().revision)
            }
            _ => None,
        });
        last = taken.max().unwrap_or_default().max(last);
    }
    agree(&closing, &requested, last, &mut judgement);
    seen_by_witnesses(history, &requested, last, &mut judgement);
    judgement
}

/// Counts the faults that left a quorum, and those among them during which a quorum operation succeeded.
fn through_faults(history: &History, members: u64, judgement: &mut Judgement) {
    for life in fault_spans(history).into_values() {
        let (Some(proved), Some(healing)) = (life.proved, life.healing) else {
            continue;
        };
        let hit = life.members.len() as u64;
        if hit > (members - 1) / 2 || healing.saturating_sub(proved) < FAULT_DURATION_MIN {
            continue;
        }
        judgement.count("faults that left a quorum", 1);
        let served = history
            .operations
            .iter()
            .any(|op| is_ok(op) && needs_quorum(op) && proved < op.called && op.returned < healing);
        let fact = "faults that left a quorum and were served through";
        judgement.count(fact, usize::from(served));
    }
}

/// Detects a hung member even if a later fault restarts it.
fn between_faults(history: &History, members: u64, judgement: &mut Judgement) {
    let made = fault_spans(history).into_values();
    let made = made.filter(|life| life.skipped.is_none());
    let down = downtimes(history).map(|(member, from, to)| (vec![member], from, to));
    let away = members::absences(history).into_iter();
    let away = away.map(|(member, from, to)| (vec![member], from, to));
    let stalls = history.stalls.iter();
    // The affected members and the time span. An empty list means all members.
    let troubles: Vec<(Vec<Member>, Nanos, Nanos)> = made
        .map(|life| (life.members, life.from, life.gone.unwrap_or(Nanos::MAX)))
        .chain(down)
        .chain(away)
        .chain(stalls.map(|(at, nanos)| (Vec::new(), at.saturating_sub(*nanos), *at)))
        .collect();
    // The number of affected members peaks at the start of some fault.
    let leaves_a_quorum = |at: Nanos| {
        let then = troubles
            .iter()
            .filter(|(_, from, to)| *from <= at && at <= *to);
        let hit: BTreeSet<&Member> = then.flat_map(|(hit, _, _)| hit).collect();
        hit.len() as u64 <= (members - 1) / 2
    };
    for member in 1..=members {
        let in_the_way: Vec<_> = troubles
            .iter()
            .filter(|(hit, from, _)| {
                hit.is_empty() || hit.contains(&member) || !leaves_a_quorum(*from)
            })
            .collect();
        let is_free = |since: Nanos, until: Nanos| {
            let mut in_the_way = in_the_way.iter();
            !in_the_way.any(|(_, from, to)| *from <= until && since <= *to)
        };
        let requested = history.operations.iter();
        let mut requested: Vec<&Operation> = requested
            .filter(|op| op.member == member && needs_quorum(op))
            .collect();
        requested.sort_by_key(|op| op.returned);
        let mut failed: Vec<&Operation> = Vec::new();
        for op in requested {
            let since = failed.first().map_or(op.called, |first| first.returned);
            if is_ok(op) || !is_free(since, op.returned) {
                failed.clear();
                continue;
            }
            failed.push(op);
            let silent = op.returned.saturating_sub(since);
            if silent > RECOVERY_TIMEOUT && failed.len() > ATTEMPTS_MIN {
                let what = format!(
                    "member {member} did not respond for {} ms, although no fault affected it",
                    silent / 1_000_000
                );
                let ids = failed.iter().map(|op| op.id);
                judgement.violated(Violation::new(what).by(ids).at(op.returned));
                break;
            }
        }
    }
}

/// Latency alone fails no call, once the cluster has had four election timeouts to settle.
fn on_slow_links(history: &History, plan: &Plan, judgement: &mut Judgement) {
    if plan.server.latency_ms.is_none() {
        return;
    }
    let (timing, settling) = (Timing::of(history), 4 * plan.server.election_ms * 1_000_000);
    let is_settled = |op: &&Operation| {
        let since = op.called.checked_sub(settling);
        since.is_some_and(|since| timing.is_calm(since, op.returned))
    };
    let calls = history.operations.iter().filter(|op| needs_quorum(op));
    let calls = Vec::from_iter(calls.filter(is_settled));
    judgement.count("calls on slow links", calls.len());
    if let Some(op) = calls
        .iter()
        .find(|op| matches!(op.outcome, Outcome::Unknown(_)))
    {
        let what = format!(
            "member {} timed out on a slow link without a fault",
            op.member
        );
        judgement.violated(Violation::new(what).by([op.id]).at(op.returned));
    }
}

fn responds_in_time(history: &History, member: Member, healed: Nanos, judgement: &mut Judgement) {
    let ops = history.operations.iter();
    let ops = ops.filter(|op| op.member == member && needs_quorum(op) && op.returned >= healed);
    let ops: Vec<&Operation> = ops.collect();
    let Some(first) = ops.iter().map(|op| op.called).min() else {
        return;
    };
    let from = first.max(healed);
    let first_success = ops.iter().filter(|op| is_ok(op)).map(|op| op.returned);
    // The final-read checker reports a member that never responds.
    let Some(first_success) = first_success.min() else {
        return;
    };
    judgement.count("members that answered again", 1);
    let took = first_success.saturating_sub(from);
    if took > RECOVERY_TIMEOUT && !fault_spans::stalled(history, from, first_success) {
        let what = format!(
            "member {member} took {} ms to respond after all faults were healed",
            took / 1_000_000
        );
        judgement.violated(Violation::new(what).at(first_success));
    }
}

/// Checks that the members' final statuses agree.
fn agree(
    closing: &[&Operation],
    requested: &BTreeSet<Member>,
    last: i64,
    judgement: &mut Judgement,
) {
    let mut statuses: BTreeMap<Member, &pb::StatusResponse> = BTreeMap::new();
    for op in closing {
        if let Outcome::Ok(Response::Status(status)) = &op.outcome {
            statuses.insert(op.member, status);
        }
    }
    for member in requested {
        let Some(status) = statuses.get(member) else {
            let what = format!("member {member} does not report its status");
            judgement.violated(Violation::new(what));
            continue;
        };
        if status.leader == 0 {
            let what = format!("member {member} has no leader, although all faults are healed");
            judgement.violated(Violation::new(what));
        }
        let revision = status.header.unwrap_or_default().revision;
        if revision < last {
            let what = format!("member {member} is at revision {revision}, expected {last}");
            judgement.violated(Violation::new(what).at_revision(last));
        }
        judgement.count("members that name a leader in the end", 1);
    }
    let leaders: BTreeSet<u64> = statuses.values().map(|status| status.leader).collect();
    if leaders.len() > 1 {
        let views: Vec<String> = statuses
            .iter()
            .map(|(member, status)| format!("{member}: {:x}", status.leader))
            .collect();
        let what = format!("members report different leaders: {}", views.join(", "));
        judgement.violated(Violation::new(what));
    }
}

fn seen_by_witnesses(
    history: &History,
    requested: &BTreeSet<Member>,
    last: i64,
    judgement: &mut Judgement,
) {
    let mut seen: BTreeMap<Member, i64> = BTreeMap::new();
    for step in &history.watches {
        let WatchEvent::Received(response) = &step.step else {
            continue;
        };
        if step.workload == WITNESS
            && let Some(kv) = response.events.last().and_then(|event| event.kv.as_ref())
        {
            let seen = seen.entry(step.member).or_default();
            *seen = kv.mod_revision.max(*seen);
        }
    }
    for member in requested {
        let seen = seen.get(member).copied().unwrap_or_default();
        if seen >= last {
            judgement.count("witnesses that saw the end", 1);
        } else {
            let what = format!(
                "the witness at member {member} reached only revision {seen}, expected {last}"
            );
            judgement.violated(Violation::new(what).at_revision(last));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{fault, plan, put_acknowledged};
    use crate::history::{Error, Phase, Record};

    const SECOND: Nanos = 1_000_000_000;

    #[test]
    fn a_long_unresponsive_member_is_found_unless_a_fault_explains_it() {
        let failed = |member: Member| {
            let calls = (1..40).map(move |second| {
                let mut put = put_acknowledged(2, (second + 1) * SECOND);
                (put.member, put.called) = (member, second * SECOND);
                put.outcome = Outcome::Unknown(Error::new(4, "no response in time"));
                Record::Operation(put)
            });
            // The fault affects member 1.
            let cut = [
                fault("isolate", 5 * SECOND, Phase::Installing),
                fault("isolate", 35 * SECOND, Phase::Healed("shown".into())),
            ];
            judge(&History::of(calls.chain(cut)), &plan())
                .violations
                .len()
        };
        assert_eq!([1, 2].map(failed), [0, 1]);
    }

    #[test]
    fn a_run_that_is_not_closed_is_inconclusive() {
        assert_eq!(judge(&History::default(), &plan()).inconclusive.len(), 1);
    }
}
