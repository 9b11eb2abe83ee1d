//! Validation of etcd's key-value requests.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use baton_proto::log::{Command, command};
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::validate::{NESTING_MAX, put, range, range_stream, txn};
use prost::Message;

const OPS_MAX: usize = 128;

fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

fn put_op(key: &'static str) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key: key.into(),
        ..PutRequest::default()
    }))
}

fn delete_op(key: &'static str, range_end: &'static str) -> RequestOp {
    op(Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: false,
    }))
}

fn txn_op(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
    op(Request::RequestTxn(TxnRequest {
        compare: vec![],
        success,
        failure,
    }))
}

fn check(success: Vec<RequestOp>) -> Result<(), RpcError> {
    txn(
        &TxnRequest {
            compare: vec![],
            success,
            failure: vec![],
        },
        OPS_MAX,
    )
}

#[test]
fn a_missing_key_is_reported_before_other_errors() {
    let request = RangeRequest {
        sort_order: 99,
        ..RangeRequest::default()
    };
    assert_eq!(range(&request), Err(RpcError::KeyNotProvided));
    let request = PutRequest {
        ignore_value: true,
        value: "v".into(),
        ..PutRequest::default()
    };
    assert_eq!(put(&request), Err(RpcError::KeyNotProvided));
}

#[test]
fn an_unknown_sort_option_is_refused() {
    for (sort_order, sort_target) in [(3, 0), (0, 5), (-1, 0)] {
        let request = RangeRequest {
            key: "k".into(),
            sort_order,
            sort_target,
            ..RangeRequest::default()
        };
        assert_eq!(range(&request), Err(RpcError::InvalidSortOption));
    }
}

#[test]
fn a_range_is_streamed_in_key_order_only() {
    let request = |sort_order, sort_target| RangeRequest {
        key: "k".into(),
        sort_order,
        sort_target,
        ..RangeRequest::default()
    };
    assert_eq!(range_stream(&request(1, 0)), Ok(()));
    assert_eq!(range_stream(&request(0, 3)), Ok(()));
    assert_eq!(
        range_stream(&request(2, 0)),
        Err(RpcError::RangeStreamSorted)
    );
    assert_eq!(
        range_stream(&request(1, 3)),
        Err(RpcError::RangeStreamSorted)
    );
    let filtered = RangeRequest {
        max_mod_revision: 1,
        ..request(0, 0)
    };
    assert_eq!(range_stream(&filtered), Err(RpcError::RangeStreamFiltered));
}

#[test]
fn a_value_or_lease_conflicts_with_its_ignore_flag() {
    let request = PutRequest {
        key: "k".into(),
        value: "v".into(),
        ignore_value: true,
        ..PutRequest::default()
    };
    assert_eq!(put(&request), Err(RpcError::ValueProvided));
    let request = PutRequest {
        key: "k".into(),
        lease: 1,
        ignore_lease: true,
        ..PutRequest::default()
    };
    assert_eq!(put(&request), Err(RpcError::LeaseProvided));
}

#[test]
fn two_puts_of_a_key_are_refused() {
    assert_eq!(
        check(vec![put_op("a"), put_op("b"), put_op("a")]),
        Err(RpcError::DuplicateKey)
    );
}

#[test]
fn a_put_in_a_deleted_range_is_refused_in_either_order() {
    assert_eq!(
        check(vec![put_op("b"), delete_op("a", "c")]),
        Err(RpcError::DuplicateKey)
    );
    assert_eq!(
        check(vec![delete_op("b", ""), put_op("b")]),
        Err(RpcError::DuplicateKey)
    );
    assert_eq!(check(vec![delete_op("a", "c"), put_op("c")]), Ok(()));
}

#[test]
fn overlapping_deletions_are_allowed() {
    assert_eq!(
        check(vec![delete_op("a", "c"), delete_op("b", "d")]),
        Ok(())
    );
}

#[test]
fn a_deletion_to_the_last_key_covers_no_put() {
    assert_eq!(check(vec![delete_op("a", "\0"), put_op("b")]), Ok(()));
}

