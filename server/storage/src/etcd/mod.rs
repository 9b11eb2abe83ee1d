//! Reads the data directory of a stopped etcd 3.4 to 3.7 member. Nothing here changes etcd's files.
//!
//! ```text
//! <data-dir>/member/snap/db       the applied state, as a bbolt database
//! <data-dir>/member/snap/*.snap   Raft snapshots, which hold the member list
//! <data-dir>/member/wal/*.wal     the WAL, unless --wal-dir holds it
//! ```

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod members;
mod wal;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use baton_proto::log::{Command, Membership};
use baton_snapshot::{Database, bucket};
use serde::{Deserialize, Serialize};

use super::Identity;
use super::fs_util::{FileLock, ownership_hint};
use members::Members;
use wal::{Content, SnapshotMark, Wal};

/// The database, relative to the data directory.
pub(super) const DATABASE: &str = "member/snap/db";
/// The default WAL directory, relative to the data directory.
pub(super) const WAL: &str = "member/wal";
/// An empty file next to a restored database that has been imported. etcd skips it.
const IMPORT_MARKER: &str = "imported-by-baton";

/// Why an etcd data directory cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    /// etcd holds the lock on its database.
    #[error("{0} is in use by another process: stop etcd first")]
    Running(PathBuf),
    /// The database has no WAL next to it.
    #[error(
        "found etcd's database, but no WAL in {0}. If the WAL is elsewhere, pass the same --wal-dir as to etcd. If a restore \
         was interrupted, repeat it. To start from the database alone, run `batonctl snapshot restore member/snap/db \
         --skip-hash-check --data-dir NEW`"
    )]
    NoWal(PathBuf),
    /// A file is damaged or incomplete.
    #[error(
        "cannot import {path}: {what}. Start etcd on this data directory, which repairs what a crash leaves behind, stop it \
         with SIGTERM, and try again. If etcd does not start either, restore a backup"
    )]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// Description of the damage.
        what: String,
    },
    /// A file cannot be read.
    #[error("cannot read {path}: {source}{}", ownership_hint(source))]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> EtcdError {
    move |source| EtcdError::Io {
        path: path.to_owned(),
        source,
    }
}

fn damaged(path: &Path, what: impl Display) -> EtcdError {
    EtcdError::Damaged {
        path: path.to_owned(),
        what: what.to_string(),
    }
}

/// A version of etcd's database. It changes whenever etcd runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    transaction: u64,
    /// etcd's consistent index. etcd 3.4 saves it only with a change to keys, users or roles.
    applied: u64,
}

impl Fingerprint {
    /// Returns the fingerprint of the database in `data_dir`, or `None` if there is no readable one.
    pub fn find(data_dir: &Path) -> Option<Self> {
        Self::of(&Database::open(&data_dir.join(DATABASE)).ok()?).ok()
    }

    fn of(database: &Database) -> Result<Self, baton_snapshot::Error> {
        let mut applied = 0;
        for row in database.rows(bucket::META)? {
            let (key, value) = row?;
            if key == "consistent_index" {
                applied = value[..].try_into().map_or(0, u64::from_be_bytes);
            }
        }
        Ok(Self {
            transaction: database.transaction(),
            applied,
        })
    }
}

/// The WAL entries whose effects the database may lack.
#[derive(Debug, Default)]
pub struct Tail {
    /// The database is older than the last Raft snapshot, so the entries in between are not in the WAL either.
    pub has_gap: bool,
    /// Committed requests after the database's applied index.
    pub committed: Vec<Command>,
    /// The requests after this member's commit index. Other members may have committed them.
    pub uncommitted: Vec<Command>,
    /// A membership change follows this member's commit index.
    pub has_uncommitted_conf_change: bool,
}

/// An etcd data directory. etcd cannot start on it until the value is dropped.
pub struct EtcdDir {
    /// etcd's bbolt database, opened read-only.
    pub database: Database,
    /// The version of the database, which changes whenever etcd runs.
    pub fingerprint: Fingerprint,
    /// The member that owns the directory, as recorded in the WAL.
    pub identity: Identity,
    /// The membership after the last change that this member knows to be committed.
    pub membership: Membership,
    /// `etcdutl snapshot restore` wrote the directory, and etcd has not committed anything since.
    pub is_restored: bool,
    /// Clients have written keys through the v2 API.
    pub has_v2_keys: bool,
    /// The WAL entries whose effects the database may lack.
    pub tail: Tail,
    _lock: FileLock,
}

