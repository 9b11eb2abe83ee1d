//! Counters, sequences, latches and `RunOnce`, including retries after lost responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::Outcome;
use baton_recipes::{Baton, Error};
use baton_test_cluster::grpc_proxy::Action;

use crate::server_pool::run_test;
use crate::support::{Server, baton, handle, on_both, open, puts};

/// Whether a call adds to a counter, with Baton's RPC or with a compare-and-swap.
fn adds(path: &str, message: &[u8]) -> bool {
    path.ends_with("/Count") || puts(path, message, "baton.recipes/counter/")
}

#[test]
fn a_contended_addition_takes_one_request() {
    run_test(baton(), async |server| {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let counters = [(); 12].map(|()| baton.counter("c").unwrap());
        let requests = proxy.count(adds);
        let additions = counters.iter().map(|counter| counter.add(1));
        futures_util::future::try_join_all(additions).await.unwrap();
        assert_eq!(requests.load(Ordering::SeqCst), counters.len());
    });
}

on_both! {
    async fn an_addition_in_flight_when_the_session_ends_has_an_unknown_outcome(server: Server) {
        const ALL: &str = "baton.recipes/counter/";
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let counter = baton.counter("c").unwrap();
        proxy.always(Action::Delay(Duration::from_secs(600)), adds);
        let adding = tokio::spawn(async move { counter.add(1).await });
        server.wait_for_count(ALL, 1).await;
        baton.shutdown().await.unwrap();
        let error = adding.await.unwrap().unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    }

    async fn a_latch_reports_how_many_participants_are_missing(server: Server) {
        let latch = handle(&server.client).countdown_latch("l", 2).unwrap();
        assert_eq!(latch.missing().await.unwrap(), 2);
        latch.arrive("a").await.unwrap();
        assert_eq!(latch.missing().await.unwrap(), 1);
        let error = handle(&server.client).countdown_latch("l", 3).unwrap().missing().await.unwrap_err();
        assert!(error.to_string().contains("has count 2, not 3"), "{error}");
    }

    async fn additions_are_deduplicated_when_responses_are_lost(server: Server) {
        let (proxy, client) = server.proxy().await;
        let puts_seen = AtomicUsize::new(0);
        proxy.rule(move |path, message| {
            if !adds(path, message) {
                return Action::Pass;
            }
            match puts_seen.fetch_add(1, Ordering::Relaxed) % 5 {
                1 => Action::DropResponse,
                3 => Action::Withhold,
                _ => Action::Pass,
            }
        });
        let tasks = [client.clone(), client].map(|client| {
            tokio::spawn(async move {
                let baton = open(Baton::builder(&client).ttl(Duration::from_secs(60))).await;
                let counter = baton.counter("c").unwrap();
                for _ in 0..10 {
                    counter.add(3).await.unwrap();
                }
            })
        });
        for task in tasks {
            task.await.unwrap();
        }
        proxy.deliver().await;
        let counter = server.handle().await.counter("c").unwrap();
        assert_eq!(counter.get().await.unwrap(), 60);
        assert!(matches!(counter.add(i64::MAX).await, Err(Error::Invalid(_))));
    }

    async fn sequence_ids_are_unique(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let (x, y) = (a.sequence("s", 3).unwrap(), b.sequence("s", 3).unwrap());
        let mut ids = BTreeSet::new();
        for _ in 0..4 {
            let (first, second) = tokio::join!(x.next(), y.next());
            assert!(ids.insert(first.unwrap()) && ids.insert(second.unwrap()));
        }
    }

    async fn run_once_succeeds_once_and_shares_its_result(server: Server) {
        let runs = Arc::new(AtomicUsize::new(0));
        let handles = [server.handle().await, server.handle().await, server.handle().await];
        let tasks = handles.map(|baton| {
            let runs = runs.clone();
            tokio::spawn(async move {
                let work = baton.run_once("w").unwrap();
                let result = work.run(async |_| {
                    let run = runs.fetch_add(1, Ordering::SeqCst);
                    // The first run fails, so the next session runs the work again.
                    match run {
                        0 => anyhow::bail!("not this time"),
                        run => Ok(run.to_string()),
                    }
                });
                result.await.ok()
            })
        });
        let mut results = Vec::new();
        for task in tasks {
            results.extend(task.await.unwrap());
        }
        assert_eq!(results, ["1", "1"]);
        let work = server.handle().await.run_once("w").unwrap();
        assert_eq!(work.result().await.unwrap().unwrap(), "1");
        work.forget().await.unwrap();
        assert!(work.result().await.unwrap().is_none());
        server.wait_for_count("baton.recipes/once/w/", 0).await;
    }

    async fn run_once_stores_no_result_if_its_lock_is_lost(server: Server) {
        let baton = server.handle().await;
        let work = baton.run_once("w").unwrap();
        let result = work.run(async |grant| {
            server.client.delete(grant.fence().key.as_str()).await.unwrap();
            std::future::pending::<anyhow::Result<String>>().await
        });
        let error = result.await.unwrap_err();
        assert!(matches!(error, Error::Lost { .. }), "{error}");
        assert!(work.result().await.unwrap().is_none());
    }
}
