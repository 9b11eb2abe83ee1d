//! The data directory: its layout, its lock and the identity of the member that owns it.
//!
//! ```text
//! <data-dir>/LOCK                  held by the running process
//! <data-dir>/member/meta.json      format version, cluster ID, member ID, origin
//! <data-dir>/member/members.json   peer URLs of the members
//! <data-dir>/member/log/           the WAL, or a symlink to it
//! <data-dir>/member/CURRENT        names the current state store
//! <data-dir>/member/state-<n>/     a state store, with its checkpoint and the last flushed mark of its journal
//! <data-dir>/member/load-failed    makes the next start load the keys before it starts Raft
//! <data-dir>/member/DOUBTED        names the state store if its fsync failed
//! <data-dir>/member/damaged-state/ an unreadable state store, until it is rebuilt
//! <data-dir>/member/forced         records that --force-new-cluster was applied and not yet removed
//! <data-dir>/member/forced.source  names the config file that had the setting
//! <data-dir>/member/restored.db    a backup that the first start imports
//! <data-dir>/member/{snap,wal}/    etcd's files, if the member was imported from etcd
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::iter;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use baton_snapshot::Restored;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::etcd::{self, Fingerprint};
use super::fjall_store::{FjallStore, StateError};
use super::fs_util::{FileLock, ownership_hint, sync_dir, write_durably};
use super::real_disk::RealDisk;
use super::{Disk, Identity};

/// Data directory format version that this release writes.
const FORMAT: u32 = 1;

/// File that identifies the directory's member and cluster.
const META: &str = "member/meta.json";
/// File with the members' peer URLs, by hexadecimal member ID.
const MEMBERS: &str = "members.json";
/// Exists from a start with `--force-new-cluster` until the flag is removed.
const FORCED: &str = "forced";
/// Subdirectory for the WAL in a `--wal-dir` that holds etcd's WAL.
const WAL_SUBDIRECTORY: &str = "baton";

/// A data directory, exclusively locked until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: FileLock,
    /// Lock on the WAL directory, which can outlive the data directory if it is stored elsewhere.
    log_lock: Mutex<FileLock>,
    meta: Option<Meta>,
}

/// How a member came into being.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The member joined an existing cluster, and so must never bootstrap a new one.
    #[serde(default)]
    pub has_joined: bool,
    /// The `--initial-cluster-token` that the cluster was created with, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The etcd database in the same directory that the member imported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<Fingerprint>,
    /// `etcdutl snapshot restore` wrote that database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_etcd_restore: bool,
    /// The clusters that the data belonged to before, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<Ancestor>,
}

/// A cluster from which a member has [forked](DataDir::fork_cluster) its own.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Ancestor {
    /// The ID that the cluster has between peers.
    pub cluster_id: u64,
    /// The operator has declared the cluster's other members lost.
    pub is_lost: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Meta {
    format: u32,
    #[serde(flatten)]
    identity: Identity,
    #[serde(flatten)]
    origin: Origin,
}

