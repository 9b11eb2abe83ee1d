//! Reads text files, and writes files and directories atomically. Errors name the path.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use crate::error::{Failure, Result};

/// Mode of a file that only its owner may read.
pub const SECRET: u32 = 0o600;
/// Mode of a file without secrets.
pub const PUBLIC: u32 = 0o644;
const DIRECTORY: u32 = 0o700;

/// Reads a UTF-8 or UTF-16 file, without its byte order mark.
pub fn read(path: &Path) -> Result<String> {
    baton_cli_common::text::read_file(path).map_err(cannot("read", path))
}

/// Creates or replaces a file, and creates its missing parents. A replaced file keeps its owner.
pub fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    let write = || {
        let parent = create_parent(path)?;
        let mut file = tempfile::NamedTempFile::new_in(parent)?;
        file.write_all(text.as_bytes())?;
        file.as_file()
            .set_permissions(Permissions::from_mode(mode))?;
        if let Ok(old) = fs::metadata(path) {
            fchown(&file, Some(old.uid()), None)?;
        }
        file.as_file().sync_all()?;
        file.persist(path)?;
        File::open(parent)?.sync_all()
    };
    write().map_err(cannot("write", path))
}

/// Replaces a file's text with the result of `change`, keeping its mode. Returns whether the text has changed.
pub fn edit(path: &Path, change: impl FnOnce(&str) -> String) -> Result<bool> {
    let old = read(path)?;
    let new = change(&old);
    if new != old {
        let mode = fs::metadata(path).map_err(cannot("read", path))?.mode();
        write(path, &new, mode)?;
    }
    Ok(new != old)
}

/// Renames a file within its directory.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to)
        .and_then(|()| File::open(create_parent(to)?)?.sync_all())
        .map_err(cannot("write", to))
}

/// Creates a private directory, which appears only after `fill` has completed it. Fails if `path` is not empty.
pub fn create_directory(path: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let parent = create_parent(path).map_err(cannot("create", path))?;
    let staged = tempfile::Builder::new()
        .permissions(Permissions::from_mode(DIRECTORY))
        .tempdir_in(parent)
        .map_err(cannot("create", path))?;
    fill(staged.path())?;
    fs::rename(staged.path(), path)
        .and_then(|()| File::open(parent)?.sync_all())
        .map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => io::Error::other(
                "it is the working directory or a mount point: name a subdirectory",
            ),
            _ => error,
        })
        .map_err(cannot("create", path))
}

/// Locks a directory against other `batonctl` processes, until the result is dropped.
pub fn lock(path: &Path) -> Result<File> {
    let directory = File::open(path).map_err(cannot("open", path))?;
    directory.lock().map_err(cannot("lock", path))?;
    Ok(directory)
}

/// Quotes a path as one shell word.
pub fn word(path: &Path) -> String {
    crate::output::word(&path.to_string_lossy())
}

fn create_parent(path: &Path) -> io::Result<&Path> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    DirBuilder::new()
        .recursive(true)
        .mode(DIRECTORY)
        .create(parent)?;
    Ok(parent)
}

fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::error(format!("cannot {verb} {}: {error}", path.display()))
}
