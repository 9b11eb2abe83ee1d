//! Recovers the applied state at startup: loads it from the store, rebuilds it from the log or fetches it from a peer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::{self, StoredMembership};
use baton_proto::peer::{FetchSnapshot, Frame, Purpose, frame};
use baton_state_machine::{Loading, State, Table, ValueCacheLimits};
use batond_storage::load::invalid;
use batond_storage::salvage::Salvage;
use batond_storage::wal::Log;
use batond_storage::{LOST_STATE_HELP, StateStore, align_log};

use super::NodeOptions;
use super::lineage::is_state_foreign;
use crate::peer::Peers;
use crate::raft;

/// Number of rows to read ahead: about a megabyte.
const READ_AHEAD_ROWS: usize = 4096;

/// A store below this size loads so fast that its member gains nothing from voting earlier.
pub const SMALL_STORE_BYTES: u64 = 1 << 20;

/// The applied state and its log position.
pub(super) struct Recovered {
    pub state: State,
    /// False if `state` has only the metadata, and the keys are to be [loaded later](super::loading).
    pub has_keys: bool,
    /// The last applied entry.
    pub applied: Option<log::LogId>,
    /// The membership as of that entry.
    pub membership: StoredMembership,
}

/// Loads the applied state, unless it is already `loaded`. Replaces a state that is unreadable or older than the start of
/// the log.
pub(super) async fn recover(
    options: &NodeOptions,
    peers: &Peers,
    log: &Log,
    store: &Arc<dyn StateStore>,
    loaded: Option<io::Result<State>>,
) -> io::Result<Recovered> {
    let me = options.identity.member_id;
    let defers_keys = loaded.is_none() && defers_keys(options.may_defer_keys, &**store);
    let loaded =
        loaded.or_else(|| defers_keys.then(|| batond_storage::load::metadata(&*store.snapshot())));
    match open(options, peers, log, store, loaded, !defers_keys).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(%error, "the state store cannot be read; rebuilding it");
            // The existing state may be the last copy, so discard it only once a replacement is available.
            if log.state().purged.is_some() {
                restore_from_peer(options, peers, log, store).await?;
            } else {
                store.replace(&mut std::iter::empty())?;
            }
            open(options, peers, log, store, None, true).await
        }
        Ok(recovered)
            if options.members.len() > 1
                && (recovered.state.has_diverged(me)
                    || is_state_foreign(&recovered.state, log)?) =>
        {
            resynchronize(options, peers, log, store, recovered).await?;
            open(options, peers, log, store, None, true).await
        }
        opened => opened,
    }
}

/// Whether a member that `may` start Raft before it loads the keys of `store` does so.
pub fn defers_keys(may: bool, store: &dyn StateStore) -> bool {
    may && store.disk_bytes() >= SMALL_STORE_BYTES
}

/// Loads the state, first fetching it from a peer if the log has purged entries that the state lacks. `has_keys` describes
/// `loaded`.
async fn open(
    options: &NodeOptions,
    peers: &Peers,
    log: &Log,
    store: &Arc<dyn StateStore>,
    mut loaded: Option<io::Result<State>>,
    has_keys: bool,
) -> io::Result<Recovered> {
    let read = |key: &[u8]| store.get(Table::Meta, key);
    let (mut applied, mut membership) = batond_storage::read_position(read)?;
    let purged = log.state().purged;
    if purged.is_some_and(|purged| applied.is_none_or(|a| a.index < purged.index)) {
        loaded = None;
        restore_from_peer(options, peers, log, store).await?;
        (applied, membership) = batond_storage::read_position(read)?;
    }
    let (state, has_keys) = match loaded {
        Some(loaded) => (loaded?, has_keys),
        None => (load(&**store, options.values).await?, true),
    };
    align_log_with(&state, &**store, log).await?;
    Ok(Recovered {
        state,
        has_keys,
        applied,
        membership,
    })
}

/// [Aligns](align_log) the log with `state`, which was loaded from `store`, unless the two belong
/// to different incarnations.
///
/// # Errors
/// If the WAL or the state store fails.
pub async fn align_log_with(state: &State, store: &dyn StateStore, log: &Log) -> io::Result<()> {
    match is_state_foreign(state, log)? {
        true => Ok(()),
        false => align_log(store, log).await,
    }
}

