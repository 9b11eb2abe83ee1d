//! A state that is loaded without its older history, and the restoring of that history.
//!
//! The rows of the live keys and the rows from some revision on are enough to apply entries and to serve reads of recent
//! revisions. A member can therefore start in a time that does not depend on how much work the cluster has finished.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::etcdserverpb::request_op::Request;

use crate::entry::KeyEntry;
use crate::index::visit;
use crate::{CompactCursor, KeyRange, LoadError, Rev, State};

/// The changes up to [`State::history_from`], by key. [`Loading::into_history`](crate::Loading::into_history) builds it.
#[derive(Debug)]
pub struct OlderHistory(pub(crate) std::vec::IntoIter<KeyEntry>);

impl State {
    /// Returns the oldest revision that is loaded, or 0 if the whole history is. Reading below it panics, and so does any work
    /// on the whole history.
    pub fn history_from(&self) -> i64 {
        self.history_from
    }

    /// Returns the oldest revision that a range in `txn` asks for, or `i64::MAX` if all read the newest.
    pub fn oldest_read(txn: &TxnRequest) -> i64 {
        let ops = txn.success.iter().chain(&txn.failure);
        let revisions = ops.map(|op| match &op.request {
            Some(Request::RequestRange(range)) if range.revision > 0 => range.revision,
            Some(Request::RequestTxn(nested)) => Self::oldest_read(nested),
            _ => i64::MAX,
        });
        revisions.min().unwrap_or(i64::MAX)
    }

    /// Visits up to `max` more live keys (at least one), and appends to `rows` those that were last written before `revision`.
    ///
    /// Entries may be applied between steps. The listed rows and all rows from `revision` on then give the state from the
    /// revision of the last step on.
    pub fn live_step(
        &self,
        cursor: &mut CompactCursor,
        max: usize,
        revision: i64,
        rows: &mut Vec<Rev>,
    ) {
        let keys = self
            .index
            .live_after(&KeyRange::all(), cursor.from.as_ref());
        cursor.from = visit(keys, max, |entry| {
            rows.extend(Some(entry.newest().rev()).filter(|rev| rev.main < revision));
        });
        cursor.done = cursor.from.is_none();
    }

    /// Adds the older changes of up to `max` more keys. Returns whether the history is now whole.
    ///
    /// # Errors
    /// A key is live according to its history, but was not loaded. The state is then wrong and must not be used.
    pub fn restore_history(
        &mut self,
        older: &mut OlderHistory,
        max: usize,
    ) -> Result<bool, LoadError> {
        // A snapshot may have replaced the state.
        if self.history_from == 0 {
            return Ok(true);
        }
        for entry in older.0.by_ref().take(max) {
            self.index
                .prepend(entry)
                .map_err(|key| LoadError::KeyMissing { key })?;
        }
        if older.0.len() == 0 {
            self.history_from = 0;
        }
        Ok(self.history_from == 0)
    }

    /// Checks that the history from `revision` on is loaded. Otherwise a read would silently miss changes.
    #[track_caller]
    pub(crate) fn assert_history(&self, revision: i64) {
        let from = self.history_from;
        assert!(
            from == 0 || revision >= from,
            "revision {revision} is not loaded: the history begins at {from}"
        );
    }
}
