//! The row encoding of the state in the state store.
//!
//! | Table | Key | Value |
//! |---|---|---|
//! | Rev | revision key, `t` appended on a tombstone | `mvccpb.KeyValue`; of a tombstone only the key |
//! | Meta | `alarm/` member (8 bytes) type (1 byte) | empty; one byte where it concerns the member alone |
//! | Meta | `answer/` number (8 bytes) | `log.StoredAnswer` |
//! | Meta | `auth` | `log.StoredAuth` |
//! | Meta | `auth/role/` name | `authpb.Role` |
//! | Meta | `auth/session/` lease id (8 bytes) | `log.SessionBinding` |
//! | Meta | `auth/user/` name | `authpb.User` |
//! | Meta | `compact` | compact revision (8 bytes) |
//! | Meta | `evicted/` number (8 bytes) | `log.EvictedRequests` |
//! | Meta | `guard/` prefix | the name of its lock |
//! | Meta | `history` | how many holds are remembered (4 bytes) |
//! | Meta | `hold/` number (8 bytes) | `log.StoredHold` |
//! | Meta | `lease/` id (8 bytes) | `log.StoredLease` |
//! | Meta | `member/` id (8 bytes) | `log.StoredMember` |
//! | Meta | `quota/` `log.QuotaSubject` | `log.QuotaLimits` |
//! | Meta | `v2/` … | see [`v2`](crate::v2) |
//!
//! The revision of the store has no row of its own: compaction never removes what lies above the
//! compact revision, so it is the highest revision among the rows, or the compact revision.
//! Numbers are big-endian, so that key order is number order.

use baton_proto::authpb::{Permission, Role, User};
use baton_proto::etcdserverpb as pb;
use baton_proto::log::{
    EvictedRequests, QuotaSubject, SessionBinding, StoredAuth, StoredHold, StoredLease,
    StoredMember,
};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use crate::{RowChange, Table};

/// Bytes of a revision key, without the mark of a tombstone.
pub(crate) const REV_KEY_LEN: usize = 17;
pub(crate) const TOMBSTONE_MARK: u8 = b't';

pub(crate) const ALARM: &[u8] = b"alarm/";
pub(crate) const DEDUP: &[u8] = b"answer/";
pub(crate) const AUTH: &[u8] = b"auth";
pub(crate) const AUTH_ROLE: &[u8] = b"auth/role/";
pub(crate) const AUTH_SESSION: &[u8] = b"auth/session/";
pub(crate) const AUTH_USER: &[u8] = b"auth/user/";
/// Key of the row in [`Table::Meta`] that holds the compact revision.
pub const COMPACT: &[u8] = b"compact";
pub(crate) const EVICTED: &[u8] = b"evicted/";
pub(crate) const GUARD: &[u8] = b"guard/";
pub(crate) const HISTORY: &[u8] = b"history";
pub(crate) const HOLD: &[u8] = b"hold/";
pub(crate) const LEASE: &[u8] = b"lease/";
pub(crate) const MEMBER: &[u8] = b"member/";
pub(crate) const QUOTA: &[u8] = b"quota/";
/// Prefix of the server layer's rows, which the state machine ignores.
pub(crate) const SERVER: &[u8] = b"server/";

/// The position of a change in the history: its revision and sub-revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rev {
    /// The revision.
    pub main: i64,
    /// Zero-based index of the change within the revision.
    pub sub: i64,
}

impl Rev {
    /// The key of the row of a pair written here, in [`Table::Rev`]. (Tombstones have one byte more.)
    pub fn row_key(self) -> [u8; REV_KEY_LEN] {
        let mut key = [b'_'; REV_KEY_LEN];
        key[..8].copy_from_slice(&self.main.to_be_bytes());
        key[9..].copy_from_slice(&self.sub.to_be_bytes());
        key
    }

    /// Reads a row key of [`Table::Rev`]; the flag tells whether it is a tombstone. `None` if it is
    /// not a row key.
    pub fn from_row_key(key: &[u8]) -> Option<(Rev, bool)> {
        let (rev, mark) = key.split_at_checked(REV_KEY_LEN)?;
        let tombstone = match mark {
            [] => false,
            [TOMBSTONE_MARK] => true,
            _ => return None,
        };
        if rev[8] != b'_' {
            return None;
        }
        let main = i64::from_be_bytes(rev[..8].try_into().ok()?);
        let sub = i64::from_be_bytes(rev[9..].try_into().ok()?);
        (main > 0 && (0..=i64::from(u32::MAX)).contains(&sub))
            .then_some((Rev { main, sub }, tombstone))
    }
}

