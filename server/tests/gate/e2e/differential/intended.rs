//! The intended differences between Baton and the installed etcd, with their reasons. Any other difference is a failure.

use baton_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;
use tonic::Code;

use super::request::{Outcome, Request, Response};

const KEY_NOT_FOUND: &str = "etcdserver: key not found";
const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";
const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const FUTURE_REVISION: &str = "etcdserver: mvcc: required revision is a future revision";

/// An expected difference between responses.
pub struct Difference {
    /// Description of the difference.
    pub what: &'static str,
    /// The reason for Baton's behaviour.
    pub why: &'static str,
    /// Whether this difference explains the two outcomes.
    pub explains: fn(&Request, baton: &Outcome, etcd: &Outcome) -> bool,
}

/// Streams that Baton fails with `Unauthenticated` for an expired token, and the start of etcd's
/// different outcome.
pub const EXPIRED_TOKEN: &[(&str, &str)] = &[
    // etcd drops the error, so its client cannot tell that it must log in again.
    ("Observe", "Ok"),
    // etcd 3.7 responds like Baton. These are the outcomes of 3.4.
    ("LeaseKeepAlive", "Ok"),
    ("RangeStream", "Unimplemented"),
    ("Snapshot", "Unknown: auth: invalid auth token"),
];

/// Differences that affect a whole response.
pub const INTENDED: &[Difference] = &[
    Difference {
        what: "an unknown sort order is refused",
        why: "etcd refuses it since 3.6; the etcd compared with is an older one that ignores it",
        explains: |request, baton, _| {
            matches!(request, Request::Range(range) if sort_order_is_unknown(range))
                && baton.as_ref().is_err_and(|error| {
                    error.code == Code::InvalidArgument
                        && error.message == "etcdserver: invalid sort option"
                })
        },
    },
    Difference {
        what: "a transaction with several faults is refused for the first one in the order of its operations",
        why: "etcd does so since 3.6, older ones look at all puts before all ranges",
        explains: |request, baton, etcd| {
            matches!(request, Request::Txn(_))
                && failed_with(baton, &[COMPACTED, FUTURE_REVISION])
                && failed_with(etcd, &[KEY_NOT_FOUND, LEASE_NOT_FOUND])
        },
    },
    Difference {
        what: "a put in a transaction that lacks both its lease and its key is refused for the lease",
        why: "a single put is refused for the lease too; in a transaction, etcd 3.4 looks at the key first",
        explains: |request, baton, etcd| {
            matches!(request, Request::Txn(txn) if has_put_that_needs_lease_and_key(txn))
                && failed_with(baton, &[LEASE_NOT_FOUND])
                && failed_with(etcd, &[KEY_NOT_FOUND])
        },
    },
    Difference {
        what: "the revisions of the last compactions have the hashes from before them",
        why: "older versions of etcd call them compacted, and newer ones have such a hash only once the removal has finished",
        explains: |request, baton, etcd| {
            let Request::HashKv(request) = request else {
                return false;
            };
            let compact_revision = |outcome: &Outcome| match outcome {
                Ok(Response::HashKv(response)) => Some(response.compact_revision),
                _ => None,
            };
            let is_compacted = |outcome: &Outcome| {
                let error = outcome.as_ref().err();
                error.is_some_and(|error| error.message.ends_with("has been compacted"))
            };
            let is_unfinished = compact_revision(etcd) == Some(request.revision);
            compact_revision(baton).is_some_and(|at| at < request.revision)
                && (is_unfinished || is_compacted(etcd))
        },
    },
];

/// Fields that `compare::canonical` normalizes before responses are compared.
pub const NORMALISED: &[(&str, &str)] = &[
    (
        "cluster_id, member_id and raft_term of headers",
        "they identify the responding server",
    ),
    ("HashKVResponse.hash_revision", "etcd has it since 3.6"),
    ("AlarmResponse.header", "etcd 3.4 sends none, later ones do"),
    (
        "HashKVResponse.hash at a revision without any key",
        "etcd then also hashes what compaction has yet to remove, so that its members may differ",
    ),
    (
        "the lease of a key that is asked for without its value",
        "etcd omits it since 3.7; Baton and older versions return it",
    ),
    (
        "order of equal elements under a sort target other than the key",
        "etcd's sort is not stable",
    ),
    (
        "which of several equal elements the limit cuts off",
        "the same",
    ),
    (
        "order of leases and of a lease's keys",
        "the contract leaves it open; etcd's comes from an unordered map",
    ),
    (
        "remaining TTL, by up to ten seconds",
        "either server may stall during the grant and during the query",
    ),
    (
        "how events are spread over watch responses",
        "it depends on timing; that a revision is never split is checked",
    ),
    (
        "header.revision of watch responses with events",
        "it depends on timing; not below the last event is checked",
    ),
];

