//! Writes ten times the quota with puts, locks and jobs, and watches the data directories.
//!
//! `BATON_DISK_SOAK=MEMBERS,QUOTA,MEMORY_LIMIT,LIVE_DATA`, with sizes in MiB, selects another case.

use std::cell::Cell;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use baton_client::{Client, Put};
use baton_recipes::Baton;
use baton_test_cluster::process::Cluster;
use baton_test_cluster::programs::baton;
use futures_util::future::try_join_all;
use tokio::time::{MissedTickBehavior, interval, sleep};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: u64 = MIB / 4;

/// The bound of docs/limits.md#disk-use.
fn bound(data: u64) -> u64 {
    4 * data + 768 * MIB
}

fn disk_usage(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let usage = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(it) if it.is_dir() => disk_usage(&entry.path()),
        found => found.map_or(0, |it| it.blocks() * 512),
    };
    entries.map(usage).sum()
}

/// Overwrites `live` bytes of keys until ten times the quota is written.
async fn put_all(client: &Client, quota: u64, live: u64) -> Result<()> {
    // History is compacted only after 3 s, so the free part of the quota must hold more than that.
    let mut pace = interval(Duration::from_secs(5).div_f64(((quota - live) / MIB) as f64));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let per_mib = MIB / VALUE_BYTES;
    for mib in 0..10 * quota / MIB {
        pace.tick().await;
        let put = async |number| {
            let key = format!("value/{}", number % (live / VALUE_BYTES));
            let put = Put::new(key, vec![1; VALUE_BYTES as usize]);
            with_room(async || Ok(client.put(put.clone()).await?)).await
        };
        try_join_all((mib * per_mib..(mib + 1) * per_mib).map(put)).await?;
    }
    Ok(())
}

/// Retries a write that a full store refuses, until a compaction has made room.
async fn with_room<T>(write: impl AsyncFn() -> Result<T>) -> Result<T> {
    loop {
        match write().await {
            Err(error) if error.to_string().contains("space exceeded") => {
                sleep(Duration::from_millis(100)).await;
            }
            result => return result,
        }
    }
}

async fn lock_and_work(baton: &Baton, rounds: &Cell<u64>) -> Result<()> {
    let queue = baton.queue("jobs")?;
    loop {
        let guard = baton.mutex("turns").lock().await?;
        with_room(async || Ok(queue.push("job").await?)).await?;
        queue.pop().await?.ack().await?;
        guard.release().await?;
        rounds.set(rounds.get() + 1);
    }
}

#[tokio::test]
#[ignore = "stress"]
#[allow(clippy::print_stderr, reason = "the figures of the run")]
async fn writing_ten_times_the_quota_keeps_the_disk_bounded_and_the_lock_held() -> Result<()> {
    let case = std::env::var("BATON_DISK_SOAK").unwrap_or_else(|_| "1,384,512,1".to_owned());
    let numbers: Vec<u64> = case.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let [quota, memory, live] = [1, 2, 3].map(|at| numbers[at] * MIB);
    let program = baton()
        .flag(format!("--quota-backend-bytes={quota}"))
        .flag(format!("--memory-limit-bytes={memory}"));
    let cluster = Cluster::on_disk(&program, numbers[0] as usize)?
        .started()
        .await?;
    // A separate connection, so that no renewal waits behind the large values.
    let baton = Baton::builder(&Client::new(cluster.urls())?).build();
    let held = baton.mutex("held").lock().await?;

    let (mut disk, mut data, rounds) = (0, 0, Cell::new(0));
    let measure = async {
        let clients = Vec::from_iter(cluster.members.iter().map(|it| it.client()));
        loop {
            for (member, client) in cluster.members.iter().zip(&clients) {
                disk = disk_usage(&member.data_directory()).max(disk);
                let status = client.status().await.unwrap_or_default();
                data = status.db_size_in_use.cast_unsigned().max(data);
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    let writer = Client::new(cluster.urls())?;
    tokio::select! {
        written = put_all(&writer, quota, live) => written?,
        worked = lock_and_work(&baton, &rounds) => worked?,
        () = measure => {}
    }
    let figures = format!(
        "at most {} MiB on disk for {} MiB of data",
        disk / MIB,
        data / MIB
    );
    eprintln!("{case}: {figures}; {} locks and jobs", rounds.get());
    assert!(disk <= bound(data.min(quota + quota / 10)), "{figures}");
    assert!(rounds.get() > 0 && held.is_held());
    with_room(async || Ok(held.put("fenced", "still held").await?)).await?;
    Ok(())
}
