//! Compares the responses of two servers to one request.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;

use super::intended;
use super::request::{Outcome, Request, Response, truncated};

/// Returns an outcome in canonical form. See [`intended::NORMALISED`].
pub fn canonical(request: &Request, outcome: &Outcome) -> Outcome {
    let mut outcome = outcome.clone();
    if let Ok(response) = &mut outcome {
        intended::normalize_fields(response);
        match (request, response) {
            (Request::Range(request), Response::Range(response)) => {
                normalize_range(request, response)
            }
            (Request::Txn(request), Response::Txn(response)) => normalize_txn(request, response),
            (Request::LeaseLeases, Response::LeaseLeases(response)) => {
                response.leases.sort_by_key(|lease| lease.id)
            }
            (Request::LeaseTimeToLive(_), Response::LeaseTimeToLive(response)) => {
                response.keys.sort()
            }
            _ => {}
        }
    }
    outcome
}

/// Describes the difference between two outcomes, or returns `None` if they agree or differ as intended.
pub fn difference(request: &Request, baton: &Outcome, etcd: &Outcome) -> Option<String> {
    let mut ours = canonical(request, baton);
    let theirs = canonical(request, etcd);
    if let (Ok(Response::LeaseTimeToLive(ours)), Ok(Response::LeaseTimeToLive(theirs))) =
        (&mut ours, &theirs)
        && ours.ttl.abs_diff(theirs.ttl) <= 10
        && (ours.ttl < 0) == (theirs.ttl < 0)
    {
        ours.ttl = theirs.ttl;
    }
    if ours == theirs || intended::explanation(request, baton, etcd).is_some() {
        return None;
    }
    Some(format!(
        "{request:?}\n  Baton: {}\n  etcd:  {}",
        truncated(&format!("{ours:?}")),
        truncated(&format!("{theirs:?}"))
    ))
}

/// Returns whether both outcomes are `HashKV` responses that agree in everything but the hash.
pub fn agree_except_for_hash(request: &Request, baton: &Outcome, etcd: &Outcome) -> bool {
    let mut baton = baton.clone();
    let (Ok(Response::HashKv(ours)), Ok(Response::HashKv(theirs))) = (&mut baton, etcd) else {
        return false;
    };
    ours.hash = theirs.hash;
    difference(request, &baton, etcd).is_none()
}

fn normalize_range(request: &pb::RangeRequest, response: &mut pb::RangeResponse) {
    if request.keys_only {
        response.kvs.iter_mut().for_each(|kv| kv.lease = 0);
    }
    order_ties(request, response);
}

/// Sorts ties under the sort target by key, and blanks the ties that a limit may have cut differently.
fn order_ties(request: &pb::RangeRequest, response: &mut pb::RangeResponse) {
    let target = request.sort_target;
    if target == 0 {
        return;
    }
    let rank = |kv: &KeyValue| match target {
        1 => (kv.version, Vec::new()),
        2 => (kv.create_revision, Vec::new()),
        3 => (kv.mod_revision, Vec::new()),
        4 => (0, kv.value.to_vec()),
        _ => (0, Vec::new()),
    };
    // With `keys_only`, the values that determine the order are missing, so any order may be correct.
    let by_hidden_value = target == 4 && request.keys_only;
    if response.more
        && let Some(last) = response.kvs.last().map(rank)
    {
        for kv in &mut response.kvs {
            if by_hidden_value || rank(kv) == last {
                *kv = KeyValue::default();
            }
        }
    }
    if by_hidden_value {
        response.kvs.sort_by(|a, b| a.key.cmp(&b.key));
        return;
    }
    for ties in response.kvs.chunk_by_mut(|a, b| rank(a) == rank(b)) {
        ties.sort_by(|a, b| a.key.cmp(&b.key));
    }
}

