//! The contents of etcd's bbolt buckets. Integers in keys and values are big-endian.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use baton_proto::authpb::{Role, User};
use baton_proto::log::StoredLease;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::bucket;
use crate::extensions::Extensions;
use crate::format::DIGEST;
use crate::read::{Database, Error, Rows};

/// Number of bytes to read between progress callbacks.
const PROGRESS_BYTES: u64 = 256 << 10;
/// Length of an encoded revision. A tombstone has one more byte.
const REVISION: usize = 17;

/// A put or deletion of one key in the MVCC history.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The row's key in the bucket: the encoded revision, followed by a tombstone marker for a deletion.
    pub row: Bytes,
    /// The main revision, shared by all changes of one transaction.
    pub revision: i64,
    /// The sub-revision: the position of this change within its transaction.
    pub place: u32,
    /// Whether the key was deleted.
    pub is_deletion: bool,
    /// The key-value pair as of this revision. For a deletion, only the key is meaningful. A pair with an empty key is a
    /// placeholder that only records the revision.
    pub pair: KeyValue,
    /// The protobuf encoding of `pair`, as stored.
    pub value: Bytes,
}

impl Change {
    fn read(rows: &Rows<'_>, row: Bytes, value: Bytes) -> Result<Self, Error> {
        let damaged = |what| rows.damaged(&row, what);
        let is_deletion = row.len() == REVISION + 1 && row[REVISION] == b't';
        if !(is_deletion || row.len() == REVISION) || row[8] != b'_' {
            return Err(damaged("is not a valid revision"));
        }
        let number = |from: usize| {
            let bytes = row[from..from + 8].iter();
            bytes.fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
        };
        let revision = i64::try_from(number(0)).ok().filter(|main| *main > 0);
        let (Some(revision), Ok(place)) = (revision, u32::try_from(number(9))) else {
            return Err(damaged("is not a valid revision"));
        };
        let pair = KeyValue::decode(value.clone())
            .map_err(|_| damaged("does not hold a valid key-value pair"))?;
        let is_of_revision = pair.mod_revision == revision && pair.version > 0;
        if !is_deletion && !pair.key.is_empty() && !is_of_revision {
            return Err(damaged("holds the key-value pair of another revision"));
        }
        Ok(Self {
            revision,
            place,
            is_deletion,
            pair,
            value,
            row,
        })
    }
}

/// The state in a database other than the key history.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    /// The oldest readable revision, or 0 if the store was never compacted.
    pub compact_revision: i64,
    /// TTLs in seconds by lease ID.
    pub leases: BTreeMap<i64, i64>,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// The auth revision, which counts changes to users and roles. 0 if there were none.
    pub auth_revision: u64,
    /// All users, sorted by name.
    pub users: Vec<User>,
    /// All roles, sorted by name.
    pub roles: Vec<Role>,
    /// Write guards: lock names by key prefix. Only Baton's snapshots have them.
    pub guards: BTreeMap<Bytes, Bytes>,
    /// etcd's storage version, or empty if the database does not record one.
    pub storage_version: String,
}

impl Contents {
    /// Reads the contents of `database`.
    ///
    /// # Errors
    /// Fails if the database is corrupt or is not an etcd database.
    pub fn read(database: &Database) -> Result<Self, Error> {
        let mut contents = Self::default();
        contents.read_meta(database.rows(bucket::META)?)?;
        contents.read_auth(database.rows(bucket::AUTH)?)?;
        let mut leases = database.rows(bucket::LEASE)?;
        while let Some(row) = leases.next() {
            let (key, value) = row?;
            // etcd's message has a third field, the remaining TTL. It is ignored, because TTLs restart after a restore.
            let lease = StoredLease::decode(value).ok();
            match lease.filter(|lease| lease.id.to_be_bytes() == key[..] && lease.id != 0) {
                Some(lease) => contents.leases.insert(lease.id, lease.ttl),
                None => return Err(leases.damaged(&key, "is not a valid lease")),
            };
        }
        let mut users = database.rows(bucket::USERS)?;
        while let Some(row) = users.next() {
            let (key, value) = row?;
            match User::decode(value) {
                Ok(user) if user.name == key => contents.users.push(user),
                _ => return Err(users.damaged(&key, "is not a valid user")),
            }
        }
        let mut roles = database.rows(bucket::ROLES)?;
        while let Some(row) = roles.next() {
            let (key, value) = row?;
            match Role::decode(value) {
                Ok(role) if role.name == key => contents.roles.push(role),
                _ => return Err(roles.damaged(&key, "is not a valid role")),
            }
        }
        let guards = database.rows(bucket::GUARDS)?;
        contents.guards = guards.collect::<Result<_, _>>()?;
        Ok(contents)
    }

