//! Scheduled backups: save, upload, record the backup in the cluster, and apply retention.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use baton_client::{Code, Compare, Put, Txn};
use baton_proto::v1::GetCapabilitiesRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_snapshot::LastBackup;
use clap::Args;
use tokio::time::{Instant, sleep, timeout};

use super::directory::{self, Marker};
use super::{in_file, retention, source, upload};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::print_stderr;

/// Bounds of the exponential backoff after a failure.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Number of times that `--once` retries the steps after the save.
const ONCE_RETRIES: u32 = 2;

#[derive(Args, Debug)]
pub(super) struct Options {
    /// Take one scheduled backup now and exit, for cron; --every states the interval of the cron job
    #[arg(long, requires = "every")]
    pub once: bool,
    /// Number of backups that --every keeps, newest first (0 keeps all)
    #[arg(long, value_name = "NUMBER", requires = "every", default_value = "0", hide_default_value = true, value_parser = go::size_flag)]
    keep: usize,
    /// Shell command that uploads each backup, whose path is in $1 and $BATON_BACKUP_FILE
    #[arg(long, value_name = "COMMAND", requires = "every")]
    upload: Option<OsString>,
    /// Kill and retry an upload that takes longer than this
    #[arg(long, value_name = "TIME", requires = "upload", default_value = "1h", value_parser = go::parse_duration)]
    upload_timeout: Duration,
}

pub(super) struct Job<'a> {
    context: &'a Context,
    directory: &'a Path,
    every: Duration,
    options: &'a Options,
}

/// The job's latest backup, and the steps that it has completed.
struct Backup {
    path: PathBuf,
    started: Instant,
    record: LastBackup,
    is_pruned: bool,
    is_recorded: bool,
}

#[allow(clippy::disallowed_methods)] // File names, file timestamps and the record use wall-clock time.
fn now() -> SystemTime {
    SystemTime::now()
}

impl<'a> Job<'a> {
    pub(super) fn new(
        context: &'a Context,
        directory: &'a Path,
        every: Duration,
        options: &'a Options,
    ) -> Result<Self> {
        for (flag, time) in [
            ("--every", every),
            ("--upload-timeout", options.upload_timeout),
        ] {
            if time.is_zero() {
                return Err(Failure::arguments(format!("{flag} must be greater than 0")));
            }
        }
        // An empty command, as from an unset variable, would succeed without uploading.
        if options
            .upload
            .as_ref()
            .is_some_and(|it| it.to_string_lossy().trim().is_empty())
        {
            return Err(Failure::arguments("--upload must not be empty"));
        }
        fs::create_dir_all(directory).map_err(in_file(directory))?;
        Ok(Self {
            context,
            directory,
            every,
            options,
        })
    }

    pub(super) async fn run(self) -> Result<()> {
        let once = self.options.once;
        if !once {
            sleep(self.time_until_due()?).await;
        }
        let (mut latest, mut failures) = (None, 0);
        loop {
            match self.advance(&mut latest).await {
                Ok(()) if once => return Ok(()),
                Ok(()) => {
                    failures = 0;
                    let age = latest.take().map(|it| it.started.elapsed());
                    sleep(self.every.saturating_sub(age.unwrap_or_default())).await;
                }
                Err(failure) if once && (latest.is_none() || failures == ONCE_RETRIES) => {
                    return Err(failure);
                }
                Err(failure) => {
                    let wait = (RETRY_MIN * 2_u32.saturating_pow(failures))
                        .min(RETRY_MAX)
                        .min(self.every);
                    failures += 1;
                    let text = source::explain(failure).text;
                    let (error, advice) = text.split_at(text.find('\n').unwrap_or(text.len()));
                    print_stderr(format_args!(
                        "Error: {error}; retrying in {}{advice}",
                        go::duration(wait)
                    ));
                    sleep(wait).await;
                }
            }
        }
    }

    /// Continues the schedule of an earlier process. A backup that is damaged or dated in the future does not count.
    fn time_until_due(&self) -> Result<Duration> {
        let time_left = |path: &PathBuf| {
            let age = now().duration_since(path.metadata().ok()?.modified().ok()?);
            let left = self.every.checked_sub(age.ok()?)?;
            directory::open_verified(path).is_ok().then_some(left)
        };
        let backups = directory::backups(self.directory)?;
        if self.options.upload.is_some() && backups.iter().any(|it| Marker::Pending.of(it).exists())
        {
            return Ok(Duration::ZERO);
        }
        Ok(backups.iter().rev().find_map(time_left).unwrap_or_default())
    }

