//! [`Disk`] on the real file system.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Instant;

use metrics::{Histogram, histogram};

use super::{Disk, DiskFile};

/// A directory on the real file system.
#[derive(Clone, Debug)]
pub struct RealDisk {
    dir: PathBuf,
}

impl RealDisk {
    /// Wraps the existing directory `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into() }
    }
}

impl Disk for RealDisk {
    type File = RealFile;

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<RealFile> {
        OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.dir.join(name))
            .map(RealFile::new)
    }

    fn create(&self, name: &str) -> io::Result<RealFile> {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(self.dir.join(name))
            .map(RealFile::new)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.dir.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn is_unlinked(&self, name: &str, file: &RealFile) -> bool {
        let id = |it: fs::Metadata| (it.dev(), it.ino());
        match fs::metadata(self.dir.join(name)).map(id) {
            Ok(named) => file.file.metadata().is_ok_and(|open| id(open) != named),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

/// A file of a [`RealDisk`].
#[derive(Debug)]
pub struct RealFile {
    file: File,
    write_times: Histogram,
    sync_times: Histogram,
}

impl RealFile {
    fn new(file: File) -> Self {
        Self {
            file,
            write_times: histogram!("etcd_disk_wal_write_duration_seconds"),
            sync_times: histogram!("etcd_disk_wal_fsync_duration_seconds"),
        }
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    #[allow(clippy::disallowed_methods)] // Real time is only recorded in a metric.
    fn write_at(&mut self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let start = Instant::now();
        self.file.write_all_at(buf, offset)?;
        self.write_times.record(start.elapsed());
        Ok(())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    #[allow(clippy::disallowed_methods)] // Real time is only recorded in a metric.
    fn sync(&mut self) -> io::Result<()> {
        let start = Instant::now();
        self.file.sync_data()?;
        self.sync_times.record(start.elapsed());
        Ok(())
    }
}
