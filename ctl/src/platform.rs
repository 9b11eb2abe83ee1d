//! The calls that only Linux has, and their fallbacks for macOS. A Linux system without `/proc` uses the same fallbacks.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal};

/// Returns a path to the running executable. With `/proc`, the path works even after an upgrade has replaced the file.
pub fn this_program() -> OsString {
    const LINK: &str = "/proc/self/exe";
    if Path::new(LINK).is_symlink() {
        return LINK.into();
    }
    std::env::current_exe().map_or_else(|_| "batonctl".into(), OsString::from)
}

/// Asks the kernel to kill this process when its parent dies. macOS has no parent death signal, so this does nothing there.
pub fn die_with_parent() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
}

/// Returns whether the group has a member that is not a zombie. A container may lack an init process that reaps them.
/// Without `/proc`, every member counts as live.
pub fn has_live_process(group: Pid) -> bool {
    if rustix::process::test_kill_process_group(group).is_err() {
        return false;
    }
    let is_live_member = |process: &Process| process.is_live && process.group == Some(group);
    processes().is_none_or(|processes| processes.iter().any(is_live_member))
}

/// Makes this process the parent of its orphaned descendants, so that it can still find them.
/// Does nothing without `/proc`, where their zombies could be neither found nor reaped.
pub fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    if has_proc() {
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
    }
}

fn has_proc() -> bool {
    Path::new("/proc/self/stat").exists()
}

/// An entry of the process table.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub pid: Pid,
    /// `None` if the parent is outside this PID namespace.
    pub parent: Option<Pid>,
    /// `None` if the group's leader is outside this PID namespace.
    pub group: Option<Pid>,
    /// The process is not a zombie.
    pub is_live: bool,
}

/// Lists all processes, or returns `None` without `/proc`.
pub fn processes() -> Option<Vec<Process>> {
    let entries = std::fs::read_dir("/proc").ok();
    let entries = entries.filter(|_| has_proc())?;
    let pid = |text: &str| Pid::from_raw(text.parse::<i32>().ok()?.max(0));
    let processes = entries.flatten().filter_map(|entry| {
        let own = pid(entry.file_name().to_str()?)?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // State, parent and group follow the command name, which may contain any byte.
        let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
        Some(Process {
            pid: own,
            is_live: !matches!(fields.next()?, "Z" | "X"),
            parent: pid(fields.next()?),
            group: pid(fields.next()?),
        })
    });
    Some(processes.collect())
}

/// Returns the `signals` that this process ignores.
pub fn ignored(signals: &[Signal]) -> Vec<Signal> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let Some(mask) = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()) else {
        return ignored_by(Command::new("/bin/sh"), signals);
    };
    let is_in_mask = |signal: &Signal| mask & 1 << (signal.as_raw() - 1) != 0;
    signals.iter().copied().filter(is_in_mask).collect()
}

/// Returns the `signals` that `shell` inherits as ignored, or none if it cannot run.
///
/// Reading a disposition with `sigaction` needs unsafe code. Instead, the shell sends itself each signal and reports whether its
/// trap ran: POSIX forbids a non-interactive shell to trap a signal that was ignored on entry.
fn ignored_by(mut shell: Command, signals: &[Signal]) -> Vec<Signal> {
    const PROBE: &str =
        r#"for n; do ran=; trap ran=1 "$n"; kill "-$n" $$; [ "$ran" ] || echo "$n"; done"#;
    let number = |signal: &Signal| signal.as_raw().to_string();
    shell
        .args(["-c", PROBE, "sh"])
        .args(signals.iter().map(number));
    let output = shell.stdin(Stdio::null()).output();
    let output = output.map(|output| output.stdout).unwrap_or_default();
    let reported = String::from_utf8_lossy(&output);
    let is_reported = |signal: &Signal| reported.lines().any(|line| line == number(signal));
    signals.iter().copied().filter(is_reported).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shell_probe_finds_the_ignored_signals() {
        let signals = [Signal::HUP, Signal::TERM, Signal::USR1, Signal::USR2];
        // The `/bin/sh` of macOS is bash.
        for shell in ["sh", "bash"] {
            let mut under_nohup = Command::new("sh");
            under_nohup.args(["-c", r#"trap '' HUP USR1; exec "$0" "$@""#, shell]);
            let found = ignored_by(under_nohup, &signals);
            assert_eq!(found, [Signal::HUP, Signal::USR1], "{shell}");
        }
    }
}
