//! `batonctl make-mirror`: copies a key range to another cluster and then replicates its changes.

use std::ffi::OsString;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use baton_client::{Client, Delete, Get, Op, Put, Txn, Watch, WatchError};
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
again, and keys deleted from the source in the meantime remain at the destination.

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
const PAGE: i64 = 1000;
/// Maximum bytes of keys and values per transaction of the initial copy. Servers reject requests above 1.5 MiB.
const SIZE_MAX: usize = 1 << 20;
/// Interval between reports of the number of mirrored operations.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

impl Mirror {
    async fn report_progress(&self) -> Result<()> {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            output::print(format!("{}\n", self.copied.load(Ordering::Relaxed)))?;
            // The watch retries silently and forever, so probe the source to report an outage.
            let any = Get::prefix(&self.prefix).limit(1).keys_only();
            if let Err(error) = self.from.get(any).await {
                print_stderr(format_args!(
                    "batonctl: the source is unavailable; mirroring resumes when it responds: {error}"
                ));
            }
        }
    }

    async fn run(&self) -> Result<()> {
        if self.next.load(Ordering::Relaxed) <= 0 {
            let copied = self.copy_all().await?;
            self.next.store(copied + 1, Ordering::Relaxed);
        }
        let next = self.next.load(Ordering::Relaxed);
        let watch = Watch::prefix(&self.prefix).from(next).progress();
        let mut watcher = self.from.watch(watch).await.map_err(watch_failure)?;
        loop {
            let notification = watcher.next().await.map_err(watch_failure)?;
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

    /// Copies all keys under the prefix at a single revision, and returns that revision.
    async fn copy_all(&self) -> Result<i64> {
        let whole = Get::prefix(&self.prefix);
        let (mut from, end) = (whole.request.key.clone(), whole.request.range_end.clone());
        let mut revision = 0;
        loop {
            let page = Get::range(&from, &end).revision(revision).limit(PAGE);
            let found = self.from.get(page).await?;
            if revision == 0 {
                revision = found.header.map_or(0, |header| header.revision);
            }
            let (mut operations, mut size) = (Vec::new(), 0);
            for pair in &found.kvs {
                let more = pair.key.len() + pair.value.len();
                if operations.len() >= self.operations_max || size + more > SIZE_MAX {
                    self.write(&mut operations).await?;
                    size = 0;
                }
                size += more;
                operations.push(Op::from(Put::new(self.renamed(&pair.key), &pair.value)));
            }
            self.write(&mut operations).await?;
            let Some(last) = found.kvs.last().filter(|_| found.more) else {
                return Ok(revision);
            };
            let mut next = last.key.to_vec();
            next.push(0);
            from = next.into();
        }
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
}

fn watch_failure(error: WatchError) -> Failure {
    match error {
        WatchError::Compacted { .. } => {
            Failure::error("etcdserver: mvcc: required revision has been compacted")
        }
        WatchError::Failed(error) => error.into(),
        error => Failure::error(error.to_string()),
    }
}
