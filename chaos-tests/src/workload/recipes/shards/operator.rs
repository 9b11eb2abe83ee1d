//! The operator: creates the group, keeps changing it, and finally waits until every shard has an owner.

use std::convert::Infallible;
use std::time::Duration;

use baton_proto::v1 as pb;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::super::rpc::Baton;
use super::super::sessions::transport::Transport;
use super::super::{RETRY_DELAY, STUCK_AFTER};
use super::work::Running;
use super::{GROUP, RESTART_MS_MAX, record, refused, stable_id};
use crate::history::{Disruption, ShardEvent};
use crate::workload::Context;

struct Operator<'a> {
    context: &'a Context,
    transport: Transport,
    rng: SmallRng,
    has_created: bool,
}

pub async fn run(context: &Context, workers: u32, running: &Running) {
    let mut operator = Operator {
        context,
        transport: Transport::new(context, context.rng("shards/transport")),
        rng: context.rng("shards/operator"),
        has_created: false,
    };
    tokio::select! {
        biased;
        () = context.until_stopped() => {}
        Err(status) = operator.disrupt(workers) => refused(context, &status),
    }
    if operator.has_created {
        context.until_stopped().await;
        operator.await_owners(running).await;
    }
}

impl Operator<'_> {
    async fn disrupt(&mut self, workers: u32) -> Result<Infallible, Status> {
        self.configure().await?;
        self.has_created = true;
        let mut drained = None;
        loop {
            sleep(Duration::from_millis(self.rng.random_range(200..=1500))).await;
            if self.rng.random() {
                self.configure().await?;
                record(self.context, ShardEvent::Disruption(Disruption::Resize));
            } else if let Some(worker) = drained.take() {
                self.drain(worker, true).await?;
            // The first worker is never drained, so that some worker can always own the shards.
            } else if let Some(worker) = (1..workers).filter_map(stable_id).choose(&mut self.rng) {
                drained = Some(worker.clone());
                self.drain(worker, false).await?;
                record(self.context, ShardEvent::Disruption(Disruption::Drain));
            }
        }
    }

    async fn configure(&mut self) -> Result<(), Status> {
        let rejoin_delay_ms = self.rng.random_range(0..=2) * RESTART_MS_MAX / 2;
        let request = pb::SetShardGroupRequest {
            group: GROUP.to_owned(),
            config: Some(pb::ShardGroupConfig {
                count: self.rng.random_range(4..=12),
                names: Vec::new(),
                drain_timeout_ms: Some(self.rng.random_range(100..=400)),
                rejoin_delay_ms: Some(rejoin_delay_ms),
            }),
            create_only: false,
        };
        let attempt = |mut baton: Baton| {
            let request = request.clone();
            async move { baton.set_shard_group(request).await }
        };
        self.transport.call(None, attempt).await.map(drop)
    }

    async fn drain(&self, worker: String, undo: bool) -> Result<(), Status> {
        let group = GROUP.to_owned();
        let request = pb::DrainShardWorkerRequest {
            group,
            worker,
            undo,
        };
        let attempt = |mut baton: Baton| {
            let request = request.clone();
            async move { baton.drain_shard_worker(request).await }
        };
        self.transport.call(None, attempt).await.map(drop)
    }

    async fn count(&self) -> Result<u32, Status> {
        let attempt = |mut baton: Baton| async move {
            let request = pb::GetShardGroupRequest {
                group: GROUP.to_owned(),
                ..Default::default()
            };
            baton.get_shard_group(request).await
        };
        let info = self.transport.call(None, attempt).await?.into_inner();
        Ok(info.config.unwrap_or_default().count)
    }

    /// Waits until all shards are being worked on, or for [`STUCK_AFTER`]. Writes nothing, which could revive a stuck leader.
    async fn await_owners(&self, running: &Running) {
        let recorder = &self.context.recorder;
        let (calm_since, limit) = (recorder.now(), Instant::now() + STUCK_AFTER);
        // The count is read each time, because an abandoned resize can still take effect.
        while let Ok(count) = timeout(STUCK_AFTER, self.count()).await {
            let count = match count {
                Ok(count) => count,
                Err(status) => return refused(self.context, &status),
            };
            let (now, shards) = running.undisputed();
            if now >= limit || (0..count).all(|index| shards.contains(&index.to_string())) {
                let at = recorder.time_of(now);
                return record(
                    self.context,
                    ShardEvent::Finished {
                        calm_since,
                        at,
                        count,
                    },
                );
            }
            sleep(2 * RETRY_DELAY).await;
        }
    }
}
