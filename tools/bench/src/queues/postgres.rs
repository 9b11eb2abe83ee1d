//! A queue on PostgreSQL: a table of jobs, whose workers pass over the rows that others are taking.

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::{Buf, BufMut, Bytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::process::{self, STARTS_WITHIN, Server};
use super::{Client, TIME_LIMIT};

/// Where Debian's packages have the servers, each release in a directory of its own.
const RELEASES: &str = "/usr/lib/postgresql";
/// Belongs to the user that they run as: root may not.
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
    UPDATE jobs SET free_at = clock_timestamp() + $1::interval, attempt = attempt + 1
    WHERE id = (
        SELECT id FROM jobs WHERE free_at <= clock_timestamp() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
    )
    RETURNING id, attempt, content";
const FINISH: &str = "DELETE FROM jobs WHERE id = $1::bigint AND attempt = $2::int RETURNING id";
const STATEMENTS: [(&str, &str); 3] = [("add", ADD), ("take", TAKE), ("finish", FINISH)];

/// That of the latest release.
fn programs() -> Result<PathBuf> {
    let releases = std::fs::read_dir(RELEASES);
    let releases = releases.with_context(|| format!("no PostgreSQL is in {RELEASES}"))?;
    let releases = releases.filter_map(|release| {
        let release = release.ok()?;
        Some((release.file_name().to_str()?.parse::<u32>().ok()?, release))
    });
    let latest = releases.max_by_key(|(number, _)| *number);
    let (_, latest) = latest.with_context(|| format!("no PostgreSQL is in {RELEASES}"))?;
    Ok(latest.path().join("bin"))
}

pub fn version() -> Result<String> {
    let text = process::version(&programs()?.join("postgres"))?;
    let version = text.split(' ').nth(2).unwrap_or_default();
    Ok(format!("PostgreSQL {version}"))
}

/// A command that isn't run by root.
fn command(program: &Path) -> Result<Command> {
    let mut command = Command::new(program);
    if rustix::process::getuid().is_root() {
        let home = std::fs::metadata(HOME).with_context(|| format!("{HOME} is missing"))?;
        command.uid(home.uid()).gid(home.gid());
    }
    Ok(command)
}

/// With its default settings.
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
    // It listens before it lets anybody in.
    let started = Instant::now();
    let mut first = loop {
        match Postgres::connect(&server).await {
            Err(_) if started.elapsed() < STARTS_WITHIN => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            first => break first?,
        }
    };
    first.prepare("table", TABLE).await?;
    first.call("table", &[]).await?;
    Ok(server)
}

/// A connection.
pub struct Postgres {
    socket: BufReader<TcpStream>,
}

/// Adds a message with a length of its own.
fn message(output: &mut Vec<u8>, kind: u8, body: &[u8]) {
    output.put_u8(kind);
    output.put_u32(body.len() as u32 + 4);
    output.put_slice(body);
}

impl Postgres {
    pub async fn open_many(server: &Server, count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            let mut client = Self::connect(server).await?;
            for (name, statement) in STATEMENTS {
                client.prepare(name, statement).await?;
            }
            all.push(client);
        }
        Ok(all)
    }

    async fn connect(server: &Server) -> Result<Self> {
        const VERSION: u32 = 3 << 16;
        let mut client = Self {
            socket: BufReader::new(server.connect().await?),
        };
        let names = format!("user\0{USER}\0database\0{USER}\0\0");
        let mut request = Vec::new();
        request.put_u32(names.len() as u32 + 8);
        request.put_u32(VERSION);
        request.put_slice(names.as_bytes());
        client.ask(&request).await?;
        Ok(client)
    }

    async fn prepare(&mut self, name: &str, statement: &str) -> Result<()> {
        let mut request = Vec::new();
        message(
            &mut request,
            b'P',
            format!("{name}\0{statement}\0\0\0").as_bytes(),
        );
        message(&mut request, b'S', &[]);
        self.ask(&request).await?;
        Ok(())
    }

    /// Executes a prepared statement, as a transaction. Returns the columns of all rows, one after the other.
    async fn call(&mut self, name: &str, values: &[&str]) -> Result<Vec<String>> {
        let mut bind = format!("\0{name}\0").into_bytes();
        // All is text.
        bind.put_u16(0);
        bind.put_u16(values.len() as u16);
        for value in values {
            bind.put_u32(value.len() as u32);
            bind.put_slice(value.as_bytes());
        }
        bind.put_u16(0);
        let mut request = Vec::new();
        message(&mut request, b'B', &bind);
        message(&mut request, b'E', &[0; 5]);
        message(&mut request, b'S', &[]);
        self.ask(&request).await
    }

    /// Sends a request, and reads up to where the server is ready for the next.
    async fn ask(&mut self, request: &[u8]) -> Result<Vec<String>> {
        self.socket.write_all(request).await?;
        let mut columns = Vec::new();
        let mut refused = None;
        loop {
            let kind = match self.socket.read_u8().await {
                // It hangs up on those whom it doesn't let in.
                Err(_) if refused.is_some() => break,
                kind => kind?,
            };
            let length = self.socket.read_u32().await?;
            let mut body = vec![0; length as usize - 4];
            self.socket.read_exact(&mut body).await?;
            let mut body = Bytes::from(body);
            match kind {
                b'D' => {
                    for _ in 0..body.get_u16() {
                        let length = body.get_u32() as usize;
                        columns.push(String::from_utf8(body.split_to(length).into())?);
                    }
                }
                b'E' => refused = Some(String::from_utf8_lossy(&body).replace('\0', " ")),
                b'Z' => break,
                _ => {}
            }
        }
        match refused {
            Some(reason) => bail!("PostgreSQL refused: {reason}"),
            None => Ok(columns),
        }
    }
}

impl Client for Postgres {
    /// Its id, and which attempt this is.
    type Job = [String; 2];

    async fn add(&mut self, content: &str) -> Result<()> {
        self.call("add", &[content]).await?;
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(String, Self::Job)>> {
        let limit = format!("{} seconds", TIME_LIMIT.as_secs());
        let taken = self.call("take", &[&limit]).await?;
        let taken = <[String; 3]>::try_from(taken).ok();
        Ok(taken.map(|[id, attempt, content]| (content, [id, attempt])))
    }

    async fn finish(&mut self, [id, attempt]: Self::Job) -> Result<()> {
        let finished = self.call("finish", &[&id, &attempt]).await?;
        match finished.is_empty() {
            true => bail!("another worker has the job {id}"),
            false => Ok(()),
        }
    }
}
