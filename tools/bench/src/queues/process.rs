//! Runs a Redis or PostgreSQL server as a child process on loopback.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_test_cluster::process::free_port;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::net::TcpStream;

pub const STARTS_WITHIN: Duration = Duration::from_secs(30);

/// A running server. Dropping it stops the process and removes its directory.
pub struct Server {
    child: Child,
    port: u16,
    _directory: TempDir,
}

impl Server {
    /// Spawns the command for a free port and waits until the server listens.
    pub async fn start(directory: TempDir, command: impl FnOnce(u16) -> Command) -> Result<Self> {
        let port = free_port();
        let path = directory.path().join("log");
        let log = File::create(&path)?;
        let mut command = command(port);
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        let child = command.stderr(log).spawn();
        let child = child.with_context(|| format!("cannot start {command:?}"))?;
        let mut server = Self {
            child,
            port,
            _directory: directory,
        };
        let started = Instant::now();
        while server.connect().await.is_err() {
            if server.child.try_wait()?.is_some() || started.elapsed() > STARTS_WITHIN {
                bail!(
                    "{command:?} is not accepting connections:\n{}",
                    std::fs::read_to_string(&path).unwrap_or_default()
                );
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub async fn connect(&self) -> Result<TcpStream> {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        Ok(socket)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // SIGINT is PostgreSQL's fast shutdown.
        if let Some(pid) = Pid::from_raw(self.pid().cast_signed()) {
            let _ = kill_process(pid, Signal::INT);
        }
        let _ = self.child.wait();
    }
}

/// Returns the output of `--version`.
pub fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
