//! A job queue on PostgreSQL: one table, claimed with `SELECT ... FOR UPDATE SKIP LOCKED`.

use std::future::poll_fn;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::Notify;
use tokio_postgres::{AsyncMessage, Config, NoTls, Row, Statement};

use super::client::{BATCH, Client, VISIBILITY_TIMEOUT};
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
const PUSH: &str = "INSERT INTO jobs (content) SELECT unnest($1::text[])";
/// The table has no statistics yet, so without these settings the planner might scan it, or plan each call again.
const SETTINGS: &str = "SET enable_seqscan = off; SET plan_cache_mode = force_generic_plan";
/// Run only for the wake-up phase, because notifications serialize commits.
const LISTEN: &str = "
    CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NOTIFY jobs; RETURN NULL; END';
    CREATE TRIGGER announce AFTER INSERT ON jobs EXECUTE FUNCTION announce();
    LISTEN jobs";

/// Returns the statement that acknowledges the claims `$1` and `$2` and claims up to `limit` jobs. Each row, of which there is at
/// least one, has the number of acknowledged jobs.
fn next_statement(limit: usize) -> String {
    format!(
        "WITH done AS (
            DELETE FROM jobs WHERE id = ANY($1::bigint[]) AND attempt = ($2::int[])[array_position($1, id)] RETURNING id
        ), claimed AS (
            UPDATE jobs SET free_at = clock_timestamp() + make_interval(secs => $3), attempt = attempt + 1
            WHERE id = ANY(ARRAY(
                SELECT id FROM jobs WHERE free_at <= clock_timestamp() ORDER BY id LIMIT {limit} FOR UPDATE SKIP LOCKED
            ))
            RETURNING id, attempt, content
        )
        SELECT count, id, attempt, content FROM (SELECT count(*) FROM done) AS acknowledged LEFT JOIN claimed ON true"
    )
}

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
    let (first, _) = loop {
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

/// Returns a connection, and the signal of its notifications.
async fn connect(server: &Server) -> Result<(tokio_postgres::Client, Arc<Notify>)> {
    let socket = server.connect().await?;
    let (client, mut driver) = Config::new().user(USER).connect_raw(socket, NoTls).await?;
    let pushed = Arc::new(Notify::new());
    let notify = Arc::clone(&pushed);
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|context| driver.poll_message(context)).await {
            if let AsyncMessage::Notification(_) = message {
                notify.notify_one();
            }
        }
    });
    client.batch_execute(SETTINGS).await?;
    Ok((client, pushed))
}

/// A connection and its prepared statements.
pub struct Postgres {
    client: tokio_postgres::Client,
    push: Statement,
    next_one: Statement,
    next_batch: Statement,
    pushed: Arc<Notify>,
    is_listening: bool,
}

impl Postgres {
    pub async fn open_many(server: &Server, count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            let (client, pushed) = connect(server).await?;
            all.push(Self {
                push: client.prepare(PUSH).await?,
                next_one: client.prepare(&next_statement(1)).await?,
                next_batch: client.prepare(&next_statement(BATCH)).await?,
                client,
                pushed,
                is_listening: false,
            });
        }
        Ok(all)
    }
}

impl Client for Postgres {
    /// Row ID and attempt number.
    type Job = (i64, i32);

    async fn push(&mut self, payloads: &[String]) -> Result<()> {
        self.client.execute(&self.push, &[&payloads]).await?;
        Ok(())
    }

    async fn next(
        &mut self,
        done: Vec<Self::Job>,
        limit: usize,
    ) -> Result<Vec<(String, Self::Job)>> {
        let statement = if limit == 1 {
            &self.next_one
        } else {
            &self.next_batch
        };
        let (ids, attempts): (Vec<i64>, Vec<i32>) = done.into_iter().unzip();
        let timeout = VISIBILITY_TIMEOUT.as_secs_f64();
        let rows = self
            .client
            .query(statement, &[&ids, &attempts, &timeout])
            .await?;
        let acknowledged: i64 = rows.first().context("no row was returned")?.get("count");
        ensure!(
            usize::try_from(acknowledged)? == ids.len(),
            "one of the claims on {ids:?} was lost"
        );
        let job = |row: &Row| {
            let id = row.get::<_, Option<i64>>("id")?;
            Some((row.get("content"), (id, row.get("attempt"))))
        };
        Ok(rows.iter().filter_map(job).collect())
    }

    async fn wait(&mut self) -> Result<Self::Job> {
        if !self.is_listening {
            self.client.batch_execute(LISTEN).await?;
            self.is_listening = true;
        }
        loop {
            if let Some((_, job)) = self.next(Vec::new(), 1).await?.pop() {
                return Ok(job);
            }
            self.pushed.notified().await;
        }
    }
}
