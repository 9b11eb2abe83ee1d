//! Tests of range reads: limits, counts, sorting, filters and old revisions.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_state_machine::ApplyError;

use crate::world::{World, compact, delete, everything, get, get_at, grant, leased, put, range};

/// `a` to `e`; by modification `c d e a b`, by creation `a b c d e`.
fn five_keys() -> World {
    let mut world = World::new();
    for key in ["a", "b", "c", "d", "e", "a", "b"] {
        world.apply(put(key, key));
    }
    world
}

fn sorted(target: SortTarget, order: SortOrder, limit: i64) -> RangeRequest {
    RangeRequest {
        sort_target: target as i32,
        sort_order: order as i32,
        limit,
        ..everything()
    }
}

/// Returns the number of pairs, the `more` flag and the count of the response.
fn totals(world: &World, request: RangeRequest) -> (usize, bool, i64) {
    let response = world.range(request).unwrap();
    (response.kvs.len(), response.more, response.count)
}

#[test]
fn a_limit_does_not_affect_the_count() {
    let world = five_keys();
    let first = |limit| sorted(SortTarget::Key, SortOrder::None, limit);
    assert_eq!(totals(&world, first(2)), (2, true, 5));
    assert_eq!(totals(&world, first(5)), (5, false, 5));
}

#[test]
fn a_page_counts_the_remaining_keys_without_visiting_them() {
    let mut world = World::new();
    for number in 0..1000 {
        world.apply(put(&format!("k{number:03}"), ""));
    }
    for (from, to, count) in [("k100", "k900", 800), ("k999", "l", 1), ("k5", "k4", 0)] {
        let page = RangeRequest {
            limit: 10,
            ..range(from, to)
        };
        let mut scan = world.state.begin_range(&page).unwrap();
        assert!(scan.step(&world.state, 20));
        assert_eq!(totals(&world, page).2, count);
    }
}

#[test]
fn a_non_positive_limit_is_unlimited_and_the_maximum_does_not_overflow() {
    let world = five_keys();
    for limit in [0, -1, i64::MIN, i64::MAX] {
        for target in [SortTarget::Key, SortTarget::Mod] {
            let request = sorted(target, SortOrder::Descend, limit);
            assert_eq!(totals(&world, request), (5, false, 5));
        }
    }
}

#[test]
fn filters_apply_before_the_limit_and_do_not_change_the_count() {
    let world = five_keys();
    let request = RangeRequest {
        min_mod_revision: 5,
        max_mod_revision: 7,
        limit: 2,
        ..everything()
    };
    let response = world.range(request.clone()).unwrap();
    assert_eq!(world.keys(request), "a d");
    assert_eq!((response.more, response.count), (true, 5));
    let created = |min_create_revision, max_create_revision| RangeRequest {
        min_create_revision,
        max_create_revision,
        ..everything()
    };
    assert_eq!(world.keys(created(0, 3)), "a b");
    assert_eq!(world.keys(created(5, 0)), "d e");
}

#[test]
fn sorting_applies_before_the_limit() {
    let world = five_keys();
    for (target, order, limit, expected) in [
        (SortTarget::Mod, SortOrder::Ascend, 2, "c d"),
        (SortTarget::Mod, SortOrder::Descend, 2, "b a"),
        (SortTarget::Create, SortOrder::Descend, 1, "e"),
        (SortTarget::Key, SortOrder::Descend, 0, "e d c b a"),
        (SortTarget::Value, SortOrder::Descend, 3, "e d c"),
        (SortTarget::Version, SortOrder::Descend, 3, "a b c"),
    ] {
        let keys = world.keys(sorted(target, order, limit));
        assert_eq!(keys, expected, "{target:?} {order:?}");
    }
}

#[test]
fn a_sort_target_without_an_order_sorts_after_the_limit() {
    let world = five_keys();
    let keys = |limit| world.keys(sorted(SortTarget::Mod, SortOrder::None, limit));
    assert_eq!(keys(0), "c d e a b");
    assert_eq!(keys(2), "c a", "of a, b and c");
}

