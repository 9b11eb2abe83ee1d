//! File system helpers: file locks, atomic file writes, and copying and syncing of directory trees.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::fs::{FlockOperation, flock};

/// Maximum number of attempts to walk a tree that is being modified concurrently.
const WALKS_MAX: usize = 100;
/// Maximum number of concurrent fsyncs. On a stalled disk their latencies then overlap instead of adding up.
const SYNCS_MAX: usize = 16;

/// Returns a hint about file ownership for a permission error, or an empty string.
pub(super) fn ownership_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". The data directory and its contents must be owned by the user that runs batond: run `chown -R USER` on the \
             directory with that user, or start batond as the directory's owner"
        }
        _ => "",
    }
}

/// Recursively copies `from` to the new directory `to`, using `copy_file` for each file.
pub(super) fn copy(
    from: &Path,
    to: &Path,
    copy_file: fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target, copy_file)?;
        } else {
            copy_file(&entry.path(), &target)?;
        }
    }
    Ok(())
}

/// Copies a file, leaving holes in place of long runs of zeros.
pub(super) fn copy_sparse(from: &Path, to: &Path) -> io::Result<()> {
    copy_sparse_from(&File::open(from)?, 0, to).map(drop)
}

/// Like [`copy_sparse`], for the bytes from `start` on. Returns the copy.
pub(super) fn copy_sparse_from(from: &File, start: u64, to: &Path) -> io::Result<File> {
    const CHUNK_BYTES: usize = 64 << 10;
    let to = File::create(to)?;
    let (mut buffer, zeros) = (vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]);
    let mut offset = 0;
    loop {
        let len = from.read_at(&mut buffer, start + offset)?;
        if len == 0 {
            to.set_len(offset)?;
            return Ok(to);
        }
        if buffer[..len] != zeros[..len] {
            to.write_all_at(&buffer[..len], offset)?;
        }
        offset += len as u64;
    }
}

/// Syncs `dir` and everything below it. Restarts the walk if a file is renamed or removed concurrently.
pub(super) fn sync(dir: &Path) -> io::Result<()> {
    for _ in 1..WALKS_MAX {
        match sync_once(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => return result,
        }
    }
    sync_once(dir)
}

fn sync_once(dir: &Path) -> io::Result<()> {
    let mut paths = vec![dir.to_owned()];
    list(dir, &mut paths)?;
    let workers = paths.len().min(SYNCS_MAX);
    let paths = Mutex::new(paths.into_iter());
    let next = || paths.lock().ok()?.next();
    let work = || std::iter::from_fn(next).try_for_each(|path| File::open(path)?.sync_all());
    std::thread::scope(|scope| {
        let working: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let mut synced = working.into_iter().map(|worker| match worker.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        synced.find(Result::is_err).unwrap_or(Ok(()))
    })
}

/// Recursively appends the paths below `dir` to `paths`.
fn list(dir: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        paths.push(entry.path());
        if entry.file_type()?.is_dir() {
            list(&entry.path(), paths)?;
        }
    }
    Ok(())
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Writes `path` through the temporary file `temp`, so that a crash leaves either the old or the new content.
pub(super) fn write_atomically(
    path: &Path,
    temp: &Path,
    mode: u32,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut out = BufWriter::new(options.open(temp)?);
    let written = write(&mut out).and_then(|()| out.into_inner()?.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(temp)))?;
    fs::rename(temp, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Atomically writes a file that only its owner can read.
pub(super) fn write_durably(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temp = dir.join(format!("{name}.new"));
    write_atomically(&dir.join(name), &temp, 0o600, |out| out.write_all(content))
}

/// RAII guard for an exclusive lock on a file or directory.
#[derive(Debug)]
pub(super) struct FileLock(File);

impl FileLock {
    /// Locks a file or directory. Returns `None` if another process holds the lock.
    pub(super) fn try_new(file: File) -> io::Result<Option<Self>> {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Self(file))),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough: between fork and exec, a child process shares the descriptor and its lock.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "races with the file system")]
    fn sync_tolerates_concurrent_renames() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        // Each rename can fail at most one walk, so no schedule exhausts the attempts.
        let rename_files = || {
            for n in 1..WALKS_MAX {
                let new = path.join(format!("new-{n}"));
                fs::write(&new, b"x").unwrap();
                fs::rename(new, path.join("last")).unwrap();
            }
        };
        for _ in 0..5 {
            std::thread::scope(|scope| {
                let renaming = scope.spawn(rename_files);
                while !renaming.is_finished() {
                    sync(path).unwrap();
                }
            });
        }
    }
}
