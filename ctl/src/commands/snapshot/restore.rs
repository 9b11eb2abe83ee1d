//! `batonctl snapshot restore`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use baton_recipes_core::{counter, recovery};
use baton_snapshot::{Contents, Database, Recovery, Restored};
use clap::Args;

use super::{in_file, input};
use crate::commands::member::check_listed_url;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, print_stderr};
use crate::progress::Progress;

/// Create the data directory of a new member from a backup
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl snapshot restore <FILE> --data-dir <DIRECTORY> [options]",
    after_help = "\
A restore creates a new cluster: stop all members of the old one first. If the others still have quorum, do not restore a
member that lost its data; replace it. See docs/recovery.md.

Accepts a backup of Baton or of etcd 3.4 to 3.7, or a copy of member/snap/db from a stopped etcd member. Restore every member
of the new cluster from the same file, with the same --initial-cluster, --initial-cluster-token and options. Then start
batond on each directory with its usual flags. If FILE is -, the backup is read from standard input.

With autopilot, restore only one member and omit --initial-cluster. Start the other members with it, without data.

A restore discards all writes made after the backup. The new cluster therefore raises its revision above every lost fencing
token, revokes all holds, and grants new ones only after the old holders have given up. A backup with counters needs
--bump-counters.

Examples:
  batonctl snapshot restore backup.db --data-dir /var/lib/baton
  batonctl snapshot restore backup.db --data-dir /var/lib/baton --name n1 \\
    --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 \\
    --initial-advertise-peer-urls http://10.0.0.1:2380"
)]
pub struct Restore {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// The data directory, which must be empty, a new volume, or not exist [default: <NAME>.etcd]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Separate directory for the Raft log, which must be empty, a new volume, or not exist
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
    /// Add this amount to the revision, as etcdutl does; requires --mark-compacted. Fencing does not need it
    #[arg(long, value_name = "NUMBER", default_value = "0", hide_default_value = true, value_parser = bump_amount)]
    bump_revision: i64,
    /// Compact all revisions from before the restore; requires --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// Add this amount to every counter and sequence, so that IDs do not repeat. Required if the backup has any; may be 0
    #[arg(long, value_name = "NUMBER", value_parser = bump_amount)]
    bump_counters: Option<i64>,
    /// Restore the backup unchanged, with its revision, history and holds. Safe only if nothing was written after the backup
    #[arg(long, conflicts_with = "bump_counters")]
    planned_move: bool,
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
    pub(super) fn run(self) -> Result<()> {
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

        let path = Path::new(path);
        let snapshot = input::open(path, !self.skip_hash_check)?;
        if self.bump_counters.is_none() && !self.planned_move {
            let names = counter_names(&snapshot).into_iter();
            recovery::check_no_counters(names, "--bump-counters").map_err(Failure::error)?;
        }
        let mut progress = Progress::new("restored", 2 * snapshot.bytes());
        let restored = Restored {
            name: self.name,
            initial_cluster,
            initial_cluster_token: self.initial_cluster_token,
            bump_revision: self.bump_revision,
            digest: String::new(),
        };
        let recovery = Recovery {
            bump_counters: self.bump_counters,
            is_planned_move: self.planned_move,
        };
        let summary = restored.put_with(
            recovery,
            &snapshot,
            !self.skip_hash_check,
            &data_dir,
            self.wal_dir.as_deref(),
            &mut |bytes| progress.add(bytes),
        );
        drop(progress);
        let summary = summary.map_err(|error| match error {
            baton_snapshot::NotRestored::Snapshot(error) => in_file(input::name(path))(error),
            error => Failure::error(error.to_string()),
        })?;
        if is_left_from_import(path) {
            print_stderr(format_args!(
                "Warning: this file is etcd's database from before Baton imported it, and lacks all later writes. To recover \
                 those, see docs/recovery.md#when-quorum-is-lost."
            ));
        }
        output::print(format!(
            "Restored {} keys at revision {} to {}. Start batond with this --data-dir. It starts a new cluster, so first stop \
             all members of the old one.\n",
            summary.keys,
            summary.revision + self.bump_revision,
            data_dir.display()
        ))
    }
}

/// Returns the counters in a backup, or none if it is damaged: staging then reports the damage.
fn counter_names(backup: &Database) -> BTreeSet<Vec<u8>> {
    let mut names = BTreeSet::new();
    for change in Contents::changes(backup).into_iter().flatten() {
        let Ok(change) = change else {
            return BTreeSet::new();
        };
        match change.pair.key.strip_prefix(counter::PREFIX.as_bytes()) {
            Some(name) if change.is_deletion => names.remove(name),
            Some(name) => names.insert(name.to_vec()),
            None => continue,
        };
    }
    names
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
        if !all.insert(check_listed_url(url, cluster)?) {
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
