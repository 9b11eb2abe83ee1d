//! Tests of compaction: which revisions stay readable and which rows are removed.

use baton_state_machine::{
    ApplyError, CompactCursor, Effect, EventKind, HistorySize, HistorySurvey, KeyRange, Table,
};

use crate::world::{World, bytes, compact, delete, everything, put};

#[test]
fn the_compact_revision_only_advances_up_to_the_current_revision() {
    let mut world = World::new();
    world.apply(put("a", ""));
    world.apply(put("a", ""));
    assert_eq!(world.rejected(compact(4)), ApplyError::FutureRevision);
    assert_eq!(
        world.apply(compact(3)).effects,
        [Effect::Compacted { revision: 3 }]
    );
    assert_eq!(world.rejected(compact(3)), ApplyError::Compacted);
    assert_eq!(world.rejected(compact(2)), ApplyError::Compacted);
    assert_eq!(world.rejected(compact(-1)), ApplyError::Compacted);
}

#[test]
fn compacting_revision_0_of_a_fresh_store_succeeds_once() {
    let mut world = World::new();
    assert!(world.apply(compact(0)).outcome.is_ok());
    assert_eq!(world.rejected(compact(0)), ApplyError::Compacted);
}

#[test]
fn compaction_keeps_the_latest_version_and_removes_older_ones() {
    let mut world = World::new();
    for value in ["1", "2", "3"] {
        world.apply(put("a", value));
    }
    world.apply(compact(3));
    world.compact_physically();
    assert_eq!(world.rows.len_of(Table::Rev), 2);
    assert_eq!(world.reloaded(), world.state);
}

#[test]
fn compaction_removes_a_deleted_key_entirely() {
    let mut world = World::new();
    world.apply(put("a", ""));
    world.apply(delete("a"));
    world.apply(put("b", ""));
    world.apply(compact(4));
    world.compact_physically();
    assert_eq!(world.rows.len_of(Table::Rev), 1);
}

#[test]
fn a_tombstone_at_the_compact_revision_is_still_seen_by_a_watch_from_there() {
    let mut world = World::new();
    for value in ["1", "2", "3"] {
        world.apply(put("a", value));
    }
    world.apply(delete("a"));
    world.apply(put("a", "4"));
    world.apply(compact(5));
    world.compact_physically();
    let past = world.history(&KeyRange::new(bytes("a"), bytes("")), 5, 6);
    let seen: Vec<_> = past
        .iter()
        .map(|event| (event.rev.main, event.kind, event.prev))
        .collect();
    assert_eq!(
        seen,
        [(5, EventKind::Delete, None), (6, EventKind::Put, None)]
    );
}

#[test]
fn the_revision_survives_a_restart_after_all_keys_are_deleted() {
    let mut world = World::new();
    world.apply(put("a", ""));
    world.apply(delete("a"));
    world.apply(compact(3));
    world.compact_physically();
    assert_eq!(world.reloaded().revision(), 3);
}

#[test]
fn compaction_keeps_the_rows_of_a_running_scan() {
    let mut world = World::new();
    world.apply(put("a", "1"));
    let mut scan = world.state.begin_range(&everything()).unwrap();
    world.apply(put("a", "2"));
    world.apply(compact(3));
    let mut cursor = CompactCursor::new();
    let removed = world.state.compact_step(&mut cursor, 10, scan.revision());
    world.rows.write(&removed);
    assert!(removed.is_empty() && cursor.is_done());
    while !scan.step(&world.state, 1) {}
    assert_eq!(scan.finish(&world.rows).kvs[0].value, "1");
}

#[test]
fn a_key_with_many_changes_is_compacted_in_several_steps() {
    let mut world = World::new();
    for _ in 0..9 {
        world.apply(put("a", ""));
    }
    world.apply(delete("a"));
    world.apply(put("b", ""));
    world.apply(compact(12));
    let mut cursor = CompactCursor::new();
    let mut steps = Vec::new();
    while !cursor.is_done() {
        let removed = world.state.compact_step(&mut cursor, 4, i64::MAX);
        world.rows.write(&removed);
        steps.push(removed.len());
        assert_eq!(world.keys(everything()), "b");
        assert_eq!(world.reloaded(), world.state);
    }
    assert_eq!(steps, [4, 4, 2]);
    assert_eq!(world.rows.len_of(Table::Rev), 1);
}

#[test]
fn a_compaction_step_respects_its_batch_size() {
    let mut world = World::new();
    for key in ["a", "b", "c", "a", "b", "c"] {
        world.apply(put(key, ""));
    }
    world.apply(compact(7));
    let mut cursor = CompactCursor::new();
    let mut steps = Vec::new();
    while !cursor.is_done() {
        steps.push(world.state.compact_step(&mut cursor, 2, i64::MAX).len());
    }
    assert_eq!(steps, [2, 1]);
}

#[test]
fn a_survey_finds_the_lowest_revision_that_frees_enough_and_predicts_the_effect() {
    let history = || {
        let mut world = World::new();
        for number in 0..30 {
            let key = (number % 4).to_string();
            world.apply(put(&key, &"v".repeat(number * 7 % 50)));
            if number % 3 == 0 {
                world.apply(delete(&key));
            }
        }
        world
    };
    let freed_at = |revision| {
        let mut world = history();
        let (bytes, memory) = (world.state.size_bytes(), world.state.history_memory());
        world.apply(compact(revision));
        world.compact_physically();
        (
            bytes - world.state.size_bytes(),
            memory - world.state.history_memory(),
        )
    };
    let state = history().state;
    let mut survey = HistorySurvey::new(0, state.revision());
    while !survey.step(&state, 1) {}
    assert_eq!(survey.total().memory, state.history_memory());
    for bytes in [1, 300, 900] {
        let point = survey.point_for(HistorySize { bytes, memory: 0 });
        assert_eq!(
            freed_at(point.revision),
            (point.freed.bytes, point.freed.memory)
        );
        assert!((freed_at(point.revision - 1).0 + 1..=point.freed.bytes).contains(&bytes));
    }
}
