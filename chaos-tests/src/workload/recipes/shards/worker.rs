//! One worker process, from its join to its end. It follows the protocol of the SDKs, but shares no code with them.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::super::rpc::Baton;
use super::super::sessions::client::Session;
use super::super::sessions::proxy::Side;
use super::super::sessions::transport::Transport;
use super::super::sessions::{TTL_MS, disturb};
use super::work::{Ownership, Running, Work};
use super::{GROUP, record, refused};
use crate::history::{Disruption, SessionEvent, ShardEvent};
use crate::workload::Context;

/// Percentage of ownerships in which the worker ignores a request to release.
const STUBBORN: u32 = 15;

/// Sending or dropping it starts the next process of the same slot.
type Restart = oneshot::Sender<()>;

struct Worker {
    context: Context,
    id: String,
    session: Session,
    running: Running,
}

/// Runs a process until it crashes, has left the group, or has lost its session.
pub async fn run(
    context: Context,
    mut rng: SmallRng,
    id: String,
    running: Running,
    restart: Restart,
) {
    let transport = Transport::new(&context, SmallRng::from_rng(&mut rng));
    let opened = Session::open(transport, &context.recorder, rng.random_range(TTL_MS));
    let Ok(Ok(session)) = timeout(context.call_timeout, opened).await else {
        return;
    };
    let worker = Worker {
        context,
        id,
        session,
        running,
    };
    let mut proxy_rng = SmallRng::from_rng(&mut rng);
    let ended = tokio::select! {
        biased;
        () = worker.session.keep() => Ok(()),
        never = disturb(&worker.session, &mut proxy_rng) => match never {},
        ended = worker.live(rng, restart) => ended,
    };
    if let Err(status) = ended {
        refused(&worker.context, &status);
    }
}

impl Worker {
    fn has_stable_id(&self) -> bool {
        !self.id.starts_with('~')
    }

    async fn live(&self, mut rng: SmallRng, restart: Restart) -> Result<(), Status> {
        let hold = self.join(rng.random_range(1..=2)).await?;
        let (mut restart, own_rng) = (Some(restart), SmallRng::from_rng(&mut rng));
        tokio::select! {
            biased;
            served = self.serve(own_rng) => served?,
            crashed = self.disrupt(&mut rng, hold, &mut restart) => return crashed,
        }
        self.session.close().await;
        Ok(())
    }

    /// Returns the ID of the membership's hold.
    async fn join(&self, weight: u32) -> Result<u64, Status> {
        let request = self.session.begin(pb::AcquireRequest {
            what: Some(What::ShardGroup(GROUP.to_owned())),
            worker: Some(pb::ShardWorker {
                id: self.id.clone(),
                address: String::new(),
                weight,
            }),
            ..Default::default()
        });
        if self.has_stable_id() {
            // Another process with this ID may end the hold at any time.
            self.session
                .journal
                .action(SessionEvent::Evicting(request.id));
        }
        self.session.acquire(&request).await?;
        Ok(request.id)
    }

    /// Disrupts the group after a while, unless the load has ended. Returns only if the process crashes or a call fails.
    async fn disrupt(
        &self,
        rng: &mut SmallRng,
        hold: u64,
        restart: &mut Option<Restart>,
    ) -> Result<(), Status> {
        let session = &self.session;
        sleep(session.ttl.mul_f64(rng.random_range(0.2..2.5))).await;
        if self.context.stopped() {
            return pending().await;
        }
        let disruption = match rng.random_range(0..5) {
            0 => Disruption::Crash,
            1 => Disruption::Partition,
            2 if self.has_stable_id() => Disruption::Replacement,
            _ => Disruption::Departure,
        };
        record(&self.context, ShardEvent::Disruption(disruption));
        match disruption {
            Disruption::Crash => return Ok(()),
            Disruption::Departure => {
                session.release(hold).await?;
                session.forget(hold);
            }
            Disruption::Partition => {
                session
                    .transport
                    .close(&session.journal, Side::Both(2 * session.ttl));
                *restart = None;
            }
            _ => *restart = None,
        }
        pending().await
    }

