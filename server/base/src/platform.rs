//! The calls that only Linux has, and their fallbacks for macOS.
//!
//! Code that reads `/proc` or uses `/dev/shm` needs no entry here, because it already handles their absence. Durability needs
//! none either: on macOS, `File::sync_all` and `File::sync_data` issue `F_FULLFSYNC`.

use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::SocketAddr;
use std::{fs, io};

use rustix::process::{Pid, getpriority_process, setpriority_process};
use rustix::time::ClockId;

/// The monotonic clock that counts the time for which the machine is suspended.
#[cfg(target_os = "linux")]
pub(crate) const UPTIME_CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
pub(crate) const UPTIME_CLOCK: ClockId = ClockId::Monotonic;

/// `OPEN_MAX` of macOS, which reports an unlimited hard limit of open files, but may reject a soft limit above this.
const OPEN_MAX: u64 = 10_240;

/// Returns the highest soft limit of open files that can be set under the `hard` limit. `None` means unlimited.
pub fn open_files_max(hard: Option<u64>) -> u64 {
    hard.unwrap_or(OPEN_MAX)
}

/// Closes the connection if sent data stays unacknowledged for `millis`. Without `TCP_USER_TIMEOUT`, this does nothing, and the
/// system's retransmission timeout applies.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn set_ack_timeout(socket: impl AsFd, millis: u32) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(socket, millis)?;
    Ok(())
}

/// Returns the address of a Unix socket. On Linux, a `path` that starts with `@` names an abstract socket.
pub fn unix_address(path: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = path.strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(OsStr::from_bytes(path))
}

/// Sets the nice value of this process's threads with this `name` to `increment` above the calling thread's. Fails without `/proc`.
pub fn lower_thread_priority(name: &str, increment: i32) -> io::Result<()> {
    if fs::read_link("/proc/self")?.to_string_lossy() != std::process::id().to_string() {
        return Err(io::Error::other("/proc belongs to another PID namespace"));
    }
    let nice = getpriority_process(None)? + increment;
    for thread in fs::read_dir("/proc/self/task")?.flatten() {
        let id = thread.file_name().to_string_lossy().parse().ok();
        if let Some(id) = id.and_then(Pid::from_raw)
            && fs::read_to_string(thread.path().join("comm")).is_ok_and(|it| it.trim_end() == name)
        {
            setpriority_process(Some(id), nice)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlimited_hard_limit_yields_a_soft_limit_that_macos_accepts() {
        assert_eq!(open_files_max(None), 10_240);
        assert_eq!(open_files_max(Some(524_288)), 524_288);
    }
}
