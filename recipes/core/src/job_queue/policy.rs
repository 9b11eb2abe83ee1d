//! Defaults, limits and timing of the job queue: batch size, standby polling and contention avoidance.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Maximum jobs per transaction. A server allows 128 operations by default, and a job counts as up to two.
pub const BATCH_MAX: usize = 60;

/// Priority of a job that specifies none. It leaves room in both directions.
pub const DEFAULT_PRIORITY: u16 = 1000;

/// Maximum attempts of a job, unless the job, its worker or the policy sets another.
pub const DEFAULT_ATTEMPTS: u32 = 25;

/// The limit on attempts that stands for none. The API writes it as 0.
pub const UNLIMITED_ATTEMPTS: u32 = u32::MAX;

/// Retry backoff after the first attempt, unless the policy sets one.
pub const DEFAULT_BACKOFF_MS: u64 = 1000;

/// Random variation of the backoff, unless the policy sets one.
pub const DEFAULT_JITTER_PERCENT: u32 = 25;

/// Period of a rate limit, unless the policy sets one.
pub const DEFAULT_RATE_PERIOD_MS: u64 = 1000;

/// Maximum retry backoff, unless the policy sets one. The default attempts then span about 8 days.
pub const DEFAULT_BACKOFF_MAX_MS: u64 = 86_400_000;

/// Maximum characters of a stored failure reason, so that an entry always fits into the request that moves it.
pub const ERROR_MAX: usize = 1000;

/// Maximum number of failed attempts in a job's history.
pub const FAILURES_MAX: usize = 5;

/// Maximum size of a stored stack trace.
pub const STACK_TRACE_BYTES_MAX: usize = 4 << 10;

/// Maximum number of a job's headers.
pub const HEADERS_MAX: usize = 64;

/// Maximum total size of the names and values of a job's headers.
pub const HEADER_BYTES_MAX: usize = 8 << 10;

/// Maximum size of a job's output, and of the payload that a completed job keeps.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// Maximum number of follow-ups of one job.
pub const FOLLOW_UPS_MAX: usize = 1000;

/// Time that the first worker of a suspect has to finish its other jobs and start the suspect.
pub const START_TIMEOUT_MS: u64 = 5000;

/// Due time of a *parked* suspect, which waits for its queue's isolation budget.
pub const PARKED: u64 = 0;

/// The latest due time that fits a key's 14 digits, in the year 5138. A successor has it until its
/// predecessor ends.
pub const NEVER_DUE: u64 = 99_999_999_999_999;

/// Visibility timeout of a worker that polls, unless it or the policy sets one.
pub const DEFAULT_TIME_LIMIT_MS: u32 = 30_000;

/// Returns how often a standby worker polls.
///
/// Only the head of the wait queue watches for jobs, but the head may be dead or suspended while its lease lives on. The other
/// waiters therefore poll, and claim a job that they see twice in a row. The interval grows with the number of `waiters` to
/// bound their total polling rate.
pub fn standby_interval(waiters: usize) -> Duration {
    let waiters = u32::try_from(waiters).unwrap_or(u32::MAX);
    Duration::from_secs(1) + Duration::from_millis(25).saturating_mul(waiters)
}

/// Returns how long to sleep for a job that is due at `due`. The cap covers adjustments of the wall clock.
pub fn sleep_until_due(due: u64, now: u64) -> Duration {
    Duration::from_millis(due.saturating_sub(now)).min(Duration::from_secs(60))
}

/// The number of batches at the head of the queue from which a worker picks one at random.
///
/// Concurrent workers would otherwise all try the first job, and all but one would fail. The spread doubles after a lost race
/// and decays after each successful claim, so an uncontended worker claims in strict order.
#[derive(Debug, Default)]
pub struct Spread {
    extra: AtomicUsize,
}

impl Spread {
    /// Maximum spread.
    pub const MAX: usize = 64;

    /// The current spread, at least 1.
    pub fn get(&self) -> usize {
        1 + self.extra.load(Ordering::Relaxed)
    }

    /// Adapts to a claim transaction that won `claimed` jobs.
    pub fn record(&self, claimed: usize) {
        let extra = self.extra.load(Ordering::Relaxed);
        let next = match claimed {
            0 => (2 * extra + 1).min(Self::MAX - 1),
            _ => extra - extra.div_ceil(8),
        };
        self.extra.store(next, Ordering::Relaxed);
    }
}
