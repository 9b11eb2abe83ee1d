//! What members cost that nobody asks anything, and what becomes of clients and data when members go, come back or are new.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::requests::{self, Client, Crowd, Kind, Shared};
use crate::generator::{Figure, Figures};
use crate::grpc::Connection;
use crate::target::Side;

/// Clients are served if this is all that they have waited, on a machine that does much else, too.
const SERVED_WITHIN: Duration = Duration::from_millis(300);
const MIB: f64 = (1 << 20) as f64;

/// Processor time without any client.
///
/// # Errors
/// If a member is gone.
pub async fn idle(side: &Side, time: Duration) -> Result<Figures> {
    let before = side.exact_cpu_micros()?;
    let started = Instant::now();
    tokio::time::sleep(time).await;
    let used = side.exact_cpu_micros()? - before;
    let millis = used / 1000.0 / started.elapsed().as_secs_f64();
    Ok(vec![(Figure::IdleMillis, millis)])
}

/// Memory after so many puts to few keys: what history, logs and caches take.
///
/// # Errors
/// If a server refuses.
pub async fn memory_after_puts(side: &Side, puts: usize, crowd: Crowd) -> Result<Figures> {
    let shared = Shared::open(side, crowd).await?;
    let mut clients = JoinSet::new();
    for number in 0..crowd.clients {
        let mut client = Client::new(Kind::Put, number, crowd.clients, shared.clone());
        clients.spawn(async move {
            for _ in 0..puts / crowd.clients {
                client.act().await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    let memory = side.usage()?.resident_bytes as f64 / MIB;
    Ok(vec![(Figure::MemoryMib, memory)])
}

/// One member with many keys: its memory and disk, its next start, and how long a second, empty member takes to get them all.
///
/// # Errors
/// If a server refuses or does not start.
pub async fn many_keys(side: &mut Side, keys: u64) -> Result<Figures> {
    // Servers keep the last entries of their logs in memory, and read them at a start: so these have to be of a usual size.
    requests::fill(side, "many", keys, 10).await?;
    let memory = side.usage()?.resident_bytes as f64 / MIB;
    let cluster = &mut side.cluster;
    let member = &mut cluster.members[0];
    member.terminate().await?;
    let disk = disk_bytes(&member.data_directory())? as f64 / keys as f64;
    let started = Instant::now();
    member.start()?;
    cluster.ready().await?;
    let start = started.elapsed().as_secs_f64();
    let restarted_memory = side.usage()?.resident_bytes as f64 / MIB;

    let urls = side.urls();
    let backup = back_up(&urls[0]).await?;
    let backup_memory = side.usage()?.resident_bytes as f64 / MIB;
    let cluster = &mut side.cluster;
    let added = cluster.another();
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![added.peer_url()],
        is_learner: false,
    };
    let connection = Connection::open(&urls[0]).await?;
    let all = requests::revision(&connection).await?;
    let _: pb::MemberAddResponse = connection
        .call("/etcdserverpb.Cluster/MemberAdd", &add)
        .await?;
    let started = Instant::now();
    added.start()?;
    let url = added.url();
    while revision_at(&url).await < all {
        if !added.is_running() || started.elapsed() > Duration::from_secs(120) {
            bail!(
                "an empty member did not get all keys; its log ends:\n{}",
                added.log_tail()
            );
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(vec![
        (Figure::MemoryMib, memory),
        (Figure::RestartedMemoryMib, restarted_memory),
        (Figure::DiskBytes, disk),
        (Figure::StartSeconds, start),
        (Figure::BackupSeconds, backup.as_secs_f64()),
        (Figure::BackupMemoryMib, backup_memory),
        (Figure::CatchUpSeconds, started.elapsed().as_secs_f64()),
    ])
}

/// How long a snapshot takes to arrive.
async fn back_up(url: &str) -> Result<Duration> {
    let connection = Connection::open(url).await?;
    let started = Instant::now();
    let request = pb::SnapshotRequest::default();
    let snapshot = connection
        .ask("/etcdserverpb.Maintenance/Snapshot", &request)
        .await?;
    loop {
        let piece: pb::SnapshotResponse = snapshot.next().await?;
        if piece.remaining_bytes == 0 {
            return Ok(started.elapsed());
        }
    }
}

/// 0 if it does not answer.
async fn revision_at(url: &str) -> i64 {
    let Ok(connection) = Connection::open(url).await else {
        return 0;
    };
    requests::revision(&connection).await.unwrap_or(0)
}

/// What the files of a directory take on the disk.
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

/// How the leader goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Killed,
    /// With SIGTERM.
    Asked,
}

/// The longest time in which no member answers a put, when the leader goes. It is started again afterwards.
///
/// # Errors
/// If there is no leader, or nobody serves half a minute later.
pub async fn outage(side: &mut Side, exit: Exit) -> Result<Figures> {
    let leader = side.cluster.leader().await?;
    let mut urls = side.urls();
    urls.remove(leader);
    let connections = Connection::open_many(&urls, urls.len()).await?;
    let answered = Arc::new(Mutex::new(vec![Instant::now()]));
    let puts = tokio::spawn(put_steadily(connections, answered.clone()));
    tokio::time::sleep(Duration::from_millis(500)).await;
    let gone = Instant::now();
    let member = &mut side.cluster.members[leader];
    match exit {
        Exit::Killed => member.kill(),
        Exit::Asked => drop(member.terminate().await?),
    }
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let last = answered.lock().last().copied();
        let is_served = last.is_some_and(|last| last > gone && last.elapsed() < SERVED_WITHIN);
        // Long enough for an election that the others begin late.
        if is_served && gone.elapsed() > Duration::from_secs(2) {
            break;
        }
        if gone.elapsed() > Duration::from_secs(30) {
            bail!("nobody serves since the leader went");
        }
    }
    puts.abort();
    side.cluster.members[leader].start()?;
    side.cluster.ready().await?;
    let mut answered = std::mem::take(&mut *answered.lock());
    answered.sort_unstable();
    let gaps = answered.windows(2).map(|pair| pair[1] - pair[0]);
    let longest = gaps.max().context("no put was answered")?;
    Ok(vec![(Figure::OutageMillis, longest.as_secs_f64() * 1000.0)])
}

/// A put every few milliseconds, through each member in turn, whether or not those before were answered.
async fn put_steadily(connections: Vec<Connection>, answered: Arc<Mutex<Vec<Instant>>>) {
    let mut calls = JoinSet::new();
    for connection in connections.iter().cycle() {
        let (connection, answered) = (connection.clone(), answered.clone());
        calls.spawn(async move {
            if requests::put_once(&connection, "alive").await.is_ok() {
                answered.lock().push(Instant::now());
            }
        });
        while calls.try_join_next().is_some() {}
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
