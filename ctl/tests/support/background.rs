//! Background `batonctl` processes, and inspection of their children through `/proc`.

use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex};

use baton_test_cluster::process::poll_again;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::LIMIT;

/// A `batonctl` under way.
pub struct Running {
    child: Child,
    out: Lines<BufReader<ChildStdout>>,
    err: Arc<Mutex<String>>,
    reader: tokio::task::JoinHandle<()>,
}

impl Running {
    pub fn start(endpoint: &str, arguments: &[&str]) -> Self {
        Self::start_program(env!("CARGO_BIN_EXE_batonctl"), endpoint, arguments)
    }

    /// Another program, which becomes `batonctl`: its path is in the variable `BATONCTL`.
    pub fn start_program(program: &str, endpoint: &str, arguments: &[&str]) -> Self {
        // Children inherit ignored signals: SIGHUP under nohup, SIGINT and SIGQUIT in a background job. `env` resets them and
        // execs the program, so the pid stays the same.
        let mut child = Command::new("env")
            .args(["--default-signal", program])
            .args(arguments)
            .env("BATONCTL_ENDPOINTS", endpoint)
            .env("BATONCTL", env!("CARGO_BIN_EXE_batonctl"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("batonctl can be run");
        let out = BufReader::new(child.stdout.take().expect("its output")).lines();
        let mut errors = child.stderr.take().expect("its errors");
        let err = Arc::new(Mutex::new(String::new()));
        let collected = err.clone();
        let reader = tokio::spawn(async move {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = errors.read(&mut bytes).await {
                let text = String::from_utf8_lossy(&bytes[..count]);
                collected.lock().expect("no panic").push_str(&text);
            }
        });
        Self {
            child,
            out,
            err,
            reader,
        }
    }

    /// What it said on standard error so far.
    pub fn story(&self) -> String {
        self.err.lock().expect("no panic").clone()
    }

    /// Waits until standard error contains `text`.
    pub async fn wait_for_stderr(&self, text: &str) {
        let printed = async {
            while !self.story().contains(text) {
                poll_again().await;
            }
        };
        let printed = tokio::time::timeout(LIMIT, printed).await;
        printed.unwrap_or_else(|_| panic!("{text:?} was not printed: {}", self.story()));
    }

    /// The next line of its standard output.
    pub async fn line(&mut self) -> String {
        let line = tokio::time::timeout(LIMIT, self.out.next_line()).await;
        let line = line.unwrap_or_else(|_| panic!("it prints nothing: {}", self.story()));
        line.expect("a line")
            .unwrap_or_else(|| panic!("it ended: {}", self.story()))
    }

    /// Reads the next line of standard output as a PID.
    pub async fn read_pid(&mut self) -> Pid {
        Pid::from_raw(self.line().await.parse().expect("a pid")).expect("a pid")
    }

    pub fn pid(&self) -> Pid {
        let id = self.child.id().expect("it runs");
        Pid::from_raw(id.cast_signed()).expect("a pid")
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("it runs");
    }

    /// Waits for its end, and for the last word on its standard error.
    pub async fn ended(mut self) -> (ExitStatus, String) {
        let status = tokio::time::timeout(LIMIT, self.child.wait()).await;
        let status = status.unwrap_or_else(|_| panic!("it does not end: {}", self.story()));
        let _ = tokio::time::timeout(LIMIT, &mut self.reader).await;
        (status.expect("a status"), self.story())
    }

    /// Waits until it sleeps: then it has taken in all signals it was sent.
    pub async fn idle(&self) {
        let idle = async {
            while state(self.pid()) != Some('S') {
                poll_again().await;
            }
        };
        tokio::time::timeout(LIMIT, idle).await.expect("it sleeps");
    }

    /// Its guard's process, which is its only child.
    pub fn guard(&self) -> Pid {
        only_child(self.pid())
    }
}

/// The only child of a process.
pub fn only_child(parent: Pid) -> Pid {
    let parent = parent.as_raw_nonzero();
    let list = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"));
    let list = list.expect("the children of a process that runs");
    let child = list.split_whitespace().next().expect("a child");
    Pid::from_raw(child.parse().expect("a number")).expect("a pid")
}

/// The letter by which the kernel tells what a process does, while there is one.
fn state(pid: Pid) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Waits until a process is gone, or is nothing but an exit code.
pub async fn gone(pid: Pid) {
    let wait = async {
        while state(pid).is_some_and(|state| state != 'Z') {
            poll_again().await;
        }
    };
    tokio::time::timeout(LIMIT, wait).await.expect("it ends");
}

pub fn signal_group(leader: Pid, signal: Signal) {
    let _ = kill_process_group(leader, signal);
}
