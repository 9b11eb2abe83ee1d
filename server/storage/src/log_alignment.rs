//! Aligns the WAL with a state store that is ahead of it, before a member starts.

use std::io;

use baton_state_machine::Table;

use crate::restore::wait_durable;
use crate::wal::{Log, LogId};
use crate::{StateStore, read_position};

/// Purges the log up to the last applied entry if the log's last ID is lower, so that Raft does
/// not mistake the next entry for an applied one. The caller must know that the state loads.
///
/// A member applies an entry once a quorum has it, and may crash before its own WAL does. A state
/// from a peer can also be ahead. The log may then have conflicting entries at or after the
/// applied index, which the purge removes too.
///
/// # Errors
/// If the WAL or the state store fails.
pub async fn align_log(store: &dyn StateStore, log: &Log) -> io::Result<()> {
    let (applied, _) = read_position(|key| store.get(Table::Meta, key))?;
    let applied = applied.map(|it| LogId {
        term: it.term,
        index: it.index,
    });
    let Some(applied) = applied.filter(|it| log.state().last < Some(*it)) else {
        return Ok(());
    };
    // This member has acknowledged some of the discarded entries, so the state must be durable.
    store.sync()?;
    wait_durable(|done| log.purge(applied, done)).await
}
