//! CPU usage of a worker process, from `/proc`. A process without an entry there appears blocked.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// Unit of the times in `/proc`, which does not depend on the kernel's timer frequency.
const TICK_MS: u64 = 10;

/// Returns the user and system time of all threads, including those that have exited.
pub fn cpu_time(pid: u32) -> Duration {
    let fields = stat(Path::new(&format!("/proc/{pid}")));
    let utime_and_stime = fields.split(' ').skip(11).take(2);
    let ticks = utime_and_stime.filter_map(|field| field.parse::<u64>().ok());
    Duration::from_millis(ticks.sum::<u64>() * TICK_MS)
}

/// Returns whether any thread is running or waiting for a CPU.
pub fn is_runnable(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    threads
        .flatten()
        .any(|thread| stat(&thread.path()).starts_with('R'))
}

/// Returns the fields of `stat` after the command name, which can contain spaces.
fn stat(directory: &Path) -> String {
    let text = fs::read_to_string(directory.join("stat")).unwrap_or_default();
    let (_, fields) = text.rsplit_once(") ").unwrap_or_default();
    fields.to_owned()
}
