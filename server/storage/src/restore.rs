//! Imports the backup that `batonctl snapshot restore` placed in the data directory, before the member's first start. The
//! import of an etcd data directory uses the same [`Import`].
//!
//! All members of the new cluster start with the same rows, as if the first Raft entry had written them. The member claims the
//! directory only once the import is durable; an interrupted import restarts at the next start.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use baton_proto::log::{
    self, LogId, Membership, Node, StoredAuth, StoredMembership, StoredStateHash,
};
use baton_proto::mvccpb::KeyValue;
use baton_snapshot::{
    Change, Contents, Database, Error, Extensions, NotRestored, Recovery, Restored,
};
use baton_state_machine::{InitialState, RowChange, Table};
use batond_base::config::Bootstrap;
use bytes::Bytes;
use prost::Message;
use tokio::sync::oneshot;

use super::autopilot_files::Marker;
use super::fence_file::Fence;
use super::inheritance;
use super::wal::{self as wal, Log, LogEntry, OpenError, Payload};
use crate::{
    APPLIED_KEY, DataDir, DataDirError, Identity, MEMBERSHIP_KEY, Origin, STATE_HASH_KEY,
    StateError, StateStore,
};

/// The log position of the restored state: the first entry of every new cluster.
const INITIAL_LOG_ID: LogId = LogId { term: 0, index: 0 };

/// Recovery advice for errors that a restart cannot fix.
const RESTORE_AGAIN_HELP: &str = "This member has not served any requests yet: remove the directory `member` in its data directory, and run `batonctl \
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
    #[error(
        "{0} holds a restored snapshot and the Raft log of an earlier cluster, whose entries must not be applied to it. Move the \
         directory away, and run `batonctl snapshot restore FILE --data-dir NEW` again"
    )]
    EarlierLog(PathBuf),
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
pub async fn import(
    path: &Path,
    wal_dir: Option<&Path>,
    open_log: impl FnOnce(&DataDir) -> Result<Log, OpenError>,
    open_state: impl FnOnce() -> Result<Arc<dyn StateStore>, StateError>,
) -> Result<(), RestoreError> {
    let Some((restored, recovery)) = Restored::find_with_recovery(path)? else {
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
    let log = open_log(&data_dir)?;
    if log.state().has_served() {
        return Err(RestoreError::EarlierLog(path.to_owned()));
    }
    tracing::info!(name = restored.name, "importing a restored snapshot");
    let database = Restored::open(path)?;
    let cluster = cluster(restored.clone(), recovery)?;
    let import = Import::read(&database, membership(&cluster), restored.bump_revision)?;
    import.write(&*open_state()?, cluster.cluster_id)?;
    begin_log(&log).await?;
    Fence::begin(path, recovery, Some(import.revision()))?;
    let identity = Identity {
        cluster_id: cluster.cluster_id,
        member_id: cluster.member_id,
    };
    let origin = Origin {
        token: Some(restored.initial_cluster_token),
        ..Origin::default()
    };
    // Without a saved list, the flags would supply one. A sole member is omitted, because its URLs may be the restore's defaults.
    let mut members =
        BTreeMap::from_iter(cluster.members.into_iter().map(|it| (it.id, it.peer_urls)));
    if members.len() == 1 {
        members.clear();
    }
    data_dir.save_members(&members)?;
    inheritance::save_from_backup(path, &database)?;
    Marker::restored(path).write("")?;
    data_dir.claim_with(identity, origin)?;
    Ok(Restored::forget(path)?)
}

/// Derives the cluster ID from everything that shapes the initial state, so that members that would start from different states
/// reject each other. That includes members of a release that does not fence the old cluster.
fn cluster(mut restored: Restored, recovery: Recovery) -> Result<Bootstrap, RestoreError> {
    let counters = recovery.bump_counters.unwrap_or(0);
    let fences = !recovery.is_planned_move;
    restored.digest = format!("{}/fences={fences}/{counters}", restored.digest);
    Bootstrap::restored(&restored).map_err(RestoreError::Cluster)
}

/// Starts the log after [`INITIAL_LOG_ID`], as after a snapshot from the leader.
pub async fn begin_log(log: &Log) -> io::Result<()> {
    let LogId { term, index } = INITIAL_LOG_ID;
    wait_durable(|done| log.purge(wal::LogId { term, index }, done)).await
}

/// Appends entries in the term of the last one, bypassing Raft, and waits until they are durable.
/// The log must be [aligned](crate::align_log) with the state store.
pub async fn append(log: &Log, payloads: Vec<Payload>) -> io::Result<()> {
    let last = log.state().last;
    let (term, first) = last.map_or((0, 0), |last| (last.term, last.index + 1));
    let entries = (first..).zip(payloads).map(|(index, payload)| LogEntry {
        id: wal::LogId { term, index },
        payload,
    });
    wait_durable(|done| log.append(entries.collect(), done)).await
}

/// Starts a write to the WAL, and waits until it is durable.
pub async fn wait_durable(start: impl FnOnce(wal::Done)) -> io::Result<()> {
    let (done, is_done) = oneshot::channel();
    start(Box::new(move |result| {
        let _ = done.send(result);
    }));
    let closed = |_| Err(io::Error::other("the WAL is closed"));
    is_done.await.unwrap_or_else(closed)
}

fn membership(cluster: &Bootstrap) -> Membership {
    let ids = cluster.members.iter().map(|member| member.id).collect();
    let nodes = cluster.members.iter().map(|member| {
        let peer_urls = member.peer_urls.clone();
        (
            member.id,
            Node {
                peer_urls,
                ..Node::default()
            },
        )
    });
    Membership {
        configs: vec![log::membership::Voters { ids }],
        nodes: nodes.collect(),
    }
}

/// The initial state of a cluster that starts from a database in etcd's format.
pub struct Import<'a> {
    database: &'a Database,
    keys: Keys,
    extensions: Extensions,
    initial: InitialState,
}

