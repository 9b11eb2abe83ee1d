//! A restored data directory: a snapshot and the configuration of the new cluster.
//!
//! `batonctl snapshot restore` writes the directory, and the server imports it on first start. `member/meta.json` identifies
//! the member, in a format that older servers do not know. It is created first and completed last, so no server mistakes the
//! directory for an empty one, or a partial snapshot for a complete one.

use std::fs::{self, DirBuilder, DirEntry, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;

use serde::{Deserialize, Serialize};

use crate::contents::Summary;
use crate::read::{Database, Error, hex};
use crate::recovery::Recovery;

const META: &str = "member/meta.json";
const DATABASE: &str = "member/restored.db";
const LOG: &str = "member/log";
/// Entries that do not count against an empty directory, and that a restore leaves alone: the lock
/// file of a server whose data was removed, and what file systems put in the root of a new volume.
const NOT_DATA: [&str; 4] = ["LOCK", "lost+found", ".snapshot", ".zfs"];

/// The configuration with which a restored member bootstraps the new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// `--name` of the member.
    pub name: String,
    /// `--initial-cluster`: all members, this one included.
    pub initial_cluster: String,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// Amount added to the revision, so that clients never see it decrease. A bump also compacts all history.
    pub bump_revision: i64,
    /// The snapshot's SHA-256. Members use it to verify that they were all restored from the same snapshot.
    #[serde(default)]
    pub digest: String,
}

#[derive(Serialize, Deserialize)]
struct Meta {
    format: u32,
    /// `None` until the snapshot is complete. A server that would not fence the old cluster does
    /// not know this name, and so refuses the directory as an unfinished restore.
    #[serde(default, alias = "safeguarded")]
    recovery: Option<(Restored, Recovery)>,
    /// Where releases before 0.2.0 stored a restore with the default choices.
    #[serde(default, skip_serializing)]
    restored: Option<Restored>,
}

/// An error from staging a snapshot in a data directory, or from loading a staged one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotRestored {
    /// The target directory is not empty.
    #[error("{0} is not empty: restore into a new directory")]
    NotEmpty(PathBuf),
    /// The file has no checksum, so its integrity cannot be verified.
    #[error(
        "snapshot missing hash but --skip-hash-check=false: `snapshot save` appends a checksum, but a copy of member/snap/db has none. Pass --skip-hash-check if the file was not modified while it was copied"
    )]
    NoDigest,
    /// The snapshot is invalid or unreadable.
    #[error(transparent)]
    Snapshot(#[from] Error),
    /// An earlier restore into this directory was interrupted.
    #[error(
        "{0} contains an unfinished restore: remove the directory {0}/member, and run `batonctl snapshot restore FILE --data-dir NEW` again"
    )]
    Unfinished(PathBuf),
    /// A file system operation failed.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

fn about(path: &Path) -> impl Fn(io::Error) -> NotRestored {
    move |source| NotRestored::Io {
        path: path.to_owned(),
        source,
    }
}

impl Restored {
    /// The format version of `member/meta.json` while a snapshot awaits import.
    pub const FORMAT: u32 = 2;

    /// Verifies a snapshot and stages it in `data_dir`. If `log_dir` is given, the WAL is placed there instead of in
    /// `data_dir`. Both directories must be empty or not exist, and may be the root of a new volume.
    /// On error, the directories that this call created are removed.
    ///
    /// The progress callback `read` receives the number of bytes read since its last call. The total is about twice the size of
    /// the snapshot.
    ///
    /// # Errors
    /// See [`NotRestored`].
    pub fn put(
        self,
        snapshot: &Database,
        must_have_digest: bool,
        data_dir: &Path,
        log_dir: Option<&Path>,
        read: &mut dyn FnMut(u64),
    ) -> Result<Summary, NotRestored> {
        let recovery = Recovery::default();
        self.put_with(
            recovery,
            snapshot,
            must_have_digest,
            data_dir,
            log_dir,
            read,
        )
    }

