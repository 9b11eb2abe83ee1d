//! Builds the state machine, or a part of it, from a view of the state store. All functions block.

use std::io;

use baton_state_machine::{Loading, OlderHistory, State, Table, ValueCacheLimits, rows_before};
use bytes::Bytes;

use super::state_digest::compact_revision;
use super::state_store::LiveRows;
use super::{AllRows, Checkpoint, Row, Snapshot};

/// Number of rows that take a few milliseconds to load.
const HISTORY_BATCH: i64 = 4096;

/// Loads the keys with their whole history.
pub fn whole(view: &dyn Snapshot, values: ValueCacheLimits) -> io::Result<State> {
    finish(Loading::keeping(values), AllRows::of(view))
}

/// Loads everything but the keys: members, leases, users and alarms. The result has no valid revision.
pub fn metadata(view: &dyn Snapshot) -> io::Result<State> {
    finish(Loading::default(), AllRows::starting_at(view, Table::Meta))
}

/// Loads the live keys and the recent history. Returns `None` if the store has no usable checkpoint.
pub fn from_checkpoint(view: &dyn Snapshot, values: ValueCacheLimits) -> Option<State> {
    let Checkpoint { began, ended, rows } = view.checkpoint()?;
    if compact_revision(view).ok()? >= began {
        return None;
    }
    let keys = rows
        .iter()
        .map(|rev| Bytes::copy_from_slice(&rev.row_key()));
    let mut needed = LiveRows {
        keys: keys.collect(),
        behind: rows_before(began),
    };
    let loading = Loading::keeping(values).with_history_from(ended);
    let state = finish(loading, needed.rows(view))
        .inspect_err(
            |error| tracing::warn!(%error, "cannot use the checkpoint; loading the whole history"),
        )
        .ok()?;
    (state.revision() >= ended).then_some(state)
}

/// Loads the changes up to `revision`, without their values. Calls `pace` after each [`HISTORY_BATCH`].
pub fn history(
    view: &dyn Snapshot,
    revision: i64,
    mut pace: impl FnMut() -> io::Result<()>,
) -> io::Result<OlderHistory> {
    let no_values = ValueCacheLimits {
        long_bytes: 0,
        short: 0,
    };
    let (mut loading, end) = (Loading::keeping(no_values), rows_before(revision + 1));
    for (count, row) in (1..).zip(AllRows::of(view)) {
        if count % HISTORY_BATCH == 0 {
            pace()?;
        }
        let (table, key, value) = row?;
        if table != Table::Rev || key > end {
            break;
        }
        loading.add(table, key, value).map_err(invalid)?;
    }
    Ok(loading.into_history())
}

fn finish(mut loading: Loading, rows: impl Iterator<Item = io::Result<Row>>) -> io::Result<State> {
    for row in rows {
        let (table, key, value) = row?;
        loading.add(table, key, value).map_err(invalid)?;
    }
    loading.finish().map_err(invalid)
}

/// Returns the error for rows that do not form a valid state.
pub fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
