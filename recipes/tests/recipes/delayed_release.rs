//! The calls that clones of a grant delay, and the limits of that delay.

use std::future::pending;
use std::time::Duration;

use baton_recipes::{Baton, LossReason};
use tokio::sync::{mpsc, oneshot};

use crate::support::{Server, on_both, open, session_of, spawn_waiter};

const CANDIDATES: &str = "baton.recipes/candidates/";

on_both! {
    async fn a_caller_that_keeps_a_clone_returns_and_finds_the_lock_busy(server: Server) {
        let mutex = server.long_handle().await.mutex("m");
        let kept = mutex.with(async |held| Ok(held)).await.unwrap();
        assert!(mutex.try_lock().await.unwrap().is_none());
        drop(kept);
        assert!(mutex.try_lock().await.unwrap().is_some());
    }

    async fn blocking_work_of_an_inner_block_delays_the_outer_hold(server: Server) {
        let baton = server.long_handle().await;
        let ((end, ended), (started, running)) = (oneshot::channel::<()>(), oneshot::channel());
        let (outer, inner) = (baton.mutex("outer"), baton.mutex("inner"));
        let blocks = outer.with(async |_| {
            let block = inner.with(async |held| {
                let _ = started.send(held.lost());
                Ok(held.spawn_blocking(|| ended.blocking_recv()).await?)
            });
            Ok(block.await?)
        });
        let signal = tokio::select! {
            result = blocks => panic!("{result:?}"),
            signal = running => signal.unwrap(),
        };
        signal.await;
        let next = spawn_waiter(outer.lock()).await;
        drop(end);
        drop(next.await.unwrap().unwrap());
    }

    async fn a_task_of_an_outer_hold_does_not_delay_the_block_that_spawns_it(server: Server) {
        let baton = server.long_handle().await;
        let (leader, mutex) = (baton.election("e").campaign("").await.unwrap(), baton.mutex("m"));
        let task = mutex.with(async |_| Ok(leader.spawn(pending::<()>()))).await.unwrap();
        mutex.lock().await.unwrap().release().await.unwrap();
        assert!(!task.is_finished());
    }

    async fn a_downgrade_admits_readers_only_after_the_writers_work(server: Server) {
        let lock = server.long_handle().await.rw_lock("m");
        let write = lock.write().await.unwrap();
        let work = write.grant().clone();
        let read = write.downgrade().await.unwrap();
        let next = spawn_waiter(lock.read()).await;
        drop(work);
        drop(next.await.unwrap().unwrap());
        read.put("still", "held").await.unwrap();
    }

    async fn a_handover_waits_for_the_leaders_work(server: Server) {
        let (baton, successor) = (server.long_handle().await, server.long_handle().await);
        let to = session_of(&successor).await.id();
        let leader = baton.election("e").campaign("").await.unwrap();
        let next = tokio::spawn(successor.election("e").campaign("").priority(1).into_future());
        server.wait_for_count(CANDIDATES, 1).await;
        let work = leader.grant().clone();
        let stop = async {
            work.lost().await;
            work.fence().verify(&server.client).await.unwrap();
            drop(work);
        };
        let (handed_over, ()) = tokio::join!(leader.hand_over(to), stop);
        assert_eq!(next.await.unwrap().unwrap().token().revision(), handed_over.unwrap());
    }

    async fn a_callback_hands_over_after_its_tasks_have_stopped(server: Server) {
        let (baton, successor) = (server.long_handle().await, server.long_handle().await);
        let (election, to) = (baton.election("e"), session_of(&successor).await.id());
        let (elected, mut terms) = mpsc::unbounded_channel();
        let candidate = election.run("", async |leader| {
            leader.spawn(pending::<()>());
            elected.send(())?;
            server.wait_for_count(CANDIDATES, 1).await;
            leader.hand_over(to).await?;
            pending().await
        });
        let next = async {
            terms.recv().await;
            successor.election("e").campaign("").priority(1).await
        };
        tokio::select! {
            result = candidate => panic!("{result:?}"),
            next = next => drop(next.unwrap()),
        }
    }

    async fn a_maximum_hold_time_releases_a_hold_that_is_in_use(server: Server) {
        let baton = open(Baton::builder(&server.client).ttl(Duration::from_secs(5))).await;
        let mutex = baton.mutex("m");
        let guard = mutex.lock().max_hold(Duration::from_millis(50)).await.unwrap();
        let _work = guard.grant().clone();
        drop(guard);
        mutex.lock().await.unwrap().release().await.unwrap();
    }

    async fn work_that_outlasts_a_shutdown_keeps_its_renewed_hold_until_it_ends(server: Server) {
        let builder = Baton::builder(&server.client).ttl(Duration::from_secs(5));
        let baton = open(builder.close_timeout(Duration::ZERO)).await;
        let lease = session_of(&baton).await.id().lease();
        let work = baton.mutex("m").lock().await.unwrap().grant().clone();
        baton.shutdown().await.unwrap();
        // Only a renewal raises the time to live.
        let mut least = i64::MAX;
        loop {
            let ttl = server.client.time_to_live(lease, false).await.unwrap().ttl;
            assert!(ttl >= 0, "the lease has expired");
            if ttl > least {
                break;
            }
            least = ttl;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        work.fence().verify(&server.client).await.unwrap();
        drop(work);
        server.wait_for_count("m/", 0).await;
    }

    async fn a_shutdown_signals_a_guard_once_no_block_runs(server: Server) {
        let baton = server.long_handle().await;
        let guard = baton.mutex("m").lock().await.unwrap();
        let stop = async {
            assert_eq!(guard.lost().await, LossReason::Closed);
            guard.put("last", "step").await.unwrap();
            drop(guard);
        };
        tokio::join!(baton.shutdown(), stop).0.unwrap();
    }
}
