//! Many tasks on one session: their order, their scoped forms, and their deadlocks.

use std::time::Duration;

use baton_client::v1::{WhyRequest, why_request::Of};
use baton_recipes::{Acquire, Baton, Error};
use tokio::sync::Barrier;

use crate::support::{Server, baton, on_both, single_session, spawn_waiter};

/// Asserts that a zero timeout runs a block on a free resource, and fails on a held one.
async fn assert_tries_once<G>(request: impl Fn() -> Acquire<G>, rival: Acquire<impl Sized>) {
    let inner = rival.timeout(Duration::ZERO).with(async |_| Ok(()));
    let outer = request().timeout(Duration::ZERO);
    let found = outer.with(async |_| Ok(inner.await)).await.unwrap();
    assert!(matches!(found, Err(Error::TimedOut { .. })), "{found:?}");
    let patient = request().timeout(Duration::from_secs(60));
    patient.with(async |_| Ok(())).await.unwrap();
}

on_both! {
    async fn the_tasks_of_all_sessions_acquire_in_the_order_of_their_requests(server: Server) {
        let (many, one) = (server.handle().await, server.handle().await);
        let mut guard = many.mutex("m").lock().await.unwrap();
        let mut waiters = Vec::new();
        for baton in [&many, &many, &one, &many] {
            waiters.push(spawn_waiter(baton.mutex("m").lock()).await);
        }
        assert_eq!(one.mutex("m").inspect().await.unwrap().waiters.len(), 4);
        for waiter in waiters {
            guard.release().await.unwrap();
            guard = waiter.await.unwrap().unwrap();
            guard.put("data", "fenced").await.unwrap();
        }
    }

    async fn a_one_time_task_stops_waiting_at_its_timeout(server: Server) {
        let task = server.handle().await.run_once("t").unwrap().timeout(Duration::from_secs(60));
        let rival = server.handle().await.run_once("t").unwrap().timeout(Duration::ZERO);
        let found = task.run(async |_| Ok(rival.run(async |_| Ok("twice")).await?)).await;
        assert!(matches!(found, Err(Error::TimedOut { .. })), "{found:?}");
    }

    async fn concurrent_requests_keep_the_order_of_their_calls(server: Server) {
        let mutex = server.handle().await.mutex("m");
        let runs = (0..20).map(|_| mutex.with(async |held| Ok(held.token())));
        assert!(futures_util::future::try_join_all(runs).await.unwrap().is_sorted());
    }

    async fn a_try_succeeds_right_after_a_guard_is_dropped(server: Server) {
        let mutex = server.handle().await.mutex("m");
        for _ in 0..20 {
            assert!(mutex.try_lock().await.unwrap().is_some());
        }
    }

    async fn a_release_request_does_not_reach_the_next_task_of_the_session(server: Server) {
        let mutex = server.handle().await.mutex("m");
        let first = mutex.lock().await.unwrap();
        let second = spawn_waiter(mutex.lock()).await;
        mutex.request_release("first").await.unwrap();
        first.release().await.unwrap();
        let second = second.await.unwrap().unwrap();
        let (reason, _) = tokio::join!(second.on_revocation(), mutex.request_release("second"));
        assert_eq!(reason, "second");
    }

    async fn a_resumed_session_recovers_the_lock_of_any_task_and_drops_the_waiters(server: Server) {
        let (baton, session) = single_session(Baton::builder(&server.client)).await;
        let lock = baton.rw_lock("m");
        let first = lock.write().await.unwrap();
        let second = spawn_waiter(lock.write()).await;
        first.release().await.unwrap();
        let second = second.await.unwrap().unwrap();
        let _third = spawn_waiter(lock.write()).await;
        let resumed = Baton::builder(&server.client).resume(session.detach()).await.unwrap();
        let recovered = resumed.rw_lock("m").write().await.unwrap();
        assert_eq!(recovered.token(), second.token());
        recovered.release().await.unwrap();
        assert_eq!(server.count("m/").await, 0);
    }

    async fn every_kind_of_hold_has_a_block_whose_zero_timeout_tries_once(server: Server) {
        let it = server.handle().await;
        let (lock, permits) = (it.rw_lock("m"), it.semaphore("s", 1).unwrap());
        assert_tries_once(|| it.mutex("m").lock(), lock.read()).await;
        assert_tries_once(|| lock.read(), lock.write()).await;
        assert_tries_once(|| lock.write(), lock.read()).await;
        assert_tries_once(|| it.multi_lock(["m", "n"]).lock(), lock.read()).await;
        assert_tries_once(|| permits.acquire(), permits.acquire()).await;
        let campaign = || it.election("e").campaign("");
        assert_tries_once(campaign, campaign().priority(1)).await;
        assert_tries_once(|| campaign().priority(1), campaign()).await;
    }
}

#[tokio::test]
async fn independent_tasks_that_wait_crosswise_are_not_a_deadlock() {
    let server = Server::of(&baton(), 1).await;
    let (a, b) = (server.handle().await, server.handle().await);
    let _held = (
        a.mutex("p").lock().await.unwrap(),
        b.mutex("q").lock().await.unwrap(),
    );
    let _waiting = (
        spawn_waiter(a.mutex("q").lock()).await,
        spawn_waiter(b.mutex("p").lock()).await,
    );
    let of = Some(Of::Lock("p".to_owned()));
    assert_eq!(
        server.client.why(WhyRequest { of }).await.unwrap().deadlock,
        []
    );
    let graph = server
        .client
        .get_wait_graph(Default::default())
        .await
        .unwrap();
    assert_eq!((graph.edges.len(), graph.deadlocks.len()), (2, 0));
}

#[tokio::test]
async fn one_of_two_blocks_that_nest_crosswise_fails_and_leaves_no_record() {
    let server = Server::of(&baton(), 1).await;
    let a = server.handle().await;
    for b in [a.clone(), server.handle().await] {
        let both_hold = &Barrier::new(2);
        let permit = |it: &Baton| it.semaphore("s", 1).unwrap().acquire();
        let forward = a.mutex("m").lock().with(async |_| {
            both_hold.wait().await;
            Ok(permit(&a).with(async |_| Ok(())).await)
        });
        let backward = permit(&b).with(async |_| {
            both_hold.wait().await;
            Ok(b.mutex("m").with(async |_| Ok(())).await)
        });
        match tokio::try_join!(forward, backward).unwrap() {
            (Ok(()), Err(Error::Deadlock { .. })) | (Err(Error::Deadlock { .. }), Ok(())) => {}
            results => panic!("{results:?}"),
        }
        server.wait_for_count("baton.recipes/lanes/", 0).await;
    }
}
