//! A server that isn't Baton: its directory, its process, and what that used.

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

/// A server on loopback. It ends when this is dropped, and its directory goes with it.
pub struct Server {
    child: Child,
    port: u16,
    _directory: TempDir,
}

impl Server {
    /// Starts what `command` makes of a port and a log, and waits until it listens.
    ///
    /// # Errors
    /// If it ends instead.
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
                bail!("{command:?} does not serve:\n{}", text(&path));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// # Errors
    /// If it doesn't listen.
    pub async fn connect(&self) -> Result<TcpStream> {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        Ok(socket)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // To PostgreSQL, this means to end the connections and leave.
        if let Some(pid) = Pid::from_raw(self.pid().cast_signed()) {
            let _ = kill_process(pid, Signal::INT);
        }
        let _ = self.child.wait();
    }
}

fn text(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// What a program says about its version.
///
/// # Errors
/// If it cannot be run.
pub fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Processor time of these processes and of their children, those that have ended included.
///
/// # Errors
/// If one of them is gone.
pub fn cpu_micros(servers: &[u32]) -> Result<f64> {
    let mut ticks = 0;
    for pid in servers {
        let stat = Stat::of(&pid.to_string()).context("a server ended")?;
        ticks += stat.own + stat.ended_children;
    }
    for process in std::fs::read_dir("/proc")? {
        // What isn't a process has no such file, and a process may end at any time.
        if let Some(stat) = Stat::of(&process?.file_name().to_string_lossy())
            && servers.contains(&stat.parent)
        {
            ticks += stat.own + stat.ended_children;
        }
    }
    Ok(ticks as f64 * 1e6 / rustix::param::clock_ticks_per_second() as f64)
}

/// Processor time in ticks.
struct Stat {
    parent: u32,
    own: u64,
    ended_children: u64,
}

impl Stat {
    fn of(process: &str) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        // The name in parentheses may hold anything; what follows has fixed places.
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
        Some(Self {
            parent: fields.get(1)?.parse().ok()?,
            own: ticks(11)? + ticks(12)?,
            ended_children: ticks(13)? + ticks(14)?,
        })
    }
}
