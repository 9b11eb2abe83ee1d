//! Tests of transactions.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as OpResponse;
use baton_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse,
};
use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_state_machine::{ApplyError, Response, State};

use crate::world::{
    IntoOp, Request as AnyRequest, World, bytes, compact, delete, delete_range, everything, get,
    grant, leased, put, range,
};

fn compare(key: &str, target: CompareTarget, result: CompareResult, union: TargetUnion) -> Compare {
    Compare {
        key: bytes(key),
        target: target as i32,
        result: result as i32,
        target_union: Some(union),
        ..Default::default()
    }
}

fn missing(key: &str) -> Compare {
    compare(
        key,
        CompareTarget::Version,
        CompareResult::Equal,
        TargetUnion::Version(0),
    )
}

fn value_is(key: &str, value: &str) -> Compare {
    compare(
        key,
        CompareTarget::Value,
        CompareResult::Equal,
        TargetUnion::Value(bytes(value)),
    )
}

fn when(compare: Vec<Compare>, success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
    TxnRequest {
        compare,
        success,
        failure,
    }
}

fn all(success: Vec<RequestOp>) -> TxnRequest {
    when(vec![], success, vec![])
}

fn run(world: &mut World, txn: TxnRequest) -> TxnResponse {
    match world.apply(txn).outcome {
        Ok(Response::Txn(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn succeeds(world: &World, compare: Compare) -> bool {
    let txn = when(vec![compare], vec![], vec![]);
    world.read_txn(&txn).unwrap().succeeded
}

fn revision_of(response: &TxnResponse, op: usize) -> Option<ResponseHeader> {
    match response.responses[op].response.clone().expect("a response") {
        OpResponse::ResponseRange(of) => of.header,
        OpResponse::ResponsePut(of) => of.header,
        OpResponse::ResponseDeleteRange(of) => of.header,
        OpResponse::ResponseTxn(of) => of.header,
    }
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..Default::default()
    })
}

#[test]
fn without_conditions_a_transaction_succeeds() {
    let mut world = World::new();
    assert!(run(&mut world, all(vec![])).succeeded);
}

#[test]
fn all_changes_share_one_revision_with_consecutive_sub_revisions() {
    let mut world = World::new();
    let applied = world.apply(all(vec![
        put("b", "").op(),
        put("a", "").op(),
        delete("b").op(),
    ]));
    assert_eq!(applied.revision, 2);
    let subs: Vec<_> = applied.rows.iter().map(|row| row.key[16]).collect();
    assert_eq!(subs, [0, 1, 2]);
    assert_eq!(applied.events[0].events.len(), 3);
}

#[test]
fn a_branch_that_changes_nothing_makes_no_revision() {
    let mut world = World::new();
    world.apply(put("a", ""));
    let applied = world.apply(when(
        vec![missing("a")],
        vec![put("a", "").op()],
        vec![delete("x").op()],
    ));
    assert_eq!((applied.revision, applied.events.len()), (2, 0));
}

#[test]
fn each_operation_reports_the_revision_that_it_sees() {
    let mut world = World::new();
    let ops = vec![
        get("a").op(),
        put("a", "1").op(),
        get("a").op(),
        delete("none").op(),
    ];
    let response = run(&mut world, all(ops));
    let headers: Vec<_> = (0..4).map(|op| revision_of(&response, op)).collect();
    assert_eq!(headers, [header(1), header(2), header(2), header(2)]);
    let Some(OpResponse::ResponseRange(range)) = &response.responses[2].response else {
        panic!()
    };
    assert_eq!(
        &range.kvs[0].value[..],
        b"1",
        "a range sees the put before it"
    );
}

#[test]
fn a_nested_transaction_has_an_empty_header() {
    let mut world = World::new();
    let response = run(&mut world, all(vec![all(vec![put("a", "").op()]).op()]));
    assert_eq!(revision_of(&response, 0), Some(ResponseHeader::default()));
}

#[test]
fn nested_conditions_do_not_see_what_a_sibling_wrote() {
    let mut world = World::new();
    let nested = when(
        vec![missing("a")],
        vec![put("b", "a was missing").op()],
        vec![],
    );
    run(&mut world, all(vec![put("a", "").op(), nested.op()]));
    assert_eq!(world.value("b").as_deref(), Some("a was missing"));
}

#[test]
fn a_missing_key_compares_as_zero_but_never_by_value() {
    let world = World::new();
    let zero = [
        (CompareTarget::Version, TargetUnion::Version(0)),
        (CompareTarget::Create, TargetUnion::CreateRevision(0)),
        (CompareTarget::Mod, TargetUnion::ModRevision(0)),
        (CompareTarget::Lease, TargetUnion::Lease(0)),
    ];
    for (target, union) in zero {
        assert!(succeeds(
            &world,
            compare("a", target, CompareResult::Equal, union)
        ));
    }
    for result in [
        CompareResult::Equal,
        CompareResult::NotEqual,
        CompareResult::Greater,
        CompareResult::Less,
    ] {
        let value = TargetUnion::Value(bytes(""));
        assert!(!succeeds(
            &world,
            compare("a", CompareTarget::Value, result, value)
        ));
    }
}

#[test]
fn a_compare_of_a_range_holds_only_if_it_holds_for_every_key() {
    let mut world = World::new();
    world.apply(put("a1", "x"));
    world.apply(put("a2", "x"));
    let over = |range: Compare| Compare {
        range_end: bytes("b"),
        ..range
    };
    assert!(succeeds(&world, over(value_is("a", "x"))));
    world.apply(put("a2", "y"));
    assert!(!succeeds(&world, over(value_is("a", "x"))));
    assert!(
        !succeeds(
            &world,
            Compare {
                range_end: bytes("d"),
                ..value_is("c", "x")
            }
        ),
        "an empty range"
    );
    assert!(
        succeeds(
            &world,
            Compare {
                range_end: bytes("d"),
                ..missing("c")
            }
        ),
        "an empty range"
    );
}

#[test]
fn a_union_that_does_not_match_the_target_is_ignored() {
    let mut world = World::new();
    world.apply(put("a", "x"));
    let version = |result| {
        compare(
            "a",
            CompareTarget::Version,
            result,
            TargetUnion::ModRevision(1),
        )
    };
    assert!(
        succeeds(&world, version(CompareResult::Greater))
            && !succeeds(&world, version(CompareResult::Equal))
    );
}

#[test]
fn an_unknown_comparison_result_is_true() {
    let world = World::new();
    assert!(succeeds(
        &world,
        Compare {
            result: 77,
            ..missing("a")
        }
    ));
}

#[test]
fn a_range_at_an_unreadable_revision_fails_the_whole_transaction() {
    let mut world = World::new();
    world.apply(put("a", ""));
    world.apply(put("a", ""));
    world.apply(compact(2));
    let with_range = |revision| {
        all(vec![
            put("b", "").op(),
            all(vec![
                RangeRequest {
                    revision,
                    ..get("a")
                }
                .op(),
            ])
            .op(),
        ])
    };
    assert_eq!(world.rejected(with_range(4)), ApplyError::FutureRevision);
    assert_eq!(world.rejected(with_range(1)), ApplyError::Compacted);
    assert_eq!(world.rejected(with_range(-1)), ApplyError::Compacted);
    assert!(world.apply(with_range(2)).outcome.is_ok());
}

#[test]
fn applying_without_a_response_makes_the_same_changes_and_skips_reads() {
    let mut world = World::new();
    world.apply(put("a", ""));
    let mut other = world.reloaded();
    for revision in [0, 99] {
        let read = RangeRequest {
            revision,
            ..get("a")
        };
        let op = Op::Txn(all(vec![put("b", "").op(), read.op()]));
        let command = Command {
            op: Some(op.clone()),
            ..Command::default()
        };
        let applied = other.apply(world.term, &command, None);
        if let Ok(Response::Txn(response)) = &applied.outcome {
            let unread = OpResponse::ResponseRange(RangeResponse::default());
            assert_eq!(response.responses[1].response, Some(unread));
        }
        let with_response = world.apply(AnyRequest(Some(op)));
        assert_eq!(applied.rows, with_response.rows);
        assert_eq!(applied.outcome.err(), with_response.outcome.err());
        assert_eq!(other, world.state);
    }
}

#[test]
fn only_the_branch_taken_is_checked() {
    let mut world = World::new();
    let future = RangeRequest {
        revision: 99,
        ..get("a")
    }
    .op();
    assert!(
        run(
            &mut world,
            when(vec![], vec![put("a", "").op()], vec![future])
        )
        .succeeded
    );
}

#[test]
fn an_invalid_put_fails_the_whole_transaction() {
    let mut world = World::new();
    let unknown_lease = all(vec![put("a", "").op(), leased("b", "", 7).op()]);
    assert_eq!(world.rejected(unknown_lease), ApplyError::LeaseNotFound);
    let keep = PutRequest {
        ignore_value: true,
        ..put("b", "")
    };
    assert_eq!(
        world.rejected(all(vec![put("a", "").op(), keep.op()])),
        ApplyError::KeyNotFound
    );
}

#[test]
fn ignore_value_fails_after_a_delete_in_the_same_transaction() {
    let mut world = World::new();
    world.apply(put("b", "1"));
    let keep = PutRequest {
        ignore_value: true,
        ..put("b", "")
    };
    let after_delete = all(vec![delete_range("a", "\0").op(), keep.clone().op()]);
    assert_eq!(world.rejected(after_delete), ApplyError::KeyNotFound);
    let after_put = all(vec![
        delete_range("a", "\0").op(),
        put("b", "2").op(),
        keep.op(),
    ]);
    run(&mut world, after_put);
    assert_eq!(world.value("b").as_deref(), Some("2"));
}

#[test]
fn deleting_everything_and_putting_one_key_again_runs_in_order() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    world.apply(leased("b", "1", 7));
    let applied = world.apply(all(vec![delete_range("a", "\0").op(), put("b", "2").op()]));
    let again = &applied.events[0].events[1];
    assert_eq!((again.kv.create_revision, again.kv.version), (3, 1));
    assert_eq!(again.previous, None, "a creation has no previous pair");
    assert!(world.state.lease(7).unwrap().keys.is_empty());
}

#[test]
fn a_transaction_is_read_only_if_both_branches_have_only_ranges() {
    let read = when(vec![missing("a")], vec![get("a").op()], vec![get("b").op()]);
    assert!(!State::is_write_txn(&read) && !State::is_write_txn(&TxnRequest::default()));
    let nested_read = all(vec![read.op()]);
    let write = when(vec![], vec![get("a").op()], vec![delete("a").op()]);
    assert!(State::is_write_txn(&nested_read) && State::is_write_txn(&write));
}

#[test]
fn a_read_only_transaction_responds_as_if_applied_through_the_log() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    world.apply(put("a", "2"));
    let old = RangeRequest {
        revision: 2,
        ..get("a")
    };
    let txn = when(vec![missing("a")], vec![], vec![get("a").op(), old.op()]);
    let read = world.read_txn(&txn).unwrap();
    assert_eq!(read, run(&mut world, txn));
}

