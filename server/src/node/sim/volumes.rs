//! The data directories of simulated hosts. They are real directories, so that the server's own code manages their files.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use batond_storage::{AllRows, MemStore, StateStore};
use parking_lot::Mutex;
use tempfile::TempDir;

/// File with the number of an in-memory state store. It stands in for fjall, whose threads are not deterministic.
const STORE: &str = "simulated-store";
/// File that stands in for the inode numbers of its directory.
const FILE_ID: &str = "simulated-file-id";

/// The way in which a data directory is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// With `cp`.
    Files,
    /// As a volume snapshot, which keeps the inode numbers.
    Blocks,
}

/// A temporary directory for data directories, their copies and backups.
pub struct Volumes {
    root: TempDir,
    stores: Mutex<Vec<MemStore>>,
    file_ids: AtomicU64,
}

impl Volumes {
    /// Creates the directory, in memory if possible.
    pub fn create() -> io::Result<Self> {
        Ok(Self {
            root: TempDir::new_in("/dev/shm").or_else(|_| TempDir::new())?,
            stores: Mutex::default(),
            file_ids: AtomicU64::new(1),
        })
    }

    /// Returns the path of the entry `name`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Replaces `to` with an empty directory.
    pub fn wipe(to: &Path) -> io::Result<()> {
        if to.exists() {
            fs::remove_dir_all(to)?;
        }
        fs::create_dir(to)
    }

    /// Replaces `to` with an atomic copy of the directory `from`.
    pub fn copy(&self, from: &Path, to: &Path, kind: CopyKind) -> io::Result<()> {
        Self::wipe(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            let (source, target) = (from.join(&name), to.join(&name));
            if source.is_dir() {
                self.copy(&source, &target, kind)?;
            } else if name == STORE {
                let view = self.store(from)?.snapshot();
                self.store(to)?.replace(&mut AllRows::of(&*view))?;
            } else if name != FILE_ID || kind == CopyKind::Blocks {
                fs::copy(source, target)?;
            }
        }
        Ok(())
    }

    /// Opens or creates the state store in `dir`.
    pub(super) fn store(&self, dir: &Path) -> io::Result<MemStore> {
        let mut stores = self.stores.lock();
        let number = read_or_assign(&dir.join(STORE), || {
            stores.push(MemStore::new());
            stores.len() as u64 - 1
        })?;
        Ok(stores[number as usize].clone())
    }

    /// Returns the simulated inode number of `file`.
    pub(super) fn file_id(&self, file: &Path) -> io::Result<u64> {
        let next = || self.file_ids.fetch_add(1, Ordering::Relaxed);
        read_or_assign(&file.with_file_name(FILE_ID), next)
    }
}

fn read_or_assign(file: &Path, assign: impl FnOnce() -> u64) -> io::Result<u64> {
    if !file.exists() {
        fs::write(file, assign().to_string())?;
    }
    fs::read_to_string(file)?.parse().map_err(io::Error::other)
}
