//! The process side of `--dev`: the temporary data directory, the URL on standard output, and exiting with the parent.

use std::fs::DirBuilder;
use std::future::pending;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, getppid};
use tokio::signal::unix::{SignalKind, signal};

use crate::config::Url;

/// Interval between checks of the parent process.
const PARENT_INTERVAL: Duration = Duration::from_millis(100);
/// A storage thread that is still running can add a file while the directory is being removed.
const REMOVE_ATTEMPTS: usize = 5;

/// The data directory and the parent process of a development server.
#[derive(Clone, Debug)]
pub(super) struct DevProcess {
    data_dir: PathBuf,
    /// `None` if the parent is outside this PID namespace.
    parent: Option<Pid>,
}

impl DevProcess {
    /// Creates `data_dir`. Fails if it exists, so that only a directory of this process is ever removed.
    pub(super) fn create(data_dir: &Path) -> io::Result<Self> {
        let parent = getppid();
        let created = DirBuilder::new().mode(0o700).create(data_dir);
        created.map_err(|error| {
            io::Error::other(format!(
                "cannot create the temporary data directory {}: {error}. Set TMPDIR to a writable directory",
                data_dir.display()
            ))
        })?;
        Ok(Self {
            data_dir: data_dir.to_owned(),
            parent,
        })
    }

    /// Removes the data directory. Call it just before the process exits.
    pub(super) fn remove_data(&self) {
        for attempt in 1..=REMOVE_ATTEMPTS {
            match std::fs::remove_dir_all(&self.data_dir) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    if attempt == REMOVE_ATTEMPTS {
                        let path = self.data_dir.display();
                        tracing::warn!(%path, %error, "cannot remove the temporary data directory");
                    }
                }
                Ok(()) | Err(_) => return,
            }
        }
    }

    /// Resolves when the parent process has exited or the terminal has closed.
    pub(super) async fn until_orphaned(&self) {
        // Polled, because `PR_SET_PDEATHSIG` already fires when the parent's spawning thread exits.
        let parent_exited = async {
            while getppid() == self.parent {
                tokio::time::sleep(PARENT_INTERVAL).await;
            }
        };
        let hung_up = async {
            match signal(SignalKind::hangup()) {
                Ok(mut hangup) => drop(hangup.recv().await),
                Err(_) => pending().await,
            }
        };
        tokio::select! {
            () = parent_exited => tracing::info!("the parent process has exited; shutting down"),
            () = hung_up => tracing::info!(signal = "SIGHUP", "received signal; shutting down"),
        }
    }
}

/// Prints the client URL as the first line of standard output. A closed pipe does not stop the server.
pub(super) fn announce(url: &Url) {
    if let Err(error) = writeln!(io::stdout(), "{url}") {
        tracing::warn!(%url, %error, "cannot print the client URL");
    }
}
