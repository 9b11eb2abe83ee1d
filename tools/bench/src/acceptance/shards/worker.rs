//! A worker with a connection and a session of its own. It releases a shard as soon as it is asked to.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::ledger::Ledger;
use super::{GROUP, call_with_retries};
use crate::grpc::Connection;
use crate::rpc::{ACQUIRE, CLOSE_SESSION, OPEN_SESSION, RELEASE_HOLD, RENEW_SESSION};

const SYNC: &str = "/baton.v1.Baton/SyncShards";
const RELEASE_SHARDS: &str = "/baton.v1.Baton/ReleaseShards";
/// ID of the hold that is the worker's membership.
const HOLD: u64 = 1;
/// Maximum number of shards in one release, because this gRPC client sends only small requests.
const RELEASE_BATCH: usize = 128;

struct Worker {
    number: usize,
    id: String,
    connection: Connection,
    session: i64,
    ledger: Arc<Mutex<Ledger>>,
}

/// Works in the group until `departure` completes, then hands off all shards. A failed call after the join is an error.
pub async fn run(
    number: usize,
    url: String,
    ttl: Duration,
    ledger: Arc<Mutex<Ledger>>,
    departure: oneshot::Receiver<()>,
) -> Result<()> {
    let (id, connection) = (format!("worker-{number}"), Connection::open(&url).await?);
    let request = pb::OpenSessionRequest {
        ttl_ms: u32::try_from(ttl.as_millis())?,
        label: id.clone(),
    };
    let opened: pb::OpenSessionResponse =
        call_with_retries(&connection, OPEN_SESSION, &request).await?;
    let session = opened.session;
    let worker = Worker {
        number,
        id,
        connection,
        session,
        ledger,
    };
    let membership = async {
        worker.join().await.context("cannot join")?;
        tokio::try_join!(worker.sync(), worker.leave(departure))
    };
    tokio::select! {
        ended = membership => ended?,
        Err(error) = worker.renew(ttl) => return Err(error.context("cannot renew a session")),
    };
    let request = pb::CloseSessionRequest { session };
    worker
        .connection
        .call_and_discard(CLOSE_SESSION, &request)
        .await
}

impl Worker {
    async fn join(&self) -> Result<()> {
        let request = pb::AcquireRequest {
            session: self.session,
            id: HOLD,
            what: Some(What::ShardGroup(GROUP.to_owned())),
            worker: Some(pb::ShardWorker {
                id: self.id.clone(),
                address: format!("{}.example.org:8080", self.id),
                weight: 1,
            }),
            ..Default::default()
        };
        let _: pb::HoldStatus = call_with_retries(&self.connection, ACQUIRE, &request).await?;
        Ok(())
    }

    async fn leave(&self, departure: oneshot::Receiver<()>) -> Result<()> {
        departure.await?;
        let request = pb::ReleaseHoldRequest {
            session: self.session,
            id: HOLD,
            ..Default::default()
        };
        let released = self.connection.call_and_discard(RELEASE_HOLD, &request);
        released.await.context("cannot leave")
    }

    async fn renew(&self, ttl: Duration) -> Result<Infallible> {
        let session = self.session;
        loop {
            sleep(ttl / 3).await;
            let request = pb::RenewSessionRequest {
                session,
                ..Default::default()
            };
            self.connection
                .call_and_discard(RENEW_SESSION, &request)
                .await?;
        }
    }

    /// Starts and stops work as the server says, until the worker has left and owns nothing.
    async fn sync(&self) -> Result<()> {
        let mut request = pb::SyncShardsRequest {
            group: GROUP.to_owned(),
            session: self.session,
            worker: self.id.clone(),
            version: 0,
            wait_ms: u32::MAX,
        };
        let mut running = BTreeMap::new();
        loop {
            let synced = self.connection.call(SYNC, &request).await;
            let response: pb::SyncShardsResponse = synced.context("cannot sync")?;
            request.version = response.version;
            if response.unchanged {
                continue;
            }
            let released = self.update(&mut running, response.shards)?;
            for batch in released.chunks(RELEASE_BATCH) {
                let request = pb::ReleaseShardsRequest {
                    group: GROUP.to_owned(),
                    session: self.session,
                    shards: batch.to_vec(),
                    ..pb::ReleaseShardsRequest::default()
                };
                let released = self.connection.call_and_discard(RELEASE_SHARDS, &request);
                released.await.context("cannot release shards")?;
            }
            if !response.is_member && running.is_empty() {
                return Ok(());
            }
        }
    }

    /// Brings `running`, the fencing token of each shard, in line with `listed`. Returns the shards to release.
    fn update(
        &self,
        running: &mut BTreeMap<String, i64>,
        listed: Vec<pb::OwnedShard>,
    ) -> Result<Vec<pb::OwnedShard>> {
        let (mut ledger, mut released) = (self.ledger.lock(), Vec::new());
        let mut before = std::mem::take(running);
        for owned in listed {
            let is_running = before.remove(&owned.shard) == Some(owned.fencing_token);
            if !is_running {
                ledger.start(self.number, &owned.shard)?;
            }
            if owned.release_requested {
                ledger.stop(self.number, &owned.shard);
                released.push(owned);
            } else {
                running.insert(owned.shard, owned.fencing_token);
            }
        }
        ensure!(
            before.is_empty(),
            "{} lost {} shards",
            self.id,
            before.len()
        );
        Ok(released)
    }
}
