//! `batonctl snapshot`: saves, verifies and restores backups.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use baton_snapshot::{Arriving, Database, Restored, Safeguards, Summary};
use clap::{Args, Subcommand};

use super::member::check_url;
use crate::context::Context;
use crate::error::{Failure, INTERRUPTED, Result};
use crate::go;
use crate::output::{self, Reply, print_stderr};
use crate::progress::{Progress, waiting};
use crate::signals::{Signals, exit_code_for};

/// Prefix and suffix around the timestamp in the names of the files that `--every` creates.
const NAME: (&str, &str) = ("snapshot-", ".db");
/// Delay before a failed save is retried, unless the next save is due sooner.
const RETRY: Duration = Duration::from_secs(60);

/// Save, verify and restore backups
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    Save(Save),
    Status(Status),
    Restore(Restore),
}

impl Snapshot {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Save(save) => save.run(context).await,
            Self::Status(status) => status.run(context),
            Self::Restore(restore) => restore.run(),
        }
    }
}

/// Save a backup of the cluster to a file
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl snapshot save <FILE>\n       batonctl snapshot save --every <TIME> [--keep <NUMBER>] <DIRECTORY>",
    after_help = "\
The backup contains all keys with their history, leases, users and roles. It uses etcd's snapshot format, so
`etcdutl snapshot status` and `etcdutl snapshot restore` accept it. The file gets its final name only after it is complete
and its SHA-256 checksum is verified.

With --every, the command runs until it is interrupted. It reports a failed save and retries after a minute.

Examples:
  batonctl snapshot save backup.db
  batonctl snapshot save --every 1h --keep 24 /var/backups/baton"
)]
pub struct Save {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Save a backup to the directory at this interval
    #[arg(long, value_name = "TIME", value_parser = go::parse_duration)]
    every: Option<Duration>,
    /// Number of backups that --every keeps, newest first (0 keeps all)
    #[arg(long, value_name = "NUMBER", requires = "every", default_value = "0", hide_default_value = true, value_parser = go::size_flag)]
    keep: usize,
}

impl Save {
    async fn run(self, context: &Context) -> Result<()> {
        let [path] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "snapshot save expects one argument <filename>",
            ));
        };
        let path = Path::new(path);
        if self.every == Some(Duration::ZERO) {
            return Err(Failure::arguments("--every must be greater than 0"));
        }
        let saving = async {
            match self.every {
                Some(every) => save_every(context, path, every, self.keep).await,
                None => {
                    let mut part = path.as_os_str().to_owned();
                    part.push(".part");
                    save(context, Path::new(&part), path).await
                }
            }
        };
        // Handle signals here, so that the partial file is removed before the process exits.
        let mut signals = Signals::new(false)?;
        tokio::select! {
            saved = saving => saved,
            signal = signals.end() => match self.every {
                Some(_) => Ok(()),
                None => Err(Failure::silent(exit_code_for(signal))),
            },
        }
    }
}

/// A temporary file, locked while this process writes to it and removed unless it is renamed.
struct TempFile<'a> {
    path: &'a Path,
    file: File,
    is_renamed: bool,
}

impl<'a> TempFile<'a> {
    fn create(path: &'a Path) -> Result<Self> {
        // The file contains password hashes. A file left behind by a killed process is overwritten.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path).map_err(io_failure(path))?;
        let is_locked = !matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        // The previous lock holder may have renamed the file after this process opened it.
        let inode = |found: io::Result<Metadata>| found.ok().map(|found| found.ino());
        if !is_locked || inode(fs::metadata(path)) != inode(file.metadata()) {
            return Err(Failure::error(format!(
                "another process is writing to {}: wait for it to finish, or choose another name",
                path.display()
            )));
        }
        let part = Self {
            path,
            file,
            is_renamed: false,
        };
        part.file.set_len(0).map_err(io_failure(path))?;
        Ok(part)
    }

    fn rename(mut self, path: &Path) -> Result<()> {
        fs::rename(self.path, path).map_err(io_failure(path))?;
        self.is_renamed = true;
        Ok(())
    }
}

impl Drop for TempFile<'_> {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _ = fs::remove_file(self.path);
        }
    }
}

