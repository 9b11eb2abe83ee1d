//! Semaphore: slots, contention, wake-ups and argument validation.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_recipes::{Baton, Error, Permit, Semaphore};

use crate::support::{Server, on_both, open, spawn_waiter};

const WAIT_QUEUE: &str = "baton.recipes/semaphore/s/line/";

fn semaphore(baton: &Baton, limit: u32) -> Semaphore {
    baton.semaphore("s", limit).unwrap()
}

async fn slots(permit: &Permit) -> Vec<u32> {
    permit.slots().await.unwrap().to_vec()
}

on_both! {
    async fn only_an_idle_semaphore_is_deleted(server: Server) {
        let semaphore = semaphore(&server.handle().await, 2);
        let permit = semaphore.acquire().await.unwrap();
        assert!(matches!(semaphore.delete().await, Err(Error::SemaphoreInUse { .. })));
        permit.release().await.unwrap();
        assert!(semaphore.delete().await.unwrap());
        assert_eq!(server.count("baton.recipes/semaphore/").await, 0);
        assert!(!semaphore.delete().await.unwrap());
    }

    async fn two_requests_for_all_permits_do_not_deadlock(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let inside = Arc::new(AtomicUsize::new(0));
        let tasks = [a, b].map(|baton| {
            let inside = inside.clone();
            tokio::spawn(async move {
                for _ in 0..10 {
                    let permits = semaphore(&baton, 2).acquire_many(2).await.unwrap();
                    assert_eq!(inside.fetch_add(2, Ordering::SeqCst), 0);
                    inside.fetch_sub(2, Ordering::SeqCst);
                    permits.release().await.unwrap();
                }
            })
        });
        for task in tasks {
            task.await.unwrap();
        }
    }

    async fn slots_are_below_the_limit_and_exclusive(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let first = semaphore(&a, 4).acquire().await.unwrap();
        let pair = semaphore(&b, 4).acquire_many(2).await.unwrap();
        let last = semaphore(&b, 4).acquire().await.unwrap();
        let (x, y, z) = tokio::join!(slots(&first), slots(&pair), slots(&last));
        let mut all = [&x[..], &y, &z].concat();
        all.sort_unstable();
        assert_eq!(all, [0, 1, 2, 3]);
        assert_eq!(slots(&pair).await, y);
        pair.release().await.unwrap();
        let pair = semaphore(&a, 4).acquire_many(2).await.unwrap();
        assert_eq!(slots(&pair).await, y);
        for permit in [first, pair, last] {
            permit.release().await.unwrap();
        }
        assert_eq!(server.count("baton.recipes/semaphore/s/slots/").await, 0);
    }

    async fn a_release_wakes_only_the_first_waiter(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (a, b) = (server.handle().await, server.handle().await);
        let c = open(Baton::builder(&client).ttl(Duration::from_secs(600))).await;
        let first = semaphore(&a, 2).acquire().await.unwrap();
        let _other = semaphore(&a, 2).acquire().await.unwrap();
        let second = spawn_waiter(semaphore(&b, 2).acquire_many(2)).await;
        let third = spawn_waiter(semaphore(&c, 2).acquire()).await;
        let reads = proxy.count(|path, _| path.ends_with("/Txn"));
        first.release().await.unwrap();
        // This response arrives after any notification of the release.
        client.get("x").await.unwrap();
        assert_eq!(reads.load(Ordering::SeqCst), 0);
        drop((second, third));
    }

    async fn concurrent_tries_get_every_free_permit_with_few_transactions(server: Server) {
        const TRIES: usize = 40;
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let transactions = proxy.count(|path, _| path.ends_with("/Txn"));
        let semaphore = semaphore(&baton, 30);
        let tries = (0..TRIES).map(|_| async { semaphore.try_acquire().await.unwrap() });
        let permits = futures_util::future::join_all(tries).await;
        assert_eq!(permits.iter().flatten().count(), 30);
        assert_eq!(server.count(WAIT_QUEUE).await, 30);
        // A read and a write for each of up to four attempts, and a removal.
        assert!(transactions.load(Ordering::SeqCst) <= 9 * TRIES);
    }

    async fn invalid_semaphore_arguments_are_rejected(server: Server) {
        let baton = server.handle().await;
        for (name, limit) in [("", 1), ("a/b", 1), ("a", 0)] {
            let error = baton.semaphore(name, limit).unwrap_err();
            assert!(matches!(error, Error::Invalid(_)), "{error}");
        }
        assert!(matches!(semaphore(&baton, 1).acquire_many(0).await, Err(Error::Invalid(_))));
        let error = semaphore(&baton, 1).try_acquire_many(2).await.unwrap_err();
        assert!(error.to_string().contains("the semaphore's limit is 1"), "{error}");
        assert_eq!(server.count(WAIT_QUEUE).await, 0);
    }
}
