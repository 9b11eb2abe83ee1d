//! Member scenarios: idle CPU, memory and disk footprint, restart, snapshot, catch-up and leader failover.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::requests::{self, Concurrency, Kind, Workload};
use crate::grpc::Connection;
use crate::metric::{Metric, Metrics};
use crate::target::Target;
use crate::{rpc, usage};

/// Service counts as restored if the last put succeeded this recently, even on a busy machine.
const SERVED_WITHIN: Duration = Duration::from_millis(300);

/// Measures CPU time without clients.
pub async fn idle(target: &Target, time: Duration) -> Result<Metrics> {
    let before = usage::precise_cpu_micros(&target.pids())?;
    let started = Instant::now();
    tokio::time::sleep(time).await;
    let used = usage::precise_cpu_micros(&target.pids())? - before;
    let millis = used / 1000.0 / started.elapsed().as_secs_f64();
    Ok(vec![(Metric::IdleMillis, millis)])
}

/// Measures the memory that history, logs and caches take after many puts to few keys.
pub async fn memory_after_puts(
    target: &Target,
    puts: usize,
    concurrency: Concurrency,
) -> Result<Metrics> {
    let workload = Workload::open(target, Kind::Put, concurrency).await?;
    let mut clients = JoinSet::new();
    for mut client in workload.clients() {
        clients.spawn(async move {
            for _ in 0..puts / concurrency.clients {
                client.step().await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    let memory = target.usage()?.resident_mib();
    Ok(vec![(Metric::MemoryMib, memory)])
}

/// Fills one member with `keys` keys, then measures its footprint, a restart, a snapshot and the catch-up of a new member.
pub async fn many_keys(target: &mut Target, keys: u64) -> Result<Metrics> {
    // Small transactions, because servers cache the tail of the Raft log and replay it at startup.
    requests::fill(target, "many", keys, 10).await?;
    let memory = target.usage()?.resident_mib();
    let cluster = &mut target.cluster;
    let member = &mut cluster.members[0];
    member.terminate().await?;
    let disk = disk_bytes(&member.data_directory())? as f64 / keys as f64;
    let started = Instant::now();
    member.start()?;
    cluster.ready().await?;
    let start = started.elapsed().as_secs_f64();
    let restarted_memory = target.usage()?.resident_mib();

    let urls = target.urls();
    let backup = back_up(&urls[0]).await?;
    let backup_memory = target.usage()?.resident_mib();
    let cluster = &mut target.cluster;
    let added = cluster.another();
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![added.peer_url()],
        is_learner: false,
        is_observer: false,
    };
    let connection = Connection::open(&urls[0]).await?;
    let all = local_revision(&connection).await?;
    let _: pb::MemberAddResponse = connection
        .call("/etcdserverpb.Cluster/MemberAdd", &add)
        .await?;
    let started = Instant::now();
    added.start()?;
    let url = added.url();
    while revision_at(&url).await < all {
        if !added.is_running() || started.elapsed() > Duration::from_secs(120) {
            bail!(
                "the new member did not catch up; end of its log:\n{}",
                added.log_tail()
            );
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(vec![
        (Metric::MemoryMib, memory),
        (Metric::RestartedMemoryMib, restarted_memory),
        (Metric::DiskBytes, disk),
        (Metric::StartSeconds, start),
        (Metric::BackupSeconds, backup.as_secs_f64()),
        (Metric::BackupMemoryMib, backup_memory),
        (Metric::CatchUpSeconds, started.elapsed().as_secs_f64()),
    ])
}

/// Times the download of a snapshot.
async fn back_up(url: &str) -> Result<Duration> {
    let connection = Connection::open(url).await?;
    let started = Instant::now();
    let request = pb::SnapshotRequest::default();
    let snapshot = connection
        .server_stream("/etcdserverpb.Maintenance/Snapshot", &request)
        .await?;
    loop {
        let piece: pb::SnapshotResponse = snapshot.next().await?;
        if piece.remaining_bytes == 0 {
            return Ok(started.elapsed());
        }
    }
}

/// Returns the revision that one member has applied.
async fn local_revision(connection: &Connection) -> Result<i64> {
    let get = pb::RangeRequest {
        key: "any".into(),
        serializable: true,
        ..pb::RangeRequest::default()
    };
    let response: pb::RangeResponse = connection.call(rpc::RANGE, &get).await?;
    rpc::revision(response.header)
}

/// Returns 0 while the member does not respond.
async fn revision_at(url: &str) -> i64 {
    let Ok(connection) = Connection::open(url).await else {
        return 0;
    };
    local_revision(&connection).await.unwrap_or(0)
}

/// Returns the allocated size of a directory tree.
fn disk_bytes(directory: &Path) -> Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut sum = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        sum += if metadata.is_dir() {
            disk_bytes(&entry.path())?
        } else {
            metadata.blocks() * 512
        };
    }
    Ok(sum)
}

/// How the leader is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    Killed,
    /// With SIGTERM.
    Graceful,
}

/// Stops the leader and measures the longest gap between successful puts. Restarts the member afterwards.
pub async fn outage(target: &mut Target, shutdown: Shutdown) -> Result<Metrics> {
    let leader = target.cluster.leader().await?;
    let mut urls = target.urls();
    urls.remove(leader);
    let connections = Connection::open_many(&urls, urls.len()).await?;
    let completions = Arc::new(Mutex::new(vec![Instant::now()]));
    let puts = tokio::spawn(put_steadily(connections, completions.clone()));
    tokio::time::sleep(Duration::from_millis(500)).await;
    let gone = Instant::now();
    let member = &mut target.cluster.members[leader];
    match shutdown {
        Shutdown::Killed => member.kill(),
        Shutdown::Graceful => drop(member.terminate().await?),
    }
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let last = completions.lock().last().copied();
        let is_served = last.is_some_and(|last| last > gone && last.elapsed() < SERVED_WITHIN);
        // Wait long enough to include a late election.
        if is_served && gone.elapsed() > Duration::from_secs(2) {
            break;
        }
        if gone.elapsed() > Duration::from_secs(30) {
            bail!("the cluster did not recover after the leader stopped");
        }
    }
    puts.abort();
    target.cluster.members[leader].start()?;
    target.cluster.ready().await?;
    let mut completions = std::mem::take(&mut *completions.lock());
    completions.sort_unstable();
    let gaps = completions.windows(2).map(|pair| pair[1] - pair[0]);
    let longest = gaps.max().context("no put succeeded")?;
    Ok(vec![(Metric::OutageMillis, longest.as_secs_f64() * 1000.0)])
}

/// Sends a put every 5 ms, round-robin and open loop, and records when each succeeds.
async fn put_steadily(connections: Vec<Connection>, completions: Arc<Mutex<Vec<Instant>>>) {
    let mut calls = JoinSet::new();
    for connection in connections.iter().cycle() {
        let (connection, completions) = (connection.clone(), completions.clone());
        calls.spawn(async move {
            let put = requests::put_request("alive".into(), 0);
            if connection
                .call::<pb::PutResponse>(rpc::PUT, &put)
                .await
                .is_ok()
            {
                completions.lock().push(Instant::now());
            }
        });
        while calls.try_join_next().is_some() {}
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
