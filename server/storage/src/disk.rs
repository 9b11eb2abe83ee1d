//! [`Disk`], the file system interface of the WAL, which the simulator replaces.

use std::io;

/// A directory, either on the real file system or on a simulated disk that loses unsynced data in a crash.
///
/// All methods block. The WAL writer calls them on its own thread, or on its task in simulation.
pub trait Disk: Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Returns the sorted names of the files in the directory.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Self::File>;
    /// Creates a file. Fails if it already exists.
    fn create(&self, name: &str) -> io::Result<Self::File>;
    /// Renames a file, replacing `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync_dir(&self) -> io::Result<()>;
    /// Whether `name` is known to no longer lead to the open `file`.
    fn is_unlinked(&self, name: &str, file: &Self::File) -> bool;
}

/// An open file of a [`Disk`].
#[allow(clippy::len_without_is_empty)] // The WAL never checks whether a file is empty.
pub trait DiskFile: Send + 'static {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Reads exactly `buf.len()` bytes at `offset`.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()>;
    /// Writes all of `buf` at `offset`; durable only after [`sync`](Self::sync).
    fn write_at(&mut self, offset: u64, buf: &[u8]) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&mut self, len: u64) -> io::Result<()>;
    /// Makes all writes to this file durable. After an error, their state on disk is unknown.
    fn sync(&mut self) -> io::Result<()>;
}
