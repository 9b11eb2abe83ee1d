//! Updates the [hold history](crate::holds) from the events of an applied entry.

use std::collections::BTreeSet;

use baton_proto::log::command::Op;
use baton_proto::log::stored_hold::End;
use baton_proto::log::{Caller, Command, StoredHold};
use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::{keys, lock};
use bytes::Bytes;

use crate::applied::Changes;
use crate::entry::with_value;
use crate::{Archive, Event, Holder, NUMBERED_WRITERS_LEVEL, Response, State};

/// First feature level at which a command's caller can name the end of a hold.
const NAMED_ENDS_LEVEL: u32 = 22;
/// Locks with longer names are not recorded.
const NAME_BYTES_MAX: usize = 4096;
/// Values and labels are truncated to this length.
const VALUE_BYTES_MAX: usize = 256;

impl State {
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
        let locks: BTreeSet<Bytes> = events.filter_map(|it| lock_of(it, command.level)).collect();
        let named = command.caller.as_ref().map_or(End::None, Caller::hold_end);
        let end = match command.op {
            Some(Op::Expire(_)) => End::Expired,
            Some(Op::LeaseRevoke(_) | Op::Invalidate(_)) => End::Revoked,
            _ if named != End::None && command.level >= NAMED_ENDS_LEVEL => named,
            _ => End::Released,
        };
        for lock in locks {
            let holder = self.holder_at(&lock, command.level);
            let token = holder.as_ref().map(|holder| holder.fencing_token);
            let before = self.holds.active(&lock);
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
fn lock_of(event: &Event, level: u32) -> Option<Bytes> {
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
    let name = match level >= NUMBERED_WRITERS_LEVEL {
        true => lock::strip_writer(name),
        false => name,
    };
    Some(Bytes::copy_from_slice(lock::strip_readers(name)))
}
