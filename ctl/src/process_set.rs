//! The processes that belong to a supervised command, and that must not outlive its hold.

use std::collections::{BTreeMap, BTreeSet};

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, kill_process, kill_process_group,
    test_kill_process, waitid, waitpid,
};

use crate::platform::{self, Process};

/// The processes of a command, as its supervisor sees them. Those that have left the process group,
/// such as daemons, are *detached*. Only Linux can find them.
#[derive(Clone, Copy, Debug)]
pub enum ProcessSet {
    /// The command leads its own process group.
    Group(Pid),
    /// The command shares `group` with its caller, so its processes are those in the group that descend from the supervisor.
    /// Without `/proc`, only the command itself is known.
    Foreground { command: Pid, group: Pid },
}

impl ProcessSet {
    /// Sends `signal` to all but the detached processes. Returns the error for the command itself.
    pub fn signal(self, signal: Signal) -> rustix::io::Result<()> {
        let (command, group) = match self {
            Self::Group(leader) => return kill_process_group(leader, signal),
            Self::Foreground { command, group } => (command, group),
        };
        let result = kill_process(command, signal);
        signal_descendants(signal, |it| it.group == Some(group) && it.pid != command);
        result
    }

    /// Sends `signal` to every detached process.
    pub fn signal_detached(self, signal: Signal) {
        signal_descendants(signal, |it| self.is_detached(it));
    }

    /// Excludes the processes of other users, which cannot be stopped and would block the release.
    fn is_detached(self, process: &Process) -> bool {
        let (Self::Group(group) | Self::Foreground { group, .. }) = self;
        process.group != Some(group) && test_kill_process(process.pid).is_ok()
    }

    /// Whether any process is still running, including the detached ones.
    pub fn has_live_process(self) -> bool {
        let mut descendants = live_descendants().into_iter();
        match self {
            Self::Group(leader) => {
                platform::has_live_process(leader) || descendants.any(|it| self.is_detached(&it))
            }
            Self::Foreground { group, .. } => {
                descendants.any(|it| it.group == Some(group) || self.is_detached(&it))
            }
        }
    }

    /// Reaps the adopted processes that have exited; see [`platform::adopt_orphans`].
    pub fn reap_orphans(self) {
        let (Self::Group(command) | Self::Foreground { command, .. }) = self;
        for process in platform::processes().unwrap_or_default() {
            if process.parent == Some(getpid()) && process.pid != command && !process.is_live {
                let _ = waitpid(Some(process.pid), WaitOptions::NOHANG);
            }
        }
    }
}

/// Sends `signal` to the running descendants of this process that are `selected`.
fn signal_descendants(signal: Signal, selected: impl Fn(&Process) -> bool) {
    let mut signalled = BTreeSet::new();
    loop {
        let mut found = live_descendants();
        found.retain(|it| selected(it) && signalled.insert(it.pid.as_raw_nonzero()));
        for process in &found {
            // It may have exited.
            let _ = kill_process(process.pid, signal);
        }
        // A process may have forked since the scan. After other signals, that can be part of its
        // cleanup.
        if found.is_empty() || signal != Signal::KILL {
            return;
        }
    }
}

/// Returns the running descendants of this process.
fn live_descendants() -> Vec<Process> {
    // Most commands leave no process behind, which saves the scan.
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    if matches!(waitid(WaitId::All, peek), Err(rustix::io::Errno::CHILD)) {
        return Vec::new();
    }
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    for process in platform::processes().unwrap_or_default() {
        children
            .entry(Pid::as_raw(process.parent))
            .or_default()
            .push(process);
    }
    let (mut parents, mut found) = (vec![getpid()], Vec::new());
    while let Some(parent) = parents.pop() {
        for child in children
            .remove(&Pid::as_raw(Some(parent)))
            .unwrap_or_default()
        {
            parents.push(child.pid);
            if child.is_live {
                found.push(child);
            }
        }
    }
    found
}
