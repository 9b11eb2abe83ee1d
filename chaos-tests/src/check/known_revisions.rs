//! The earliest time at which each revision was observed.

use crate::history::{History, Nanos, WatchEvent};

/// For every revision, the earliest time at which a client observed it or a later one.
#[derive(Debug)]
pub struct KnownRevisions {
    /// Pairs of revision and first observation, ascending in both.
    steps: Vec<(i64, Nanos)>,
}

impl KnownRevisions {
    /// Collects the revisions in response headers and watch events.
    pub fn of(history: &History) -> Self {
        let responses = history
            .successes()
            .map(|(op, reply)| (reply.header().revision, op.returned));
        let events = history.watches.iter().filter_map(|step| {
            let WatchEvent::Received(response) = &step.step else {
                return None;
            };
            let newest = response.events.iter().filter_map(|e| e.kv.as_ref());
            Some((newest.map(|kv| kv.mod_revision).max()?, step.at))
        });
        let mut proofs: Vec<(i64, Nanos)> = responses.chain(events).collect();
        proofs.sort_unstable();
        let mut steps: Vec<(i64, Nanos)> = Vec::new();
        for (revision, at) in proofs.into_iter().rev() {
            match steps.last_mut() {
                Some((_, earliest)) if *earliest <= at => {}
                Some((last, earliest)) if *last == revision => *earliest = at,
                _ => steps.push((revision, at)),
            }
        }
        steps.reverse();
        Self { steps }
    }

    /// Returns when `revision` was first observed, or `Nanos::MAX` if it never was.
    pub fn made(&self, revision: i64) -> Nanos {
        let at = self.steps.partition_point(|(of, _)| *of < revision);
        self.steps.get(at).map_or(Nanos::MAX, |(_, at)| *at)
    }

    /// Returns the highest revision that was observed before `at`.
    pub fn before(&self, at: Nanos) -> i64 {
        let after = self.steps.partition_point(|(_, known)| *known < at);
        after.checked_sub(1).map_or(0, |last| self.steps[last].0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_known_as_soon_as_a_later_one_is() {
        let mut history = History::default();
        for (revision, returned) in [(5, 70), (3, 20), (4, 60), (4, 40), (2, 90)] {
            history
                .operations
                .push(crate::check::testing::put_acknowledged(revision, returned));
        }
        let known = KnownRevisions::of(&history);
        assert_eq!(
            [1, 2, 3, 4, 5, 6].map(|revision| known.made(revision)),
            [20, 20, 20, 40, 70, Nanos::MAX]
        );
        assert_eq!(
            [20, 21, 40, 41, 100].map(|at| known.before(at)),
            [0, 3, 3, 4, 5]
        );
    }
}
