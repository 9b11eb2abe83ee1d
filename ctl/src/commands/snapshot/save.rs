//! `batonctl snapshot save`.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use clap::Args;

use super::download::Download;
use super::schedule::{Job, Options};
use super::source;
use crate::context::Context;
use crate::error::{BAD_CONNECTION, Failure, INTERRUPTED, Result};
use crate::go;
use crate::output::print_stderr;
use crate::signals::{Signals, exit_code_for};

/// Names of standard output.
const STDOUT: [&str; 4] = ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];

/// Save a backup of the cluster to a file
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl snapshot save <FILE>\n       batonctl snapshot save --every <TIME> [--once] [--keep <NUMBER>] [--upload <COMMAND>] <DIRECTORY>",
    after_help = "\
The backup contains all keys with their history, leases, users and roles. It uses etcd's snapshot format, so
`etcdutl snapshot status` and `etcdutl snapshot restore` accept it. The file gets its final name only after it is complete
and its SHA-256 checksum is verified. If FILE is -, the backup goes to standard output.

With --every, the command runs until it is interrupted. Each backup comes from a member with quorum, and its time is recorded
in the cluster for `batonctl status`. Failures are reported and retried. If the cluster loses data, the earlier backups are
kept in addition to --keep.

Examples:
  batonctl snapshot save backup.db
  batonctl snapshot save --require-quorum - | gzip > backup.db.gz
  batonctl snapshot save --every 1h --keep 24 --upload 'rclone copy --s3-no-check-bucket \"$1\" s3:backups/baton' /var/backups/baton
  batonctl snapshot save --every 24h --once --keep 7 /var/backups/baton    # from a daily cron job"
)]
pub struct Save {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Fail instead of warning if no member has quorum; implied by --every
    #[arg(long)]
    require_quorum: bool,
    /// Save a backup to the directory at this interval
    #[arg(long, value_name = "TIME", value_parser = go::parse_duration)]
    every: Option<Duration>,
    #[command(flatten)]
    schedule: Options,
}

impl Save {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let [path] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "snapshot save expects one argument <filename>",
            ));
        };
        let is_stdout = STDOUT.iter().any(|name| path == name);
        let path = Path::new(path);
        let saving = async {
            match self.every {
                Some(_) if is_stdout => Err(Failure::arguments(
                    "--every needs a directory, not standard output: use --upload to send each backup elsewhere",
                )),
                Some(every) => Job::new(context, path, every, &self.schedule)?.run().await,
                None if is_stdout => self.stream(context).await,
                None => self.save(context, path).await,
            }
        };
        // Handle signals here, so that the partial file is removed and the upload stopped before the process exits.
        let mut signals = Signals::new(false)?;
        tokio::select! {
            saved = saving => saved.map_err(source::explain),
            signal = signals.end() => match self.every {
                Some(_) if !self.schedule.once => Ok(()),
                _ => Err(Failure::silent(exit_code_for(signal))),
            },
        }
    }

    async fn stream(&self, context: &Context) -> Result<()> {
        if io::stdout().is_terminal() {
            return Err(Failure::arguments(
                "cannot write a backup to a terminal: redirect standard output, or name a file",
            ));
        }
        let streamed = async { self.download(context).await?.into_stdout().await };
        streamed.await.map_err(|it| it.with_code(INTERRUPTED))
    }

    async fn save(&self, context: &Context, path: &Path) -> Result<()> {
        // Renaming would replace a device file such as /dev/null.
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            return Err(Failure::error(format!(
                "{} is not a regular file: choose another name for the snapshot",
                path.display()
            )));
        }
        let mut part = path.as_os_str().to_owned();
        part.push(".part");
        let received = async {
            self.download(context)
                .await?
                .into_file(Path::new(&part))
                .await
        };
        let received = received.await.map_err(|it| it.with_code(INTERRUPTED))?;
        if self.require_quorum {
            received.check_current()?;
        }
        received.persist(path)
    }

    /// Prefers a current snapshot. Disaster recovery must also work without one.
    async fn download(&self, context: &Context) -> Result<Download> {
        match source::with_current(context, async |download| Ok(download)).await {
            // A rejected password is not tried twice.
            Err(failure) if !self.require_quorum && failure.code != BAD_CONNECTION => {
                let download = source::any(context).await?;
                print_stderr(format_args!(
                    "Warning: {} could not confirm that it has quorum, so this backup may be stale and lack recent writes.",
                    context.client.endpoint_in_use()
                ));
                Ok(download)
            }
            download => download,
        }
    }
}
