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

/// The sandbox's private tmpfs.
pub const IN_MEMORY: &str = "/run";

/// Directories that get a private tmpfs: `ip netns` keeps its names in one, and libfaketime its locks in the other.
pub const EMPTY_INSIDE: [&str; 2] = [IN_MEMORY, "/dev/shm"];

/// Proof that this process is in a sandbox. Only [`enter`] creates it.
#[derive(Debug, Clone, Copy)]
pub struct Sandbox {
    privileged: bool,
}

impl Sandbox {
    /// Returns whether the real root user created the sandbox, which disks and cgroups require.
    pub fn privileged(self) -> bool {
        self.privileged
    }
}

/// Returns if this process is in a sandbox. Otherwise runs the same command line in a new sandbox and exits with its status.
///
/// # Errors
/// If the host cannot create namespaces, or the environment wrongly claims that the process is in a sandbox.
pub fn enter() -> Result<Sandbox> {
    if in_sandbox() {
        interrupt::listen()?;
        return settle();
    }
    let executable = std::env::current_exe().context("cannot find the path of this executable")?;
    let arguments = std::env::args_os().skip(1);
    if !interrupt::is_child() {
        // `unshare` does not forward signals.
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

/// Returns a command that runs its further arguments in a new sandbox.
///
/// # Errors
/// If `unshare` is missing or the network namespace cannot be identified.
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

/// Returns the reason why this host cannot create a sandbox, if it cannot.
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

/// Returns the kernel's name for this process's network namespace.
fn network() -> io::Result<PathBuf> {
    fs::read_link("/proc/self/ns/net")
}

fn settle() -> Result<Sandbox> {
    let outside = std::env::var(INSIDE).unwrap_or_default();
    ensure!(
        network()?.to_string_lossy() != outside,
        "this process should be in a sandbox but is not; refusing to change the host's network"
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

/// Returns whether this is the initial user namespace.
fn whole_user_namespace() -> Result<bool> {
    let map = fs::read_to_string("/proc/self/uid_map")?;
    let first = map.split_whitespace().nth(2).unwrap_or_default();
    Ok(first == u32::MAX.to_string())
}

/// Runs a program and fails unless it succeeds.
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
