//! Handing a pushed job to a waiting worker in the entry of the push.

use super::*;
use crate::world::leased;

impl World {
    /// Adds a waiter to the wait queue, and returns the claim that names it.
    fn wait(&mut self, lease: i64) -> QueueClaim {
        self.apply(grant(lease, 60));
        self.apply(leased(
            &keys().path(Dir::Line, &format!("{lease:x}")),
            "",
            lease,
        ));
        QueueClaim {
            waiter: self.state.revision(),
            ..worker(lease, 1)
        }
    }

    /// Pushes jobs, and returns the leases of the waiters that received one.
    fn hand_off(&mut self, jobs: usize, waiters: &[QueueClaim]) -> Vec<i64> {
        let step = QueueStep {
            claims: waiters.to_vec(),
            ..push(vec![job("j"); jobs])
        };
        let deliveries = self.step(step).result.deliveries;
        deliveries.iter().map(|delivery| delivery.lease).collect()
    }
}

#[test]
fn waiters_are_served_once_each_in_the_order_of_the_wait_queue() {
    let mut world = world();
    let waiters = [0x30, 0x20, 0x10].map(|lease| world.wait(lease));
    assert_eq!(world.hand_off(1, &waiters), [0x30]);
    assert_eq!(world.hand_off(3, &waiters), [0x20, 0x10]);
    assert_eq!([Dir::Line, Dir::Claim].map(|dir| world.count(dir)), [0, 3]);
}

#[test]
fn a_waiter_does_not_overtake_one_that_was_not_named() {
    let mut world = world();
    let [_, second] = [1, 2].map(|lease| world.wait(lease));
    assert_eq!(world.hand_off(2, &[second]), [0; 0]);
}

#[test]
fn a_later_wait_of_the_same_session_receives_nothing() {
    let mut world = world();
    let earlier = [world.wait(1)];
    world.hand_off(1, &earlier);
    world.wait(1);
    assert_eq!(world.hand_off(1, &earlier), [0; 0]);
}

#[test]
fn a_handoff_is_stored_under_the_request_id_of_the_waiter() {
    let mut world = world();
    let identify = |claim| QueueClaim {
        caller: Some(identified("r")),
        ..claim
    };
    let waiters = [1, 2].map(|lease| identify(world.wait(lease)));
    assert_eq!(world.hand_off(2, &waiters), [1], "the ID is answered once");
    world.state = world.reloaded();
    let stored = world.stored(&identified("r")).unwrap().result;
    let jobs = world
        .state
        .delivered_jobs(&keys(), &stored.deliveries[0], &world.rows);
    assert_eq!(texts(&jobs), "j");
}
