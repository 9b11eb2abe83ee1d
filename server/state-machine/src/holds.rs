//! Hold history: which session held which lock and when. Compaction does not affect it.
//!
//! A hold begins when its key becomes first in the queue and ends when the key stops being first, whichever client caused that.
//! Times come from the log entries.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::StoredHold;
use baton_proto::log::stored_hold::End;
use bytes::Bytes;

use crate::applied::Changes;
use crate::rows;
use crate::visits::Counted;

/// The hold history.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Holds {
    /// Number of finished holds to keep. 0 disables recording.
    count: u32,
    finished: BTreeMap<u64, StoredHold>,
    /// Lock name and number of each finished hold.
    finished_by_lock: BTreeSet<(Bytes, u64)>,
    /// Current holds and their numbers, by lock name.
    active: BTreeMap<Bytes, (u64, StoredHold)>,
    /// Lock names of the current holds, by number.
    active_locks: BTreeMap<u64, Bytes>,
    /// Number of the most recent hold.
    last: u64,
}

impl Holds {
    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn active(&self, lock: &Bytes) -> Option<&(u64, StoredHold)> {
        self.active.get(lock)
    }

    pub fn after(&self, after: u64) -> impl Iterator<Item = (u64, &StoredHold)> {
        let numbers = after.saturating_add(1)..;
        let mut finished = self.finished.range(numbers.clone()).counted().peekable();
        let active = self.active_locks.range(numbers).counted();
        let mut active = active
            .filter_map(|(_, lock)| self.active.get(lock))
            .map(|(number, hold)| (*number, hold))
            .peekable();
        std::iter::from_fn(move || match (finished.peek(), active.peek()) {
            (Some((finished_number, _)), Some((active_number, _)))
                if active_number < finished_number =>
            {
                active.next()
            }
            (None, _) => active.next(),
            (Some(_), _) => finished.next().map(|(number, hold)| (*number, hold)),
        })
    }

    /// Returns the holds of one lock with a number in `first..=last`, oldest first.
    pub fn of_lock(
        &self,
        lock: Bytes,
        first: u64,
        last: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, &StoredHold)> {
        let active = self.active(&lock).map(|(number, hold)| (*number, hold));
        let bounds = (first <= last).then(|| (lock.clone(), first)..=(lock, last));
        let finished = bounds.map(|bounds| self.finished_by_lock.range(bounds));
        let finished = finished.unwrap_or_default().counted();
        let finished = finished.map(|(_, number)| (*number, &self.finished[number]));
        finished.chain(active.filter(|(number, _)| (first..=last).contains(number)))
    }

    fn add_finished(&mut self, number: u64, hold: StoredHold) {
        self.finished_by_lock.insert((hold.lock.clone(), number));
        self.finished.insert(number, hold);
    }

    /// Loads a stored hold.
    pub fn restore(&mut self, number: u64, hold: StoredHold) {
        self.last = self.last.max(number);
        if hold.end() == End::None {
            self.active_locks.insert(number, hold.lock.clone());
            self.active.insert(hold.lock.clone(), (number, hold));
        } else {
            self.add_finished(number, hold);
        }
    }

    pub fn restore_count(&mut self, count: u32) {
        self.count = count;
    }

    pub fn keep(&mut self, count: u32, changes: &mut Changes) {
        self.count = count;
        changes.rows.push(rows::history(count));
        if count == 0 {
            let active = self.active.values().map(|(number, _)| number);
            let all = self.finished.keys().chain(active);
            changes
                .rows
                .extend(all.map(|number| rows::hold(*number, None)));
            *self = Self::default();
        }
        self.trim(changes);
    }

    /// Drops the oldest finished holds beyond `count`.
    fn trim(&mut self, changes: &mut Changes) {
        while self.finished.len() > self.count as usize
            && let Some((number, hold)) = self.finished.pop_first()
        {
            self.finished_by_lock.remove(&(hold.lock, number));
            changes.rows.push(rows::hold(number, None));
        }
    }

    pub fn end(&mut self, lock: &Bytes, end: End, time: u64, changes: &mut Changes) {
        if let Some((number, mut hold)) = self.active.remove(lock) {
            self.active_locks.remove(&number);
            // The two times may come from different members' clocks.
            hold.until = time.max(hold.from);
            hold.set_end(end);
            changes.rows.push(rows::hold(number, Some(&hold)));
            self.add_finished(number, hold);
            self.trim(changes);
        }
    }

    pub fn begin(&mut self, hold: StoredHold, changes: &mut Changes) {
        self.last += 1;
        changes.rows.push(rows::hold(self.last, Some(&hold)));
        self.active_locks.insert(self.last, hold.lock.clone());
        let replaced = self.active.insert(hold.lock.clone(), (self.last, hold));
        assert!(
            replaced.is_none(),
            "a lock's previous hold must end before the next begins"
        );
    }
}
