//! A cluster-wide rate limiter. [`baton_recipes_core::rate_limiter`] has the algorithm.

use std::sync::Arc;
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get, Outcome, Txn};
use baton_recipes_core::rate_limiter::{self, RESERVATION_MAX, Rate};
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;

use crate::Error;
use crate::contention::Contention;
use crate::retry::{Backoff, is_transient};
use crate::wall_clock::now;

/// A rate limiter that all processes share. Cheap to clone.
///
/// It needs no session, and uses the clients' wall clocks. Clock skew can make a process's first permits early by the amount of
/// the skew, but does not change the rate.
#[derive(Clone, Debug)]
pub struct RateLimiter {
    client: Client,
    key: Bytes,
    rate: Rate,
    /// Serializes this process's requests, which would otherwise conflict with each other.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl RateLimiter {
    /// Returns a limiter that allows `permits` permits in each period `per`. The [burst](Self::burst) size defaults to `permits`.
    /// All clients must use the same rate.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, `permits` is 0, or `per / permits` is zero.
    pub fn new(
        client: &Client,
        name: impl AsRef<str>,
        permits: u32,
        per: Duration,
    ) -> Result<Self, Error> {
        let name = name.as_ref();
        let reason = match per.checked_div(permits) {
            _ if name.is_empty() => "name must not be empty",
            None | Some(Duration::ZERO) => {
                "permits and period must be greater than zero, with at most one permit per nanosecond"
            }
            Some(interval) => {
                return Ok(Self {
                    client: client.clone(),
                    key: rate_limiter::key(name),
                    rate: Rate {
                        interval,
                        burst: permits,
                    },
                    turn: Arc::default(),
                });
            }
        };
        Err(Error::Invalid(format!("rate limiter {reason}")))
    }

    /// Sets the burst size: the number of permits that can be acquired at once after an idle period. The minimum is 1.
    #[must_use]
    pub fn burst(mut self, permits: u32) -> Self {
        self.rate.burst = permits.max(1);
        self
    }

    /// Waits for a permit.
    ///
    /// Dropping the future early may waste a permit.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the request. While the server is unreachable, the call keeps waiting.
    pub async fn acquire(&self) -> Result<(), Error> {
        self.acquire_many(1).await
    }

    /// Waits for several permits at once.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `permits` exceeds the burst size, and the same as [`acquire`](Self::acquire).
    pub async fn acquire_many(&self, permits: u32) -> Result<(), Error> {
        loop {
            let (wait, is_reserved) = self.reserve(permits, RESERVATION_MAX).await?;
            if is_reserved {
                tokio::time::sleep(wait).await;
                return Ok(());
            }
            tokio::time::sleep(wait.saturating_sub(RESERVATION_MAX / 2)).await;
        }
    }

    /// Acquires a permit if one is available now, and returns whether it did.
    ///
    /// # Errors
    /// The same as [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<bool, Error> {
        let (_, is_reserved) = self.reserve(1, Duration::ZERO).await?;
        Ok(is_reserved)
    }

    /// Reserves `permits` unless the wait for them would exceed `patience`. Returns the wait and whether they were reserved.
    async fn reserve(&self, permits: u32, patience: Duration) -> Result<(Duration, bool), Error> {
        if permits > self.rate.burst {
            return Err(Error::Invalid(format!(
                "cannot acquire {permits} permits at once: the burst is {}; request fewer, or raise the burst",
                self.rate.burst
            )));
        }
        let _turn = self.turn.lock().await;
        let (mut backoff, mut contention) = (Backoff::new(), Contention::new());
        // `None` until the key has been read.
        let mut found: Option<Vec<KeyValue>> = None;
        loop {
            let response = match &found {
                None => self
                    .client
                    .get(Get::key(&self.key))
                    .await
                    .map(|get| get.kvs),
                Some(kvs) => {
                    let (wait, request) = self.rate.reserve(&self.key, kvs.first(), now(), permits);
                    if wait > patience {
                        return Ok((wait, false));
                    }
                    match self.client.txn(Txn { request }).await {
                        Ok(response) if response.succeeded => return Ok((wait, true)),
                        response => response.map(|response| pairs(&response, 0).to_vec()),
                    }
                }
            };
            match response {
                Ok(kvs) => {
                    let is_outdated = found.is_some() && contention.back_off().await;
                    found = (!is_outdated).then_some(kvs);
                }
                // A reservation whose response was lost is forfeited, which errs on the side of a lower rate.
                Err(error) if is_transient(&error) || error.outcome() == Outcome::Unknown => {
                    let key = &*String::from_utf8_lossy(&self.key);
                    tracing::debug!(key, "retrying permit request: {error}");
                    found = None;
                    backoff.pause().await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}