/// An error that makes a data directory unusable.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the directory's lock.
    #[error(
        "data directory {0} is in use by another process: stop that process, or choose another --data-dir"
    )]
    Locked(PathBuf),
    /// A newer release wrote the directory.
    #[error(
        "data directory {path} has format {found}, but this version supports only formats up to {known}: run the version \
         that wrote it"
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// The directory's format version.
        found: u32,
        /// The newest format version that this release supports.
        known: u32,
    },
    /// The directory belongs to another member or another cluster.
    #[error(
        "data directory {path} belongs to member {:x} of cluster {:x}, but the configuration describes member {:x} of cluster {:x}: check --name, --initial-cluster and --initial-cluster-token, or choose another --data-dir",
        found.member_id, found.cluster_id, configured.member_id, configured.cluster_id
    )]
    OtherMember {
        /// The directory.
        path: PathBuf,
        /// The identity stored in the directory.
        found: Identity,
        /// The identity that the configuration describes.
        configured: Identity,
    },
    /// The identity file, `meta.json`, is corrupt.
    #[error(
        "{path} cannot be read: {what}. The file holds the member's identity: restore it from a recent copy of \
         this data directory. If there is no copy, remove the file. Then, in a single-member cluster, start the member once \
         with --force-new-cluster and without --initial-cluster; in a larger cluster, run `batonctl member replace NAME` and \
         start the member with an empty data directory"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Description of the corruption.
        what: String,
    },
    /// The directory has a member's data, but no identity file.
    #[error(
        "data directory {0} has a member's data, but no member/meta.json. Restore that file from a copy, or move the directory \
         elsewhere, so that autopilot can add this member again"
    )]
    IdentityMissing(PathBuf),
    /// The directory belongs to an etcd member.
    #[error(
        "data directory {path} has the data of an etcd member ({}). To migrate, stop etcd on all members, and start each one with that directory as --data-dir and with --migrate-from-etcd; etcd's files stay unchanged. Alternatively, restore the same backup on every member with that member's usual cluster flags, or each becomes a separate cluster: `batonctl snapshot restore FILE --data-dir NEW --name NAME --initial-cluster MEMBERS --initial-advertise-peer-urls URLS --initial-cluster-token TOKEN`",
        found.join(", ")
    )]
    Etcd {
        /// The directory.
        path: PathBuf,
        /// The etcd files that were found.
        found: Vec<&'static str>,
    },
    /// The WAL is not in `--wal-dir`.
    #[error(
        "this member's WAL is in {found}, not in --wal-dir={wanted}. If the data directory is a copy of another member's, \
         that WAL is the original's: give this member an empty data directory. Start without --wal-dir to keep the current \
         location, or move the WAL first: `mkdir -p {wanted} && cp -a {found}/. {wanted} && sync && rm -r {link} && ln -sfn {wanted} {link}`"
    )]
    LogElsewhere {
        /// The WAL's actual directory.
        found: PathBuf,
        /// `--wal-dir`.
        wanted: PathBuf,
        /// Path of the link to the WAL in the data directory.
        link: PathBuf,
    },
    /// The data directory is new, but `--wal-dir` is not empty.
    #[error(
        "--wal-dir={0} is not empty, but the data directory is new. If this is the only member and it lost only its data \
         directory, start it once with --force-new-cluster to recover from that WAL. In a larger cluster, run `batonctl \
         member replace NAME` and start the member with an empty --wal-dir"
    )]
    ForeignLog(PathBuf),
    /// Another process, with a different data directory, holds the WAL's lock.
    #[error(
        "the WAL in {0} is in use by another process: stop that process, or choose another --wal-dir"
    )]
    LogLocked(PathBuf),
    /// The WAL is linked to an external directory that is missing.
    #[error(
        "this member's WAL directory {0} is missing: mount the disk that holds it, and restart the member. If that disk is \
         lost, this member must not rejoin under its current ID. {help}",
        help = super::LOST_MEMBER_HELP
    )]
    LogDirMissing(PathBuf),
    /// An I/O operation failed.
    #[error("cannot use {path}: {source}{}", ownership_hint(source))]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl DataDir {
    /// Locks `path`, creating it if necessary, and restricts access to its owner.
    ///
    /// # Errors
    /// See [`DataDirError`]. Nothing has been changed except the lock file.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, DataDirError> {
        let path = path.into();
        reject_etcd_data(&path)?;
        Self::open_for_import(path)
    }

    /// Like [`open`](Self::open), but accepts a directory that holds only etcd's data.
    pub fn open_for_import(path: impl Into<PathBuf>) -> Result<Self, DataDirError> {
        let path = path.into();
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| DataDirError::Io { path, source }
        };
        make_dir(&path).map_err(io(&path))?;
        let lock_path = path.join("LOCK");
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&lock_path)
            .map_err(io(&lock_path))?;
        let Some(lock) = FileLock::try_new(lock).map_err(io(&lock_path))? else {
            return Err(DataDirError::Locked(path));
        };
        let meta = read_meta(&path)?;
        let (member, log) = (path.join("member"), path.join("member/log"));
        make_dir(&member).map_err(io(&member))?;
        make_dir(&log).map_err(|error| match fs::read_link(&log) {
            Ok(target) if !log.exists() => DataDirError::LogDirMissing(target),
            _ => io(&log)(error),
        })?;
        sync_dir(&path).map_err(io(&path))?;
        sync_dir(&path.join("member")).map_err(io(&path))?;
        let log_lock = lock_log(&log)?;
        Ok(Self {
            path,
            _lock: lock,
            log_lock: Mutex::new(log_lock),
            meta,
        })
    }

    /// Returns the owning member, or `None` if the directory was never [claimed](Self::claim).
    pub fn identity(&self) -> Option<Identity> {
        self.meta.as_ref().map(|meta| meta.identity)
    }

    /// Returns the origin that was recorded when the directory was [claimed](Self::claim_with).
    pub fn origin(&self) -> Origin {
        let origin = self.meta.as_ref().map(|meta| meta.origin.clone());
        origin.unwrap_or_default()
    }

    /// Returns the members' peer URLs, as last [saved](Self::save_members).
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn members(&self) -> io::Result<Option<BTreeMap<u64, Vec<String>>>> {
        let json = match fs::read(self.path.join("member").join(MEMBERS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            json => json?,
        };
        let members: BTreeMap<String, Vec<String>> = serde_json::from_slice(&json)?;
        let members = members.into_iter().map(|(id, urls)| {
            let id = u64::from_str_radix(&id, 16).map_err(io::Error::other)?;
            Ok((id, urls))
        });
        members.collect::<io::Result<_>>().map(Some)
    }

    /// Saves the members' peer URLs, so that this member can fetch the state from a peer if it loses its own.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_members(&self, members: &BTreeMap<u64, Vec<String>>) -> io::Result<()> {
        let members: BTreeMap<String, &Vec<String>> = members
            .iter()
            .map(|(id, urls)| (format!("{id:x}"), urls))
            .collect();
        let json = serde_json::to_vec_pretty(&members)?;
        let dir = self.path.join("member");
        // Skip the write if nothing changed, which saves an fsync at startup.
        if fs::read(dir.join(MEMBERS)).is_ok_and(|written| written == json) {
            return Ok(());
        }
        write_durably(&dir, MEMBERS, &json)
    }

    /// Path of the file that records a start with `--force-new-cluster`.
    pub fn forced_start_file(&self) -> PathBuf {
        self.path.join("member").join(FORCED)
    }

    /// Durably records a forced start.
    pub fn save_forced_start(&self) -> io::Result<()> {
        write_durably(&self.path.join("member"), FORCED, &[])
    }

    /// Durably removes the record of a forced start, if there is one.
    pub fn clear_forced_start(&self) -> io::Result<()> {
        match fs::remove_file(self.forced_start_file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_dir(&self.path.join("member"))),
        }
    }

    /// Checks that the directory belongs to `configured` or is unclaimed.
    ///
    /// # Errors
    /// [`DataDirError::OtherMember`] if it belongs to another member.
    pub fn check(&self, configured: Identity) -> Result<(), DataDirError> {
        match self.identity() {
            Some(found) if found != configured => Err(DataDirError::OtherMember {
                path: self.path.clone(),
                found,
                configured,
            }),
            _ => Ok(()),
        }
    }

    /// Durably records `configured` as the directory's owner.
    ///
    /// A claimed directory must have a WAL, so keep this order: [check](Self::check), open the WAL (with
    /// [`LogOptions::create`](super::wal::LogOptions::create) only if [`identity`](Self::identity) is `None`), claim, and only
    /// then save a vote or an entry.
    ///
    /// # Errors
    /// [`DataDirError::OtherMember`] if it belongs to another member.
    pub fn claim(&mut self, configured: Identity) -> Result<(), DataDirError> {
        self.claim_with(configured, Origin::default())
    }

    /// Like [`claim`](Self::claim), and records the member's origin.
    ///
    /// # Errors
    /// As [`claim`](Self::claim).
    pub fn claim_with(&mut self, configured: Identity, origin: Origin) -> Result<(), DataDirError> {
        self.check(configured)?;
        if self.meta.is_some() {
            return Ok(());
        }
        let meta = Meta {
            format: FORMAT,
            identity: configured,
            origin,
        };
        self.save_meta(meta).map_err(|source| DataDirError::Io {
            path: self.path.join(META),
            source,
        })
    }

    /// Durably gives a claimed directory to another member of its cluster.
    pub fn change_member_id(&mut self, member_id: u64) -> io::Result<()> {
        self.meta.clone().map_or(Ok(()), |mut meta| {
            meta.identity.member_id = member_id;
            self.save_meta(meta)
        })
    }

    /// Durably gives a claimed directory a new cluster ID, so that the members of its current
    /// cluster refuse all streams from this member and from those that join it.
    pub fn fork_cluster(&mut self, new_id: u64, is_lost: bool) -> io::Result<()> {
        self.meta.clone().map_or(Ok(()), |mut meta| {
            let cluster_id = std::mem::replace(&mut meta.identity.cluster_id, new_id);
            meta.origin.ancestors.push(Ancestor {
                cluster_id,
                is_lost,
            });
            self.save_meta(meta)
        })
    }

    fn save_meta(&mut self, meta: Meta) -> io::Result<()> {
        let json = serde_json::to_vec_pretty(&meta)?;
        write_durably(&self.path.join("member"), "meta.json", &json)?;
        self.meta = Some(meta);
        Ok(())
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the WAL directory.
    pub fn log_disk(&self) -> RealDisk {
        RealDisk::new(self.path.join("member/log"))
    }

    /// Places the WAL in `dir`, creating the directory if necessary.
    ///
    /// # Errors
    /// The WAL is already in another directory, or `dir` contains other files.
    pub fn set_log_dir(&self, dir: &Path) -> Result<(), DataDirError> {
        self.link_log_dir(dir, false)
    }

    /// Like [`set_log_dir`](Self::set_log_dir), but adopts an existing WAL in `dir`, for a member that lost its data directory.
    ///
    /// # Errors
    /// The WAL is already in another directory, or another process has locked it.
    pub fn adopt_log_dir(&self, dir: &Path) -> Result<(), DataDirError> {
        self.link_log_dir(dir, true)
    }

    /// Like [`set_log_dir`](Self::set_log_dir), but uses a subdirectory if `dir` holds etcd's WAL.
    pub fn set_log_dir_for_import(&self, dir: &Path) -> Result<(), DataDirError> {
        match etcd::has_wal(dir) {
            true => self.set_log_dir(&dir.join(WAL_SUBDIRECTORY)),
            false => self.set_log_dir(dir),
        }
    }

    fn link_log_dir(&self, dir: &Path, takes_over: bool) -> Result<(), DataDirError> {
        let link = self.path.join("member/log");
        let about = |path: &Path| {
            let path = path.to_owned();
            move |source| DataDirError::Io { path, source }
        };
        let is_empty = |path: &Path| {
            let files = RealDisk::new(path).list().map_err(about(path))?;
            Ok(files.is_empty())
        };
        let absolute = |path| std::path::absolute(path).map_err(about(path));
        let found = fs::canonicalize(&link).map_err(about(&link))?;
        if fs::canonicalize(dir)
            .is_ok_and(|dir| dir == found || dir.join(WAL_SUBDIRECTORY) == found)
        {
            return Ok(());
        }
        if !is_empty(&found)? {
            return Err(DataDirError::LogElsewhere {
                found,
                wanted: absolute(dir)?,
                link: absolute(&link)?,
            });
        }
        make_dir(dir).map_err(about(dir))?;
        if !takes_over && !is_empty(dir)? {
            return Err(DataDirError::ForeignLog(dir.to_owned()));
        }
        *self.log_lock.lock() = lock_log(dir)?;
        let replace = || {
            match fs::symlink_metadata(&link)?.is_symlink() {
                true => fs::remove_file(&link)?,
                false => fs::remove_dir(&link)?,
            }
            symlink(fs::canonicalize(dir)?, &link)?;
            sync_dir(&self.path.join("member"))
        };
        replace().map_err(about(&link))
    }

    /// Opens the state store.
    ///
    /// # Errors
    /// [`StateError::Damaged`] if it must be [quarantined](Self::quarantine_state) and rebuilt.
    pub fn open_state(&self) -> Result<FjallStore, StateError> {
        open_state(&self.path)
    }

    /// Moves the state store, which must not be open, aside. It is kept because it may be the last copy until the state has been
    /// rebuilt from the WAL or a peer.
    ///
    /// # Errors
    /// A file system operation failed.
    pub fn quarantine_state(&self) -> io::Result<()> {
        FjallStore::set_aside(&self.path.join("member"))
    }

    /// Removes the [quarantined](Self::quarantine_state) state store, if any. Call it once the state has been rebuilt.
    ///
    /// # Errors
    /// A file system operation failed.
    pub fn remove_quarantined_state(&self) -> io::Result<()> {
        FjallStore::remove_quarantined(&self.path.join("member"))
    }

    /// Removes the state store of an unfinished import. The store must not be open.
    pub fn discard_state(&self) -> io::Result<()> {
        FjallStore::discard(&self.path.join("member"))
    }
}