/// Requests that are never sent, because they would leave the two stores in different states.
pub const AVOIDED: &[(&str, &str)] = &[
    (
        "compaction to a revision that deleted something",
        "etcd below 3.4.35 drops that tombstone, so a watch from there misses the delete and hashes differ",
    ),
    (
        "a transaction with an unknown sort order",
        "Baton refuses it as etcd does since 3.6, older ones run it",
    ),
    (
        "a transaction that deletes up to the end of all keys and puts with ignore_value or ignore_lease",
        "etcd crashes if the delete took the key of the put away",
    ),
    ("an unknown sort target", "etcd 3.4 crashes on it"),
    (
        "a watch from a negative revision",
        "Baton refuses it at creation as etcd does since 3.5, older ones create it and take it for compacted",
    ),
    (
        "leases that may expire during the run",
        "expiry is not in lockstep; other tests cover it",
    ),
    (
        "progress requests",
        "older etcd versions respond before sending the events that the response covers; other tests cover them",
    ),
];

/// Whether [`AVOIDED`] excludes the request.
pub fn is_avoided(request: &Request) -> bool {
    let Request::Txn(txn) = request else {
        return false;
    };
    let mut ops = Vec::new();
    collect_ops(txn, &mut ops);
    let deletes_to_the_end = ops
        .iter()
        .any(|op| matches!(op, Op::RequestDeleteRange(delete) if &delete.range_end[..] == b"\0"));
    let needs_the_key = ops
        .iter()
        .any(|op| matches!(op, Op::RequestPut(put) if put.ignore_value || put.ignore_lease));
    let has_unknown_sort_order = ops
        .iter()
        .any(|op| matches!(op, Op::RequestRange(range) if sort_order_is_unknown(range)));
    has_unknown_sort_order || (deletes_to_the_end && needs_the_key)
}

/// Collects the operations of a transaction, including nested ones.
fn collect_ops<'a>(txn: &'a pb::TxnRequest, ops: &mut Vec<&'a Op>) {
    for op in txn
        .success
        .iter()
        .chain(&txn.failure)
        .filter_map(|op| op.request.as_ref())
    {
        ops.push(op);
        if let Op::RequestTxn(nested) = op {
            collect_ops(nested, ops);
        }
    }
}

fn has_put_that_needs_lease_and_key(txn: &pb::TxnRequest) -> bool {
    let mut ops = Vec::new();
    collect_ops(txn, &mut ops);
    ops.iter()
        .any(|op| matches!(op, Op::RequestPut(put) if put.ignore_value && put.lease != 0))
}

fn failed_with(outcome: &Outcome, messages: &[&str]) -> bool {
    outcome
        .as_ref()
        .is_err_and(|error| messages.contains(&error.message.as_str()))
}

fn sort_order_is_unknown(range: &pb::RangeRequest) -> bool {
    !(0..=2).contains(&range.sort_order)
}

/// Returns the entry of [`INTENDED`] that explains a difference.
pub fn explanation(
    request: &Request,
    baton: &Outcome,
    etcd: &Outcome,
) -> Option<&'static Difference> {
    INTENDED
        .iter()
        .find(|difference| (difference.explains)(request, baton, etcd))
}

/// Clears the individual fields that [`NORMALISED`] lists.
pub fn normalize_fields(response: &mut Response) {
    if let Some(header) = response.header() {
        header.cluster_id = 0;
        header.member_id = 0;
        header.raft_term = 0;
    }
    match response {
        Response::HashKv(response) => response.hash_revision = 0,
        Response::Alarm(response) => response.header = None,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::request::RpcError;

    /// Returns whether it is intended that the servers refuse a transaction with these errors.
    fn is_intended(put: pb::PutRequest, baton: &str, etcd: &str) -> bool {
        let refused = |message: &str| -> Outcome {
            Err(RpcError {
                code: Code::Unknown,
                message: message.to_owned(),
            })
        };
        let request = Request::Txn(pb::TxnRequest {
            success: vec![pb::RequestOp {
                request: Some(Op::RequestPut(put)),
            }],
            ..Default::default()
        });
        explanation(&request, &refused(baton), &refused(etcd)).is_some()
    }

    #[test]
    fn only_etcd_may_prefer_the_error_of_a_put_to_that_of_a_range() {
        let errors = [
            (COMPACTED, KEY_NOT_FOUND),
            (KEY_NOT_FOUND, COMPACTED),
            (COMPACTED, FUTURE_REVISION),
        ];
        let intended = |(baton, etcd)| is_intended(pb::PutRequest::default(), baton, etcd);
        assert_eq!(errors.map(intended), [true, false, false]);
    }

    #[test]
    fn the_errors_of_a_put_may_differ_only_if_it_needs_both_a_lease_and_its_key() {
        let intended = |ignore_value| {
            let put = pb::PutRequest {
                ignore_value,
                lease: 7,
                ..Default::default()
            };
            is_intended(put, LEASE_NOT_FOUND, KEY_NOT_FOUND)
        };
        assert_eq!([true, false].map(intended), [true, false]);
    }
}
