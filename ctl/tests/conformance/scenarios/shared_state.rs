//! Scenarios for counters, latches, barriers, service discovery, groups and live configuration.

use baton_client::Client;
use baton_recipes::Baton;
use baton_test_cluster::process::Cluster;
use futures_util::future::join_all;

use crate::conformance::driver::{Call::*, Resource::*, list, text};
use crate::conformance::harness::Test;
use crate::support::{background::Background, lose_disk, single};

/// Replaces the one old value under `c/` with two new ones by resetting the server. `next` returns a follower's next state.
async fn reset_while_following(cluster: &mut Cluster, mut next: impl AsyncFnMut() -> String) {
    assert!(next().await.contains("old"));
    lose_disk(&mut cluster.members[0]);
    cluster.members[0].start().unwrap();
    cluster.ready().await.unwrap();
    // A follower that resumes by revision misses the first write and adds the second to its old state.
    for key in ["c/b", "c/c"] {
        cluster.members[0].client().put(key, "new").await.unwrap();
    }
    loop {
        let state = next().await;
        assert!(!state.contains("old"), "{state}");
        if state.matches("new").count() == 2 {
            return;
        }
    }
}

scenarios! {
    // etcd's services have only locks and elections.
    all - lock_service - lock_service_etcd;

    async fn a_counter_is_the_sum_of_its_additions(t: Test) {
        for (amount, sum) in [(0, "0"), (1, "1"), (10, "11"), (-4, "7"), (0, "7")] {
            assert_eq!(t.call(Add(amount)).await, sum);
        }
    }

    async fn concurrent_additions_return_distinct_values(t: Test) {
        let mut values = join_all((0..6).map(|_| t.call(Add(1)))).await;
        values.sort();
        assert_eq!(values, ["1", "2", "3", "4", "5", "6"]);
    }

    async fn a_latch_opens_when_enough_distinct_participants_arrive(t: Test) {
        let arrivals = async {
            assert_eq!(t.call(Arrive("a", 2)).await, "1");
            assert_eq!(t.call(Arrive("a", 2)).await, "1");
        };
        let mut waiter = Box::pin(t.call(AwaitLatch(2)));
        tokio::select! { _ = &mut waiter => panic!("the latch opened early"), () = arrivals => {} }
        assert_eq!(tokio::join!(t.call(Arrive("b", 2)), waiter).0, "0");
        t.call(AwaitLatch(2)).await;
    }

    async fn a_latch_keeps_its_count_until_it_is_reset(t: Test) {
        t.call(Arrive("a", 2)).await;
        assert!(t.try_call(Arrive("b", 3)).await.is_err());
        assert_eq!(t.call(Arrive("a", 2)).await, "1");
        t.call(ResetLatch).await;
        assert_eq!(t.call(Arrive("b", 3)).await, "2");
    }

    async fn a_waiter_passes_a_latch_that_is_reset_as_soon_as_it_opens(t: Test) {
        // The waiter may start at any time, so the rounds repeat.
        let rounds = async {
            loop {
                assert_eq!(t.call(Arrive("a", 1)).await, "0");
                t.call(ResetLatch).await;
            }
        };
        tokio::select! { _ = t.call(AwaitLatch(1)) => {}, () = rounds => {} }
    }

    async fn arrivals_before_a_reset_do_not_count_for_a_waiter(t: Test) {
        let arrivals = async {
            assert_eq!(t.call(Arrive("a", 2)).await, "1");
            t.call(ResetLatch).await;
            assert_eq!(t.call(Arrive("b", 2)).await, "1");
        };
        let mut waiter = Box::pin(t.call(AwaitLatch(2)));
        tokio::select! { _ = &mut waiter => panic!("the latch opened early"), () = arrivals => {} }
        tokio::join!(t.call(Arrive("a", 2)), waiter);
    }

    async fn a_barrier_starts_open(t: Test) {
        assert_eq!(t.call(BarrierState).await, "open");
        t.call(AwaitBarrier).await;
    }

    async fn a_closed_barrier_blocks_until_it_is_opened(t: Test) {
        t.call(CloseBarrier).await;
        let still_closed = async {
            t.call(CloseBarrier).await;
            assert_eq!(t.call(BarrierState).await, "closed");
        };
        let mut waiter = Box::pin(t.call(AwaitBarrier));
        tokio::select! { _ = &mut waiter => panic!("the barrier did not block"), () = still_closed => {} }
        tokio::join!(t.call(OpenBarrier), waiter);
    }

    async fn a_service_lists_its_registered_instances(t: Test) {
        let first = t.acquire(Instance("a:1", "x")).await;
        let _second = t.acquire(Instance("b:1", "y")).await;
        // batonctl registers while its command starts.
        t.until_keys("*/", 2).await;
        assert_eq!(t.call(Instances).await, "a:1 x, b:1 y");
        first.finish().await;
        assert_eq!(t.call(Instances).await, "b:1 y");
    }

    async fn a_group_lists_its_members(t: Test) {
        let first = t.acquire(Member("ann", "1")).await;
        let _second = t.acquire(Member("bob", "2")).await;
        t.until_keys("*/", 2).await;
        assert_eq!(t.call(Members).await, "ann 1, bob 2");
        first.finish().await;
        assert_eq!(t.call(Members).await, "bob 2");
    }
}

scenarios! {
    // A gRPC `Follow` stream ends with its connection, so it cannot outlive a reset. Sessions and etcd's services have no follower.
    [rust, cli];

    async fn a_follower_reloads_after_a_reset_and_never_mixes_old_and_new_values(t: Test) {
        // Other tests use the shared server, so this one resets its own.
        let mut cluster = single().await;
        let url = cluster.members[0].url();
        cluster.members[0].client().put("c/a", "old").await.unwrap();
        if t.driver == "cli" {
            let mut follow = Background::start(&url, &["follow", "c/"]);
            reset_while_following(&mut cluster, async || follow.line().await).await;
        } else {
            let client = Client::new([url]).unwrap();
            let cache = Baton::builder(&client).build().cache("c/").await.unwrap();
            let mut changes = cache.changes();
            let next = async || {
                changes.next().await;
                let pairs = cache.snapshot().pairs;
                list(pairs.iter().map(|it| text(&it.value)))
            };
            reset_while_following(&mut cluster, next).await;
        }
    }
}
