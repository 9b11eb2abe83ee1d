//! Compares the cost model with the work of large entries. [`World`] checks that no entry of any test is underestimated, so these
//! tests add the sizes at which an error would show, and check the other direction too.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{Compare, DeleteRangeRequest, RangeRequest};
use baton_proto::log::command::Op;
use baton_proto::log::{V2Action, V2Change, V2Expire};
use baton_state_machine::cost::{LIGHT, ROW};

use crate::world::{
    IntoOp, Request, World, bytes, delete, delete_range, expire, get, grant, if_created,
    ignoring_value, leased, put, range, revoke, txn, when, with_previous,
};

const KEYS: usize = 1000;
const LEASE: i64 = 7;

fn names() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("k/{number:04}"))
}

fn filled(mut world: World) -> World {
    world.apply(grant(LEASE, 60));
    let puts = names().map(|key| leased(&key, "sixteen bytes...", LEASE).op());
    world.apply(txn(Vec::from_iter(puts)));
    // Each entry evicts a few values.
    for _ in 0..KEYS / 50 {
        world.apply(put("other", ""));
    }
    world
}

#[track_caller]
pub fn assert_heavy_and_accurate(world: &World, what: &str) {
    let cost = world.cost;
    assert!(cost.work >= LIGHT, "{what} is too small to tell: {cost:?}");
    let is_wrong = cost.is_underestimated() || cost.is_overestimated();
    assert!(!is_wrong, "{what}: {cost:?}");
}

#[test]
fn the_estimate_of_a_large_write_matches_its_work() {
    let each = |op: fn(&str) -> _| Vec::from_iter(names().map(|key| op(&key)));
    let puts = || each(|key| put(key, "v").op());
    let cases: [(&str, Request); 8] = [
        ("a long value", put("k", &"v".repeat(1 << 20)).into()),
        ("puts", txn(puts()).into()),
        ("either branch", when(vec![], puts(), puts()).into()),
        ("a nested branch", txn([txn(puts()).op()]).into()),
        ("deletions", txn(each(|key| delete(key).op())).into()),
        ("a range deletion", delete_range("k/", "k0").into()),
        ("a revocation", revoke(LEASE).into()),
        ("an expiry", expire(0, &[LEASE]).into()),
    ];
    for (what, request) in cases {
        for new in [World::new, World::with_tiny_cache] {
            let mut world = filled(new());
            world.apply(request.clone());
            assert_heavy_and_accurate(&world, what);
        }
    }
}

#[test]
fn the_estimate_includes_the_values_that_are_not_cached() {
    let each = |op: fn(&str) -> _| txn(Vec::from_iter(names().map(|key| op(&key)))).into();
    let returning = DeleteRangeRequest {
        prev_kv: true,
        ..delete_range("k/", "k0")
    };
    let page = RangeRequest {
        limit: 100,
        ..range("k/", "k0")
    };
    let cases: [(&str, Request); 6] = [
        ("gets", each(|key| get(key).op())),
        ("prev_kv", each(|key| with_previous(put(key, "")).op())),
        (
            "ignore_value",
            each(|key| ignoring_value(put(key, "")).op()),
        ),
        ("a range", txn([range("k/", "k0").op()]).into()),
        ("a page", txn([page.op()]).into()),
        ("a deletion with prev_kv", returning.into()),
    ];
    for (what, request) in cases {
        let mut world = filled(World::with_tiny_cache());
        world.apply(request);
        assert_heavy_and_accurate(&world, what);
    }
}

#[test]
fn the_estimate_of_a_v2_removal_matches_its_work() {
    let directory = |action: V2Action| V2Change {
        action: action.into(),
        key: bytes("/d"),
        dir: true,
        recursive: true,
        ..V2Change::default()
    };
    let removals: [Request; 2] = [
        directory(V2Action::Delete).into(),
        V2Expire { time: 9 }.into(),
    ];
    for removal in removals {
        let mut world = World::new();
        world.apply(V2Change {
            expiration: Some(5),
            ..directory(V2Action::Set)
        });
        for key in names() {
            world.apply(V2Change {
                action: V2Action::Set.into(),
                key: bytes(&format!("/d/{key}")),
                ..V2Change::default()
            });
        }
        world.apply(removal);
        assert_heavy_and_accurate(&world, "a removal");
    }
}

#[test]
fn a_read_of_few_keys_in_a_large_range_is_light() {
    let world = filled(World::with_tiny_cache());
    let first = RangeRequest {
        limit: 1,
        ..range("k/", "k0")
    };
    let read = Op::Txn(txn([first.op()]));
    assert!(world.state.cost(&read, LIGHT) < LIGHT / 16);
}

#[test]
fn a_condition_on_a_range_visits_all_its_keys() {
    let world = filled(World::new());
    let unchanged = Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(i64::MAX)),
        ..if_created("k/", "k0", 0)
    };
    let check = Op::Txn(when(vec![unchanged], vec![], vec![]));
    assert!(world.state.cost(&check, LIGHT) >= KEYS as u64);
}

#[test]
fn a_limited_read_visits_all_keys_of_a_range_whose_size_is_unknown() {
    let world = filled(World::new());
    let first = RangeRequest {
        limit: 1,
        ..range("k", "l")
    };
    let read = Op::Txn(txn([first.op()]));
    assert!(world.state.cost(&read, LIGHT) >= KEYS as u64);
}

#[test]
fn the_estimate_stops_at_its_limit() {
    let world = filled(World::new());
    let deletion = Op::DeleteRange(delete_range("k/", "k0"));
    assert_eq!(world.state.cost(&deletion, 10 * ROW), 10 * ROW);
}
