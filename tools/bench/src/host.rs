//! Describes the benchmark machine and the file system that holds the servers' data.

use std::path::Path;

use baton_test_cluster::machine;

/// Returns a one-line description. Warns if the data directory is in memory, where fsync is free.
pub fn describe() -> String {
    let directory = std::env::temp_dir();
    let directory = directory.canonicalize().unwrap_or(directory);
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let kind = file_system(&mounts, &directory);
    if matches!(kind, "tmpfs" | "ramfs") {
        eprintln!(
            "warning: {} is in memory ({kind}), where fsync is free. Set TMPDIR to a directory on a disk",
            directory.display()
        );
    }
    format!("{}, data on {kind}", machine::describe())
}

/// Returns the file system type of the innermost, most recent mount that contains `directory`.
fn file_system<'a>(mounts: &'a str, directory: &Path) -> &'a str {
    let mount = |line: &'a str| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?.replace("\\040", " "), fields.next()?))
    };
    let around = mounts
        .lines()
        .filter_map(mount)
        .filter(|(mount_point, _)| directory.starts_with(mount_point));
    let innermost = around.max_by_key(|(mount_point, _)| mount_point.len());
    innermost.map_or("an unknown file system", |(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_determines_the_file_system() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmpfiles xfs rw 0 0\n";
        assert_eq!(file_system(mounts, Path::new("/tmp/x")), "tmpfs");
    }
}