/// Downloads, verifies and then renames, so that a partial snapshot never has the final name.
async fn save(context: &Context, part: &Path, path: &Path) -> Result<()> {
    // Renaming would replace a device file such as /dev/null.
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(Failure::error(format!(
            "{} is not a regular file: choose another name for the snapshot",
            path.display()
        )));
    }
    let (part, version) = receive(context, part)
        .await
        .map_err(|failure| failure.with_code(INTERRUPTED))?;
    part.rename(path)?;
    // The rename is durable only after the directory is synced.
    let directory = path.parent().filter(|parent| *parent != Path::new(""));
    let directory = directory.unwrap_or(Path::new("."));
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(io_failure(directory))?;
    output::print(format!("Snapshot saved at {}\n", path.display()))?;
    if !version.is_empty() {
        output::print(format!("Server version {version}\n"))?;
    }
    Ok(())
}

/// Returns the downloaded file and the server version.
async fn receive<'a>(context: &Context, part: &'a Path) -> Result<(TempFile<'a>, String)> {
    let mut chunks = waiting("waiting for the snapshot", context.client.snapshot()).await?;
    let mut received = TempFile::create(part)?;
    let mut version = String::new();
    let mut arriving = Arriving::default();
    let mut progress = None;
    while let Some(chunk) = chunks.next().await? {
        let bytes = chunk.blob.len() as u64;
        let progress =
            progress.get_or_insert_with(|| Progress::new("saved", chunk.remaining_bytes + bytes));
        let written = received.file.write_all(&chunk.blob);
        written.map_err(io_failure(part))?;
        arriving.add(&chunk.blob);
        progress.add(bytes);
        if version.is_empty() {
            version = chunk.version;
        }
    }
    received.file.sync_all().map_err(io_failure(part))?;
    drop(progress);
    let checked = Database::open(part).and_then(|snapshot| {
        snapshot.check_digest(arriving.digest())?;
        Ok(snapshot.digest().is_some())
    });
    let wrong = match checked {
        Ok(true) => return Ok((received, version)),
        Ok(false) => "the download is incomplete and has no SHA-256 checksum".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::error(format!(
        "discarded an invalid snapshot: {wrong}"
    )))
}

fn io_failure(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::error(format!("{}: {error}", path.display()))
}

/// Saves whenever the newest snapshot in `directory` is `every` old, even if an earlier process created it.
async fn save_every(
    context: &Context,
    directory: &Path,
    every: Duration,
    keep: usize,
) -> Result<()> {
    let made = fs::create_dir_all(directory);
    made.map_err(io_failure(directory))?;
    let newest = saved(directory)?.pop();
    let mut wait = newest.map_or(Duration::ZERO, |newest| every.saturating_sub(age(&newest)));
    loop {
        tokio::time::sleep(wait).await;
        #[allow(clippy::disallowed_methods)] // File names show wall-clock time.
        let new = directory.join(name_at(SystemTime::now()));
        if let Err(failure) = save(context, &directory.join("snapshot.part"), &new).await {
            wait = RETRY.min(every);
            print_stderr(format_args!(
                "Error: {}; retrying in {}",
                failure.text,
                go::duration(wait)
            ));
            continue;
        }
        wait = every;
        if keep == 0 {
            continue;
        }
        // If the clock was set back, the new file does not sort last.
        let mut others = saved(directory)?;
        others.retain(|other| *other != new);
        let surplus = (others.len() + 1).saturating_sub(keep);
        for old in &others[..surplus] {
            fs::remove_file(old).map_err(io_failure(old))?;
        }
    }
}

fn name_at(time: SystemTime) -> String {
    let time = humantime::format_rfc3339_seconds(time).to_string();
    // Tools such as scp treat a colon as a host separator.
    format!("{}{}{}", NAME.0, time.replace(':', "-"), NAME.1)
}

/// Whether the name matches those that `--every` creates. Other files are never deleted.
fn is_ours(path: &Path) -> bool {
    let time = || {
        let name = path.file_name()?.to_str()?;
        let time = name.strip_prefix(NAME.0)?.strip_suffix(NAME.1)?;
        let (day, time) = time.split_once('T')?;
        humantime::parse_rfc3339(&format!("{day}T{}", time.replace('-', ":"))).ok()
    };
    time().is_some()
}

/// Returns the snapshots that `--every` saved in a directory, oldest first.
fn saved(directory: &Path) -> Result<Vec<PathBuf>> {
    let files = fs::read_dir(directory).and_then(|files| {
        let paths = files.map(|file| file.map(|file| file.path()));
        paths.collect::<io::Result<Vec<_>>>()
    });
    let mut files = files.map_err(io_failure(directory))?;
    files.retain(|file| is_ours(file));
    files.sort();
    Ok(files)
}

