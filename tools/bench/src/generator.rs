//! What clients did in a stretch of time, and what that cost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::stats::Latencies;
use crate::target::Side;
use crate::usage::Usage;

/// A number that a measure gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Figure {
    /// Operations in a second. Of all others, less is better.
    PerSecond,
    /// Processor time of the servers for each operation, in microseconds.
    CpuMicros,
    /// Latencies in microseconds.
    P50Micros,
    P99Micros,
    /// Processor time of this process for each operation, in microseconds. Nothing to compare: it says what the measurement
    /// itself takes of the machine.
    OwnCpuMicros,
    /// Memory of all members together.
    MemoryMib,
    /// The same when they have been started anew.
    RestartedMemoryMib,
    /// Disk space for each key.
    DiskBytes,
    /// From the start of a process until it answers a linearizable read.
    StartSeconds,
    /// Until a client has the whole snapshot.
    BackupSeconds,
    /// Memory after that.
    BackupMemoryMib,
    /// From the start of an empty member until it has all keys.
    CatchUpSeconds,
    /// Processor time in each second without clients, in milliseconds.
    IdleMillis,
    /// The longest time without an answer, in milliseconds.
    OutageMillis,
}

impl Figure {
    pub const fn name(self) -> &'static str {
        match self {
            Self::PerSecond => "per second",
            Self::CpuMicros => "CPU us",
            Self::P50Micros => "p50 us",
            Self::P99Micros => "p99 us",
            Self::OwnCpuMicros => "(bench CPU us)",
            Self::MemoryMib => "memory MiB",
            Self::RestartedMemoryMib => "restarted MiB",
            Self::DiskBytes => "disk bytes",
            Self::StartSeconds => "start s",
            Self::BackupSeconds => "backup s",
            Self::BackupMemoryMib => "backup MiB",
            Self::CatchUpSeconds => "catch up s",
            Self::IdleMillis => "idle CPU ms/s",
            Self::OutageMillis => "outage ms",
        }
    }
}

/// What a round gave.
pub type Figures = Vec<(Figure, f64)>;

/// Where clients note what is done.
#[derive(Default)]
pub struct Meter {
    notes: Mutex<Notes>,
    stopped: AtomicBool,
}

#[derive(Default)]
struct Notes {
    latencies: Latencies,
    /// When operations were due that aren't done.
    due: BTreeSet<Instant>,
}

impl Notes {
    /// How many operations were done, and all latencies at this time. Those that are still due count with their age: a server
    /// that answers nothing in the end mustn't look better for it.
    fn take(&mut self, now: Instant) -> (usize, Latencies) {
        let mut latencies = std::mem::take(&mut self.latencies);
        let done = latencies.count();
        for due in &self.due {
            latencies.add(now.saturating_duration_since(*due));
        }
        (done, latencies)
    }
}

/// What was done in some time, and what that took.
#[derive(Default)]
pub struct Measured {
    pub time: Duration,
    done: usize,
    latencies: Latencies,
    cpu_micros: f64,
    own_cpu_micros: f64,
}

impl Meter {
    /// Notes an operation that is due, whether or not a client has time for it.
    pub fn due(&self, at: Instant) {
        self.notes.lock().due.insert(at);
    }

    /// Notes an operation that began at `since`, or was due then.
    pub fn done(&self, since: Instant) {
        let mut notes = self.notes.lock();
        notes.due.remove(&since);
        notes.latencies.add(since.elapsed());
    }

    /// Clients end when they have finished what they are at.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Measures for `time` what `clients` do, after a quarter of that in which they get going.
    ///
    /// # Errors
    /// If one of them fails, or nothing is done.
    pub async fn measure(
        self: Arc<Self>,
        side: &Side,
        mut clients: JoinSet<Result<()>>,
        time: Duration,
    ) -> Result<Figures> {
        self.stretch(side, &mut clients, time / 4).await?;
        let measured = self.stretch(side, &mut clients, time).await?;
        self.stop(clients).await?;
        measured.figures()
    }

    /// Measures for `time` what `clients` do, or until one of them has nothing left to do.
    ///
    /// # Errors
    /// If one of them fails.
    pub async fn stretch(
        &self,
        side: &Side,
        clients: &mut JoinSet<Result<()>>,
        time: Duration,
    ) -> Result<Measured> {
        self.notes.lock().latencies = Latencies::default();
        let (before, own_before) = (side.usage()?, Usage::own()?);
        let started = Instant::now();
        if let Ok(Some(ended)) = tokio::time::timeout(time, clients.join_next()).await {
            ended??;
        }
        let now = Instant::now();
        let (done, latencies) = self.notes.lock().take(now);
        Ok(Measured {
            time: now - started,
            done,
            latencies,
            cpu_micros: side.usage()?.since(&before).cpu_micros,
            own_cpu_micros: Usage::own()?.since(&own_before).cpu_micros,
        })
    }

    /// Returns when all clients have finished what they are at.
    ///
    /// # Errors
    /// If one of them fails, or waits for an answer for long.
    pub async fn stop(&self, mut clients: JoinSet<Result<()>>) -> Result<()> {
        self.stopped.store(true, Ordering::Relaxed);
        let all = async {
            while let Some(ended) = clients.join_next().await {
                ended??;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(Duration::from_secs(30), all)
            .await
            .context("clients still wait for an answer")?
    }
}

impl Measured {
    pub fn add(&mut self, more: &Self) {
        self.time += more.time;
        self.done += more.done;
        self.latencies.add_all(&more.latencies);
        self.cpu_micros += more.cpu_micros;
        self.own_cpu_micros += more.own_cpu_micros;
    }

    /// # Errors
    /// If nothing was done.
    pub fn figures(&self) -> Result<Figures> {
        if self.done == 0 {
            bail!("nothing was done in {:?}", self.time);
        }
        let count = self.done as f64;
        Ok(vec![
            (Figure::PerSecond, count / self.time.as_secs_f64()),
            (Figure::CpuMicros, self.cpu_micros / count),
            (Figure::P50Micros, self.latencies.percentile_micros(50.0)),
            (Figure::P99Micros, self.latencies.percentile_micros(99.0)),
            (Figure::OwnCpuMicros, self.own_cpu_micros / count),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_still_due_counts_with_its_age_but_not_as_done() {
        let (mut notes, due) = (Notes::default(), Instant::now());
        notes.due.insert(due);
        let (done, latencies) = notes.take(due + Duration::from_secs(5));
        assert_eq!((done, latencies.percentile_micros(100.0)), (0, 5e6));
    }
}
