//! Cgroups that limit a member's CPU and memory. Supports both v2 (one hierarchy) and v1 (one per controller), which CI hosts
//! still use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};

/// Accounting period of a CPU limit, in microseconds.
const PERIOD_US: u64 = 100_000;

/// Shell prologue that joins the cgroup directories given as arguments, up to `--`.
pub const ENTER: &str =
    "while [ \"$1\" != -- ]; do echo $$ > \"$1/cgroup.procs\"; shift; done; shift; ";

/// A control group.
#[derive(Debug)]
pub struct Cgroup {
    cpu: PathBuf,
    /// With cgroup v2, the same directory.
    memory: PathBuf,
}

impl Cgroup {
    /// Creates a cgroup.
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
        // A killed run may have left a cgroup of this name, with limits.
        group.remove();
        for directory in group.directories() {
            let made = fs::create_dir(directory);
            made.with_context(|| format!("cannot create the cgroup {}", directory.display()))?;
        }
        Ok(group)
    }

    fn is_unified(&self) -> bool {
        self.cpu == self.memory
    }

    /// Returns the directories that a process must join.
    pub fn directories(&self) -> impl Iterator<Item = &Path> {
        let memory = (!self.is_unified()).then_some(&self.memory);
        [&self.cpu].into_iter().chain(memory).map(PathBuf::as_path)
    }

    /// Removes the cgroup. One that still has processes remains until reboot.
    pub fn remove(&self) {
        for directory in self.directories() {
            let _ = fs::remove_dir(directory);
        }
    }

    /// Limits CPU time to a percentage of one core, or removes the limit.
    pub fn limit_cpu(&self, percent: Option<u32>) -> io::Result<()> {
        // The kernel's minimum quota is one millisecond.
        let quota = percent.map(|percent| (PERIOD_US * u64::from(percent) / 100).max(1000));
        let quota = |none: &str| quota.map_or(none.to_owned(), |quota| quota.to_string());
        if self.is_unified() {
            let limit = format!("{} {PERIOD_US}", quota("max"));
            return fs::write(self.cpu.join("cpu.max"), limit);
        }
        fs::write(self.cpu.join("cpu.cfs_period_us"), PERIOD_US.to_string())?;
        fs::write(self.cpu.join("cpu.cfs_quota_us"), quota("-1"))
    }

    /// Returns how often the cgroup was throttled.
    pub fn throttled(&self) -> u64 {
        value(&self.cpu.join("cpu.stat"), "nr_throttled").unwrap_or_default()
    }

    /// Returns the memory usage in bytes.
    pub fn memory(&self) -> Result<u64> {
        let file = if self.is_unified() {
            "memory.current"
        } else {
            "memory.usage_in_bytes"
        };
        value(&self.memory.join(file), "")
            .with_context(|| format!("{file} does not contain a number"))
    }

    /// Limits memory to a number of bytes, or removes the limit.
    pub fn limit_memory(&self, bytes: Option<u64>) -> io::Result<()> {
        let (file, none) = if self.is_unified() {
            ("memory.max", "max")
        } else {
            ("memory.limit_in_bytes", "-1")
        };
        let limit = bytes.map_or(none.to_owned(), |bytes| bytes.to_string());
        fs::write(self.memory.join(file), limit)
    }

    /// Returns how often the memory limit was hit.
    pub fn short_of_memory(&self) -> u64 {
        let times = if self.is_unified() {
            value(&self.memory.join("memory.events"), "max")
        } else {
            value(&self.memory.join("memory.failcnt"), "")
        };
        times.unwrap_or_default()
    }
}

/// Reads a named counter from a file.
fn value(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().parse().ok()
}
