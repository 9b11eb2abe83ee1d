//! Multi-lock: timeout, atomic release, fencing and limits.

use std::time::Duration;

use baton_client::Watch;
use baton_recipes::{Error, LossReason, MultiLock};

use crate::support::{Server, is_timeout, on_both, spawn_waiter};

on_both! {
    /// Each lock becomes available within the timeout, but all four take twice as long.
    async fn the_timeout_covers_all_locks_together(server: Server) {
        const TIMEOUT: Duration = Duration::from_millis(200);
        const NAMES: [&str; 4] = ["a", "b", "c", "d"];
        let (a, b) = (server.handle().await, server.handle().await);
        let mut guards = Vec::new();
        for name in NAMES {
            guards.push(a.mutex(name).lock().await.unwrap());
        }
        // Polled here and not in a task, so that its timeout starts with the first wait below.
        let mut all = b.multi_lock(NAMES).lock().timeout(TIMEOUT).into_future();
        for guard in guards {
            if let Ok(result) = tokio::time::timeout(TIMEOUT / 2, &mut all).await {
                let error = result.unwrap_err();
                assert!(is_timeout(&error), "{error}");
                return;
            }
            guard.release().await.unwrap();
        }
        panic!("the timeout restarted for each lock");
    }

    async fn locks_that_are_held_together_are_released_together(server: Server) {
        let baton = server.handle().await;
        let guard = baton.multi_lock(["a/1", "a/2", "a/1"]).lock().await.unwrap();
        assert_eq!(server.count("a/").await, 2);
        let from = server.revision().await + 1;
        let mut watcher = server.client.watch(Watch::prefix("a/").from(from)).await.unwrap();
        let released = guard.release().await.unwrap();
        let reported = watcher.next().await.unwrap();
        assert_eq!((reported.revision, reported.events.len()), (released, 2));
    }

    async fn losing_one_lock_fences_writes_and_the_rest_is_released_with_the_guard(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let guard = a.multi_lock(["a", "b"]).lock().await.unwrap();
        guard.put("data", "1").await.unwrap();
        assert_eq!(guard.fences().len(), 2);
        let next = spawn_waiter(b.mutex("a").lock()).await;
        b.mutex("b").force_release(guard.token()).await.unwrap();
        assert!(guard.put("data", "2").await.is_err());
        assert_eq!(guard.lost().await, LossReason::Removed);
        guard.fences()[0].verify(&server.client).await.unwrap();
        drop(guard);
        next.await.unwrap().unwrap().release().await.unwrap();
        server.wait_for_count("b/", 0).await;
    }

    async fn zero_or_too_many_locks_are_rejected(server: Server) {
        let baton = server.handle().await;
        let names = |count| (0..count).map(|number| format!("n{number:03}"));
        for count in [0, MultiLock::MAX + 1] {
            let error = baton.multi_lock(names(count)).lock().await.unwrap_err();
            assert!(matches!(error, Error::Invalid(_)), "{error}");
        }
        baton.multi_lock(names(MultiLock::MAX)).lock().await.unwrap().release().await.unwrap();
        assert_eq!(server.count("n").await, 0);
    }
}