/// Replaces a diverged state with that of another member. The diverged state may hold the only copy of an acknowledged write,
/// so it is saved first.
async fn resynchronize(
    options: &NodeOptions,
    peers: &Peers,
    log: &Log,
    store: &Arc<dyn StateStore>,
    diverged: Recovered,
) -> io::Result<()> {
    tracing::warn!(
        "this member has diverged; saving its state and resynchronizing from another member"
    );
    let index = diverged.applied.map_or(0, |applied| applied.index);
    let has_alarm = diverged.state.has_diverged(options.identity.member_id);
    let is_whole = diverged.has_keys && diverged.state.history_from() == 0;
    let mut size = diverged.state.changes_size();
    drop(diverged);
    if !is_whole {
        size = load(&**store, options.values).await?.changes_size();
    }
    let save = |dir| Salvage::save(dir, index, store.snapshot(), size);
    let salvage = options.salvage_dir.as_deref().map(save).transpose()?;
    // The new state must include the entry that raised the alarm, or replaying it would stop this member again.
    let known = if has_alarm { index } else { 0 };
    let snapshot = fetch_recent(options, peers, log, store, known).await?;
    if let Some(salvage) = salvage {
        salvage.report(options.identity.member_id, &*snapshot.staged.snapshot())?;
    }
    snapshot.staged.install()
}

/// Replaces a lost state with that of another member.
async fn restore_from_peer(
    options: &NodeOptions,
    peers: &Peers,
    log: &Log,
    store: &Arc<dyn StateStore>,
) -> io::Result<()> {
    let snapshot = fetch_recent(options, peers, log, store, 0).await?;
    snapshot.staged.install()
}

/// Fetches another member's state that includes the entry `known` and all that the log has purged. Retries until it succeeds.
async fn fetch_recent(
    options: &NodeOptions,
    peers: &Peers,
    log: &Log,
    store: &Arc<dyn StateStore>,
    known: u64,
) -> io::Result<raft::FetchedSnapshot> {
    let me = options.identity.member_id;
    let others: Vec<u64> = options
        .members
        .keys()
        .copied()
        .filter(|id| *id != me)
        .collect();
    // Without --initial-cluster the configuration describes a cluster of one, under whatever id.
    if others.is_empty() || !options.members.contains_key(&me) {
        return Err(io::Error::other(format!(
            "the state store is missing or unreadable, and the Raft log cannot rebuild the state because its oldest entries \
             were purged. {LOST_STATE_HELP}"
        )));
    }
    let needed = log.state().purged.map_or(0, |id| id.index).max(known);
    loop {
        for id in &others {
            match fetch(peers, *id, store).await {
                Ok(snapshot) if snapshot.last.index >= needed => {
                    tracing::info!(
                        index = snapshot.last.index,
                        from = format!("{id:x}"),
                        "rebuilt the applied state from another member"
                    );
                    return Ok(snapshot);
                }
                Ok(snapshot) => tracing::warn!(
                    from = format!("{id:x}"),
                    index = snapshot.last.index,
                    needed,
                    "the peer's snapshot is older than the required index; retrying"
                ),
                Err(error) => tracing::warn!(
                    from = format!("{id:x}"),
                    %error,
                    "cannot fetch a snapshot to rebuild the applied state; retrying"
                ),
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn fetch(
    peers: &Peers,
    from: u64,
    store: &Arc<dyn StateStore>,
) -> io::Result<raft::FetchedSnapshot> {
    let stream = peers
        .open(from, Purpose::Snapshot)
        .await
        .map_err(io::Error::other)?;
    let kind = Some(frame::Kind::FetchSnapshot(FetchSnapshot {}));
    stream
        .tx
        .send(Frame { kind })
        .await
        .map_err(|_| io::Error::other("the stream closed"))?;
    raft::fetch_snapshot(stream, Arc::clone(store)).await
}

/// Loads the applied state from the store, reading the next batch of rows while processing the current one.
pub async fn load(store: &dyn StateStore, values: ValueCacheLimits) -> io::Result<State> {
    let view = store.snapshot();
    let mut loading = Loading::keeping(values);
    for table in [Table::Rev, Table::Meta] {
        let read = |after| Arc::clone(&view).read(table, after, READ_AHEAD_ROWS);
        let mut rows = read(None).await?;
        while let Some((last, _)) = rows.last() {
            let next = read(Some(last.clone()));
            for (key, value) in rows {
                loading.add(table, key, value).map_err(invalid)?;
            }
            rows = next.await?;
        }
    }
    loading.finish().map_err(invalid)
}
