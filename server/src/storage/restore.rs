//! Imports the backup that `batonctl snapshot restore` placed in the data directory, before the member's first start.
//!
//! All members of the new cluster start with the same rows, as if the first Raft entry had written them. The member claims the
//! directory only once the import is durable; an interrupted import restarts at the next start.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use baton_proto::log::command::Op;
use baton_proto::log::{
    self, LogId, Membership, Node, StoredAuth, StoredMembership, StoredStateHash,
};
use baton_proto::mvccpb::KeyValue;
use baton_snapshot::{
    Change, Contents, Database, Error, Extensions, NotRestored, Restored, Safeguards,
};
use baton_state_machine::{InitialState, Table};
use bytes::Bytes;
use prost::Message;
use tokio::sync::oneshot;

use super::wal::{self as wal, Driver, Log, LogEntry, LogOptions, OpenError, Payload};
use crate::base::feature_level;
use crate::config::Bootstrap;
use crate::storage::{
    APPLIED_KEY, DataDir, DataDirError, Identity, MEMBERSHIP_KEY, STATE_HASH_KEY, StateError,
    StateStore,
};

/// The log position of the restored state: the first entry of every new cluster.
const INITIAL_LOG_ID: LogId = LogId { term: 0, index: 0 };

/// Recovery advice for errors that a restart cannot fix.
const RESTORE_AGAIN_HELP: &str = "This member has not served any requests yet: remove the directory, and run `batonctl \
    snapshot restore FILE --data-dir NEW` again";