    /// Like [`put`](Self::put), with the operator's choices.
    ///
    /// # Errors
    /// See [`NotRestored`].
    pub fn put_with(
        mut self,
        recovery: Recovery,
        snapshot: &Database,
        must_have_digest: bool,
        data_dir: &Path,
        log_dir: Option<&Path>,
        read: &mut dyn FnMut(u64),
    ) -> Result<Summary, NotRestored> {
        if must_have_digest && snapshot.digest().is_none() {
            return Err(NotRestored::NoDigest);
        }
        let mut made = Vec::new();
        let put = || -> Result<Summary, NotRestored> {
            for dir in [Some(data_dir), log_dir].into_iter().flatten() {
                if make_empty_dir(dir)? {
                    made.push(dir.to_owned());
                }
            }
            let member = data_dir.join("member");
            make_dir(&member).map_err(about(&member))?;
            made.push(member.clone());
            write_meta(data_dir, None)?;
            if let Some(log_dir) = log_dir {
                let log = data_dir.join(LOG);
                let target = fs::canonicalize(log_dir).map_err(about(log_dir))?;
                symlink(target, &log).map_err(about(&log))?;
            }
            let path = data_dir.join(DATABASE);
            let file = create(&path).map_err(about(&path))?;
            snapshot.copy_file(&file).map_err(about(&path))?;
            // Syncing the copy takes about as long as verifying it, so do both concurrently.
            let (synced, checked) = thread::scope(|scope| {
                let sync = scope.spawn(|| file.sync_all());
                let copy = Database::open(&path);
                let checked = copy.and_then(|copy| Summary::checked(&copy, must_have_digest, read));
                (sync.join(), checked)
            });
            let (summary, digest) = checked?;
            synced
                .unwrap_or_else(|panic| resume_unwind(panic))
                .map_err(about(&path))?;
            self.digest = hex(&digest);
            write_meta(data_dir, Some((self, recovery)))?;
            let parent = data_dir.parent().filter(|parent| *parent != Path::new(""));
            let parent = parent.unwrap_or(Path::new("."));
            sync(data_dir).map_err(about(data_dir))?;
            sync(parent).map_err(about(parent))?;
            Ok(summary)
        };
        let result = put();
        if result.is_err() {
            for dir in made.iter().rev() {
                // Best effort: `meta.json` marks any leftovers as an unfinished restore.
                let _ = fs::remove_dir_all(dir);
            }
        }
        result
    }

    /// Returns the configuration of the restore staged in `data_dir`, if there is one.
    ///
    /// # Errors
    /// The restore is unfinished, or its metadata cannot be read.
    pub fn find(data_dir: &Path) -> Result<Option<Self>, NotRestored> {
        Ok(Self::find_with_recovery(data_dir)?.map(|(restored, _)| restored))
    }

    /// Like [`find`](Self::find), and also returns the operator's choices.
    ///
    /// # Errors
    /// The restore is unfinished, or its metadata cannot be read.
    pub fn find_with_recovery(data_dir: &Path) -> Result<Option<(Self, Recovery)>, NotRestored> {
        let path = data_dir.join(META);
        let json = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            json => json.map_err(about(&path))?,
        };
        match serde_json::from_slice(&json) {
            Ok(Meta {
                format: Self::FORMAT,
                recovery,
                restored,
            }) => {
                let plain = restored.map(|restored| (restored, Recovery::default()));
                let unfinished = || NotRestored::Unfinished(data_dir.to_owned());
                recovery.or(plain).map(Some).ok_or_else(unfinished)
            }
            // Any other format belongs to the server, which validates it.
            _ => Ok(None),
        }
    }

    /// Opens the snapshot staged in `data_dir`.
    ///
    /// # Errors
    /// Fails if the snapshot is missing or corrupt.
    pub fn open(data_dir: &Path) -> Result<Database, Error> {
        Database::open(&data_dir.join(DATABASE))
    }

    /// Removes the staged snapshot after the server has imported it. Does nothing if it is already gone.
    ///
    /// # Errors
    /// Fails if the file exists and cannot be removed.
    pub fn forget(data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(DATABASE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Ensures that `path` is a directory with nothing but [`NOT_DATA`], and returns whether it had to
/// be created.
fn make_empty_dir(path: &Path) -> Result<bool, NotRestored> {
    let is_ignored = |file: DirEntry| NOT_DATA.iter().any(|name| file.file_name() == *name);
    match fs::read_dir(path).map(|mut files| files.all(|file| file.is_ok_and(is_ignored))) {
        Ok(true) => Ok(false),
        Ok(false) => Err(NotRestored::NotEmpty(path.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            make_dir(path).map(|()| true).map_err(about(path))
        }
        Err(error) => Err(about(path)(error)),
    }
}

fn make_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(path)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Replaces `meta.json` atomically, so a crash leaves either the old or the new version.
fn write_meta(data_dir: &Path, recovery: Option<(Restored, Recovery)>) -> Result<(), NotRestored> {
    let path = data_dir.join(META);
    let new = path.with_extension("new");
    let meta = Meta {
        format: Restored::FORMAT,
        recovery,
        restored: None,
    };
    let write = || {
        let mut file = create(&new)?;
        file.write_all(&serde_json::to_vec_pretty(&meta)?)?;
        file.sync_all()?;
        fs::rename(&new, &path)?;
        sync(&data_dir.join("member"))
    };
    write().map_err(about(&path))
}
