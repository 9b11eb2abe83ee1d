//! Clients that read and write keys, and check what they are told.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::leases;
use crate::generator::{Figures, Measured, Meter};
use crate::grpc::Connection;
use crate::target::Side;

pub const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
const TXN: &str = "/etcdserverpb.KV/Txn";

/// Keys that are there before anything is measured.
pub const KEYS: u64 = 10_000;
const VALUE: usize = 256;
/// Keys of a range.
const RANGE_KEYS: u64 = 1_000;
/// Keys that are there to be deleted, until more are put.
const DELETED: u64 = 64_000;
/// Operations of a transaction, at most, unless a server is told otherwise.
pub const TXN_OPS: u64 = 128;

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Put,
    Get,
    GetSerializable,
    /// Nine linearizable reads to one put.
    Mixed,
    Range,
    Delete,
    /// Adds one to a number that all clients add to.
    Add,
}

/// Clients and the connections they share.
#[derive(Clone, Copy)]
pub struct Crowd {
    pub clients: usize,
    pub connections: usize,
}

fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}/{number:012}").into()
}

/// Begins with its key, so that readers know whose it is.
fn value(key: &[u8]) -> Bytes {
    let mut value = key.to_vec();
    value.resize(VALUE, b'v');
    value.into()
}

/// Puts so many keys, `at_once` in each transaction.
///
/// # Errors
/// If a server refuses.
pub async fn fill(side: &Side, prefix: &'static str, count: u64, at_once: u64) -> Result<()> {
    let connections = Connection::open_many(&side.urls(), 8).await?;
    let mut tasks = JoinSet::new();
    for (worker, connection) in connections.into_iter().enumerate() {
        tasks.spawn(async move {
            let mut from = worker as u64 * at_once;
            while from < count {
                let puts = (from..count.min(from + at_once)).map(|number| {
                    let key = key(prefix, number);
                    Request::RequestPut(pb::PutRequest {
                        value: value(&key),
                        key,
                        ..pb::PutRequest::default()
                    })
                });
                let txn = pb::TxnRequest {
                    success: puts
                        .map(|put| pb::RequestOp { request: Some(put) })
                        .collect(),
                    ..pb::TxnRequest::default()
                };
                let answer: pb::TxnResponse = connection.call(TXN, &txn).await?;
                ensure!(answer.succeeded, "a transaction without conditions failed");
                from += 8 * at_once;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Puts a key.
///
/// # Errors
/// If the server refuses or is gone.
pub async fn put_once(connection: &Connection, key: &'static str) -> Result<()> {
    let put = pb::PutRequest {
        key: key.into(),
        ..pb::PutRequest::default()
    };
    let _: pb::PutResponse = connection.call(PUT, &put).await?;
    Ok(())
}

/// The revision that this member itself is at.
///
/// # Errors
/// If the server refuses or is gone.
pub async fn revision(connection: &Connection) -> Result<i64> {
    let get = pb::RangeRequest {
        key: "any".into(),
        serializable: true,
        ..pb::RangeRequest::default()
    };
    let answer: pb::RangeResponse = connection.call(RANGE, &get).await?;
    Ok(answer.header.map_or(0, |header| header.revision))
}

/// Has clients do one thing after another.
///
/// # Errors
/// If a server refuses, or an answer is wrong.
pub async fn closed_loop(side: &Side, kind: Kind, crowd: Crowd, time: Duration) -> Result<Figures> {
    if matches!(kind, Kind::Get | Kind::GetSerializable | Kind::Range) {
        settle(side).await?;
    }
    let shared = Shared::open(side, crowd).await?;
    if kind == Kind::Delete {
        return deletes(side, crowd, &shared, time).await;
    }
    let meter = Arc::new(Meter::default());
    let clients = start(kind, crowd, &shared, &meter);
    meter.measure(side, clients, time).await
}

/// Has clients delete keys. Whenever one has none left, all are put anew, which doesn't count.
async fn deletes(
    side: &Side,
    crowd: Crowd,
    shared: &Arc<Shared>,
    time: Duration,
) -> Result<Figures> {
    let some = async |time| {
        fill(side, "delete", DELETED, TXN_OPS).await?;
        let meter = Arc::new(Meter::default());
        let mut clients = start(Kind::Delete, crowd, shared, &meter);
        let measured = meter.stretch(side, &mut clients, time).await?;
        meter.stop(clients).await?;
        anyhow::Ok(measured)
    };
    // Everything gets going.
    some(time / 4).await?;
    let mut all = Measured::default();
    while all.time < time {
        all.add(&some(time - all.time).await?);
    }
    all.figures()
}

/// Clients that act until the meter is stopped, or there is nothing left to do.
fn start(
    kind: Kind,
    crowd: Crowd,
    shared: &Arc<Shared>,
    meter: &Arc<Meter>,
) -> JoinSet<Result<()>> {
    let mut clients = JoinSet::new();
    for number in 0..crowd.clients {
        let mut client = Client::new(kind, number, crowd.clients, shared.clone());
        let meter = meter.clone();
        clients.spawn(async move {
            while !meter.is_stopped() {
                let sent = Instant::now();
                if !client.act().await? {
                    break;
                }
                meter.done(sent);
            }
            Ok(())
        });
    }
    clients
}

/// Has clients do `rate` things a second, whether or not the servers keep up. Latencies count from when each was due, and
/// what is unanswered in the end counts, too.
///
/// # Errors
/// As for [`closed_loop`].
pub async fn open_loop(
    side: &Side,
    kind: Kind,
    crowd: Crowd,
    rate: u32,
    time: Duration,
) -> Result<Figures> {
    let shared = Shared::open(side, crowd).await?;
    let meter = Arc::new(Meter::default());
    let mut clients = JoinSet::new();
    let mut orders = Vec::new();
    for number in 0..crowd.clients {
        let mut client = Client::new(kind, number, crowd.clients, shared.clone());
        let meter = meter.clone();
        let (order, mut due) = mpsc::unbounded_channel();
        orders.push(order);
        clients.spawn(async move {
            while let Some(due) = due.recv().await {
                client.act().await?;
                meter.done(due);
                if meter.is_stopped() {
                    break;
                }
            }
            Ok(())
        });
    }
    let noting = meter.clone();
    // A thread sleeps more precisely than a runtime, which counts in milliseconds.
    std::thread::spawn(move || {
        let began = Instant::now();
        for (turn, order) in (0..).zip(orders.iter().cycle()) {
            let due = began + Duration::from_secs(1) * turn / rate;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            noting.due(due);
            if order.send(due).is_err() {
                break;
            }
        }
    });
    meter.measure(side, clients, time).await
}

/// Has the last burst of writes forgotten before reads are measured. Until it has committed something else than keys, etcd
/// 3.4 copies the whole buffer of that burst for every read.
async fn settle(side: &Side) -> Result<()> {
    /// Longer than etcd waits with a commit.
    const COMMITTED: Duration = Duration::from_millis(150);
    let connection = Connection::open(&side.urls()[0]).await?;
    tokio::time::sleep(COMMITTED).await;
    let lease = leases::grant(&connection).await?;
    tokio::time::sleep(COMMITTED).await;
    leases::revoke(&connection, lease).await
}

/// What the clients of a round share.
pub struct Shared {
    connections: Vec<Connection>,
    /// The last revision of each key that anybody was told of. No linearizable read that begins later may be older.
    newest: Vec<AtomicI64>,
}

impl Shared {
    /// # Errors
    /// If nobody listens.
    pub async fn open(side: &Side, crowd: Crowd) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            connections: Connection::open_many(&side.urls(), crowd.connections).await?,
            newest: (0..KEYS).map(|_| AtomicI64::default()).collect(),
        }))
    }
}

/// One of many that do the same.
pub struct Client {
    kind: Kind,
    shared: Arc<Shared>,
    number: usize,
    /// How many clients there are.
    of: usize,
    turn: u64,
    /// A walk over the keys, different for each client.
    place: u64,
    /// The revision it knows of. No answer may be older.
    revision: i64,
    /// The sum that it knows of, and its revision.
    sum: (u64, i64),
}

impl Client {
    /// The client with this number, `of` so many.
    pub fn new(kind: Kind, number: usize, of: usize, shared: Arc<Shared>) -> Self {
        Self {
            kind,
            shared,
            number,
            of,
            turn: 0,
            place: (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            revision: 0,
            sum: (0, 0),
        }
    }

    /// As etcd's clients do: each request goes to the next member.
    fn connection(&self) -> &Connection {
        let next = self.number + self.turn as usize;
        let connections = &self.shared.connections;
        &connections[next % connections.len()]
    }

    /// Does one thing. `false` if there is nothing left to do.
    ///
    /// # Errors
    /// If a server refuses, or the answer is wrong.
    pub async fn act(&mut self) -> Result<bool> {
        self.turn += 1;
        self.place = self
            .place
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let number = (self.place >> 20) % KEYS;
        match self.kind {
            Kind::Put => self.put(number).await?,
            Kind::Get => self.get(number, false).await?,
            Kind::GetSerializable => self.get(number, true).await?,
            Kind::Mixed if self.turn.is_multiple_of(10) => self.put(number).await?,
            Kind::Mixed => self.get(number, false).await?,
            Kind::Range => self.range(number.min(KEYS - RANGE_KEYS)).await?,
            Kind::Delete => return self.delete().await,
            Kind::Add => self.add().await?,
        }
        Ok(true)
    }

    /// Every answer of a linearizable request is at least as new as the one before.
    fn advance(&mut self, header: Option<pb::ResponseHeader>) -> Result<()> {
        let revision = header.map_or(0, |header| header.revision);
        ensure!(
            revision >= self.revision,
            "revision {revision} after {}",
            self.revision
        );
        self.revision = revision;
        Ok(())
    }

    fn newest(&self, number: u64) -> &AtomicI64 {
        &self.shared.newest[number as usize]
    }

    async fn put(&mut self, number: u64) -> Result<()> {
        let key = key("bench", number);
        let put = pb::PutRequest {
            value: value(&key),
            key,
            ..pb::PutRequest::default()
        };
        let answer: pb::PutResponse = self.connection().call(PUT, &put).await?;
        let before = self.revision;
        self.advance(answer.header)?;
        ensure!(self.revision > before, "a put made no revision");
        self.newest(number)
            .fetch_max(self.revision, Ordering::Relaxed);
        Ok(())
    }

    async fn get(&mut self, number: u64, serializable: bool) -> Result<()> {
        let get = pb::RangeRequest {
            key: key("bench", number),
            serializable,
            ..pb::RangeRequest::default()
        };
        let newest = self.newest(number).load(Ordering::Relaxed);
        let answer: pb::RangeResponse = self.connection().call(RANGE, &get).await?;
        let [found] = &answer.kvs[..] else {
            anyhow::bail!("{} keys instead of one", answer.kvs.len());
        };
        ensure!(
            found.key == get.key && found.value.len() == VALUE && found.value.starts_with(&get.key),
            "another key's value"
        );
        if !serializable {
            let revision = found.mod_revision;
            ensure!(
                revision >= newest,
                "a value of revision {revision} after one of {newest}"
            );
            self.newest(number).fetch_max(revision, Ordering::Relaxed);
            self.advance(answer.header)?;
        }
        Ok(())
    }

    async fn range(&mut self, first: u64) -> Result<()> {
        let range = pb::RangeRequest {
            key: key("bench", first),
            range_end: key("bench", first + RANGE_KEYS),
            ..pb::RangeRequest::default()
        };
        let answer: pb::RangeResponse = self.connection().call(RANGE, &range).await?;
        ensure!(
            answer.kvs.len() as u64 == RANGE_KEYS
                && answer.kvs.iter().all(|kv| kv.value.starts_with(&kv.key))
                && answer.kvs.is_sorted_by(|a, b| a.key < b.key),
            "not the keys that were put"
        );
        self.advance(answer.header)
    }

    async fn delete(&mut self) -> Result<bool> {
        let number = (self.turn - 1) * self.of as u64 + self.number as u64;
        if number >= DELETED {
            return Ok(false);
        }
        let delete = pb::DeleteRangeRequest {
            key: key("delete", number),
            ..pb::DeleteRangeRequest::default()
        };
        let answer: pb::DeleteRangeResponse = self.connection().call(DELETE, &delete).await?;
        ensure!(answer.deleted == 1, "a key was gone before it was deleted");
        self.advance(answer.header)?;
        Ok(true)
    }

    async fn add(&mut self) -> Result<()> {
        let key = Bytes::from_static(b"sum");
        loop {
            let (sum, from) = self.sum;
            let compare = pb::Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(from)),
                ..pb::Compare::default()
            };
            let put = Request::RequestPut(pb::PutRequest {
                key: key.clone(),
                value: (sum + 1).to_string().into(),
                ..pb::PutRequest::default()
            });
            let get = Request::RequestRange(pb::RangeRequest {
                key: key.clone(),
                ..pb::RangeRequest::default()
            });
            let txn = pb::TxnRequest {
                compare: vec![compare],
                success: vec![pb::RequestOp { request: Some(put) }],
                failure: vec![pb::RequestOp { request: Some(get) }],
            };
            let answer: pb::TxnResponse = self.connection().call(TXN, &txn).await?;
            self.advance(answer.header)?;
            if answer.succeeded {
                self.sum = (sum + 1, self.revision);
                return Ok(());
            }
            let found = answer.responses.into_iter().next().and_then(|r| r.response);
            let Some(Response::ResponseRange(found)) = found else {
                anyhow::bail!("no answer to the get of a transaction");
            };
            let found = found.kvs.first().map(|kv| {
                let number = std::str::from_utf8(&kv.value)
                    .ok()
                    .and_then(|n| n.parse().ok());
                (number, kv.mod_revision)
            });
            let Some((Some(number), revision)) = found else {
                anyhow::bail!("the sum is gone");
            };
            ensure!(number > sum && revision > from, "the sum went back");
            self.sum = (number, revision);
        }
    }
}
