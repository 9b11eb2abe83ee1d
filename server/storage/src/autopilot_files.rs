//! The marker files in the data directory, most of them autopilot's.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::fs_util::{ownership_hint, sync_dir, write_atomically, write_durably};
use super::{DataDir, Disk, read_identity};

/// Directory for the data of the previous identity. Earlier ones get a numeric suffix.
const RETIRED: &str = "removed-member";

/// Name of such a directory while it is being deleted.
const DOOMED: &str = "removed-member.deleting";

/// A small file that records one fact durably.
#[derive(Clone, Debug)]
pub struct Marker {
    dir: PathBuf,
    name: &'static str,
}

impl Marker {
    /// Authorizes a member without data to create a cluster. It is on the data disk, so an emptied member has lost it too.
    pub fn create_cluster(data_dir: &Path) -> Self {
        Self {
            dir: data_dir.to_owned(),
            name: "create-cluster",
        }
    }

    /// Lets a restored, forced or copied member start once, whatever its peers say.
    pub fn ignore_peers(data_dir: &Path) -> Self {
        Self {
            dir: data_dir.to_owned(),
            name: "ignore-peers",
        }
    }

    /// Exists from the creation of a cluster until its founder is ready for the first time.
    pub fn founding(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "founding")
    }

    /// Exists once the member is known to have been removed.
    pub fn removed(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "removed")
    }

    /// Holds the finding that the member has lost entries or votes.
    pub fn stale(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "stale")
    }

    /// Holds the finding that the member belongs to the one of two clusters that had to stop.
    pub fn twin(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "twin")
    }

    /// Exists from a backup's import until the member has asked its peers and may start.
    pub fn restored(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "restored")
    }

    /// Holds the [record](crate::fence_file) of the last restore or forced start.
    pub(crate) fn fence(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "fence")
    }

    /// Holds the peer URLs that a forced or restored member knew of when it was refused, one per line.
    pub fn refused(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "refused")
    }

    /// Holds the name, the peer URLs and its own file ID at the last start.
    pub fn placement(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "placement")
    }

    /// Holds the expected size and the observers of the cluster that this member's data was recovered from.
    pub fn inheritance(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "inheritance")
    }

    /// Holds the IDs of the members that do not vote, in hexadecimal, one per line.
    pub fn non_voters(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "non-voters")
    }

    /// Holds the `--expected-size` that the member last ran with.
    pub fn expected_size(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "expected-size")
    }

    /// Exists if the keys could not be loaded while Raft was running. The next start loads them first, and can then rebuild them.
    pub fn load_failed(data_dir: &Path) -> Self {
        Self::of_member(data_dir, "load-failed")
    }

    fn of_member(data_dir: &Path, name: &'static str) -> Self {
        Self {
            dir: data_dir.join("member"),
            name,
        }
    }

    /// Returns the path of the file, which need not exist.
    pub fn path(&self) -> PathBuf {
        self.dir.join(self.name)
    }

    /// Whether the file exists. An I/O error counts as a missing file.
    pub fn exists(&self) -> bool {
        self.path().exists()
    }

    /// Returns the content, or `None` if the file is missing, unreadable or not UTF-8.
    pub fn read(&self) -> Option<String> {
        fs::read_to_string(self.path()).ok()
    }

    /// Atomically creates or replaces the file, and creates its directory if necessary.
    pub fn write(&self, content: &str) -> io::Result<()> {
        self.write_with(|_| Ok(content.to_owned()))
    }

    /// Writes content that depends on the new file itself, whose temporary path `content` receives.
    pub fn write_with(&self, content: impl FnOnce(&Path) -> io::Result<String>) -> io::Result<()> {
        let temp = self.path().with_extension("new");
        fs::create_dir_all(&self.dir)
            .and_then(|()| {
                write_atomically(&self.path(), &temp, 0o600, |out| {
                    out.write_all(content(&temp)?.as_bytes())
                })
            })
            .map_err(|error| self.explain(&error))
    }

    /// Removes the file and syncs its directory. Succeeds if the file does not exist.
    pub fn clear(&self) -> io::Result<()> {
        if !self.exists() {
            return Ok(());
        }
        fs::remove_file(self.path())
            .and_then(|()| sync_dir(&self.dir))
            .map_err(|error| self.explain(&error))
    }

    fn explain(&self, error: &io::Error) -> io::Error {
        let (path, hint) = (self.path(), ownership_hint(error));
        io::Error::new(
            error.kind(),
            format!("cannot change {}: {error}{hint}", path.display()),
        )
    }
}

/// Whether the member has set aside the data of an earlier identity.
pub fn has_retired_data(data_dir: &Path) -> bool {
    data_dir.join(RETIRED).exists()
}

/// Deletes the retired data that was merely removed from `cluster_id`, which has all of its writes.
fn delete_superseded(data_dir: &Path, cluster_id: u64) -> io::Result<()> {
    let doomed = data_dir.join(DOOMED);
    if doomed.exists() {
        fs::remove_dir_all(&doomed)?;
    }
    for entry in fs::read_dir(data_dir)?.collect::<io::Result<Vec<_>>>()? {
        let path = entry.path();
        let is_number = |it: &OsStr| it.to_string_lossy().parse::<u64>().is_ok();
        if path.file_stem().is_some_and(|it| it == RETIRED)
            && path.extension().is_none_or(is_number)
            && matches!(read_identity(&path), Ok(Some(it)) if it.cluster_id == cluster_id)
            && !Marker::stale(&path).exists()
            && !Marker::twin(&path).exists()
        {
            // A partly deleted directory would no longer be recognized.
            fs::rename(&path, &doomed)?;
            fs::remove_dir_all(&doomed)?;
        }
    }
    Ok(())
}

/// Moves aside the data of a member that joins `cluster_id` under a new ID, and returns its new
/// path. Earlier such data is kept if it may have writes that this cluster lacks. Can be repeated
/// after an interruption.
pub fn retire(data_dir: DataDir, has_wal_dir: bool, cluster_id: u64) -> io::Result<PathBuf> {
    let (member, retired) = (
        data_dir.path().join("member"),
        data_dir.path().join(RETIRED),
    );
    // After an interruption, the remaining files must not serve.
    Marker::removed(data_dir.path()).write("")?;
    delete_superseded(data_dir.path(), cluster_id)?;
    if retired.exists() {
        let mut names = (1..u64::MAX).map(|n| retired.with_extension(n.to_string()));
        fs::rename(
            &retired,
            names.find(|it| !it.exists()).expect("a free name"),
        )?;
    }
    // A separate --wal-dir must be empty for the new identity. Without that flag, the link may be a copy that leads to another
    // member's WAL.
    let (log, copy) = (member.join("log"), member.join("log-copy"));
    let moves_log = has_wal_dir && log.is_symlink();
    if moves_log {
        fs::create_dir_all(&copy)?;
        for name in data_dir.log_disk().list()? {
            write_durably(&copy, &name, &fs::read(log.join(&name))?)?;
            fs::remove_file(log.join(&name))?;
        }
        sync_dir(&log)?;
    }
    fs::create_dir(&retired)?;
    let moved = retired.join("member");
    fs::rename(&member, &moved)?;
    if moves_log {
        fs::remove_file(moved.join("log"))?;
        fs::rename(moved.join("log-copy"), moved.join("log"))?;
    }
    sync_dir(&retired)?;
    sync_dir(data_dir.path())?;
    Ok(retired)
}
