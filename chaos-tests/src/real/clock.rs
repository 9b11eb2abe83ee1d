//! Skews a running member's wall clock with libfaketime. The monotonic clock is unaffected.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use memchr::memmem;

use crate::fault::Family;
use crate::plan::Plan;

/// The setting for the true time. It includes the rate, since an earlier rate would otherwise stay in force.
pub const RIGHT: &str = "+0 x1";

/// An adjustable wall clock.
#[derive(Debug)]
pub struct Clock {
    file: PathBuf,
}

impl Clock {
    /// Creates a clock that shows the true time, controlled by a file in `home`.
    pub fn make(home: &Path) -> Result<Self> {
        let clock = Self {
            file: home.join("clock"),
        };
        clock.set(RIGHT)?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(OsString, OsString)> {
        let library = library().unwrap_or_default();
        [
            ("LD_PRELOAD", library.into_os_string()),
            (
                "FAKETIME_TIMESTAMP_FILE",
                self.file.clone().into_os_string(),
            ),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        ]
        .map(|(name, value)| (name.into(), value))
        .into()
    }

    /// Sets the clock in libfaketime's syntax: an offset in seconds, then `x` and a rate.
    pub fn set(&self, setting: &str) -> Result<()> {
        // Replace the file atomically, since it may be read at any time.
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{setting}\n"))?;
        fs::rename(&new, &self.file)?;
        Ok(())
    }
}

/// Returns whether a plan has clock faults.
pub fn is_moved_by(plan: &Plan) -> bool {
    let mut faults = plan.faults.iter();
    faults.any(|planned| planned.fault.family() == Family::Clock)
}

/// Returns the reason why a server's clock cannot be adjusted, if it cannot.
pub fn missing(server: &Path) -> Option<String> {
    if library().is_none() {
        return Some("libfaketime is not installed".into());
    }
    let program = fs::read(server).unwrap_or_default();
    // Go programs and static executables bypass the C library, so libfaketime cannot intercept them.
    if memmem::find(&program, b"Go buildinf:").is_some() {
        return Some(
            "a server written in Go bypasses libfaketime, because it reads the time directly from the kernel".into(),
        );
    }
    // A dynamically linked executable names its loader near its start.
    let head = program.get(..4096).unwrap_or(&program);
    if memmem::find(head, b"/ld-").is_none() {
        return Some("a statically linked server does not load libfaketime".into());
    }
    None
}

fn library() -> Option<PathBuf> {
    let places = fs::read_dir("/usr/lib").ok()?.filter_map(Result::ok);
    places
        .map(|place| place.path().join("faketime/libfaketimeMT.so.1"))
        .find(|library| library.is_file())
}
