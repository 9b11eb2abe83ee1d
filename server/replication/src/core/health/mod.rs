//! Member health: the one definition behind readiness, `batonctl status` and the alerts.
//!
//! Each member measures how long it takes to sync, store and apply entries, and compares that with its peers. A stalled member
//! goes *out of service* if the others form a much faster quorum: it transfers leadership, ends its client streams and
//! connections, and refuses new calls. It still votes and replicates. If all members are slow, none leaves, so leadership does not
//! flap. A leader also watches its [`commits`].
//!
//! Nothing here waits for the disk, for Raft or for the state's lock.

mod commits;
mod delay;
mod details;
mod probes;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use baton_proto::peer::HealthReport;
use batond_base::client_capacity::recent_shortage;
use batond_base::clock::{millis, unix_time};
use batond_base::cluster_clock::{ClusterClock, SKEW_MAX_MS};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::overload::BULK_FLUSH_BYTES;
use super::{Core, Leases};
use crate::peer::HeartbeatStats;
use commits::Commits;
use delay::Delay;
use details::SelfCheck;
use probes::Probe;
use verdict::{Stage, Verdict};

/// Lower bound of the stall threshold. A short election timeout must not turn a slow fsync into a failover of all clients.
const THRESHOLD_MIN: Duration = Duration::from_secs(2);
const SAMPLES_PER_THRESHOLD: u32 = 20;
/// Number of times per election timeout that a member which cannot serve checks whether it leads.
const LEADER_CHECKS_PER_TIMEOUT: u32 = 50;
/// Thresholds for which a member that is out of service still renews leases, so that a holder with no other endpoint survives a
/// brief stall. Such a client can neither release a lock nor learn of a grant, so renewing forever would block other clients.
const RENEWAL_THRESHOLDS: u32 = 10;

#[derive(Default)]
pub(super) struct HealthState {
    verdict: Mutex<Verdict>,
    /// Locked before `probes` and `verdict`.
    commits: Mutex<Commits>,
    /// Recent reports by member ID.
    probes: Mutex<BTreeMap<u64, Probe>>,
    /// When each voter last replied to a probe.
    last_probed: Mutex<BTreeMap<u64, Instant>>,
    self_check: SelfCheck,
    is_out_of_service: watch::Sender<bool>,
    /// See [`Health::reported_leader`].
    reported_leader: watch::Sender<Option<u64>>,
    clock: ClusterClock,
    saved_states: AtomicU32,
}

/// The health and the load of this member and its peers.
#[derive(Clone, Copy)]
pub struct Health<'a> {
    pub(super) core: &'a Core,
}

impl Health<'_> {
    /// Whether this member leaves its clients and leadership to the other members.
    pub fn is_out_of_service(self) -> bool {
        *self.core.shared.health.is_out_of_service.borrow()
    }

    /// Watches [`is_out_of_service`](Self::is_out_of_service). While the value is true, it is sent again every few seconds.
    pub fn out_of_service(self) -> watch::Receiver<bool> {
        self.core.shared.health.is_out_of_service.subscribe()
    }

    /// Resolves when this member goes out of service, or within a few seconds if it already is. The delay gives a new connection
    /// time to renew its leases.
    pub async fn until_clients_must_leave(self) {
        let mut is_out = self.out_of_service();
        while is_out.changed().await.is_ok() && !*is_out.borrow() {}
        // During a leadership transfer, the other members would refuse a client that requires a leader.
        let mut leader = self.reported_leader();
        let limit = self.core.identity().election_timeout;
        let _ = Box::pin(timeout(limit, leader.wait_for(Option::is_some))).await;
    }

    /// Watches the peer that reports itself as the leader, while this member is out of service. Raft learns of a new leader only
    /// once the new term is on disk.
    pub fn reported_leader(self) -> watch::Receiver<Option<u64>> {
        self.core.shared.health.reported_leader.subscribe()
    }

    /// Returns this member's health.
    pub fn report(self) -> HealthReport {
        let (health, view) = (&self.core.shared.health, self.core.membership().raft_view());
        let commits = health.commits.lock();
        let verdict = health.verdict.lock();
        HealthReport {
            clock_ms: millis(unix_time()).cast_signed(),
            clock_offset_ms: health.clock.offset_ms(),
            has_majority_time: health.clock.is_of_majority(),
            applied: self.core.applied_index(),
            delay_ms: verdict
                .delays
                .iter()
                .map(Delay::expected)
                .max()
                .map_or(0, millis),
            problem: commits.problem(verdict.cause).to_owned(),
            is_out_of_service: verdict.is_out_of_service,
            leader_term: if view.leads { view.term } else { 0 },
            saved_states: health.saved_states.load(Ordering::Relaxed),
            leader_priority: self.core.identity().leader_priority,
            shortage: recent_shortage().map_or_else(String::new, |it| it.to_string()),
            details: None,
            load: self.core.load_for_peers(),
            is_stopping: self.core.shared.is_stop_requested.load(Ordering::Relaxed),
        }
    }

    /// Sets the number of diverged states that await review.
    pub fn set_saved_states(self, count: usize) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        self.core
            .shared
            .health
            .saved_states
            .store(count, Ordering::Relaxed);
    }

    /// Returns the delay that counts as a stall: two election timeouts, and at least 2 s.
    pub fn stall_threshold(self) -> Duration {
        THRESHOLD_MIN.max(2 * self.core.identity().election_timeout)
    }

    /// Becomes true once this member is found to have diverged from a majority of the members.
    pub fn divergence(self) -> watch::Receiver<bool> {
        self.core.shared.differs.clone()
    }

    /// Returns the round-trip statistics of the heartbeats to each peer.
    pub fn heartbeat_stats(self) -> BTreeMap<u64, HeartbeatStats> {
        self.core.shared.peers.heartbeat_stats()
    }

    /// Returns the numbers of append requests that this member has sent and received.
    pub fn appends(self) -> (u64, u64) {
        self.core.shared.peers.appends()
    }

    /// Tries a TLS handshake with a peer URL, and returns the reason if it is rejected.
    pub async fn tls_rejection(self, url: &str) -> Option<String> {
        self.core.shared.peers.net().tls_rejection(url).await
    }
}

