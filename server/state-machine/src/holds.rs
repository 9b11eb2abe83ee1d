//! Hold history: which session held which lock and when. Compaction does not affect it.
//!
//! A hold begins when its key becomes first in the queue and ends when the key stops being first, whichever client caused that.
//! Times come from the log entries.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::command::Op;
use baton_proto::log::stored_hold::End;
use baton_proto::log::{Command, StoredHold};
use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::{keys, lock};
use bytes::Bytes;

use crate::entry::with_value;
use crate::revision::Changes;
use crate::{Archive, Event, Holder, Response, State, rows};

/// Locks with longer names are not recorded.
const NAME_BYTES_MAX: usize = 4096;
/// Values and labels are truncated to this length.
const VALUE_BYTES_MAX: usize = 256;
/// The hold history.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Holds {
    /// Number of finished holds to keep. 0 disables recording.
    count: u32,
    finished: BTreeMap<u64, StoredHold>,
    /// Current holds and their numbers, by lock name.
    active: BTreeMap<Bytes, (u64, StoredHold)>,
    /// Number of the most recent hold.
    last: u64,
}

impl Holds {
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Loads a stored hold.
    pub fn restore(&mut self, number: u64, hold: StoredHold) {
        self.last = self.last.max(number);
        if hold.end() == End::None {
            self.active.insert(hold.lock.clone(), (number, hold));
        } else {
            self.finished.insert(number, hold);
        }
    }

    pub fn restore_count(&mut self, count: u32) {
        self.count = count;
    }

    fn keep(&mut self, count: u32, changes: &mut Changes) {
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
            && let Some((number, _)) = self.finished.pop_first()
        {
            changes.rows.push(rows::hold(number, None));
        }
    }

    fn end(&mut self, lock: &Bytes, end: End, time: u64, changes: &mut Changes) {
        if let Some((number, mut hold)) = self.active.remove(lock) {
            // The two times may come from different members' clocks.
            hold.until = time.max(hold.from);
            hold.set_end(end);
            changes.rows.push(rows::hold(number, Some(&hold)));
            self.finished.insert(number, hold);
            self.trim(changes);
        }
    }

    fn begin(&mut self, hold: StoredHold, changes: &mut Changes) {
        self.last += 1;
        changes.rows.push(rows::hold(self.last, Some(&hold)));
        let replaced = self.active.insert(hold.lock.clone(), (self.last, hold));
        assert!(
            replaced.is_none(),
            "a lock's previous hold must end before the next begins"
        );
    }
}

impl State {
    /// Returns the number of finished holds to keep; 0 if recording is disabled.
    pub fn holds_kept(&self) -> u32 {
        self.holds.count()
    }

    /// Returns the recorded holds with numbers above `after`, in the order in which they began.
    pub fn holds_after(&self, after: u64) -> impl Iterator<Item = (u64, &StoredHold)> {
        let mut active: BTreeMap<u64, &StoredHold> = BTreeMap::new();
        let all = self.holds.active.values();
        active.extend(
            all.filter(|(number, _)| *number > after)
                .map(|(number, hold)| (*number, hold)),
        );
        let mut finished = self
            .holds
            .finished
            .range(after.saturating_add(1)..)
            .peekable();
        let mut active = active.into_iter().peekable();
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

    pub(crate) fn keep_history(&mut self, count: u32, changes: &mut Changes) -> Response {
        self.holds.keep(count, changes);
        Response::Done
    }

    /// Records the holds that a command began or ended.
    pub(crate) fn record_holds(
        &mut self,
        command: &Command,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let events = changes.events.iter().flat_map(|revision| &revision.events);
        let locks: BTreeSet<Bytes> = events.filter_map(lock_of).collect();
        let end = match command.op {
            Some(Op::Expire(_)) => End::Expired,
            Some(Op::LeaseRevoke(_) | Op::Invalidate(_)) => End::Revoked,
            _ => End::Released,
        };
        for lock in locks {
            let holder = self.holder(&lock);
            let token = holder.as_ref().map(|holder| holder.fencing_token);
            let before = self.holds.active.get(&lock);
            if before.map(|(_, hold)| hold.fencing_token) == token {
                continue;
            }
            self.holds.end(&lock, end, command.time, changes);
            let new_hold = holder.and_then(|it| self.new_hold(lock, &it, command.time, archive));
            if let Some(hold) = new_hold {
                self.holds.begin(hold, changes);
            }
        }
    }

    fn new_hold(
        &self,
        lock: Bytes,
        holder: &Holder,
        from: u64,
        archive: &dyn Archive,
    ) -> Option<StoredHold> {
        let own = self.index.get(&holder.key)?;
        let label = self.index.get(keys::session(own.0.lease).as_bytes());
        let truncate =
            |value: &[u8]| Bytes::copy_from_slice(&value[..value.len().min(VALUE_BYTES_MAX)]);
        let value_of = |visible| with_value(visible, archive, truncate);
        Some(StoredHold {
            lock,
            fencing_token: holder.fencing_token,
            session: own.0.lease,
            label: label.map(value_of).unwrap_or_default(),
            value: value_of(own),
            from,
            ..StoredHold::default()
        })
    }
}

/// Returns the lock whose queue an event joined or left.
fn lock_of(event: &Event) -> Option<Bytes> {
    // With an unchanged lease, only the value changed.
    let leases = [event.kv.lease, event.lease_before()];
    if leases[0] == leases[1] {
        return None;
    }
    let mut leases = leases.into_iter().filter(|lease| *lease != 0);
    let name = leases.find_map(|lease| keys::waiter_directory(&event.kv.key, lease))?;
    if name.starts_with(RESERVED.as_bytes()) || name.len() > NAME_BYTES_MAX {
        return None;
    }
    Some(Bytes::copy_from_slice(lock::strip_readers(name)))
}
