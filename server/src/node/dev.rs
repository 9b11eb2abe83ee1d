//! The process side of `--dev`: the temporary data directory, the URL on standard output, and exiting with the parent.

use std::error::Error;
use std::fs::DirBuilder;
use std::future::pending;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_client::{Identity, Tls};
use baton_dev_cluster::Options;
use baton_dev_cluster::member::Program;
use batond_base::config::{DevCluster, Url};
use rustix::process::{Pid, getppid};
use tokio::signal::unix::{SignalKind, signal};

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
        until_orphaned(self.parent).await;
    }
}

async fn until_orphaned(parent: Option<Pid>) {
    // Polled, because `PR_SET_PDEATHSIG` already fires when the parent's spawning thread exits.
    let parent_exited = async {
        while getppid() == parent {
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

/// Runs `--dev --members N`. The members are child processes of this executable.
pub(super) fn supervise(cluster: DevCluster) -> Result<(), Box<dyn Error>> {
    let orphaned = until_orphaned(getppid());
    let read = |path: &Path| {
        baton_cli_common::bounded::read_file(path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    let identity = match &cluster.identity {
        Some(files) => Some(Identity {
            certificates: read(&files.certificate)?,
            key: read(&files.key)?,
        }),
        None => None,
    };
    let program = Program::new(std::env::current_exe()?);
    let options = Options {
        program: cluster.flags.into_iter().fold(program, Program::flag),
        members: cluster.members,
        client_tls: cluster.has_client_tls.then(|| Tls {
            identity,
            // The server is a running child process on loopback, and no flag has to name its CA.
            insecure_skip_verify: true,
            ..Tls::default()
        }),
        has_peer_tls: cluster.has_peer_tls,
    };
    let result = baton_dev_cluster::run(options, Box::pin(orphaned));
    result.map_err(|error| format!("{error:#}").into())
}

/// Prints the client URL as the first line of standard output. A closed pipe does not stop the server.
pub(super) fn announce(url: &Url) {
    if let Err(error) = writeln!(io::stdout(), "{url}") {
        tracing::warn!(%url, %error, "cannot print the client URL");
    }
}