/// Encodes the row of a pair. Key and value of the returned pair are slices of the row, so that
/// keeping them does not keep the frame of the request alive.
pub(crate) fn put(rev: Rev, mut kv: KeyValue) -> (RowChange, KeyValue) {
    let mut row = Vec::with_capacity(REV_KEY_LEN + kv.encoded_len());
    row.extend_from_slice(&rev.row_key());
    kv.encode_raw(&mut row);
    let row = Bytes::from(row);
    if !kv.key.is_empty() {
        let at = REV_KEY_LEN + 1 + prost::length_delimiter_len(kv.key.len());
        kv.key = row.slice(at..at + kv.key.len());
    }
    if !kv.value.is_empty() {
        // Only the lease field is encoded after the value.
        let lease = KeyValue {
            lease: kv.lease,
            ..Default::default()
        };
        let end = row.len() - lease.encoded_len();
        kv.value = row.slice(end - kv.value.len()..end);
    }
    let change = RowChange {
        table: Table::Rev,
        key: row.slice(..REV_KEY_LEN),
        value: Some(row.slice(REV_KEY_LEN..)),
    };
    (change, kv)
}

/// Derives the length of a pair's value from the size of its [row](put), because the value may not be cached. The key and
/// value of `metadata` are ignored.
pub(crate) fn value_len(key_len: usize, metadata: &KeyValue, row_bytes: usize) -> usize {
    // A field takes a one-byte tag and a varint, and is omitted if it is zero or empty.
    let field = |number: u64| usize::from(number != 0) * (1 + encoded_len_varint(number));
    let numbers = [
        key_len as u64,
        metadata.create_revision.cast_unsigned(),
        metadata.mod_revision.cast_unsigned(),
        metadata.version.cast_unsigned(),
        metadata.lease.cast_unsigned(),
    ];
    let others = REV_KEY_LEN + key_len + numbers.into_iter().map(field).sum::<usize>();
    let encoded = row_bytes.saturating_sub(others);
    let mut lens = (0..=encoded).rev();
    lens.find(|len| len + field(*len as u64) <= encoded)
        .unwrap_or(0)
}

/// Encodes the row of a tombstone. The returned key is a slice of it.
pub(crate) fn tombstone(rev: Rev, key: &[u8]) -> (RowChange, Bytes) {
    let mut row = Vec::with_capacity(REV_KEY_LEN + 12 + key.len());
    row.extend_from_slice(&rev.row_key());
    row.push(TOMBSTONE_MARK);
    if !key.is_empty() {
        encode_key(1, WireType::LengthDelimited, &mut row);
        encode_varint(key.len() as u64, &mut row);
        row.extend_from_slice(key);
    }
    let row = Bytes::from(row);
    let change = RowChange {
        table: Table::Rev,
        key: row.slice(..=REV_KEY_LEN),
        value: Some(row.slice(REV_KEY_LEN + 1..)),
    };
    (change, row.slice(row.len() - key.len()..))
}

/// Returns the row key for `rev`.
pub(crate) fn rev_key(rev: Rev, tombstone: bool) -> Bytes {
    // Exact capacity, or the conversion to `Bytes` would allocate again.
    let mut key = Vec::with_capacity(REV_KEY_LEN + usize::from(tombstone));
    key.extend_from_slice(&rev.row_key());
    if tombstone {
        key.push(TOMBSTONE_MARK);
    }
    key.into()
}

/// Returns the deletion of the row at `rev`.
pub(crate) fn removed_rev(rev: Rev, tombstone: bool) -> RowChange {
    RowChange {
        table: Table::Rev,
        key: rev_key(rev, tombstone),
        value: None,
    }
}

fn meta(prefix: &[u8], number: u64, value: Option<Bytes>) -> RowChange {
    let mut key = prefix.to_vec();
    key.extend_from_slice(&number.to_be_bytes());
    RowChange {
        table: Table::Meta,
        key: key.into(),
        value,
    }
}

pub(crate) fn dedup_entry(number: u64, value: Option<Bytes>) -> RowChange {
    meta(DEDUP, number, value)
}

pub(crate) fn evicted(number: u64, batch: Option<&EvictedRequests>) -> RowChange {
    meta(EVICTED, number, batch.map(|it| it.encode_to_vec().into()))
}

pub(crate) fn session_binding(lease: i64, binding: Option<&SessionBinding>) -> RowChange {
    let value = binding.map(|it| it.encode_to_vec().into());
    meta(AUTH_SESSION, lease.cast_unsigned(), value)
}

pub(crate) fn hold(number: u64, hold: Option<&StoredHold>) -> RowChange {
    meta(HOLD, number, hold.map(|hold| hold.encode_to_vec().into()))
}

/// Decodes the number that follows the prefix in a row key.
pub(crate) fn number_of(key: &[u8]) -> Option<u64> {
    key.try_into().ok().map(u64::from_be_bytes)
}

pub(crate) fn history(count: u32) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: Bytes::from_static(HISTORY),
        value: Some(Bytes::copy_from_slice(&count.to_be_bytes())),
    }
}

