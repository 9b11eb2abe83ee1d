//! A cluster-wide rate limiter. [`baton_recipes_core::rate_limiter`] has the algorithm.

use std::sync::Arc;
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::simulation::chance;
use baton_client::{Client, Get, Outcome, Txn};
use baton_recipes_core::rate_limiter::{
    self, Bucket, Rate, RateError, Request, Reservation, Waiter,
};
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::contention::Contention;
use crate::deadline::{ALLOWANCE, within};
use crate::resource::{Recipe, Resource, client_for};
use crate::retry::{Backoff, is_transient};
use crate::task::run_detached;
use crate::wall_clock::now;
use crate::{Baton, Error};

/// Time that the server gets to respond, however short the caller's timeout is.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// A rate limiter that all processes share. Cheap to clone.
///
/// It needs no session, and uses the clients' wall clocks. Clock skew can make a process's first permits early by the amount of
/// the skew, but does not change the rate.
#[derive(Clone, Debug)]
pub struct RateLimiter {
    client: Client,
    name: String,
    key: Bytes,
    rate: Rate,
    shared: Arc<Shared>,
}

/// The state that a limiter shares with its clones.
#[derive(Debug, Default)]
struct Shared {
    /// FIFO queue of the waiters, of which only the first polls the server.
    waiters: Mutex<()>,
    /// Serializes the compare-and-swaps, which would otherwise conflict with each other.
    turn: Mutex<()>,
    /// Has one receiver for each reservation that is neither used nor refunded.
    unsettled: watch::Sender<()>,
}

/// The result of one attempt to reserve permits.
enum Attempt {
    Reserved(Permits),
    /// It is too early to reserve; try again after this pause.
    Pause(Duration),
    /// The permits cannot be valid by the deadline.
    TooLate,
}

fn invalid(error: RateError) -> Error {
    Error::Invalid(error.to_string())
}

impl Baton {
    /// Returns a limiter that allows `permits` permits in each period `per`. The
    /// [burst](RateLimiter::burst) size defaults to `permits`. All clients must use the same rate.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, `permits` is 0, or `per / permits` is zero.
    pub fn rate_limiter(
        &self,
        name: impl AsRef<str>,
        permits: u32,
        per: Duration,
    ) -> Result<RateLimiter, Error> {
        let name = name.as_ref();
        if name.is_empty() {
            return Err(Error::Invalid("rate limiter name must not be empty".into()));
        }
        Ok(RateLimiter {
            client: client_for(self.client(), Resource::new(Recipe::Rate, name)),
            name: name.to_owned(),
            key: rate_limiter::key(name),
            rate: Rate::new(permits, per).map_err(invalid)?,
            shared: Arc::default(),
        })
    }
}

impl RateLimiter {
    /// Sets the burst size: the number of permits that can be acquired at once after an idle period. The minimum is 1.
    #[must_use]
    pub fn burst(mut self, permits: u32) -> Self {
        self.rate.burst = permits.max(1);
        self
    }

    /// Waits for a permit.
    ///
    /// Dropping the future consumes no permit: a waiter reserves its permit only 50 ms before the permit is valid, and an unused
    /// reservation is refunded in the background unless another client has already reserved the next permit.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the request. While the server is unreachable, the call keeps waiting.
    pub async fn acquire(&self) -> Result<(), Error> {
        self.acquire_many(1).await
    }

    /// Waits for several permits at once.
    ///
    /// The permits are reserved when the first of them is almost valid. Dropping the future after that refunds them in the
    /// background; see [`flush`](Self::flush).
    ///
    /// # Errors
    /// [`Error::Invalid`] if `permits` exceeds the burst size, and the same as [`acquire`](Self::acquire).
    pub async fn acquire_many(&self, permits: u32) -> Result<(), Error> {
        self.acquire_by(permits, None).await.map(drop)
    }

    /// Waits at most `timeout` for `permits` permits, and fails early if they cannot be valid in time. A timeout of zero acquires
    /// only permits that are available now. The server always gets two seconds to respond.
    ///
    /// Dropping the future has the same effect as for [`acquire`](Self::acquire).
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the limiter has no permits in time, in which case none was consumed;
    /// [`Error::Client`] if the cluster is still unavailable 1 s after the timeout; and the same as
    /// [`acquire_many`](Self::acquire_many).
    pub async fn acquire_timeout(&self, permits: u32, timeout: Duration) -> Result<(), Error> {
        let acquire = self.acquire_by(permits, Instant::now().checked_add(timeout));
        let limit = timeout.saturating_add(ALLOWANCE).max(RESPONSE_TIMEOUT_MIN);
        let is_acquired = within(limit, &self.client, acquire).await?;
        let timed_out = || Error::timed_out().naming(&self.name);
        is_acquired.then_some(()).ok_or_else(timed_out)
    }

