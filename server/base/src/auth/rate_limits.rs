//! This member's token buckets for the users that have a rate limit.
//!
//! The limits are copied from the state, so that admission never waits for the state's lock.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::log::QuotaLimits;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The token buckets, by user name.
#[derive(Debug, Default)]
pub struct RateLimits {
    /// Spares requests the lock in a cluster without rate limits.
    has_buckets: AtomicBool,
    buckets: Mutex<BTreeMap<String, Bucket>>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    limits: QuotaLimits,
    /// When the bucket will be full again. Each request moves this back by the time that one token takes to refill.
    full_at: Instant,
    rejections: u64,
}

/// A user's bucket is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimited {
    user: String,
    limits: QuotaLimits,
    retry_after: Duration,
}

impl fmt::Display for RateLimited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, QuotaLimits { rate, burst, .. }) = (&self.user, self.limits);
        let millis = self.retry_after.as_micros().div_ceil(1000);
        write!(
            f,
            "user {user:?} may send {rate} requests per second to each member, in bursts of {burst}; retry in {millis} ms"
        )
    }
}

impl RateLimits {
    /// Replaces the limits. A new or changed limit starts with a full bucket.
    pub(super) fn set(&self, by_user: &BTreeMap<String, QuotaLimits>) {
        let mut buckets = self.buckets.lock();
        buckets.retain(|user, _| by_user.contains_key(user));
        for (user, &limits) in by_user {
            let old = buckets.get(user).copied();
            if old.is_none_or(|old| old.limits != limits) {
                let bucket = Bucket {
                    limits,
                    full_at: Instant::now(),
                    rejections: old.map_or(0, |old| old.rejections),
                };
                buckets.insert(user.clone(), bucket);
            }
        }
        self.has_buckets
            .store(!buckets.is_empty(), Ordering::Relaxed);
    }

    /// Whether no user has a rate limit.
    pub fn is_empty(&self) -> bool {
        !self.has_buckets.load(Ordering::Relaxed)
    }

    /// Takes a token for one request of `user`.
    ///
    /// # Errors
    /// The user has a rate limit and no token left.
    pub fn take(&self, user: &str) -> Result<(), RateLimited> {
        let mut buckets = self.buckets.lock();
        let Some(bucket) = buckets.get_mut(user) else {
            return Ok(());
        };
        let (limits, now) = (bucket.limits, Instant::now());
        let per_token = Duration::from_secs(1) / limits.rate.max(1);
        let full_at = bucket.full_at.max(now) + per_token;
        let retry_after = (full_at - now).saturating_sub(per_token * limits.burst);
        if retry_after.is_zero() {
            bucket.full_at = full_at;
            return Ok(());
        }
        bucket.rejections += 1;
        Err(RateLimited {
            user: user.to_owned(),
            limits,
            retry_after,
        })
    }

    /// Returns the number of requests of `user` that this member has refused.
    pub fn rejections(&self, user: &str) -> u64 {
        let buckets = self.buckets.lock();
        buckets.get(user).map_or(0, |bucket| bucket.rejections)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_bucket_allows_its_burst_and_refills_at_its_rate() {
        let limits = QuotaLimits {
            rate: 10,
            burst: 3,
            ..QuotaLimits::default()
        };
        let by_user = BTreeMap::from([("ada".to_owned(), limits)]);
        let buckets = RateLimits::default();
        buckets.set(&by_user);
        let admitted = |user| (0..20).filter(|_| buckets.take(user).is_ok()).count();
        assert_eq!((admitted("ada"), admitted("bob")), (3, 20));
        let refusal = buckets.take("ada").unwrap_err();
        assert_eq!(refusal.retry_after, Duration::from_millis(100));
        buckets.set(&by_user);
        assert_eq!(admitted("ada"), 0, "an unchanged limit keeps its bucket");
        tokio::time::advance(Duration::from_millis(250)).await;
        assert_eq!(admitted("ada"), 2);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(admitted("ada"), 3);
        buckets.set(&BTreeMap::new());
        assert_eq!((admitted("ada"), buckets.rejections("ada")), (20, 0));
    }
}
