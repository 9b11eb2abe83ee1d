//! Closed-loop clients: each sends its next request when the last one is answered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use baton_client::{Client, Options, Raw};
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::watch_client::WatchClient;
use baton_proto::etcdserverpb::watch_request::RequestUnion;
use baton_proto::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tonic::Streaming;

use crate::stats::Latencies;
use crate::usage::{self, Usage};

/// Keys that a reader reads at a time.
const READ: u64 = 1000;

/// What clients do.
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
}

/// A round.
pub struct Load {
    pub kind: Kind,
    pub clients: usize,
    pub value_bytes: usize,
    pub keys: u64,
    /// Further clients that read many keys at a time, and are not counted.
    pub readers: usize,
    pub time: Duration,
}

/// What a round gave, or a part of it.
pub struct Outcome {
    pub latencies: Latencies,
    errors: u64,
    time: Duration,
}

/// What clients did.
#[derive(Default)]
struct Done {
    latencies: Latencies,
    errors: u64,
}

/// A round that goes on.
pub struct Running {
    started: Instant,
    /// What this process had used by then.
    own_before: Usage,
    clients: JoinSet<()>,
    /// What was done since the last part.
    done: Arc<Mutex<Done>>,
    last_part: Instant,
    /// What was done before that.
    before: Done,
}

impl Outcome {
    pub fn count(&self) -> usize {
        self.latencies.count()
    }

    pub fn per_second(&self) -> f64 {
        self.count() as f64 / self.time.as_secs_f64()
    }

    pub fn row(&self) -> String {
        format!(
            "{:>8.0} op/s  p50 {:>6.0} us  p99 {:>7.0} us  max {:>8.0} us  {} errors",
            self.per_second(),
            self.latencies.percentile_micros(50.0),
            self.latencies.percentile_micros(99.0),
            self.latencies.percentile_micros(100.0),
            self.errors,
        )
    }
}

/// Opens as many connections to each endpoint, and logs in on each if `options` name a user.
///
/// # Errors
/// If an endpoint cannot be reached.
pub async fn connect(endpoints: &[String], each: usize, options: &Options) -> Result<Vec<Raw>> {
    let mut connections = Vec::new();
    for endpoint in endpoints {
        for _ in 0..each {
            let client = Client::with_options([endpoint], options.clone())?;
            connections.push(client.raw().await?);
        }
    }
    Ok(connections)
}

impl Load {
    /// Puts what readers read.
    async fn fill(&self, connection: &Raw) -> Result<()> {
        let mut kv = KvClient::new(connection.clone());
        for n in 0..READ {
            let put = PutRequest {
                key: format!("read/{n:012}").into(),
                value: vec![b'v'; self.value_bytes].into(),
                ..PutRequest::default()
            };
            kv.put(put).await?;
        }
        Ok(())
    }

    /// # Errors
    /// If nothing succeeds.
    pub async fn run(&self, connections: &[Raw]) -> Result<Outcome> {
        self.start(connections).await?.end().await
    }

    /// # Errors
    /// If readers need keys, and the servers refuse them.
    pub async fn start(&self, connections: &[Raw]) -> Result<Running> {
        if self.readers > 0 {
            self.fill(&connections[0]).await?;
        }
        let own_before = Usage::own()?;
        let started = Instant::now();
        let until = started + self.time;
        for reader in 0..self.readers {
            let connection = connections[reader % connections.len()].clone();
            tokio::spawn(read_ranges(connection, until));
        }
        let done = Arc::new(Mutex::new(Done::default()));
        let mut clients = JoinSet::new();
        for client in 0..self.clients {
            let connection = connections[client % connections.len()].clone();
            clients.spawn(run_client(
                connection,
                client as u64,
                self.kind,
                self.value_bytes,
                self.keys,
                until,
                done.clone(),
            ));
        }
        Ok(Running {
            started,
            own_before,
            clients,
            done,
            last_part: started,
            before: Done::default(),
        })
    }
}

impl Running {
    /// What was done since the last call.
    pub fn part(&mut self) -> Outcome {
        let Done { latencies, errors } = std::mem::take(&mut *self.done.lock());
        self.before.latencies.add_all(&latencies);
        self.before.errors += errors;
        let now = Instant::now();
        Outcome {
            latencies,
            errors,
            time: now - std::mem::replace(&mut self.last_part, now),
        }
    }

    /// All that was done, when the time is over.
    ///
    /// # Errors
    /// If nothing succeeded.
    pub async fn end(mut self) -> Result<Outcome> {
        while let Some(ended) = self.clients.join_next().await {
            ended?;
        }
        self.part();
        let Done { latencies, errors } = self.before;
        if latencies.count() == 0 {
            bail!("nothing succeeded, {errors} errors");
        }
        let time = self.started.elapsed();
        let used = Usage::own()?.since(&self.own_before).cpu_micros;
        usage::warn_of_busy_clients("this load", used / 1e6 / time.as_secs_f64());
        Ok(Outcome {
            latencies,
            errors,
            time,
        })
    }
}

async fn run_client(
    connection: Raw,
    client: u64,
    kind: Kind,
    value_bytes: usize,
    keys: u64,
    until: Instant,
    done: Arc<Mutex<Done>>,
) {
    let value = Bytes::from(vec![b'v'; value_bytes]);
    // A linear congruential walk over the keys, different for each client.
    let mut place = client.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut n = 0_u64;
    let mut events = match kind {
        Kind::PutWatched => Some(watch(&connection, client).await),
        _ => None,
    };
    let mut kv = KvClient::new(connection);
    while Instant::now() < until {
        place = place
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let key = match kind {
            Kind::PutWatched => watched(client),
            _ => Bytes::from(format!("bench/{:012}", (place >> 20) % keys)),
        };
        let puts = match kind {
            Kind::Put | Kind::PutWatched => true,
            Kind::Mixed => n.is_multiple_of(4),
            Kind::Get | Kind::GetSerializable => false,
        };
        n += 1;
        let sent = Instant::now();
        let ok = if puts {
            let value = value.clone();
            let put = PutRequest {
                key,
                value,
                ..PutRequest::default()
            };
            match (kv.put(put).await, &mut events) {
                (Ok(_), Some(Ok(events))) => matches!(events.message().await, Ok(Some(_))),
                (put, None) => put.is_ok(),
                _ => false,
            }
        } else {
            let range = RangeRequest {
                key,
                serializable: kind == Kind::GetSerializable,
                ..RangeRequest::default()
            };
            kv.range(range).await.is_ok()
        };
        if ok {
            done.lock().latencies.add(sent.elapsed());
        } else {
            done.lock().errors += 1;
        }
    }
}

fn watched(client: u64) -> Bytes {
    format!("watched/{client}").into()
}

/// Watches the key of a client.
async fn watch(connection: &Raw, client: u64) -> Result<Streaming<WatchResponse>> {
    let create = WatchCreateRequest {
        key: watched(client),
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // The stream must not end on this side.
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut watch = WatchClient::new(connection.clone());
    let mut events = watch.watch(requests).await?.into_inner();
    events.message().await?;
    Ok(events)
}

async fn read_ranges(connection: Raw, until: Instant) {
    let mut kv = KvClient::new(connection).max_decoding_message_size(usize::MAX);
    while Instant::now() < until {
        let range = RangeRequest {
            key: "read/".into(),
            range_end: "read0".into(),
            ..RangeRequest::default()
        };
        let _ = kv.range(range).await;
    }
}
