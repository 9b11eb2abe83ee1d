//! The memory that this process may use: the tightest of its cgroup limits and the machine's physical memory.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

static LIMIT: OnceLock<Option<u64>> = OnceLock::new();

/// Sets the limit to `configured`, or else detects it. Only `batond` calls this, so a simulation does not depend on its host.
pub fn init(configured: Option<u64>) {
    LIMIT.get_or_init(|| configured.or_else(|| detect(|path| std::fs::read_to_string(path).ok())));
}

/// Returns the limit, or `None` if it is unknown.
pub fn limit_bytes() -> Option<u64> {
    LIMIT.get().copied().flatten()
}

/// Returns `preferred`, reduced if necessary to the limit divided by `divisor`.
pub fn share(divisor: u64, preferred: u64) -> u64 {
    limit_bytes().map_or(preferred, |limit| preferred.min(limit / divisor))
}

/// Scales down the size of a buffer in proportion if the limit is below 1 GiB.
pub fn scaled(bytes: u64) -> u64 {
    const AMPLE_MIB: u64 = 1024;
    match limit_bytes().map(|limit| limit >> 20) {
        Some(mib) if mib < AMPLE_MIB => bytes * mib.max(64) / AMPLE_MIB,
        _ => bytes,
    }
}

fn detect(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let files = limit_files(&text("/proc/self/cgroup"), &text("/proc/self/mountinfo"));
    // A cgroup without a limit reports "max" (v2) or a huge number (v1).
    let limits = files.iter().filter_map(|file| parse_limit(&read(file)?));
    limits.chain(physical_bytes(&text("/proc/meminfo"))).min()
}

/// Parses a file that holds one number, or cgroup v1's `memory.stat`, whose limit includes ancestors that a container cannot see.
fn parse_limit(text: &str) -> Option<u64> {
    let inherited = text
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

fn physical_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1024)
}

/// Returns the files with the limits of this process's cgroup and of its visible ancestors.
fn limit_files(cgroups: &str, mountinfo: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|item| item == "memory");
    let of_mount = |line: &str| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let mut mount = mount.split(' ').skip(3);
        let (root, mount_point) = (mount.next()?, Path::new(mount.next()?));
        let (is_v2, names): (_, &[&str]) = match filesystem.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => (true, &["memory.max", "memory.high"]),
            ["cgroup", _, options] if has_memory(options) => {
                (false, &["memory.limit_in_bytes", "memory.stat"])
            }
            _ => return None,
        };
        let group = cgroups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let is_this = if is_v2 {
                controllers.is_empty()
            } else {
                has_memory(controllers)
            };
            is_this.then_some(Path::new(group))
        })?;
        // A container mounts only its own subtree of the hierarchy.
        let groups = group
            .strip_prefix(root)
            .unwrap_or(Path::new(""))
            .ancestors();
        let files = groups.flat_map(|group| {
            names
                .iter()
                .map(move |name| mount_point.join(group).join(name))
        });
        Some(files.collect::<Vec<_>>())
    };
    mountinfo.lines().filter_map(of_mount).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2_MOUNT: (&str, &str) = (
        "/proc/self/mountinfo",
        "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw",
    );

    fn detect_in(files: &[(&str, &str)]) -> Option<u64> {
        let files = [files, &[("/proc/meminfo", "MemTotal:   1000 kB\n")]].concat();
        detect(|path| {
            let (_, text) = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        })
    }

    #[test]
    fn the_tightest_limit_of_nested_v2_groups_applies() {
        let files = [
            V2_MOUNT,
            ("/proc/self/cgroup", "0::/pod/container\n"),
            ("/sys/fs/cgroup/pod/container/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/container/memory.high", "9000\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5000\n"),
        ];
        assert_eq!(detect_in(&files), Some(5000));
    }

    #[test]
    fn a_v1_limit_is_found_in_the_subtree_that_a_container_mounts() {
        let mount = "40 30 0:35 /docker/c1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory";
        let files = [
            ("/proc/self/mountinfo", mount),
            ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/c1\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n"),
        ];
        assert_eq!(detect_in(&files), Some(7000));
    }

    #[test]
    fn a_v1_limit_on_a_hidden_parent_applies() {
        let mount = "40 30 0:35 /task/c1 /memory ro - cgroup cgroup rw,memory";
        let files = [
            ("/proc/self/mountinfo", mount),
            ("/proc/self/cgroup", "4:memory:/task/c1\n"),
            ("/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "/memory/memory.stat",
                "rss 1\nhierarchical_memory_limit 6000\n",
            ),
        ];
        assert_eq!(detect_in(&files), Some(6000));
    }

    #[test]
    fn physical_memory_is_the_limit_if_no_cgroup_has_one() {
        let files = [V2_MOUNT, ("/proc/self/cgroup", "0::/\n")];
        assert_eq!(detect_in(&files), Some(1_024_000));
    }
}
