//! The recent increases of counters, like Prometheus's `increase()`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

const RETENTION: Duration = Duration::from_secs(20 * 60);
/// Increases within this time share an entry, so that frequent readings use no more memory.
const RESOLUTION: Duration = Duration::from_secs(10);

/// A `Trend` for each counter and label.
#[derive(Debug, Default)]
pub struct Trends(BTreeMap<(&'static str, String), Trend>);

impl Trends {
    /// Records a reading of a counter that started at 0.
    pub(super) fn update(&mut self, name: &'static str, label: &str, total: u64) -> &mut Trend {
        let trend = self.0.entry((name, label.to_owned())).or_default();
        // A counter that has decreased was reset.
        trend.added = total.checked_sub(trend.total).unwrap_or(total);
        (trend.total, trend.is_used) = (total, true);
        trend.increases.retain(|(at, _)| at.elapsed() < RETENTION);
        match trend.increases.back_mut() {
            Some((at, increase)) if at.elapsed() < RESOLUTION => *increase += trend.added,
            _ if trend.added > 0 => trend.increases.push_back((Instant::now(), trend.added)),
            _ => {}
        }
        trend
    }

    /// Drops the counters that were not updated since the previous call.
    pub(super) fn sweep(&mut self) {
        self.0.retain(|_, it| std::mem::take(&mut it.is_used));
    }
}

#[derive(Debug, Default)]
pub(super) struct Trend {
    total: u64,
    /// The increase at the last reading.
    added: u64,
    increases: VecDeque<(Instant, u64)>,
    /// The headroom at the last increase.
    headroom: u64,
    is_used: bool,
}

impl Trend {
    /// Returns the increase in the last `minutes`.
    pub(super) fn within(&self, minutes: u64) -> u64 {
        let window = Duration::from_secs(60 * minutes);
        let recent = self
            .increases
            .iter()
            .filter(|(at, _)| at.elapsed() < window);
        recent.map(|(_, increase)| increase).sum()
    }

    /// Returns the time between the first and the last retained increase.
    pub(super) fn span(&self) -> Duration {
        let ends = self.increases.front().zip(self.increases.back());
        ends.map_or(Duration::ZERO, |(first, last)| last.0 - first.0)
    }

    /// Forgets the refusals of a limit that has more headroom now than at the last refusal.
    pub(super) fn unless_relieved(&mut self, headroom: u64) -> &Self {
        if self.added > 0 {
            self.headroom = headroom;
        } else if headroom > self.headroom {
            self.increases.clear();
        }
        self
    }
}
