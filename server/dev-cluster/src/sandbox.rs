//! A temporary directory and a set of processes that never outlive their owner.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tempfile::TempDir;

/// Reads lists of process IDs until its input closes, then kills the last list and removes the directory. A dying process can
/// still create a file, so the removal is retried once.
const REAPER: &str = r#"
trap '' HUP INT TERM
running=
while read -r line; do running=$line; done
kill -9 $running
rm -rf "$1" || { sleep 1; rm -rf "$1"; }
"#;

/// Free space that a RAM disk needs to hold the data of concurrent tests.
const RAM_DISK_BYTES_MIN: u64 = 4 << 30;

/// Returns the directory for disposable data. Unless `TMPDIR` is set, it is a RAM disk if there is one, so that other disk
/// activity cannot stall an fsync beyond a lease's TTL.
pub fn scratch_directory() -> PathBuf {
    let ram_disk = Path::new("/dev/shm");
    let space = rustix::fs::statvfs(ram_disk).map(|it| it.f_bavail * it.f_frsize);
    let is_usable = space.is_ok_and(|bytes| bytes >= RAM_DISK_BYTES_MIN)
        && rustix::fs::access(ram_disk, rustix::fs::Access::WRITE_OK).is_ok();
    if is_usable && std::env::var_os("TMPDIR").is_none() {
        return ram_disk.to_owned();
    }
    std::env::temp_dir()
}

/// A cluster's directory, and a shell that cleans up if this process exits without dropping the cluster, as after SIGKILL.
#[derive(Debug)]
pub struct Sandbox {
    reaper: Child,
    running: Mutex<BTreeSet<u32>>,
    directory: TempDir,
}

impl Sandbox {
    /// Creates a private directory in `parent`.
    ///
    /// # Errors
    /// If `parent` is not writable or there is no `/bin/sh`.
    pub fn create(parent: &Path) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("baton-cluster-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .context("cannot create a temporary directory; set TMPDIR to a writable directory")?;
        let reaper = Command::new("/bin/sh")
            .args(["-c", REAPER, "baton-reaper"])
            .arg(directory.path())
            // The reaper must survive a SIGKILL of this process group.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("cannot run /bin/sh, which cleans up after the cluster")?;
        Ok(Self {
            reaper,
            running: Mutex::default(),
            directory,
        })
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Records that a process has started or has been reaped. The kernel can reuse the ID of a reaped process.
    pub(crate) fn set_running(&self, pid: u32, is_running: bool) {
        let mut running = self.running.lock();
        if is_running {
            running.insert(pid);
        } else {
            running.remove(&pid);
        }
        let pids: Vec<String> = running.iter().map(u32::to_string).collect();
        if let Some(mut input) = self.reaper.stdin.as_ref() {
            // Without the reaper, an orderly exit still cleans up.
            let _ = input.write_all((pids.join(" ") + "\n").as_bytes());
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        let _ = self.reaper.kill();
        let _ = self.reaper.wait();
    }
}
