//! A job queue on Redis: a list of available jobs, and a sorted set of claimed jobs scored by deadline.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo, cmd};

use super::client::{Client, VISIBILITY_TIMEOUT};
use super::process::{self, Server};

const PROGRAM: &str = "redis-server";
/// Claims an expired job, or else the next available one. Returns the job and its new deadline.
const TAKE: &str = "
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local job = redis.call('ZRANGE', KEYS[2], '-inf', now, 'BYSCORE', 'LIMIT', 0, 1)[1] or redis.call('LPOP', KEYS[1])
    if not job then return {} end
    local over = string.format('%d', now + ARGV[1])
    redis.call('ZADD', KEYS[2], over, job)
    return {job, over}";
/// The deadline identifies the claim, because each claim of a job has a later one.
const FINISH: &str = "
    if redis.call('ZSCORE', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
    return redis.call('ZREM', KEYS[1], ARGV[1])";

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

/// A connection, and the SHA-1 digests of the loaded scripts.
pub struct Redis {
    connection: MultiplexedConnection,
    take: String,
    finish: String,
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
            let take = cmd("SCRIPT")
                .arg("LOAD")
                .arg(TAKE)
                .query_async(&mut connection)
                .await?;
            let finish = cmd("SCRIPT")
                .arg("LOAD")
                .arg(FINISH)
                .query_async(&mut connection)
                .await?;
            all.push(Self {
                connection,
                take,
                finish,
            });
        }
        Ok(all)
    }
}

impl Client for Redis {
    /// Payload and deadline.
    type Job = [String; 2];

    async fn add(&mut self, content: &str) -> Result<()> {
        let mut push = cmd("RPUSH");
        push.arg("jobs").arg(content);
        Ok(push.exec_async(&mut self.connection).await?)
    }

    async fn take(&mut self) -> Result<Option<(String, Self::Job)>> {
        let timeout = VISIBILITY_TIMEOUT.as_millis().to_string();
        let mut take = cmd("EVALSHA");
        take.arg(&[self.take.as_str(), "2", "jobs", "taken", &timeout]);
        let taken: Vec<String> = take.query_async(&mut self.connection).await?;
        let taken = <[String; 2]>::try_from(taken).ok();
        Ok(taken.map(|job| (job[0].clone(), job)))
    }

    async fn finish(&mut self, [content, deadline]: Self::Job) -> Result<()> {
        let mut finish = cmd("EVALSHA");
        finish.arg(&[self.finish.as_str(), "1", "taken", &content, &deadline]);
        let removed: u64 = finish.query_async(&mut self.connection).await?;
        ensure!(removed == 1, "job {content} was claimed by another worker");
        Ok(())
    }
}
