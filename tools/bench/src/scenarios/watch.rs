//! How soon everybody who watches a key hears of a change.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use baton_proto::etcdserverpb as pb;
use bytes::{Buf, BufMut, Bytes};
use pb::watch_request::RequestUnion;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::requests::PUT;
use crate::generator::{Figures, Meter};
use crate::grpc::{Connection, Stream};
use crate::target::Side;

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEY: Bytes = Bytes::from_static(b"watched");
const VALUE: usize = 256;

/// What watchers and the writer share.
struct Shared {
    meter: Arc<Meter>,
    began: Instant,
    /// Watchers that haven't seen the last value.
    missing: AtomicUsize,
    all_saw: Notify,
}

/// Puts a key again and again, each time when all watchers have seen the value before. Every event counts, and its latency
/// begins when the put is sent. Each watcher has a connection of its own.
///
/// # Errors
/// If a server refuses, or a watcher misses an event or sees one twice.
pub async fn fan_out(side: &Side, watchers: usize, time: Duration) -> Result<Figures> {
    let urls = side.urls();
    let shared = Arc::new(Shared {
        meter: Arc::default(),
        began: Instant::now(),
        missing: AtomicUsize::new(0),
        all_saw: Notify::new(),
    });
    let mut tasks = JoinSet::new();
    for connection in Connection::open_many(&urls, watchers).await? {
        let events = open(&connection).await?;
        tasks.spawn(follow(events, shared.clone()));
    }
    let writer = Connection::open(&urls[0]).await?;
    let meter = shared.meter.clone();
    let mut clients = JoinSet::new();
    clients.spawn(async move {
        let mut turn = 0;
        while !shared.meter.is_stopped() {
            turn += 1;
            shared.missing.store(watchers, Ordering::Relaxed);
            let mut value = Vec::with_capacity(VALUE);
            value.put_u64(turn);
            value.put_u64(shared.began.elapsed().as_nanos() as u64);
            value.resize(VALUE, b'v');
            let put = pb::PutRequest {
                key: KEY,
                value: value.into(),
                ..pb::PutRequest::default()
            };
            let _: pb::PutResponse = writer.call(PUT, &put).await?;
            tokio::select! {
                () = shared.all_saw.notified() => {}
                Some(ended) = tasks.join_next() => ended??,
            }
        }
        Ok(())
    });
    meter.measure(side, clients, time).await
}

async fn open(connection: &Connection) -> Result<Stream> {
    let create = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: KEY,
            ..pb::WatchCreateRequest::default()
        })),
    };
    let events = connection.stream(WATCH, &create).await?;
    let answer: pb::WatchResponse = events.next().await?;
    ensure!(answer.created, "no watch was made");
    Ok(events)
}

/// Returns only if something is wrong.
async fn follow(events: Stream, shared: Arc<Shared>) -> Result<()> {
    let mut seen = 0;
    loop {
        let answer: pb::WatchResponse = events.next().await?;
        if answer.canceled {
            bail!("a watch ended: {}", answer.cancel_reason);
        }
        for event in answer.events {
            let mut value = event.kv.context("an event without a key")?.value;
            ensure!(value.len() == VALUE, "an event with another value");
            let turn = value.get_u64();
            ensure!(turn == seen + 1, "event {turn} came after {seen}");
            seen = turn;
            let sent = shared.began + Duration::from_nanos(value.get_u64());
            shared.meter.done(sent);
            if shared.missing.fetch_sub(1, Ordering::Relaxed) == 1 {
                shared.all_saw.notify_one();
            }
        }
    }
}
