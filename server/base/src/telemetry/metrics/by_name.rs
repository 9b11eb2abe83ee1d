//! Bounds the label cardinality of metrics that have a series for each lock, queue or schedule.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::NamePatterns;

/// Maximum number of labels in one [`ByName`].
const LABELS_MAX: usize = 200;
/// Maximum length of a label.
const LABEL_BYTES_MAX: usize = 200;
/// Time without use after which a label may make room for another.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// Minimum interval between searches for idle labels.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A value for each label that the patterns reveal, and one for all other names. The values add up to the total.
#[derive(Clone, Debug, Default)]
pub struct ByName<T> {
    patterns: NamePatterns,
    unlabeled: T,
    /// The values, each with the time of its last use.
    labeled: BTreeMap<String, (T, Instant)>,
    last_sweep: Option<Instant>,
}

impl<T: Default> ByName<T> {
    /// Creates an empty table.
    pub fn new(patterns: NamePatterns) -> Self {
        Self {
            patterns,
            ..Self::default()
        }
    }

    /// Returns the value that `name` counts toward.
    pub fn of(&mut self, name: &str, now: Instant) -> &mut T {
        let label = self.patterns.label(name);
        let Some(label) = label.filter(|it| (1..=LABEL_BYTES_MAX).contains(&it.len())) else {
            return &mut self.unlabeled;
        };
        if !self.labeled.contains_key(label) {
            let is_sweep_due = self.last_sweep.is_none_or(|at| now - at >= SWEEP_INTERVAL);
            if self.labeled.len() >= LABELS_MAX && is_sweep_due {
                self.last_sweep = Some(now);
                self.labeled.retain(|_, (_, used)| now - *used < IDLE_MAX);
            }
            if self.labeled.len() < LABELS_MAX {
                self.labeled.insert(label.to_owned(), (T::default(), now));
            }
        }
        match self.labeled.get_mut(label) {
            Some((value, used)) => {
                *used = now;
                value
            }
            None => &mut self.unlabeled,
        }
    }

    /// Returns the values with their labels. The first label is empty.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        let labeled = self.labeled.iter();
        let labeled = labeled.map(|(label, (value, _))| (label.as_str(), value));
        std::iter::once(("", &self.unlabeled)).chain(labeled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MetricNames;

    fn full(now: Instant) -> ByName<usize> {
        let mut table = ByName::new(MetricNames::parse("*").unwrap().locks);
        *table.of(&"x".repeat(LABEL_BYTES_MAX + 1), now) += 1;
        for number in 0..LABELS_MAX + 50 {
            *table.of(&number.to_string(), now) += 1;
        }
        table
    }

    #[tokio::test]
    async fn names_beyond_the_limits_count_without_a_label() {
        let table = full(Instant::now());
        assert_eq!(table.iter().count(), 1 + LABELS_MAX);
        assert_eq!(table.iter().next(), Some(("", &51)));
    }

    #[tokio::test]
    async fn idle_labels_make_room_for_new_ones() {
        let start = Instant::now();
        let mut table = full(start);
        *table.of("7", start + IDLE_MAX / 2) += 1;
        *table.of("new", start + IDLE_MAX) += 1;
        let all: Vec<_> = table.iter().collect();
        assert_eq!(all, [("", &51), ("7", &2), ("new", &1)]);
    }
}
