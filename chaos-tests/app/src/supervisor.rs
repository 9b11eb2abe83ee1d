//! Runs a user's command under a supervisor process, which acts like a container's init.
//!
//! The supervisor is a subreaper, so every process of the command remains its descendant, even after `setsid` or a double fork.
//! It kills them all when the command exits or its own standard input closes, which also happens if the harness gets SIGKILL.
//! A byte on standard input requests a graceful shutdown.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos_tests::progress::say;
use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process_group, set_child_subreaper, wait,
};

use crate::process_tree::ProcessTree;
use crate::{breakpoint, seccomp};

/// A shell's exit statuses for a command that is not executable and for one that does not exist.
pub const CANNOT_RUN: [i32; 2] = [126, 127];

/// Client settings that could select a real cluster or authenticate to one.
const CONNECTION_SETTINGS: [&str; 12] = [
    "AUTH_JWT_TOKEN",
    "CACERT",
    "CERT",
    "DISCOVERY_SRV",
    "DISCOVERY_SRV_NAME",
    "ENDPOINTS",
    "ENV_FILE",
    "INSECURE_SKIP_TLS_VERIFY",
    "INSECURE_TRANSPORT",
    "KEY",
    "PASSWORD",
    "USER",
];

/// The `main` function of the supervisor. Exits with the command's status.
pub fn supervise(command: &[OsString], intercepts: bool) -> ! {
    static IS_TERMINATING: AtomicBool = AtomicBool::new(false);
    if intercepts {
        // The sender starts first, because the filter would intercept its call.
        let (sender, receiver) = std::sync::mpsc::channel();
        thread::spawn(move || receiver.recv().map(breakpoint::send_listener));
        match seccomp::install() {
            Ok(listener) => drop(sender.send(listener)),
            Err(error) => say(&format!(
                "[baton-chaos] cannot intercept messages: {error}\n"
            )),
        }
    }
    let spawn = || -> io::Result<Pid> {
        set_child_subreaper(Some(getpid()))?;
        let mut child = Command::new(&command[0]);
        child
            .args(&command[1..])
            .stdin(Stdio::null())
            .process_group(0);
        Ok(Pid::from_child(&child.spawn()?))
    };
    let child = spawn().unwrap_or_else(|error| {
        say(&format!("cannot run {:?}: {error}\n", command[0]));
        if command[0].to_string_lossy().contains(' ') {
            say("Pass the program and its arguments as separate words, or use sh -c.\n");
        }
        process::exit(CANNOT_RUN[1])
    });
    thread::spawn(move || {
        while io::stdin().read_exact(&mut [0]).is_ok() {
            IS_TERMINATING.store(true, Ordering::SeqCst);
            // The group includes the children of a shell wrapper, which forwards no signals.
            let _ = kill_process_group(child, Signal::TERM);
        }
        kill_descendants();
    });
    let mut code = 0;
    while let Ok(Some((pid, status))) = retry_on_intr(|| wait(WaitOptions::empty())) {
        if pid == child {
            code = status
                .exit_status()
                .unwrap_or(128 + status.terminating_signal().unwrap_or(0));
            if !IS_TERMINATING.load(Ordering::SeqCst) {
                thread::spawn(kill_descendants);
            }
        }
    }
    process::exit(code)
}

/// Repeats until the supervisor exits, because a process can fork between the scan and the signal.
fn kill_descendants() {
    loop {
        ProcessTree::below(getpid()).signal(Signal::KILL);
        thread::sleep(Duration::from_millis(10));
    }
}

/// A user's command with its environment and its log.
pub struct Launcher {
    pub command: Command,
    pub log: PathBuf,
}

impl Launcher {
    /// Prepares a command whose output goes to `<name>.log` in the run's directory.
    pub fn new(
        name: &str,
        arguments: &[OsString],
        directory: &Path,
        endpoints: &[String],
        intercepts: bool,
    ) -> Result<Self> {
        let log = directory.join(format!("{name}.log"));
        let output = File::options().create(true).append(true).open(&log)?;
        // This path works even if the executable is replaced during the run.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("baton-chaos")
            .args(["app", "--supervise"])
            .args(intercepts.then_some("--intercept"))
            .arg("--")
            .args(arguments);
        command
            .process_group(0)
            .stdout(output.try_clone()?)
            .stderr(output);
        for prefix in ["BATON", "BATONCTL", "ETCDCTL"] {
            for setting in CONNECTION_SETTINGS {
                command.env_remove(format!("{prefix}_{setting}"));
            }
            command.env(format!("{prefix}_ENDPOINTS"), endpoints.join(","));
        }
        // The SDKs reject a stop margin above half of the TTL.
        let is_unset = |name| std::env::var_os(name).is_none_or(|value| value.is_empty());
        if is_unset("BATON_TTL") && is_unset("BATON_STOP_MARGIN") {
            command.env("BATON_TTL", "2s");
        }
        command.env("BATON_CHAOS_DIR", directory.join("data"));
        command.env("BATON_CHAOS_EVENTS", directory.join("events.jsonl"));
        let direct = std::env::var("no_proxy")
            .or_else(|_| std::env::var("NO_PROXY"))
            .unwrap_or_default();
        if direct != "*" {
            let direct = format!("127.0.0.1,{direct}");
            command.envs(["no_proxy", "NO_PROXY"].map(|name| (name, direct.trim_end_matches(','))));
        }
        // Otherwise a killed Python process loses its output.
        command.env("PYTHONUNBUFFERED", "1");
        Ok(Self { command, log })
    }

    pub fn spawn(&mut self) -> Result<Supervised> {
        let (control, input) = UnixStream::pair()?;
        let child = self.command.stdin(OwnedFd::from(input)).spawn();
        // Closes this process's copy of the supervisor's end.
        self.command.stdin(Stdio::null());
        Ok(Supervised {
            child: child.context("cannot start a supervisor process")?,
            control,
        })
    }
}

/// A running command. Dropping it kills all its processes and waits for them.
pub struct Supervised {
    child: Child,
    /// The other end of the supervisor's standard input.
    pub control: UnixStream,
}

impl Supervised {
    pub fn tree(&self) -> ProcessTree {
        ProcessTree::below(Pid::from_child(&self.child))
    }

    pub fn terminate(&mut self) {
        // The supervisor may have exited.
        let _ = self.control.write_all(b"\n");
    }

    pub fn kill(&mut self) {
        let _ = self.control.shutdown(Shutdown::Write);
    }

    /// Returns the command's exit status once all its processes have exited.
    pub fn exit_code(&mut self) -> Option<i32> {
        Some(self.child.try_wait().ok()??.code().unwrap_or(-1))
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}
