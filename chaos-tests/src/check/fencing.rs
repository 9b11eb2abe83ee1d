//! Checks, in a run with an operator, that a recovered cluster fences all earlier ones.
//!
//! A hold is a successful transaction that puts a key with a lease. Its holder neither renews nor
//! releases, so it relies on the hold until one TTL after it requested the lease.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::request_op::Request::RequestPut;

use crate::history::{History, MemberEvent, Operation, Request, Response, nanos};
use crate::units::Nanos;
use crate::verdict::{Judgement, Violation};

/// The grant and the TTL of each lease.
type Leases<'a> = BTreeMap<i64, (&'a Operation, Nanos)>;

/// Runs the checker `fencing`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        "fencing",
        "Across all recoveries, fencing tokens only increase and holders never overlap. No hold survives a recovery.",
    );
    let leases = history.successes().filter_map(|(op, response)| {
        let Response::LeaseGrant(lease) = response else {
            return None;
        };
        let ttl = Duration::from_secs(lease.ttl.cast_unsigned());
        Some((lease.id, (op, nanos(ttl))))
    });
    let leases: Leases<'_> = leases.collect();
    tokens_increase(history, &mut judgement);
    holders_take_turns(history, &leases, &mut judgement);
    holds_are_revoked(history, &leases, &mut judgement);
    judgement
}

/// Returns the successful transactions, all of which write, with their revisions.
fn writes(history: &History) -> impl Iterator<Item = (&Operation, i64)> {
    history.successes().filter_map(|(op, response)| {
        let has_written = matches!(response, Response::Txn(txn) if txn.succeeded);
        has_written.then(|| (op, response.header().revision))
    })
}

/// Checks the revision of every write, because any of them could have been a token.
fn tokens_increase(history: &History, judgement: &mut Judgement) {
    let writes = Vec::from_iter(writes(history));
    for (op, revision) in &writes {
        let earlier = writes.iter().filter(|(it, _)| it.returned < op.called);
        let Some((other, highest)) = earlier.max_by_key(|(_, revision)| *revision) else {
            continue;
        };
        judgement.count("tokens compared", 1);
        if revision <= highest {
            let what = format!(
                "m{} issued revision {revision} after m{} had issued revision {highest}",
                op.member, other.member
            );
            judgement.violated(contradiction(what, other, op));
            // Every later write of this cluster would repeat the finding.
            return;
        }
    }
}

fn holders_take_turns(history: &History, leases: &Leases<'_>, judgement: &mut Judgement) {
    let holds = writes(history).filter_map(|(op, token)| {
        let Request::Txn(txn) = &op.request else {
            return None;
        };
        let Some(RequestPut(put)) = &txn.success.first()?.request else {
            return None;
        };
        let (grant, ttl) = leases.get(&put.lease)?;
        Some((op, token, grant.called + ttl))
    });
    let mut holds = Vec::from_iter(holds);
    holds.sort_by_key(|(op, ..)| op.returned);
    judgement.count("holds", holds.len());
    for ((old, old_token, deadline), (new, token, _)) in holds.iter().zip(holds.iter().skip(1)) {
        if new.returned < *deadline {
            let overlap = Duration::from_nanos(deadline - new.returned);
            let what = format!(
                "m{} granted token {token} while token {old_token} was valid for another {overlap:?}",
                new.member
            );
            judgement.violated(contradiction(what, old, new));
        }
    }
}

/// A hold in the recovered data may have had a successor, so its token must not pass a guard again.
fn holds_are_revoked(history: &History, leases: &Leases<'_>, judgement: &mut Judgement) {
    let steps = history.members.iter();
    let recoveries = steps.filter(|it| matches!(it.event, MemberEvent::Recovered { .. }));
    let recoveries = Vec::from_iter(recoveries.map(|it| it.at));
    for (op, response) in history.successes() {
        let Response::Range(read) = response else {
            continue;
        };
        for pair in &read.kvs {
            if let Some((grant, _)) = leases.get(&pair.lease)
                && recoveries
                    .iter()
                    .any(|at| (grant.returned..op.called).contains(at))
            {
                let what = format!(
                    "m{} still has the hold with token {} after a recovery",
                    op.member, pair.create_revision
                );
                judgement.violated(contradiction(what, grant, op));
                return;
            }
        }
    }
}

fn contradiction(what: String, earlier: &Operation, later: &Operation) -> Violation {
    let violation = Violation::new(what).by([earlier.id, later.id]);
    violation.at(later.returned)
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::mvccpb::KeyValue;

    use super::*;
    use crate::check::testing::{header, observed, operation};
    use crate::history::{Outcome, Record};
    use crate::workload::kv_ops::{batch, get, put};

    const SECOND: Nanos = 1_000_000_000;

    fn call(at: Nanos, request: impl Into<Request>, response: Response) -> Record {
        Record::Operation(operation(
            "",
            at,
            at..at + 1,
            request,
            Outcome::Ok(response),
        ))
    }

    /// Returns a hold with a TTL of 10 s that begins at `second`. Its token is also its lease's ID.
    fn hold(second: u64, token: i64) -> Vec<Record> {
        let (at, id, ttl) = (second * SECOND, token, 10);
        let granted = Response::LeaseGrant(pb::LeaseGrantResponse {
            id,
            ttl,
            ..pb::LeaseGrantResponse::default()
        });
        let acquired = Response::Txn(pb::TxnResponse {
            header: Some(header(1, token)),
            succeeded: true,
            responses: Vec::new(),
        });
        vec![
            call(at, pb::LeaseGrantRequest { ttl, id }, granted),
            call(at + 2, batch([RequestPut(put("lock", "", id))]), acquired),
        ]
    }

    /// Returns a read at `second` that finds a key with `lease`.
    fn read(second: u64, lease: i64) -> Vec<Record> {
        let found = Response::Range(pb::RangeResponse {
            kvs: vec![KeyValue {
                lease,
                ..KeyValue::default()
            }],
            ..pb::RangeResponse::default()
        });
        vec![call(second * SECOND, get("lock"), found)]
    }

    /// Counts the violations of `rest`, given a hold with token 7 at 0 s and a recovery at 2 s.
    fn violations(rest: Vec<Record>) -> usize {
        let recovery = observed(1, 2 * SECOND, MemberEvent::Recovered { copied: 0 });
        let records = hold(0, 7).into_iter().chain([recovery]).chain(rest);
        judge(&History::of(records)).violations.len()
    }

    #[test]
    fn a_recovery_does_not_excuse_a_lower_token() {
        assert_eq!(violations(hold(12, 8)), 0);
        assert_eq!(violations(hold(12, 6)), 1);
    }

    #[test]
    fn a_recovery_does_not_excuse_two_holders() {
        assert_eq!(violations(hold(9, 8)), 1);
    }

    #[test]
    fn a_hold_must_not_survive_a_recovery() {
        assert_eq!(violations(read(1, 7)), 0);
        assert_eq!(violations(read(3, 7)), 1);
    }
}