    fn read_meta(&mut self, mut rows: Rows<'_>) -> Result<(), Error> {
        while let Some(row) = rows.next() {
            let (key, value) = row?;
            match &key[..] {
                b"scheduledCompactRev" | b"finishedCompactRev" => {
                    let revision = value.first_chunk().map(|main| i64::from_be_bytes(*main));
                    let Some(revision) = revision.filter(|revision| *revision >= 0) else {
                        return Err(rows.damaged(&key, "is not a valid revision"));
                    };
                    self.compact_revision = self.compact_revision.max(revision);
                }
                b"storageVersion" => {
                    self.storage_version = String::from_utf8_lossy(&value).into_owned();
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn read_auth(&mut self, mut rows: Rows<'_>) -> Result<(), Error> {
        while let Some(row) = rows.next() {
            let (key, value) = row?;
            match &key[..] {
                b"authEnabled" => self.is_auth_enabled = value[..] == [1],
                b"authRevision" => match value[..].try_into() {
                    Ok(revision) => self.auth_revision = u64::from_be_bytes(revision),
                    Err(_) => return Err(rows.damaged(&key, "is not a 64-bit number")),
                },
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns an iterator over the uncompacted key history, in revision order.
    ///
    /// # Errors
    /// Fails if the database is corrupt. The iterator ends after its first error.
    pub fn changes(
        database: &Database,
    ) -> Result<impl Iterator<Item = Result<Change, Error>>, Error> {
        let mut rows = database.rows(bucket::KEY)?;
        let mut last = (0, 0);
        let mut next = move || -> Result<Option<Change>, Error> {
            let Some(row) = rows.next().transpose()? else {
                return Ok(None);
            };
            let change = Change::read(&rows, row.0, row.1)?;
            let place = (change.revision, change.place);
            if place <= last {
                return Err(rows.damaged(&change.row, "is a duplicate"));
            }
            last = place;
            Ok(Some(change))
        };
        let mut is_over = false;
        Ok(std::iter::from_fn(move || {
            if is_over {
                return None;
            }
            let change = next().transpose();
            is_over = !matches!(change, Some(Ok(_)));
            change
        }))
    }
}

/// The database statistics that `snapshot status` prints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// CRC-32C of all buckets. It depends only on their contents, not on the program that wrote the file.
    pub hash: u32,
    /// The revision of the last key change.
    pub revision: i64,
    /// Number of keys that exist at `revision`.
    pub keys: usize,
    /// Size of the database in bytes.
    pub bytes: u64,
    /// etcd's storage version, or empty if the database does not record one.
    pub storage_version: String,
}

impl Summary {
    /// Like [`Summary::of`], and concurrently computes and returns the database's SHA-256. If `must_match` is set, verifies it
    /// against the checksum in the file.
    ///
    /// The progress callback `read` receives the number of bytes read since its last call. The total is about twice the size of
    /// the database.
    ///
    /// # Errors
    /// See [`Summary::of`] and [`Database::check_digest`]. A checksum mismatch takes precedence.
    pub fn checked(
        database: &Database,
        must_match: bool,
        mut read: impl FnMut(u64),
    ) -> Result<(Self, [u8; DIGEST]), Error> {
        let hashed = AtomicU64::new(0);
        let add = |bytes| {
            hashed.fetch_add(bytes, Relaxed);
        };
        let (digest, summary) = thread::scope(|scope| {
            let digest = scope.spawn(|| database.copy(io::sink(), add));
            let summary = Self::of(database, |bytes| read(bytes + hashed.swap(0, Relaxed)));
            (digest.join(), summary)
        });
        let digest = digest.unwrap_or_else(|panic| resume_unwind(panic))?;
        read(hashed.into_inner());
        if must_match {
            database.check_digest(digest)?;
        }
        Ok((summary?, digest))
    }

    /// Reads and summarizes the whole database.
    ///
    /// The progress callback `read` receives the number of bytes read since its last call. The total is about the size of the
    /// database.
    ///
    /// # Errors
    /// Fails if the database is corrupt or is not an etcd database.
    pub fn of(database: &Database, mut read: impl FnMut(u64)) -> Result<Self, Error> {
        let mut hash = 0;
        let mut revision = 0;
        let mut unreported = 0;
        // Hashes of the keys are enough to count them.
        #[allow(clippy::disallowed_types, reason = "their order does not matter")]
        let mut keys = std::collections::HashSet::new();
        for (name, rows) in database.buckets()? {
            hash = crc32c::crc32c_append(hash, name.as_bytes());
            let mut add = |key: &[u8], value: &[u8]| {
                hash = crc32c::crc32c_append(hash, key);
                hash = crc32c::crc32c_append(hash, value);
                unreported += (key.len() + value.len()) as u64;
                if unreported >= PROGRESS_BYTES {
                    read(std::mem::take(&mut unreported));
                }
            };
            if name != bucket::KEY {
                for row in rows {
                    let (key, value) = row?;
                    add(&key, &value);
                }
                continue;
            }
            for change in Contents::changes(database)? {
                let change = change?;
                add(&change.row, &change.value);
                revision = change.revision;
                let mut key = DefaultHasher::new();
                key.write(&change.pair.key);
                if change.is_deletion {
                    keys.remove(&key.finish());
                } else if !change.pair.key.is_empty() {
                    keys.insert(key.finish());
                }
            }
        }
        read(unreported);
        // Reports damage now, rather than when the server imports the snapshot.
        Extensions::read(database)?;
        Ok(Self {
            hash,
            revision,
            keys: keys.len(),
            bytes: database.bytes(),
            storage_version: Contents::read(database)?.storage_version,
        })
    }
}
