//! Imports an etcd data directory at the first start: one that `etcdutl snapshot restore` wrote, or with `--migrate-from-etcd`,
//! a stopped member's directory.
//!
//! etcd's files are only read, and Baton's are written next to them. The member claims the directory last, so an interrupted import
//! restarts at the next start. The members keep their IDs. The cluster ID is derived from the imported state, so members that
//! imported different states can never form one cluster.

mod agreement;
mod replay;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use baton_proto::peer::Migration;
use baton_snapshot::Recovery;
use batond_base::config::{Bootstrap, Config};
use batond_storage::autopilot_files::Marker;
use batond_storage::etcd::{self, EtcdDir, EtcdError, Fingerprint};
use batond_storage::fence_file::Fence;
use batond_storage::restore::{self, Import};
use batond_storage::wal::{Driver, Log, LogOptions};
use batond_storage::{DataDir, DataDirError, Identity, Origin, StateStore, state_digest};
use bytes::Bytes;

use super::{BootError, Host};
use agreement::Imported;
use replay::Missing;

/// How to bring the data directories of an etcd cluster into a state that can be migrated.
const RETRY_HELP: &str = "etcd's files are unchanged. Start etcd on all members, stop its clients, and wait until leases no \
    longer expire and `etcdctl endpoint status --cluster` shows the same Raft applied index everywhere. Then stop all members with \
    SIGTERM, and migrate again";

/// How to delete etcd's files.
const DELETE_HELP: &str =
    "delete member/snap in the data directory, and the *.wal files in member/wal or --wal-dir";

/// Why an etcd data directory is not imported. Each message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// etcd's files are unreadable or in use.
    #[error(transparent)]
    Etcd(#[from] EtcdError),
    /// The rows of etcd's database are damaged.
    #[error("cannot import etcd's member/snap/db: {0}. Restore a backup instead")]
    Database(#[from] baton_snapshot::Error),
    /// The database lacks changes that etcd may have acknowledged.
    #[error(
        "etcd's WAL holds committed entries that its database lacks: etcd was not stopped cleanly, or it is etcd 3.4 and rejected \
         its last requests. {RETRY_HELP}. With etcd 3.4, write any key just before you stop it"
    )]
    Incomplete,
    /// Another member has another state.
    #[error("the members have imported different states from etcd: {0}. {RETRY_HELP}")]
    Differs(String),
    /// The member is not in its own member list.
    #[error(
        "etcd member {0:x} was removed from its cluster or never joined it, so its data cannot be imported. Migrate the other \
         members, then add this one with `batonctl member add` and start it with an empty data directory"
    )]
    NotAMember(u64),
    /// Another member has already migrated, and no longer lists this one.
    #[error(
        "member {0:x} already runs the migrated cluster without this member, for example after --force-new-cluster. Add this \
         member with `batonctl member add`, and start it with an empty data directory"
    )]
    Removed(u64),
    /// The member has served in the migrated cluster, and Baton's files have been lost since.
    #[error(
        "member {0:x} has already served in the migrated cluster, but its data directory now holds only etcd's older data. It may \
         have lost votes and acknowledged writes, so it must not import again. Run `batonctl member replace NAME` against another \
         member, and restart this one with an empty data directory"
    )]
    AlreadyMigrated(u64),
    /// Keys of the v2 API would be lost.
    #[error(
        "etcd has keys that were written through its v2 API, which cannot be imported. Export them from etcd, migrate without \
         --enable-v2, then restart with --enable-v2 and write them again"
    )]
    V2Keys,
    /// The flag is set, but there is nothing to migrate.
    #[error(
        "--migrate-from-etcd is set, but {0} has no member/snap/db: pass etcd's --data-dir, or remove the flag to create an \
         empty cluster"
    )]
    NothingToMigrate(PathBuf),
    /// The directory has no identity, but Baton has run in it.
    #[error(
        "{0} holds etcd's data and newer data of Baton, but member/meta.json is missing. Restore that file from a copy. To \
         recover Baton's data without it, first {DELETE_HELP}"
    )]
    AlreadyServed(PathBuf),
    /// The directory holds two histories.
    #[error(
        "etcd has run in {0} since Baton imported its data, so each may have writes that the other lacks. To keep Baton's data, \
         {DELETE_HELP}. To keep etcd's data, delete everything in member/ except snap and wal, and baton/ in --wal-dir, on all \
         members, and start them with --migrate-from-etcd"
    )]
    EtcdRanAgain(PathBuf),
    /// A runbook has replaced etcd's files with a restored backup, but has left Baton's.
    #[error(
        "{0} holds both Baton's data and a backup that etcdutl has restored. To start from the backup, delete everything in member/ \
         except snap and wal, and baton/ in --wal-dir. To keep Baton's data, {DELETE_HELP}"
    )]
    RestoredOverData(PathBuf),
    /// Baton's files cannot be written.
    #[error(
        "cannot import etcd's data: {0}. etcd's files are unchanged; the next start tries again"
    )]
    Io(#[from] io::Error),
}

