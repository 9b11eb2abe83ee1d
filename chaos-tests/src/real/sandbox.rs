//! The sandbox of a run: private PID, mount and network namespaces. Nothing inside can reach the outside, and all members,
//! mounts, loop devices, bridges and firewall rules disappear with it, however it ends. Cgroups belong to the host; a run
//! removes its own unless it is aborted.
//!
//! The command spawns a child that execs `unshare`, which runs the command again inside the sandbox and kills it when `unshare`
//! exits, even by SIGKILL.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::host::{INSIDE, in_sandbox, program};
use super::interrupt;
use crate::verdict::Outcome;

/// Where files lie in memory that are the box's own.
pub const IN_MEMORY: &str = "/run";

/// Directories in memory that are a box's own and end with it: `ip netns` keeps its names in one, libfaketime its locks in the
/// other.
pub const EMPTY_INSIDE: [&str; 2] = [IN_MEMORY, "/dev/shm"];

/// Says that this process is in a box; only [`enter`] makes it.
#[derive(Debug, Clone, Copy)]
pub struct Sandbox {
    privileged: bool,
}

impl Sandbox {
    /// Whether the box was made by root, who may mount disks and use control groups.
    pub fn privileged(self) -> bool {
        self.privileged
    }
}

/// Makes sure that this process is in a box of its own: returns at once if it is, and otherwise does not return but has the
/// same command line run again, in a new box, and ends as that does.
///
/// # Errors
/// This host has no namespaces to give, or the process claims to be in a box and is not.
pub fn enter() -> Result<Sandbox> {
    if in_sandbox() {
        interrupt::listen()?;
        return settle();
    }
    let executable = std::env::current_exe().context("cannot find this program itself")?;
    let arguments = std::env::args_os().skip(1);
    if !interrupt::is_child() {
        // `unshare` keeps signals to itself.
        let ended = interrupt::run_child(Command::new(executable).args(arguments))?;
        let none = match interrupt::is_requested() {
            true => Outcome::Inconclusive,
            false => Outcome::HarnessError,
        };
        std::process::exit(ended.code().unwrap_or(none.exit_code().into()));
    }
    let mut inside = command()?;
    inside.arg(executable).args(arguments);
    Err(inside.exec()).context("cannot start unshare")
}

/// A command that runs the program and arguments added to it in a new box.
///
/// # Errors
/// There is no `unshare`, or the kernel does not tell which network this is.
pub fn command() -> Result<Command> {
    let unshare = program("unshare").map_err(anyhow::Error::msg)?;
    let mut inside = Command::new(unshare);
    if !rustix::process::geteuid().is_root() {
        inside.args(["--user", "--map-root-user"]);
    }
    inside
        .args([
            "--net",
            "--mount",
            "--pid",
            "--fork",
            "--mount-proc",
            "--kill-child",
        ])
        .env(INSIDE, network()?.to_string_lossy().as_ref());
    Ok(inside)
}

/// Why no box can be made here; nothing if it can.
pub fn missing() -> Option<String> {
    if in_sandbox() {
        return None;
    }
    let tried = command().and_then(|mut inside| Ok(inside.arg("true").output()?));
    match tried {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Some(format!("{error:#}")),
    }
}

/// The network namespace of this process, as the kernel calls it.
fn network() -> io::Result<PathBuf> {
    fs::read_link("/proc/self/ns/net")
}

fn settle() -> Result<Sandbox> {
    let outside = std::env::var(INSIDE).unwrap_or_default();
    ensure!(
        network()?.to_string_lossy() != outside,
        "this process is to be in a box and is not: it will not touch the network outside"
    );
    let privileged = whole_user_namespace()?;
    for place in EMPTY_INSIDE {
        if Path::new(place).is_dir() {
            run("mount", &["-t", "tmpfs", "none", place])?;
        }
    }
    fs::create_dir_all("/run/netns")?;
    run("ip", &["link", "set", "lo", "up"])?;
    Ok(Sandbox { privileged })
}

/// Whether this is the user namespace the system started in, in which root is root.
fn whole_user_namespace() -> Result<bool> {
    let map = fs::read_to_string("/proc/self/uid_map")?;
    let first = map.split_whitespace().nth(2).unwrap_or_default();
    Ok(first == u32::MAX.to_string())
}

/// Runs a program to its end.
fn run(name: &str, arguments: &[&str]) -> Result<()> {
    let path = program(name).map_err(anyhow::Error::msg)?;
    let output = Command::new(path).args(arguments).output()?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{name} {}: {}",
        arguments.join(" "),
        complaint.trim()
    );
    Ok(())
}
