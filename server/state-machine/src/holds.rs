//! Who held which lock, and when: a record that compaction leaves alone.
//!
//! A hold begins when its key becomes the first in line, and ends when it is not any more, whatever client did that. The times
//! come with the entries.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::command::Op;
use baton_proto::log::stored_hold::End;
use baton_proto::log::{Command, StoredHold};
use bytes::Bytes;

use crate::entry::with_value;
use crate::revision::Changes;
use crate::{Archive, Event, Holder, Response, State, place, rows};

/// Longest name of a lock that is recorded.
const NAME_BYTES_MAX: usize = 4096;
/// So much is recorded of what a holder says of itself.
const VALUE_BYTES_MAX: usize = 256;
/// The recipes keep their own keys under this. In its directory `sessions/`, each session has a key that says what it is.
pub(crate) const RECIPES: &[u8] = b"baton.recipes/";
const SESSIONS: &[u8] = b"baton.recipes/sessions";
/// Those who only read under a lock stand in its line behind this.
const READERS: &[u8] = b"/+readers/";

/// The record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Holds {
    /// How many are kept of those that are over. 0: none is recorded.
    count: u32,
    over: BTreeMap<u64, StoredHold>,
    /// By the names of their locks.
    lasting: BTreeMap<Bytes, (u64, StoredHold)>,
    /// The number of the last that began.
    last: u64,
}

impl Holds {
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Takes in what is stored.
    pub fn restore(&mut self, number: u64, hold: StoredHold) {
        self.last = self.last.max(number);
        if hold.end() == End::None {
            self.lasting.insert(hold.lock.clone(), (number, hold));
        } else {
            self.over.insert(number, hold);
        }
    }

    pub fn restore_count(&mut self, count: u32) {
        self.count = count;
    }

    fn keep(&mut self, count: u32, changes: &mut Changes) {
        self.count = count;
        changes.rows.push(rows::history(count));
        if count == 0 {
            let lasting = self.lasting.values().map(|(number, _)| number);
            let all = self.over.keys().chain(lasting);
            changes
                .rows
                .extend(all.map(|number| rows::hold(*number, None)));
            *self = Self::default();
        }
        self.forget(changes);
    }

    /// Forgets the first of those that are over, while there are too many.
    fn forget(&mut self, changes: &mut Changes) {
        while self.over.len() > self.count as usize
            && let Some((number, _)) = self.over.pop_first()
        {
            changes.rows.push(rows::hold(number, None));
        }
    }

    fn end(&mut self, lock: &Bytes, end: End, time: u64, changes: &mut Changes) {
        if let Some((number, mut hold)) = self.lasting.remove(lock) {
            // Another member may have another time.
            hold.until = time.max(hold.from);
            hold.set_end(end);
            changes.rows.push(rows::hold(number, Some(&hold)));
            self.over.insert(number, hold);
            self.forget(changes);
        }
    }

    fn begin(&mut self, hold: StoredHold, changes: &mut Changes) {
        self.last += 1;
        changes.rows.push(rows::hold(self.last, Some(&hold)));
        self.lasting.insert(hold.lock.clone(), (self.last, hold));
    }
}

impl State {
    /// How many holds are remembered that are over; 0 where none are recorded.
    pub fn holds_kept(&self) -> u32 {
        self.holds.count()
    }

    /// The holds that are recorded, with numbers above `after`, in the order in which they began.
    pub fn holds_after(&self, after: u64) -> impl Iterator<Item = (u64, &StoredHold)> {
        let mut lasting: BTreeMap<u64, &StoredHold> = BTreeMap::new();
        let all = self.holds.lasting.values();
        lasting.extend(
            all.filter(|(number, _)| *number > after)
                .map(|(number, hold)| (*number, hold)),
        );
        let mut over = self.holds.over.range(after.saturating_add(1)..).peekable();
        let mut lasting = lasting.into_iter().peekable();
        std::iter::from_fn(move || match (over.peek(), lasting.peek()) {
            (Some((ended, _)), Some((lasts, _))) if lasts < ended => lasting.next(),
            (None, _) => lasting.next(),
            (Some(_), _) => over.next().map(|(number, hold)| (*number, hold)),
        })
    }

    pub(crate) fn keep_history(&mut self, count: u32, changes: &mut Changes) -> Response {
        self.holds.keep(count, changes);
        Response::Done
    }

    /// Takes note of who holds what after a command.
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
            let before = self.holds.lasting.get(&lock);
            if before.map(|(_, hold)| hold.fencing_token) == token {
                continue;
            }
            self.holds.end(&lock, end, command.time, changes);
            let begun = holder.and_then(|it| self.begun(lock, &it, command.time, archive));
            if let Some(hold) = begun {
                self.holds.begin(hold, changes);
            }
        }
    }

    fn begun(
        &self,
        lock: Bytes,
        holder: &Holder,
        from: u64,
        archive: &dyn Archive,
    ) -> Option<StoredHold> {
        let own = self.index.get(&holder.key)?;
        let label = self.index.get(&place(SESSIONS, own.0.lease));
        let cut = |value: &[u8]| Bytes::copy_from_slice(&value[..value.len().min(VALUE_BYTES_MAX)]);
        let some = |visible| with_value(visible, archive, cut);
        Some(StoredHold {
            lock,
            fencing_token: holder.fencing_token,
            session: own.0.lease,
            label: label.map(some).unwrap_or_default(),
            value: some(own),
            from,
            ..StoredHold::default()
        })
    }
}

/// The lock in whose line somebody came or went.
fn lock_of(event: &Event) -> Option<Bytes> {
    // Whoever was there before, and still is, only changed the value.
    let leases = [event.kv.lease, event.lease_before()];
    if leases[0] == leases[1] {
        return None;
    }
    let key = &event.kv.key;
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let name = &key[..slash];
    let is_place = leases
        .iter()
        .any(|lease| *lease != 0 && place(name, *lease) == *key);
    if !is_place || name.starts_with(RECIPES) || name.len() > NAME_BYTES_MAX {
        return None;
    }
    let readers = name.windows(READERS.len()).position(|part| part == READERS);
    Some(Bytes::copy_from_slice(&name[..readers.unwrap_or(slash)]))
}
