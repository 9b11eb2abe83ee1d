//! Barrier: revisions, cancellation, and broken or compacted watches. Also short-lived states of the other recipes that wait.

use std::time::Duration;

use baton_client::{Client, Put};

use crate::support::{Server, count_watch_streams, handle, on_both};

on_both! {
    async fn opening_releases_all_waiters_with_the_revision(server: Server) {
        let barrier = handle(&server.client).barrier("gate").unwrap();
        let closed = barrier.close().await.unwrap();
        assert_eq!(barrier.close().await.unwrap(), closed, "closing again changes nothing");
        let waiters: Vec<_> = (0..10)
            .map(|_| {
                let barrier = barrier.clone();
                tokio::spawn(async move { barrier.wait().await })
            })
            .collect();
        let opened = barrier.open().await.unwrap();
        for waiter in waiters {
            assert!(waiter.await.unwrap().unwrap() >= opened);
        }
        assert!(!barrier.is_closed().await.unwrap());
    }

    async fn killing_the_watch_stream_does_not_open_a_barrier(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let direct = handle(&server.client).barrier("gate").unwrap();
        direct.close().await.unwrap();
        let barrier = handle(&client).barrier("gate").unwrap();
        let waiter = tokio::spawn(async move { barrier.wait().await });
        for streams in 1..=3 {
            watched.wait_for(|streams_so_far| *streams_so_far >= streams).await.unwrap();
            proxy.cut();
            proxy.heal();
        }
        watched.wait_for(|streams_so_far| *streams_so_far >= 4).await.unwrap();
        assert!(!waiter.is_finished());
        let opened = direct.open().await.unwrap();
        assert!(waiter.await.unwrap().unwrap() >= opened);
    }

    async fn a_compacted_watch_does_not_open_a_barrier(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let direct = handle(&server.client).barrier("gate").unwrap();
        direct.close().await.unwrap();
        let barrier = handle(&client).barrier("gate").unwrap();
        let waiter = tokio::spawn(async move { barrier.wait().await });
        watched.wait_for(|streams| *streams >= 1).await.unwrap();
        // Compact the watch's resume revision while it is disconnected.
        proxy.cut();
        for value in ["1", "2", "3"] {
            server.client.put(Put::new("other", value)).await.unwrap();
        }
        server.compact(server.revision().await).await;
        proxy.heal();
        // The watch that is created after the new read may reuse this stream.
        watched.wait_for(|streams| *streams >= 2).await.unwrap();
        assert!(direct.is_closed().await.unwrap());
        assert!(!waiter.is_finished());
        let opened = direct.open().await.unwrap();
        assert!(waiter.await.unwrap().unwrap() >= opened);
    }

    async fn a_disconnected_waiter_passes_a_barrier_that_opened_in_compacted_history(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let direct = handle(&server.client).barrier("gate").unwrap();
        direct.close().await.unwrap();
        let barrier = handle(&client).barrier("gate").unwrap();
        let waiter = tokio::spawn(async move { barrier.wait().await });
        watched.wait_for(|streams| *streams >= 1).await.unwrap();
        proxy.cut();
        let opened = direct.open().await.unwrap();
        server.compact(direct.close().await.unwrap()).await;
        proxy.heal();
        assert_eq!(waiter.await.unwrap().unwrap(), opened);
    }

    async fn a_disconnected_waiter_passes_a_latch_that_opened_and_was_reset(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let latch = handle(&client).countdown_latch("l", 2).unwrap();
        let waiter = tokio::spawn(async move { latch.wait().await });
        watched.wait_for(|streams| *streams >= 1).await.unwrap();
        proxy.cut();
        let direct = handle(&server.client).countdown_latch("l", 2).unwrap();
        for round in [&["a"][..], &["a", "b"]] {
            for who in round {
                direct.arrive(who).await.unwrap();
            }
            direct.reset().await.unwrap();
        }
        proxy.heal();
        waiter.await.unwrap().unwrap();
    }

    async fn a_disconnected_waiter_gets_a_result_that_was_forgotten(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let direct = server.long_handle().await.run_once("w").unwrap();
        let mut waiter = None;
        let first = direct.run(async |_| {
            let once = baton.run_once("w").unwrap();
            waiter = Some(tokio::spawn(async move { once.run(async |_| Ok("second")).await }));
            server.wait_for_count("baton.recipes/once/w/line/", 2).await;
            proxy.cut();
            Ok("first")
        });
        first.await.unwrap();
        direct.forget().await.unwrap();
        proxy.heal();
        assert_eq!(waiter.unwrap().await.unwrap().unwrap(), "first");
    }

    async fn a_waiter_that_is_dropped_leaves_nothing_behind(server: Server) {
        let barrier = handle(&server.client).barrier("gate").unwrap();
        barrier.close().await.unwrap();
        let waiter = tokio::spawn({
            let barrier = barrier.clone();
            async move { barrier.wait().await }
        });
        waiter.abort();
        let _ = waiter.await;
        assert_eq!(server.count("").await, 1, "the barrier itself");
    }
}

#[tokio::test]
async fn an_empty_barrier_name_is_rejected() {
    let client = Client::new(["127.0.0.1:1"]).unwrap();
    let error = handle(&client).barrier("").unwrap_err();
    assert_eq!(error.to_string(), "barrier name must not be empty");
}