fn normalize_txn(request: &pb::TxnRequest, response: &mut pb::TxnResponse) {
    let branch = if response.succeeded {
        &request.success
    } else {
        &request.failure
    };
    for (op, op_response) in branch.iter().zip(&mut response.responses) {
        match (&op.request, &mut op_response.response) {
            (Some(Op::RequestRange(request)), Some(OpResponse::ResponseRange(response))) => {
                normalize_range(request, response)
            }
            (Some(Op::RequestTxn(request)), Some(OpResponse::ResponseTxn(response))) => {
                normalize_txn(request, response)
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tonic::Code;

    use super::*;
    use crate::differential::request::RpcError;

    fn kv(key: &str, version: i64) -> KeyValue {
        KeyValue {
            key: Bytes::from(key.to_owned()),
            version,
            ..Default::default()
        }
    }

    fn range_outcome(kvs: Vec<KeyValue>, more: bool) -> Outcome {
        let header = pb::ResponseHeader {
            cluster_id: 1,
            member_id: 2,
            revision: 3,
            raft_term: 4,
        };
        Ok(Response::Range(pb::RangeResponse {
            header: Some(header),
            count: kvs.len() as i64,
            kvs,
            more,
        }))
    }

    fn by_version() -> Request {
        Request::Range(pb::RangeRequest {
            sort_target: 1,
            ..Default::default()
        })
    }

    /// Modifies etcd's response and returns whether the difference is detected.
    fn detected(change: impl FnOnce(&mut pb::RangeResponse)) -> bool {
        let ours = range_outcome(vec![kv("a", 1), kv("b", 2)], false);
        let mut theirs = ours.clone();
        if let Ok(Response::Range(theirs)) = &mut theirs {
            change(theirs);
        }
        difference(&Request::Range(pb::RangeRequest::default()), &ours, &theirs).is_some()
    }

    fn header(response: &mut pb::RangeResponse) -> &mut pb::ResponseHeader {
        response.header.as_mut().expect("a header")
    }

    #[test]
    fn every_injected_difference_in_a_response_is_detected() {
        assert!(detected(|response| header(response).revision += 1));
        assert!(detected(|response| response.header = None));
        assert!(detected(|response| response.more = true));
        assert!(detected(|response| response.count += 1));
        assert!(detected(|response| response.kvs[0].version += 1));
        assert!(detected(|response| response.kvs[0].lease = 1));
        assert!(detected(
            |response| response.kvs[1].value = Bytes::from_static(b"x")
        ));
        assert!(detected(|response| response.kvs.swap(0, 1)));
        assert!(detected(|response| drop(response.kvs.pop())));
    }

    #[test]
    fn the_identity_of_the_server_is_ignored() {
        assert!(!detected(|response| *header(response) =
            pb::ResponseHeader {
                cluster_id: 5,
                member_id: 6,
                revision: 3,
                raft_term: 7
            }));
    }

    #[test]
    fn a_different_error_code_or_message_is_detected() {
        let error = |code, message: &str| {
            Err(RpcError {
                code,
                message: message.to_owned(),
            })
        };
        let request = Request::Put(pb::PutRequest::default());
        let ours = error(Code::InvalidArgument, "etcdserver: key is not provided");
        let other_code = error(Code::Unknown, "etcdserver: key is not provided");
        let other_message = error(Code::InvalidArgument, "key is not provided");
        assert!(difference(&request, &ours, &other_code).is_some());
        assert!(difference(&request, &ours, &other_message).is_some());
        assert!(difference(&request, &ours, &ours).is_none());
    }

    #[test]
    fn ties_under_the_sort_target_may_come_in_any_order() {
        let ours = range_outcome(vec![kv("a", 1), kv("b", 1), kv("c", 2)], false);
        let theirs = range_outcome(vec![kv("b", 1), kv("a", 1), kv("c", 2)], false);
        assert!(difference(&by_version(), &ours, &theirs).is_none());
    }

    #[test]
    fn a_wrong_order_of_unequal_elements_is_detected() {
        let ours = range_outcome(vec![kv("a", 1), kv("c", 2)], false);
        let theirs = range_outcome(vec![kv("c", 2), kv("a", 1)], false);
        assert!(difference(&by_version(), &ours, &theirs).is_some());
    }

    #[test]
    fn a_limit_may_omit_any_of_the_elements_tied_for_last() {
        let ours = range_outcome(vec![kv("a", 1), kv("b", 2)], true);
        let theirs = range_outcome(vec![kv("a", 1), kv("c", 2)], true);
        assert!(difference(&by_version(), &ours, &theirs).is_none());
    }

    #[test]
    fn a_limit_that_omits_the_first_element_is_detected() {
        let ours = range_outcome(vec![kv("a", 1), kv("b", 2)], true);
        let theirs = range_outcome(vec![kv("d", 1), kv("b", 2)], true);
        assert!(difference(&by_version(), &ours, &theirs).is_some());
    }

    #[test]
    fn ignoring_the_hash_excuses_no_other_difference() {
        let hashed = |hash, compact_revision| -> Outcome {
            Ok(Response::HashKv(pb::HashKvResponse {
                hash,
                compact_revision,
                ..Default::default()
            }))
        };
        let failed = Err(RpcError {
            code: Code::Internal,
            message: String::new(),
        });
        let request = Request::HashKv(pb::HashKvRequest::default());
        let agrees = |ours: Outcome| agree_except_for_hash(&request, &ours, &hashed(1, 3));
        let outcomes = [hashed(2, 3), hashed(2, 4), failed];
        assert_eq!(outcomes.map(agrees), [true, false, false]);
    }
}