    /// Saves a backup if one is due, and runs the steps that remain. A failed step does not stop those that are independent of it.
    async fn advance(&self, latest: &mut Option<Backup>) -> Result<()> {
        let _lock = directory::lock(self.directory)?;
        let is_due = |it: &Backup| !self.options.once && it.started.elapsed() >= self.every;
        let backup = match latest.take().filter(|it| !is_due(it)) {
            Some(backup) => Ok(backup),
            None => self.save().await,
        };
        let backup = match backup {
            Ok(backup) => latest.insert(backup),
            Err(failure) => {
                // Earlier backups matter most while the cluster is down.
                if let Err(upload) = self.upload_backlog().await {
                    print_stderr(format_args!("Error: {}", upload.text));
                }
                if !failure.is_transient {
                    self.record_first_attempt().await;
                }
                return Err(failure);
            }
        };
        // Before the upload, which may hang.
        if self.options.upload.is_some() {
            self.record_first_attempt().await;
        }
        let published = self.publish(backup).await;
        // Retention also runs while uploads fail, or the volume would fill.
        let pruned = self.prune(backup);
        if let (Err(_), Err(failure)) = (&published, &pruned) {
            print_stderr(format_args!("Error: {}", failure.text));
        }
        published.and(pruned)
    }

    /// Uploads and records a backup, and then uploads the earlier ones that are pending.
    async fn publish(&self, backup: &mut Backup) -> Result<()> {
        self.upload(&backup.path).await?;
        let recorded = self.record(backup).await;
        let recorded = recorded.map_err(|it| {
            it.about("the backup is complete, but could not be recorded in the cluster")
        });
        self.upload_backlog().await.and(recorded)
    }

    fn prune(&self, backup: &mut Backup) -> Result<()> {
        // The hook may have moved the file.
        if self.options.keep > 0 && !backup.is_pruned && backup.path.exists() {
            retention::prune(self.directory, &backup.path, self.options.keep)?;
            backup.is_pruned = true;
        }
        Ok(())
    }

    async fn save(&self) -> Result<Backup> {
        let (started, time) = (Instant::now(), now());
        let part = &self.directory.join("snapshot.part");
        let (revision, received) = source::with_current(self.context, async move |download| {
            let received = download.into_file(part).await?;
            Ok((received.check_current()?, received))
        })
        .await?;
        let path = directory::unused_path(self.directory, time).await;
        // The marker comes first, so that a crash cannot skip the upload.
        if self.options.upload.is_some() {
            let marker = Marker::Pending.of(&path);
            fs::write(&marker, "").map_err(in_file(&marker))?;
        }
        received.persist(&path)?;
        let record = LastBackup {
            time: time.duration_since(UNIX_EPOCH).unwrap_or_default(),
            interval: self.every,
            revision,
        };
        Ok(Backup {
            path,
            started,
            record,
            is_pruned: false,
            is_recorded: false,
        })
    }

    /// Uploads a backup if it is pending.
    async fn upload(&self, backup: &Path) -> Result<()> {
        let marker = Marker::Pending.of(backup);
        if let Some(script) = &self.options.upload
            && marker.exists()
        {
            upload::run(script, backup, self.options.upload_timeout).await?;
            fs::remove_file(&marker).map_err(in_file(&marker))?;
        }
        Ok(())
    }

    async fn upload_backlog(&self) -> Result<()> {
        for backup in directory::backups(self.directory)?.iter().rev() {
            self.upload(backup).await?;
        }
        Ok(())
    }

    /// Starts the clock of the overdue alert, unless the cluster already has a record.
    async fn record_first_attempt(&self) {
        let time = now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let record = LastBackup::first_attempt(time, self.every);
        let txn = Txn::new()
            .when(Compare::absent(LastBackup::KEY))
            .then(Put::new(LastBackup::KEY, record.encode()));
        // A failure must not stop the upload, and the next attempt repeats the write.
        let _ = self.write_record(txn).await;
    }

    async fn record(&self, backup: &mut Backup) -> Result<()> {
        if !backup.is_recorded {
            let put = Put::new(LastBackup::KEY, backup.record.encode());
            self.write_record(Txn::new().then(put)).await?;
            backup.is_recorded = true;
        }
        Ok(())
    }

    async fn write_record(&self, txn: Txn) -> Result<()> {
        let client = source::find_member(self.context, 0).await?.client;
        let mut baton = BatonClient::new(client.raw().await?);
        let probe = baton.get_capabilities(GetCapabilitiesRequest {});
        match timeout(self.context.flags.command_timeout, probe).await {
            // etcd has no use for the record.
            Ok(Err(status)) if status.code() == Code::Unimplemented => {}
            _ => drop(client.txn(txn).await?),
        }
        Ok(())
    }
}
