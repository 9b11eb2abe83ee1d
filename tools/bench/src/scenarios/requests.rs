//! Key-value workloads, closed loop or at a fixed rate, whose clients verify every response.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use baton_proto::etcdserverpb as pb;
use baton_recipes_core::{parse_decimal, txn};
use bytes::Bytes;
use pb::request_op::Request;
use pb::response_op::Response;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::generator::{Generator, Recorder, Sample};
use crate::grpc::Connection;
use crate::metric::Metrics;
use crate::rpc::{self, DELETE, PUT, RANGE, TXN, Transport, Watch};
use crate::target::Target;

/// Keys that are written before any scenario runs.
pub const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 256;
/// Keys per range request.
pub const RANGE_KEYS: u64 = 1_000;
/// Keys written before each batch of deletes.
const DELETED: u64 = 64_000;
/// The servers' default limit on operations per transaction.
pub const TXN_OPS: u64 = 128;

/// The operation that clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Puts.
    Put,
    /// Linearizable reads of one key.
    Get,
    /// Serializable reads of one key.
    GetSerializable,
    /// One put to three linearizable reads.
    Mixed,
    /// Puts, each followed by its event on a watch.
    PutWatched,
    #[value(skip)]
    Range,
    #[value(skip)]
    Delete,
    /// Increments one shared key by compare-and-swap.
    #[value(skip)]
    Add,
}

/// Number of clients, and of the connections that they share.
#[derive(Clone, Copy)]
pub struct Concurrency {
    pub clients: usize,
    pub connections: usize,
}

/// The parameters and shared state of one round's clients.
pub struct Workload {
    pub kind: Kind,
    pub clients: usize,
    pub connections: Vec<Transport>,
    pub keys: u64,
    pub value_bytes: usize,
    /// Every n-th operation of [`Kind::Mixed`] is a put.
    pub put_every: u64,
    pub mode: Mode,
}

/// How much clients assume about the cluster.
pub enum Mode {
    /// The cluster is healthy and its keys are prefilled. Clients use the connections round-robin, as etcd's do, and any
    /// error or wrong response fails the round.
    Verified {
        /// Highest revision that any client has seen of each key. A later linearizable read must not be older.
        newest: Vec<AtomicI64>,
    },
    /// The cluster may hold anything and its members may fail. Each client keeps its connection and counts errors.
    Unverified,
}

impl Workload {
    /// Connects a verified workload to `target`.
    pub async fn open(target: &Target, kind: Kind, concurrency: Concurrency) -> Result<Arc<Self>> {
        let connections = Connection::open_many(&target.urls(), concurrency.connections).await?;
        Ok(Arc::new(Self {
            kind,
            clients: concurrency.clients,
            connections: connections.into_iter().map(Transport::Minimal).collect(),
            keys: KEYS,
            value_bytes: VALUE_BYTES,
            put_every: 10,
            mode: Mode::Verified {
                newest: (0..KEYS).map(|_| AtomicI64::default()).collect(),
            },
        }))
    }

    pub fn clients(self: &Arc<Self>) -> impl Iterator<Item = Client> {
        (0..self.clients).map(|number| Client {
            workload: self.clone(),
            number,
            turn: 0,
            random: (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            revision: 0,
            sum: (0, 0),
            watch: None,
        })
    }

    /// Starts closed-loop clients, which send a request as soon as the previous one completes.
    pub fn start(self: &Arc<Self>, servers: Vec<u32>) -> Result<Generator> {
        let mut generator = Generator::new(servers)?;
        for client in self.clients() {
            generator.spawn(|recorder| client.run(recorder));
        }
        Ok(generator)
    }
}

pub fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}/{number:012}").into()
}

/// Returns a put whose value starts with its key, so that readers can verify it.
pub fn put_request(key: Bytes, value_bytes: usize) -> pb::PutRequest {
    let mut value = key.to_vec();
    value.resize(value_bytes, b'v');
    pb::PutRequest {
        key,
        value: value.into(),
        ..pb::PutRequest::default()
    }
}

