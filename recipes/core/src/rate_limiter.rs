//! Rate limiters, by the generic cell rate algorithm (GCRA).
//!
//! `baton.recipes/rate/<name>` holds the theoretical arrival time (TAT) in decimal nanoseconds since the Unix epoch: the time
//! at which all permits issued so far are used up at the steady rate. Each permit advances the TAT by one interval, and is
//! valid once the TAT is at most one burst ahead.
//!
//! Only the latest reservation can be refunded: rewinding the TAT past a later one would issue that one's time slot twice. A
//! [`Waiter`] therefore reserves nothing until its first permit is almost valid, so it has nothing to refund if it gives up or
//! dies. A reservation of several permits stays the latest one until it is almost valid.
//!
//! A missing key is a full bucket, so the Raft leader deletes the key once it [is idle](is_idle).
//!
//! The state machine runs [`Rate`] and [`Bucket`] for the rate limit of a job queue, so a change to them needs a new feature level.

use std::time::Duration;

use baton_proto::etcdserverpb::{TxnRequest, request_op};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::{parse_decimal, txn};

/// Prefix of all rate limiters.
pub const PREFIX: &str = "baton.recipes/rate/";
/// How long a limiter must be full and unchanged before its key is deleted.
///
/// A [commit](Bucket::commit) that takes longer may find the key absent again, although others have
/// taken permits since the quote. Its permits must not be used.
pub const IDLE: Duration = Duration::from_secs(10);
/// How long before its first permit is valid a waiter reserves. It hides the commit latency, which would lower the rate.
const LOOKAHEAD: Duration = Duration::from_millis(50);
/// Longest wait for which a client reserves permits in advance.
const RESERVATION_MAX: Duration = Duration::from_secs(10);
/// A waiter that is overdue by this much reserves up to [`RESERVATION_MAX`] ahead. Otherwise it could lose forever to clients
/// that always do, as release `566235e` does, or whose clocks are ahead.
const STARVATION: Duration = Duration::from_secs(20);
/// Longest pause of a waiter, after which it notices a refund or a deleted key.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A TAT that exceeds the latest possible one by more than this came from a wrong clock, and is ignored.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
/// Longest time to accumulate one burst. It keeps the TAT within a signed 64-bit integer.
const BURST_TIME_MAX: Duration = Duration::from_secs(100 * 365 * 86400);

/// Returns the key of a rate limiter.
pub fn key(name: &str) -> Bytes {
    format!("{PREFIX}{name}").into()
}

/// Whether a limiter's key can be deleted at the Unix time `now`. `unchanged_for` protects a
/// limiter that is in use, however slow the clocks of its clients are.
pub fn is_idle(value: &[u8], now: Duration, unchanged_for: Duration) -> bool {
    let tat = parse_decimal(value).map_or(Duration::ZERO, Duration::from_nanos);
    unchanged_for.min(now.saturating_sub(tat)) >= IDLE
}

/// Whether a transaction writes a limiter's key, as a commit or a refund does.
pub fn is_written_by(txn: &TxnRequest) -> bool {
    txn.success.iter().any(|op| match &op.request {
        Some(request_op::Request::RequestPut(put)) => put.key.starts_with(PREFIX.as_bytes()),
        _ => false,
    })
}

/// An invalid rate or request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum RateError {
    #[error("the limit must be at least 1 permit per period, got 0")]
    ZeroLimit,
    #[error(
        "a period of {period:?} is too short for a limit of {limit}: allow at least 1ns per permit"
    )]
    PeriodTooShort { limit: u32, period: Duration },
    #[error(
        "a burst of {burst} at one permit per {interval:?} takes more than 100 years to accumulate: shorten the period, or lower the burst"
    )]
    BurstTooLong { burst: u32, interval: Duration },
    #[error(
        "cannot acquire {permits} permits at once: the burst is {burst}; request fewer, or raise the burst"
    )]
    TooManyPermits { permits: u32, burst: u32 },
}

/// A steady rate with bursts.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// Time between two permits.
    interval: Duration,
    /// Maximum number of permits that accumulate while idle.
    pub burst: u32,
}

