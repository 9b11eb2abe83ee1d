//! Rate limiter shared by several clients.

use std::time::Duration;

use baton_client::{Client, Get};
use baton_recipes::{Error, RateLimiter};
use tokio::time::Instant;

use crate::support::{Server, handle, on_both};

fn limiter(client: &Client) -> RateLimiter {
    let limiter = handle(client)
        .rate_limiter("sms", 50, Duration::from_secs(1))
        .unwrap();
    limiter.burst(1)
}

/// Returns the limiter's stored time and the number of writes to it.
async fn stored(client: &Client) -> (Vec<u8>, i64) {
    let found = client.get(Get::key("baton.recipes/rate/sms")).await;
    let pair = found.unwrap().kvs.remove(0);
    (pair.value.into(), pair.version)
}

on_both! {
    async fn a_caller_that_gives_up_reserves_nothing(server: Server) {
        let limiter = handle(&server.client).rate_limiter("sms", 1, Duration::from_secs(3600)).unwrap();
        limiter.acquire().await.unwrap();
        let before = stored(&server.client).await;
        for timeout in [Duration::ZERO, Duration::from_secs(3000)] {
            let refused = limiter.acquire_timeout(1, timeout).await;
            assert!(matches!(refused, Err(Error::TimedOut { .. })), "{refused:?}");
        }
        tokio::select! {
            biased;
            acquired = limiter.acquire() => panic!("{acquired:?}"),
            acquired = limiter.try_acquire() => assert!(!acquired.unwrap()),
        }
        limiter.flush().await;
        assert_eq!(stored(&server.client).await, before);
    }

    async fn dropping_the_future_refunds_its_reservation(server: Server) {
        // One of eleven permits is left, and the next is valid in nine seconds.
        let limiter = handle(&server.client).rate_limiter("sms", 11, Duration::from_secs(99)).unwrap();
        limiter.acquire_many(10).await.unwrap();
        let (before, _) = stored(&server.client).await;
        tokio::select! {
            acquired = limiter.acquire_many(2) => panic!("{acquired:?}"),
            () = async { while stored(&server.client).await.0 == before {} } => {}
        }
        limiter.flush().await;
        assert_eq!(stored(&server.client).await, (before, 3));
    }

    async fn the_rate_applies_to_all_clients_together(server: Server) {
        const PERMITS: u32 = 4;
        let begun = Instant::now();
        let takers = (0..3).map(|_| {
            let client = Client::new(server.cluster.urls()).unwrap();
            async move {
                for _ in 0..PERMITS {
                    limiter(&client).acquire().await.unwrap();
                }
            }
        });
        futures_util::future::join_all(takers).await;
        let least = Duration::from_millis(20) * (3 * PERMITS - 1);
        assert!(begun.elapsed() >= least, "{:?}", begun.elapsed());
    }

    async fn try_acquire_fails_once_the_burst_is_used(server: Server) {
        let limiter = handle(&server.client).rate_limiter("sms", 2, Duration::from_secs(3600)).unwrap();
        assert!(limiter.try_acquire().await.unwrap());
        assert!(limiter.try_acquire().await.unwrap());
        assert!(!limiter.try_acquire().await.unwrap());
        assert!(limiter.acquire_many(3).await.unwrap_err().to_string().contains("permits at once: the burst is"));
    }
}