/// Writes `count` keys, `batch` per transaction.
pub async fn fill(target: &Target, prefix: &'static str, count: u64, batch: u64) -> Result<()> {
    let connections = Connection::open_many(&target.urls(), 8).await?;
    let mut tasks = JoinSet::new();
    for (worker, connection) in connections.into_iter().enumerate() {
        tasks.spawn(async move {
            let mut from = worker as u64 * batch;
            while from < count {
                let puts = (from..count.min(from + batch))
                    .map(|number| put_request(key(prefix, number), VALUE_BYTES));
                let txn = txn::when(
                    Vec::new(),
                    puts.map(Request::RequestPut).map(txn::op).collect(),
                );
                let response: pb::TxnResponse = connection.call(TXN, &txn).await?;
                ensure!(
                    response.succeeded,
                    "a transaction without conditions failed"
                );
                from += 8 * batch;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Measures closed-loop clients.
pub async fn closed_loop(
    target: &Target,
    kind: Kind,
    concurrency: Concurrency,
    time: Duration,
) -> Result<Metrics> {
    if matches!(kind, Kind::Get | Kind::GetSerializable | Kind::Range) {
        settle(target).await?;
    }
    let workload = Workload::open(target, kind, concurrency).await?;
    if kind == Kind::Delete {
        return deletes(target, &workload, time).await;
    }
    workload.start(target.pids())?.measure(time).await
}

/// Measures deletes. When a client runs out of keys, the clock stops while they are written again.
async fn deletes(target: &Target, workload: &Arc<Workload>, time: Duration) -> Result<Metrics> {
    let batch = async |time| {
        fill(target, "delete", DELETED, TXN_OPS).await?;
        let mut generator = workload.start(target.pids())?;
        let sample = generator.sample(time).await?;
        generator.stop().await?;
        anyhow::Ok(sample)
    };
    // Warm-up.
    batch(time / 4).await?;
    let mut total = Sample::default();
    while total.time < time {
        total.merge(&batch(time - total.time).await?);
    }
    total.metrics()
}

/// Sends `rate` requests per second whether or not the servers keep up. Latency counts from the scheduled time, which
/// avoids coordinated omission.
pub async fn open_loop(
    target: &Target,
    kind: Kind,
    concurrency: Concurrency,
    rate: u32,
    time: Duration,
) -> Result<Metrics> {
    let workload = Workload::open(target, kind, concurrency).await?;
    let mut generator = Generator::new(target.pids())?;
    let mut queues = Vec::new();
    for mut client in workload.clients() {
        let (queue, mut scheduled) = mpsc::unbounded_channel();
        queues.push(queue);
        generator.spawn(|recorder| async move {
            while let Some(due) = scheduled.recv().await {
                client.step().await?;
                recorder.complete(due);
                if recorder.is_stopped() {
                    break;
                }
            }
            Ok(())
        });
    }
    let recorder = generator.recorder();
    // Tokio's timers have millisecond resolution, so a thread does the pacing.
    std::thread::spawn(move || {
        let started = Instant::now();
        for (turn, queue) in (0..).zip(queues.iter().cycle()) {
            let due = started + Duration::from_secs(1) * turn / rate;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            recorder.schedule(due);
            if queue.send(due).is_err() {
                break;
            }
        }
    });
    generator.measure(time).await
}

/// Grants and revokes a lease before reads are measured. Until etcd 3.4 commits something other than keys, it copies the
/// buffer of its last write burst for every read.
async fn settle(target: &Target) -> Result<()> {
    /// Longer than etcd's backend commit interval.
    const COMMITTED: Duration = Duration::from_millis(150);
    let connection = Connection::open(&target.urls()[0]).await?;
    tokio::time::sleep(COMMITTED).await;
    let lease = rpc::grant(&connection, rpc::LONG_TTL).await?;
    tokio::time::sleep(COMMITTED).await;
    rpc::revoke(&connection, lease).await
}

/// One client of a [`Workload`].
pub struct Client {
    workload: Arc<Workload>,
    number: usize,
    turn: u64,
    /// State of the linear congruential generator that picks keys.
    random: u64,
    /// Highest revision seen in a linearizable response.
    revision: i64,
    /// Last known value and revision of the shared counter.
    sum: (u64, i64),
    /// For [`Kind::PutWatched`].
    watch: Option<Watch>,
}

impl Client {
    async fn run(mut self, recorder: Arc<Recorder>) -> Result<()> {
        if self.workload.kind == Kind::PutWatched {
            // Without a watch, every operation counts as an error.
            self.watch = self.connection().watch(self.watched_key()).await.ok();
        }
        while !recorder.is_stopped() {
            let sent = Instant::now();
            match self.step().await {
                Ok(true) => recorder.complete(sent),
                Ok(false) => break,
                Err(_) if matches!(self.workload.mode, Mode::Unverified) => recorder.fail().await,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn connection(&self) -> &Transport {
        let index = match self.workload.mode {
            Mode::Verified { .. } => self.number + self.turn as usize,
            Mode::Unverified => self.number,
        };
        let connections = &self.workload.connections;
        &connections[index % connections.len()]
    }

    /// Performs one operation. Returns `false` if the client has run out of work.
    pub async fn step(&mut self) -> Result<bool> {
        self.turn += 1;
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let number = (self.random >> 20) % self.workload.keys;
        match self.workload.kind {
            Kind::Put => self.put(number).await?,
            Kind::Mixed if self.turn.is_multiple_of(self.workload.put_every) => {
                self.put(number).await?
            }
            Kind::Get | Kind::Mixed => self.get(number, false).await?,
            Kind::GetSerializable => self.get(number, true).await?,
            Kind::PutWatched => self.put_watched().await?,
            Kind::Range => self.range(number.min(KEYS - RANGE_KEYS)).await?,
            Kind::Delete => return self.delete().await,
            Kind::Add => self.add().await?,
        }
        Ok(true)
    }

    /// Checks that the revisions of linearizable responses never go back.
    fn advance(&mut self, header: Option<pb::ResponseHeader>) -> Result<()> {
        let revision = header.map_or(0, |header| header.revision);
        ensure!(
            revision >= self.revision,
            "the revision went back to {revision} after {}",
            self.revision
        );
        self.revision = revision;
        Ok(())
    }

    async fn put(&mut self, number: u64) -> Result<()> {
        let put = put_request(key("bench", number), self.workload.value_bytes);
        let response: pb::PutResponse = self.connection().call(PUT, &put).await?;
        let Mode::Verified { newest } = &self.workload.mode else {
            return Ok(());
        };
        let revision = rpc::revision(response.header)?;
        ensure!(
            revision != self.revision,
            "a put did not advance the revision"
        );
        newest[number as usize].fetch_max(revision, Ordering::Relaxed);
        self.advance(response.header)
    }

    fn watched_key(&self) -> Bytes {
        format!("watched/{}", self.number).into()
    }

    async fn put_watched(&mut self) -> Result<()> {
        let put = put_request(self.watched_key(), self.workload.value_bytes);
        let _: pb::PutResponse = self.connection().call(PUT, &put).await?;
        self.watch
            .as_mut()
            .context("the watch was not created")?
            .next()
            .await?;
        Ok(())
    }

    async fn get(&mut self, number: u64, serializable: bool) -> Result<()> {
        let get = pb::RangeRequest {
            key: key("bench", number),
            serializable,
            ..pb::RangeRequest::default()
        };
        let newest = match &self.workload.mode {
            Mode::Verified { newest } => Some(&newest[number as usize]),
            Mode::Unverified => None,
        };
        let before = newest.map_or(0, |newest| newest.load(Ordering::Relaxed));
        let response: pb::RangeResponse = self.connection().call(RANGE, &get).await?;
        let Some(newest) = newest else { return Ok(()) };
        let [found] = &response.kvs[..] else {
            anyhow::bail!("expected one key, got {}", response.kvs.len());
        };
        ensure!(
            found.key == get.key
                && found.value.len() == VALUE_BYTES
                && found.value.starts_with(&get.key),
            "read the value of another key"
        );
        if !serializable {
            let revision = found.mod_revision;
            ensure!(
                revision >= before,
                "stale read: revision {revision} after {before}"
            );
            newest.fetch_max(revision, Ordering::Relaxed);
            self.advance(response.header)?;
        }
        Ok(())
    }

    async fn range(&mut self, first: u64) -> Result<()> {
        let range = pb::RangeRequest {
            key: key("bench", first),
            range_end: key("bench", first + RANGE_KEYS),
            ..pb::RangeRequest::default()
        };
        let response: pb::RangeResponse = self.connection().call(RANGE, &range).await?;
        ensure!(
            response.kvs.len() as u64 == RANGE_KEYS
                && response.kvs.iter().all(|kv| kv.value.starts_with(&kv.key))
                && response.kvs.is_sorted_by(|a, b| a.key < b.key),
            "the range does not match the keys that were written"
        );
        self.advance(response.header)
    }

    async fn delete(&mut self) -> Result<bool> {
        let number = (self.turn - 1) * self.workload.clients as u64 + self.number as u64;
        if number >= DELETED {
            return Ok(false);
        }
        let delete = pb::DeleteRangeRequest {
            key: key("delete", number),
            ..pb::DeleteRangeRequest::default()
        };
        let response: pb::DeleteRangeResponse = self.connection().call(DELETE, &delete).await?;
        ensure!(response.deleted == 1, "the key to delete did not exist");
        self.advance(response.header)?;
        Ok(true)
    }

    async fn add(&mut self) -> Result<()> {
        let key = Bytes::from_static(b"sum");
        loop {
            let (sum, from) = self.sum;
            let swap = txn::compare_and_swap(&key, from, (sum + 1).to_string().into());
            let txn = txn::or_get(swap, &key);
            let response: pb::TxnResponse = self.connection().call(TXN, &txn).await?;
            self.advance(response.header)?;
            if response.succeeded {
                self.sum = (sum + 1, self.revision);
                return Ok(());
            }
            let found = response
                .responses
                .into_iter()
                .next()
                .and_then(|r| r.response);
            let Some(Response::ResponseRange(found)) = found else {
                anyhow::bail!("the transaction has no range response");
            };
            let found = found.kvs.first();
            let found = found.map(|kv| (parse_decimal(&kv.value), kv.mod_revision));
            let Some((Some(number), revision)) = found else {
                anyhow::bail!("the counter key is missing");
            };
            ensure!(number > sum && revision > from, "the counter decreased");
            self.sum = (number, revision);
        }
    }
}
