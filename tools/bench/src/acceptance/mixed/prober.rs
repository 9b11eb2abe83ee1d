//! Measures the time to acquire free locks through the session API, in an open loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use baton_client::{Client, Code};
use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use prost::Message;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use super::Report;
use super::thread::Thread;
use crate::acceptance::deployment::Access;
use crate::acceptance::servers::MEMBERS;
use crate::report::digits;
use crate::rpc::{self, ACQUIRE, OPEN_SESSION, RELEASE_HOLD};
use crate::stats::Latencies;

const INTERVAL: Duration = Duration::from_millis(10);
/// Number of sessions that take turns. In a shared session, a probe that overtakes another makes the other's hold ID stale.
const SESSIONS: usize = 100;
/// The SDKs' timeout for one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Delay after a call has failed at every member.
const BACKOFF: Duration = Duration::from_millis(25);
/// A probe that takes this long is abandoned, and recorded with this latency.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Prober {
    /// Keeps a neighbour's generator from delaying the probes.
    thread: Thread,
    sessions: Arc<Sessions>,
}

struct Sessions {
    /// One client for each member.
    clients: Vec<Client>,
    ids: Vec<i64>,
    next_hold: AtomicU64,
}

/// The results of one phase.
#[derive(Default)]
pub struct Probes {
    latencies: Latencies,
    /// Attempts to acquire that failed.
    retries: usize,
    abandoned: usize,
}

impl Prober {
    pub async fn start(access: Access) -> Result<Self> {
        let thread = Thread::start()?;
        // A connection runs on the runtime that opens it.
        let sessions = Arc::new(thread.spawn(Sessions::open(access)).await??);
        let prober = Self { thread, sessions };
        // The warm-up keeps first uses out of the idle p99.
        prober.idle(INTERVAL * SESSIONS as u32).await?;
        Ok(prober)
    }

    pub async fn idle(&self, time: Duration) -> Result<Probes> {
        Ok(self.beside(sleep(time)).await?.1)
    }

    /// Starts probes until `work` completes, and then waits for those in flight.
    pub async fn beside<T>(&self, work: impl Future<Output = T>) -> Result<(T, Probes)> {
        let (stop, stopped) = oneshot::channel();
        let probes = self
            .thread
            .spawn(self.sessions.clone().probe_until(stopped));
        let output = work.await;
        drop(stop);
        Ok((output, probes.await?))
    }
}

impl Sessions {
    async fn open(access: Access) -> Result<Self> {
        let (clients, mut ids) = (access.connect(MEMBERS).await?, Vec::new());
        // The TTL outlasts any run without renewals.
        let request = pb::OpenSessionRequest {
            ttl_ms: u32::MAX,
            label: "baton-bench prober".to_owned(),
        };
        for _ in 0..SESSIONS {
            let opened: pb::OpenSessionResponse =
                rpc::attempt(&clients[0], OPEN_SESSION, &request).await?;
            ids.push(opened.session);
        }
        Ok(Self {
            clients,
            ids,
            next_hold: AtomicU64::new(1),
        })
    }

    /// Starts probes on a schedule, so that a stall affects all the probes that are due during it.
    async fn probe_until(self: Arc<Self>, mut stopped: oneshot::Receiver<()>) -> Probes {
        let (mut ticks, mut running) = (interval(INTERVAL), JoinSet::new());
        let mut probes = Probes::default();
        for number in 0.. {
            tokio::select! {
                _ = ticks.tick() => running.spawn(self.clone().probe(number)),
                _ = &mut stopped => break,
            };
            while let Some(probe) = running.try_join_next() {
                probes.record(probe.expect("a probe neither panics nor is aborted"));
            }
        }
        for probe in running.join_all().await {
            probes.record(probe);
        }
        probes
    }

    /// Acquires and releases a lock. Returns the time to acquire it, including retries, and the number of retries.
    async fn probe(self: Arc<Self>, number: usize) -> (Option<Duration>, usize) {
        let (started, session) = (Instant::now(), self.ids[number % SESSIONS]);
        let next_hold = || self.next_hold.fetch_add(1, Ordering::Relaxed);
        let (mut id, mut retries) = (next_hold(), 0);
        let acquire = async {
            loop {
                let request = pb::AcquireRequest {
                    session,
                    id,
                    what: Some(What::Lock(format!("probe/{id}"))),
                    ..Default::default()
                };
                let status: Result<pb::HoldStatus> =
                    self.attempt(number, retries, ACQUIRE, &request).await;
                // For a free lock, this code means that the hold ID is stale.
                if rpc::failed_with(&status, Code::Aborted) {
                    id = next_hold();
                } else if status.is_ok_and(|it| it.state() == pb::hold_status::State::Held) {
                    return started.elapsed();
                }
                retries += 1;
            }
        };
        let latency = timeout(PROBE_TIMEOUT, acquire).await.ok();
        let request = pb::ReleaseHoldRequest {
            session,
            id,
            ..Default::default()
        };
        let release = async {
            for retries in 0.. {
                if let Ok(()) = self.attempt(number, retries, RELEASE_HOLD, &request).await {
                    break;
                }
            }
        };
        // No other probe uses this lock, so a failed release affects none.
        let _ = timeout(PROBE_TIMEOUT, release).await;
        (latency, retries)
    }

    /// Makes one attempt of a call. Each probe and each retry uses the next member.
    async fn attempt<Q, A>(
        &self,
        probe: usize,
        retries: usize,
        path: &'static str,
        request: &Q,
    ) -> Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        if retries > 0 && retries.is_multiple_of(MEMBERS) {
            sleep(BACKOFF).await;
        }
        let client = &self.clients[(probe + retries) % MEMBERS];
        timeout(ATTEMPT_TIMEOUT, rpc::attempt(client, path, request)).await?
    }
}

impl Probes {
    fn record(&mut self, (latency, retries): (Option<Duration>, usize)) {
        self.latencies.record(latency.unwrap_or(PROBE_TIMEOUT));
        self.retries += retries;
        self.abandoned += usize::from(latency.is_none());
    }

    pub fn millis(&self, percentile: f64) -> f64 {
        self.latencies.percentile_micros(percentile) / 1000.0
    }

    pub fn report(&self, phase: &str, report: &mut Report) {
        let millis = [50.0, 99.0, 100.0].map(|percentile| digits(self.millis(percentile)));
        report.row(
            format!("{phase}: lock p50 / p99 / max, ms"),
            millis.join(" / "),
        );
        report.row(
            format!("{phase}: acquisitions / retries / abandoned"),
            format!(
                "{} / {} / {}",
                self.latencies.count(),
                self.retries,
                self.abandoned
            ),
        );
    }
}
