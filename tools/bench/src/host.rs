//! The machine, and the disk on which servers keep their data while they are measured.

use std::path::Path;

use baton_test_cluster::machine;

/// The machine in a few words. Warns if its figures say nothing about disks.
pub fn describe() -> String {
    let directory = std::env::temp_dir();
    let directory = directory.canonicalize().unwrap_or(directory);
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let kind = file_system(&mounts, &directory);
    if matches!(kind, "tmpfs" | "ramfs") {
        eprintln!(
            "warning: {} is in memory ({kind}), where syncs cost nothing. Set TMPDIR to a directory on a disk",
            directory.display()
        );
    }
    format!("{}, data on {kind}", machine::describe())
}

/// What the kernel calls the file system of a directory: that of the innermost mount around it, and of the last one there.
fn file_system<'a>(mounts: &'a str, directory: &Path) -> &'a str {
    let mount = |line: &'a str| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?.replace("\\040", " "), fields.next()?))
    };
    let around = mounts
        .lines()
        .filter_map(mount)
        .filter(|(place, _)| directory.starts_with(place));
    let innermost = around.max_by_key(|(place, _)| place.len());
    innermost.map_or("an unknown file system", |(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_says_what_a_directory_is_on() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmpfiles xfs rw 0 0\n";
        assert_eq!(file_system(mounts, Path::new("/tmp/x")), "tmpfs");
    }
}
