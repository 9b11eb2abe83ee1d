//! Counters and histograms of what happens to locks and jobs, by name.

use std::time::Duration;

pub use baton_recipes_core::job_queue::JobEvent;

use super::{ByName, Text};
use crate::config::MetricNames;

/// Upper bounds of the buckets of wait and hold times, in seconds.
const BUCKETS: [f64; 13] = [
    0.001, 0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0, 120.0, 600.0, 3600.0, 21600.0,
];

/// Something that happened in a wait queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockEvent {
    /// A client has joined the queue.
    Joined,
    /// A client has acquired after waiting this long.
    Acquired(Duration),
    /// A hold has ended, for any reason, after lasting this long.
    Released(Duration),
    /// A holder's lease has expired.
    Expired,
}

/// The counters of job queues, in the order of [`JobEvent`].
const JOB_COUNTERS: [(&str, &str); 5] = [
    ("baton_queue_pushed_total", "Jobs pushed."),
    ("baton_queue_completed_total", "Jobs acknowledged."),
    (
        "baton_queue_failed_total",
        "Attempts that ended in a retry backoff or in the dead-letter queue.",
    ),
    (
        "baton_queue_dead_lettered_total",
        "Jobs moved to the dead-letter queue.",
    ),
    (
        "baton_queue_claims_expired_total",
        "Claims lost because the worker's lease or time limit expired.",
    ),
];

/// The totals of one or more locks.
#[derive(Clone, Debug, Default)]
pub struct LockCounts {
    waits: Histogram,
    holds: Histogram,
    /// Number of holds that ended because the lease expired.
    pub expired: u64,
}

impl LockCounts {
    /// Adds an event.
    pub fn record(&mut self, event: LockEvent) {
        match event {
            LockEvent::Joined => {}
            LockEvent::Acquired(waited) => self.waits.record(waited),
            LockEvent::Released(held) => self.holds.record(held),
            LockEvent::Expired => self.expired += 1,
        }
    }
}

/// The totals of one or more job queues.
#[derive(Clone, Debug, Default)]
pub struct JobCounts([u64; JOB_COUNTERS.len()]);

impl JobCounts {
    /// Returns the total of an event.
    pub fn of(&self, event: JobEvent) -> u64 {
        self.0[event as usize]
    }

    /// Adds an event.
    pub fn record(&mut self, event: JobEvent) {
        self.0[event as usize] += 1;
    }
}

/// The totals of all locks and job queues.
#[derive(Clone, Debug, Default)]
pub struct RecipeCounts {
    /// Locks, elections and semaphores.
    pub locks: ByName<LockCounts>,
    /// Job queues.
    pub queues: ByName<JobCounts>,
}

impl RecipeCounts {
    /// Creates totals that are labeled with `names`.
    pub fn new(names: &MetricNames) -> Self {
        Self {
            locks: ByName::new(names.locks.clone()),
            queues: ByName::new(names.queues.clone()),
        }
    }

    /// Writes all series.
    pub fn write(&self, text: &mut Text) {
        let name = "baton_lock_wait_seconds";
        let help = "Time from joining a wait queue to acquiring.";
        text.family(name, "histogram", help);
        for (lock, counts) in self.locks.iter() {
            counts.waits.write(text, name, lock);
        }
        let name = "baton_lock_hold_seconds";
        text.family(name, "histogram", "Duration of the holds that have ended.");
        for (lock, counts) in self.locks.iter() {
            counts.holds.write(text, name, lock);
        }
        let name = "baton_lock_holds_expired_total";
        let help = "Holds lost because the holder's lease expired.";
        text.family(name, "counter", help);
        for (lock, counts) in self.locks.iter() {
            text.sample(name, &[("lock", lock)], counts.expired);
        }
        for (index, (name, help)) in JOB_COUNTERS.into_iter().enumerate() {
            text.family(name, "counter", help);
            for (queue, counts) in self.queues.iter() {
                text.sample(name, &[("queue", queue)], counts.0[index]);
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Histogram {
    /// Number of samples in each of [`BUCKETS`] and above them. Not cumulative.
    counts: [u64; BUCKETS.len() + 1],
    seconds: f64,
}

impl Histogram {
    fn record(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.counts[BUCKETS.partition_point(|bound| *bound < seconds)] += 1;
        self.seconds += seconds;
    }

    fn write(&self, text: &mut Text, name: &str, lock: &str) {
        let bounds = BUCKETS.iter().map(f64::to_string);
        let (bucket, mut total) = (format!("{name}_bucket"), 0);
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(self.counts) {
            total += count;
            text.sample(&bucket, &[("lock", lock), ("le", &bound)], total);
        }
        text.sample(&format!("{name}_sum"), &[("lock", lock)], self.seconds);
        text.sample(&format!("{name}_count"), &[("lock", lock)], total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let mut histogram = Histogram::default();
        for seconds in [1, 2, 100_000] {
            histogram.record(Duration::from_secs(seconds));
        }
        let mut text = Text::default();
        histogram.write(&mut text, "m", "a");
        let text = String::from(text);
        for line in [
            "m_bucket{lock=\"a\",le=\"0.25\"} 0",
            "m_bucket{lock=\"a\",le=\"1\"} 1",
            "m_bucket{lock=\"a\",le=\"21600\"} 2",
            "m_bucket{lock=\"a\",le=\"+Inf\"} 3",
            "m_sum{lock=\"a\"} 100003",
            "m_count{lock=\"a\"} 3",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
        }
    }
}
