//! The cluster time: a wall time that a majority of the voting members supports.
//!
//! A member uses its own clock while that is within [`SKEW_MAX_MS`] of the median, and the median otherwise. Every clock is kept
//! as its distance from this member's uptime, so a step of the local wall clock has no effect even before the next comparison.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;

use super::clock::{millis, unix_time, uptime};

/// Maximum difference between clocks that agree.
pub const SKEW_MAX_MS: u64 = 1000;

/// A wall clock, as the Unix time in milliseconds at which this member's uptime was 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reading(i64);

impl Reading {
    /// Returns the reading of a clock that showed `unix_ms` at the local uptime `at`.
    pub fn new(unix_ms: i64, at: Duration) -> Self {
        Self(unix_ms.saturating_sub_unsigned(millis(at)))
    }

    /// Reads this member's wall clock.
    pub fn local() -> Self {
        Self::new(millis(unix_time()).cast_signed(), uptime())
    }

    fn now_ms(self) -> u64 {
        millis(uptime()).saturating_add_signed(self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reference {
    reading: Reading,
    is_of_majority: bool,
}

/// This member's view of the cluster time.
#[derive(Debug, Default)]
pub struct ClusterClock {
    /// `None` while there is no other clock to compare with.
    reference: RwLock<Option<Reference>>,
    lower_bound_ms: AtomicU64,
}

impl ClusterClock {
    /// Returns the time since the Unix epoch. It is not monotonic.
    pub fn now(&self) -> Duration {
        let own = unix_time();
        match self.reference.read().map(|it| it.reading.now_ms()) {
            Some(time) if time.abs_diff(millis(own)) > SKEW_MAX_MS => Duration::from_millis(time),
            _ => own,
        }
    }

    /// Returns the Unix time in milliseconds.
    pub fn now_ms(&self) -> u64 {
        millis(self.now())
    }

    /// Returns how far this member's wall clock is ahead of the median, in milliseconds.
    pub fn offset_ms(&self) -> i64 {
        let reference = *self.reference.read();
        reference.map_or(0, |it| Reading::local().0.saturating_sub(it.reading.0))
    }

    /// Whether the time derives from the clocks of a majority.
    pub fn is_of_majority(&self) -> bool {
        self.reference.read().is_some_and(|it| it.is_of_majority)
    }

    /// Sets a time that a majority supported before this member restarted. Without a majority, an earlier clock counts as wrong.
    pub fn set_lower_bound(&self, unix_ms: u64) {
        self.lower_bound_ms.store(unix_ms, Ordering::Relaxed);
    }

    /// Makes this member trust its own clock, because it is the only voter.
    pub fn use_local(&self) {
        *self.reference.write() = None;
    }

    /// Compares the `clocks` of the reachable voters, out of `voters` in all. `of_peer` is the cluster time of a peer that has it
    /// from a majority.
    pub fn compare(&self, mut clocks: Vec<Reading>, voters: usize, of_peer: Option<Reading>) {
        clocks.sort_unstable();
        let Some(median) = lower_median(&clocks) else {
            return;
        };
        // The median is bounded on both sides by a majority, and so by a correct clock.
        let not_later = clocks
            .iter()
            .filter(|it| it.0 <= median.0.saturating_add_unsigned(SKEW_MAX_MS));
        let not_earlier = clocks
            .iter()
            .filter(|it| it.0 >= median.0.saturating_sub_unsigned(SKEW_MAX_MS));
        let is_supported = 2 * not_later.count().min(not_earlier.count()) > voters;
        let mut reference = self.reference.write();
        let previous = reference
            .filter(|it| it.is_of_majority)
            .map(|it| it.reading);
        let of_majority = is_supported.then_some(median).or(previous).or(of_peer);
        let lower_bound = self
            .lower_bound_ms
            .load(Ordering::Relaxed)
            .saturating_sub(SKEW_MAX_MS);
        let plausible = &clocks[clocks.partition_point(|it| it.now_ms() < lower_bound)..];
        *reference = (of_majority.is_some() || clocks.len() > 1).then(|| Reference {
            reading: of_majority.or(lower_median(plausible)).unwrap_or(median),
            is_of_majority: of_majority.is_some(),
        });
    }
}

/// Of two clocks, prefers the earlier one, by which a waiting job runs late instead of early.
fn lower_median(sorted: &[Reading]) -> Option<Reading> {
    sorted.get(sorted.len().saturating_sub(1) / 2).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::clock::simulate;

    const DAY: i64 = 86_400_000;

    /// Returns how far the cluster time is ahead of the local clock after each comparison in a three-member cluster.
    fn offsets<const N: usize>(rounds: [(&[i64], Option<i64>); N]) -> [i64; N] {
        let local = 10 * DAY;
        simulate(Arc::new(local.cast_unsigned().into()));
        let clock = ClusterClock::default();
        clock.set_lower_bound((local - 2 * DAY).cast_unsigned());
        rounds.map(|(clocks, of_peer)| {
            clock.compare(
                clocks.iter().copied().map(Reading).collect(),
                3,
                of_peer.map(Reading),
            );
            clock.now_ms().cast_signed() - local
        })
    }

    #[test]
    fn a_member_close_to_the_median_uses_its_own_clock() {
        assert_eq!(offsets([(&[0, 900, DAY], None)]), [0]);
    }

    #[test]
    fn an_outlier_uses_the_median() {
        assert_eq!(
            offsets([(&[0, DAY, DAY + 5], None), (&[0, -DAY, -DAY], None)]),
            [DAY, -DAY]
        );
    }

    #[test]
    fn the_time_of_a_majority_is_kept_while_no_majority_agrees() {
        let rounds = [(&[0, DAY, DAY][..], None), (&[0, DAY], None), (&[0], None)];
        assert_eq!(offsets(rounds), [DAY; 3]);
    }

    #[test]
    fn a_restarted_member_adopts_the_time_that_a_peer_kept() {
        assert_eq!(offsets([(&[0, DAY], Some(DAY))]), [DAY]);
    }

    #[test]
    fn only_a_majority_can_set_the_time_before_the_saved_one() {
        let past = -3 * DAY;
        assert_eq!(
            offsets([(&[0, past], None), (&[0, past, past], None)]),
            [0, past]
        );
    }

    #[test]
    fn the_earlier_clock_wins_if_no_majority_has_ever_agreed() {
        assert_eq!(offsets([(&[0, DAY], None), (&[0, -DAY], None)]), [0, -DAY]);
    }
}
