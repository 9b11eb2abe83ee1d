//! Watch fan-out: the latency from a put to its event at each of many watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use baton_proto::etcdserverpb as pb;
use bytes::{Buf, BufMut, Bytes};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::generator::{Generator, Recorder};
use crate::grpc::{Connection, Stream};
use crate::metric::Metrics;
use crate::rpc::{self, PUT};
use crate::target::Target;

const KEY: Bytes = Bytes::from_static(b"watched");
const VALUE: usize = 256;

/// State shared by the writer and the watchers.
struct Shared {
    recorder: Arc<Recorder>,
    started: Instant,
    /// Watchers that haven't seen the last value.
    missing: AtomicUsize,
    all_received: Notify,
}

/// Rewrites a key each time all watchers have received its previous value. Each event is one operation, timed from the
/// sending of the put. Each watcher has its own connection.
pub async fn fan_out(target: &Target, watchers: usize, time: Duration) -> Result<Metrics> {
    let urls = target.urls();
    let mut generator = Generator::new(target.pids())?;
    let shared = Arc::new(Shared {
        recorder: generator.recorder(),
        started: Instant::now(),
        missing: AtomicUsize::new(0),
        all_received: Notify::new(),
    });
    let mut tasks = JoinSet::new();
    for connection in Connection::open_many(&urls, watchers).await? {
        let events = rpc::watch(&connection, KEY, 0).await?;
        tasks.spawn(follow(events, shared.clone()));
    }
    let writer = Connection::open(&urls[0]).await?;
    generator.spawn(|_| async move {
        let mut turn = 0;
        while !shared.recorder.is_stopped() {
            turn += 1;
            shared.missing.store(watchers, Ordering::Relaxed);
            let mut value = Vec::with_capacity(VALUE);
            value.put_u64(turn);
            value.put_u64(shared.started.elapsed().as_nanos() as u64);
            value.resize(VALUE, b'v');
            let put = pb::PutRequest {
                key: KEY,
                value: value.into(),
                ..pb::PutRequest::default()
            };
            let _: pb::PutResponse = writer.call(PUT, &put).await?;
            tokio::select! {
                () = shared.all_received.notified() => {}
                Some(ended) = tasks.join_next() => ended??,
            }
        }
        Ok(())
    });
    generator.measure(time).await
}

/// Records events until one is missing or duplicated, or the watch fails.
async fn follow(events: Stream, shared: Arc<Shared>) -> Result<()> {
    let mut seen = 0;
    loop {
        let response: pb::WatchResponse = events.next().await?;
        if response.canceled {
            bail!("a watch ended: {}", response.cancel_reason);
        }
        for event in response.events {
            let mut value = event.kv.context("the event has no key")?.value;
            ensure!(value.len() == VALUE, "the event has an unexpected value");
            let turn = value.get_u64();
            ensure!(turn == seen + 1, "event {turn} came after {seen}");
            seen = turn;
            let sent = shared.started + Duration::from_nanos(value.get_u64());
            shared.recorder.complete(sent);
            if shared.missing.fetch_sub(1, Ordering::Relaxed) == 1 {
                shared.all_received.notify_one();
            }
        }
    }
}