impl Leases<'_> {
    /// Whether this member is in service, or has only just gone out of service.
    pub fn serves_renewals(self) -> bool {
        self.core.shared.health.verdict.lock().out_of_service_for
            < RENEWAL_THRESHOLDS * self.core.health().stall_threshold()
    }
}

impl Core {
    /// Returns the source of wall time for everything that is replicated or scheduled.
    pub fn clock(&self) -> &ClusterClock {
        &self.shared.health.clock
    }

    /// Monitors this member's health and acts on it. Never returns.
    pub(crate) async fn monitor_health(self) {
        tokio::join!(
            self.probe_forever(),
            self.sample_forever(),
            self.control_overload(),
            self.shed_leadership()
        );
    }

    /// Puts a member into service that has caught up after its start. Otherwise it would refuse its first clients, even their
    /// renewals, while an operator who sees it ready stops the next member.
    pub(crate) fn forget_startup_lag(&self) {
        self.shared.health.verdict.lock().forget_lag();
        self.publish_verdict(false);
    }

    /// Publishes a change of the verdict. With `repeats`, also that this member is still out of service.
    fn publish_verdict(&self, repeats: bool) {
        let health = &self.shared.health;
        let is_out = health.verdict.lock().is_out_of_service;
        self.shared.raft.set_out_of_service(is_out);
        let update =
            |known: &mut bool| std::mem::replace(known, is_out) != is_out || is_out && repeats;
        health.is_out_of_service.send_if_modified(update);
    }

    async fn sample_forever(&self) {
        let interval = self.health().stall_threshold() / SAMPLES_PER_THRESHOLD;
        let mut before = HealthReport::default();
        for sample in (0..SAMPLES_PER_THRESHOLD).cycle() {
            sleep(interval).await;
            // The nominal interval counts, so that a pause of the whole process does not look like a stall.
            self.sample(interval);
            let successor = self.sample_commits(interval);
            let now = self.health().report();
            self.publish_verdict(sample == 0);
            log_changes(&before, &now);
            before = now;
            if let Some(to) = successor {
                self.shared.raft.give_way(&self.shared.peers, to).await;
            }
        }
    }

    fn sample(&self, elapsed: Duration) {
        let (shared, threshold) = (&*self.shared, self.health().stall_threshold());
        let mut probes = shared.health.probes.lock();
        probes.retain(|_, probe| probe.received.elapsed() < threshold);
        let applied_by_peers = probes.values().map(|probe| probe.report.applied);
        let committed = applied_by_peers.fold(self.membership().raft_view().committed, u64::max);
        let progress = Stage::ALL.map(|stage| match stage {
            Stage::Sync => shared.raft.sync_progress(),
            Stage::Store => shared.flusher.progress(BULK_FLUSH_BYTES),
            Stage::Apply => (self.applied_index(), committed),
        });
        let mut verdict = shared.health.verdict.lock();
        for (delay, progress) in verdict.delays.iter_mut().zip(progress) {
            delay.sample(progress, elapsed);
        }
        verdict.update(threshold, elapsed, |delay| {
            let faster = probes.iter().filter(|(_, probe)| probe.can_replace(delay));
            let faster: BTreeSet<u64> = faster.map(|(id, _)| *id).collect();
            shared.raft.is_quorum(&faster)
        });
        let terms = probes
            .iter()
            .map(|(id, probe)| (probe.report.leader_term, *id));
        let newest = terms
            .max()
            .filter(|(term, _)| *term > 0 && verdict.is_out_of_service);
        let leader = newest.map(|(_, id)| id);
        shared
            .health
            .reported_leader
            .send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    /// Transfers leadership while this member is out of service or lacks its keys. If it has just won an election, clients are
    /// already waiting, so it acts as soon as a follower has responded.
    async fn shed_leadership(&self) {
        let (mut out_of_service, limit) = (
            self.health().out_of_service(),
            self.identity().election_timeout,
        );
        let loaded = self.loaded();
        while !loaded.has_keys() || out_of_service.wait_for(|is_out| *is_out).await.is_ok() {
            if self.membership().is_leader() && !self.membership().successors().is_empty() {
                self.membership().hand_over(limit).await;
                sleep(limit).await;
            } else {
                sleep(limit / LEADER_CHECKS_PER_TIMEOUT).await;
            }
        }
    }
}

fn log_changes(before: &HealthReport, now: &HealthReport) {
    if (&before.problem, before.is_out_of_service) != (&now.problem, now.is_out_of_service) {
        match now.problem.as_str() {
            "" => tracing::info!("this member is healthy again"),
            problem => tracing::error!(
                out_of_service = now.is_out_of_service,
                "this member {problem}"
            ),
        }
    }
    let is_skewed = |report: &HealthReport| report.clock_offset_ms.unsigned_abs() > SKEW_MAX_MS;
    if is_skewed(now) && !is_skewed(before) {
        tracing::warn!(
            offset_ms = now.clock_offset_ms,
            "this member's clock differs from the cluster time, which it uses instead: check its time synchronization"
        );
    }
}
