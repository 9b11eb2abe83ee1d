//! Starts, signals and stops one server process on loopback.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::ports::free_port;
use crate::sandbox::Sandbox;

/// Time that a process may take to start or stop, and a cluster to elect a leader.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A server executable and the flags that all members share.
#[derive(Debug, Clone)]
pub struct Program {
    path: PathBuf,
    flags: Vec<String>,
    launcher: Vec<String>,
}

impl Program {
    /// Uses the executable at `path`, which must accept etcd's flags.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            flags: Vec::new(),
            launcher: Vec::new(),
        }
    }

    /// Adds a flag, such as `--snapshot-count=100`, to every member.
    #[must_use]
    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.flags.push(flag.into());
        self
    }

    /// Starts every member through another command, such as `nice -n 5`, which has to `exec` its arguments.
    #[must_use]
    pub fn launched_by<const N: usize>(mut self, command: [&str; N]) -> Self {
        self.launcher = command.map(str::to_owned).into();
        self
    }

    /// Path of the executable.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Removes the `ETCD_*` and `BATON_*` variables, so that the settings of a developer's own cluster do not leak into a test.
pub fn remove_server_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("ETCD_") || text.starts_with("BATON_") {
            command.env_remove(&name);
        }
    }
}

/// One member of a cluster: its addresses and directory, and its process while it runs.
#[derive(Debug)]
pub struct Member {
    program: Program,
    name: String,
    sandbox: Arc<Sandbox>,
    log_directory: PathBuf,
    pub(crate) client_port: u16,
    peer_port: u16,
    initial_cluster: String,
    /// Whether the member joins an existing cluster.
    joins: bool,
    child: Option<Child>,
    /// Whether `child` has been reaped, after which its process ID may belong to another process.
    is_reaped: bool,
    /// Length of the log file when the process was last started.
    log_start: usize,
}

impl Member {
    /// Configures the members of a new cluster, named `m0`, `m1` and so on, without starting them.
    pub fn founders(
        program: &Program,
        count: usize,
        sandbox: &Arc<Sandbox>,
        log_directory: &Path,
    ) -> Vec<Self> {
        let new = |index| Self::new(program, index, sandbox, log_directory);
        let mut members: Vec<Self> = (0..count).map(new).collect();
        let entries: Vec<String> = members.iter().map(Self::cluster_entry).collect();
        for member in &mut members {
            member.initial_cluster = entries.join(",");
        }
        members
    }

    /// Configures a member that joins this member's cluster.
    pub fn joiner(&self, index: usize) -> Self {
        let mut member = Self::new(&self.program, index, &self.sandbox, &self.log_directory);
        member.initial_cluster = format!("{},{}", self.initial_cluster, member.cluster_entry());
        member.joins = true;
        member
    }

    fn new(program: &Program, index: usize, sandbox: &Arc<Sandbox>, log_directory: &Path) -> Self {
        Self {
            program: program.clone(),
            name: format!("m{index}"),
            sandbox: sandbox.clone(),
            log_directory: log_directory.to_owned(),
            client_port: free_port(),
            peer_port: free_port(),
            initial_cluster: String::new(),
            joins: false,
            child: None,
            is_reaped: false,
            log_start: 0,
        }
    }

    fn cluster_entry(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }

    /// The member's `--name`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `host:port` of the client listener.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    /// URL of the client listener.
    pub fn url(&self) -> String {
        format!("http://{}", self.address())
    }