fn lock_log(dir: &Path) -> Result<FileLock, DataDirError> {
    match File::open(dir).and_then(FileLock::try_new) {
        Ok(Some(lock)) => Ok(lock),
        Ok(None) => Err(DataDirError::LogLocked(dir.to_owned())),
        Err(source) => Err(DataDirError::Io {
            path: dir.to_owned(),
            source,
        }),
    }
}

/// Rejects an etcd data directory, or a path in its `member` directory, unless it also holds Baton's data. Both programs default
/// to `default.etcd`, and starting with an empty store would look like total data loss.
fn reject_etcd_data(data_dir: &Path) -> Result<(), DataDirError> {
    let real = fs::canonicalize(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    // Treat `<etcd>/member`, `<etcd>/member/snap` and `<etcd>/member/wal` like `<etcd>` itself.
    let around = real
        .ancestors()
        .take(2)
        .filter(|dir| dir.ends_with("member"));
    let candidates = iter::once(data_dir).chain(around.filter_map(Path::parent));
    let found = candidates
        .map(|dir| (dir.to_owned(), etcd_files(dir)))
        .find(|(_, found)| !found.is_empty());
    match found {
        Some((path, found)) if !data_dir.join(META).exists() => {
            Err(DataDirError::Etcd { path, found })
        }
        _ => Ok(()),
    }
}

/// Returns the etcd files in `dir`. The result is empty if `dir` is not an etcd data directory.
fn etcd_files(dir: &Path) -> Vec<&'static str> {
    let database = etcd::has_database(dir).then_some(etcd::DATABASE);
    let wal = etcd::has_wal(&dir.join(etcd::WAL)).then_some(etcd::WAL);
    database.into_iter().chain(wal).collect()
}