#[test]
fn count_only_has_no_pairs_and_no_more() {
    let world = five_keys();
    let request = RangeRequest {
        count_only: true,
        limit: 1,
        ..range("b", "d")
    };
    assert_eq!(totals(&world, request), (0, false, 2));
}

#[test]
fn keys_only_leaves_out_the_values_and_keeps_the_leases() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    world.apply(leased("a", "1", 7));
    let request = RangeRequest {
        keys_only: true,
        ..get("a")
    };
    let kv = world.range(request).unwrap().kvs.remove(0);
    assert_eq!((kv.value.len(), kv.lease, kv.mod_revision), (0, 7, 2));
}

#[test]
fn a_past_revision_returns_the_values_at_that_revision() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    world.apply(put("a", "2"));
    world.apply(delete("a"));
    let at = |revision| world.range(get_at("a", revision)).unwrap().kvs;
    assert_eq!(at(1), vec![]);
    assert_eq!(at(2)[0].value, "1");
    assert_eq!(at(3)[0].value, "2");
    assert_eq!(at(4), vec![]);
}

#[test]
fn future_and_compacted_revisions_are_rejected() {
    let mut world = five_keys();
    world.apply(compact(4));
    let at = |revision| world.range(get_at("a", revision)).map(|found| found.count);
    assert_eq!(at(9), Err(ApplyError::FutureRevision));
    assert_eq!(at(i64::MAX), Err(ApplyError::FutureRevision));
    assert_eq!(at(3), Err(ApplyError::Compacted));
    assert_eq!((at(4), at(0), at(-3)), (Ok(1), Ok(1), Ok(1)));
}

#[test]
fn every_form_of_range_end_selects_the_right_keys() {
    let world = five_keys();
    assert_eq!(world.keys(get("b")), "b");
    assert_eq!(world.keys(range("b", "d")), "b c");
    assert_eq!(world.keys(range("d", "\0")), "d e");
    assert_eq!(world.keys(range("\0", "\0")), "a b c d e");
    assert_eq!(world.keys(range("d", "b")), "");
    assert_eq!(world.keys(range("b", "b")), "");
}

#[test]
fn a_running_scan_does_not_see_later_writes() {
    let mut world = five_keys();
    let mut scan = world.state.begin_range(&everything()).unwrap();
    assert!(!scan.step(&world.state, 1));
    world.apply(put("b", "changed"));
    world.apply(delete("c"));
    world.apply(put("d2", "new"));
    while !scan.step(&world.state, 1) {}
    let kvs = scan.finish(&world.rows).kvs;
    let values: Vec<_> = kvs.into_iter().map(|kv| kv.value).collect();
    assert_eq!(values, ["a", "b", "c", "d", "e"]);
}

#[test]
fn old_values_are_fetched_in_batches() {
    let mut world = five_keys();
    for key in ["a", "b", "c", "d", "e"] {
        world.apply(put(key, "newer"));
    }
    let old = RangeRequest {
        revision: 8,
        ..everything()
    };
    let mut scan = world.state.begin_range(&old).unwrap();
    while !scan.step(&world.state, 100) {}
    assert!(!scan.fetch(&world.rows, 2), "there are more");
    assert!(scan.fetch(&world.rows, 3));
    assert_eq!(Ok(scan.finish(&world.rows)), world.range(old));
}

#[test]
fn a_read_of_the_current_revision_skips_deleted_keys() {
    let mut world = World::new();
    for job in 0..100 {
        let key = format!("job{job:02}");
        world.apply(put(&key, ""));
        world.apply(delete(&key));
    }
    world.apply(put("job99", "last"));
    let mut scan = world.state.begin_range(&everything()).unwrap();
    assert!(scan.step(&world.state, 2), "only one key is live");
    assert_eq!(scan.finish(&world.rows).count, 1);
}
