//! Real-time order checker: reads and transactions are linearizable, and serializable reads are never ahead and
//! are monotonic per member.
//!
//! Revisions totally order all operations, so it suffices to compare them with real time. An operation that is invoked after a
//! revision was observed has a greater revision if it writes, and at least that revision if it reads. [`super::revisions`]
//! checks that each response matches its revision.

use std::collections::{BTreeMap, BTreeSet};

use super::effects::{self, Kind};
use super::known_revisions::KnownRevisions;
use crate::history::{History, Member, MemberEvent, Nanos, Operation, Request, Response};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "real time";

/// The fact that counts compared reads.
const READS: &str = "linearizable reads ordered";

/// The fact that counts compared `Leader` responses. They must not help to meet a gate on reads.
const LEADER_READS: &str = "leader reads ordered";

/// Number of reads from which a member counts as read.
const ENOUGH: usize = 10;

/// Judges a history. Facts: `writes ordered`, `linearizable reads ordered`,
/// `members that were read`, `headers compared`, `leader reads ordered`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Reads and transactions are linearizable by default. Serializable reads never see a future revision, and are \
         monotonic on each member.",
    );
    against_the_floor(history, &mut judgement);
    per_member(history, &mut judgement);
    judgement
}

/// Checks that every write is newer, and every read no older, than the highest revision known at its invocation.
fn against_the_floor(history: &History, judgement: &mut Judgement) {
    let known = KnownRevisions::of(history);
    let is_baton = is_baton(history);
    let mut reads: BTreeMap<Member, usize> = BTreeMap::new();
    for (operation, response) in history.successes() {
        let revision = response.header().revision;
        let floor = known.before(operation.called);
        let (fact, kept, what) = match effects::kind(operation) {
            Some(Kind::Write) => ("writes ordered", revision > floor, "wrote"),
            Some(Kind::Read) => (READS, revision >= floor, "read"),
            // etcd serves such a transaction from the member's own state.
            Some(Kind::SerializableRead) if is_baton && only_compares(&operation.request) => {
                (READS, revision >= floor, "read")
            }
            None if matches!(response, Response::Leader(_)) => {
                (LEADER_READS, revision >= floor, "read")
            }
            Some(Kind::SerializableRead) | None => continue,
        };
        judgement.count(fact, 1);
        *reads.entry(operation.member).or_default() += usize::from(fact == READS);
        if !kept {
            let proof = history
                .successes()
                .find(|(op, response)| {
                    op.returned < operation.called && response.header().revision == floor
                })
                .map(|(op, _)| op.id);
            judgement.violated(
                Violation::new(format!(
                    "{} {} of client {} {what} revision {revision} at member {}, although revision {floor} was observed \
                     before the call",
                    operation.request.name(),
                    operation.id,
                    operation.client,
                    operation.member,
                ))
                .by(proof.into_iter().chain([operation.id]))
                .at_revision(revision)
                .at(operation.returned),
            );
        }
    }
    let read = reads.values().filter(|reads| **reads >= ENOUGH);
    judgement.count("members that were read", read.count());
}

/// Returns whether the members are known to run Baton. etcd's status has no feature level.
fn is_baton(history: &History) -> bool {
    history
        .successes()
        .any(|(_, response)| matches!(response, Response::Status(status) if status.level > 0))
}

/// Returns whether a request is a transaction without operations.
fn only_compares(request: &Request) -> bool {
    matches!(request, Request::Txn(txn) if txn.success.is_empty() && txn.failure.is_empty())
}

/// The highest values in one member's response headers so far.
#[derive(Debug, Default)]
struct HighWaterMarks {
    /// When the member last started or exited.
    since: Nanos,
    revision: i64,
    term: u64,
    /// The operation that showed the revision.
    by: u64,
    member_id: u64,
}

enum Moment<'a> {
    Called(&'a Operation),
    Returned(&'a Operation, &'a Response),
    Restarted(Member),
    /// A new member is about to start on this machine.
    Replaced(Member),
}

