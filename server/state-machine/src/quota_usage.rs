//! How much of a [quota](crate::quotas) a key uses, and the error for a write that would exceed one.
//!
//! A job counts as one key, with the size of its payload's key and value, or of its record once it is completed. The other keys of a queue, such as deduplication keys,
//! claims and settings, are *metadata*, and so are the session keys that the Rust library writes with each of them. Metadata
//! takes room from later pushes, but a write that adds only metadata is never refused, so a full queue can always be paused and
//! drained.
//!
//! These rules decide whether an entry takes effect, so changing them requires a new feature level. For that reason they do not
//! reuse the recipes' own classification of keys.

use std::fmt;
use std::ops::{AddAssign, SubAssign};

use baton_recipes_core::job_queue::{PREFIX as QUEUES, Tags};
use bytes::Bytes;

/// First feature level at which metadata counts toward a byte limit.
pub const QUOTA_METADATA_LEVEL: u32 = 14;

/// First feature level at which follow-ups take no room from other writes.
pub(crate) const QUOTA_FOLLOW_UPS_LEVEL: u32 = 22;

/// Size up to which a key of a worker, a session or a setting is free, so that an empty queue normally has no usage.
const FREE_BYTES_MAX: u64 = 256;

/// A number of live keys, and the total size of those keys and their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of keys or jobs.
    pub keys: u64,
    /// Size in bytes, including metadata.
    pub bytes: u64,
    /// The part of `bytes` that is not metadata.
    pub(crate) data_bytes: u64,
}

impl Usage {
    /// Returns the usage of one key.
    pub(crate) fn of(key: &[u8], value_len: usize) -> Self {
        let size = (key.len() + value_len) as u64;
        let unless_small = if size > FREE_BYTES_MAX { size } else { 0 };
        let (keys, bytes) = match queue_directory(key) {
            // The first failure of a job moves its payload from `job/` to `body/`, which must not add data.
            Some(b"body") => (1, size - 1),
            Some(b"item" | b"later" | b"dead" | b"group" | b"dedup") => (0, size),
            Some(b"claim" | b"attempt" | b"line" | b"config") => (0, unless_small),
            _ if is_session_key(key) => (0, unless_small),
            _ => (1, size),
        };
        let data_bytes = if keys == 0 { 0 } else { bytes };
        Self {
            keys,
            bytes,
            data_bytes,
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.data_bytes += other.data_bytes;
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, other: Self) {
        self.keys -= other.keys;
        self.bytes -= other.bytes;
        self.data_bytes -= other.data_bytes;
    }
}

/// Whether `key` belongs to a job that an acknowledgement has pushed.
pub(crate) fn is_follow_up(key: &[u8]) -> bool {
    key.starts_with(QUEUES.as_bytes()) && Tags::of(key).is_follow_up
}

fn is_session_key(key: &[u8]) -> bool {
    key.starts_with(b"baton.recipes/sessions/") || key.starts_with(b"baton.recipes/lanes/")
}

/// Splits `path` at its first slash.
fn split_segment(path: &[u8]) -> Option<(&[u8], &[u8])> {
    let slash = path.iter().position(|byte| *byte == b'/')?;
    Some((&path[..slash], &path[slash + 1..]))
}

/// Returns the directory of a queue that contains `key`.
fn queue_directory(key: &[u8]) -> Option<&[u8]> {
    let (_, rest) = split_segment(key.strip_prefix(QUEUES.as_bytes())?)?;
    Some(split_segment(rest)?.0)
}

/// Returns the name of the queue whose keys are exactly those under `prefix`.
pub fn queue_of_prefix(prefix: &[u8]) -> Option<&[u8]> {
    let (name, rest) = split_segment(prefix.strip_prefix(QUEUES.as_bytes())?)?;
    (!name.is_empty() && rest.is_empty()).then_some(name)
}

/// The quantity that a storage quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// [`Usage::keys`].
    Keys,
    /// [`Usage::bytes`].
    Bytes,
}

/// Why a quota refused a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaExceeded {
    /// The quota's prefix.
    pub prefix: Bytes,
    /// The limited quantity, and the unit of the other fields.
    pub resource: Resource,
    /// The quota's limit.
    pub limit: u64,
    /// Usage before the write.
    pub used: u64,
    /// Net increase that the write would have caused.
    pub added: u64,
}

impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name, items, remedy) = match queue_of_prefix(&self.prefix) {
            Some(queue) => ("queue", queue, "jobs", "drain the queue"),
            None => ("prefix", &self.prefix[..], "keys", "delete keys"),
        };
        let unit = match self.resource {
            Resource::Keys => items,
            Resource::Bytes => "bytes",
        };
        let name = String::from_utf8_lossy(name);
        let (limit, used, added) = (self.limit, self.used, self.added);
        write!(
            f,
            "{kind} {name:?} uses {used} of {limit} {unit}, and this write would add {added}; {remedy} or raise the quota"
        )
    }
}
