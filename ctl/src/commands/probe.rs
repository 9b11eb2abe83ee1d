//! The health check options of `service register`, and its TCP and command probes.

mod http;

use std::ffi::{OsStr, OsString};
use std::process::Stdio;
use std::time::Duration;

use baton_recipes::HealthCheck;
use clap::{ArgGroup, Args};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;

use super::timeout::positive;
use crate::error::{Failure, Result};
use crate::output::on_one_line;

/// Number of bytes at the end of a command's output that are reported as the cause of its failure.
const OUTPUT_BYTES_MAX: usize = 512;

#[derive(Args, Debug)]
#[group(skip)]
#[command(next_help_heading = "Health check", group(ArgGroup::new("probe")))]
pub struct Options {
    /// Probe with a GET request to a URL, or to a path such as /health at the instance's address. A status from 200 to 399
    /// passes. Redirects to the same host are followed, and certificates are not verified
    #[arg(long, group = "probe", value_name = "URL")]
    check_http: Option<String>,
    /// Probe by opening a TCP connection [default: to the instance's address]
    #[arg(long, group = "probe", value_name = "HOST:PORT", num_args = 0..=1, default_missing_value = "")]
    check_tcp: Option<String>,
    /// Probe by running a command with `sh -c`. Exit code 0 passes
    #[arg(long, group = "probe", value_name = "COMMAND", alias = "check-cmd")]
    check_command: Option<OsString>,
    /// Time between probes; at most 1s until the first one passes [default: 2s]
    #[arg(long, requires = "probe", value_name = "TIME", value_parser = positive)]
    check_interval: Option<Duration>,
    /// Time after which a probe is aborted and fails [default: 2s]
    #[arg(long, requires = "probe", value_name = "TIME", value_parser = positive)]
    check_timeout: Option<Duration>,
    /// Number of consecutive failures after which the instance is no longer ready [default: 3]
    #[arg(long, requires = "probe", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    check_failures: Option<u32>,
}

impl Options {
    /// Returns the health check of the instance at `address`, if the options ask for one.
    pub fn health_check(self, address: &str) -> Result<Option<HealthCheck>> {
        let check = if let Some(url) = self.check_http {
            let url = http::Url::of_instance(&url, address).map_err(Failure::arguments)?;
            HealthCheck::new(move || http::probe(url.clone()))
        } else if let Some(target) = self.check_tcp {
            let target = tcp_target(&target, address)?;
            HealthCheck::new(move || probe_tcp(target.clone()))
        } else if let Some(script) = self.check_command {
            if script.as_encoded_bytes().trim_ascii().is_empty() {
                return Err(Failure::arguments("--check-command must not be empty"));
            }
            HealthCheck::new(move || probe_command(script.clone()))
        } else {
            return Ok(None);
        };
        let check = self
            .check_interval
            .into_iter()
            .fold(check, HealthCheck::interval);
        let check = self
            .check_timeout
            .into_iter()
            .fold(check, HealthCheck::timeout);
        let failures = self.check_failures.into_iter();
        Ok(Some(failures.fold(check, HealthCheck::failure_threshold)))
    }
}

/// Returns the `HOST:PORT` of `target`, or of `address` if `target` is empty.
fn tcp_target(target: &str, address: &str) -> Result<String> {
    let text = if target.is_empty() { address } else { target };
    let url = match text.contains("://") {
        true => http::Url::parse(text).ok(),
        false => http::Url::parse(&format!("http://{text}"))
            .ok()
            .filter(http::Url::has_port),
    };
    url.map(|url| url.socket()).ok_or_else(|| {
        Failure::arguments(format!(
            "--check-tcp cannot connect to {text:?}: pass a host and a port, such as --check-tcp=127.0.0.1:8080"
        ))
    })
}

async fn probe_tcp(target: String) -> std::result::Result<(), String> {
    let connected = TcpStream::connect(&target).await.map(drop);
    connected.map_err(|error| format!("cannot connect to {target}: {error}"))
}

/// A process group that is killed on drop, so that neither a timeout nor a background process leaves anything running.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // All of its processes may have exited.
        let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

async fn probe_command(script: OsString) -> std::result::Result<(), String> {
    let ran = run(&script).await;
    let (status, output) = ran.map_err(|error| format!("cannot run the command: {error}"))?;
    match on_one_line(String::from_utf8_lossy(&output).trim()) {
        _ if status.success() => Ok(()),
        output if output.is_empty() => Err(format!("the command ended with {status}")),
        output => Err(format!("the command ended with {status}: {output}")),
    }
}

/// Runs a script, and returns its status and the end of its output.
async fn run(script: &OsStr) -> std::io::Result<(std::process::ExitStatus, Vec<u8>)> {
    let (reader, writer) = std::io::pipe()?;
    let mut reader = Receiver::from_owned_fd(reader.into())?;
    let mut child = Command::new("sh")
        .arg("-c")
        .arg(script)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0)
        .spawn()?;
    let _group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let mut output = Vec::new();
    let reading = async {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = reader.read(&mut buffer).await {
            output.extend(&buffer[..count]);
            output.drain(..output.len().saturating_sub(OUTPUT_BYTES_MAX));
        }
        std::future::pending().await
    };
    // A background process can keep the pipe open, so the exit ends the probe, not the end of the output.
    let status = tokio::select! {
        biased;
        never = reading => never,
        status = child.wait() => status?,
    };
    Ok((status, output))
}
