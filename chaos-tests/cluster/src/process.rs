//! Starts, signals and stops server processes on loopback.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::certificates::Identity;
use crate::client::Client;
pub use crate::ports::free_port;

/// Time that a process may take to start or stop, and a cluster to elect a leader.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for one attempt of a polled request. A member may hold a request while it has no leader or is paused.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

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

    /// Uses `$BATON_BATOND`, or else the `batond` in the target directory of the running test.
    ///
    /// # Panics
    /// If that file does not exist.
    pub fn built_baton() -> Self {
        let test = std::env::current_exe().expect("the test executable has a path");
        let beside = test
            .ancestors()
            .nth(2)
            .expect("test executables are in target/*/deps");
        let batond = std::env::var_os("BATON_BATOND").map_or(beside.join("batond"), Into::into);
        assert!(
            batond.is_file(),
            "{} is missing: cargo build -p batond",
            batond.display()
        );
        Self::new(batond)
    }

    /// The installed etcd: `$BATON_ETCD` or the first `etcd` in `$PATH`; `None` if there is neither.
    pub fn installed_etcd() -> Option<Self> {
        Self::installed("BATON_ETCD", "etcd").map(Self::new)
    }

    /// The executable named by the environment variable `variable`, or the first `name` in `$PATH`.
    pub fn installed(variable: &str, name: &str) -> Option<PathBuf> {
        if let Some(path) = std::env::var_os(variable) {
            return Some(path.into());
        }
        let path = std::env::var_os("PATH")?;
        std::env::split_paths(&path)
            .map(|directory| directory.join(name))
            .find(|file| file.is_file())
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
    directory: PathBuf,
    client_port: u16,
    peer_port: u16,
    initial_cluster: String,
    /// Whether the member joins an existing cluster.
    joins: bool,
    child: Option<Child>,
    /// Length of the log file when the process was last started.
    log_start: usize,
}

impl Member {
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