/// [Opens the state store](DataDir::open_state) of a data directory that is already locked.
///
/// # Errors
/// As [`DataDir::open_state`].
pub fn open_state(data_dir: &Path) -> Result<FjallStore, StateError> {
    FjallStore::open(data_dir.join("member"))
}

/// Whether a member has a WAL or a state store, even if it has lost its identity.
pub fn has_remains(data_dir: &Path, wal_dir: Option<&Path>) -> bool {
    let log = wal_dir.map_or_else(|| data_dir.join("member/log"), Path::to_owned);
    let is_own = |file: fs::DirEntry| file.file_name() != "lost+found";
    data_dir.join("member/CURRENT").exists()
        || fs::read_dir(log).is_ok_and(|files| files.flatten().any(is_own))
}

/// Reads the owner of a data directory. Returns `None` if the directory does not exist or was never [claimed](DataDir::claim).
///
/// # Errors
/// See [`DataDirError`].
pub fn read_identity(data_dir: &Path) -> Result<Option<Identity>, DataDirError> {
    reject_etcd_data(data_dir)?;
    Ok(read_meta(data_dir)?.map(|meta| meta.identity))
}

fn read_meta(data_dir: &Path) -> Result<Option<Meta>, DataDirError> {
    let path = data_dir.join(META);
    let json = match fs::read(&path) {
        Ok(json) => json,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DataDirError::Io { path, source }),
    };
    #[derive(Deserialize)]
    struct Format {
        format: u32,
    }
    let damaged = |error: serde_json::Error| DataDirError::Damaged {
        path: path.clone(),
        what: error.to_string(),
    };
    // Parse only the version first: a newer format may have different fields.
    let Format { format } = serde_json::from_slice(&json).map_err(damaged)?;
    if format == Restored::FORMAT {
        // The directory holds a restored backup that must be imported first.
        return Ok(None);
    }
    if format > FORMAT {
        return Err(DataDirError::NewerFormat {
            path: data_dir.to_owned(),
            found: format,
            known: FORMAT,
        });
    }
    serde_json::from_slice(&json).map(Some).map_err(damaged)
}

fn make_dir(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => fs::set_permissions(path, fs::Permissions::from_mode(0o700)),
        _ => DirBuilder::new().recursive(true).mode(0o700).create(path),
    }
}
