//! Runs the host's command-line tools to completion.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::host::program;

/// Timeout for an external tool.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a program and returns its output.
pub async fn run(name: &str, arguments: &[&str]) -> Result<String> {
    run_with(name, arguments, "").await
}

/// Like [`run`], with data on standard input.
pub async fn run_with(name: &str, arguments: &[&str], input: &str) -> Result<String> {
    let path = program(name).map_err(anyhow::Error::msg)?;
    let mut child = Command::new(path)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // Ctrl-C in a terminal must not reach the tool.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot run {name}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A tool that ignores its input may have exited already. Its status decides.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    let Ok(output) = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await else {
        bail!("{name} {} timed out", arguments.join(" "));
    };
    let output = output?;
    if !output.status.success() {
        bail!(
            "{name} {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