impl<'a> Import<'a> {
    /// Reads everything but the key history, which [`write`](Self::write) streams.
    pub fn read(
        database: &'a Database,
        members: Membership,
        bump_revision: i64,
    ) -> Result<Self, Error> {
        let contents = Contents::read(database)?;
        let keys = Keys::survey(database, &contents)?;
        let mut extensions = Extensions::read(database)?;
        let initial = InitialState {
            compact_revision: match bump_revision {
                0 => keys.compact_revision,
                // No client has seen the bumped revision, so revisions never appear to go back. A request for a skipped
                // revision fails as compacted.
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
            quotas: std::mem::take(&mut extensions.quotas),
            members,
        };
        Ok(Self {
            database,
            keys,
            extensions,
            initial,
        })
    }

    /// Returns the revision of the imported state.
    pub fn revision(&self) -> i64 {
        self.keys.revision.max(self.initial.compact_revision)
    }

    /// Returns the password hash of each user, in name order.
    pub fn password_hashes(&self) -> Vec<Bytes> {
        let users = self.initial.users.iter();
        users.map(|user| user.password.clone()).collect()
    }

    /// Replaces the password hash of each user, in name order.
    pub fn set_password_hashes(&mut self, hashes: impl IntoIterator<Item = Bytes>) {
        for (user, hash) in self.initial.users.iter_mut().zip(hashes) {
            user.password = hash;
        }
    }

    /// Durably replaces the contents of `store` with the imported state.
    pub fn write(&self, store: &dyn StateStore, cluster_id: u64) -> io::Result<()> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let changes = Contents::changes(self.database).map_err(invalid)?;
        let rows = changes.filter_map(|change| match change {
            Ok(change) => self.keys.row(change).map(Ok),
            Err(error) => Some(Err(invalid(error))),
        });
        let metadata = self.metadata(cluster_id).into_iter();
        let metadata = metadata.filter_map(|row| Some(Ok((row.table, row.key, row.value?))));
        store.replace(&mut rows.chain(metadata))
    }

    /// Durably updates the password hashes and the cluster ID in a store that was [written](Self::write) before.
    pub fn rewrite_metadata(&self, store: &dyn StateStore, cluster_id: u64) -> io::Result<()> {
        store.write(self.metadata(cluster_id))?;
        store.sync()
    }

    /// Returns the rows of [`Table::Meta`], in key order.
    fn metadata(&self, cluster_id: u64) -> Vec<RowChange> {
        let mut rows = self.initial.clone().rows_with(
            &self.extensions.lease_ttls_ms,
            self.extensions.holds_kept,
            self.extensions.responses.clone(),
        );
        let membership = StoredMembership {
            log_id: Some(INITIAL_LOG_ID),
            membership: Some(self.initial.members.clone()),
            removed: Vec::new(),
        };
        let hash = StoredStateHash {
            is_comparable: false,
            log_id: Some(INITIAL_LOG_ID),
            // Equal on two members if and only if they imported the same state.
            hash: cluster_id,
        };
        let own = [
            (APPLIED_KEY, INITIAL_LOG_ID.encode_to_vec()),
            (MEMBERSHIP_KEY, membership.encode_to_vec()),
            (STATE_HASH_KEY, hash.encode_to_vec()),
        ];
        rows.extend(own.map(|(key, value)| RowChange {
            table: Table::Meta,
            key: Bytes::from_static(key),
            value: Some(value.into()),
        }));
        rows
    }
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
