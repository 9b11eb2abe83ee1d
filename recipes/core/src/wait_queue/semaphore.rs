//! Fair counting semaphores.
//!
//! ```text
//! baton.recipes/semaphore/<name>/limit                              total number of permits
//! baton.recipes/semaphore/<name>/line/<number>/<permits>/<lease>    holder or waiter
//! baton.recipes/semaphore/<name>/slots/<token>                      slot numbers of a holder that asked for them
//! ```
//!
//! A waiter holds as soon as the older keys leave enough permits for it ([`fits`]), without another write. Holders are therefore
//! always at the front of the queue, and a small request never overtakes a large one. The number distinguishes the holders of
//! one session.
//!
//! Only the first waiter watches the whole semaphore. Every other waiter watches its predecessor, which rewrites its key when it
//! acquires. A key with a version above 1 is thus a holder's. Waiters in the server need no such signal
//! ([`is_server_waiter`]).
//!
//! A `semaphore` parameter is the directory that [`keys::semaphore`] returns.

use baton_proto::etcdserverpb::compare::CompareResult;
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest, TxnResponse};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::keys::{self, LeaseHex};
use super::txn::if_empty;
use crate::txn::{self, if_created, nested, over, put, response, when};

/// Number of failed conditions after which a try joins the queue unconditionally.
const CONFLICTS_MAX: u32 = 3;

/// Prefix of the number in the keys that the server creates.
const SERVER_NUMBER: &str = "s";

/// Returns the key that stores the limit.
pub fn limit_key(semaphore: &str) -> Bytes {
    format!("{semaphore}/limit").into()
}

/// Condition that no holder or waiter of the semaphore has joined after `revision`.
pub fn if_none_joined(semaphore: &str, revision: i64) -> Compare {
    let (start, end) = keys::range(queue(semaphore).as_bytes());
    let is_older = Compare {
        result: CompareResult::Less.into(),
        ..if_created(&start, revision.saturating_add(1))
    };
    over(is_older, end)
}

/// Parses the value of the [`limit_key`], which any client can overwrite.
pub fn parse_limit(value: &[u8]) -> Option<u32> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Returns the directory of the wait queue.
pub fn queue(semaphore: &str) -> String {
    format!("{semaphore}/line")
}

/// Returns the semaphore that a [`queue`] belongs to.
pub(super) fn of_queue(queue: &str) -> Option<&str> {
    queue.strip_suffix("/line")
}

/// Returns the prefix of the semaphore's [`queue`] that contains `key`, if there is one.
pub fn queue_prefix(key: &[u8]) -> Option<&[u8]> {
    let below = key.strip_prefix(keys::SEMAPHORES.as_bytes())?;
    let slash = below.iter().position(|byte| *byte == b'/')?;
    let waiter = below[slash..].strip_prefix(b"/line/")?;
    Some(&key[..key.len() - waiter.len()])
}

/// Returns the directory of the slot keys.
pub fn slots(semaphore: &str) -> String {
    format!("{semaphore}/slots")
}

/// Returns the slot key of the holder with this fencing token.
pub fn slots_key(semaphore: &str, token: i64) -> Bytes {
    format!("{}/{token}", slots(semaphore)).into()
}

/// The number in a waiter's key, which also tells who created the key.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// A client that watches its predecessor.
    Client(u32),
    /// The server, for a `Hold` call.
    Server(u32),
}

pub(super) fn waiter(queue: &str, number: Number, permits: u32, lease: i64) -> Bytes {
    let (origin, number) = match number {
        Number::Client(number) => ("", number),
        Number::Server(number) => (SERVER_NUMBER, number),
    };
    format!("{queue}/{origin}{number}/{permits}/{}", LeaseHex(lease)).into()
}

/// Whether the server created `key`.
pub fn is_server_waiter(key: &[u8]) -> bool {
    let number = key.rsplit(|byte| *byte == b'/').nth(2);
    number.is_some_and(|number| number.starts_with(SERVER_NUMBER.as_bytes()))
}

