//! The volumes of a member: the data that they can hold, and the room for a restart.
//!
//! A restart replays the WAL into the state store, so it fails on a full volume. A volume that runs
//! low therefore gets a *ballast* file, which the next start deletes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// Space that does not scale with the data, mainly the journals of the state store and of its copy.
const OVERHEAD_BYTES: u64 = 128 << 20;
/// Disk space per byte of data, for the WAL, the state store, its merges and a defragmentation.
const AMPLIFICATION: u64 = 5;

const BALLAST: &str = "ballast";
const BALLAST_BYTES_MAX: u64 = 128 << 20;
/// Free space below which a volume gets its ballast.
const LOW_BYTES: u64 = 1 << 30;

/// The volumes of the state store and the WAL. The default has none, like a simulated member.
#[derive(Clone, Debug, Default)]
pub struct Volumes {
    dirs: Vec<PathBuf>,
}

impl Volumes {
    /// Returns the volumes of the member in `data_dir`.
    pub fn of(data_dir: &Path) -> Self {
        let log = data_dir.join("member/log");
        let mut dirs = vec![data_dir.join("member")];
        // `--wal-dir` makes the WAL's directory a link.
        dirs.extend(log.is_symlink().then_some(log));
        Self { dirs }
    }

    /// Returns the largest storage quota that fits all volumes, or `None` if no size is known.
    ///
    /// Free space does not count: a quota that other programs could lower would discard history
    /// and refuse writes on a large shared volume that still has room.
    pub fn quota_bytes(&self) -> Option<u64> {
        let spaces = self.dirs.iter().filter_map(|dir| Space::of(dir));
        spaces.map(Space::quota_bytes).min()
    }

    /// Gives each volume that runs low a ballast file, unless it has one. Blocks.
    pub fn add_ballast(&self) {
        for dir in &self.dirs {
            let path = dir.join(BALLAST);
            if let Some(bytes) = Space::of(dir).and_then(Space::ballast_bytes)
                && !path.exists()
                && let Err(error) = allocate(&path, bytes)
            {
                tracing::debug!(%error, "cannot reserve disk space for a restart");
            }
        }
    }

    /// Deletes the ballast files.
    pub fn drop_ballast(&self) {
        for dir in &self.dirs {
            // Usually there is none. Opening the directory reports any other error.
            let _ = fs::remove_file(dir.join(BALLAST));
        }
    }
}

/// A file system that cannot allocate keeps the empty file, which prevents further attempts.
fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let file = File::create_new(path)?;
    Ok(fallocate(&file, FallocateFlags::empty(), 0, bytes)?)
}

/// The size and the free space of a volume, in bytes.
#[derive(Clone, Copy)]
struct Space {
    size: u64,
    free: u64,
}

impl Space {
    fn of(dir: &Path) -> Option<Self> {
        // Some virtual file systems report no blocks.
        let system = statvfs(dir).ok().filter(|it| it.f_blocks > 0)?;
        Some(Self {
            size: system.f_blocks.saturating_mul(system.f_frsize),
            free: system.f_bavail.saturating_mul(system.f_frsize),
        })
    }

    /// A tiny volume gets a tenth. Its frequent defragmentations keep the journal short.
    fn quota_bytes(self) -> u64 {
        (self.size.saturating_sub(OVERHEAD_BYTES) / AMPLIFICATION).max(self.size / 10)
    }

    /// Returns the size of the ballast, unless the volume has ample room or cannot spare it.
    fn ballast_bytes(self) -> Option<u64> {
        let bytes = BALLAST_BYTES_MAX.min(self.size / 16);
        (4 * bytes..LOW_BYTES).contains(&self.free).then_some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn mib(size: u64, free: u64) -> Space {
        let (size, free) = (size * MIB, free * MIB);
        Space { size, free }
    }

    #[test]
    fn the_quota_is_a_fifth_of_the_volume_beyond_the_overhead_and_at_least_a_tenth() {
        let quotas = [100, 628, 10_368].map(|size| mib(size, size).quota_bytes());
        assert_eq!(quotas, [10 * MIB, 100 * MIB, 2048 * MIB]);
    }

    #[test]
    fn other_files_do_not_lower_the_quota() {
        assert_eq!(mib(628, 1).quota_bytes(), mib(628, 628).quota_bytes());
    }

    #[test]
    fn only_a_volume_that_runs_low_and_can_spare_the_room_gets_ballast() {
        let ballast = [8000, 1000, 200].map(|free| mib(8192, free).ballast_bytes());
        assert_eq!(ballast, [None, Some(128 * MIB), None]);
    }
}
