//! Election safety checker: each term has at most one leader, and a member's term and applied index never decrease.
//! Linearizability depends on both.
//!
//! A status response does not read the term and the role atomically: etcd reports the term of its last applied entry, which
//! lags on a new leader. A member therefore counts as the leader of a term only after it has reported so twice, with a higher
//! applied index the second time.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{History, Member, MemberEvent, Nanos, Response};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "leaders";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Each term has at most one leader, and the term, commit index and applied index of a running member \
     never decrease.";

/// One status of a member.
#[derive(Debug, Clone, Copy)]
struct StatusReport {
    member: Member,
    /// The earliest time at which it can have been true.
    from: Nanos,
    at: Nanos,
    leads: bool,
    term: u64,
    /// The commit index, if it was requested.
    committed: Option<u64>,
    applied: u64,
}

/// Judges a history. Facts: `statuses`, `terms`, `changes` (of leader), `members that led`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let mut said = said(history);
    said.sort_by_key(|said| said.at);
    judgement.count("statuses", said.len());
    one_per_term(&said, &mut judgement);
    never_back(history, &said, &mut judgement);
    judgement
}

fn said(history: &History) -> Vec<StatusReport> {
    // Polls are sequential and their invocation times are not recorded, so the previous response is the lower bound.
    let mut looked: BTreeMap<Member, Nanos> = BTreeMap::new();
    let seen = history.members.iter().filter_map(|step| match step.event {
        MemberEvent::Status {
            leads,
            term,
            applied_index,
            ..
        } => Some(StatusReport {
            member: step.member,
            from: looked.insert(step.member, step.at).unwrap_or_default(),
            at: step.at,
            leads,
            term,
            committed: None,
            applied: applied_index,
        }),
        _ => None,
    });
    let reported = history
        .successes()
        .filter_map(|(op, response)| match response {
            Response::Status(status) => {
                let id = status.header.unwrap_or_default().member_id;
                Some(StatusReport {
                    member: op.member,
                    from: op.called,
                    at: op.returned,
                    leads: id != 0 && status.leader == id,
                    term: status.raft_term,
                    committed: Some(status.raft_index),
                    applied: status.raft_applied_index,
                })
            }
            _ => None,
        });
    let seen: Vec<StatusReport> = seen.collect();
    seen.into_iter().chain(reported).collect()
}

fn one_per_term(said: &[StatusReport], judgement: &mut Judgement) {
    // By term and member: the applied indexes that it reported as leader, and the time of its last such report.
    let mut claims: BTreeMap<u64, BTreeMap<Member, (BTreeSet<u64>, Nanos)>> = BTreeMap::new();
    for said in said.iter().filter(|said| said.leads) {
        let term = claims.entry(said.term).or_default();
        let (applied, at) = term.entry(said.member).or_default();
        applied.insert(said.applied);
        *at = said.at;
    }
    let mut led: BTreeSet<Member> = BTreeSet::new();
    for (term, claims) in &claims {
        let leaders: Vec<(Member, Nanos)> = claims
            .iter()
            .filter(|(_, (applied, _))| applied.len() > 1)
            .map(|(member, (_, at))| (*member, *at))
            .collect();
        led.extend(claims.keys());
        if let [(one, _), (other, at), ..] = leaders[..] {
            let what = format!("members {one} and {other} are both leader in term {term}");
            judgement.violated(Violation::new(what).at(at));
        }
    }
    judgement.count("terms", claims.len());
    judgement.count("changes", claims.len().saturating_sub(1));
    judgement.count("members that led", led.len());
}

fn never_back(history: &History, said: &[StatusReport], judgement: &mut Judgement) {
    let members: BTreeSet<Member> = said.iter().map(|said| said.member).collect();
    for member in members {
        let turns: Vec<Nanos> = history
            .members
            .iter()
            .filter(|step| step.member == member)
            .filter(|step| {
                matches!(
                    step.event,
                    MemberEvent::Started { .. } | MemberEvent::Ended { .. }
                )
            })
            .map(|step| step.at)
            .collect();
        // The number of earlier starts and exits identifies the process lifetime.
        let run = |at: Nanos| turns.iter().filter(|turn| **turn <= at).count();
        let own: Vec<&StatusReport> = said.iter().filter(|said| said.member == member).collect();
        for run_of in own.chunk_by(|a, b| run(a.at) == run(b.at)) {
            // A request that was sent before a start may have been answered by the previous process.
            let settled: Vec<&&StatusReport> = run_of
                .iter()
                .filter(|said| run(said.from) == run(said.at))
                .collect();
            if let Some(violation) = goes_back(&settled) {
                judgement.violated(violation);
            }
        }
    }
}

