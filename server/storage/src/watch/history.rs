//! Looks up values that the state does not cache: first in the ring, then in the state store.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{Archive, EventKind, Rev};
use batond_base::memory;
use bytes::Bytes;
use prost::Message;

use super::backlog::Backlogs;
use super::replay_turns::ReplayTurns;
use super::ring::Ring;

/// Memory for the backlogs of all replays, unless that exceeds a 16th of the memory limit.
const BACKLOG_BYTES: u64 = 256 << 20;

/// Reads one row of the revision table of the state store.
pub type ReadRow = Box<dyn Fn(&[u8]) -> io::Result<Option<Bytes>> + Send + Sync>;

/// Read access to every key-value pair that has not been compacted.
///
/// A revision stays in the [`Ring`] until it is in the state store, so one of the two always has it.
pub struct History {
    ring: Arc<Ring>,
    read_row: ReadRow,
    pub(super) replay_turns: ReplayTurns,
    pub(super) backlogs: Backlogs,
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").finish_non_exhaustive()
    }
}

impl History {
    /// Creates a history over `ring`, with `read_row` to read the state store's revision table.
    pub fn new(ring: Arc<Ring>, read_row: ReadRow) -> Self {
        Self {
            ring,
            read_row,
            replay_turns: ReplayTurns::default(),
            backlogs: Backlogs::new(memory::share(16, BACKLOG_BYTES) as usize),
        }
    }

    /// Returns the ring of recent revisions.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// Returns a reader for one request, for use outside the apply loop.
    pub fn view(&self) -> HistoryView<'_> {
        HistoryView {
            history: self,
            torn: AtomicBool::new(false),
        }
    }

    /// Returns the key-value pair written at `rev`, or `None` if there is none.
    ///
    /// # Panics
    /// If the state store fails or a row cannot be decoded. The store can then no longer be trusted, and can be rebuilt from the
    /// log.
    pub fn find(&self, rev: Rev) -> Option<KeyValue> {
        if let Some(recorded) = self.ring.get(rev.main) {
            let index = usize::try_from(rev.sub).ok()?;
            let event = recorded.events().get(index)?;
            return Some(match event.kind {
                EventKind::Put => event.kv.clone(),
                // Match the state store's encoding of a tombstone.
                EventKind::Delete => KeyValue {
                    key: event.kv.key.clone(),
                    ..KeyValue::default()
                },
            });
        }
        let key = row_key(rev);
        // A tombstone's key is one byte longer than a put's.
        [&key[..17], &key[..]].into_iter().find_map(|key| {
            let row = (self.read_row)(key).unwrap_or_else(|error| {
                panic!("cannot read {rev:?} from the state store: {error}")
            })?;
            let pair = KeyValue::decode(row).unwrap_or_else(|error| {
                panic!("the row of {rev:?} in the state store is damaged: {error}")
            });
            Some(pair)
        })
    }
}

impl Archive for History {
    fn read(&self, rev: Rev) -> KeyValue {
        self.find(rev).unwrap_or_else(|| {
            panic!("the index refers to {rev:?}, but the state store has no such row")
        })
    }
}

/// The key of a tombstone's row at `rev`; without its last byte, the key of a put's row.
fn row_key(rev: Rev) -> [u8; 18] {
    let mut key = [0; 18];
    key[..8].copy_from_slice(&rev.main.to_be_bytes());
    key[8] = b'_';
    key[9..17].copy_from_slice(&rev.sub.to_be_bytes());
    key[17] = b't';
    key
}

/// A history reader that tolerates a concurrent snapshot installation.
///
/// A request reads the index under the state's lock, and old values after releasing the lock. A snapshot installed in between may
/// have compacted those values. The view is then [`torn`](Self::torn), and the request must discard its results and restart.
#[derive(Debug)]
pub struct HistoryView<'a> {
    history: &'a History,
    torn: AtomicBool,
}

impl HistoryView<'_> {
    /// Returns whether any read failed to find its revision.
    pub fn torn(&self) -> bool {
        self.torn.load(Ordering::Relaxed)
    }
}

impl Archive for HistoryView<'_> {
    fn read(&self, rev: Rev) -> KeyValue {
        self.history.find(rev).unwrap_or_else(|| {
            self.torn.store(true, Ordering::Relaxed);
            KeyValue::default()
        })
    }
}
