//! The data directory: its layout, its lock and the identity of the member that owns it.
//!
//! ```text
//! <data-dir>/LOCK                  held by the running process
//! <data-dir>/member/meta.json      format version, cluster ID, member ID
//! <data-dir>/member/members.json   peer URLs of the members
//! <data-dir>/member/log/           the WAL, or a symlink to it
//! <data-dir>/member/CURRENT        names the current state store
//! <data-dir>/member/state-<n>/     a state store
//! <data-dir>/member/DOUBTED        names the state store if its fsync failed
//! <data-dir>/member/damaged-state/ an unreadable state store, until it is rebuilt
//! <data-dir>/member/forced         records that the last start had --force-new-cluster
//! <data-dir>/member/restored.db    a backup that the first start imports
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::iter;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use baton_snapshot::{Restored, Safeguards};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::Disk;
use super::fjall_store::{FjallStore, StateError};
use super::fs_util::{sync_dir, write_durably};
use super::real_disk::RealDisk;

/// Format of the directory that this version writes.
const FORMAT: u32 = 1;

/// Says whose directory it is.
const META: &str = "member/meta.json";
/// Where the members are reached, by their ids in hex.
const MEMBERS: &str = "members.json";
/// The safeguards that `--force-new-cluster` applied. Exists until a start without that flag.
const FORCED: &str = "forced";

/// A data directory, locked for this process as long as the value lives.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
    /// Held on the directory of the log, which outlives this one if it is elsewhere.
    log_lock: Mutex<File>,
    meta: Option<Meta>,
}

/// Whose directory it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// Id of the member.
    pub member_id: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Meta {
    format: u32,
    #[serde(flatten)]
    identity: Identity,
    /// The cluster was there before this member.
    #[serde(default)]
    has_joined: bool,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process uses it.
    #[error(
        "data directory {0} is in use by another process: stop that one, or choose another --data-dir"
    )]
    Locked(PathBuf),
    /// A later version of the program wrote it.
    #[error(
        "data directory {path} has format {found}, and this version knows formats up to {known}: start the version that wrote it"
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format known here.
        known: u32,
    },
    /// It belongs to another member, or to a member of another cluster.
    #[error(
        "data directory {path} belongs to member {:x} of cluster {:x}, but the configuration describes member {:x} of cluster {:x}: check --name, --initial-cluster and --initial-cluster-token, or choose another --data-dir",
        found.member_id, found.cluster_id, configured.member_id, configured.cluster_id
    )]
    OtherMember {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        found: Identity,
        /// Who was about to use it.
        configured: Identity,
    },
    /// It has the files of a member but does not say of which.
    #[error(
        "{path} cannot be read: {what}. It says which member this is and never changes: restore it from any copy of this data directory. If there is no copy, remove the file: the only member goes on if it is started once with --force-new-cluster and without --initial-cluster; one of several has to be replaced, with `batonctl member replace NAME`, and started with an empty data directory"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// It is a data directory of etcd.
    #[error(
        "data directory {path} has the data of an etcd member ({}), which Baton does not modify. To migrate, start etcd on it once more, run `batonctl snapshot save FILE` once for the whole cluster, and stop etcd. If this is the only member, run `batonctl snapshot restore FILE --data-dir NEW`. Otherwise restore the same FILE on every member with that member's usual cluster flags, or each becomes a separate cluster: `batonctl snapshot restore FILE --data-dir NEW --name NAME --initial-cluster MEMBERS --initial-advertise-peer-urls URLS --initial-cluster-token TOKEN`. Then start batond with --data-dir NEW. If etcdutl restored this directory, skip starting etcd: use the original backup as FILE, with the same --bump-revision and --mark-compacted. Without etcd or a backup, use one member's member/snap/db as FILE on every member, with --skip-hash-check; that file lacks the last writes if etcd was killed",
        found.join(", ")
    )]
    Etcd {
        /// The directory.
        path: PathBuf,
        /// What etcd keeps in it.
        found: Vec<&'static str>,
    },
    /// The log is not where it is said to be.
    #[error(
        "the log of this member is in {found}, and not in --wal-dir={wanted}. Start it without --wal-dir, and it goes on there; or move the log first: `mkdir -p {wanted} && cp -a {found}/. {wanted} && sync && rm -r {found} && ln -sfn {wanted} {link}`"
    )]
    LogElsewhere {
        /// Where it is.
        found: PathBuf,
        /// `--wal-dir`.
        wanted: PathBuf,
        /// What names its place in the data directory.
        link: PathBuf,
    },
    /// The directory for the log has files already.
    #[error(
        "--wal-dir={0} is not empty, and the data directory is new. If this is the only member, and it lost nothing but its data directory, start it once with --force-new-cluster: it goes on with that log. One of several has to be replaced, with `batonctl member replace NAME`, and started with an empty --wal-dir"
    )]
    ForeignLog(PathBuf),
    /// Another process has the log, though it has another data directory.
    #[error(
        "the log in {0} is in use by another process: stop that one, or choose another --wal-dir"
    )]
    LogLocked(PathBuf),
    /// The directory of the log, which is elsewhere, is not there.
    #[error(
        "the log of this member is in {0}, which is not there now: mount the disk that has it, and start the member again. If that disk is lost, the member must not go on under its id. {help}",
        help = super::LOST_MEMBER_HELP
    )]
    LogAway(PathBuf),
    /// The system refused.
    #[error("cannot use {path}: {source}{}", whose(source))]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
}

