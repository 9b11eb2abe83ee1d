//! The log commands that begin and end a session's hold in wait queues.
//!
//! A command has the effect of its [transaction](crate::session_holds), but names each key once.
//! The state machine evaluates the conditions first, and builds only the writes that take effect.
//!
//! Every member runs this code when it applies an entry. Changing what a command writes needs a new
//! feature level, also if the change is in [`Entry::for_session`] or [`hold_ids::retire`].

use baton_proto::etcdserverpb::{Compare, RequestOp};
use baton_proto::log::{AcquireHold, ReleaseHold};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::hold_ids::{self, WINDOW, parse_watermark};
use crate::priority::SMALL_BYTES;
use crate::session_holds::{
    Attempt, Ended, Entered, StoredHold, ended_key, if_unused, link_key, record_key,
};
use crate::txn::{delete, if_created, put};
use crate::wait_queue::keys::Range;
use crate::wait_queue::{Entry, Position, Rule};

/// Maximum size of an [`AcquireHold`]. It keeps each put small, so that the command may use the
/// storage reserve, and bounds the copies of a multi-lock's value.
pub const ACQUIRE_BYTES_MAX: usize = SMALL_BYTES / 2;

/// The keys as they are before a command.
pub trait View {
    /// Evaluates a condition.
    fn is_true(&self, condition: &Compare) -> bool;
    /// Reads a key.
    fn get(&self, key: &Bytes) -> Option<KeyValue>;
    /// Counts the keys in a range.
    fn count(&self, range: Range) -> u64;
}

/// Returns the attempt that `command` stands for, or `None` unless its keys are in wait queues.
pub fn attempt(command: &AcquireHold) -> Option<Attempt> {
    let record = command.record.clone()?;
    let position = |key: &Bytes| {
        let mut position = Position::parse(key, command.lease)?;
        if let Rule::Permits(request) = &mut position.rule {
            request.limit = command.limit;
        }
        Some(position)
    };
    let positions: Option<Vec<_>> = record.keys.iter().map(position).collect();
    let entry = Entry {
        positions: &positions?,
        lease: command.lease,
        value: &command.value,
    };
    Some(Attempt {
        record,
        plan: entry.for_session(command.is_try),
        is_last: command.is_try,
    })
}

/// Returns the outcome of an acquisition, and the writes to make at `revision`. Returns `None` if
/// the command is malformed.
pub fn acquire(
    command: &AcquireHold,
    view: &impl View,
    revision: i64,
) -> Option<(Entered, Vec<RequestOp>)> {
    let (lease, id) = (command.lease, command.id);
    let all = |conditions: &[Compare]| conditions.iter().all(|it| view.is_true(it));
    let key = record_key(lease, id);
    if !all(&if_unused(lease, id, &key)) {
        let is_open = view.get(&ended_key(lease)).is_some();
        return Some((Entered::used(view.get(&key).as_ref(), is_open), Vec::new()));
    }
    let Attempt {
        mut record,
        plan,
        is_last,
    } = attempt(command)?;
    if !all(&plan.conditions) {
        let writes = is_last.then(|| retire(lease, id, view));
        return Some((Entered::Refused, writes.unwrap_or_default()));
    }
    record.is_immediate = plan.if_free.as_deref().is_some_and(all);
    let store = put(&key, record.encode_to_vec().into(), lease);
    let link = link_key(lease, id, record.parent).map(|key| put(&key, Bytes::new(), lease));
    let writes = [store].into_iter().chain(link).chain(plan.writes);
    let hold = StoredHold {
        lease,
        id,
        token: revision,
        record,
        stage: None,
    };
    Some((Entered::Created(hold), writes.collect()))
}

/// Returns the command that ends `hold`, unless it is a registration or has a priority.
pub fn release_of(hold: &StoredHold) -> Option<ReleaseHold> {
    (hold.registered_key().is_none() && hold.candidate().is_none()).then(|| ReleaseHold {
        lease: hold.lease,
        id: hold.id,
        token: hold.token,
        keys: hold.record.keys.clone(),
        parent: hold.record.parent,
    })
}

/// Returns the outcome of a release, and its writes.
pub fn release(command: &ReleaseHold, view: &impl View) -> (Ended, Vec<RequestOp>) {
    let (lease, id) = (command.lease, command.id);
    let is_own = |key: &Bytes| view.is_true(&if_created(key, command.token));
    let record = record_key(lease, id);
    if !is_own(&record) {
        return (Ended::Outdated, Vec::new());
    }
    let mut writes = Vec::from_iter(command.keys.iter().filter(|key| is_own(key)).map(delete));
    let ended = match writes.len() == command.keys.len() {
        true => Ended::Released,
        false => Ended::Lost,
    };
    writes.extend(link_key(lease, id, command.parent).iter().map(delete));
    writes.push(delete(&record));
    writes.extend(retire(lease, id, view));
    (ended, writes)
}

fn retire(lease: i64, id: u64, view: &impl View) -> Vec<RequestOp> {
    let stored = view.get(&ended_key(lease));
    let watermark = stored.map_or(0, |pair| parse_watermark(&pair.value));
    hold_ids::retire(lease, id, watermark, WINDOW, |range| view.count(range))
}
