//! Rate limiter shared by several clients.

use std::time::Duration;

use baton_client::Client;
use baton_recipes::RateLimiter;
use tokio::time::Instant;

use crate::support::{Server, on_both};

fn limiter(client: &Client) -> RateLimiter {
    let limiter = RateLimiter::new(client, "sms", 50, Duration::from_secs(1)).unwrap();
    limiter.burst(1)
}

on_both! {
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
        let limiter = RateLimiter::new(&server.client, "sms", 2, Duration::from_secs(3600)).unwrap();
        assert!(limiter.try_acquire().await.unwrap());
        assert!(limiter.try_acquire().await.unwrap());
        assert!(!limiter.try_acquire().await.unwrap());
        assert!(limiter.acquire_many(3).await.unwrap_err().to_string().contains("permits at once: the burst is"));
    }
}
