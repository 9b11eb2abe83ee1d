//! A member's private disk: an in-memory image on a loop device. On the host's disk, every fsync would wait for unrelated
//! writes.
//!
//! The mount and its loop device disappear with the sandbox. A power cut shuts the filesystem down without flushing unsynced
//! data. Writes that have reached the device survive, because the host keeps running.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use tempfile::{NamedTempFile, TempPath};

use super::fsfreeze::{FROZEN, thaw_blocking};
use super::host::program;
use super::sandbox::{IN_MEMORY, Sandbox};
use super::tool::run;
use crate::plan::DiskKind;

/// Size of the sparse image. XFS needs at least 300 MiB.
const BYTES: u64 = 512 << 20;

/// Content of a file that is synced to every new disk.
const KEPT: &[u8] = b"kept";

/// Returns the reason why disks of this kind are unavailable, if they are.
pub fn missing(sandbox: Sandbox, kind: DiskKind) -> Option<String> {
    let make = mkfs(kind)?;
    if !sandbox.privileged() {
        return Some("mounting disks requires root".into());
    }
    program(make).err()
}

/// Returns the program that creates the filesystem.
fn mkfs(kind: DiskKind) -> Option<&'static str> {
    match kind {
        DiskKind::Directory => None,
        DiskKind::Ext4 => Some("mkfs.ext4"),
        DiskKind::Xfs => Some("mkfs.xfs"),
    }
}

/// A filesystem on a loop device.
#[derive(Debug)]
pub struct Disk {
    image: TempPath,
    mount: PathBuf,
    kind: DiskKind,
}

impl Disk {
    /// Creates a disk and mounts it at `mount`. Returns `None` for [`DiskKind::Directory`].
    pub async fn make(mount: &Path, kind: DiskKind) -> Result<Option<Self>> {
        let Some(make) = mkfs(kind) else {
            return Ok(None);
        };
        fs::create_dir_all(mount)?;
        let image = NamedTempFile::new_in(IN_MEMORY)?;
        image.as_file().set_len(BYTES)?;
        let image = image.into_temp_path();
        let path = text(&image)?;
        let options: &[&str] = match kind {
            // Reserve no blocks for root, as which the nemesis fills the disk.
            DiskKind::Ext4 => &["-q", "-F", "-m", "0", path],
            _ => &["-q", "-f", path],
        };
        run(make, options).await?;
        let disk = Self {
            image,
            mount: mount.to_owned(),
            kind,
        };
        disk.mount().await?;
        let kept = disk.kept();
        fs::write(&kept, KEPT)?;
        for path in [&*kept, mount] {
            fs::File::open(path)?.sync_all()?;
        }
        Ok(Some(disk))
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    fn kept(&self) -> PathBuf {
        self.mount.join("kept")
    }

    /// Returns whether the file that was synced at creation is intact. A later sync would commit the whole journal, including
    /// the server's unsynced changes.
    pub fn keeps(&self) -> bool {
        fs::read(self.kept()).is_ok_and(|found| found == KEPT)
    }

    /// Returns the used space in KiB, or 0 if unknown. This works even while the filesystem is frozen.
    pub fn used_kib(&self) -> u64 {
        rustix::fs::statvfs(&self.mount).map_or(0, |it| {
            (it.f_blocks - it.f_bfree).saturating_mul(it.f_frsize) / 1024
        })
    }

    /// Returns the filesystem type.
    pub fn kind(&self) -> DiskKind {
        self.kind
    }

    /// Mounts the disk, which replays its journal.
    pub async fn mount(&self) -> Result<()> {
        let options = match self.kind {
            DiskKind::Ext4 => "loop,errors=remount-ro",
            _ => "loop",
        };
        run(
            "mount",
            &["-o", options, text(&self.image)?, text(&self.mount)?],
        )
        .await?;
        Ok(())
    }

    /// Unmounts the disk, which must not be in use.
    pub async fn unmount(&self) -> Result<()> {
        run("umount", &[text(&self.mount)?]).await?;
        Ok(())
    }

    /// Simulates a power failure: every later access fails, and unsynced data is lost.
    pub async fn cut_power(&self) -> Result<()> {
        // Without -f the log is not flushed first.
        run("xfs_io", &["-x", "-c", "shutdown", text(&self.mount)?]).await?;
        Ok(())
    }

    /// Blocks all writes.
    pub async fn freeze(&self) -> Result<()> {
        FROZEN.lock().insert(self.mount.clone());
        run("fsfreeze", &["--freeze", text(&self.mount)?]).await?;
        Ok(())
    }

    /// Unblocks writes.
    pub async fn thaw(&self) -> Result<()> {
        run("fsfreeze", &["--unfreeze", text(&self.mount)?]).await?;
        FROZEN.lock().remove(&self.mount);
        Ok(())
    }

    /// Like [`Disk::thaw`], for synchronous callers.
    pub fn thaw_at_once(&self) {
        thaw_blocking(&self.mount);
        FROZEN.lock().remove(&self.mount);
    }

    /// Turns an ext4 read-only, as its driver does after an error of the device.
    pub fn turn_read_only(&self) -> Result<()> {
        let trigger = format!("/sys/fs/ext4/{}/trigger_fs_error", self.device()?);
        fs::write(&trigger, "1").with_context(|| format!("cannot write {trigger}"))
    }

    /// Unmounts an ext4 with errors, repairs it and mounts it again.
    pub async fn repair(&self) -> Result<()> {
        self.unmount().await?;
        // Exit code 1 means that errors were corrected, so the mount decides.
        let repaired = run("e2fsck", &["-f", "-y", text(&self.image)?]).await;
        self.mount().await.map_err(|error| match repaired {
            Ok(_) => error,
            Err(complaint) => error.context(format!("{complaint:#}")),
        })
    }

    /// The name of the loop device.
    fn device(&self) -> Result<String> {
        let mounts = fs::read_to_string("/proc/self/mountinfo")?;
        let mount = text(&self.mount)?;
        for line in mounts.lines() {
            let mut fields = line.split(' ');
            if fields.nth(4) == Some(mount)
                && let Some((_, source)) = line.split_once(" - ")
                && let Some(device) = source.split(' ').nth(1)
            {
                return Ok(device.trim_start_matches("/dev/").to_owned());
            }
        }
        bail!("{mount} is not mounted")
    }

    /// Copies the image of an unmounted disk to `path`.
    pub async fn save(&self, path: &Path) -> Result<()> {
        run("cp", &["--sparse=always", text(&self.image)?, text(path)?]).await?;
        Ok(())
    }
}

fn text(path: &Path) -> Result<&str> {
    path.to_str()
        .context("the paths of a run must be valid UTF-8")
}