    /// Acquires a permit if one is available now, and returns whether it did.
    ///
    /// # Errors
    /// The same as [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<bool, Error> {
        self.acquire_by(1, Some(Instant::now())).await
    }

    /// Waits until every reservation of this limiter and its clones is used or refunded. Call it before the process exits, so
    /// that the refunds of cancelled calls reach the server.
    pub async fn flush(&self) {
        self.shared.unsettled.closed().await;
    }

    /// Waits for `permits`. Returns false if they cannot be valid by `deadline`.
    async fn acquire_by(&self, permits: u32, deadline: Option<Instant>) -> Result<bool, Error> {
        let request = self.rate.request(permits).map_err(invalid)?;
        let first = self.shared.waiters.lock();
        let first = match deadline {
            None => Some(first.await),
            // A waiter whose deadline passes in the queue still makes one attempt.
            Some(deadline) => tokio::time::timeout_at(deadline, first).await.ok(),
        };
        let mut waiter = Waiter::default();
        loop {
            match self.reserve(request, deadline, &mut waiter).await? {
                Attempt::Reserved(permits) => {
                    drop(first);
                    permits.consume().await;
                    return Ok(true);
                }
                Attempt::Pause(pause) => sleep(pause).await,
                Attempt::TooLate => return Ok(false),
            }
        }
    }

    /// Reserves the permits if it is time to. Retries after conflicts and transient errors.
    async fn reserve(
        &self,
        request: Request,
        deadline: Option<Instant>,
        waiter: &mut Waiter,
    ) -> Result<Attempt, Error> {
        let _turn = self.shared.turn.lock().await;
        let (mut backoff, mut contention) = (Backoff::new(), Contention::new());
        // `None` until the key has been read.
        let mut found: Option<Vec<KeyValue>> = None;
        loop {
            let response = match &found {
                None => match self.client.get(Get::key(&self.key)).await {
                    Ok(get) => Ok(get.kvs),
                    Err(error) => Err(error.into()),
                },
                Some(kvs) => {
                    let bucket = Bucket::new(kvs.first(), now(), request);
                    let quote = bucket.quote(request);
                    let left = deadline.map_or(Duration::MAX, |at| at - Instant::now());
                    if quote.wait > left {
                        return Ok(Attempt::TooLate);
                    }
                    if let Some(pause) = waiter.pause(&quote, chance()) {
                        return Ok(Attempt::Pause(pause.min(quote.wait.max(left / 2))));
                    }
                    let quoted_at = Instant::now();
                    match self.commit(bucket, quote).await {
                        // The leader may have deleted the key since, after others took permits.
                        Ok(Ok(_)) if quoted_at.elapsed() >= rate_limiter::IDLE => {
                            found = None;
                            continue;
                        }
                        Ok(Ok(permits)) => return Ok(Attempt::Reserved(permits)),
                        Ok(Err(current)) => Ok(current),
                        Err(error) => Err(error),
                    }
                }
            };
            match response {
                Ok(kvs) => {
                    let is_outdated = found.is_some() && contention.back_off().await;
                    found = (!is_outdated).then_some(kvs);
                }
                // A reservation whose response was lost is forfeited, which errs on the side of a lower rate.
                Err(Error::Client(error))
                    if is_transient(&error) || error.outcome() == Outcome::Unknown =>
                {
                    let key = &*String::from_utf8_lossy(&self.key);
                    tracing::debug!(key, "retrying permit request: {error}");
                    found = None;
                    backoff.pause().await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Stores a reservation, or returns the key's current state after a conflict. Cancellation refunds the reservation.
    async fn commit(
        &self,
        mut bucket: Bucket,
        reservation: Reservation,
    ) -> Result<Result<Permits, Vec<KeyValue>>, Error> {
        let valid_at = Instant::now() + reservation.wait;
        bucket.take(&reservation);
        let (client, key) = (self.client.clone(), self.key.clone());
        let unsettled = self.shared.unsettled.subscribe();
        run_detached(async move {
            let request = bucket.commit(&key);
            let response = client.txn(Txn { request }).await?;
            if !response.succeeded {
                return Ok(Err(pairs(&response, 0).to_vec()));
            }
            let refund = Some(Refund {
                client,
                key,
                reservation,
                _unsettled: unsettled,
            });
            Ok(Ok(Permits { valid_at, refund }))
        })
        .await
    }
}

/// Reserved permits. Dropping them refunds them in the background.
struct Permits {
    valid_at: Instant,
    /// `None` once the permits are consumed.
    refund: Option<Refund>,
}

struct Refund {
    client: Client,
    key: Bytes,
    reservation: Reservation,
    _unsettled: watch::Receiver<()>,
}

impl Permits {
    /// Waits until the permits are valid, and consumes them.
    async fn consume(mut self) {
        // Even an elapsed timer waits for the next tick.
        if self.valid_at > Instant::now() {
            sleep_until(self.valid_at).await;
        }
        self.refund = None;
    }
}

impl Drop for Permits {
    fn drop(&mut self) {
        if let (Some(refund), Ok(runtime)) = (self.refund.take(), Handle::try_current()) {
            runtime.spawn(refund.send());
        }
    }
}

impl Refund {
    async fn send(self) {
        let request = self.reservation.refund(&self.key);
        if let Err(error) = self.client.txn(Txn { request }).await {
            tracing::debug!("cannot refund unused permits: {error}");
        }
    }
}