/// Checks whether a status is behind one that was received before it was requested.
fn goes_back(run: &[&&StatusReport]) -> Option<Violation> {
    let mut term = 0;
    let mut committed = 0;
    let mut applied = 0;
    let mut known = 0;
    let mut reports: Vec<&&&StatusReport> = run.iter().collect();
    reports.sort_by_key(|said| said.from);
    for said in reports {
        while let Some(before) = run.get(known).filter(|before| before.at <= said.from) {
            term = term.max(before.term);
            committed = committed.max(before.committed.unwrap_or_default());
            applied = applied.max(before.applied);
            known += 1;
        }
        let member = said.member;
        let (what, now, before) = if said.term < term {
            ("term", said.term, term)
        } else if let Some(now) = said.committed.filter(|now| *now < committed) {
            ("committed index", now, committed)
        } else if said.applied < applied {
            ("applied index", said.applied, applied)
        } else {
            continue;
        };
        let what = format!("the {what} of member {member} decreased from {before} to {now}");
        return Some(Violation::new(what).at(said.at));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{observed, operation};
    use crate::history::{Outcome, Record};
    use baton_proto::etcdserverpb as pb;

    fn status(leads: bool, term: u64, applied_index: u64) -> MemberEvent {
        MemberEvent::Status {
            leads,
            term,
            applied_index,
            revision: 1,
        }
    }

    fn judged(steps: &[(Member, MemberEvent)]) -> Judgement {
        let timed = steps.iter().zip(1..);
        let records = timed.map(|((member, event), at)| observed(*member, at, event.clone()));
        judge(&History::of(records))
    }

    #[test]
    fn leaders_of_different_terms_are_counted_as_changes() {
        let judged = judged(&[
            (1, status(true, 2, 10)),
            (1, status(true, 2, 11)),
            (2, status(true, 3, 12)),
            (2, status(true, 3, 13)),
            (1, status(false, 3, 13)),
        ]);
        assert_eq!(judged.violations, []);
        assert_eq!(judged.facts["changes"], 1);
        assert_eq!(judged.facts["members that led"], 2);
    }

    #[test]
    fn a_new_leader_that_has_not_applied_its_term_yet_is_not_blamed() {
        let judged = judged(&[
            (1, status(true, 2, 10)),
            (1, status(true, 2, 11)),
            (2, status(true, 2, 11)),
            (2, status(true, 3, 12)),
        ]);
        assert_eq!(judged.violations, []);
    }

    #[test]
    fn a_member_that_forgets_what_was_committed_is_found() {
        let reported = |id, raft_index| {
            let status = pb::StatusResponse {
                raft_index,
                ..Default::default()
            };
            let (request, during) = (pb::StatusRequest::default(), 10 * id..10 * id + 5);
            let outcome = Outcome::Ok(Response::Status(status));
            Record::Operation(operation("maintenance", id, during, request, outcome))
        };
        let judged = |indexes: [u64; 3]| {
            let reported = (1..).zip(indexes).map(|(id, index)| reported(id, index));
            judge(&History::of(reported)).violations
        };
        assert_eq!(judged([7, 7, 9]), []);
        let found = judged([7, 9, 8]);
        assert_eq!(found.len(), 1);
        assert!(found[0].what.contains("committed index"), "{found:?}");
    }

    #[test]
    fn a_member_that_goes_back_is_found_unless_it_was_started_again() {
        let started = MemberEvent::Started { pid: 1 };
        for back in [status(false, 1, 12), status(false, 2, 9)] {
            let steps = [(1, status(false, 2, 10)), (1, back.clone())];
            assert_eq!(judged(&steps).violations.len(), 1);
            let steps = [
                (1, status(false, 2, 10)),
                (1, started.clone()),
                (1, back.clone()),
                (1, back),
            ];
            assert_eq!(judged(&steps).violations, []);
        }
    }
}
