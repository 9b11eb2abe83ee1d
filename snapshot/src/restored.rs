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
use crate::safeguards::Safeguards;

const META: &str = "member/meta.json";
const DATABASE: &str = "member/restored.db";
const LOG: &str = "member/log";

/// What the server needs to know to form the new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// `--name` of the member.
    pub name: String,
    /// `--initial-cluster`: all members, this one included.
    pub initial_cluster: String,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// By how much the revision rises, so that clients never see it go back. All history goes then.
    pub bump_revision: i64,
    /// The SHA-256 of the snapshot, by which members of one cluster know that they were restored from the same.
    #[serde(default)]
    pub digest: String,
}

#[derive(Serialize, Deserialize)]
struct Meta {
    format: u32,
    /// `None` until the snapshot is complete.
    restored: Option<Restored>,
    /// Replaces `restored` if counters are bumped or holds revoked. A server that would silently skip those safeguards sees an
    /// unfinished restore instead, and refuses to start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    safeguarded: Option<(Restored, Safeguards)>,
}

/// Why a snapshot is not put into a data directory, or cannot be taken in.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotRestored {
    /// There is something.
    #[error("{0} is not empty: restore into a new directory")]
    NotEmpty(PathBuf),
    /// Nobody can say whether the file is whole.
    #[error(
        "snapshot missing hash but --skip-hash-check=false: `snapshot save` appends a checksum, but a copy of member/snap/db has none. Pass --skip-hash-check if the file was not modified while it was copied"
    )]
    NoDigest,
    /// The snapshot cannot be used.
    #[error(transparent)]
    Snapshot(#[from] Error),
    /// Putting it there was cut short.
    #[error(
        "{0} contains an unfinished restore: remove the directory, and run `batonctl snapshot restore FILE --data-dir NEW` again"
    )]
    Unfinished(PathBuf),
    /// The system refused.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What it said.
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
    /// The format of `member/meta.json` while a snapshot waits.
    pub const FORMAT: u32 = 2;

    /// Checks a snapshot and puts it into `data_dir`, which must be empty or not exist, as must `log_dir`, where the log is to
    /// be if not beside it. On an error all is as it was. `read` is told of the bytes read since, twice those of the snapshot
    /// in all.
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
        let safeguards = self.own_safeguards();
        self.put_with(
            safeguards,
            snapshot,
            must_have_digest,
            data_dir,
            log_dir,
            read,
        )
    }

    fn own_safeguards(&self) -> Safeguards {
        Safeguards {
            bump_revision: self.bump_revision,
            ..Safeguards::default()
        }
    }

    /// Like [`put`](Self::put), and has the server apply `safeguards`. Their `bump_revision` overrides the one in `self`.
    ///
    /// # Errors
    /// See [`NotRestored`].
    pub fn put_with(
        mut self,
        safeguards: Safeguards,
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
            // The disk takes as long to write it as the processor to read it.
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
            self.bump_revision = safeguards.bump_revision;
            write_meta(data_dir, Some((self, safeguards)))?;
            let parent = data_dir.parent().filter(|parent| *parent != Path::new(""));
            let parent = parent.unwrap_or(Path::new("."));
            sync(data_dir).map_err(about(data_dir))?;
            sync(parent).map_err(about(parent))?;
            Ok(summary)
        };
        let result = put();
        if result.is_err() {
            for dir in made.iter().rev() {
                // What cannot be removed is no data directory: its `meta.json` says so.
                let _ = fs::remove_dir_all(dir);
            }
        }
        result
    }

    /// What waits in a data directory, if anything does.
    ///
    /// # Errors
    /// It is not complete, or cannot be read.
    pub fn find(data_dir: &Path) -> Result<Option<Self>, NotRestored> {
        Ok(Self::find_with_safeguards(data_dir)?.map(|(restored, _)| restored))
    }

    /// Like [`find`](Self::find), and also returns the safeguards to apply.
    ///
    /// # Errors
    /// The restore is unfinished, or its metadata cannot be read.
    pub fn find_with_safeguards(
        data_dir: &Path,
    ) -> Result<Option<(Self, Safeguards)>, NotRestored> {
        let path = data_dir.join(META);
        let json = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            json => json.map_err(about(&path))?,
        };
        match serde_json::from_slice(&json) {
            Ok(Meta {
                format: Self::FORMAT,
                restored,
                safeguarded,
            }) => {
                let plain = restored.map(|restored| {
                    let safeguards = restored.own_safeguards();
                    (restored, safeguards)
                });
                let unfinished = || NotRestored::Unfinished(data_dir.to_owned());
                safeguarded.or(plain).map(Some).ok_or_else(unfinished)
            }
            // It is a server's, and that judges it.
            _ => Ok(None),
        }
    }

    /// Opens the snapshot that waits in a data directory.
    ///
    /// # Errors
    /// It is gone or damaged.
    pub fn open(data_dir: &Path) -> Result<Database, Error> {
        Database::open(&data_dir.join(DATABASE))
    }

    /// Removes the snapshot of a data directory that is a server's by now, if it is still there.
    ///
    /// # Errors
    /// What the system says.
    pub fn forget(data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(DATABASE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Whether it had to be made. Fails where there is something in it, other than the lock file of a server whose data was removed.
fn make_empty_dir(path: &Path) -> Result<bool, NotRestored> {
    let is_lock = |file: io::Result<DirEntry>| file.is_ok_and(|file| file.file_name() == "LOCK");
    match fs::read_dir(path).map(|mut files| files.all(is_lock)) {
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

/// After a crash there is the old or the new one.
fn write_meta(
    data_dir: &Path,
    complete: Option<(Restored, Safeguards)>,
) -> Result<(), NotRestored> {
    let path = data_dir.join(META);
    let new = path.with_extension("new");
    let (restored, safeguarded) = match complete {
        Some((restored, safeguards)) if safeguards.invalidation().is_none() => {
            (Some(restored), None)
        }
        complete => (None, complete),
    };
    let meta = Meta {
        format: Restored::FORMAT,
        restored,
        safeguarded,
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
