//! The last hour of each queue, for charts.
//!
//! Only changes are stored, and only for the intervals that have any. Earlier depths are computed backwards from the current one,
//! so no timer samples anything and an idle queue costs nothing.

use std::collections::{BTreeMap, VecDeque};

use baton_proto::v1 as pb;
use batond_base::telemetry::metrics::recipes::JobEvent;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::jobs::Change;

/// Length of an interval, in milliseconds.
pub(super) const STEP_MS: u32 = 10_000;
/// Number of intervals that are kept.
const STEPS: u32 = 360;
/// Maximum number of queues with a timeline. Each takes up to 12 KiB.
const QUEUES_MAX: usize = 1000;

/// The timelines of the queues that have changed recently. Intervals are numbered from `origin`.
#[derive(Debug)]
pub(super) struct Timelines {
    origin: Instant,
    /// By the hash of the queue's name, which may be long.
    queues: BTreeMap<u128, Timeline>,
    /// The first interval from which no change of a queue without a timeline was dropped.
    complete_from: u32,
}

#[derive(Debug)]
struct Timeline {
    complete_from: u32,
    /// The intervals with a change, oldest first.
    intervals: VecDeque<Interval>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Interval {
    number: u32,
    depth: i32,
    dead: i32,
    pushed: u32,
    completed: u32,
    failed: u32,
}

impl Timelines {
    pub(super) fn new(origin: Instant) -> Self {
        Self {
            origin,
            queues: BTreeMap::new(),
            complete_from: 0,
        }
    }

    /// Returns the number of the interval that contains `now`, and the milliseconds since that interval began.
    fn locate(&self, now: Instant) -> (u32, u64) {
        let (elapsed, step) = ((now - self.origin).as_millis() as u64, u64::from(STEP_MS));
        ((elapsed / step) as u32, elapsed % step)
    }

    pub(super) fn record(&mut self, change: &Change<'_>, now: Instant) {
        let (number, _) = self.locate(now);
        let is_kept = |interval: &Interval| interval.number + STEPS > number;
        let queue = xxh3_128(change.queue.as_bytes());
        if self.queues.len() >= QUEUES_MAX && !self.queues.contains_key(&queue) {
            // Once a change has been dropped, another search in the same interval would find nothing.
            if self.complete_from <= number {
                let is_active = |it: &Timeline| it.intervals.back().is_some_and(is_kept);
                self.queues.retain(|_, timeline| is_active(timeline));
            }
            if self.queues.len() >= QUEUES_MAX {
                self.complete_from = number + 1;
                return;
            }
        }
        let timeline = self.queues.entry(queue).or_insert_with(|| Timeline {
            complete_from: self.complete_from,
            intervals: VecDeque::new(),
        });
        let intervals = &mut timeline.intervals;
        let last = intervals.pop_back_if(|last| last.number == number);
        let mut last = last.unwrap_or(Interval {
            number,
            ..Interval::default()
        });
        last.depth += change.depth;
        last.dead += change.dead;
        match change.event {
            Some(JobEvent::Pushed) => last.pushed += 1,
            Some(JobEvent::Completed) => last.completed += 1,
            Some(JobEvent::Failed) => last.failed += 1,
            _ => {}
        }
        while intervals.pop_front_if(|first| !is_kept(first)).is_some() {}
        intervals.push_back(last);
    }

    /// Returns a queue's samples, oldest first. The last one covers the current interval so far, and ends like `current`.
    pub(super) fn samples(
        &self,
        queue: &str,
        current: pb::QueueSample,
        now: Instant,
    ) -> Vec<pb::QueueSample> {
        let (newest, mut length_ms) = self.locate(now);
        let timeline = self.queues.get(&xxh3_128(queue.as_bytes()));
        let complete_from = timeline.map_or(self.complete_from, |it| it.complete_from);
        let intervals = timeline.into_iter().flat_map(|it| &it.intervals);
        let mut intervals = intervals.rev().copied().peekable();
        let (mut end, mut samples) = (current, Vec::new());
        for number in (complete_from.max(newest.saturating_sub(STEPS - 1))..=newest).rev() {
            let interval = intervals.next_if(|it| it.number == number);
            let interval = interval.unwrap_or_default();
            samples.push(pb::QueueSample {
                pushed: interval.pushed.into(),
                completed: interval.completed.into(),
                failed: interval.failed.into(),
                ..end
            });
            end.time_ms = end.time_ms.saturating_sub(length_ms);
            end.depth = end.depth.saturating_add_signed((-interval.depth).into());
            end.dead = end.dead.saturating_add_signed((-interval.dead).into());
            length_ms = STEP_MS.into();
        }
        samples.reverse();
        samples
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn push(timelines: &mut Timelines, queue: &str, seconds: u64) {
        let change = Change {
            queue,
            event: Some(JobEvent::Pushed),
            depth: 1,
            dead: 0,
        };
        timelines.record(&change, timelines.origin + Duration::from_secs(seconds));
    }

    /// Returns the time in seconds, the depth and the pushes of each sample.
    fn samples(timelines: &Timelines, queue: &str, depth: u64, seconds: u64) -> Vec<[u64; 3]> {
        let current = pb::QueueSample {
            time_ms: seconds * 1000,
            depth,
            ..pb::QueueSample::default()
        };
        let now = timelines.origin + Duration::from_secs(seconds);
        let samples = timelines.samples(queue, current, now).into_iter();
        let columns = |it: pb::QueueSample| [it.time_ms / 1000, it.depth, it.pushed];
        samples.map(columns).collect()
    }

    #[tokio::test]
    async fn earlier_depths_follow_from_the_current_depth_and_the_changes() {
        let mut timelines = Timelines::new(Instant::now());
        for seconds in [11, 12, 31] {
            push(&mut timelines, "q", seconds);
        }
        let expected = [[10, 5, 0], [20, 7, 2], [30, 7, 0], [35, 8, 1]];
        assert_eq!(samples(&timelines, "q", 8, 35), expected);
        assert_eq!(samples(&timelines, "idle", 4, 15), [[10, 4, 0], [15, 4, 0]]);
    }

    #[tokio::test]
    async fn only_the_last_hour_is_kept() {
        let mut timelines = Timelines::new(Instant::now());
        (0..1000).for_each(|step| push(&mut timelines, "q", step * 10));
        let kept = timelines.queues.values().map(|it| it.intervals.len());
        assert_eq!(kept.sum::<usize>(), STEPS as usize);
        let samples = samples(&timelines, "q", 1000, 9995);
        assert_eq!(
            (samples.len(), samples[0]),
            (STEPS as usize, [6410, 641, 1])
        );
    }

    #[tokio::test]
    async fn a_queue_beyond_the_limit_has_no_samples_until_idle_queues_make_room() {
        let mut timelines = Timelines::new(Instant::now());
        (0..QUEUES_MAX).for_each(|queue| push(&mut timelines, &queue.to_string(), 0));
        push(&mut timelines, "late", 3590);
        assert!(samples(&timelines, "late", 1, 3595).is_empty());
        push(&mut timelines, "late", 3600);
        assert_eq!(samples(&timelines, "late", 2, 3605), [[3605, 2, 1]]);
        assert_eq!(timelines.queues.len(), 1);
    }
}
