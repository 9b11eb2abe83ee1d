//! Key layout of wait queues, sessions and markers.
//!
//! ```text
//! <name>/<lease>                                   exclusive holder or waiter, as in etcd
//! baton.recipes/release-requests/<name>/<lease>    marker: the holder is asked to release <name>
//! baton.recipes/taken-over/<key>                   marker: another call has resumed the hold of <key>
//! baton.recipes/taken-over/calls/<lease>/<id>      marker: a retry has superseded the call with this request ID
//! baton.recipes/sessions/<lease>                   a session's label
//! baton.recipes/lanes/<lease>/<lane>               deduplicates a session's transactions
//! baton.recipes/lanes/<lease>/nested/<other>       the session waits for its nested command, which has the session <other>
//! baton.recipes/lanes/<lease>/waits/<outer>-<own>  the hold with the token <outer> encloses the waiter with the token <own>
//! ```
//!
//! Readers, permits and candidates are in [`lock`](super::lock), [`semaphore`](super::semaphore) and
//! [`election`](super::election). A *directory* is a key prefix without its trailing slash.

use std::fmt;

use bytes::Bytes;

use crate::name::escape;

/// Prefix of release requests.
pub const RELEASE_REQUESTS: &str = "baton.recipes/release-requests/";
/// Prefix of the candidates of all elections.
pub const CANDIDATES: &str = "baton.recipes/candidates/";
/// Prefix of all semaphores.
pub const SEMAPHORES: &str = "baton.recipes/semaphore/";
/// Prefix of session labels.
pub const SESSIONS: &str = "baton.recipes/sessions/";
/// Prefix of deduplication lanes.
const LANES: &str = "baton.recipes/lanes/";
/// Prefix of [`taken_over`] markers.
pub const TAKEN_OVER: &str = "baton.recipes/taken-over/";

/// Length of the longest [`LeaseHex`]: a sign and 16 digits.
const LEASE_HEX_MAX: usize = 17;

/// The `key` and `range_end` of a request.
pub type Range = (Bytes, Bytes);

/// Formats a lease ID as it appears in keys. Like Go's `%x`, it prints a sign and the magnitude.
#[derive(Clone, Copy, Debug)]
pub struct LeaseHex(pub i64);

impl LeaseHex {
    /// Passes the text to `read`. Every lock builds and parses many keys, and `write!` is slow.
    fn with<T>(self, read: impl FnOnce(&str) -> T) -> T {
        let magnitude = self.0.unsigned_abs();
        let digits = (magnitude | 1).ilog2() as usize / 4 + 1;
        let mut text = [b'-'; LEASE_HEX_MAX];
        for (at, digit) in text.iter_mut().rev().take(digits).enumerate() {
            *digit = b"0123456789abcdef"[(magnitude >> (4 * at)) as usize % 16];
        }
        let text = &text[LEASE_HEX_MAX - digits - usize::from(self.0 < 0)..];
        read(str::from_utf8(text).expect("the digits are ASCII"))
    }
}

impl fmt::Display for LeaseHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(|text| f.write_str(text))
    }
}

/// Returns the prefix of all keys in `directory`.
pub fn prefix(directory: &str) -> String {
    format!("{directory}/")
}

/// Returns the range of all keys that start with `<directory>/`.
pub fn range(directory: &[u8]) -> Range {
    let bound = |last: u8| Bytes::from([directory, &[last]].concat());
    (bound(b'/'), bound(b'/' + 1))
}

/// Splits a key at its last slash into its directory and its last segment.
pub fn split_last(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    Some((&key[..slash], &key[slash + 1..]))
}

/// Returns the key with which the session of `lease` waits for or holds `name`.
pub fn waiter(name: &[u8], lease: i64) -> Bytes {
    LeaseHex(lease).with(|lease| [name, b"/", lease.as_bytes()].concat().into())
}

/// Returns the directory of `key`, if the key is named after `lease` like a [`waiter`].
pub fn waiter_directory(key: &[u8], lease: i64) -> Option<&[u8]> {
    let (directory, name) = split_last(key)?;
    LeaseHex(lease).with(|lease| (lease.as_bytes() == name).then_some(directory))
}

/// Returns the directory of an election's candidates.
pub fn candidates(election: &str) -> String {
    format!("{CANDIDATES}{}", escape(election))
}

/// Returns the directory of a semaphore.
pub fn semaphore(name: &str) -> String {
    format!("{SEMAPHORES}{name}")
}

/// Returns the key that holds a session's label.
pub fn session(lease: i64) -> String {
    format!("{SESSIONS}{}", LeaseHex(lease))
}