impl Rate {
    /// Returns a rate of `limit` permits per `period`, with a burst of `limit`.
    ///
    /// # Errors
    /// `limit` is 0, or there is less than a nanosecond per permit.
    pub fn new(limit: u32, period: Duration) -> Result<Self, RateError> {
        let mut interval = period.checked_div(limit).ok_or(RateError::ZeroLimit)?;
        if interval.is_zero() {
            return Err(RateError::PeriodTooShort { limit, period });
        }
        // Rounding down would exceed the rate.
        if interval * limit < period {
            interval += Duration::from_nanos(1);
        }
        Ok(Self {
            interval,
            burst: limit,
        })
    }

    /// Returns a request for `permits` at this rate.
    ///
    /// # Errors
    /// `permits` exceeds the burst, or the burst is too long to represent.
    pub fn request(self, permits: u32) -> Result<Request, RateError> {
        let Self { interval, burst } = self;
        if permits > burst {
            return Err(RateError::TooManyPermits { permits, burst });
        }
        let burst_time = interval.saturating_mul(burst);
        if burst_time > BURST_TIME_MAX {
            return Err(RateError::BurstTooLong { burst, interval });
        }
        Ok(Request {
            interval,
            cost: interval * permits,
            burst_time,
        })
    }
}

/// A valid request for permits.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    interval: Duration,
    /// Amount by which the request advances the TAT.
    cost: Duration,
    burst_time: Duration,
}

/// A rate limiter's state at one time.
#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    /// Mod revision of the key, or 0 if the key does not exist.
    revision: i64,
    /// Never earlier than `now`.
    tat: Duration,
    now: Duration,
}

impl Bucket {
    /// Interprets the limiter's key at the Unix time `now`. `request` determines which stored values are plausible.
    pub fn new(stored: Option<&KeyValue>, now: Duration, request: Request) -> Self {
        let latest = now + request.burst_time + RESERVATION_MAX + CLOCK_SKEW_MAX;
        let tat = stored.and_then(|kv| parse_decimal(&kv.value));
        let tat = tat.map(Duration::from_nanos).filter(|tat| *tat <= latest);
        Self {
            revision: stored.map_or(0, |kv| kv.mod_revision),
            tat: tat.unwrap_or_default().max(now),
            now,
        }
    }

    /// Returns the reservation that `request` would get next.
    pub fn quote(&self, request: Request) -> Reservation {
        let wait_for =
            |cost: Duration| (self.tat + cost).saturating_sub(self.now + request.burst_time);
        Reservation {
            wait: wait_for(request.cost),
            first_wait: wait_for(request.interval),
            now: self.now,
            before: self.tat,
            after: self.tat + request.cost,
        }
    }

    /// Accepts the latest [quote](Self::quote), so that the next one follows it.
    pub fn take(&mut self, reservation: &Reservation) {
        self.tat = reservation.after;
    }

    /// Returns the number of permits that are valid at once.
    pub fn available(&self, request: Request) -> u128 {
        let unused = (self.now + request.burst_time).saturating_sub(self.tat);
        unused.as_nanos() / request.interval.as_nanos()
    }

    /// Returns the stored form, with the reservations taken.
    pub fn encode(&self) -> Bytes {
        encode(self.tat)
    }

    /// Returns the transaction that stores the reservations taken. If the key has changed, the transaction reads it instead.
    pub fn commit(&self, key: &Bytes) -> TxnRequest {
        let swap = txn::compare_and_swap(key, self.revision, self.encode());
        txn::or_get(swap, key)
    }
}

/// The time slot of one request.
#[derive(Clone, Copy, Debug)]
pub struct Reservation {
    /// Time from the quote until all permits are valid.
    pub wait: Duration,
    /// Time from the quote until the first permit is valid.
    first_wait: Duration,
    /// Unix time of the quote.
    now: Duration,
    /// The TAT without this reservation.
    before: Duration,
    /// The TAT with this reservation.
    after: Duration,
}

impl Reservation {
    /// Whether no later reservation exists in `stored`, the limiter's key.
    pub fn is_latest(&self, stored: &KeyValue) -> bool {
        stored.value == encode(self.after)
    }

    /// Returns the transaction that refunds the unused permits of a committed reservation, unless a later one exists.
    ///
    /// The transaction must not be retried, because another client may have reserved the same time slot by then.
    pub fn refund(&self, key: &Bytes) -> TxnRequest {
        let is_latest = txn::if_value(key, encode(self.after));
        txn::when(vec![is_latest], vec![txn::put(key, encode(self.before), 0)])
    }
}

