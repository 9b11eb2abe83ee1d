//! The search for lasting cycles of sessions.

use std::time::Duration;

use batond_coordination::inspect::possible_deadlocks::{
    LASTING, LASTING_IF_BUSY, Stall, Stalls, Waiter,
};
use batond_coordination::locks::wait_queue::Wait;
use bytes::Bytes;

/// A lock whose waiters have their sessions as fencing tokens.
fn lock(holders: &[i64], waiters: &[i64]) -> Stall {
    let waiter = |token| Waiter {
        token,
        key: Bytes::new(),
        stalled: Duration::ZERO,
    };
    Stall {
        name: String::new(),
        is_semaphore: false,
        holders: holders.iter().copied().collect(),
        waiters: waiters.iter().map(|it| (*it, waiter(*it))).collect(),
    }
}

fn semaphore(holders: &[i64], waiters: &[i64]) -> Stall {
    Stall {
        is_semaphore: true,
        ..lock(holders, waiters)
    }
}

/// Returns the sessions of each cycle, once all waits have `stalled`.
fn cycles(mut stalls: Vec<Stall>, busy: &[i64], stalled: Duration) -> Vec<Vec<i64>> {
    for waiter in stalls.iter_mut().flat_map(|it| it.waiters.values_mut()) {
        waiter.stalled = stalled;
    }
    let busy = busy.iter().copied().collect();
    let cycles = Stalls { stalls, busy }.possible_deadlocks();
    let sessions = |cycle: Vec<Wait>| cycle.iter().map(|it| it.actor.session).collect();
    cycles.into_iter().map(sessions).collect()
}

fn old_cycles(stalls: Vec<Stall>) -> Vec<Vec<i64>> {
    cycles(stalls, &[], LASTING_IF_BUSY)
}

#[test]
fn a_cycle_starts_at_its_newest_waiter_and_omits_the_sessions_that_it_blocks() {
    let stalls = vec![lock(&[1], &[3, 9]), lock(&[2], &[1]), lock(&[3], &[2])];
    assert_eq!(old_cycles(stalls), [[3, 1, 2]]);
}

#[test]
fn a_cycle_must_last_longer_if_a_session_is_busy() {
    let crosswise = || vec![lock(&[1], &[2]), lock(&[2], &[1])];
    assert!(cycles(crosswise(), &[], LASTING / 2).is_empty());
    assert_eq!(cycles(crosswise(), &[], LASTING), [[2, 1]]);
    assert!(cycles(crosswise(), &[1], LASTING).is_empty());
    assert_eq!(cycles(crosswise(), &[1], LASTING_IF_BUSY), [[2, 1]]);
}

#[test]
fn a_cycle_must_last_longer_if_a_session_has_a_wait_that_can_end() {
    let stalls = || vec![lock(&[1], &[2]), lock(&[2], &[1]), lock(&[3], &[2])];
    assert!(cycles(stalls(), &[], LASTING).is_empty());
    assert_eq!(old_cycles(stalls()), [[2, 1]]);
}

#[test]
fn one_stuck_reader_blocks_a_writer() {
    assert_eq!(
        old_cycles(vec![lock(&[1, 2], &[3]), lock(&[3], &[2])]),
        [[3, 2]]
    );
}

#[test]
fn a_semaphore_is_stuck_only_if_all_its_holders_are() {
    let stalls = |waiters: &[i64]| vec![semaphore(&[1, 2], &[3]), lock(&[3], waiters)];
    assert!(old_cycles(stalls(&[2])).is_empty());
    assert_eq!(old_cycles(stalls(&[1, 2])).len(), 1);
}

#[test]
fn a_cycle_that_waits_for_another_is_found_too() {
    let stalls = [(1, &[2, 3][..]), (2, &[1]), (3, &[4]), (4, &[3])];
    let stalls = stalls.map(|(holder, waiters)| lock(&[holder], waiters));
    assert_eq!(old_cycles(stalls.into()), [[2, 1], [4, 3]]);
}

#[test]
fn a_long_chain_is_a_cycle_only_once_it_is_closed() {
    let chain = || (1..20_000).map(|it| lock(&[it], &[it + 1]));
    assert!(old_cycles(chain().collect()).is_empty());
    let closed = chain().chain([lock(&[20_000], &[1])]);
    assert_eq!(old_cycles(closed.collect())[0].len(), 20_000);
}
