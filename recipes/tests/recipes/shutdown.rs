//! A shutdown releases nothing that is in use.

use std::future::pending;
use std::time::Duration;

use baton_recipes::{Baton, Error, Grant, LossReason};
use tokio::task::JoinHandle;

use crate::support::{Server, assert_lost, on_both, session_of};

/// Starts a shutdown, and returns once a round trip has given it time to finish if it can.
async fn begin(server: &Server, baton: &Baton) -> JoinHandle<Result<(), Error>> {
    let closing = baton.clone();
    let shutdown = tokio::spawn(async move { closing.shutdown().await });
    baton.closed().await;
    server.client.put(("round", "trip")).await.unwrap();
    shutdown
}

/// Asserts that a shutdown ends only after `guard` is dropped.
async fn assert_awaited(server: &Server, baton: Baton, guard: impl Sized) {
    let session = session_of(&baton).await;
    let shutdown = begin(server, &baton).await;
    assert!(session.is_alive());
    drop(guard);
    shutdown.await.unwrap().unwrap();
    assert!(
        server
            .client
            .renew(session.id().lease())
            .await
            .unwrap()
            .is_none()
    );
}

async fn assert_steps_down(grant: &Grant) {
    assert_eq!(grant.lost().await, LossReason::Closed);
    assert!(!grant.is_held());
    grant.put("last", "step").await.unwrap();
}

on_both! {
    async fn a_shutdown_waits_for_every_kind_of_guard(server: Server) {
        for kind in 0..6 {
            let it = server.handle().await;
            let guard: Box<dyn Send> = match kind {
                0 => Box::new(it.mutex("m").lock().await.unwrap()),
                1 => Box::new(it.rw_lock("m").write().await.unwrap().downgrade().await.unwrap()),
                2 => Box::new(it.multi_lock(["m", "n"]).lock().await.unwrap()),
                3 => Box::new(it.semaphore("s", 1).unwrap().acquire().await.unwrap()),
                4 => Box::new(it.election("e").campaign("").await.unwrap()),
                _ => {
                    let queue = it.queue("q").unwrap();
                    queue.push("job").await.unwrap();
                    Box::new(queue.pop().await.unwrap())
                }
            };
            assert_awaited(&server, it, guard).await;
        }
    }

    async fn a_leader_is_told_to_stop_and_leads_until_its_callback_returns(server: Server) {
        let (baton, mut shutdown) = (server.handle().await, None);
        let election = baton.election("e");
        let led = election.run("", async |leader| {
            let begun = begin(&server, &baton).await;
            assert_steps_down(&leader).await;
            shutdown = Some(begun);
            Ok(())
        });
        led.await.unwrap();
        shutdown.expect("the callback has returned").await.unwrap().unwrap();
    }

    async fn a_latch_leads_until_it_is_dropped(server: Server) {
        let baton = server.handle().await;
        let latch = baton.election("e").latch("");
        let grant = latch.changes().wait_for(Option::is_some).await.unwrap().clone().unwrap();
        let _shutdown = begin(&server, &baton).await;
        assert_steps_down(&grant).await;
        drop(grant);
        assert_awaited(&server, baton, latch).await;
    }

    async fn a_leaders_task_runs_until_the_leader_resigns(server: Server) {
        let baton = server.handle().await;
        let leadership = baton.election("e").campaign("").await.unwrap();
        let task = leadership.spawn(pending::<()>());
        let _shutdown = begin(&server, &baton).await;
        assert_steps_down(&leadership).await;
        assert!(!task.is_finished());
        leadership.resign().await.unwrap();
        assert_lost(task.await.unwrap(), LossReason::Released);
    }

    async fn at_the_timeout_a_block_is_stopped_and_a_guard_keeps_its_key(server: Server) {
        let builder = Baton::builder(&server.client).ttl(Duration::from_secs(3600));
        let baton = builder.close_timeout(Duration::from_millis(50)).build();
        let guard = baton.mutex("guard").lock().await.unwrap();
        let block = baton.mutex("block").lock().with(async |_| {
            begin(&server, &baton).await;
            pending::<anyhow::Result<()>>().await
        });
        assert_lost(block.await, LossReason::Closed);
        baton.shutdown().await.unwrap();
        assert_eq!((guard.is_held(), server.count("guard/").await), (false, 1));
        drop(guard);
        server.wait_for_count("guard/", 0).await;
        server.wait_for_count("block/", 0).await;
    }
}