#[test]
fn a_stepwise_read_does_not_see_writes_between_steps() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    world.apply(put("b", "1"));
    let txn = all(vec![everything().op(), get("b").op()]);
    let before = world.read_txn(&txn);
    let mut scan = world.state.begin_txn(&txn, &world.rows).unwrap();
    scan.step(&world.state, 1);
    world.apply(put("b", "2"));
    while !scan.step(&world.state, 1) {}
    assert_eq!(Ok(scan.finish(&world.rows)), before);
}

#[test]
fn each_range_of_a_read_is_visited_before_the_next_write() {
    let mut world = World::new();
    world.apply(put("a1", ""));
    world.apply(put("a2", ""));
    for job in 0..100 {
        let key = format!("job{job:02}");
        world.apply(put(&key, ""));
        world.apply(delete(&key));
    }
    world.apply(put("job99", "last"));
    let txn = all(vec![range("a", "b").op(), range("job", "joc").op()]);
    let mut scan = world.state.begin_txn(&txn, &world.rows).unwrap();
    assert!(!scan.step(&world.state, 1), "there is another key");
    world.apply(put("z", ""));
    assert!(scan.step(&world.state, 2), "deleted keys were visited");
}

#[test]
fn an_empty_operation_does_nothing() {
    let mut world = World::new();
    let response = run(
        &mut world,
        all(vec![RequestOp {
            request: None::<Request>,
        }]),
    );
    assert_eq!(response.responses[0].response, None);
}
