//! Lock holders that each behave like a process with an SDK. They run in several child processes, more if the open file limit requires it.

mod call;
pub mod http;
pub mod process;
mod session;
mod transport;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use baton_client::{Client, Get};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::holders::{Counts, Lost, PREFIX};

const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Descriptors that a member reserves or uses for files, threads and peers.
const RESERVED_FILES: u64 = 300;
/// The renewal connection, the stream, and a hedge or failback probe.
const FILES_PER_CLIENT: u64 = 3;
/// On saturated cores, one thread's share of the CPU time is too small for the handshakes of a failover. Real clients have a process each.
const PROCESSES_MIN: usize = 4;

#[derive(Clone, Serialize, Deserialize)]
pub struct Plan {
    /// Numbers of the clients, which name their locks.
    pub clients: Range<u32>,
    pub endpoints: Vec<SocketAddr>,
    pub ca: Option<PathBuf>,
    /// User and password.
    pub credentials: Option<(String, String)>,
    pub ttl: Duration,
    pub watch_every: u32,
    pub setup_limit: Duration,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    counts: Counts,
    /// Connection attempts, including the refused ones.
    dials: u64,
    is_set_up: bool,
    /// Longest time between two successful renewals of a session since the previous report.
    longest_gap: Duration,
    streams: BTreeMap<SocketAddr, usize>,
}

/// Running clients. Dropping it kills their processes.
pub struct Fleet(Vec<Generator>);

struct Generator {
    child: Child,
    latest: Arc<Mutex<Report>>,
    reader: JoinHandle<Result<()>>,
}

/// Returns the number of connections that fit in one process.
pub fn connections_max() -> u64 {
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    limit.saturating_sub(RESERVED_FILES).max(FILES_PER_CLIENT)
}

impl Generator {
    fn start(plan: &Plan) -> Result<Self> {
        let mut child = Command::new(std::env::current_exe()?)
            .args(["session-clients", &serde_json::to_string(plan)?])
            // A backtrace for each failed attempt would be expensive during a failover.
            .env("RUST_LIB_BACKTRACE", "0")
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("no pipe")?).lines();
        let latest = Arc::<Mutex<Report>>::default();
        let shared = latest.clone();
        let reader = tokio::spawn(async move {
            while let Some(line) = lines.next_line().await? {
                let (mut report, mut latest): (Report, _) =
                    (serde_json::from_str(&line)?, shared.lock());
                report.longest_gap = report.longest_gap.max(latest.longest_gap);
                *latest = report;
            }
            Ok(())
        });
        Ok(Self {
            child,
            latest,
            reader,
        })
    }
}

impl Fleet {
    pub fn start(plan: &Plan) -> Result<Self> {
        let total = plan.clients.len();
        let processes = total.div_ceil(usize::try_from(connections_max() / FILES_PER_CLIENT)?);
        let share = total.div_ceil(processes.max(PROCESSES_MIN));
        let generators = plan.clients.clone().step_by(share).map(|first| {
            let clients = first..plan.clients.end.min(first + u32::try_from(share)?);
            Generator::start(&Plan {
                clients,
                ..plan.clone()
            })
        });
        generators.collect::<Result<_>>().map(Self)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.0.iter().filter_map(|it| it.child.id()).collect()
    }

    pub fn counts(&self) -> Counts {
        let mut total = Counts::default();
        for generator in &self.0 {
            let counts = generator.latest.lock().counts;
            total.acquired += counts.acquired;
            total.expired += counts.expired;
            total.renewals += counts.renewals;
        }
        total
    }

    pub fn dials(&self) -> u64 {
        self.0.iter().map(|it| it.latest.lock().dials).sum()
    }

    /// Returns the number of open WatchSession streams at `endpoint`.
    pub fn streams(&self, endpoint: SocketAddr) -> usize {
        let streams = |it: &Generator| it.latest.lock().streams.get(&endpoint).copied();
        self.0.iter().filter_map(streams).sum()
    }

    /// Waits until every client has acquired its lock or failed, or for the plan's `setup_limit`.
    pub async fn acquired(&self) {
        for generator in &self.0 {
            while !generator.latest.lock().is_set_up && !generator.reader.is_finished() {
                sleep(REPORT_INTERVAL).await;
            }
        }
    }

    /// Returns the longest time that a session went without a successful renewal since the previous call.
    pub fn take_longest_gap(&self) -> Duration {
        let take = |it: &Generator| std::mem::take(&mut it.latest.lock().longest_gap);
        self.0.iter().map(take).max().unwrap_or_default()
    }

    /// Counts the sessions that their clients have given up, and the locks that the cluster no longer has. Each client creates
    /// one key and never reacquires it, so the number of keys shows every loss.
    pub async fn lost(&self, client: &Client) -> Result<Lost> {
        ensure!(
            self.0.iter().all(|it| !it.reader.is_finished()),
            "a process of the generator exited"
        );
        let counts = self.counts();
        let held = client.get(Get::prefix(PREFIX).count_only()).await?.count;
        Ok(Lost {
            leases: counts.expired,
            locks: counts.acquired.saturating_sub(usize::try_from(held)?),
        })
    }
}