    /// `host:port` of the peer listener.
    pub fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.peer_port)
    }

    /// URL of the peer listener.
    pub fn peer_url(&self) -> String {
        format!("http://{}", self.peer_address())
    }

    /// Port of the peer listener.
    pub fn peer_port(&self) -> u16 {
        self.peer_port
    }

    /// The member's `--data-dir`.
    pub fn data_directory(&self) -> PathBuf {
        self.sandbox.path().join(format!("{}.data", self.name))
    }

    /// The server log: standard output and error of all starts.
    pub fn log_file(&self) -> PathBuf {
        self.log_directory.join(format!("{}.log", self.name))
    }

    /// The last lines of the server log, for failure messages.
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(self.log_file()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    /// The member's command-line flags.
    pub fn arguments(&self) -> Vec<String> {
        let client = self.url();
        let peer = self.peer_url();
        let mut arguments = vec![
            format!("--name={}", self.name),
            format!("--data-dir={}", self.data_directory().display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={}", self.initial_cluster),
            format!(
                "--initial-cluster-state={}",
                if self.joins { "existing" } else { "new" }
            ),
            "--initial-cluster-token=baton-test".to_owned(),
        ];
        arguments.extend(self.program.flags.iter().cloned());
        arguments
    }

    /// Flags that change all peer URLs to `https`.
    pub fn https_peer_flags(&self) -> [String; 3] {
        let peer = format!("https://{}", self.peer_address());
        let cluster = self.initial_cluster.replace("http://", "https://");
        [
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={cluster}"),
        ]
    }

    /// A command that would start this member, for tests that expect a refusal.
    pub fn command(&self) -> Command {
        self.command_with(&[])
    }

    /// Like [`Member::command`], with `flags` such as `--name=other` added or overriding the member's own.
    pub fn command_with(&self, flags: &[String]) -> Command {
        let name = |flag: &str| flag.split('=').next().map(str::to_owned);
        let mut command = match self.program.launcher.split_first() {
            None => Command::new(self.program.path()),
            Some((launcher, arguments)) => {
                let mut command = Command::new(launcher);
                command.args(arguments).arg(self.program.path());
                command
            }
        };
        remove_server_variables(&mut command);
        // The server refuses flags that disagree with its config file.
        let own = match flags.iter().any(|flag| flag.starts_with("--config-file")) {
            true => Vec::new(),
            false => self.arguments(),
        };
        let kept = own
            .iter()
            .filter(|own| flags.iter().all(|flag| name(flag) != name(own)));
        command.args(kept).args(flags).stdin(Stdio::null());
        command
    }

    /// Starts the process; does not wait until it serves.
    ///
    /// # Errors
    /// If the program cannot be executed or its log cannot be opened.
    pub fn start(&mut self) -> Result<()> {
        self.start_with(&[])
    }

    /// Like [`Member::start`], with `flags` added or overriding the member's own.
    ///
    /// # Errors
    /// As for [`Member::start`].
    pub fn start_with(&mut self, flags: &[String]) -> Result<()> {
        assert!(self.child.is_none(), "{} is already running", self.name);
        let log: File = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_file())?;
        self.log_start = usize::try_from(log.metadata()?.len())?;
        let child = self
            .command_with(flags)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.path().display()))?;
        self.sandbox.set_running(child.id(), true);
        self.is_reaped = false;
        self.child = Some(child);
        Ok(())
    }

    /// Whether the process was started and has not exited.
    pub fn is_running(&mut self) -> bool {
        matches!(self.exit_status(), Ok(None))
    }

    /// Returns the exit status, or `None` while the process runs.
    fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        let Some(child) = self.child.as_mut() else {
            bail!("{} was not running", self.name)
        };
        let status = child.try_wait()?;
        if status.is_some() && !self.is_reaped {
            self.is_reaped = true;
            self.sandbox.set_running(child.id(), false);
        }
        Ok(status)
    }

    fn logged_since_start(&self, message: &str) -> bool {
        let log = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).contains(message)
    }

    /// Waits until the current process logs that it is ready.
    ///
    /// # Errors
    /// If the process exits or is not ready within a minute.
    pub async fn serves(&mut self) -> Result<()> {
        let started = Instant::now();
        while !self.logged_since_start("ready to serve client requests") {
            if !self.is_running() || started.elapsed() > TIMEOUT {
                bail!(
                    "{} is not ready; end of its log:\n{}",
                    self.name,
                    self.log_tail()
                );
            }
            poll_again().await;
        }
        Ok(())
    }

    /// The process id while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Sends a signal to the running process.
    pub fn signal(&self, signal: Signal) {
        let pid = self
            .child
            .as_ref()
            .filter(|_| !self.is_reaped)
            .and_then(|child| Pid::from_raw(child.id().cast_signed()));
        // The process may have exited, which the caller notices at its next request.
        let _ = pid.map(|pid| kill_process(pid, signal));
    }

    /// Sends SIGKILL and reaps the process.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            self.sandbox.set_running(child.id(), false);
            let _ = child.wait();
        }
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// If it is still running after `limit`.
    pub async fn ended(&mut self, limit: Duration) -> Result<ExitStatus> {
        let started = Instant::now();
        loop {
            if let Some(status) = self.exit_status()? {
                self.child = None;
                return Ok(status);
            }
            if started.elapsed() > limit {
                bail!(
                    "{} is still running after {limit:?}; end of its log:\n{}",
                    self.name,
                    self.log_tail()
                );
            }
            poll_again().await;
        }
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If it is still running after a minute.
    pub async fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::TERM);
        self.ended(TIMEOUT).await
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sleeps for one polling interval.
pub async fn poll_again() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}