/// Returns the directory of a session's lanes and its other private keys.
pub fn lanes(lease: i64) -> String {
    // Leaves room for the rest of a key.
    LeaseHex(lease).with(|lease| String::with_capacity(64) + LANES + lease)
}

/// Returns the key of one of a session's deduplication lanes.
pub fn lane(lease: i64, lane: u64) -> String {
    format!("{}/{lane:016x}", lanes(lease))
}

/// The resource name with which the wait-for graph reports that a session waits for its [`nested`] command.
pub const NESTED_COMMAND: &str = "baton.recipes/nested-command";

/// Returns the directory of a session's [`nested`] keys. It is among the lanes, so permissions on session keys cover it.
pub fn nested_directory(ancestor: i64) -> String {
    format!("{}/nested", lanes(ancestor))
}

/// Returns the key that records that the session `ancestor` releases nothing until the session `descendant` has finished.
pub fn nested(ancestor: i64, descendant: i64) -> String {
    format!("{}/{}", nested_directory(ancestor), LeaseHex(descendant))
}

/// Returns the descendant of a [`nested`] key.
pub fn descendant(key: &[u8]) -> Option<i64> {
    let (_, digits) = split_last(key)?;
    i64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// Returns the directory of a session's [`nested_wait`] keys.
pub fn nested_waits(lease: i64) -> String {
    format!("{}/waits", lanes(lease))
}

/// Returns the key that records that a session keeps its hold with the token `outer` for as long as
/// it waits with the token `waiter`.
pub fn nested_wait(lease: i64, outer: i64, waiter: i64) -> String {
    format!("{}/{outer}-{waiter}", nested_waits(lease))
}

/// Returns the tokens of the hold and the waiter in a [`nested_wait`] key. The hold is older, so
/// these keys alone never form a cycle.
pub fn parse_nested_wait(key: &[u8]) -> Option<(i64, i64)> {
    let (outer, waiter) = str::from_utf8(split_last(key)?.1).ok()?.split_once('-')?;
    Some((outer.parse().ok()?, waiter.parse().ok()?)).filter(|(outer, waiter)| outer < waiter)
}

/// Returns the lease of a [`session`] or [`lane`] key, if the key spells it canonically.
pub fn session_lease(key: &[u8]) -> Option<i64> {
    let key = str::from_utf8(key).ok()?;
    let lane = || Some(key.strip_prefix(LANES)?.split_once('/')?.0);
    let digits = key.strip_prefix(SESSIONS).or_else(lane)?;
    let lease = i64::from_str_radix(digits, 16).ok()?;
    // 0 means "no lease", and would let anyone write a key that never expires.
    (lease != 0 && LeaseHex(lease).with(|text| text == digits)).then_some(lease)
}

/// Returns the key that asks the holder with this lease to release `name`.
pub fn release_request(name: &str, lease: i64) -> Bytes {
    LeaseHex(lease).with(|lease| [RELEASE_REQUESTS, name, "/", lease].concat().into())
}

/// Returns the key that marks the hold of `key` as resumed by another call.
pub fn taken_over(key: &[u8]) -> Bytes {
    [TAKEN_OVER.as_bytes(), key].concat().into()
}

/// Returns the name under which a retried call writes its [`taken_over`] marker. No key with this name exists.
pub fn call(lease: i64, request_id: &[u8]) -> Bytes {
    let session = format!("calls/{}/", LeaseHex(lease));
    [session.as_bytes(), request_id].concat().into()
}

/// Returns the key of the hold that a marker refers to, or `None` if `key` is not a marker.
pub(super) fn marked(key: &[u8]) -> Option<&[u8]> {
    let release_request = key.strip_prefix(RELEASE_REQUESTS.as_bytes());
    release_request.or_else(|| key.strip_prefix(TAKEN_OVER.as_bytes()))
}

/// Whether `key` is a marker: a message about a hold that is attached to the holder's lease without the holder's consent.
pub fn is_marker(key: &[u8]) -> bool {
    marked(key).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_spelled_as_its_sign_and_its_magnitude() {
        for lease in [0, 1, 15, 16, -1, -256, i64::MAX, i64::MIN] {
            let sign = if lease < 0 { "-" } else { "" };
            let expected = format!("{sign}{:x}", lease.unsigned_abs());
            assert_eq!(LeaseHex(lease).to_string(), expected);
        }
    }

    #[test]
    fn a_waiter_key_has_the_lease_as_go_prints_it() {
        assert_eq!(waiter(b"a/b", 31), "a/b/1f");
        assert_eq!(waiter(b"a", i64::MIN), "a/-8000000000000000");
        assert_eq!(waiter_directory(b"a/b/1f", 31), Some(&b"a/b"[..]));
        assert_eq!(waiter_directory(b"a/01f", 31), None);
    }
}
