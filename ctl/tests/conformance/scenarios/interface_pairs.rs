//! Scenarios in which the test's interface shares a wait queue with each interface to the same server.

use crate::conformance::driver::{Call::*, Resource, Resource::*, list};
use crate::conformance::harness::{Holder, Test};

/// Makes the first client the holder and enqueues the others. Each request must conflict with the one before it.
async fn queue_up(clients: [(&Test, Resource); 4]) -> Vec<Holder> {
    let mut queue = Vec::new();
    for (t, resource) in clients {
        queue.push(match queue.is_empty() {
            true => t.acquire(resource).await,
            false => t.enqueue(resource).await,
        });
    }
    queue
}

/// Checks that each waiter acquires only after its predecessor, with the higher token that it got when it joined.
async fn take_turns(mut queue: Vec<Holder>, other: &Test) {
    let mut holder = queue.remove(0);
    while !queue.is_empty() {
        assert!(
            queue.iter().all(Holder::is_waiting),
            "with {}",
            other.driver
        );
        let (previous, next) = (holder.finish().await.token, queue.remove(0));
        let token = next.grant.token;
        holder = next.granted().await;
        assert!(
            holder.grant.token == token && token > previous,
            "with {}",
            other.driver
        );
    }
    holder.finish().await;
}

scenarios! {
    // A pair is already mixed.
    all - mixed_rust_first - mixed_grpc_first;

    async fn a_lock_has_one_fifo_queue_with_increasing_tokens(t: Test) {
        for other in t.through_each_interface() {
            let queue = queue_up([&t, &other, &t, &other].map(|t| (t, Lock))).await;
            assert_eq!(t.call(Tokens).await, list(queue.iter().map(|it| it.grant.token)), "with {}", other.driver);
            take_turns(queue, &other).await;
        }
    }

    async fn an_election_has_one_fifo_queue_with_increasing_tokens(t: Test) {
        for other in t.through_each_interface() {
            let candidates = [(&t, "a"), (&other, "b"), (&t, "c"), (&other, "d")];
            let queue = queue_up(candidates.map(|(t, value)| (t, Leadership(value, None)))).await;
            assert_eq!(t.call(Candidates).await, "a, b, c, d", "with {}", other.driver);
            take_turns(queue, &other).await;
        }
    }
}

scenarios! {
    // etcd's services have no shared lock, multi-lock or semaphore. They take part as the other interface where they can.
    all - mixed_rust_first - mixed_grpc_first - lock_service - lock_service_etcd;

    async fn readers_and_multi_locks_take_turns_with_exclusive_holders(t: Test) {
        for resource in [SharedLock, LockWith(t.named("*-other").name)] {
            for other in t.through_each_interface() {
                let clients = [(&t, resource.clone()), (&other, Lock), (&t, resource.clone()), (&other, Lock)];
                take_turns(queue_up(clients).await, &other).await;
            }
        }
    }

    async fn a_semaphore_has_one_fifo_queue_with_increasing_tokens(t: Test) {
        for other in t.through_each_interface().filter(|it| !it.driver.starts_with("lock_service")) {
            let queue = queue_up([&t, &other, &t, &other].map(|t| (t, Permits(1, 1)))).await;
            take_turns(queue, &other).await;
        }
    }
}
