//! Rate limiters, by the generic cell rate algorithm (GCRA).
//!
//! `baton.recipes/rate/<name>` holds the theoretical arrival time (TAT) in decimal nanoseconds since the Unix epoch: the time
//! at which all permits issued so far are used up at the steady rate. Each permit advances the TAT by one interval, and is
//! valid once the TAT is at most one burst ahead. A request is a single compare-and-swap, even if it has to wait.

use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::{parse_decimal, txn};

/// Prefix of all rate limiters.
pub const PREFIX: &str = "baton.recipes/rate/";
/// Longest wait for which a client reserves permits in advance.
pub const RESERVATION_MAX: Duration = Duration::from_secs(10);
/// A TAT that exceeds the latest possible one by more than this came from a wrong clock, and is ignored.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// Returns the key of a rate limiter.
pub fn key(name: &str) -> Bytes {
    format!("{PREFIX}{name}").into()
}

/// A steady rate with bursts.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// Time between two permits.
    pub interval: Duration,
    /// Maximum number of permits that accumulate while idle.
    pub burst: u32,
}

impl Rate {
    /// Returns the wait until `permits` are valid, and the transaction that reserves them if the key is still `stored`.
    /// On a conflict, the transaction reads the key.
    pub fn reserve(
        self,
        key: &Bytes,
        stored: Option<&KeyValue>,
        now: Duration,
        permits: u32,
    ) -> (Duration, TxnRequest) {
        let tat = stored.and_then(|kv| parse_decimal(&kv.value)).unwrap_or(0);
        let (wait, tat) = self.advance(Duration::from_nanos(tat), now, permits);
        let revision = stored.map_or(0, |kv| kv.mod_revision);
        let swap = txn::compare_and_swap(key, revision, tat.as_nanos().to_string().into());
        (wait, txn::or_get(swap, key))
    }

    /// Returns the wait for `permits`, and the new TAT.
    fn advance(self, tat: Duration, now: Duration, permits: u32) -> (Duration, Duration) {
        let burst = self.interval * self.burst;
        let is_plausible = tat <= now + burst + RESERVATION_MAX + CLOCK_SKEW_MAX;
        let from = if is_plausible { tat.max(now) } else { now };
        let next = from + self.interval * permits;
        (next.saturating_sub(now + burst), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_767_225_600);
    const TEN_PER_SECOND: Rate = Rate {
        interval: Duration::from_millis(100),
        burst: 10,
    };

    /// Returns the waits, in milliseconds, of 13 simultaneous requests.
    fn waits(rate: Rate) -> [u128; 13] {
        let mut tat = Duration::ZERO;
        std::array::from_fn(|_| {
            let (wait, next) = rate.advance(tat, NOW, 1);
            tat = next;
            wait.as_millis()
        })
    }

    #[test]
    fn a_burst_is_permitted_at_once_and_the_rest_at_the_rate() {
        assert_eq!(waits(TEN_PER_SECOND)[..10], [0; 10]);
        assert_eq!(waits(TEN_PER_SECOND)[10..], [100, 200, 300]);
        assert_eq!(
            waits(Rate {
                burst: 1,
                ..TEN_PER_SECOND
            })[..3],
            [0, 100, 200]
        );
    }

    #[test]
    fn a_time_from_a_clock_that_was_a_day_ahead_is_ignored() {
        let tomorrow = NOW + Duration::from_secs(86400);
        let expected = (Duration::ZERO, NOW + TEN_PER_SECOND.interval);
        assert_eq!(TEN_PER_SECOND.advance(tomorrow, NOW, 1), expected);
    }
}
