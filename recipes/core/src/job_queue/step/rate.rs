//! The rate limit of a queue's policy. Each claimed job takes one permit.

use std::time::Duration;

use baton_proto::etcdserverpb::RequestOp;

use super::View;
use crate::job_queue::Keys;
use crate::rate_limiter::{Bucket, Request};
use crate::txn::put;

/// The state of a rate limit at one time.
pub(super) struct RateLimit {
    bucket: Bucket,
    request: Request,
}

impl RateLimit {
    /// Returns `None` if the policy has no rate limit.
    pub fn of(view: &impl View, keys: &Keys, now: u64) -> Option<Self> {
        let request = view.policy().rate()?.ok()?;
        let stored = view.pair(keys.rate());
        let bucket = Bucket::new(stored.as_ref(), Duration::from_millis(now), request);
        Some(Self { bucket, request })
    }

    /// Number of jobs that can be claimed at once.
    pub fn permits(&self) -> usize {
        usize::try_from(self.bucket.available(self.request)).unwrap_or(usize::MAX)
    }

    /// Milliseconds until the next permit, or `None` if one is available.
    pub fn wait_ms(&self) -> Option<u64> {
        let wait = self.bucket.quote(self.request).wait.as_nanos();
        u64::try_from(wait.div_ceil(1_000_000))
            .ok()
            .filter(|it| *it > 0)
    }

    /// Returns the operation that takes the permits of `jobs` claims.
    pub fn take(mut self, keys: &Keys, jobs: usize) -> RequestOp {
        for _ in 0..jobs {
            let quote = self.bucket.quote(self.request);
            self.bucket.take(&quote);
        }
        put(&keys.rate(), self.bucket.encode(), 0)
    }
}
