//! A running hash over the rows that log entries write, by which members detect divergence.
//!
//! The hash after an entry covers the previous hash, the entry's log ID and the rows it writes. Batching, restarts, snapshots
//! and the pace of compaction do not affect it, so members with different hashes at the same entry have diverged.
//!
//! The hash is stored in the same batch as the rows it covers, and travels in snapshots. A hash that an earlier release has
//! contributed to is not *comparable*: releases may encode rows differently, and some reset the hash after a torn snapshot.
//! Only a full comparison of the members restarts the hash and makes it comparable.

use std::collections::VecDeque;
use std::io;

use baton_proto::log::{LogId, StoredStateHash};
use baton_state_machine::RowChange;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Number of recent hashes that can be queried.
pub const HASHES_KEPT: usize = 4096;

/// The hash before the first entry.
const INITIAL_HASH: u64 = 0;

/// The hash after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The entry.
    pub id: LogId,
    /// The hash of the state after it.
    pub hash: u64,
}

/// A member's position after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The entry and the hash after it.
    pub state: StateHash,
    /// Revision of the store after the entry.
    pub revision: i64,
}

/// The running hash of this member and its last [`HASHES_KEPT`] values. Only the apply loop writes it.
#[derive(Debug)]
pub struct StateHashes {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// `None` if the stored hash was missing or did not belong to the stored state.
    running: Option<u64>,
    is_comparable: bool,
    recent: VecDeque<Checkpoint>,
}

impl StateHashes {
    /// Creates the hashes of a member that has applied no entries.
    pub fn new() -> Self {
        let inner = Inner {
            running: Some(INITIAL_HASH),
            ..Inner::default()
        };
        Self {
            inner: Mutex::new(inner),
        }
    }

    /// Continues from the `stored` hash of a state that is at `revision`.
    pub fn resume(&self, stored: Option<StoredStateHash>, revision: i64) {
        let checkpoint = stored.map(|stored| Checkpoint {
            state: StateHash {
                id: stored.log_id.unwrap_or_default(),
                hash: stored.hash,
            },
            revision,
        });
        *self.inner.lock() = Inner {
            running: stored.map(|stored| stored.hash),
            is_comparable: stored.is_some_and(|stored| stored.is_comparable),
            recent: checkpoint.into_iter().collect(),
        };
    }

    /// Corrects the revision that [`resume`](Self::resume) was given before the keys were loaded.
    pub fn set_revision(&self, revision: i64) {
        if let Some(resumed) = self.inner.lock().recent.back_mut() {
            resumed.revision = revision;
        }
    }

    /// Restarts the hash at the entry that is added next.
    pub fn restart(&self, is_comparable: bool) {
        let mut inner = self.inner.lock();
        inner.running = Some(INITIAL_HASH);
        inner.is_comparable = is_comparable;
    }

    /// Adds the entry `id`, which wrote `rows` and left the store at `revision`.
    pub fn add(&self, id: LogId, rows: &[RowChange], revision: i64) {
        // Hashing a large entry takes long, so it happens outside the lock.
        let Some(before) = self.inner.lock().running else {
            return;
        };
        let hash = after(before, id, rows);
        let mut inner = self.inner.lock();
        inner.running = Some(hash);
        if inner.recent.len() == HASHES_KEPT {
            inner.recent.pop_front();
        }
        let state = StateHash { id, hash };
        inner.recent.push_back(Checkpoint { state, revision });
    }

    /// Returns the row to store with the entries added so far, or `None` if there is no hash.
    pub fn row(&self) -> Option<Vec<u8>> {
        let inner = self.inner.lock();
        let StateHash { id, hash } = inner.recent.back()?.state;
        let stored = StoredStateHash {
            log_id: Some(id),
            hash,
            is_comparable: inner.is_comparable,
        };
        Some(stored.encode_to_vec())
    }

    /// Whether a different hash on another member proves divergence.
    pub fn is_comparable(&self) -> bool {
        self.inner.lock().is_comparable
    }

    /// Returns the checkpoint after the entry `index`, if it is still kept.
    pub fn at(&self, index: u64) -> Option<Checkpoint> {
        let recent = &self.inner.lock().recent;
        let found = recent.binary_search_by_key(&index, |checkpoint| checkpoint.state.id.index);
        found.ok().map(|position| recent[position])
    }

    /// Returns the kept hashes from `index` on, in log order.
    pub fn since(&self, index: u64) -> Vec<StateHash> {
        let recent = &self.inner.lock().recent;
        let first = recent.partition_point(|checkpoint| checkpoint.state.id.index < index);
        recent.range(first..).map(|found| found.state).collect()
    }
}

impl Default for StateHashes {
    fn default() -> Self {
        Self::new()
    }
}

