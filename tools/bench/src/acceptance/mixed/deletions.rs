//! Mass deletions: a closed loop that fills a prefix with keys and removes them with one range deletion.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_client::{Client, Delete, Error, Put, Txn};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{BACKOFF, STALL_TIMEOUT};
use crate::acceptance::bulk::noise;

const PREFIX: &str = "deleted/";
const VALUE_BYTES: usize = 64;
/// Number of puts in a transaction, which the server limits to 128 by default.
const PUTS: usize = 100;
/// Number of clients that fill the prefix concurrently.
const FILLERS: usize = 9;

/// Runs whole cycles for at least `time`, and returns the keys written and deleted per second.
pub async fn run(clients: &[Client], keys: u32, time: Duration) -> Result<f64> {
    let put = |number| Put::new(format!("{PREFIX}{number:010}"), noise(number, VALUE_BYTES));
    let puts: Vec<Put> = (0..keys as usize).map(put).collect();
    let txn = |puts: &[Put]| puts.iter().cloned().fold(Txn::new(), Txn::then);
    let txns: Vec<Txn> = puts.chunks(PUTS).map(txn).collect();
    let (started, mut cycles) = (Instant::now(), 0);
    while started.elapsed() < time {
        let mut fillers = JoinSet::new();
        for (client, share) in clients
            .iter()
            .zip(txns.chunks(txns.len().div_ceil(FILLERS)))
        {
            let (client, share) = (client.clone(), share.to_vec());
            fillers.spawn(async move {
                for txn in share {
                    retry(|| client.txn(txn.clone())).await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(filled) = fillers.join_next().await {
            filled??;
        }
        retry(|| clients[cycles % FILLERS].delete(Delete::prefix(PREFIX))).await?;
        cycles += 1;
    }
    Ok(cycles as f64 * f64::from(keys) / started.elapsed().as_secs_f64())
}

/// Retries even after an unknown outcome, because repeating these writes is harmless.
async fn retry<T, F: Future<Output = Result<T, Error>>>(write: impl Fn() -> F) -> Result<()> {
    let started = Instant::now();
    while let Err(error) = write().await.map(drop) {
        ensure!(
            started.elapsed() < STALL_TIMEOUT,
            "a write under {PREFIX} has failed for {STALL_TIMEOUT:?}: {error}"
        );
        sleep(BACKOFF).await;
    }
    Ok(())
}
