//! Cycles in the wait-for graph.

use batond_coordination::locks::wait_queue::Actor;
use batond_coordination::locks::wait_queue::deadlock::wait_graph::{
    EXCLUSIVE, Entry, Graph, Queue,
};
use bytes::Bytes;

const READ: u32 = 1;

/// A queue of sessions with their weights, oldest first.
fn queue(limit: Option<u32>, entries: impl IntoIterator<Item = (i64, u32)>) -> Queue {
    let entry = |(created, (session, weight))| Entry {
        created: Some(created),
        actor: Actor::lease(session),
        weight,
        waiter: Some(Bytes::new()),
    };
    Queue {
        name: String::new(),
        limit,
        entries: (1..).zip(entries).map(entry).collect(),
    }
}

/// Returns the sessions of the cycle through session 1, given that session 2 waits for a lock that session 1 holds.
fn cycle(other: Queue) -> Option<Vec<i64>> {
    let mut graph = Graph::new([queue(None, [(1, EXCLUSIVE), (2, EXCLUSIVE)]), other]);
    graph.retain_deadlocked();
    let first = Actor::lease(1);
    assert_eq!(
        graph.any_cycle(&[first]).is_some(),
        graph.cycle(first).is_some()
    );
    Some(
        graph
            .cycle(first)?
            .iter()
            .map(|wait| wait.actor.session)
            .collect(),
    )
}

#[test]
fn a_cycle_is_found_across_a_long_queue_and_omits_the_waiters_in_between() {
    for (limit, weight) in [(Some(1), 1), (None, READ), (None, EXCLUSIVE)] {
        let ahead = (2..20_000).map(|session| (session, weight));
        let entries = ahead.chain([(1, limit.unwrap_or(EXCLUSIVE))]);
        assert_eq!(cycle(queue(limit, entries)), Some(vec![1, 2]));
    }
}

#[test]
fn permits_that_another_holder_can_release_are_no_deadlock() {
    assert_eq!(cycle(queue(Some(2), [(2, 1), (3, 1), (1, 1)])), None);
    assert!(cycle(queue(Some(2), [(2, 1), (3, 1), (1, 2)])).is_some());
}

#[test]
fn a_reader_waits_for_a_reader_only_through_a_writer() {
    assert_eq!(cycle(queue(None, [(2, READ), (1, READ)])), None);
    let through_a_writer = queue(None, [(2, READ), (3, EXCLUSIVE), (1, READ)]);
    assert_eq!(cycle(through_a_writer), Some(vec![1, 3, 2]));
}

#[test]
fn a_writer_does_not_wait_for_its_standby_reader_key() {
    let mut lock = queue(None, [(1, READ), (1, EXCLUSIVE)]);
    lock.entries[1].created = lock.entries[0].created;
    assert_eq!(cycle(lock), None);
}

#[test]
fn the_first_waiter_of_every_queue_is_listed_before_any_second() {
    let lock = |sessions: std::ops::Range<i64>| queue(None, sessions.map(|it| (it, EXCLUSIVE)));
    let waits = Graph::new([lock(0..2), lock(10..20), lock(20..23)]).all_waits(3);
    let sessions: Vec<_> = waits.iter().map(|it| it.actor.session).collect();
    assert_eq!(sessions, [11, 21, 1, 12, 22, 13]);
}

#[test]
fn candidates_do_not_wait_for_each_other() {
    let mut election = queue(None, [(3, EXCLUSIVE), (2, EXCLUSIVE), (1, EXCLUSIVE)]);
    election.entries[1].created = None;
    election.entries[2].created = None;
    assert_eq!(cycle(election), None);
}
