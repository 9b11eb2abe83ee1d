//! Shards workload: the workers of one shard group come and go, while an operator resizes the group and drains workers.
//!
//! Workers use the sessions and the faulty proxies of [`super::sessions`]. When the load ends, all disruptions stop, and the
//! workers keep running until every shard has an owner.

mod operator;
mod work;
mod worker;

use std::time::Duration;

use baton_proto::v1::error::Reason;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Status;

use self::work::Running;
use super::sessions::transport::reason;
use crate::history::{Record, ShardEvent};
use crate::workload::Context;

const GROUP: &str = "chaos";
/// Maximum time until a worker restarts, and maximum rejoin delay. Some restarts are therefore in time, and others are not.
const RESTART_MS_MAX: u32 = 800;

/// Runs `workers` workers and the operator.
pub async fn run(context: Context, workers: u32) {
    let running = Running::default();
    let mut tasks = JoinSet::new();
    let (finish, finished) = tokio::sync::watch::channel(());
    for slot in 0..workers {
        let (context, running, mut finished) = (context.clone(), running.clone(), finished.clone());
        tasks.spawn(async move {
            let mut processes = JoinSet::new();
            tokio::select! {
                biased;
                _ = finished.changed() => {}
                () = restart_forever(&context, slot, &running, &mut processes) => {}
            }
            // Work is recorded when it is dropped.
            processes.shutdown().await;
        });
    }
    operator::run(&context, workers, &running).await;
    drop(finish);
    tasks.join_all().await;
}

/// Returns the ID that all processes of a slot use. Every third slot has none, and uses temporary IDs.
fn stable_id(slot: u32) -> Option<String> {
    (slot % 3 != 2).then(|| format!("w{slot}"))
}

/// Starts one worker process after the other. A process that is partitioned or replaced runs beside its successor.
async fn restart_forever(
    context: &Context,
    slot: u32,
    running: &Running,
    processes: &mut JoinSet<()>,
) {
    let mut rng = context.rng(&format!("shards/{slot}"));
    for serial in 0..u64::MAX {
        let id = stable_id(slot).unwrap_or_else(|| format!("~{slot}-{serial}"));
        let (restart, is_due) = oneshot::channel();
        let own_rng = SmallRng::from_rng(&mut rng);
        processes.spawn(worker::run(
            context.clone(),
            own_rng,
            id,
            running.clone(),
            restart,
        ));
        let _ = is_due.await;
        while let Some(ended) = processes.try_join_next() {
            ended.expect("a worker does not panic");
        }
        let pause_ms = rng.random_range(1..=RESTART_MS_MAX);
        sleep(Duration::from_millis(pause_ms.into())).await;
    }
}

fn record(context: &Context, event: ShardEvent) {
    context.recorder.add(Record::Shard(event));
}

/// Records the final error of a call, unless the session has expired.
fn refused(context: &Context, status: &Status) {
    if reason(status) != Some(Reason::SessionExpired) {
        let (at, error) = (context.recorder.now(), status.to_string());
        record(context, ShardEvent::Refused { at, error });
    }
}