#[test]
fn the_branches_of_one_transaction_may_put_the_same_key() {
    let both = TxnRequest {
        compare: vec![],
        success: vec![put_op("a")],
        failure: vec![put_op("a")],
    };
    assert_eq!(txn(&both, OPS_MAX), Ok(()));
    assert_eq!(
        check(vec![txn_op(vec![put_op("a")], vec![put_op("a")])]),
        Ok(())
    );
}

#[test]
fn siblings_and_parents_may_not_put_the_same_key() {
    let nested = || txn_op(vec![put_op("a")], vec![]);
    assert_eq!(check(vec![nested(), nested()]), Err(RpcError::DuplicateKey));
    assert_eq!(
        check(vec![nested(), put_op("a")]),
        Err(RpcError::DuplicateKey)
    );
    assert_eq!(
        check(vec![nested(), delete_op("a", "")]),
        Err(RpcError::DuplicateKey)
    );
}

#[test]
fn a_nested_deletion_covers_the_puts_of_later_siblings_only() {
    let deletes = || txn_op(vec![delete_op("a", "c")], vec![]);
    let puts = || txn_op(vec![put_op("b")], vec![]);
    assert_eq!(check(vec![deletes(), puts()]), Err(RpcError::DuplicateKey));
    assert_eq!(check(vec![puts(), deletes()]), Ok(()));
}

#[test]
fn a_nested_transaction_shares_the_operation_limit_of_its_parent() {
    let puts = |count: usize, first: usize| -> Vec<RequestOp> {
        (first..first + count)
            .map(|n| {
                op(Request::RequestPut(PutRequest {
                    key: n.to_string().into(),
                    ..PutRequest::default()
                }))
            })
            .collect()
    };
    let parent = |own: usize, nested: usize| {
        let mut ops = puts(own - 1, 0);
        ops.push(txn_op(puts(nested, 1_000), vec![]));
        check(ops)
    };
    assert_eq!(parent(100, 28), Ok(()));
    assert_eq!(parent(100, 29), Err(RpcError::TooManyOps));
    assert_eq!(check(puts(128, 0)), Ok(()));
    assert_eq!(check(puts(129, 0)), Err(RpcError::TooManyOps));
}

#[test]
fn nesting_does_not_multiply_the_operation_limit() {
    let reads = |count: usize| {
        let read = op(Request::RequestRange(RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..RangeRequest::default()
        }));
        vec![read; count]
    };
    let full = TxnRequest {
        compare: vec![],
        success: reads(OPS_MAX),
        failure: reads(OPS_MAX),
    };
    assert_eq!(txn(&full, OPS_MAX), Ok(()));
    let nested = |levels: usize, width: usize| {
        (1..levels).fold(reads(width), |inner, _| vec![txn_op(inner, vec![]); width])
    };
    assert_eq!(check(nested(2, 30)), Ok(()));
    assert_eq!(check(nested(3, 42)), Err(RpcError::TooManyOps));
}

#[test]
fn the_deepest_transaction_that_is_accepted_can_be_read_back_from_the_log() {
    let nested = |levels| {
        let put = txn_op(vec![put_op("a")], vec![]);
        let deepest = (1..levels).fold(put, |inner, _| txn_op(vec![inner], vec![]));
        TxnRequest {
            success: vec![deepest],
            ..TxnRequest::default()
        }
    };
    let accepted = nested(NESTING_MAX);
    assert_eq!(txn(&accepted, OPS_MAX), Ok(()));
    let command = Command {
        op: Some(command::Op::Txn(accepted)),
        ..Command::default()
    };
    let entry = command.encode_to_vec();
    assert_eq!(Command::decode(&entry[..]), Ok(command));
    assert_eq!(
        txn(&nested(NESTING_MAX + 1), OPS_MAX),
        Err(RpcError::TooManyOps)
    );
}

#[test]
fn an_empty_operation_is_a_key_not_found() {
    assert_eq!(
        check(vec![put_op("a"), put_op("a"), RequestOp { request: None }]),
        Err(RpcError::KeyNotFound),
        "operations are validated before the duplicate check"
    );
}
