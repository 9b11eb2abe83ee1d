//! A job queue on Redis: a list of available jobs, and a sorted set of claimed jobs scored by deadline.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo, cmd};

use super::client::{Client, VISIBILITY_TIMEOUT};
use super::process::{self, Server};

const PROGRAM: &str = "redis-server";
/// Acknowledges the claims in `ARGV[3..]`, and claims up to `ARGV[2]` jobs, expired ones first. A claim is a job and its
/// deadline, which identifies the claim because each claim of a job has a later one.
const NEXT: &str = "
    for at = 3, #ARGV, 2 do
        if redis.call('ZSCORE', KEYS[2], ARGV[at]) ~= ARGV[at + 1] then return redis.error_reply('a claim was lost') end
        redis.call('ZREM', KEYS[2], ARGV[at])
    end
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local jobs = redis.call('ZRANGE', KEYS[2], '-inf', now, 'BYSCORE', 'LIMIT', 0, ARGV[2])
    if #jobs == 0 then jobs = redis.call('LPOP', KEYS[1], ARGV[2]) or {} end
    local deadline, claims = string.format('%d', now + ARGV[1]), {}
    for at, job in ipairs(jobs) do
        redis.call('ZADD', KEYS[2], deadline, job)
        claims[at] = {job, deadline}
    end
    return claims";

pub fn version() -> Result<String> {
    let text = process::version(Path::new(PROGRAM))?;
    let version = text.split(' ').find_map(|word| word.strip_prefix("v="));
    Ok(format!("Redis {}", version.unwrap_or_default()))
}

/// Starts a server that syncs every write before it replies.
pub async fn start() -> Result<Server> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().to_owned();
    Server::start(directory, |port| {
        let mut command = Command::new(PROGRAM);
        command
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .args(["--appendonly", "yes", "--appendfsync", "always"])
            .args(["--save", "", "--dir"])
            .arg(path);
        command
    })
    .await
}

/// A connection, and the SHA-1 digest of the loaded script.
pub struct Redis {
    connection: MultiplexedConnection,
    next: String,
}

impl Redis {
    pub async fn open_many(server: &Server, count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            // An fsync may take longer than the default timeout.
            let config = AsyncConnectionConfig::new().set_response_timeout(None);
            let (info, socket) = (RedisConnectionInfo::default(), server.connect().await?);
            let (mut connection, driver) =
                MultiplexedConnection::new_with_config(&info, socket, config).await?;
            tokio::spawn(driver);
            let next = cmd("SCRIPT")
                .arg("LOAD")
                .arg(NEXT)
                .query_async(&mut connection)
                .await?;
            all.push(Self { connection, next });
        }
        Ok(all)
    }
}

impl Client for Redis {
    /// Payload and deadline.
    type Job = (String, String);

    async fn push(&mut self, payloads: &[String]) -> Result<()> {
        let mut push = cmd("RPUSH");
        push.arg("jobs").arg(payloads);
        Ok(push.exec_async(&mut self.connection).await?)
    }

    async fn next(
        &mut self,
        done: Vec<Self::Job>,
        limit: usize,
    ) -> Result<Vec<(String, Self::Job)>> {
        let timeout = VISIBILITY_TIMEOUT.as_millis().to_string();
        let mut next = cmd("EVALSHA");
        next.arg(&[self.next.as_str(), "2", "jobs", "claimed", &timeout])
            .arg(limit)
            .arg(done);
        let claims: Vec<Vec<String>> = next.query_async(&mut self.connection).await?;
        let claims = claims
            .into_iter()
            .filter_map(|claim| <[String; 2]>::try_from(claim).ok());
        Ok(claims
            .map(|[payload, deadline]| (payload.clone(), (payload, deadline)))
            .collect())
    }

    /// A script cannot block, so the worker first waits with a move that leaves the list unchanged.
    async fn wait(&mut self) -> Result<Self::Job> {
        loop {
            let mut wait = cmd("BLMOVE");
            wait.arg(&["jobs", "jobs", "LEFT", "LEFT", "0"]);
            wait.exec_async(&mut self.connection).await?;
            if let Some((_, job)) = self.next(Vec::new(), 1).await?.pop() {
                return Ok(job);
            }
        }
    }
}
