//! Multi-lock: timeout, atomic release, fencing and limits.

use std::time::Duration;

use baton_client::Watch;
use baton_recipes::{Error, LossReason, MultiLock};

use crate::support::{Server, on_both, standing};

on_both! {
    /// Each of them is free soon enough, and all of them together are not.
    async fn the_time_to_wait_is_for_all_locks_together(server: Server) {
        const PATIENCE: Duration = Duration::from_millis(200);
        const NAMES: [&str; 4] = ["a", "b", "c", "d"];
        let (a, b) = (server.session().await, server.session().await);
        let mut guards = Vec::new();
        for name in NAMES {
            guards.push(a.mutex(name).lock().await.unwrap());
        }
        // Polled here and not in a task, so that its timeout starts with the first wait below.
        let mut all = b.multi_lock(NAMES).lock().timeout(PATIENCE).into_future();
        for guard in guards {
            if let Ok(result) = tokio::time::timeout(PATIENCE / 2, &mut all).await {
                let error = result.unwrap_err();
                assert!(matches!(error, Error::TimedOut(_)), "{error}");
                return;
            }
            guard.release().await.unwrap();
        }
        panic!("the timeout restarted for each lock");
    }

    async fn locks_that_are_held_together_are_released_together(server: Server) {
        let session = server.session().await;
        let guard = session.multi_lock(["a/1", "a/2", "a/1"]).lock().await.unwrap();
        assert_eq!(server.count("a/").await, 2);
        let from = server.revision().await + 1;
        let mut watcher = server.client.watch(Watch::prefix("a/").from(from)).await.unwrap();
        let released = guard.release().await.unwrap();
        let told = watcher.next().await.unwrap();
        assert_eq!((told.revision, told.events.len()), (released, 2));
    }

    async fn who_loses_one_of_several_locks_loses_all_and_writes_no_more(server: Server) {
        let (a, b) = (server.session().await, server.session().await);
        let guard = a.multi_lock(["a", "b"]).lock().await.unwrap();
        guard.put("data", "1").await.unwrap();
        assert_eq!(guard.fences().len(), 2);
        let next = standing(b.mutex("a").lock()).await;
        b.mutex("b").force_release(guard.token()).await.unwrap();
        assert!(guard.put("data", "2").await.is_err());
        assert_eq!(guard.lost().await, LossReason::Removed);
        next.await.unwrap().unwrap().release().await.unwrap();
        server.counted("b/", 0).await;
    }

    async fn no_locks_and_more_than_fit_are_refused(server: Server) {
        let session = server.session().await;
        let names = |count| (0..count).map(|number| format!("n{number:03}"));
        for count in [0, MultiLock::MAX + 1] {
            let error = session.multi_lock(names(count)).lock().await.unwrap_err();
            assert!(matches!(error, Error::Invalid(_)), "{error}");
        }
        session.multi_lock(names(MultiLock::MAX)).lock().await.unwrap().release().await.unwrap();
        assert_eq!(server.count("n").await, 0);
    }
}