/// Decides when a waiting client reserves its permits.
#[derive(Debug, Default)]
pub struct Waiter {
    /// Unix time at which the waiter's first quote was valid.
    due: Option<Duration>,
}

impl Waiter {
    /// Returns how long to pause before the next quote, or `None` to reserve `quote` now.
    pub fn pause(&mut self, quote: &Reservation, random: u64) -> Option<Duration> {
        let due = *self.due.get_or_insert(quote.now + quote.wait);
        let overdue = quote.now.saturating_sub(due);
        let mut early = quote.wait.saturating_sub(RESERVATION_MAX);
        if overdue < STARVATION {
            early = early.max(quote.first_wait.saturating_sub(LOOKAHEAD));
        }
        if early.is_zero() {
            return None;
        }
        // Jitter spreads the waiters, so that most see the winner's write instead of conflicting with it. The longer they wait,
        // the more of them there are, so they also poll less often.
        let jitter = |max: Duration| max * (random % 1000) as u32 / 1000;
        let backoff = jitter((overdue / 8).min(PAUSE_MAX));
        Some((early + jitter(LOOKAHEAD / 2)).max(backoff).min(PAUSE_MAX))
    }
}

fn encode(tat: Duration) -> Bytes {
    tat.as_nanos().to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_767_225_600);
    const SECOND: Duration = Duration::from_secs(1);

    fn request(per_second: u32, burst: u32, permits: u32) -> Request {
        let rate = Rate::new(per_second, SECOND).unwrap();
        Rate { burst, ..rate }.request(permits).unwrap()
    }

    fn quote(tat: Duration, now: Duration, request: Request) -> Reservation {
        let stored = KeyValue {
            value: encode(tat),
            ..KeyValue::default()
        };
        Bucket::new(Some(&stored), now, request).quote(request)
    }

    /// Returns the waits, in milliseconds, of 13 simultaneous requests.
    fn waits(request: Request) -> [u128; 13] {
        let mut bucket = Bucket::new(None, NOW, request);
        std::array::from_fn(|_| {
            let quote = bucket.quote(request);
            bucket.take(&quote);
            quote.wait.as_millis()
        })
    }

    #[test]
    fn a_burst_is_permitted_at_once_and_the_rest_at_the_rate() {
        assert_eq!(waits(request(10, 10, 1))[..10], [0; 10]);
        assert_eq!(waits(request(10, 10, 1))[10..], [100, 200, 300]);
        assert_eq!(waits(request(10, 1, 1))[..3], [0, 100, 200]);
    }

    #[test]
    fn a_time_from_a_clock_that_was_a_day_ahead_is_ignored() {
        let quote = quote(NOW + SECOND * 86400, NOW, request(1, 1, 1));
        assert_eq!((quote.wait, quote.after), (Duration::ZERO, NOW + SECOND));
    }

    #[test]
    fn a_rate_that_cannot_be_represented_is_rejected() {
        let check = |limit, period| Rate::new(limit, period)?.request(1);
        assert!(matches!(check(0, SECOND), Err(RateError::ZeroLimit)));
        let too_short = check(u32::MAX, SECOND);
        assert!(matches!(too_short, Err(RateError::PeriodTooShort { .. })));
        for limit in [1, 7, u32::MAX] {
            let too_long = check(limit, Duration::MAX);
            assert!(matches!(too_long, Err(RateError::BurstTooLong { .. })));
        }
    }

    #[test]
    fn a_waiter_reserves_only_when_its_first_permit_is_almost_valid() {
        let pause = |now, permits| {
            let quote = quote(NOW + SECOND * 5, now, request(1, 5, permits));
            Waiter::default().pause(&quote, 0)
        };
        for permits in [1, 5] {
            assert_eq!(pause(NOW, permits), Some(SECOND - LOOKAHEAD));
            assert_eq!(pause(NOW + SECOND - LOOKAHEAD, permits), None);
        }
    }

    #[test]
    fn a_waiter_is_not_starved_by_clients_that_reserve_far_ahead() {
        let mut waiter = Waiter::default();
        let reserved_after = (0..60).map(|seconds| SECOND * seconds).find(|elapsed| {
            let now = NOW + *elapsed;
            let quote = quote(now + SECOND * 3, now, request(1, 1, 1));
            waiter.pause(&quote, 0).is_none()
        });
        assert_eq!(reserved_after, Some(SECOND * 3 + STARVATION));
    }
}