/// Checks that the IDs in a member's headers are stable, that the revision never decreases, and
/// that the term does not decrease within one process lifetime.
fn per_member(history: &History, judgement: &mut Judgement) {
    let mut moments: Vec<(Nanos, u8, Moment<'_>)> = Vec::new();
    for step in &history.members {
        let moment = match step.event {
            MemberEvent::Started { .. } | MemberEvent::Ended { .. } => {
                Moment::Restarted(step.member)
            }
            MemberEvent::Joins { .. } | MemberEvent::Retired => Moment::Replaced(step.member),
            _ => continue,
        };
        moments.push((step.at, 0, moment));
    }
    for (operation, response) in history.successes() {
        if effects::kind(operation).is_some() {
            moments.push((operation.called, 1, Moment::Called(operation)));
            moments.push((operation.returned, 2, Moment::Returned(operation, response)));
        }
    }
    moments.sort_by_key(|(at, order, _)| (*at, *order));

    let mut members: BTreeMap<Member, HighWaterMarks> = BTreeMap::new();
    let mut floors: BTreeMap<u64, (Nanos, i64, u64, u64)> = BTreeMap::new();
    let mut replaced = BTreeSet::new();
    let mut cluster = 0;
    for (at, _, moment) in moments {
        match moment {
            Moment::Restarted(member) => {
                let shown = members.entry(member).or_default();
                // Until then, the previous member may have responded.
                let is_another = replaced.remove(&member);
                if is_another {
                    shown.member_id = 0;
                }
                // The revision stays, because every process passes a read barrier before it serves.
                (shown.since, shown.term) = (at, 0);
            }
            Moment::Replaced(member) => {
                replaced.insert(member);
            }
            Moment::Called(operation) => {
                let shown = members.entry(operation.member).or_default();
                let floor = (shown.since, shown.revision, shown.term, shown.by);
                floors.insert(operation.id, floor);
            }
            Moment::Returned(operation, response) => {
                let header = response.header();
                let shown = members.entry(operation.member).or_default();
                let Some((since, revision, term, by)) = floors.remove(&operation.id) else {
                    continue;
                };
                if since != shown.since {
                    continue;
                }
                judgement.count("headers compared", 1);
                let mut wrong = Vec::new();
                if header.revision < revision {
                    wrong.push(format!(
                        "revision decreased from {revision} to {}",
                        header.revision
                    ));
                }
                if header.raft_term < term {
                    wrong.push(format!(
                        "term decreased from {term} to {}",
                        header.raft_term
                    ));
                }
                if shown.member_id != 0 && shown.member_id != header.member_id {
                    wrong.push(format!("member ID changed to {:x}", header.member_id));
                }
                if cluster != 0 && cluster != header.cluster_id {
                    wrong.push(format!("cluster ID changed to {:x}", header.cluster_id));
                }
                for wrong in wrong {
                    judgement.violated(
                        Violation::new(format!("the {wrong} at member {}", operation.member))
                            .by([by, operation.id].into_iter().filter(|id| *id != 0))
                            .at_revision(header.revision)
                            .at(operation.returned),
                    );
                }
                if header.revision > shown.revision {
                    shown.revision = header.revision;
                    shown.by = operation.id;
                }
                shown.term = shown.term.max(header.raft_term);
                shown.member_id = header.member_id;
                cluster = header.cluster_id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::v3electionpb as election;

    use super::*;
    use crate::check::testing::{header, observed, operation, put_acknowledged};
    use crate::history::{Outcome, Record};

    fn call(member: Member, request: impl Into<Request>, response: Response) -> Record {
        Record::Operation(Operation {
            member,
            ..operation("test", 2, 30..40, request, Outcome::Ok(response))
        })
    }

    /// Counts the violations in `records`, which follow a write that created revision 5.
    fn violations(records: impl IntoIterator<Item = Record>) -> usize {
        let write = Record::Operation(put_acknowledged(5, 10));
        let history = History::of([write].into_iter().chain(records));
        judge(&history).violations.len()
    }

    #[test]
    fn a_serializable_read_does_not_go_back_after_a_restart() {
        let read_at = |revision| {
            let request = pb::RangeRequest {
                serializable: true,
                ..Default::default()
            };
            let response = Response::Range(pb::RangeResponse {
                header: Some(header(1, revision)),
                ..Default::default()
            });
            let restart = observed(1, 20, MemberEvent::Started { pid: 2 });
            violations([restart, call(1, request, response)])
        };
        assert_eq!([4, 5].map(read_at), [1, 0]);
    }

    #[test]
    fn a_transaction_without_operations_may_be_stale_only_in_etcd() {
        let stale_at_level = |level| {
            let status = Response::Status(pb::StatusResponse {
                level,
                ..Default::default()
            });
            let stale = Response::Txn(pb::TxnResponse {
                header: Some(header(2, 4)),
                ..Default::default()
            });
            violations([
                call(1, pb::StatusRequest {}, status),
                call(2, pb::TxnRequest::default(), stale),
            ])
        };
        assert_eq!([0, 1].map(stale_at_level), [0, 1]);
    }

    #[test]
    fn a_leader_response_is_never_stale() {
        let read_at = |revision| {
            let response = Response::Leader(election::LeaderResponse {
                header: Some(header(2, revision)),
                kv: None,
            });
            violations([call(2, election::LeaderRequest::default(), response)])
        };
        assert_eq!([4, 5].map(read_at), [1, 0]);
    }
}
