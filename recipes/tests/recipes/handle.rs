//! The recipes of the handle that `connect` returns.

use std::future::pending;
use std::time::Duration;

use anyhow::Context;
use baton_recipes::{Baton, Client, Delete, Error, Grant, LossReason, NewJob};
use futures_util::future::join_all;
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::support::{Server, assert_lost, is_unavailable, on_both, spawn_candidate, spawn_waiter};

const TTL: Duration = Duration::from_secs(3);

fn handle(client: &Client) -> Baton {
    Baton::builder(client).ttl(TTL).build()
}

/// Revokes the handle's session, and waits until the handle knows.
async fn end_session(server: &Server, baton: &Baton) {
    let session = baton.session().await.unwrap();
    server.revoke(&session).await;
    session.lost().await;
}

fn outage_error() -> Error {
    let (waited, last) = (Duration::ZERO, String::new());
    baton_recipes::client::Error::Unavailable { waited, last }.into()
}

#[derive(Debug, thiserror::Error)]
enum AppError {
    #[error("out of stock")]
    OutOfStock,
    #[error(transparent)]
    Baton(Error),
}

impl From<Error> for AppError {
    fn from(error: Error) -> Self {
        error.downcast().unwrap_or_else(Self::Baton)
    }
}

on_both! {
    async fn stored_recipes_work_with_the_next_session(server: Server) {
        let baton = handle(&server.client);
        let (mutex, semaphore) = (baton.mutex("m"), baton.semaphore("s", 1).unwrap());
        let (queue, counter) = (baton.queue("q").unwrap(), baton.counter("c").unwrap());
        let (transactions, barrier) = (baton.transactions(), baton.double_barrier("b", 1, "me").unwrap());
        for round in 1..=2 {
            mutex.with(async |held| Ok(held.put("k", "v").await?)).await.unwrap();
            semaphore.acquire().await.unwrap().release().await.unwrap();
            queue.push("job").await.unwrap();
            queue.pop().await.unwrap().ack().await.unwrap();
            assert_eq!(counter.add(1).await.unwrap(), round);
            let put = transactions.run(async |txn| {
                txn.put("k", "w");
                Ok(())
            });
            put.await.unwrap();
            barrier.enter().await.unwrap().leave().await.unwrap();
            end_session(&server, &baton).await;
        }
    }

    async fn a_waiter_joins_again_with_the_next_session(server: Server) {
        let (baton, holder) = (handle(&server.client), server.handle().await);
        let guard = holder.mutex("m").lock().await.unwrap();
        let waiter = spawn_waiter(baton.mutex("m").lock()).await;
        end_session(&server, &baton).await;
        drop(guard);
        assert!(waiter.await.unwrap().unwrap().is_held());
    }

    async fn a_timeout_covers_opening_the_session(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.cut();
        let error = handle(&client).mutex("m").lock().timeout(Duration::from_millis(1)).await.unwrap_err();
        assert!(is_unavailable(&error) && error.is_transient(), "{error}");
    }

    async fn pushes_keep_their_order_while_the_session_opens(server: Server) {
        let queue = handle(&server.client).queue("q").unwrap();
        join_all((0..5_u8).map(|n| queue.push(NewJob::new([n]).group("g")))).await;
        for n in 0..5 {
            let job = queue.pop().await.unwrap();
            assert_eq!(job.payload()[..], [n]);
            job.ack().await.unwrap();
        }
    }

    async fn a_latch_a_candidate_and_a_worker_outlive_an_outage(server: Server) {
        let (proxy, client) = server.proxy().await;
        let baton = handle(&client);
        let latch = baton.election("l").latch("");
        let (_candidate, mut runs) = spawn_candidate(&baton, Vec::new());
        let (handled, mut jobs) = unbounded_channel();
        let worker = baton.queue("q").unwrap().worker();
        tokio::spawn(worker.work(async move |job| Ok(handled.send(job.id().clone())?)));
        let first = runs.recv().await.unwrap();
        latch.changes().wait_for(Option::is_some).await.unwrap();
        proxy.cut();
        server.wait_for_count("e/", 0).await;
        proxy.heal();
        assert!(runs.recv().await.unwrap().token > first.token);
        latch.changes().wait_for(|it| it.as_ref().is_some_and(Grant::is_held)).await.unwrap();
        let pushed = baton.queue("q").unwrap().push("job").await.unwrap();
        assert_eq!(jobs.recv().await.unwrap(), pushed);
    }

    async fn a_shutdown_is_no_error_for_a_candidate_or_a_worker(server: Server) {
        let baton = handle(&server.client);
        let worker = tokio::spawn(baton.queue("q").unwrap().worker().work(async |_| Ok(())));
        let (leader, mut runs) = spawn_candidate(&baton, Vec::new());
        runs.recv().await.unwrap();
        let (standby, _runs) = spawn_candidate(&baton, Vec::new());
        baton.shutdown().await.unwrap();
        for task in [worker, leader, standby] {
            task.await.unwrap().unwrap();
        }
    }

    async fn a_shutdown_ends_a_callback_and_a_latch_after_the_stop_timeout(server: Server) {
        // Neither the lease nor the close timeout ends a term within the test.
        let hour = Duration::from_secs(3600);
        let builder = Baton::builder(&server.client).ttl(TTL).close_timeout(hour);
        let baton = builder.leader_stop_timeout(Duration::ZERO).build();
        let latch = baton.election("l").latch("");
        let task = latch.changes().wait_for(Option::is_some).await.unwrap().as_ref().unwrap().spawn(pending::<()>());
        let (_candidate, mut runs) = spawn_candidate(&baton, Vec::new());
        runs.recv().await.unwrap();
        baton.shutdown().await.unwrap();
        assert_lost(task.await.unwrap(), LossReason::Closed);
        latch.ended().await.unwrap();
        for election in ["e/", "l/"] {
            assert_eq!(server.count(election).await, 0);
        }
    }

    async fn a_shutdown_signals_a_candidate_that_is_no_longer_polled_and_ends_with_its_future(server: Server) {
        // Neither the lease nor the close timeout ends a term within the test.
        let hour = Duration::from_secs(3600);
        let baton = Baton::builder(&server.client).ttl(hour).close_timeout(hour).build();
        let (election, (leads, mut terms)) = (baton.election("e"), unbounded_channel());
        let mut run = Box::pin(election.run("", async move |leader| {
            let _ = leads.send(leader.lost());
            pending().await
        }));
        let signal = tokio::select! {
            result = &mut run => panic!("the candidate ended with {result:?}"),
            signal = terms.recv() => signal.unwrap(),
        };
        let stop = async {
            assert_eq!(signal.await, LossReason::Closed);
            drop(run);
        };
        tokio::join!(baton.shutdown(), stop).0.unwrap();
        assert_eq!(server.count("e/").await, 0);
    }

    async fn a_leaders_own_error_ends_the_campaign(server: Server) {
        let (task, _runs) = spawn_candidate(&handle(&server.client), vec![AppError::OutOfStock.into()]);
        let error = task.await.unwrap().unwrap_err();
        assert!(!error.is_transient());
        assert!(matches!(AppError::from(error), AppError::OutOfStock));
        assert_eq!(server.count("e/").await, 0);
    }

    async fn a_restarted_leader_that_fails_at_once_backs_off(server: Server) {
        let (baton, began) = (handle(&server.client), Instant::now());
        for _ in 0..3 {
            let election = baton.election("e");
            election.run("", async |_| anyhow::bail!("the database is down")).await.unwrap_err();
        }
        assert!(began.elapsed() >= 3 * Duration::from_millis(200));
    }

    async fn a_worker_stops_without_its_handle(server: Server) {
        let (queue, (stop, stopped)) = (handle(&server.client).queue("q").unwrap(), oneshot::channel::<()>());
        let (handled, mut jobs) = unbounded_channel();
        let worker = queue.worker().until(async { _ = stopped.await });
        let worker = tokio::spawn(worker.work(async move |_| Ok(handled.send(())?)));
        queue.push("first").await.unwrap();
        jobs.recv().await.unwrap();
        drop(stop);
        worker.await.unwrap().unwrap();
        queue.push("second").await.unwrap();
        assert_eq!(queue.len().await.unwrap(), 1);
    }

    async fn a_leader_campaigns_again_after_a_wrapped_outage_error(server: Server) {
        let wrapped = Err::<(), _>(outage_error()).context("saving").unwrap_err();
        let (_task, mut runs) = spawn_candidate(&handle(&server.client), vec![outage_error().into(), wrapped]);
        let mut token = runs.recv().await.unwrap().token;
        for _ in 0..2 {
            let next = runs.recv().await.unwrap().token;
            assert!(next > std::mem::replace(&mut token, next));
        }
    }

    async fn a_leaders_error_after_a_forced_release_does_not_end_the_campaign(server: Server) {
        let mut terms = 0;
        let election = handle(&server.client).election("e");
        let led = election.run("", async |leader| {
            terms += 1;
            if terms == 1 {
                server.client.delete(Delete::key(&leader.fence().key)).await?;
                anyhow::bail!("the database has rejected the fencing token");
            }
            Ok(())
        });
        led.await.unwrap();
        assert_eq!(terms, 2);
    }

    async fn an_error_passes_through_a_block(server: Server) {
        let mutex = handle(&server.client).mutex("m");
        let order = async || -> Result<(), AppError> {
            mutex.with(async |held| {
                held.put("k", "v").await?;
                Err(AppError::OutOfStock)?;
                Ok(())
            }).await?;
            Ok(())
        };
        assert!(matches!(order().await, Err(AppError::OutOfStock)));
        let nested = mutex.with(async |_| Ok(mutex.lock().await?)).await;
        assert!(matches!(nested, Err(Error::Deadlock { .. })), "{nested:?}");
    }

    async fn errors_name_their_resource(server: Server) {
        let baton = handle(&server.client);
        let guard = baton.mutex("orders").lock().await.unwrap();
        let busy = baton.mutex("orders").lock().timeout(Duration::ZERO).await.unwrap_err();
        server.client.delete(Delete::key(&guard.fence().key)).await.unwrap();
        let lost = guard.release().await.unwrap_err();
        let excess = baton.semaphore("orders", 1).unwrap().acquire_many(2).await.unwrap_err();
        for error in [busy, lost, excess] {
            assert!(error.to_string().contains("\"orders\""), "{error}");
        }
    }
}

#[test]
fn with_a_grace_period_an_outage_error_keeps_the_term_and_signals_its_work() {
    crate::server_pool::run_test(crate::support::baton(), async |server: Server| {
        let baton = Baton::builder(&server.client)
            .grace(Duration::from_secs(60))
            .build();
        let (_task, mut runs) = spawn_candidate(&baton, vec![outage_error().into()]);
        let first = runs.recv().await.unwrap();
        let second = runs.recv().await.unwrap();
        assert_eq!((second.token, second.signal.now()), (first.token, None));
        assert!(first.signal.now().is_some());
    });
}