impl EtcdDir {
    /// Locks and reads `data_dir`. The WAL is read from `wal_dir` if that has one.
    pub fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Self, EtcdError> {
        let path = data_dir.join(DATABASE);
        let lock = File::open(&path).and_then(FileLock::try_new);
        let lock = lock.map_err(unreadable(&path))?;
        let lock = lock.ok_or_else(|| EtcdError::Running(path.clone()))?;
        let bad_database = |error| damaged(&path, error);
        let database = Database::open(&path).map_err(bad_database)?;
        let fingerprint = Fingerprint::of(&database).map_err(bad_database)?;
        let recorded = recorded_members(&database).map_err(bad_database)?;

        let default = data_dir.join(WAL);
        let wal_dir = wal_dir.filter(|dir| has_wal(dir)).unwrap_or(&default);
        let wal = read_wal(wal_dir, fingerprint.applied)?;
        let bad_wal = |what: &str| damaged(wal_dir, what);
        let identity = wal.identity.ok_or_else(|| bad_wal("the WAL is empty"))?;
        // etcd does not sync its commit index, so after a crash the database can be ahead of it.
        let commit = wal.commit.max(fingerprint.applied);
        let snapshots = wal.snapshots.iter().filter(|it| it.index <= commit);
        let snapshot = snapshots.max_by_key(|it| it.index).copied();
        let snapshot = snapshot.unwrap_or_default();
        let (first, last) = wal.span.unwrap_or_default();
        let needed = wal.commit.max(last);
        if needed > snapshot.index && (first.saturating_sub(1) > snapshot.index || last < needed) {
            return Err(bad_wal("entries after the last snapshot are missing"));
        }
        let is_conf_change = |(_, it): &&(u64, Content)| matches!(it, Content::ConfChange(_));
        let conf_changes = wal.entries.iter().filter(is_conf_change).count() as u64;
        let is_restored = last > 0 && last == snapshot.index && last == conf_changes;

        let (mut members, mut has_v2_keys) = read_snapshot(data_dir, snapshot)?;
        let mut tail = Tail {
            has_gap: fingerprint.applied < snapshot.index && !is_restored,
            ..Tail::default()
        };
        let entries = wal.entries.into_iter();
        for (index, content) in entries.filter(|(index, _)| *index > snapshot.index) {
            match content {
                Content::ConfChange(_) if index > commit => tail.has_uncommitted_conf_change = true,
                Content::ConfChange(change) => {
                    let applied = members.apply(&change, &recorded);
                    applied.map_err(|what| bad_wal(&what))?;
                }
                Content::Command(command) if index > commit => tail.uncommitted.push(*command),
                Content::Command(command) => tail.committed.push(*command),
                Content::V2Write => has_v2_keys = true,
            }
        }
        Ok(Self {
            database,
            fingerprint,
            identity,
            membership: members.membership(),
            is_restored,
            has_v2_keys,
            tail,
            _lock: lock,
        })
    }
}

/// Whether `data_dir` has an etcd database.
pub fn has_database(data_dir: &Path) -> bool {
    data_dir.join(DATABASE).exists()
}

/// Marks the restored database in `data_dir` as imported. A later restore, which may have the same [`Fingerprint`], lacks the mark.
pub fn mark_imported(data_dir: &Path) -> io::Result<()> {
    let database = data_dir.join(DATABASE);
    let directory = database.parent().unwrap_or(data_dir);
    super::fs_util::write_durably(directory, IMPORT_MARKER, &[])
}

/// Whether [`mark_imported`] was called for the database in `data_dir`.
pub fn is_marked_imported(data_dir: &Path) -> bool {
    data_dir
        .join(DATABASE)
        .with_file_name(IMPORT_MARKER)
        .exists()
}

/// Whether `dir` has segments of etcd's WAL.
pub(super) fn has_wal(dir: &Path) -> bool {
    segments(dir).is_ok_and(|segments| !segments.is_empty())
}

/// Lists the WAL segments in order. Their names start with a sequence number of fixed width.
fn segments(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let files = fs::read_dir(dir)?.map(|file| file.map(|file| file.path()));
    let mut files = files.collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|end| end == "wal"));
    files.sort();
    Ok(files)
}

fn read_wal(dir: &Path, applied: u64) -> Result<Wal, EtcdError> {
    let segments = match segments(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        segments => segments.map_err(unreadable(dir))?,
    };
    if segments.is_empty() {
        return Err(EtcdError::NoWal(dir.to_owned()));
    }
    let mut wal = Wal::after(applied);
    for path in segments {
        let segment = fs::read(&path).map_err(unreadable(&path))?;
        wal.read_segment(&segment)
            .map_err(|damage| damaged(&path, damage))?;
    }
    Ok(wal)
}

/// Returns the members in a Raft snapshot, and whether it has keys of the v2 API.
fn read_snapshot(data_dir: &Path, mark: SnapshotMark) -> Result<(Members, bool), EtcdError> {
    let SnapshotMark { index, term } = mark;
    if index == 0 {
        return Ok((Members::default(), false));
    }
    let name = format!("{term:016x}-{index:016x}.snap");
    let path = data_dir.join(DATABASE).with_file_name(name);
    let file = fs::read(&path).map_err(unreadable(&path))?;
    Members::from_snapshot(&file).map_err(|what| damaged(&path, what))
}

/// Returns the IDs of the current and the removed members in the database.
fn recorded_members(database: &Database) -> Result<BTreeSet<u64>, baton_snapshot::Error> {
    let mut ids = BTreeSet::new();
    for name in [bucket::MEMBERS, bucket::MEMBERS_REMOVED] {
        for row in database.rows(name)? {
            ids.extend(u64::from_str_radix(&String::from_utf8_lossy(&row?.0), 16));
        }
    }
    Ok(ids)
}