/// Returns the number of permits that a key holds or waits for. A malformed key counts as one permit.
pub fn permits_of(key: &[u8]) -> u32 {
    let permits = key.rsplit(|byte| *byte == b'/').nth(1);
    permits.and_then(parse_limit).unwrap_or(1)
}

/// [`permits_of`] as the Rust library applies it: a key that is not UTF-8 is malformed, too.
pub fn client_permits_of(key: &[u8]) -> u32 {
    str::from_utf8(key).map_or(1, |_| permits_of(key))
}

/// Whether a waiter for `wanted` permits holds, given the permits of each older key.
pub fn fits(older: impl IntoIterator<Item = u32>, wanted: u32, limit: u32) -> bool {
    older.into_iter().map(u64::from).sum::<u64>() + u64::from(wanted) <= u64::from(limit)
}

/// Returns how many keys at the front of a queue hold permits. `queue` is ordered by create revision.
pub(super) fn holder_count(queue: &[KeyValue], limit: u32) -> usize {
    let mut taken = 0;
    let within_limit = queue.iter().take_while(|pair| {
        taken += u64::from(permits_of(&pair.key));
        taken <= u64::from(limit)
    });
    // Lowering the limit revokes no permits, so a rewritten key and all older keys hold even beyond it.
    let rewritten = queue.iter().rposition(|pair| pair.version > 1);
    let rewritten = rewritten.map_or(0, |last| last + 1);
    within_limit.count().max(rewritten)
}

/// Operation that sets the limit unless it is already set.
pub fn init_limit(semaphore: &str, limit: u32) -> RequestOp {
    let key = limit_key(semaphore);
    let set = put(&key, limit.to_string().into(), 0);
    nested(when(vec![if_created(&key, 0)], vec![set]))
}

/// Returns the transaction that deletes the limit unless the semaphore has holders or waiters. A
/// waiter runs [`init_limit`] in the transaction that creates its key, so it always finds a limit.
pub fn delete(semaphore: &str) -> TxnRequest {
    let is_unused = if_empty(keys::range(queue(semaphore).as_bytes()));
    when(vec![is_unused], vec![txn::delete(&limit_key(semaphore))])
}

/// Returns whether [`delete`] found a limit, or `None` if the semaphore is in use.
pub fn was_deleted(txn: &TxnResponse) -> Option<bool> {
    txn.succeeded.then(|| response::deleted(txn, 0) > 0)
}

/// The next step of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The permits are acquired.
    Hold,
    /// This is the first waiter: watch every key of the semaphore.
    WatchAll,
    /// Watch this predecessor.
    Watch(Bytes),
    /// Read again: the limit is higher than assumed, so too few keys were read.
    Reread,
    /// The request exceeds the limit.
    TooMany,
}

/// A client's request for permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Number of permits requested.
    pub wanted: u32,
    /// The limit as last read. Before the first read, the limit to set if there is none.
    pub limit: u32,
}

impl Request {
    /// Number of older keys to read. One more than the limit proves that the request must wait.
    pub fn read_limit(&self) -> usize {
        usize::try_from(self.limit).map_or(usize::MAX, |limit| limit.saturating_add(1))
    }

    /// Returns the condition under which a try joins the queue, given that `taken` permits were held or requested at revision
    /// `seen`, and that the condition has failed `conflicts` times.
    ///
    /// A transaction cannot count permits. But a revision adds at most one waiter, so the condition admits as many revisions as
    /// there is room for other requests of this size, and concurrent tries do not invalidate each other. A try that keeps
    /// failing it, because unrelated writes use up those revisions, joins unconditionally.
    ///
    /// The condition only keeps hopeless tries from blocking others. After joining, a try must check that it [`fits`] like any
    /// waiter, and leave if it does not.
    pub fn if_room(
        &self,
        semaphore: &str,
        taken: u64,
        seen: i64,
        conflicts: u32,
    ) -> Option<Compare> {
        let free = u64::from(self.limit).saturating_sub(taken);
        let requests = (free / u64::from(self.wanted.max(1))).max(1);
        let last = seen.saturating_add_unsigned(requests - 1);
        (conflicts < CONFLICTS_MAX).then(|| if_none_joined(semaphore, last))
    }

