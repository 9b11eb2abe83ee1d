//! Bulk load: range reads and multi-key writes in equal numbers, in a closed or an open loop.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use baton_client::{Client, Status};
use baton_proto::etcdserverpb as pb;
use baton_recipes_core::txn;
use bytes::Bytes;
use clap::{Args, value_parser};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::rpc::{self, RANGE, TXN};

const VALUE_BYTES: usize = 1024;
/// The data set is this many times as large as one read.
const RANGES: usize = 8;
/// Delay of a closed-loop client after a failure.
const BACKOFF: Duration = Duration::from_millis(10);

/// The size of the requests, and the limits of the client.
#[derive(Args, Clone, Copy)]
pub struct Shape {
    /// Number of 1 KiB values that a bulk read returns.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u16).range(1..))]
    read_keys: u16,
    /// Number of 1 KiB values that a bulk write puts in one transaction.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=48))]
    write_keys: u16,
    /// Seconds after which a bulk request is cancelled.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    timeout: u64,
    /// Maximum number of bulk requests in flight. Requests that are due beyond it are counted as not sent.
    #[arg(long, default_value_t = 4096, value_parser = value_parser!(u32).range(1..))]
    outstanding: u32,
}

/// The outcomes of the requests of one run.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    pub reads: u64,
    pub writes: u64,
    /// Ended by the server with an error, which is how it sheds load.
    pub rejected: u64,
    pub timed_out: u64,
    pub disconnected: u64,
    pub not_sent: u64,
    /// Still in flight at the end of the run.
    pub unfinished: u64,
}

enum Outcome {
    Read,
    Written,
    Rejected,
    TimedOut,
    Disconnected,
}

impl Tally {
    pub fn completed(&self) -> u64 {
        self.reads + self.writes
    }

    fn add(&mut self, outcome: &Outcome) {
        *match outcome {
            Outcome::Read => &mut self.reads,
            Outcome::Written => &mut self.writes,
            Outcome::Rejected => &mut self.rejected,
            Outcome::TimedOut => &mut self.timed_out,
            Outcome::Disconnected => &mut self.disconnected,
        } += 1;
    }
}

/// Prebuilt requests, and the clients that send them.
pub struct Bulk {
    clients: Vec<Client>,
    shape: Shape,
    reads: Vec<pb::RangeRequest>,
    writes: Vec<pb::TxnRequest>,
}

fn key(number: usize) -> Bytes {
    format!("bulk/{number:08}").into()
}

/// Returns `length` bytes that do not compress.
pub fn noise(seed: usize, length: usize) -> Bytes {
    let mut state = seed as u64;
    let next = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 56) as u8
    };
    (0..length).map(next).collect()
}

impl Bulk {
    pub fn new(clients: &[Client], shape: Shape) -> Arc<Self> {
        let (read_keys, write_keys) = (usize::from(shape.read_keys), usize::from(shape.write_keys));
        let read = |range: usize| pb::RangeRequest {
            key: key(range * read_keys),
            range_end: key((range + 1) * read_keys),
            ..pb::RangeRequest::default()
        };
        let put = |number| txn::put(&key(number), noise(number, VALUE_BYTES), 0);
        let write = |first| txn::when(Vec::new(), (first..first + write_keys).map(put).collect());
        let writes = (0..RANGES * read_keys).step_by(write_keys).map(write);
        Arc::new(Self {
            reads: (0..RANGES).map(read).collect(),
            writes: writes.collect(),
            clients: clients.to_vec(),
            shape,
        })
    }

    /// Writes the data set.
    pub async fn prepare(&self) -> Result<()> {
        for write in &self.writes {
            let () = rpc::attempt(&self.clients[0], TXN, write).await?;
        }
        Ok(())
    }

    /// Sends request `number`: a read if it is even, and otherwise a write.
    async fn send(&self, client: usize, number: usize) -> Outcome {
        let client = &self.clients[client % self.clients.len()];
        // Decoding a response as `()` skips its fields, which saves the generator's CPU time.
        let call = async {
            if number.is_multiple_of(2) {
                let read = &self.reads[number / 2 % self.reads.len()];
                let () = rpc::attempt(client, RANGE, read).await?;
                return anyhow::Ok(Outcome::Read);
            }
            let write = &self.writes[number / 2 % self.writes.len()];
            let () = rpc::attempt(client, TXN, write).await?;
            Ok(Outcome::Written)
        };
        match timeout(Duration::from_secs(self.shape.timeout), call).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => match error.downcast_ref::<Status>() {
                // Only a transport error has a source.
                Some(status) if status.source().is_none() => Outcome::Rejected,
                _ => Outcome::Disconnected,
            },
            Err(_) => Outcome::TimedOut,
        }
    }

    /// Returns the requests per second that `clients` closed-loop clients complete. They retry failures, which preserves the mix.
    pub async fn closed_loop(self: Arc<Self>, clients: usize, time: Duration) -> f64 {
        let from = Instant::now() + time / 4;
        let (until, mut running) = (from + time, JoinSet::new());
        for client in 0..clients {
            let bulk = self.clone();
            running.spawn(async move {
                let (mut number, mut completed) = (client * 31, 0_u32);
                while Instant::now() < until {
                    match bulk.send(client, number).await {
                        Outcome::Read | Outcome::Written => {
                            number += 1;
                            completed += u32::from((from..until).contains(&Instant::now()));
                        }
                        _ => sleep(BACKOFF).await,
                    }
                }
                completed
            });
        }
        let completed: u32 = running.join_all().await.into_iter().sum();
        f64::from(completed) / time.as_secs_f64()
    }

    /// Offers `rate` requests per second, whether or not earlier ones have completed. Failures are not retried.
    pub async fn open_loop(self: Arc<Self>, rate: f64, time: Duration) -> Result<Tally> {
        let (started, mut in_flight) = (Instant::now(), JoinSet::new());
        let (mut tally, mut offered, mut sent) = (Tally::default(), 0_u64, 0);
        while started.elapsed() < time {
            sleep(Duration::from_millis(1)).await;
            while let Some(outcome) = in_flight.try_join_next() {
                tally.add(&outcome?);
            }
            let due = (started.elapsed().min(time).as_secs_f64() * rate) as u64;
            while offered < due {
                offered += 1;
                if in_flight.len() >= self.shape.outstanding as usize {
                    tally.not_sent += 1;
                    continue;
                }
                let bulk = self.clone();
                in_flight.spawn(async move { bulk.send(sent / 2, sent).await });
                sent += 1;
            }
        }
        tally.unfinished = in_flight.len() as u64;
        Ok(tally)
    }
}
