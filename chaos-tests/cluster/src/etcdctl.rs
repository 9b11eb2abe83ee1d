//! Runs the installed `etcdctl`, a client that was written independently of Baton.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use tokio::process::Command;

use crate::programs::tool;

/// An `etcdctl` and the endpoints it is given.
#[derive(Debug, Clone)]
pub struct Etcdctl {
    path: PathBuf,
    endpoints: String,
}

impl Etcdctl {
    /// `$BATON_ETCDCTL` or the first `etcdctl` in `$PATH`. Endpoints are passed on exactly as
    /// they are given, separated by commas.
    pub fn installed(endpoints: &[impl AsRef<str>]) -> Self {
        let path = tool("etcdctl");
        let endpoints: Vec<&str> = endpoints.iter().map(AsRef::as_ref).collect();
        Self {
            path,
            endpoints: endpoints.join(","),
        }
    }

    /// Runs a command and returns its standard output.
    ///
    /// # Errors
    /// If it cannot be started or fails. The error includes its output.
    pub async fn run(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(&self.path)
            .env("ETCDCTL_API", "3")
            .arg(format!("--endpoints={}", self.endpoints))
            // The defaults of 2 s and 5 s are too short for a busy machine. Later arguments override these.
            .args(["--dial-timeout=30s", "--command-timeout=60s"])
            .args(arguments)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .with_context(|| format!("cannot start {}", self.path.display()))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("etcdctl {arguments:?}: {}\n{text}{errors}", output.status);
        }
        Ok(text)
    }
}
