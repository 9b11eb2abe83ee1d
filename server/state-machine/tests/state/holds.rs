//! Tests of the lock hold history.

use baton_proto::log::stored_hold::End;
use baton_proto::log::{Caller, KeepHistory};
use baton_state_machine::{KeyRange, NUMBERED_WRITERS_LEVEL, Table};

use crate::world::{IntoOp, World, compact, delete, expire, grant, leased, put, revoke, txn};

fn history(world: &World) -> Vec<(i64, u64, u64, End)> {
    let holds = world.state.holds_after(0);
    let holds = holds.map(|(_, hold)| (hold.session, hold.from, hold.until, hold.end()));
    holds.collect()
}

#[test]
fn each_hold_is_recorded_with_its_times_and_end_reason() {
    let mut world = World::new();
    for lease in 1..=4 {
        world.apply(grant(lease, 60));
    }
    world.apply(leased("job/4", "", 4));
    world.apply(delete("job/4"));
    world.apply(KeepHistory { count: 10 });
    world.apply(leased("baton.recipes/sessions/1", "host-1", 1));
    for lease in 1..=3_i64 {
        world.time = 10 * lease.cast_unsigned();
        world.apply(leased(&format!("job/{lease}"), "me", lease));
    }
    // Neither rewriting a waiter's key nor writing an unrelated key starts a hold.
    world.apply(leased("job/1", "still me", 1));
    world.apply(put("job", ""));
    world.time = 50;
    world.apply(delete("job/1"));
    world.time = 60;
    world.apply(revoke(2));
    // Another member's clock is behind.
    world.time = 55;
    world.apply(expire(0, &[3]));
    let expected = [
        (1, 10, 50, End::Released),
        (2, 50, 60, End::Revoked),
        (3, 60, 60, End::Expired),
    ];
    assert_eq!(history(&world), expected);
    let (_, first) = world.state.holds_after(0).next().unwrap();
    assert_eq!(
        (&first.lock[..], &first.label[..], &first.value[..]),
        (&b"job"[..], &b"host-1"[..], &b"me"[..])
    );
    world.apply(compact(world.state.revision()));
    world.compact_physically();
    assert_eq!(world.reloaded(), world.state);
    assert_eq!(history(&world), expected);
}

#[test]
fn a_numbered_writer_is_recorded_under_its_lock_from_its_feature_level_on() {
    let level = NUMBERED_WRITERS_LEVEL;
    for (level, lock) in [(level - 1, "job/+writers/2"), (level, "job")] {
        let mut world = World::new();
        world.level = level;
        world.apply(KeepHistory { count: 10 });
        world.apply(grant(7, 60));
        for key in ["job/7", "job/+writers/2/7"] {
            world.apply(leased(key, "", 7));
        }
        world.apply(delete("job/7"));
        world.apply(revoke(7));
        let holds = world.state.holds_after(0);
        let holds: Vec<_> = holds.map(|(_, it)| (&it.lock[..], it.end())).collect();
        assert_eq!(
            holds,
            [
                (&b"job"[..], End::Released),
                (lock.as_bytes(), End::Revoked)
            ]
        );
    }
}

#[test]
fn downgrading_to_a_read_lock_ends_the_hold() {
    let mut world = World::new();
    world.apply(KeepHistory { count: 10 });
    world.apply(grant(7, 60));
    let both = ["job/+readers/0/7", "job/7"].map(|key| leased(key, "", 7).op());
    world.apply(txn(both));
    assert_eq!(history(&world), [(7, 0, 0, End::None)]);
    world.apply(delete("job/7"));
    assert_eq!(history(&world), [(7, 0, 0, End::Released)]);
}

#[test]
fn the_history_keeps_the_configured_number_of_holds() {
    let mut world = World::new();
    world.apply(KeepHistory { count: 2 });
    for lease in 1..=5 {
        world.apply(grant(lease, 60));
        world.apply(leased(&format!("lock-{lease}/{lease}"), "", lease));
        if lease != 1 {
            world.apply(revoke(lease));
        }
    }
    let sessions = |world: &World| history(world).into_iter().map(|hold| hold.0);
    assert!(sessions(&world).eq([1, 4, 5]));
    assert_eq!(world.reloaded(), world.state);
    let rows = world.rows.len_of(Table::Meta);
    world.apply(KeepHistory { count: 0 });
    assert_eq!(sessions(&world).count(), 0);
    assert_eq!(world.rows.len_of(Table::Meta), rows - 3);
    assert_eq!(world.reloaded(), world.state);
}

#[test]
fn a_caller_names_the_end_of_a_hold_from_level_22_on() {
    for (level, end) in [(21, End::Released), (22, End::Forced)] {
        let mut world = World::new();
        world.level = level;
        world.apply(KeepHistory { count: 10 });
        world.apply(grant(1, 60));
        world.apply(leased("job/1", "", 1));
        world.caller = Some(Caller {
            hold_end: End::Forced.into(),
            ..Caller::default()
        });
        world.apply(delete("job/1"));
        assert_eq!(history(&world)[0].3, end);
    }
}

#[test]
fn a_reader_holds_since_the_writer_left_even_after_another_reader_leaves() {
    let mut world = World::new();
    for (lease, key) in (1..).zip(["job/1", "job/+readers/0/2", "job/+readers/0/3"]) {
        world.apply(grant(lease, 60));
        world.apply(leased(key, "", lease));
    }
    let last_reader = world.state.revision();
    let acquired = world.apply(delete("job/1")).revision;
    world.apply(delete("job/+readers/0/2"));
    let queue = KeyRange::directory(b"job");
    assert_eq!(world.state.first_since(&queue, last_reader), acquired);
}
