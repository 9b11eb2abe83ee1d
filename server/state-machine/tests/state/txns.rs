//! Tests of transactions.

use baton_proto::etcdserverpb::compare::CompareResult::{self, Equal, Greater, Less, NotEqual};
use baton_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::response_op::Response as OpResponse;
use baton_proto::etcdserverpb::{
    Compare, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use baton_state_machine::{ApplyError, Response, State};

use crate::world::{
    IntoOp, World, bytes, command, compact, delete, delete_range, everything, get, get_at, grant,
    ignoring_value, leased, put, range, txn, when,
};

/// Returns a condition on the field that `union` names.
fn compare(key: &str, result: CompareResult, union: TargetUnion) -> Compare {
    let target = match union {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        key: bytes(key),
        target: target as i32,
        result: result as i32,
        target_union: Some(union),
        ..Default::default()
    }
}

fn missing(key: &str) -> Compare {
    compare(key, Equal, TargetUnion::Version(0))
}

fn value_is(key: &str, value: &str) -> Compare {
    compare(key, Equal, TargetUnion::Value(bytes(value)))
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
    assert!(run(&mut world, txn([])).succeeded);
}

#[test]
fn all_changes_share_one_revision_with_consecutive_sub_revisions() {
    let mut world = World::new();
    let ops = [put("b", "").op(), put("a", "").op(), delete("b").op()];
    let applied = world.apply(txn(ops));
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
    let response = run(&mut world, txn(ops));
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
    let response = run(&mut world, txn([txn([put("a", "").op()]).op()]));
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
    run(&mut world, txn([put("a", "").op(), nested.op()]));
    assert_eq!(world.value("b").as_deref(), Some("a was missing"));
}

#[test]
fn a_missing_key_compares_as_zero_but_never_by_value() {
    let world = World::new();
    for zero in [
        TargetUnion::Version(0),
        TargetUnion::CreateRevision(0),
        TargetUnion::ModRevision(0),
        TargetUnion::Lease(0),
    ] {
        assert!(succeeds(&world, compare("a", Equal, zero)));
    }
    for result in [Equal, NotEqual, Greater, Less] {
        let value = TargetUnion::Value(bytes(""));
        assert!(!succeeds(&world, compare("a", result, value)));
    }
}

#[test]
fn a_compare_of_a_range_holds_only_if_it_holds_for_every_key() {
    let mut world = World::new();
    world.apply(put("a1", "x"));
    world.apply(put("a2", "x"));
    let until = |end, compare| Compare {
        range_end: bytes(end),
        ..compare
    };
    assert!(succeeds(&world, until("b", value_is("a", "x"))));
    world.apply(put("a2", "y"));
    assert!(!succeeds(&world, until("b", value_is("a", "x"))));
    // An empty range compares like a missing key.
    assert!(!succeeds(&world, until("d", value_is("c", "x"))));
    assert!(succeeds(&world, until("d", missing("c"))));
}

#[test]
fn a_union_that_does_not_match_the_target_is_ignored() {
    let mut world = World::new();
    world.apply(put("a", "x"));
    let version = |result| Compare {
        target: CompareTarget::Version.into(),
        ..compare("a", result, TargetUnion::ModRevision(1))
    };
    assert!(succeeds(&world, version(Greater)));
    assert!(!succeeds(&world, version(Equal)));
}

#[test]
fn an_unknown_comparison_result_is_true() {
    let world = World::new();
    let unknown = Compare {
        result: 77,
        ..missing("a")
    };
    assert!(succeeds(&world, unknown));
}

#[test]
fn a_range_at_an_unreadable_revision_fails_the_whole_transaction() {
    let mut world = World::new();
    world.apply(put("a", ""));
    world.apply(put("a", ""));
    world.apply(compact(2));
    let with_range = |revision| {
        let nested = txn([get_at("a", revision).op()]);
        txn([put("b", "").op(), nested.op()])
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
        let request = txn([put("b", "").op(), get_at("a", revision).op()]);
        let applied = other.apply(world.term, &command(request.clone()), None);
        if let Ok(Response::Txn(response)) = &applied.outcome {
            let unread = OpResponse::ResponseRange(RangeResponse::default());
            assert_eq!(response.responses[1].response, Some(unread));
        }
        let with_response = world.apply(request);
        assert_eq!(applied.rows, with_response.rows);
        assert_eq!(applied.outcome.err(), with_response.outcome.err());
        assert_eq!(other, world.state);
    }
}

#[test]
fn only_the_branch_taken_is_checked() {
    let mut world = World::new();
    let future = get_at("a", 99).op();
    let request = when(vec![], vec![put("a", "").op()], vec![future]);
    assert!(run(&mut world, request).succeeded);
}

#[test]
fn an_invalid_put_fails_the_whole_transaction() {
    let mut world = World::new();
    let unknown_lease = txn([put("a", "").op(), leased("b", "", 7).op()]);
    assert_eq!(world.rejected(unknown_lease), ApplyError::LeaseNotFound);
    let keep = ignoring_value(put("b", ""));
    let unknown_key = txn([put("a", "").op(), keep.op()]);
    assert_eq!(world.rejected(unknown_key), ApplyError::KeyNotFound);
}

#[test]
fn ignore_value_fails_after_a_delete_in_the_same_transaction() {
    let mut world = World::new();
    world.apply(put("b", "1"));
    let keep = ignoring_value(put("b", ""));
    let after_delete = txn([delete_range("a", "\0").op(), keep.clone().op()]);
    assert_eq!(world.rejected(after_delete), ApplyError::KeyNotFound);
    let after_put = txn([delete_range("a", "\0").op(), put("b", "2").op(), keep.op()]);
    run(&mut world, after_put);
    assert_eq!(world.value("b").as_deref(), Some("2"));
}

#[test]
fn deleting_everything_and_putting_one_key_again_runs_in_order() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    world.apply(leased("b", "1", 7));
    let applied = world.apply(txn([delete_range("a", "\0").op(), put("b", "2").op()]));
    let again = &applied.events[0].events[1];
    assert_eq!((again.kv.create_revision, again.kv.version), (3, 1));
    assert_eq!(again.previous, None, "a creation has no previous pair");
    assert!(world.state.lease(7).unwrap().keys.is_empty());
}

