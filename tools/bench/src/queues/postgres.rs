//! A job queue on PostgreSQL: one table, claimed with `SELECT ... FOR UPDATE SKIP LOCKED`.

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio_postgres::{Config, NoTls, Statement};

use super::client::{Client, VISIBILITY_TIMEOUT};
use super::process::{self, STARTS_WITHIN, Server};

/// Debian installs each major version in a subdirectory of this one.
const RELEASES: &str = "/usr/lib/postgresql";
/// Its owner runs the server when the benchmark runs as root, which PostgreSQL rejects.
const HOME: &str = "/var/lib/postgresql";
const USER: &str = "postgres";

const TABLE: &str = "
    CREATE TABLE jobs (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        free_at timestamptz NOT NULL DEFAULT now(),
        attempt int NOT NULL DEFAULT 0,
        content text NOT NULL
    )";
const ADD: &str = "INSERT INTO jobs (content) VALUES ($1)";
const TAKE: &str = "
    UPDATE jobs SET free_at = clock_timestamp() + make_interval(secs => $1), attempt = attempt + 1
    WHERE id = (
        SELECT id FROM jobs WHERE free_at <= clock_timestamp() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
    )
    RETURNING id, attempt, content";
const FINISH: &str = "DELETE FROM jobs WHERE id = $1 AND attempt = $2";

/// Returns the `bin` directory of the newest installed version.
fn programs() -> Result<PathBuf> {
    let releases = std::fs::read_dir(RELEASES);
    let releases = releases.with_context(|| format!("PostgreSQL not found in {RELEASES}"))?;
    let releases = releases.filter_map(|release| {
        let release = release.ok()?;
        Some((release.file_name().to_str()?.parse::<u32>().ok()?, release))
    });
    let latest = releases.max_by_key(|(number, _)| *number);
    let (_, latest) = latest.with_context(|| format!("PostgreSQL not found in {RELEASES}"))?;
    Ok(latest.path().join("bin"))
}

pub fn version() -> Result<String> {
    let text = process::version(&programs()?.join("postgres"))?;
    let version = text.split(' ').nth(2).unwrap_or_default();
    Ok(format!("PostgreSQL {version}"))
}

/// Returns a command that does not run as root.
fn command(program: &Path) -> Result<Command> {
    let mut command = Command::new(program);
    if rustix::process::getuid().is_root() {
        let home = std::fs::metadata(HOME).with_context(|| format!("{HOME} is missing"))?;
        command.uid(home.uid()).gid(home.gid());
    }
    Ok(command)
}

/// Starts a server with default settings.
pub async fn start(clients: usize) -> Result<Server> {
    let programs = programs()?;
    let directory = tempfile::tempdir()?;
    if rustix::process::getuid().is_root() {
        let home = std::fs::metadata(HOME)?;
        chown(directory.path(), Some(home.uid()), Some(home.gid()))?;
    }
    let data = directory.path().join("data");
    let output = command(&programs.join("initdb"))?
        .args([
            "--auth=trust",
            "--encoding=UTF8",
            "--locale=C",
            "--username",
            USER,
            "--pgdata",
        ])
        .arg(&data)
        .current_dir("/")
        .output()?;
    if !output.status.success() {
        bail!("initdb: {}", String::from_utf8_lossy(&output.stderr));
    }
    let mut command = command(&programs.join("postgres"))?;
    command
        .current_dir("/")
        .arg("-D")
        .arg(data)
        .args([
            "-c",
            "listen_addresses=127.0.0.1",
            "-c",
            "unix_socket_directories=",
        ])
        .args(["-c", &format!("max_connections={}", clients + 10)]);
    let server = Server::start(directory, |port| {
        command.args(["-p", &port.to_string()]);
        command
    })
    .await?;
    // The server listens before it accepts logins.
    let started = Instant::now();
    let first = loop {
        match connect(&server).await {
            Err(_) if started.elapsed() < STARTS_WITHIN => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            first => break first?,
        }
    };
    first.batch_execute(TABLE).await?;
    Ok(server)
}

async fn connect(server: &Server) -> Result<tokio_postgres::Client> {
    let socket = server.connect().await?;
    let (client, driver) = Config::new().user(USER).connect_raw(socket, NoTls).await?;
    tokio::spawn(driver);
    Ok(client)
}

/// A connection and its prepared statements.
pub struct Postgres {
    client: tokio_postgres::Client,
    add: Statement,
    take: Statement,
    finish: Statement,
}

impl Postgres {
    pub async fn open_many(server: &Server, count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            let client = connect(server).await?;
            all.push(Self {
                add: client.prepare(ADD).await?,
                take: client.prepare(TAKE).await?,
                finish: client.prepare(FINISH).await?,
                client,
            });
        }
        Ok(all)
    }
}

impl Client for Postgres {
    /// Row ID and attempt number.
    type Job = (i64, i32);

    async fn add(&mut self, content: &str) -> Result<()> {
        self.client.execute(&self.add, &[&content]).await?;
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(String, Self::Job)>> {
        let timeout = VISIBILITY_TIMEOUT.as_secs_f64();
        let row = self.client.query_opt(&self.take, &[&timeout]).await?;
        Ok(row.map(|row| (row.get("content"), (row.get("id"), row.get("attempt")))))
    }

    async fn finish(&mut self, (id, attempt): Self::Job) -> Result<()> {
        let deleted = self.client.execute(&self.finish, &[&id, &attempt]).await?;
        ensure!(deleted == 1, "job {id} was claimed by another worker");
        Ok(())
    }
}
