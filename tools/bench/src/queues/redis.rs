//! A queue on Redis: a list of jobs, and a sorted set of those that workers have, by the time at which others get them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::process::{self, Server};
use super::{Client, TIME_LIMIT};

const PROGRAM: &str = "redis-server";
/// What takes too long goes first. Returns the job and when its time is over.
const TAKE: &str = "
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local job = redis.call('ZRANGE', KEYS[2], '-inf', now, 'BYSCORE', 'LIMIT', 0, 1)[1] or redis.call('LPOP', KEYS[1])
    if not job then return {} end
    local over = string.format('%d', now + ARGV[1])
    redis.call('ZADD', KEYS[2], over, job)
    return {job, over}";
/// Whoever has a job has it with another time than those before.
const FINISH: &str = "
    if redis.call('ZSCORE', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
    return redis.call('ZREM', KEYS[1], ARGV[1])";

pub fn version() -> Result<String> {
    let text = process::version(Path::new(PROGRAM))?;
    let version = text.split(' ').find_map(|word| word.strip_prefix("v="));
    Ok(format!("Redis {}", version.unwrap_or_default()))
}

/// With everything on disk before it is answered.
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

/// A connection.
pub struct Redis {
    socket: BufReader<TcpStream>,
    take: String,
    finish: String,
}

impl Redis {
    pub async fn open_many(server: &Server, count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            let mut client = Self {
                socket: BufReader::new(server.connect().await?),
                take: String::new(),
                finish: String::new(),
            };
            client.take = client.load(TAKE).await?;
            client.finish = client.load(FINISH).await?;
            all.push(client);
        }
        Ok(all)
    }

    async fn load(&mut self, script: &str) -> Result<String> {
        let name = self.call(&["SCRIPT", "LOAD", script]).await?.pop();
        name.context("a script has no name")
    }

    /// Whatever the answer holds, one after the other.
    async fn call(&mut self, words: &[&str]) -> Result<Vec<String>> {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            request += &format!("${}\r\n{word}\r\n", word.len());
        }
        self.socket.write_all(request.as_bytes()).await?;
        let (mut values, mut left) = (Vec::new(), 1);
        while left > 0 {
            left -= 1;
            let mut line = String::new();
            self.socket.read_line(&mut line).await?;
            let line = line.trim_end();
            let (kind, rest) = line.split_at_checked(1).context("Redis hung up")?;
            match kind {
                "*" => left += rest.parse::<usize>()?,
                "$" => {
                    let mut value = vec![0; rest.parse::<usize>()? + 2];
                    self.socket.read_exact(&mut value).await?;
                    value.truncate(value.len() - 2);
                    values.push(String::from_utf8(value)?);
                }
                "-" => bail!("Redis refused {}: {rest}", words[0]),
                _ => values.push(rest.to_owned()),
            }
        }
        Ok(values)
    }
}

impl Client for Redis {
    /// Its content, and when its time is over.
    type Job = [String; 2];

    async fn add(&mut self, content: &str) -> Result<()> {
        self.call(&["RPUSH", "jobs", content]).await?;
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(String, Self::Job)>> {
        let (script, limit) = (self.take.clone(), TIME_LIMIT.as_millis().to_string());
        let taken = self
            .call(&["EVALSHA", &script, "2", "jobs", "taken", &limit])
            .await?;
        let taken = <[String; 2]>::try_from(taken).ok();
        Ok(taken.map(|job| (job[0].clone(), job)))
    }

    async fn finish(&mut self, [content, over]: Self::Job) -> Result<()> {
        let script = self.finish.clone();
        let finished = self
            .call(&["EVALSHA", &script, "1", "taken", &content, &over])
            .await?;
        match finished[..] == ["1"] {
            true => Ok(()),
            false => bail!("another worker has the job {content}"),
        }
    }
}
