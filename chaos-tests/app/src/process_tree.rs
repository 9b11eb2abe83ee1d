//! Signals and inspects the descendants of a process through `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{
    Pid, PidfdFlags, PidfdGetfdFlags, Signal, kill_process, pidfd_getfd, pidfd_open,
};

/// Offsets of SQLite's locks in a database file.
pub const SQLITE_DATABASE_LOCKS: std::ops::Range<u64> = 0x4000_0000..0x4000_0200;
/// Offsets of SQLite's locks in a WAL index. Every connection in WAL mode has a read lock on the last.
const SQLITE_WAL_LOCKS: std::ops::Range<u64> = 120..129;
/// Those of them of which a transaction holds one.
pub const SQLITE_WAL_READ_LOCKS: std::ops::Range<u64> = 123..128;

/// Returns an empty string if the process has exited.
fn read(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn list(pid: Pid, directory: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(format!("/proc/{pid}/{directory}"));
    entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|pid| *pid > 0)?)
}

/// Sends a signal to those of the processes that still exist.
pub fn signal(processes: &[Pid], signal: Signal) {
    for pid in processes {
        let _ = kill_process(*pid, signal);
    }
}

/// The descendants of a process.
#[derive(Default, PartialEq)]
pub struct ProcessTree {
    /// The children, the grandchildren and so on.
    pub generations: Vec<Vec<Pid>>,
}

impl ProcessTree {
    pub fn below(root: Pid) -> Self {
        let children = |parents: &Vec<Pid>| {
            let threads = parents.iter().flat_map(|pid| list(*pid, "task"));
            let text: String = threads
                .map(|thread| read(thread.join("children")))
                .collect();
            (!text.is_empty()).then(|| text.split_whitespace().filter_map(parse_pid).collect())
        };
        let generations = std::iter::successors(children(&vec![root]), children).collect();
        Self { generations }
    }

    fn processes(&self) -> impl Iterator<Item = Pid> {
        self.generations.iter().flatten().copied()
    }

    pub fn signal(&self, number: Signal) {
        signal(&self.generations.concat(), number);
    }

    /// Whether every thread is in one of `states`, which are letters as in `ps`.
    pub fn is_in_state(&self, states: &[char]) -> bool {
        self.processes()
            .flat_map(|pid| list(pid, "task"))
            .all(|thread| {
                let stat = read(thread.join("stat"));
                stat.rsplit_once(") ")
                    .is_some_and(|(_, rest)| rest.starts_with(states))
            })
    }

    /// Returns a value that changes whenever a process writes to a file.
    pub fn write_counters(&self) -> Vec<Option<String>> {
        let counter = |pid| {
            let counters = read(format!("/proc/{pid}/io"));
            counters
                .lines()
                .find(|line| line.starts_with("wchar"))
                .map(str::to_owned)
        };
        self.processes().map(counter).collect()
    }

    /// Whether a process has a lock that keeps others from writing to a SQLite database.
    pub fn blocks_sqlite(&self) -> bool {
        let parse = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, "POSIX", _, mode, pid, _, start, _]
                if self.processes().any(|it| Some(it) == parse_pid(pid)) =>
            {
                Some((mode == "WRITE", start.parse().ok()?))
            }
            _ => None,
        };
        let locks: Vec<(bool, u64)> = read("/proc/locks").lines().filter_map(parse).collect();
        let is_wal = locks
            .iter()
            .any(|(_, start)| SQLITE_WAL_LOCKS.contains(start));
        locks.iter().any(
            |(is_write, start)| match SQLITE_DATABASE_LOCKS.contains(start) {
                true => *is_write || !is_wal,
                false => *is_write && SQLITE_WAL_LOCKS.contains(start),
            },
        )
    }

    /// Whether a socket has unread data, such as a database's response. Connections to `ignored_ports` do not count.
    pub fn has_unread_data(&self, ignored_ports: &[u16]) -> bool {
        let unread_socket = |line: &str| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let after_colon =
                |field: usize| u32::from_str_radix(fields.get(field)?.split_once(':')?.1, 16).ok();
            let (port, unread, inode) = (after_colon(2)?, after_colon(4)?, fields.get(9)?);
            let is_ignored = port == 0 || ignored_ports.contains(&port.try_into().ok()?);
            inode.parse().ok().filter(|_| unread > 0 && !is_ignored)
        };
        let table = read("/proc/net/tcp") + &read("/proc/net/tcp6");
        let unread: BTreeSet<u64> = table.lines().filter_map(unread_socket).collect();
        let connected_stream = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, _, "0001", "03", inode] => inode.parse().ok(),
            _ => None,
        };
        let unix: BTreeSet<u64> = read("/proc/net/unix")
            .lines()
            .filter_map(connected_stream)
            .collect();
        let sockets =
            |pid| list(pid, "fd").filter_map(move |link| Some((socket_inode(&link)?, (pid, link))));
        let sockets: BTreeMap<_, _> = self.processes().flat_map(sockets).collect();
        // Containers may deny the inspection. Only a socket pair, whose inodes are consecutive, then counts as empty.
        let is_pair = |inode: u64| {
            [inode - 1, inode + 1]
                .iter()
                .any(|it| unix.contains(it) && sockets.contains_key(it))
        };
        sockets
            .iter()
            .any(|(inode, (pid, link))| match unix.contains(inode) {
                true => unread_bytes(*pid, link).map_or(!is_pair(*inode), |bytes| bytes > 0),
                false => unread.contains(inode),
            })
    }
}

fn socket_inode(link: &Path) -> Option<u64> {
    let target = fs::read_link(link).ok()?;
    target
        .to_str()?
        .strip_prefix("socket:[")?
        .strip_suffix(']')?
        .parse()
        .ok()
}

/// Asks a copy of the descriptor, because `/proc` does not show the queues of Unix sockets.
fn unread_bytes(pid: Pid, link: &Path) -> Option<u64> {
    let process = pidfd_open(pid, PidfdFlags::empty()).ok()?;
    let number = link.file_name()?.to_str()?.parse().ok()?;
    let socket = pidfd_getfd(process, number, PidfdGetfdFlags::empty()).ok()?;
    rustix::io::ioctl_fionread(&socket).ok()
}