/// Returns the time since a file was modified, or zero if its timestamp is in the future.
#[allow(clippy::disallowed_methods)] // File timestamps are wall-clock time.
fn age(path: &Path) -> Duration {
    let written = fs::metadata(path).and_then(|file| file.modified());
    let age = written
        .ok()
        .and_then(|at| SystemTime::now().duration_since(at).ok());
    age.unwrap_or_default()
}

/// Verify a backup and print a summary
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl snapshot status <FILE>",
    after_help = "\
Reads the whole file and prints its content hash, revision, key count and size. For a backup of etcd 3.6 or later, it also
prints the storage version."
)]
pub struct Status {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
}

impl Status {
    fn run(self, context: &Context) -> Result<()> {
        let [path] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "snapshot status requires exactly one argument",
            ));
        };
        let summary = open(path).and_then(|snapshot| {
            let mut progress = Progress::new("checked", 2 * snapshot.bytes());
            let (summary, _) = Summary::checked(&snapshot, true, |bytes| progress.add(bytes))?;
            Ok(summary)
        });
        let summary = summary.map_err(|error| snapshot_failure(path, &error))?;
        context.output.print(&Reply::Snapshot(&summary))
    }
}

fn open(path: &OsString) -> std::result::Result<Database, baton_snapshot::Error> {
    Database::open(Path::new(path))
}

fn snapshot_failure(path: &OsString, error: &dyn std::fmt::Display) -> Failure {
    Failure::error(format!("{}: {error}", Path::new(path).display()))
}

/// Create the data directory of a new member from a backup
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl snapshot restore <FILE> --data-dir <DIRECTORY> [options]",
    after_help = "\
Accepts a backup of Baton or of etcd 3.4 to 3.7, or a copy of member/snap/db from a stopped etcd member. Restore every member
of the new cluster from the same file, with the same --initial-cluster, --initial-cluster-token and safeguards. Then start
batond on each directory with its usual flags.

A restore discards all writes made after the backup. Without the safeguards --bump-revision, --bump-counters and
--revoke-holds, fencing tokens and counter ranges can repeat, and released holds can come back. Omit them only if no write
was lost.

Examples:
  batonctl snapshot restore backup.db --data-dir /var/lib/baton \\
    --bump-revision 1000000000 --mark-compacted --bump-counters 1000000000 --revoke-holds
  batonctl snapshot restore backup.db --data-dir /var/lib/baton --name n1 \\
    --bump-revision 1000000000 --mark-compacted --bump-counters 1000000000 --revoke-holds \\
    --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 \\
    --initial-advertise-peer-urls http://10.0.0.1:2380"
)]
pub struct Restore {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// The data directory, which must be empty or not exist [default: <NAME>.etcd]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Separate directory for the Raft log, which must be empty or not exist
    #[arg(long, value_name = "DIRECTORY")]
    wal_dir: Option<PathBuf>,
    /// The member's name
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster, as NAME=URL,... [default: only this member]
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// Distinguishes clusters that have the same members
    #[arg(long, value_name = "TOKEN", default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Peer URLs that this member advertises to the other members
    #[arg(long, value_name = "URLS", default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// Accept a file whose SHA-256 checksum is missing or wrong
    #[arg(long)]
    skip_hash_check: bool,
    /// Add this amount to the revision, so that fencing tokens and revisions do not repeat; requires --mark-compacted
    #[arg(long, value_name = "NUMBER", default_value = "0", hide_default_value = true, value_parser = bump_amount)]
    bump_revision: i64,
    /// Compact all revisions from before the restore; requires --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// Add this amount to every counter and sequence, so that IDs do not repeat
    #[arg(long, value_name = "NUMBER", default_value = "0", hide_default_value = true, value_parser = bump_amount)]
    bump_counters: i64,
    /// Revoke the leases of all holders and waiters, whose holds may have ended after the backup
    #[arg(long)]
    revoke_holds: bool,
    /// Ignored; accepted for compatibility with etcdutl
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<String>,
}