/// Decodes the stored hash, if any, of a state whose last entry is `applied`.
///
/// # Errors
/// If the row is malformed or belongs to another entry.
pub fn decode(row: Option<Bytes>, applied: LogId) -> io::Result<Option<StoredStateHash>> {
    let Some(row) = row else { return Ok(None) };
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    let stored = StoredStateHash::decode(row).map_err(|error| invalid(error.to_string()))?;
    if stored.log_id != Some(applied) {
        let index = stored.log_id.unwrap_or_default().index;
        return Err(invalid(format!(
            "the state hash belongs to entry {index}, but the state is at entry {}",
            applied.index
        )));
    }
    Ok(Some(stored))
}

/// Computes the hash after an entry. Each part seeds the hash of the next, and xxh3 covers a part's length, so the boundaries
/// between parts are unambiguous.
fn after(before: u64, id: LogId, rows: &[RowChange]) -> u64 {
    let mut log_id = [0; 16];
    log_id[..8].copy_from_slice(&id.index.to_be_bytes());
    log_id[8..].copy_from_slice(&id.term.to_be_bytes());
    rows.iter()
        .fold(xxh3_64_with_seed(&log_id, before), |hash, row| {
            let shape = [row.table as u8, u8::from(row.value.is_some())];
            let hash = xxh3_64_with_seed(&shape, hash);
            let hash = xxh3_64_with_seed(&row.key, hash);
            let value = row.value.as_deref();
            value.map_or(hash, |value| xxh3_64_with_seed(value, hash))
        })
}

#[cfg(test)]
mod tests {
    use baton_state_machine::Table;

    use super::*;

    fn id(index: u64) -> LogId {
        LogId { term: 3, index }
    }

    fn row(key: &'static str, value: Option<&'static str>) -> RowChange {
        RowChange {
            table: Table::Meta,
            key: Bytes::from_static(key.as_bytes()),
            value: value.map(|value| Bytes::from_static(value.as_bytes())),
        }
    }

    /// Adds one entry per list of rows, from index 1 on, and returns the last hash.
    fn hash_of(entries: &[&[RowChange]]) -> u64 {
        let hashes = StateHashes::new();
        for (entry, index) in entries.iter().zip(1..) {
            hashes.add(id(index), entry, 1);
        }
        hashes.since(0).last().unwrap().hash
    }

    #[test]
    fn any_difference_in_the_rows_changes_the_hash() {
        let set = row("k", Some("v"));
        let other_table = RowChange {
            table: Table::Rev,
            ..set.clone()
        };
        let hashes = [
            hash_of(&[&[]]),
            hash_of(&[&[], &[]]),
            hash_of(&[std::slice::from_ref(&set)]),
            hash_of(&[&[other_table]]),
            hash_of(&[&[row("k", None)]]),
            hash_of(&[&[row("k", Some(""))]]),
            hash_of(&[&[row("kv", Some(""))]]),
            hash_of(&[&[row("", Some("kv"))]]),
            hash_of(&[&[row("k", None), row("v", None)]]),
            hash_of(&[&[row("v", None), row("k", None)]]),
            hash_of(&[&[row("k", None)], &[row("v", None)]]),
        ];
        let distinct: std::collections::BTreeSet<u64> = hashes.into();
        assert_eq!(distinct.len(), hashes.len());
    }

    #[test]
    fn a_difference_persists_through_later_entries() {
        let last = [row("last", Some("same"))];
        let one = hash_of(&[&[row("k", Some("1"))], &last]);
        let two = hash_of(&[&[row("k", Some("2"))], &last]);
        assert_ne!(one, two);
    }

    #[test]
    fn a_stored_hash_resumes_where_it_left_off() {
        let rows = [row("k", Some("v"))];
        let [whole, resumed] = [StateHashes::new(), StateHashes::new()];
        whole.restart(true);
        whole.add(id(1), &rows, 2);
        resumed.resume(decode(whole.row().map(Bytes::from), id(1)).unwrap(), 2);
        for hashes in [&whole, &resumed] {
            hashes.add(id(2), &rows, 3);
        }
        assert_eq!([resumed.at(1), resumed.at(2)], [whole.at(1), whole.at(2)]);
        assert!(resumed.is_comparable());
    }

    #[test]
    fn a_missing_hash_stays_missing_until_a_restart() {
        let [missing, present] = [StateHashes::new(), StateHashes::new()];
        missing.resume(None, 1);
        missing.add(id(8), &[], 1);
        assert_eq!(missing.row(), None);
        present.add(id(8), &[], 1);
        for hashes in [&missing, &present] {
            hashes.restart(true);
            hashes.add(id(9), &[], 1);
        }
        assert_eq!(missing.row(), present.row());
    }

    #[test]
    fn a_stored_hash_of_another_entry_is_an_error() {
        let hashes = StateHashes::new();
        hashes.add(id(1), &[], 1);
        assert!(decode(hashes.row().map(Bytes::from), id(2)).is_err());
    }

    #[test]
    fn only_recent_hashes_are_kept() {
        let hashes = StateHashes::new();
        let all = HASHES_KEPT as u64 + 10;
        (1..=all).for_each(|index| hashes.add(id(index), &[], 1));
        let kept: Vec<_> = hashes.since(0).iter().map(|h| h.id.index).collect();
        assert_eq!(kept, (11..=all).collect::<Vec<_>>());
    }
}