/// An error from importing a backup. No data from the backup is lost.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum RestoreError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    NotRestored(#[from] NotRestored),
    #[error("the restored snapshot cannot be used: {0}. {RESTORE_AGAIN_HELP}")]
    Snapshot(#[from] Error),
    #[error(
        "the cluster configuration of the restored snapshot is invalid: {0}. {RESTORE_AGAIN_HELP}"
    )]
    Cluster(String),
    #[error("the restored snapshot cannot be imported: {0}")]
    State(#[from] StateError),
    #[error("the restored snapshot cannot be imported: {0}")]
    Log(#[from] OpenError),
    #[error("the restored snapshot cannot be imported: {0}")]
    Io(#[from] io::Error),
}

/// Imports the restored backup in `path`, if there is one, and claims the data directory. The WAL goes in `wal_dir`, if given.
///
/// # Errors
/// See [`RestoreError`].
pub async fn import(path: &Path, wal_dir: Option<&Path>) -> Result<(), RestoreError> {
    let Some((restored, safeguards)) = Restored::find_with_safeguards(path)? else {
        return Ok(Restored::forget(path)?);
    };
    let mut data_dir = DataDir::open(path)?;
    if data_dir.identity().is_some() {
        // Another process has already imported the backup.
        return Ok(());
    }
    if let Some(wal_dir) = wal_dir {
        data_dir.set_log_dir(wal_dir)?;
    }
    tracing::info!(name = restored.name, "importing a restored snapshot");
    for warning in safeguards.restore_warnings() {
        tracing::warn!("restored from a backup: {warning}");
    }
    let database = Restored::open(path)?;
    let extensions = Extensions::read(&database)?;
    let cluster = cluster(restored.clone(), safeguards, &extensions)?;
    let state = data_dir.open_state()?;
    replace(&state, &database, extensions, &restored, &cluster)?;
    drop(state);
    begin_log(&data_dir, safeguards).await?;
    data_dir.claim(Identity {
        cluster_id: cluster.cluster_id,
        member_id: cluster.member_id,
    })?;
    Ok(Restored::forget(path)?)
}

/// Derives the cluster ID from everything that shapes the initial state, so that members that would start from different states
/// reject each other. That includes members of a release that ignores the extensions.
fn cluster(
    mut restored: Restored,
    safeguards: Safeguards,
    extensions: &Extensions,
) -> Result<Bootstrap, RestoreError> {
    if safeguards.invalidation().is_some() || *extensions != Extensions::default() {
        let Safeguards {
            bump_counters,
            revoke_holds,
            ..
        } = safeguards;
        restored.digest = format!("{}/{bump_counters}/{revoke_holds}", restored.digest);
    }
    if !extensions.quotas.is_empty() {
        restored.digest.push_str("/quotas");
    }
    Bootstrap::restored(&restored).map_err(RestoreError::Cluster)
}

/// Starts the log after [`INITIAL_LOG_ID`], as after a snapshot from the leader. If counters are bumped or holds revoked,
/// every member appends the same entry for that, and the first leader commits it.
async fn begin_log(data_dir: &DataDir, safeguards: Safeguards) -> Result<(), RestoreError> {
    let log = Log::open(data_dir.log_disk(), LogOptions::default(), Driver::Thread)?;
    let LogId { term, index } = INITIAL_LOG_ID;
    let beginning = wal::LogId { term, index };
    wait_durable(|done| log.purge(beginning, done)).await?;
    // An interrupted import may have appended the entry already.
    if let Some(invalidate) = safeguards.invalidation()
        && log.state().last == Some(beginning)
    {
        // No timestamp, because the entry must be identical on all members.
        append(&log, vec![command(Op::Invalidate(invalidate), 0)]).await?;
    }
    Ok(())
}

/// Encodes an operation that no client proposed. `time` is in milliseconds since 1970.
pub(crate) fn command(op: Op, time: u64) -> Payload {
    let command = log::Command {
        level: feature_level::needed_by(&op),
        time,
        op: Some(op),
        ..log::Command::default()
    };
    Payload::Command(command.encode_to_vec().into())
}

/// Appends entries in the term of the last one, bypassing Raft, and waits until they are durable.
pub(crate) async fn append(log: &Log, payloads: Vec<Payload>) -> io::Result<()> {
    let last = log.state().last;
    let (term, first) = last.map_or((0, 0), |last| (last.term, last.index + 1));
    let entries = (first..).zip(payloads).map(|(index, payload)| LogEntry {
        id: wal::LogId { term, index },
        payload,
    });
    wait_durable(|done| log.append(entries.collect(), done)).await
}

async fn wait_durable(start: impl FnOnce(wal::Done)) -> io::Result<()> {
    let (done, is_done) = oneshot::channel();
    start(Box::new(move |result| {
        let _ = done.send(result);
    }));
    let closed = |_| Err(io::Error::other("the WAL is closed"));
    is_done.await.unwrap_or_else(closed)
}

/// Replaces the contents of the state store with the cluster's initial state.
fn replace(
    state: &dyn StateStore,
    database: &Database,
    extensions: Extensions,
    restored: &Restored,
    cluster: &Bootstrap,
) -> Result<(), RestoreError> {
    let contents = Contents::read(database)?;
    let keys = Keys::survey(database, &contents)?;
    let changes = Contents::changes(database)?;
    let rows = changes.filter_map(|change| match change {
        Ok(change) => keys.row(change).map(Ok),
        Err(error) => Some(Err(io::Error::new(io::ErrorKind::InvalidData, error))),
    });
    let ids = cluster.members.iter().map(|member| member.id).collect();
    let nodes = cluster.members.iter().map(|member| {
        let peer_urls = member.peer_urls.clone();
        let joins = false;
        (member.id, Node { peer_urls, joins })
    });
    let members = Membership {
        configs: vec![log::membership::Voters { ids }],
        nodes: nodes.collect(),
    };
    let beginning = InitialState {
        compact_revision: match restored.bump_revision {
            0 => keys.compact_revision,
            // No client has seen the bumped revision, so revisions never appear to go back. A request for a skipped revision
            // fails as compacted.
            bump => keys.revision + bump,
        },
        leases: contents.leases,
        auth: StoredAuth {
            enabled: contents.is_auth_enabled,
            revision: contents.auth_revision.max(1),
        },
        users: contents.users,
        roles: contents.roles,
        guards: contents.guards,
        quotas: extensions.quotas,
        members: members.clone(),
    };
    let meta = beginning.rows_with(
        &extensions.lease_ttls_ms,
        extensions.holds_kept,
        extensions.responses,
    );
    let meta = meta.into_iter().filter_map(|row| {
        let value = row.value?;
        Some(Ok((row.table, row.key, value)))
    });
    let membership = StoredMembership {
        log_id: Some(INITIAL_LOG_ID),
        membership: Some(members),
        removed: Vec::new(),
    };
    let hash = StoredStateHash {
        is_comparable: false,
        log_id: Some(INITIAL_LOG_ID),
        // Equal on two members if and only if they restored the same state.
        hash: cluster.cluster_id,
    };
    let own = [
        (APPLIED_KEY, INITIAL_LOG_ID.encode_to_vec()),
        (MEMBERSHIP_KEY, membership.encode_to_vec()),
        (STATE_HASH_KEY, hash.encode_to_vec()),
    ];
    let own = own.map(|(key, value)| Ok((Table::Meta, Bytes::from_static(key), value.into())));
    state.replace(&mut rows.chain(meta).chain(own))?;
    Ok(())
}

/// The results of a first pass over the key history, which are needed to import it.
struct Keys {
    /// The current revision.
    revision: i64,
    compact_revision: i64,
    /// The last change of each key whose lease no longer exists. etcd keeps such keys forever. Baton allows no dangling lease, so
    /// they are imported without one.
    without_lease: BTreeMap<Bytes, (i64, u32)>,
}

impl Keys {
    fn survey(database: &Database, contents: &Contents) -> Result<Self, Error> {
        let mut keys = Self {
            revision: contents.compact_revision.max(1),
            compact_revision: contents.compact_revision,
            without_lease: BTreeMap::new(),
        };
        for change in Contents::changes(database)? {
            let change = change?;
            let KeyValue { key, lease, .. } = change.pair;
            keys.revision = keys.revision.max(change.revision);
            if key.is_empty() {
                // A row with an empty key only records a revision. Baton uses the compact revision for that.
                keys.compact_revision = keys.compact_revision.max(change.revision);
            } else if !change.is_deletion && lease != 0 && !contents.leases.contains_key(&lease) {
                let key = Bytes::copy_from_slice(&key);
                let place = (change.revision, change.place);
                keys.without_lease.insert(key, place);
            } else {
                keys.without_lease.remove(&key);
            }
        }
        Ok(keys)
    }

    /// Converts a change to a state store row.
    fn row(&self, change: Change) -> Option<(Table, Bytes, Bytes)> {
        let place = (change.revision, change.place);
        let KeyValue { key, .. } = &change.pair;
        let value = if key.is_empty() {
            return None;
        } else if change.is_deletion {
            let deleted = KeyValue {
                key: key.clone(),
                ..KeyValue::default()
            };
            deleted.encode_to_vec().into()
        } else if self.without_lease.get(key) == Some(&place) {
            let pair = KeyValue {
                lease: 0,
                ..change.pair
            };
            pair.encode_to_vec().into()
        } else {
            change.value
        };
        Some((Table::Rev, change.row, value))
    }
}
