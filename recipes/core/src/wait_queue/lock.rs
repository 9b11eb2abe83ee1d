//! Exclusive, shared and multi-locks.
//!
//! ```text
//! <name>/<lease>                      exclusive: holds when no key in <name>/ is older
//! <name>/+writers/<number>/<lease>    exclusive, for a client-renewed session that is already in the queue
//! <name>/+readers/<number>/<lease>    shared: holds when no exclusive key is older
//! ```
//!
//! A waiter watches only the newest key that blocks it, so a release wakes one client and not the herd. Readers are in the
//! same queue as writers, so a client that knows only etcd's layout sees a read-locked lock as held. The number distinguishes
//! the readers of one session.
//!
//! A writer that may downgrade creates a standby reader key together with its exclusive key, and downgrades by deleting the
//! exclusive key.
//!
//! A multi-lock creates its keys in one transaction. Two multi-locks therefore have the same order in every queue that they
//! share, and cannot deadlock.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::election;
use super::keys::{self, Range};
use crate::RESERVED;
use crate::name::{READERS, WRITERS};
use crate::txn::{delete, if_created, nested, when};

/// Maximum number of locks in a multi-lock. etcd allows 128 operations in a transaction, and each lock needs two.
pub const MULTI_LOCK_MAX: usize = 60;

/// Returns the key of a numbered writer.
pub(super) fn writer(name: &str, number: u32, lease: i64) -> Bytes {
    format!("{name}/{WRITERS}/{number}/{}", keys::LeaseHex(lease)).into()
}

/// Returns the directory of a lock's readers.
pub fn readers(name: &[u8]) -> Vec<u8> {
    [name, b"/", READERS.as_bytes()].concat()
}

/// Returns the directory of a lock's numbered writers.
pub fn writers(name: &[u8]) -> Vec<u8> {
    [name, b"/", WRITERS.as_bytes()].concat()
}

/// Returns the key of a reader.
pub(super) fn reader(name: &str, number: u32, lease: i64) -> Bytes {
    format!("{name}/{READERS}/{number}/{}", keys::LeaseHex(lease)).into()
}

/// Returns the ranges of a lock's queue before and after its readers. Only keys that no recipe writes can be in the first.
pub fn exclusive_ranges(name: &[u8]) -> [Range; 2] {
    let (start, end) = keys::range(name);
    let (readers, readers_end) = keys::range(&self::readers(name));
    [(start, readers), (readers_end, end)]
}

/// Returns the lock's name if `directory` is that of a reader's key, `<name>/+readers/<number>`.
pub fn read_lock_of(directory: &str) -> Option<&str> {
    numbered_lock_of(directory, READERS)
}

/// Returns the lock's name if `directory` is that of a numbered writer's key, `<name>/+writers/<number>`.
pub fn write_lock_of(directory: &str) -> Option<&str> {
    numbered_lock_of(directory, WRITERS)
}

/// Returns the name of the lock whose waiter, of any kind, has its key in `directory`.
pub fn of_directory(directory: &str) -> &str {
    let numbered = read_lock_of(directory).or_else(|| write_lock_of(directory));
    numbered.unwrap_or(directory)
}

/// Splits a waiter's key into the name of its lock and the lease that it is named after, in any hexadecimal spelling.
pub fn split_key(key: &[u8]) -> Option<(&str, i64)> {
    let (directory, lease) = str::from_utf8(key).ok()?.rsplit_once('/')?;
    let lease = i64::from_str_radix(lease, 16).ok()?;
    Some((of_directory(directory), lease))
}

/// Returns the lock or election that `key`, which is attached to `lease`, holds or waits for. Ignores reserved keys.
pub fn of_key(key: &[u8], lease: i64) -> Option<&str> {
    let (name, named_lease) = split_key(key)?;
    let is_lock = !name.is_empty() && !key.starts_with(RESERVED.as_bytes());
    (is_lock && lease != 0 && lease == named_lease).then_some(name)
}

/// Whether `key`, which is attached to `lease`, is a session's holder or waiter of the lock `name`.
pub fn is_waiter(name: &[u8], key: &[u8], lease: i64) -> bool {
    let is_numbered = |directory| {
        str::from_utf8(directory).is_ok_and(|directory| of_directory(directory).as_bytes() == name)
    };
    let directory = keys::waiter_directory(key, lease);
    lease != 0 && directory.is_some_and(|directory| directory == name || is_numbered(directory))
}

/// Returns the lock's name if `directory` is that of a numbered writer's key, and otherwise all of `directory`.
///
/// The state machine finds holders with this, so the result must not change for any input.
pub fn strip_writer(directory: &[u8]) -> &[u8] {
    let name = str::from_utf8(directory).ok().and_then(write_lock_of);
    name.map_or(directory, str::as_bytes)
}

fn numbered_lock_of<'a>(directory: &'a str, segment: &str) -> Option<&'a str> {
    let (numbered, number) = directory.rsplit_once('/')?;
    number.parse::<u32>().ok()?;
    numbered.strip_suffix(segment)?.strip_suffix('/')
}