fn io_error(error: impl std::error::Error + Send + Sync + 'static) -> ImportError {
    ImportError::Io(io::Error::other(error))
}

/// Imports etcd's data and claims the data directory, unless the directory is already claimed or has no such data.
pub(super) async fn run(config: &Config, host: &dyn Host) -> Result<(), BootError> {
    let path = &config.data_dir;
    let refusal = match batond_storage::read_identity(path) {
        Err(refusal @ DataDirError::Etcd { .. }) if etcd::has_database(path) => refusal,
        _ => return Ok(()),
    };
    let migrates = config.first_start.migrates;
    let source = match EtcdDir::open(path, config.wal_dir.as_deref()) {
        Ok(source) if source.is_restored || migrates => source,
        Ok(_) => return Err(refusal.into()),
        // Probably not a restored directory, so the first thing to learn is how to migrate.
        Err(error @ EtcdError::Damaged { .. }) if !migrates => {
            tracing::warn!("{error}");
            return Err(refusal.into());
        }
        Err(error) => return Err(ImportError::from(error).into()),
    };
    check_source(config, &source)?;
    let mut data_dir = DataDir::open_for_import(path)?;
    if data_dir.identity().is_some() {
        // Another process has just finished the import.
        return Ok(());
    }
    if let Some(wal_dir) = &config.wal_dir {
        data_dir.set_log_dir_for_import(wal_dir)?;
    }
    let log = Log::open(data_dir.log_disk(), LogOptions::default(), Driver::Thread);
    let log = log.map_err(io_error)?;
    if log.state().has_served() {
        return Err(ImportError::AlreadyServed(path.clone()).into());
    }
    tracing::info!(
        member = format!("{:x}", source.identity.member_id),
        restored = source.is_restored,
        "importing etcd's data directory"
    );
    data_dir.discard_state().map_err(ImportError::from)?;
    let identity = match import_state(config, host, &source, &data_dir).await {
        Ok(identity) => identity,
        Err(error) => {
            // Only frees the space. The next import discards what is left.
            let _ = data_dir.discard_state();
            return Err(error);
        }
    };
    let begun = restore::begin_log(&log).await;
    begun.map_err(ImportError::from)?;
    let nodes = source.membership.nodes.iter();
    let members: BTreeMap<_, _> = nodes.map(|(id, it)| (*id, it.peer_urls.clone())).collect();
    data_dir.save_members(&members).map_err(ImportError::from)?;
    if source.is_restored {
        Marker::restored(path)
            .write("")
            .map_err(ImportError::from)?;
        etcd::mark_imported(path).map_err(ImportError::from)?;
    }
    let origin = Origin {
        has_joined: false,
        token: config.first_start.proven_token(&members),
        etcd: Some(source.fingerprint),
        is_etcd_restore: source.is_restored,
        ancestors: Vec::new(),
    };
    Ok(data_dir.claim_with(identity, origin)?)
}