/// What helps where the system refuses access.
fn whose(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". The data directory and all in it have to belong to the user that runs batond: see who that is, and run \
             `chown -R USER` on the directory, or start batond as its owner"
        }
        _ => "",
    }
}

impl DataDir {
    /// Locks `path`, which is made if it does not exist. Only its owner gets access.
    ///
    /// # Errors
    /// See [`DataDirError`]; nothing was changed but for the lock file.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, DataDirError> {
        let path = path.into();
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| DataDirError::Io { path, source }
        };
        refuse_data_of_etcd(&path)?;
        make_dir(&path).map_err(io(&path))?;
        let lock_path = path.join("LOCK");
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&lock_path)
            .map_err(io(&lock_path))?;
        if !try_lock(&lock).map_err(io(&lock_path))? {
            return Err(DataDirError::Locked(path));
        }
        let meta = read_meta(&path)?;
        let (member, log) = (path.join("member"), path.join("member/log"));
        make_dir(&member).map_err(io(&member))?;
        make_dir(&log).map_err(|error| match fs::read_link(&log) {
            Ok(target) if !log.exists() => DataDirError::LogAway(target),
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

    /// Whose directory it is; `None` if it was never [claimed](Self::claim).
    pub fn identity(&self) -> Option<Identity> {
        self.meta.map(|meta| meta.identity)
    }

    /// Whether its member came to a running cluster, and must never begin one of its own.
    pub fn has_joined(&self) -> bool {
        self.meta.is_some_and(|meta| meta.has_joined)
    }

    /// Where the members are reached, as it was [written down](Self::remember_members) last.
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

    /// Writes down where the members are reached, for a member that has to ask them for its state.
    ///
    /// # Errors
    /// What the system says.
    pub fn remember_members(&self, members: &BTreeMap<u64, Vec<String>>) -> io::Result<()> {
        let members: BTreeMap<String, &Vec<String>> = members
            .iter()
            .map(|(id, urls)| (format!("{id:x}"), urls))
            .collect();
        let json = serde_json::to_vec_pretty(&members)?;
        let dir = self.path.join("member");
        // A start need not wait for the disk to be told what is there.
        if fs::read(dir.join(MEMBERS)).is_ok_and(|written| written == json) {
            return Ok(());
        }
        write_durably(&dir, MEMBERS, &json)
    }

    /// Path of the file that records a start with `--force-new-cluster`.
    pub(crate) fn forced_start_file(&self) -> PathBuf {
        self.path.join("member").join(FORCED)
    }

    /// Returns the safeguards of the recorded forced start. A record that cannot be parsed counts as missing.
    pub(crate) fn forced_start(&self) -> io::Result<Option<Safeguards>> {
        match fs::read(self.forced_start_file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            json => Ok(serde_json::from_slice(&json?).ok()),
        }
    }

    /// Durably records a forced start.
    pub(crate) fn remember_forced_start(&self, safeguards: Safeguards) -> io::Result<()> {
        let json = serde_json::to_vec_pretty(&safeguards)?;
        write_durably(&self.path.join("member"), FORCED, &json)
    }

    /// Durably removes the record of a forced start, if there is one.
    pub(crate) fn forget_forced_start(&self) -> io::Result<()> {
        match fs::remove_file(self.forced_start_file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_dir(&self.path.join("member"))),
        }
    }

    /// Checks that it is the directory of `configured`, or nobody's yet.
    ///
    /// # Errors
    /// [`DataDirError::OtherMember`] if it is another's.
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

    /// Makes it the directory of `configured`, durably.
    ///
    /// A directory that is claimed has a log: [check](Self::check) first, open the log with
    /// [`LogOptions::create`](super::wal::LogOptions::create) only if [`identity`](Self::identity) is
    /// `None`, claim, and only then save a vote or an entry.
    ///
    /// # Errors
    /// [`DataDirError::OtherMember`] if it is another's.
    pub fn claim(&mut self, configured: Identity) -> Result<(), DataDirError> {
        self.claim_for(configured, false)
    }

    /// The same for a member that came to a running cluster.
    ///
    /// # Errors
    /// As [`claim`](Self::claim).
    pub fn claim_joined(&mut self, configured: Identity) -> Result<(), DataDirError> {
        self.claim_for(configured, true)
    }

    fn claim_for(&mut self, configured: Identity, has_joined: bool) -> Result<(), DataDirError> {
        self.check(configured)?;
        if self.meta.is_some() {
            return Ok(());
        }
        let meta = Meta {
            format: FORMAT,
            identity: configured,
            has_joined,
        };
        let dir = self.path.join("member");
        serde_json::to_vec_pretty(&meta)
            .map_err(io::Error::from)
            .and_then(|json| write_durably(&dir, "meta.json", &json))
            .map_err(|source| DataDirError::Io {
                path: dir.join("meta.json"),
                source,
            })?;
        self.meta = Some(meta);
        Ok(())
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the log is.
    pub fn log_disk(&self) -> RealDisk {
        RealDisk::new(self.path.join("member/log"))
    }

    /// Has the log in `dir`, which is made if it does not exist.
    ///
    /// # Errors
    /// The log is in another directory already, or there are files in `dir`.
    pub fn keep_log_in(&self, dir: &Path) -> Result<(), DataDirError> {
        self.put_log_in(dir, false)
    }

    /// The same for a member that lost its data directory, and has its log in `dir` yet.
    ///
    /// # Errors
    /// The log is in another directory already, or another process has it.
    pub fn take_over_log(&self, dir: &Path) -> Result<(), DataDirError> {
        self.put_log_in(dir, true)
    }

    fn put_log_in(&self, dir: &Path, takes_over: bool) -> Result<(), DataDirError> {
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
        if fs::canonicalize(dir).is_ok_and(|dir| dir == found) {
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

    /// Opens the applied state.
    ///
    /// # Errors
    /// [`StateError::Damaged`] if it must be [set aside](Self::set_state_aside) and rebuilt.
    pub fn open_state(&self) -> Result<FjallStore, StateError> {
        open_state(&self.path)
    }

    /// Moves the applied state, which is not open, out of the way. It is rebuilt from the log or from a peer, and until
    /// then it may be the last copy.
    ///
    /// # Errors
    /// What the system says.
    pub fn quarantine_state(&self) -> io::Result<()> {
        FjallStore::set_aside(&self.path.join("member"))
    }

    /// The applied state was rebuilt: removes what was [set aside](Self::set_state_aside), if anything.
    ///
    /// # Errors
    /// What the system says.
    pub fn remove_quarantined_state(&self) -> io::Result<()> {
        FjallStore::forget_set_aside(&self.path.join("member"))
    }
}

/// Locks a file or a directory for this process; false if another has it.
fn try_lock(file: &File) -> io::Result<bool> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn lock_log(dir: &Path) -> Result<File, DataDirError> {
    let lock = || {
        let dir = File::open(dir)?;
        Ok(try_lock(&dir)?.then_some(dir))
    };
    match lock() {
        Ok(Some(lock)) => Ok(lock),
        Ok(None) => Err(DataDirError::LogLocked(dir.to_owned())),
        Err(source) => Err(DataDirError::Io {
            path: dir.to_owned(),
            source,
        }),
    }
}

/// Refuses the data directory of an etcd member and what lies in its `member`, unless it has our own data too. Both
/// programs default to `default.etcd`, and an empty store would look as if all data were lost.
fn refuse_data_of_etcd(data_dir: &Path) -> Result<(), DataDirError> {
    let real = fs::canonicalize(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    // `<etcd>/member`, `<etcd>/member/snap` and `<etcd>/member/wal` are taken for the directory itself.
    let around = real
        .ancestors()
        .take(2)
        .filter(|dir| dir.ends_with("member"));
    let candidates = iter::once(data_dir).chain(around.filter_map(Path::parent));
    let Some((path, found)) = candidates
        .map(|dir| (dir, data_of_etcd(dir)))
        .find(|(_, found)| !found.is_empty())
    else {
        return Ok(());
    };
    if !data_dir.join(META).exists() {
        let path = path.to_owned();
        return Err(DataDirError::Etcd { path, found });
    }
    // Earlier versions did not refuse it.
    tracing::warn!(
        path = %path.display(),
        found = found.join(", "),
        "the data directory also has the data of an etcd member, which is ignored"
    );
    Ok(())
}

/// What an etcd member keeps in its data directory `dir`, if it is one.
fn data_of_etcd(dir: &Path) -> Vec<&'static str> {
    let is_log = |file: io::Result<fs::DirEntry>| {
        file.is_ok_and(|file| file.path().extension().is_some_and(|end| end == "wal"))
    };
    let mut found = Vec::new();
    if dir.join("member/snap/db").exists() {
        found.push("member/snap/db");
    }
    if fs::read_dir(dir.join("member/wal")).is_ok_and(|mut files| files.any(is_log)) {
        found.push("member/wal");
    }
    found
}

/// [Opens the applied state](DataDir::open_state) of a data directory that is open already.
///
/// # Errors
/// The same.
pub fn open_state(data_dir: &Path) -> Result<FjallStore, StateError> {
    FjallStore::open(data_dir.join("member"))
}

/// Whose data directory it is; `None` if there is none, or it was never [claimed](DataDir::claim).
///
/// # Errors
/// See [`DataDirError`].
pub fn read_identity(data_dir: &Path) -> Result<Option<Identity>, DataDirError> {
    Ok(read_meta(data_dir)?.map(|meta| meta.identity))
}

fn read_meta(data_dir: &Path) -> Result<Option<Meta>, DataDirError> {
    let path = data_dir.join(META);
    let json = match fs::read(&path) {
        Ok(json) => json,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return refuse_data_of_etcd(data_dir).map(|()| None);
        }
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
    // The format first: a later one may have other fields.
    let Format { format } = serde_json::from_slice(&json).map_err(damaged)?;
    if format == Restored::FORMAT {
        // A backup waits in it, to be taken in before anything else.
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