/// Whether `key` is under `<name>/+readers/`, and so outside the [`exclusive_ranges`] for which the readers of `name` wait.
pub fn is_reader(name: &str, key: &[u8]) -> bool {
    let mut parts = [name, "/", READERS, "/"].into_iter();
    let rest = parts.try_fold(key, |rest, part| rest.strip_prefix(part.as_bytes()));
    rest.is_some()
}

/// Returns a waiter's directory up to its first `/+readers/`, or all of it if there is none.
///
/// The state machine records holds under this name, so the result must not change for any input.
pub fn strip_readers(directory: &[u8]) -> &[u8] {
    let is_readers =
        |part: &[u8]| matches!(part, [b'/', segment @ .., b'/'] if segment == READERS.as_bytes());
    let end = directory.windows(READERS.len() + 2).position(is_readers);
    &directory[..end.unwrap_or(directory.len())]
}

/// Returns how many waiters at the front of a queue hold the lock: one writer, or all readers before the first writer.
///
/// `is_reader` has one item for each waiter, oldest first.
pub fn holder_count(mut is_reader: impl Iterator<Item = bool>) -> usize {
    match is_reader.next() {
        None => 0,
        Some(false) => 1,
        Some(true) => 1 + is_reader.take_while(|is_reader| *is_reader).count(),
    }
}

/// Deletes all keys of one holder, waiter or candidate, or none of them. A candidate also loses a leader key that a handover has
/// just created, which it could no longer recognize as its own.
pub fn force_release(keys: &[KeyValue], create_revision: i64) -> TxnRequest {
    let withdraw = |pair: &KeyValue| {
        let (_, leader) = election::leader_key_of(&pair.key)?;
        let is_rewritten = pair.mod_revision > create_revision;
        let is_same_term = is_rewritten.then(|| if_created(&leader, pair.mod_revision));
        let withdraw = vec![election::withdraw(&pair.key, &leader)];
        Some(nested(when(Vec::from_iter(is_same_term), withdraw)))
    };
    let exist = keys.iter().map(|it| if_created(&it.key, create_revision));
    let deletions = keys.iter().map(|pair| delete(&pair.key));
    let ops = keys.iter().filter_map(withdraw).chain(deletions);
    when(exist.collect(), ops.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_writer_or_the_leading_readers_hold() {
        let holders = |queue: &str| holder_count(queue.chars().map(|mode| mode == 'r'));
        assert_eq!(["", "wr", "ww", "rrwr"].map(holders), [0, 1, 1, 2]);
    }

    #[test]
    fn all_reader_checks_agree_on_the_keys_that_recipes_write() {
        let (shared, exclusive) = (reader("a/b", 7, 31), keys::waiter(b"a/b", 31));
        for (key, expected) in [(shared, true), (exclusive, false)] {
            assert_eq!(is_reader("a/b", &key), expected);
            let directory = keys::waiter_directory(&key, 31).unwrap();
            assert_eq!(strip_readers(directory), b"a/b");
        }
    }

    #[test]
    fn only_keys_named_after_their_lease_in_the_lock_or_its_numbered_directories_are_waiters() {
        for key in ["a/1f", "a/+readers/7/1f", "a/+writers/7/1f"] {
            assert!(is_waiter(b"a", key.as_bytes(), 31), "{key}");
            assert!(!is_waiter(b"a", key.as_bytes(), 30), "{key}");
        }
        for key in [
            "a/b/1f",
            "a/+writers/1f",
            "a/+writers/x/1f",
            "a/b/+writers/7/1f",
        ] {
            assert!(!is_waiter(b"a", key.as_bytes(), 31), "{key}");
        }
    }

    #[test]
    fn only_keys_named_after_their_lease_are_locks() {
        assert_eq!(of_key(b"a/b/1f", 31), Some("a/b"));
        assert_eq!(of_key(b"a/-5", -5), Some("a"));
        assert_eq!(of_key(b"a/+readers/2/1f", 31), Some("a"));
        assert_eq!(of_key(b"a/+writers/2/1f", 31), Some("a"));
        assert_eq!(of_key(b"a/1f", 0), None);
        assert_eq!(of_key(b"a/1f", 30), None);
        assert_eq!(of_key(b"1f", 31), None);
        assert_eq!(of_key(b"baton.recipes/sessions/1f", 31), None);
    }

    #[test]
    fn the_range_after_the_readers_has_every_exclusive_waiter_and_no_reader() {
        let [_, (start, end)] = exclusive_ranges(b"a");
        let contains = |key: &'static str| (&start..&end).contains(&&Bytes::from(key));
        for key in ["a/1f", "a/-5", "a/+writers/2/1f", "a/state", "a/ö"] {
            assert!(contains(key), "{key}");
        }
        for key in ["a/+readers/0/1f", "a/+readers/17/-5", "a", "a0"] {
            assert!(!contains(key), "{key}");
        }
    }
}
