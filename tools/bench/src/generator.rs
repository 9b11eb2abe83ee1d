//! The load generator: runs client tasks and samples their throughput, latency and CPU cost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::metric::{Metric, Metrics};
use crate::stats::Latencies;
use crate::usage::Usage;

/// Time that clients get to finish their operations after the generator is stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A set of running clients. Dropping it aborts them.
pub struct Generator {
    recorder: Arc<Recorder>,
    clients: JoinSet<Result<()>>,
    /// Process IDs of the servers. Empty for a remote cluster.
    servers: Vec<u32>,
    /// Start of the current sample.
    checkpoint: Checkpoint,
}

struct Checkpoint {
    at: Instant,
    servers: Usage,
    own: Usage,
}

impl Checkpoint {
    fn now(servers: &[u32]) -> Result<Self> {
        Ok(Self {
            at: Instant::now(),
            servers: Usage::of(servers)?,
            own: Usage::own()?,
        })
    }
}

impl Generator {
    pub fn new(servers: Vec<u32>) -> Result<Self> {
        Ok(Self {
            recorder: Arc::default(),
            clients: JoinSet::new(),
            checkpoint: Checkpoint::now(&servers)?,
            servers,
        })
    }

    pub fn recorder(&self) -> Arc<Recorder> {
        self.recorder.clone()
    }

    /// Starts a client, which must return once [`Recorder::is_stopped`].
    pub fn spawn<F>(&mut self, client: impl FnOnce(Arc<Recorder>) -> F)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.clients.spawn(client(self.recorder()));
    }

    /// Waits until a client returns, and propagates its error.
    async fn join_next(&mut self) -> Result<()> {
        self.clients.join_next().await.unwrap_or(Ok(Ok(())))?
    }

    /// Returns what happened since the previous sample, once that is `time` ago or a client has run out of work.
    pub async fn sample(&mut self, time: Duration) -> Result<Sample> {
        let deadline = self.checkpoint.at + time;
        if let Ok(ended) = tokio::time::timeout_at(deadline.into(), self.join_next()).await {
            ended?;
        }
        let start = std::mem::replace(&mut self.checkpoint, Checkpoint::now(&self.servers)?);
        let end = &self.checkpoint;
        Ok(Sample {
            time: end.at - start.at,
            cpu_micros: end.servers.cpu_micros - start.servers.cpu_micros,
            own_cpu_micros: end.own.cpu_micros - start.own.cpu_micros,
            resident_bytes: end.servers.resident_bytes,
            ..self.recorder.log.lock().take(end.at)
        })
    }

    /// Warms up for a quarter of `time`, then samples for `time`.
    pub async fn warm_sample(&mut self, time: Duration) -> Result<Sample> {
        self.checkpoint.at = Instant::now();
        self.sample(time / 4).await?;
        self.sample(time).await
    }

    /// Runs a whole round: warm-up, one sample and shutdown.
    pub async fn measure(mut self, time: Duration) -> Result<Metrics> {
        let sample = self.warm_sample(time).await?;
        self.stop().await?;
        sample.metrics()
    }

    /// Tells the clients to stop and waits for their operations in flight.
    pub async fn stop(mut self) -> Result<()> {
        self.recorder.stopped.store(true, Ordering::Relaxed);
        let drain = async {
            while !self.clients.is_empty() {
                self.join_next().await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DRAIN_TIMEOUT, drain)
            .await
            .context("timed out waiting for in-flight requests")?
    }
}

/// The clients' handle for reporting operations.
#[derive(Default)]
pub struct Recorder {
    log: Mutex<Log>,
    stopped: AtomicBool,
}

impl Recorder {
    /// Registers an open-loop operation that is due, whether or not a client is free to send it.
    pub fn schedule(&self, due: Instant) {
        self.log.lock().outstanding.insert(due);
    }

    /// Records a successful operation that was sent, or was due, at `since`.
    pub fn complete(&self, since: Instant) {
        let mut log = self.log.lock();
        log.outstanding.remove(&since);
        log.sample.latencies.record(since.elapsed());
    }

    /// Counts a failed operation, and yields so that a client whose calls fail immediately cannot starve the runtime.
    pub async fn fail(&self) {
        self.log.lock().sample.errors += 1;
        tokio::task::yield_now().await;
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
struct Log {
    sample: Sample,
    /// Due times of the open-loop operations that have not completed.
    outstanding: BTreeSet<Instant>,
}

impl Log {
    /// Ends the current sample. Outstanding operations add their age to the latencies, so that a stalled server does not
    /// look fast.
    fn take(&mut self, now: Instant) -> Sample {
        let mut sample = std::mem::take(&mut self.sample);
        sample.completed = sample.latencies.count();
        for due in &self.outstanding {
            sample.latencies.record(now.saturating_duration_since(*due));
        }
        sample
    }
}

/// The operations and resource usage of one time interval.
#[derive(Default)]
pub struct Sample {
    pub time: Duration,
    pub completed: u64,
    pub errors: u64,
    pub latencies: Latencies,
    /// CPU time of all servers.
    cpu_micros: f64,
    /// CPU time of the load generator.
    pub own_cpu_micros: f64,
    /// Memory of all servers at the end of the interval.
    pub resident_bytes: u64,
}

impl Sample {
    pub fn merge(&mut self, later: &Self) {
        self.time += later.time;
        self.completed += later.completed;
        self.errors += later.errors;
        self.latencies.merge(&later.latencies);
        self.cpu_micros += later.cpu_micros;
        self.own_cpu_micros += later.own_cpu_micros;
        self.resident_bytes = later.resident_bytes;
    }

    pub fn per_second(&self) -> f64 {
        self.completed as f64 / self.time.as_secs_f64()
    }

    /// Returns the server CPU time per operation, in microseconds.
    pub fn cpu_per_op(&self) -> f64 {
        self.cpu_micros / self.completed.max(1) as f64
    }

    /// Fails if no operation completed.
    pub fn metrics(&self) -> Result<Metrics> {
        ensure!(
            self.completed > 0,
            "no operation completed in {:?}",
            self.time
        );
        Ok(vec![
            (Metric::PerSecond, self.per_second()),
            (Metric::CpuMicros, self.cpu_per_op()),
            (Metric::P50Micros, self.latencies.percentile_micros(50.0)),
            (Metric::P99Micros, self.latencies.percentile_micros(99.0)),
            (
                Metric::OwnCpuMicros,
                self.own_cpu_micros / self.completed as f64,
            ),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outstanding_operation_adds_its_age_but_does_not_count_as_completed() {
        let (mut log, due) = (Log::default(), Instant::now());
        log.outstanding.insert(due);
        let sample = log.take(due + Duration::from_millis(2));
        let longest = sample.latencies.percentile_micros(100.0);
        assert_eq!((sample.completed, longest), (0, 2000.0));
    }
}