    /// URL of the peer listener.
    pub fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }

    /// Port of the peer listener.
    pub fn peer_port(&self) -> u16 {
        self.peer_port
    }

    /// The member's `--data-dir`.
    pub fn data_directory(&self) -> PathBuf {
        self.directory.join(format!("{}.data", self.name))
    }

    /// The server log: standard output and error of all starts.
    pub fn log_file(&self) -> PathBuf {
        self.directory.join(format!("{}.log", self.name))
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

    /// Flags that require mutual TLS from clients and peers, trusting the CAs in `authorities`.
    pub fn mutual_tls(&self, identity: &Identity, authorities: &Path) -> Vec<String> {
        let client = format!("https://{}", self.address());
        let peer = format!("https://127.0.0.1:{}", self.peer_port);
        let cluster = self.initial_cluster.replace("http://", "https://");
        let mut flags = vec![
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={cluster}"),
        ];
        for kind in ["", "peer-"] {
            flags.extend([
                format!("--{kind}cert-file={}", identity.certificate.display()),
                format!("--{kind}key-file={}", identity.key.display()),
                format!("--{kind}trusted-ca-file={}", authorities.display()),
                format!("--{kind}client-cert-auth"),
            ]);
        }
        flags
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
        let own = self.arguments();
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
        self.child = Some(child);
        Ok(())
    }

    /// Whether the process was started and has not exited.
    pub fn is_running(&mut self) -> bool {
        self.child
            .as_mut()
            .is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    fn logged_since_start(&self, message: &str) -> bool {
        let log = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).contains(message)
    }

    /// Waits until the current process logs that it is ready. Use this for servers that reject [`Member::client`].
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
            .and_then(|child| Pid::from_raw(child.id().cast_signed()));
        // The process may have exited, which the test notices at its next request.
        let _ = pid.map(|pid| kill_process(pid, signal));
    }

    /// Sends SIGKILL and reaps the process.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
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
            let Some(child) = self.child.as_mut() else {
                bail!("{} was not running", self.name)
            };
            if let Some(status) = child.try_wait()? {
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

    /// A connection to this member.
    pub fn client(&self) -> Client {
        Client::new(&self.url())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A cluster and its directory; dropping it kills every process and removes the directory.
#[derive(Debug)]
pub struct Cluster {
    /// The members, in the order of `--initial-cluster`.
    pub members: Vec<Member>,
    directory: TempDir,
}

impl Cluster {
    /// Configures `count` members without starting them.
    ///
    /// # Errors
    /// If no temporary directory can be created.
    pub fn new(program: &Program, count: usize) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("baton-cluster-")
            .tempdir()?;
        let ports: Vec<(u16, u16)> = (0..count).map(|_| (free_port(), free_port())).collect();
        let initial_cluster = ports
            .iter()
            .enumerate()
            .map(|(index, (_, peer))| format!("m{index}=http://127.0.0.1:{peer}"))
            .collect::<Vec<_>>()
            .join(",");
        let members = ports
            .into_iter()
            .enumerate()
            .map(|(index, (client_port, peer_port))| Member {
                program: program.clone(),
                name: format!("m{index}"),
                directory: directory.path().to_owned(),
                client_port,
                peer_port,
                initial_cluster: initial_cluster.clone(),
                joins: false,
                child: None,
                log_start: 0,
            })
            .collect();
        Ok(Self { members, directory })
    }

    /// Configures another member, which the caller must add to the running cluster before starting it.
    pub fn another(&mut self) -> &mut Member {
        let name = format!("m{}", self.members.len());
        let (client_port, peer_port) = (free_port(), free_port());
        let first = &self.members[0];
        let initial_cluster = &first.initial_cluster;
        let member = Member {
            program: first.program.clone(),
            directory: first.directory.clone(),
            initial_cluster: format!("{initial_cluster},{name}=http://127.0.0.1:{peer_port}"),
            name,
            client_port,
            peer_port,
            joins: true,
            child: None,
            log_start: 0,
        };
        self.members.push(member);
        self.members.last_mut().expect("it was just added")
    }

    /// Starts `count` members and waits until each of them serves.
    ///
    /// # Errors
    /// If a process ends or does not serve within a minute; the error carries the end of its log.
    pub async fn start(program: &Program, count: usize) -> Result<Self> {
        let mut cluster = Self::new(program, count)?;
        for member in &mut cluster.members {
            member.start()?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    /// The directory that holds data and logs of all members.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Client URLs of all members.
    pub fn urls(&self) -> Vec<String> {
        self.members.iter().map(Member::url).collect()
    }

    /// Waits until every running member answers a linearizable read.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn ready(&mut self) -> Result<()> {
        let started = Instant::now();
        for member in &mut self.members {
            if member.child.is_none() {
                continue;
            }
            let client = member.client();
            loop {
                if let Ok(Ok(_)) = timeout(POLL_TIMEOUT, client.revision()).await {
                    break;
                }
                if !member.is_running() {
                    bail!(
                        "{} exited during startup; end of its log:\n{}",
                        member.name,
                        member.log_tail()
                    );
                }
                if started.elapsed() > TIMEOUT {
                    bail!(
                        "{} is not ready after {TIMEOUT:?}; end of its log:\n{}",
                        member.name,
                        member.log_tail()
                    );
                }
                poll_again().await;
            }
        }
        Ok(())
    }

    /// Returns the index of the leader, once the running members agree on one.
    ///
    /// # Errors
    /// If they do not agree within a minute.
    pub async fn leader(&mut self) -> Result<usize> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            let mut ids = Vec::new();
            let mut leaders = Vec::new();
            for (index, member) in self.members.iter().enumerate() {
                if member.child.is_some()
                    && let Ok(Ok(status)) = timeout(POLL_TIMEOUT, member.client().status()).await
                {
                    let id = status
                        .header
                        .map(|header| header.member_id)
                        .unwrap_or_default();
                    ids.push((id, index));
                    leaders.push(status.leader);
                }
            }
            let agreed = leaders
                .first()
                .copied()
                .filter(|first| leaders.iter().all(|leader| leader == first));
            let index = agreed
                .and_then(|leader| ids.iter().find(|(id, _)| *id == leader))
                .map(|(_, index)| *index);
            if let Some(index) = index {
                return Ok(index);
            }
            poll_again().await;
        }
        bail!("the running members did not agree on a leader within {TIMEOUT:?}")
    }
}

/// Sleeps for one polling interval.
pub async fn poll_again() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}