    /// Works on the shards that the server lists, until the worker is no longer a member and all work has ended.
    async fn serve(&self, mut rng: SmallRng) -> Result<(), Status> {
        let mut listed: BTreeMap<(String, i64), watch::Sender<Ownership>> = BTreeMap::new();
        let mut works = FuturesUnordered::new();
        let (mut syncing, mut is_member) = (Box::pin(self.sync(0)), true);
        while is_member || !works.is_empty() {
            let (deadline, response) = tokio::select! {
                biased;
                Some(ended) = works.next() => match ended {
                    Ok(()) => continue,
                    Err(status) => return Err(status),
                },
                synced = &mut syncing => synced?,
            };
            (syncing, is_member) = (Box::pin(self.sync(response.version)), response.is_member);
            let mut gone = match response.unchanged {
                true => BTreeMap::new(),
                false => std::mem::take(&mut listed),
            };
            for owned in response.shards {
                let id = (owned.shard.clone(), owned.fencing_token);
                let release_requested = owned.release_requested;
                let ownership = gone.remove(&id).unwrap_or_else(|| {
                    let (ownership, changes) = watch::channel(Ownership {
                        deadline,
                        release_requested,
                        is_revoked: false,
                    });
                    works.push(self.work(owned, changes, SmallRng::from_rng(&mut rng)));
                    ownership
                });
                ownership.send_modify(|it| it.release_requested |= release_requested);
                listed.insert(id, ownership);
            }
            for ownership in gone.into_values() {
                ownership.send_modify(|it| it.is_revoked = true);
            }
            for ownership in listed.values() {
                ownership.send_modify(|it| {
                    if Instant::now() < it.deadline {
                        it.deadline = it.deadline.max(deadline);
                    }
                });
            }
        }
        Ok(())
    }

    /// Returns the next response to SyncShards, and the deadline that it promises.
    async fn sync(&self, version: u64) -> Result<(Instant, pb::SyncShardsResponse), Status> {
        let (session, wait) = (&self.session, self.session.ttl / 3);
        let request = pb::SyncShardsRequest {
            group: GROUP.to_owned(),
            session: session.journal.session,
            worker: self.id.clone(),
            version,
            wait_ms: u32::MAX,
        };
        let attempt = |mut baton: Baton| {
            let request = request.clone();
            async move {
                let sent = Instant::now();
                let response = baton.sync_shards(request).await?.into_inner();
                Ok((
                    sent + Duration::from_millis(response.safe_ms.into()),
                    response,
                ))
            }
        };
        session
            .transport
            .long_poll(wait, Some(&session.journal), attempt)
            .await
    }

    /// Works on a shard, and then releases it.
    async fn work(
        &self,
        owned: pb::OwnedShard,
        ownership: watch::Receiver<Ownership>,
        mut rng: SmallRng,
    ) -> Result<(), Status> {
        let session = &self.session;
        let mut work = Work::start(&self.running, session, &self.id, &owned, ownership);
        work.until(|it| it.release_requested || it.is_revoked).await;
        if !self.context.stopped() && rng.random_range(0..100) < STUBBORN {
            // Like a worker that never hears of the revocation, it leaves the end of the ownership to the leader.
            if work.until(|_| false).await.is_revoked {
                return Ok(());
            }
        } else {
            sleep(Duration::from_millis(rng.random_range(0..=50))).await;
        }
        drop(work);
        let request = pb::ReleaseShardsRequest {
            group: GROUP.to_owned(),
            session: session.journal.session,
            shards: vec![owned],
            ..pb::ReleaseShardsRequest::default()
        };
        let attempt = |mut baton: Baton| {
            let request = request.clone();
            async move { baton.release_shards(request).await }
        };
        session
            .transport
            .call(Some(&session.journal), attempt)
            .await
            .map(drop)
    }
}
