//! `batonctl make-mirror`: copies a key range to another cluster and then replicates its changes.

use std::ffi::OsString;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use baton_client::{Client, Delete, Get, Op, Put, Txn, Watch, WatchError};
use baton_proto::mvccpb::KeyValue;
use baton_proto::mvccpb::event::EventType;
use bytes::Bytes;
use clap::Args;

use super::{bytes, text};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, print_stderr};
use crate::signals::{Signals, exit_code_for};

/// Continuously replicate keys to another cluster
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl make-mirror [options] <DESTINATION>",
    after_help = "\
Copies the existing keys, then replicates changes until it fails or is interrupted. Every 30
seconds, it prints the number of keys written and deleted at the destination. Leases are not copied.

On exit, it prints the --rev value to resume from. If you restart without --rev, all keys are copied
again, and keys deleted from the source in the meantime remain at the destination. If the source is
reset or restored from a backup, the command fails and leaves the destination as it is.

Example:
  batonctl make-mirror --prefix config/ --dest-prefix backup/config/ 10.0.0.9:2379"
)]
pub struct MakeMirror {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Replicate only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Skip the initial copy and replicate changes starting at this revision
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag)]
    rev: i64,
    /// Maximum number of operations per transaction at the destination
    #[arg(long, default_value = "128", value_parser = go::size_flag)]
    max_txn_ops: usize,
    /// Replace --prefix with this prefix at the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: OsString,
    /// Strip --prefix from keys at the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// User for the destination: NAME:PASSWORD, or NAME to prompt for the password
    #[arg(long)]
    dest_user: Option<String>,
    /// Password for --dest-user; the whole value of --dest-user is then the name
    #[arg(long)]
    dest_password: Option<String>,
}

impl MakeMirror {
    pub async fn run(self, context: &Context) -> Result<()> {
        let [destination] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "make-mirror takes one destination argument",
            ));
        };
        if self.no_dest_prefix && !self.dest_prefix.is_empty() {
            return Err(Failure::arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }
        let mut signals = Signals::for_ignored_terminations()?;
        let mirror = Mirror {
            from: context.client.clone(),
            to: context.flags.client_for(
                text(destination)?,
                self.dest_user.as_deref(),
                self.dest_password.as_deref(),
            )?,
            prefix: bytes(&self.prefix),
            // By default, keys keep their source prefix.
            dest_prefix: if self.dest_prefix.is_empty() && !self.no_dest_prefix {
                bytes(&self.prefix)
            } else {
                bytes(&self.dest_prefix)
            },
            operations_max: self.max_txn_ops.max(1),
            copied: AtomicU64::new(0),
            next: AtomicI64::new(self.rev),
        };
        let ended = tokio::select! {
            ended = mirror.run() => ended,
            failed = mirror.report_progress() => failed,
            signal = signals.next() => Err(Failure::silent(exit_code_for(signal))),
        };
        let next = mirror.next.load(Ordering::Relaxed);
        if next > 0 {
            print_stderr(format_args!("batonctl: to resume, pass --rev={next}"));
        }
        ended
    }
}

struct Mirror {
    from: Client,
    to: Client,
    prefix: Bytes,
    dest_prefix: Bytes,
    operations_max: usize,
    copied: AtomicU64,
    /// The destination has all changes before this revision. 0 until the initial copy is complete.
    next: AtomicI64,
}

/// Number of keys per range request.
const PAGE: usize = 1000;
/// Number of keys per keys-only request.
const LISTED_KEYS: i64 = 100_000;
/// Maximum bytes of keys and values per transaction of the initial copy. Servers reject requests above 1.5 MiB.
const SIZE_MAX: usize = 1 << 20;
/// Interval between reports of the number of mirrored operations.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