fn check_source(config: &Config, source: &EtcdDir) -> Result<(), ImportError> {
    let me = source.identity.member_id;
    if !source.membership.nodes.contains_key(&me) {
        return Err(ImportError::NotAMember(me));
    }
    match (source.has_v2_keys, config.enable_v2) {
        (true, true) => return Err(ImportError::V2Keys),
        (true, false) => tracing::warn!("the keys of etcd's v2 API are not imported"),
        (false, _) => {}
    }
    Ok(())
}

/// Writes the state store, and returns this member's identity in the new cluster.
async fn import_state(
    config: &Config,
    host: &dyn Host,
    source: &EtcdDir,
    data_dir: &DataDir,
) -> Result<Identity, BootError> {
    let store: Arc<dyn StateStore> = Arc::new(data_dir.open_state().map_err(io_error)?);
    let import = Import::read(&source.database, source.membership.clone(), 0);
    let mut import = import.map_err(ImportError::from)?;
    let mut password_hashes = import.password_hashes();
    if !source.is_restored {
        // The members' hashes may differ, so they stay out of the digest.
        import.set_password_hashes(std::iter::repeat(Bytes::new()));
    }
    import.write(&*store, 0).map_err(ImportError::from)?;
    let digest = state_digest::digest(store.snapshot(), |_| async {}).await;
    let digest = digest.map_err(ImportError::from)?;
    let etcd_cluster_id = source.identity.cluster_id;
    let identity = Identity {
        cluster_id: Bootstrap::imported_cluster_id(etcd_cluster_id, digest, source.is_restored),
        ..source.identity
    };
    if !source.is_restored {
        let missing = replay::find_missing(&source.tail, &store, config.values).await;
        let missing = missing.map_err(ImportError::from)?;
        if missing == Missing::Committed {
            return Err(ImportError::Incomplete.into());
        }
        let own = Imported {
            identity,
            membership: &source.membership,
            migration: Migration {
                revision: import.revision(),
                has_uncommitted_changes: missing == Missing::Uncommitted,
                password_hashes: password_hashes.clone(),
            },
        };
        // A survivor continues without the other members, and accepts the loss of what only they have.
        if !config.force_new_cluster || source.membership.nodes.len() == 1 {
            password_hashes = agreement::reach(host, &own).await?;
        }
    }
    import.set_password_hashes(password_hashes);
    let written = import.rewrite_metadata(&*store, identity.cluster_id);
    written.map_err(ImportError::from)?;
    if source.is_restored {
        let revision = Some(import.revision());
        Fence::begin(data_dir.path(), Recovery::default(), revision).map_err(ImportError::from)?;
    }
    tracing::info!(
        revision = import.revision(),
        cluster = format!("{:x}", identity.cluster_id),
        "imported etcd's data"
    );
    Ok(identity)
}

/// Fails if the data directory has etcd's files in a state that was not imported, as it does after a rollback or a second restore.
pub(super) fn check_original(config: &Config, data_dir: &DataDir) -> Result<(), ImportError> {
    let path = data_dir.path();
    let is_restored =
        || EtcdDir::open(path, config.wal_dir.as_deref()).is_ok_and(|it| it.is_restored);
    let origin = data_dir.origin();
    let lost_mark = origin.is_etcd_restore && !etcd::is_marked_imported(path);
    match (origin.etcd, Fingerprint::find(path)) {
        (imported, Some(found)) if (imported != Some(found) || lost_mark) && is_restored() => {
            return Err(ImportError::RestoredOverData(path.to_owned()));
        }
        (Some(imported), Some(found)) if imported != found => {
            return Err(ImportError::EtcdRanAgain(path.to_owned()));
        }
        (Some(_), Some(_)) => {
            tracing::info!(
                "etcd's files are kept for a rollback. To free their space, {DELETE_HELP}"
            );
        }
        // Only warn, because earlier releases accepted such a directory.
        (None, Some(_)) => tracing::warn!(
            path = %path.display(),
            "the data directory also contains the data of an etcd member, which is ignored"
        ),
        (_, None) => {}
    }
    Ok(())
}
