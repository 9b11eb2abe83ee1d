//! Registry of frozen filesystems, so that an aborted run can thaw them. A filesystem that stays frozen
//! outlives its mount, and a process that is blocked on it cannot be killed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use parking_lot::Mutex;

use super::host::program;
use super::wait::POLL_INTERVAL;

/// Mount points of the frozen filesystems.
pub(super) static FROZEN: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Maximum number of attempts to thaw a filesystem.
const THAWS_MAX: usize = 40;

/// Thaws all frozen filesystems. Call it before the process exits abnormally.
pub fn thaw_everything() {
    let mut frozen = FROZEN.lock();
    for mount in std::mem::take(&mut *frozen) {
        thaw_blocking(&mount);
    }
}

pub(super) fn thaw_blocking(mount: &Path) {
    let Ok(fsfreeze) = program("fsfreeze") else {
        return;
    };
    for _ in 0..THAWS_MAX {
        let thawed = Command::new(&fsfreeze)
            .arg("--unfreeze")
            .arg(mount)
            .output();
        if thawed.is_ok_and(|thawed| thawed.status.success()) {
            return;
        }
        // The freeze may still be in progress.
        thread::sleep(POLL_INTERVAL);
    }
}
