//! Finds the host's tools, and detects whether this process is in a sandbox.

use std::path::PathBuf;

/// Describes the host's hardware.
pub use baton_test_cluster::machine::describe as machine;
use serde::Serialize;

/// A host capability that some faults need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Capability {
    /// The capability's name.
    pub name: String,
    /// Why it is unavailable, if it is.
    pub missing: Option<String>,
}

/// External tools and their purposes.
const PROGRAMS: [(&str, &str); 13] = [
    ("unshare", "creating namespaces"),
    ("nsenter", "running members in namespaces"),
    ("ip", "networks"),
    ("nft", "partitions, packet loss and duplication"),
    ("tc", "slow links"),
    ("iptables", "delays"),
    ("ss", "resets"),
    ("mkfs.ext4", "ext4 disks"),
    ("e2fsck", "read-only disks"),
    ("mkfs.xfs", "XFS disks"),
    ("xfs_io", "power cuts"),
    ("fsfreeze", "hung disks"),
    ("strace", "slow and failing fsyncs"),
];

/// Finds `name` in `$PATH`, `/usr/sbin` or `/sbin`.
///
/// # Errors
/// If it is not installed. The message names its purpose, if known.
pub fn program(name: &str) -> Result<PathBuf, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin".into(), "/sbin".into()])
        .map(|directory| directory.join(name))
        .find(|file| file.is_file())
        .ok_or_else(|| {
            let needed = PROGRAMS.iter().find(|(program, _)| *program == name);
            match needed {
                Some((_, purpose)) => {
                    format!("{name} is not installed; it is required for {purpose}")
                }
                None => format!("{name} is not installed"),
            }
        })
}

/// Lists the external tools and whether each is installed.
pub fn programs() -> Vec<Capability> {
    PROGRAMS
        .iter()
        .map(|(name, _)| Capability {
            name: (*name).to_owned(),
            missing: program(name).err(),
        })
        .collect()
}

/// Environment variable that is set in a sandbox. It names the network namespace that the sandbox was entered from.
pub(super) const INSIDE: &str = "CHAOS_OUTSIDE_NETWORK";

/// Whether this process was started in a sandbox.
pub fn in_sandbox() -> bool {
    std::env::var_os(INSIDE).is_some()
}
