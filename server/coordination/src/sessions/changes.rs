//! The latest status of each hold of a session, in the order of the changes.

use std::collections::BTreeMap;

use baton_proto::v1 as pb;

/// Maximum number of holds in one response.
const BATCH_MAX: usize = 1000;

/// The inclusive range of sequence numbers that a reader has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) oldest: u64,
    pub(super) newest: u64,
}

/// A log that keeps only the last change of each hold.
#[derive(Default)]
pub(super) struct Changes {
    /// By sequence number. Boxed, because even a map with one entry has space for eleven.
    statuses: BTreeMap<u64, Box<pb::HoldStatus>>,
    /// The sequence number of each hold's status.
    numbers: BTreeMap<u64, u64>,
    last: u64,
}

impl Changes {
    pub(super) fn insert(&mut self, status: pb::HoldStatus) {
        self.remove(status.id);
        self.last += 1;
        self.numbers.insert(status.id, self.last);
        self.statuses.insert(self.last, Box::new(status));
    }

    pub(super) fn remove(&mut self, id: u64) {
        if let Some(number) = self.numbers.remove(&id) {
            self.statuses.remove(&number);
        }
    }

    /// Returns a batch of the statuses outside `position`, ordered by ID, and the next position.
    ///
    /// A new reader starts at the end and reads backwards. Later changes take precedence, so a
    /// grant does not wait for the session's other holds.
    pub(super) fn read(&self, position: Option<Position>) -> (Vec<pb::HoldStatus>, Position) {
        let known = position.filter(|it| it.newest <= self.last);
        let mut position = known.unwrap_or(Position {
            oldest: self.last + 1,
            newest: self.last,
        });
        let later = self.statuses.range(position.newest + 1..);
        let earlier = self.statuses.range(..position.oldest).rev();
        let mut holds = Vec::new();
        for (&number, status) in later.chain(earlier).take(BATCH_MAX) {
            position.oldest = position.oldest.min(number);
            position.newest = position.newest.max(number);
            holds.push(pb::HoldStatus::clone(status));
        }
        holds.sort_by_key(|status| status.id);
        (holds, position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(id: u64) -> pb::HoldStatus {
        pb::HoldStatus {
            id,
            ..pb::HoldStatus::default()
        }
    }

    fn with_holds(count: u64) -> Changes {
        let mut changes = Changes::default();
        (1..=count).for_each(|id| changes.insert(status(id)));
        changes
    }

    fn read(changes: &Changes, position: &mut Option<Position>) -> Vec<u64> {
        let (holds, next) = changes.read(*position);
        *position = Some(next);
        holds.iter().map(|status| status.id).collect()
    }

    #[test]
    fn a_new_reader_gets_each_hold_once_in_bounded_batches() {
        let (changes, mut position) = (with_holds(2500), None);
        for ids in [1501..2501, 501..1501, 1..501, 0..0] {
            assert_eq!(read(&changes, &mut position), ids.collect::<Vec<u64>>());
        }
    }

    #[test]
    fn a_change_overtakes_the_unread_holds() {
        let (mut changes, mut position) = (with_holds(5000), None);
        read(&changes, &mut position);
        changes.insert(status(7));
        assert!(read(&changes, &mut position).contains(&7));
    }

    #[test]
    fn only_the_last_change_of_a_live_hold_is_kept() {
        let mut changes = with_holds(2);
        changes.insert(status(1));
        changes.remove(2);
        assert_eq!((changes.statuses.len(), changes.numbers.len()), (1, 1));
    }

    #[test]
    fn a_position_beyond_the_end_gets_all_holds() {
        let (oldest, newest) = (0, u64::MAX);
        let mut position = Some(Position { oldest, newest });
        assert_eq!(read(&with_holds(2), &mut position), [1, 2]);
    }
}