/// Parses an amount that leaves a bumped 64-bit value far from overflow.
fn bump_amount(text: &str) -> std::result::Result<i64, String> {
    let number = go::parse_uint(text, 10)?;
    let number = i64::try_from(number)
        .ok()
        .filter(|number| *number <= 1 << 60);
    number.ok_or_else(|| "must not exceed 2^60".to_owned())
}

impl Restore {
    fn run(self) -> Result<()> {
        let [path] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "snapshot restore requires exactly one argument",
            ));
        };
        if self.mark_compacted != (self.bump_revision > 0) {
            return Err(Failure::arguments(
                "--mark-compacted and --bump-revision must be used together",
            ));
        }
        let name = &self.name;
        let urls = self.initial_advertise_peer_urls.split(',');
        let urls: Vec<&str> = urls.map(str::trim).collect();
        let alone = || {
            let urls = urls.iter().map(|url| format!("{name}={url}"));
            urls.collect::<Vec<_>>().join(",")
        };
        let initial_cluster = self.initial_cluster.clone().unwrap_or_else(alone);
        check_cluster(name, &urls, &initial_cluster).map_err(Failure::error)?;
        let data_dir = self
            .data_dir
            .unwrap_or_else(|| format!("{name}.etcd").into());

        let snapshot = open(path).map_err(|error| snapshot_failure(path, &error))?;
        let mut progress = Progress::new("restored", 2 * snapshot.bytes());
        let restored = Restored {
            name: self.name,
            initial_cluster,
            initial_cluster_token: self.initial_cluster_token,
            bump_revision: self.bump_revision,
            digest: String::new(),
        };
        let safeguards = Safeguards {
            bump_revision: self.bump_revision,
            bump_counters: self.bump_counters,
            revoke_holds: self.revoke_holds,
        };
        let summary = restored.put_with(
            safeguards,
            &snapshot,
            !self.skip_hash_check,
            &data_dir,
            self.wal_dir.as_deref(),
            &mut |bytes| progress.add(bytes),
        );
        drop(progress);
        let summary = summary.map_err(|error| match error {
            baton_snapshot::NotRestored::Snapshot(error) => snapshot_failure(path, &error),
            error => Failure::error(error.to_string()),
        })?;
        if is_left_from_import(Path::new(path)) {
            print_stderr(format_args!(
                "Warning: this file is etcd's database from before Baton imported it, and lacks all later writes. To recover \
                 those, start batond on that data directory with --force-new-cluster, or restore a backup."
            ));
        }
        for warning in safeguards.restore_warnings() {
            print_stderr(format_args!("Warning: {warning}"));
        }
        output::print(format!(
            "Restored {} keys at revision {} to {}. Start batond with this --data-dir.\n",
            summary.keys,
            summary.revision + self.bump_revision,
            data_dir.display()
        ))
    }
}

/// Whether `file` is etcd's database in a data directory that Baton has claimed.
fn is_left_from_import(file: &Path) -> bool {
    file.canonicalize().is_ok_and(|file| {
        file.ends_with("member/snap/db") && file.with_file_name("../meta.json").exists()
    })
}

/// Rejects cluster flags that the server would reject on its first start.
fn check_cluster(name: &str, urls: &[&str], cluster: &str) -> std::result::Result<(), String> {
    let members = cluster.split(',').map(str::trim);
    let members = members.filter(|member| !member.is_empty());
    let (mut own, mut all) = (Vec::new(), BTreeSet::new());
    for member in members {
        let (member, url) = member
            .split_once('=')
            .filter(|(name, url)| !name.is_empty() && !url.is_empty())
            .ok_or_else(|| {
                format!("invalid --initial-cluster {cluster:?}: expected NAME=URL,...")
            })?;
        if !all.insert(check_url(url)?) {
            return Err(format!(
                "--initial-cluster has duplicate url {url}: each member needs its own peer URL"
            ));
        }
        if member == name {
            own.push(url);
        }
    }
    if own.is_empty() {
        return Err(format!(
            "couldn't find local name {name:?} in the initial cluster configuration: --name must match an entry of --initial-cluster"
        ));
    }
    let differs = own.iter().find(|url| !urls.contains(url));
    let differs = differs.or_else(|| urls.iter().find(|url| !own.contains(url)));
    match differs {
        None => Ok(()),
        Some(url) => Err(format!(
            "peer URL {url} must appear both in --initial-advertise-peer-urls and in the --initial-cluster entry for {name}"
        )),
    }
}