pub(crate) fn lease(id: i64, ttl: i64, ttl_ms: u32) -> RowChange {
    let value = StoredLease { id, ttl, ttl_ms }.encode_to_vec();
    meta(LEASE, id as u64, Some(value.into()))
}

pub(crate) fn removed_lease(id: i64) -> RowChange {
    meta(LEASE, id as u64, None)
}

pub(crate) fn member(member: &pb::Member, version: &str) -> RowChange {
    let stored = StoredMember {
        member: Some(member.clone()),
        version: version.to_owned(),
    };
    meta(MEMBER, member.id, Some(stored.encode_to_vec().into()))
}

pub(crate) fn removed_member(id: u64) -> RowChange {
    meta(MEMBER, id, None)
}

pub(crate) fn alarm(member: u64, alarm: pb::AlarmType, raised: bool) -> RowChange {
    let mut key = ALARM.to_vec();
    key.extend_from_slice(&member.to_be_bytes());
    key.push(alarm as u8);
    RowChange {
        table: Table::Meta,
        key: key.into(),
        value: raised.then(Bytes::new),
    }
}

/// Returns the alarm row for a diverged member.
pub(crate) fn differing(member: u64) -> RowChange {
    RowChange {
        value: Some(Bytes::from_static(&[1])),
        ..alarm(member, pb::AlarmType::Corrupt, true)
    }
}

/// Reads what follows the prefix in the key of an alarm.
pub(crate) fn alarm_of(key: &[u8]) -> Option<(u64, pb::AlarmType)> {
    let (member, alarm) = key.split_first_chunk::<8>()?;
    let [alarm] = alarm else { return None };
    let alarm = pb::AlarmType::try_from(i32::from(*alarm)).ok()?;
    Some((u64::from_be_bytes(*member), alarm))
}

pub(crate) fn auth(stored: &StoredAuth) -> RowChange {
    named(AUTH, "", Some(stored.encode_to_vec()))
}

pub(crate) fn user(user: &User) -> RowChange {
    named(AUTH_USER, &name_of(&user.name), Some(user.encode_to_vec()))
}

pub(crate) fn removed_user(name: &str) -> RowChange {
    named(AUTH_USER, name, None)
}

pub(crate) fn role(name: &str, permissions: &[Permission]) -> RowChange {
    let role = Role {
        name: name.to_owned().into(),
        key_permission: permissions.to_vec(),
    };
    named(AUTH_ROLE, name, Some(role.encode_to_vec()))
}

pub(crate) fn removed_role(name: &str) -> RowChange {
    named(AUTH_ROLE, name, None)
}

fn named(prefix: &[u8], name: &str, value: Option<Vec<u8>>) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: [prefix, name.as_bytes()].concat().into(),
        value: value.map(Bytes::from),
    }
}

pub(crate) fn guard(prefix: &[u8], lock: Option<Bytes>) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: [GUARD, prefix].concat().into(),
        value: lock,
    }
}

pub(crate) fn quota(subject: &QuotaSubject, limits: Option<Vec<u8>>) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: [QUOTA, &subject.encode_to_vec()].concat().into(),
        value: limits.map(Bytes::from),
    }
}

pub(crate) fn compact_revision(revision: i64) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: Bytes::from_static(COMPACT),
        value: Some(Bytes::copy_from_slice(&revision.to_be_bytes())),
    }
}

/// Decodes the name of a user or role.
pub(crate) fn name_of(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_key_reads_back() {
        let rev = Rev { main: 77, sub: 3 };
        assert_eq!(Rev::from_row_key(&rev.row_key()), Some((rev, false)));
        let mark = removed_rev(rev, true);
        assert_eq!(Rev::from_row_key(&mark.key), Some((rev, true)));
    }

    #[test]
    fn a_malformed_row_key_is_rejected() {
        let good = Rev { main: 77, sub: 3 }.row_key();
        let mut separator = good;
        separator[8] = b'-';
        let negative = Rev { main: -1, sub: 0 }.row_key();
        let marked = [&good[..], b"x"].concat();
        for key in [&good[..16], &separator, &negative, &marked, b""] {
            assert_eq!(Rev::from_row_key(key), None);
        }
    }

    #[test]
    fn key_and_value_of_an_encoded_pair_are_slices_of_its_row() {
        for lease in [0, 1, 300, -7] {
            for value in [&b""[..], b"v", &[7; 300]] {
                for key in [&b""[..], b"k", &[9; 200]] {
                    let before = KeyValue {
                        key: Bytes::copy_from_slice(key),
                        create_revision: 5,
                        mod_revision: 600,
                        version: 2,
                        value: Bytes::copy_from_slice(value),
                        lease,
                    };
                    let (row, after) = put(Rev { main: 600, sub: 0 }, before.clone());
                    assert_eq!(after, before);
                    assert_eq!(KeyValue::decode(row.value.unwrap()).unwrap(), before);
                }
            }
        }
    }
}
