//! The processes that belong to a supervised command, and that must not outlive its hold.

use std::collections::{BTreeMap, BTreeSet};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, waitpid,
};

use crate::platform::{self, Process};

/// The processes of a command, as its supervisor sees them. A daemon that leaves the process group is not among them.
#[derive(Clone, Copy, Debug)]
pub enum ProcessSet {
    /// The command leads its own process group.
    Group(Pid),
    /// The command shares `group` with its caller, so its processes are those in the group that descend from the supervisor.
    /// Without `/proc`, only the command itself is known.
    Foreground { command: Pid, group: Pid },
}

impl ProcessSet {
    /// Sends `signal` to every process, and returns the error for the command itself.
    pub fn signal(self, signal: Signal) -> rustix::io::Result<()> {
        let (command, group) = match self {
            Self::Group(leader) => return kill_process_group(leader, signal),
            Self::Foreground { command, group } => (command, group),
        };
        let mut signalled = BTreeSet::from([command.as_raw_nonzero()]);
        let result = kill_process(command, signal);
        loop {
            let mut found = live_descendants(group);
            found.retain(|pid| signalled.insert(pid.as_raw_nonzero()));
            for pid in &found {
                // It may have exited.
                let _ = kill_process(*pid, signal);
            }
            // A process may have forked since the scan. After other signals, that can be part of its cleanup.
            if found.is_empty() || signal != Signal::KILL {
                return result;
            }
        }
    }

    /// Whether any process is still running.
    pub fn has_live_process(self) -> bool {
        match self {
            Self::Group(leader) => platform::has_live_process(leader),
            Self::Foreground { group, .. } => !live_descendants(group).is_empty(),
        }
    }

    /// Reaps the adopted processes that have exited; see [`platform::adopt_orphans`].
    pub fn reap_orphans(self) {
        let Self::Foreground { command, .. } = self else {
            return;
        };
        for process in platform::processes().unwrap_or_default() {
            if process.parent == Some(getpid()) && process.pid != command && !process.is_live {
                let _ = waitpid(Some(process.pid), WaitOptions::NOHANG);
            }
        }
    }
}

/// Returns the running descendants of this process in `group`.
fn live_descendants(group: Pid) -> Vec<Pid> {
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
            if child.is_live && child.group == Some(group) {
                found.push(child.pid);
            }
        }
    }
    found
}
