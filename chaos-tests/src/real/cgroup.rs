//! Cgroups that limit a member's CPU and memory. Supports both v2 (one hierarchy) and v1 (one per controller), which CI hosts
//! still use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};

/// The time in which a limit of a processor is accounted for, in microseconds.
const PERIOD_US: u64 = 100_000;

/// What a shell has to do first to live in a group. It takes its directories from the arguments, up to `--`.
pub const ENTER: &str =
    "while [ \"$1\" != -- ]; do echo $$ > \"$1/cgroup.procs\"; shift; done; shift; ";

/// A control group.
#[derive(Debug)]
pub struct Cgroup {
    cpu: PathBuf,
    /// The same directory in version 2.
    memory: PathBuf,
}

impl Cgroup {
    /// Makes a group.
    pub fn make(name: &str) -> Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let control = root.join("cgroup.subtree_control");
        let group = if control.exists() {
            let controllers = fs::write(&control, "+cpu +memory");
            controllers.with_context(|| control.display().to_string())?;
            Self {
                cpu: root.join(name),
                memory: root.join(name),
            }
        } else {
            Self {
                cpu: root.join("cpu").join(name),
                memory: root.join("memory").join(name),
            }
        };
        // One of this name was left by a run that was killed, and may have limits.
        group.remove();
        for directory in group.directories() {
            let made = fs::create_dir(directory);
            made.with_context(|| format!("no control group {}", directory.display()))?;
        }
        Ok(group)
    }

    fn is_unified(&self) -> bool {
        self.cpu == self.memory
    }

    /// Where a process has to enter itself to live in it.
    pub fn directories(&self) -> impl Iterator<Item = &Path> {
        let memory = (!self.is_unified()).then_some(&self.memory);
        [&self.cpu].into_iter().chain(memory).map(PathBuf::as_path)
    }

    /// Removes it, unless something lives in it: that is left to the next reboot.
    pub fn remove(&self) {
        for directory in self.directories() {
            let _ = fs::remove_dir(directory);
        }
    }

    /// Leaves it so many percent of one core; all there is if that is none.
    pub fn limit_cpu(&self, percent: Option<u32>) -> io::Result<()> {
        // The kernel takes no less than a millisecond.
        let quota = percent.map(|percent| (PERIOD_US * u64::from(percent) / 100).max(1000));
        let quota = |none: &str| quota.map_or(none.to_owned(), |quota| quota.to_string());
        if self.is_unified() {
            let limit = format!("{} {PERIOD_US}", quota("max"));
            return fs::write(self.cpu.join("cpu.max"), limit);
        }
        fs::write(self.cpu.join("cpu.cfs_period_us"), PERIOD_US.to_string())?;
        fs::write(self.cpu.join("cpu.cfs_quota_us"), quota("-1"))
    }

    /// How often it was kept from a processor.
    pub fn throttled(&self) -> u64 {
        value(&self.cpu.join("cpu.stat"), "nr_throttled").unwrap_or_default()
    }

    /// How many bytes of memory it has.
    pub fn memory(&self) -> Result<u64> {
        let file = if self.is_unified() {
            "memory.current"
        } else {
            "memory.usage_in_bytes"
        };
        value(&self.memory.join(file), "").with_context(|| format!("no number in {file}"))
    }

    /// Leaves it so many bytes of memory; all there is if that is none.
    pub fn limit_memory(&self, bytes: Option<u64>) -> io::Result<()> {
        let (file, none) = if self.is_unified() {
            ("memory.max", "max")
        } else {
            ("memory.limit_in_bytes", "-1")
        };
        let limit = bytes.map_or(none.to_owned(), |bytes| bytes.to_string());
        fs::write(self.memory.join(file), limit)
    }

    /// How often it came to the end of its memory.
    pub fn short_of_memory(&self) -> u64 {
        let times = if self.is_unified() {
            value(&self.memory.join("memory.events"), "max")
        } else {
            value(&self.memory.join("memory.failcnt"), "")
        };
        times.unwrap_or_default()
    }
}

/// The number behind a name in a file.
fn value(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().parse().ok()
}