#[test]
fn a_transaction_is_read_only_if_both_branches_have_only_ranges() {
    let read = when(vec![missing("a")], vec![get("a").op()], vec![get("b").op()]);
    assert!(!State::is_write_txn(&read) && !State::is_write_txn(&TxnRequest::default()));
    let nested_read = txn([read.op()]);
    let write = when(vec![], vec![get("a").op()], vec![delete("a").op()]);
    assert!(State::is_write_txn(&nested_read) && State::is_write_txn(&write));
}

#[test]
fn a_read_only_transaction_responds_as_if_applied_through_the_log() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    world.apply(put("a", "2"));
    let old = get_at("a", 2);
    let txn = when(vec![missing("a")], vec![], vec![get("a").op(), old.op()]);
    let read = world.read_txn(&txn).unwrap();
    assert_eq!(read, run(&mut world, txn));
}

#[test]
fn a_stepwise_read_does_not_see_writes_between_steps() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    world.apply(put("b", "1"));
    let txn = txn([everything().op(), get("b").op()]);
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
    let txn = txn([range("a", "b").op(), range("job", "joc").op()]);
    let mut scan = world.state.begin_txn(&txn, &world.rows).unwrap();
    assert!(!scan.step(&world.state, 1), "there is another key");
    world.apply(put("z", ""));
    assert!(scan.step(&world.state, 2), "deleted keys were visited");
}

#[test]
fn an_empty_operation_does_nothing() {
    let mut world = World::new();
    let response = run(&mut world, txn([RequestOp { request: None }]));
    assert_eq!(response.responses[0].response, None);
}
