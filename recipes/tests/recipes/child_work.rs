//! Work that a hold starts delays its release.

use std::future::pending;
use std::sync::mpsc;

use baton_recipes::{Fence, Grant, LossReason, Lost};
use tokio::sync::oneshot;

use crate::support::{Server, on_both, spawn_waiter};

/// Blocking work under a hold, which ends when this is dropped.
struct Child {
    fence: Fence,
    signal: Lost,
    _end: mpsc::Sender<()>,
}

impl Child {
    fn start(held: &Grant) -> Self {
        let (grant, (end, ended)) = (held.clone(), mpsc::channel());
        #[allow(clippy::disallowed_methods, reason = "the work needs a real thread")]
        tokio::task::spawn_blocking(move || {
            let _ = ended.recv();
            drop(grant);
        });
        Self {
            fence: held.fence().clone(),
            signal: held.lost(),
            _end: end,
        }
    }

    /// Asserts that the work is told to stop, and that the hold `m` lasts until it has stopped.
    async fn assert_delays_release(self, server: &Server) -> LossReason {
        let reason = self.signal.await;
        let next = spawn_waiter(server.long_handle().await.mutex("m").lock()).await;
        self.fence.verify(&server.client).await.unwrap();
        drop(self._end);
        drop(next.await.unwrap().unwrap());
        reason
    }
}

on_both! {
    async fn a_block_that_has_returned_stays_held_under_its_work(server: Server) {
        let mutex = server.long_handle().await.mutex("m");
        let child = mutex.with(async |held| Ok(Child::start(&held))).await.unwrap();
        assert_eq!(child.assert_delays_release(&server).await, LossReason::Released);
    }

    /// An HTTP server drops a handler like this when its client hangs up.
    async fn a_cancelled_block_stays_held_under_its_work(server: Server) {
        let (mutex, (started, child)) = (server.long_handle().await.mutex("m"), oneshot::channel());
        let block = mutex.with(async |held| {
            let _ = started.send(Child::start(&held));
            pending::<anyhow::Result<()>>().await
        });
        let child = tokio::select! {
            ended = block => panic!("{ended:?}"),
            child = child => child.unwrap(),
        };
        child.assert_delays_release(&server).await;
    }

    async fn a_cancelled_leader_stays_elected_under_its_work(server: Server) {
        let election = server.long_handle().await.election("m");
        let (started, mut children) = tokio::sync::mpsc::unbounded_channel();
        let candidate = election.run("", async |leader| {
            let _ = started.send(Child::start(&leader));
            pending().await
        });
        let child = tokio::select! {
            ended = candidate => panic!("{ended:?}"),
            child = children.recv() => child.unwrap(),
        };
        child.assert_delays_release(&server).await;
    }

    async fn a_shutdown_waits_for_the_work_of_a_dropped_guard(server: Server) {
        let baton = server.long_handle().await;
        let child = Child::start(&baton.mutex("m").lock().await.unwrap());
        let shutdown = tokio::spawn(async move { baton.shutdown().await });
        child.assert_delays_release(&server).await;
        shutdown.await.unwrap().unwrap();
    }
}