impl Mirror {
    async fn report_progress(&self) -> Result<()> {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            output::print(format!("{}\n", self.copied.load(Ordering::Relaxed)))?;
        }
    }

    async fn run(&self) -> Result<()> {
        let now = self
            .from
            .get(Get::prefix(&self.prefix).count_only())
            .await?;
        let now = now.header.map_or(0, |header| header.revision);
        let given = Some(self.next.load(Ordering::Relaxed)).filter(|next| *next > 0);
        let next = given.unwrap_or(now + 1);
        if next > now + 1 {
            print_stderr(format_args!(
                "batonctl: the source is only at revision {now}, so nothing is mirrored until it reaches --rev={next}; if it was reset or restored, restart without --rev"
            ));
        }
        // Watch before copying, so that a reset of the source during the copy is detected too.
        let watch = Watch::prefix(&self.prefix).from(next).progress();
        let watcher = self.from.watch(watch).await;
        let mut watcher = watcher.map_err(|error| self.watch_failure(error))?;
        if given.is_none() {
            self.copy_all(now).await?;
            self.next.store(next, Ordering::Relaxed);
        }
        loop {
            let notification = watcher.next().await;
            let notification = notification.map_err(|error| self.watch_failure(error))?;
            let mut operations = Vec::new();
            let mut revision = 0;
            for event in &notification.events {
                let pair = event.kv.clone().unwrap_or_default();
                let is_next = pair.mod_revision != revision;
                if is_next || operations.len() >= self.operations_max {
                    self.write(&mut operations).await?;
                }
                revision = pair.mod_revision;
                let key = self.renamed(&pair.key);
                operations.push(match event.r#type() {
                    EventType::Put => Op::from(Put::new(key, &pair.value)),
                    EventType::Delete => Op::from(Delete::key(key)),
                });
            }
            self.write(&mut operations).await?;
            self.next.fetch_max(revision + 1, Ordering::Relaxed);
        }
    }

    /// Copies all keys under the prefix as of `revision`.
    async fn copy_all(&self, revision: i64) -> Result<()> {
        let whole = Get::prefix(&self.prefix);
        let (mut from, end) = (whole.request.key.to_vec(), whole.request.range_end);
        loop {
            // A server counts all keys of a range, whatever the limit. Listing the keys first gives each page an exact range.
            let names = Get::range(&from, &end).revision(revision).keys_only();
            let names = self.from.get(names.limit(LISTED_KEYS)).await?;
            for page in names.kvs.chunks(PAGE) {
                let (Some(first), Some(last)) = (page.first(), page.last()) else {
                    continue;
                };
                from = [&last.key[..], b"\0"].concat();
                let page = Get::range(&first.key, &from).revision(revision);
                self.copy(&self.from.get(page).await?.kvs).await?;
            }
            if !names.more {
                return Ok(());
            }
        }
    }

    async fn copy(&self, pairs: &[KeyValue]) -> Result<()> {
        let (mut operations, mut size) = (Vec::new(), 0);
        for pair in pairs {
            let more = pair.key.len() + pair.value.len();
            if operations.len() >= self.operations_max || size + more > SIZE_MAX {
                self.write(&mut operations).await?;
                size = 0;
            }
            size += more;
            operations.push(Op::from(Put::new(self.renamed(&pair.key), &pair.value)));
        }
        self.write(&mut operations).await
    }

    fn renamed(&self, key: &[u8]) -> Vec<u8> {
        let rest = key.strip_prefix(self.prefix.as_ref()).unwrap_or(key);
        [self.dest_prefix.as_ref(), rest].concat()
    }

    /// Writes the operations in one transaction. Puts and deletes are idempotent, so replaying them gives the same final state.
    async fn write(&self, operations: &mut Vec<Op>) -> Result<()> {
        if operations.is_empty() {
            return Ok(());
        }
        let count = operations.len() as u64;
        let txn = operations.drain(..).fold(Txn::new(), Txn::then);
        self.to.txn(txn).await?;
        self.copied.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }

    fn watch_failure(&self, error: WatchError) -> Failure {
        match error {
            WatchError::Compacted { .. } => {
                Failure::error("etcdserver: mvcc: required revision has been compacted")
            }
            // The destination may now hold the only copy of the data, so it must not follow the source automatically.
            WatchError::Reset { reason } => {
                // There is no revision to resume from.
                self.next.store(0, Ordering::Relaxed);
                Failure::error(format!(
                    "the source was reset or restored from a backup: {reason}\nThe destination keeps the earlier keys. To mirror \
                     the new state, delete them and restart without --rev."
                ))
            }
            WatchError::Failed(error) => error.into(),
            error => Failure::error(error.to_string()),
        }
    }
}
