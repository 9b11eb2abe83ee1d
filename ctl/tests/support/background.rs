//! Background `batonctl` processes, and inspection of their children through `/proc`.

use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex};

use baton_test_cluster::process::poll_again;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::LIMIT;

/// A running `batonctl`, which is killed on drop.
pub struct Background {
    child: Child,
    out: Lines<BufReader<ChildStdout>>,
    err: Arc<Mutex<String>>,
    reader: tokio::task::JoinHandle<()>,
}

impl Background {
    pub fn start(endpoint: &str, arguments: &[&str]) -> Self {
        Self::start_program(env!("CARGO_BIN_EXE_batonctl"), endpoint, arguments)
    }

    /// Starts `batonctl LINE -- sh -c SCRIPT`. Spaces separate the words of `line`.
    pub fn with_script(endpoint: &str, line: &str, script: &str) -> Self {
        let words: Vec<&str> = line.split(' ').chain(["--", "sh", "-c", script]).collect();
        Self::start(endpoint, &words)
    }

    /// Starts a wrapper, such as a shell, that execs `$BATONCTL`.
    pub fn start_program(program: &str, endpoint: &str, arguments: &[&str]) -> Self {
        // Children inherit ignored signals: SIGHUP under nohup, SIGINT and SIGQUIT in a background job. `env` resets them and
        // execs the program, so the pid stays the same.
        let mut child = Command::new("env")
            .args(["--default-signal", program])
            .args(arguments)
            .env("BATONCTL_ENDPOINTS", endpoint)
            .env_remove("BATON_ENDPOINTS")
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

    /// Returns the standard error so far.
    pub fn stderr(&self) -> String {
        self.err.lock().expect("no panic").clone()
    }

    /// Waits until standard error contains `text`.
    pub async fn wait_for_stderr(&self, text: &str) {
        let printed = async {
            while !self.stderr().contains(text) {
                poll_again().await;
            }
        };
        let printed = tokio::time::timeout(LIMIT, printed).await;
        printed.unwrap_or_else(|_| panic!("{text:?} was not printed: {}", self.stderr()));
    }

    /// Reads the next line of standard output.
    pub async fn line(&mut self) -> String {
        let line = tokio::time::timeout(LIMIT, self.out.next_line()).await;
        let line = line.unwrap_or_else(|_| panic!("no output: {}", self.stderr()));
        line.expect("a line")
            .unwrap_or_else(|| panic!("the process exited: {}", self.stderr()))
    }

    /// Reads the next line of standard output as a PID.
    pub async fn read_pid(&mut self) -> Pid {
        Pid::from_raw(self.line().await.parse().expect("a pid")).expect("a pid")
    }

    pub fn pid(&self) -> Pid {
        let id = self.child.id().expect("a running process");
        Pid::from_raw(id.cast_signed()).expect("a pid")
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a running process");
    }

    /// Waits for the process to exit, and returns its status and complete standard error.
    pub async fn wait(mut self) -> (ExitStatus, String) {
        let status = tokio::time::timeout(LIMIT, self.child.wait()).await;
        let status = status.unwrap_or_else(|_| panic!("the process hangs: {}", self.stderr()));
        let _ = tokio::time::timeout(LIMIT, &mut self.reader).await;
        (status.expect("a status"), self.stderr())
    }

    /// Waits for the process to exit, asserts its exit code, and returns its standard error.
    pub async fn exits_with(self, code: i32) -> String {
        let (status, stderr) = self.wait().await;
        assert_eq!(status.code(), Some(code), "{stderr}");
        stderr
    }

    /// Waits until the process sleeps, by which time it has handled its pending signals.
    pub async fn wait_until_sleeping(&self) {
        let idle = async {
            while state(self.pid()) != Some('S') {
                poll_again().await;
            }
        };
        tokio::time::timeout(LIMIT, idle).await.expect("it sleeps");
    }

    /// Returns the supervisor, which is the only child.
    pub fn supervisor(&self) -> Pid {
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

/// Returns the state letter from `/proc/PID/stat`, or `None` if the process does not exist.
fn state(pid: Pid) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Waits until a process has exited. A zombie counts as exited.
pub async fn wait_for_exit(pid: Pid) {
    let wait = async {
        while is_running(pid) {
            poll_again().await;
        }
    };
    tokio::time::timeout(LIMIT, wait)
        .await
        .expect("the process exits");
}

pub fn is_running(pid: Pid) -> bool {
    state(pid).is_some_and(|state| state != 'Z')
}

pub fn signal_group(leader: Pid, signal: Signal) {
    let _ = kill_process_group(leader, signal);
}
