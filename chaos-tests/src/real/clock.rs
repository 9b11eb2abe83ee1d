//! Skews a running member's wall clock with libfaketime. The monotonic clock is unaffected.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use memchr::memmem;

use crate::fault::Family;
use crate::plan::Plan;

/// The setting of a clock that is right. The rate is part of it: without, the one set before stays in force.
pub const RIGHT: &str = "+0 x1";

/// A clock that can be moved.
#[derive(Debug)]
pub struct Clock {
    file: PathBuf,
}

impl Clock {
    /// A clock that is right, set by a file in `home`.
    pub fn make(home: &Path) -> Result<Self> {
        let clock = Self {
            file: home.join("clock"),
        };
        clock.set(RIGHT)?;
        Ok(clock)
    }

    /// What a process needs in its environment to go by it.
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

    /// Sets it, in the words of libfaketime: an offset in seconds, and a rate behind an `x`.
    pub fn set(&self, setting: &str) -> Result<()> {
        // It may be read at any moment, and must never be found half written.
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{setting}\n"))?;
        fs::rename(&new, &self.file)?;
        Ok(())
    }
}

/// Whether a plan moves clocks.
pub fn is_moved_by(plan: &Plan) -> bool {
    let mut faults = plan.faults.iter();
    faults.any(|planned| planned.fault.family() == Family::Clock)
}

/// Why the clock of a server cannot be moved; nothing if it can.
pub fn missing(server: &Path) -> Option<String> {
    if library().is_none() {
        return Some("libfaketime is not installed".into());
    }
    let program = fs::read(server).unwrap_or_default();
    // Both ask the kernel themselves, and nothing can come between.
    if memmem::find(&program, b"Go buildinf:").is_some() {
        return Some(
            "a server written in Go asks the kernel for the time, past libfaketime".into(),
        );
    }
    // The loader of a program that has one is named among its first bytes.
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