    /// Decides from one snapshot: the stored limit with its mod revision, up to [`read_limit`](Self::read_limit) older keys, and
    /// the newest older key.
    pub fn decide(
        &mut self,
        stored_limit: Option<(u32, i64)>,
        older: &[KeyValue],
        predecessor: Option<KeyValue>,
    ) -> Decision {
        let read_limit = self.read_limit();
        let (limit, limit_set_at) = stored_limit.unwrap_or((self.limit, 0));
        self.limit = limit;
        if self.wanted > limit {
            return Decision::TooMany;
        }
        if older.len() >= read_limit && self.read_limit() > read_limit {
            return Decision::Reread;
        }
        let Some(predecessor) = predecessor else {
            return Decision::Hold;
        };
        let taken = || older.iter().map(|pair| client_permits_of(&pair.key));
        if fits(taken(), self.wanted, limit) {
            return Decision::Hold;
        }
        // A predecessor that holds, or may have acquired before the limit was lowered, will not rewrite its key again.
        let is_first = fits(taken(), 0, limit)
            || predecessor.version > 1
            || predecessor.create_revision < limit_set_at;
        match is_first {
            true => Decision::WatchAll,
            false => Decision::Watch(predecessor.key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(permits: u32, create_revision: i64, version: i64) -> KeyValue {
        KeyValue {
            key: waiter("s/line", Number::Client(0), permits, create_revision),
            create_revision,
            version,
            ..KeyValue::default()
        }
    }

    /// Decides for a request behind `older`, with a limit of 3 that was set at revision 5.
    fn decide(wanted: u32, older: &[KeyValue]) -> Decision {
        Request { wanted, limit: 99 }.decide(Some((3, 5)), older, older.last().cloned())
    }

    #[test]
    fn a_waiter_holds_when_older_keys_leave_enough_permits() {
        assert_eq!(decide(3, &[]), Decision::Hold);
        assert_eq!(decide(1, &[pair(2, 7, 1)]), Decision::Hold);
        assert_eq!(decide(2, &[pair(2, 7, 1)]), Decision::WatchAll);
        assert_eq!(decide(4, &[]), Decision::TooMany);
    }

    #[test]
    fn a_small_request_does_not_overtake_a_large_one() {
        let queue = [pair(2, 7, 1), pair(2, 8, 1), pair(1, 9, 1)];
        let predecessor = queue[1].key.clone();
        assert_eq!(decide(1, &queue[..2]), Decision::Watch(predecessor));
        assert_eq!(holder_count(&queue, 3), 1);
    }

    #[test]
    fn holders_keep_their_permits_when_the_limit_is_lowered() {
        let rewritten = [pair(2, 7, 2), pair(2, 8, 2)];
        assert_eq!(holder_count(&rewritten, 3), 2);
        assert_eq!(decide(1, &rewritten), Decision::WatchAll);
        let older_than_the_limit = [pair(2, 3, 1), pair(2, 4, 1)];
        assert_eq!(decide(1, &older_than_the_limit), Decision::WatchAll);
    }

    #[test]
    fn only_the_limit_bounds_the_number_of_holders() {
        let older = vec![pair(1, 7, 1); 10_001];
        let (wanted, limit) = (1, 20_000);
        let decision = Request { wanted, limit }.decide(None, &older, older.last().cloned());
        assert_eq!(decision, Decision::Hold);
    }

    #[test]
    fn a_higher_limit_than_assumed_needs_another_read() {
        let (wanted, limit) = (1, 1);
        let mut request = Request { wanted, limit };
        let older = [pair(1, 7, 1), pair(1, 8, 1)];
        let mut decide = || request.decide(Some((3, 0)), &older, older.last().cloned());
        assert_eq!([decide(), decide()], [Decision::Reread, Decision::Hold]);
    }
}
