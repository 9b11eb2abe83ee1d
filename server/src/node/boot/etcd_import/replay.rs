//! Decides whether etcd's database lacks the effects of entries in its WAL.
//!
//! Indexes alone cannot tell. etcd 3.4 saves its applied index only with a change to keys, users or roles, so even after a clean
//! stop it lags behind lease grants, compactions and failed writes. The entries after that index are therefore replayed on a copy
//! of the imported state in memory, as etcd would at its next start: if that changes nothing, the database is complete.

use std::io;
use std::sync::Arc;

use baton_proto::log::Command;
use baton_state_machine::{State, Table, ValueCacheLimits};
use batond_replication::node::recovery;
use batond_storage::StateStore;
use batond_storage::etcd::Tail;
use batond_storage::watch::ring::RingLimits;
use batond_storage::watch::{History, Ring};

/// The entries whose effects a database lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Nothing,
    /// Entries that this member has not seen committed.
    Uncommitted,
    Committed,
}

/// Replays `tail` on the state in `store`, without changing the store.
pub(super) async fn find_missing(
    tail: &Tail,
    store: &Arc<dyn StateStore>,
    values: ValueCacheLimits,
) -> io::Result<Missing> {
    if tail.has_gap {
        return Ok(Missing::Committed);
    }
    if !tail.committed.is_empty() || !tail.uncommitted.is_empty() {
        let mut state = recovery::load(&**store, values).await?;
        let ring = Arc::new(Ring::new(state.revision(), RingLimits::default()));
        let rows = Arc::clone(store);
        let history = History::new(ring, Box::new(move |key| rows.get(Table::Rev, key)));
        if changes(&mut state, &history, &tail.committed) {
            return Ok(Missing::Committed);
        }
        if changes(&mut state, &history, &tail.uncommitted) {
            return Ok(Missing::Uncommitted);
        }
    }
    Ok(match tail.has_uncommitted_conf_change {
        true => Missing::Uncommitted,
        false => Missing::Nothing,
    })
}

/// Whether `commands` change `state`. Stops at the first new revision, whose values `history` would not have.
fn changes(state: &mut State, history: &History, commands: &[Command]) -> bool {
    let versions = |state: &State| {
        let auth = (state.auth().is_enabled(), state.auth().revision());
        (state.revision(), state.compact_revision(), auth)
    };
    let before = versions(state);
    let leases: Vec<i64> = state.lease_ids().collect();
    for command in commands {
        state.apply_reading(0, command, history, false);
        if versions(state) != before {
            return true;
        }
    }
    // Only the net effect counts: a lease that etcd granted and revoked is granted and revoked again.
    !state.lease_ids().eq(leases)
}
