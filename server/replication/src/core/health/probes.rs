//! Polls the peers for their health and clocks.

use std::time::Duration;

use baton_proto::peer::{HealthReport, HealthRequest, Purpose, call, reply};
use batond_base::clock::{millis, uptime};
use batond_base::cluster_clock::{Reading, SKEW_MAX_MS};
use futures_util::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::core::{Core, Health};
use crate::peer::CallError;

/// A peer can replace a stalled member if the peer is this many times faster.
const SPEEDUP_MIN: u32 = 4;

/// A peer's most recent report.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    pub report: HealthReport,
    pub received: Instant,
    /// The local uptime at which the peer read its clock, or `None` if the round trip was too long to tell.
    read_at: Option<Duration>,
}

impl Probe {
    /// Whether the peer is healthy, and much faster than a member with this delay.
    pub(super) fn can_replace(&self, delay: Duration) -> bool {
        // The peer may have stalled since its report.
        let theirs =
            Duration::from_millis(self.report.delay_ms) * SPEEDUP_MIN + self.received.elapsed();
        theirs < delay && self.report.problem.is_empty()
    }
}

impl Health<'_> {
    /// Like [`health_of`](Core::health_of), with the details for the overview.
    pub async fn detailed_report_of(self, member: u64) -> Result<HealthReport, CallError> {
        if member == self.core.member_id() {
            return Ok(self.core.detailed_health_report().await);
        }
        self.core.request_health(member, true).await
    }

    /// Returns the time since a voter last replied to this member's probe.
    pub fn since_probed(self, member: u64) -> Option<Duration> {
        let last_probed = self.core.shared.health.last_probed.lock();
        last_probed.get(&member).map(Instant::elapsed)
    }
}

impl Core {
    /// Requests a member's health report. The caller must apply a timeout.
    ///
    /// # Errors
    /// The member is unreachable or refuses the request.
    pub(crate) async fn health_of(&self, member: u64) -> Result<HealthReport, CallError> {
        if member == self.member_id() {
            return Ok(self.health().report());
        }
        self.request_health(member, false).await
    }

    async fn request_health(&self, member: u64, detailed: bool) -> Result<HealthReport, CallError> {
        let load = self.load_for_peers();
        let question = call::Question::Health(HealthRequest { detailed, load });
        match self
            .shared
            .peers
            .call(member, Purpose::Heartbeats, question)
            .await?
        {
            reply::Answer::Health(report) => Ok(report),
            _ => Err(CallError::Lost(member)),
        }
    }

    pub(super) async fn probe_forever(&self) {
        let mut rounds = interval(self.identity().election_timeout / 2);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            self.probe_voters().await;
        }
    }

    /// Probes every other voter once, and updates the cluster time.
    pub(crate) async fn probe_voters(&self) {
        let voters = self.membership().voters();
        if voters == [self.member_id()] {
            self.clock().use_local();
        }
        let others = voters.iter().filter(|id| **id != self.member_id());
        join_all(others.map(|id| self.probe(*id, &voters))).await;
    }

    async fn probe(&self, member: u64, voters: &[u64]) {
        let sent = uptime();
        let limit = self.identity().election_timeout;
        let Ok(Ok(report)) = timeout(limit, self.health_of(member)).await else {
            return;
        };
        self.record_peer_load(member, report.load);
        let round_trip = uptime().saturating_sub(sent);
        let probe = Probe {
            report,
            received: Instant::now(),
            read_at: (millis(round_trip) <= SKEW_MAX_MS).then(|| sent + round_trip / 2),
        };
        let health = &self.shared.health;
        health.last_probed.lock().insert(member, probe.received);
        let mut probes = health.probes.lock();
        probes.insert(member, probe);
        let (mut clocks, mut of_peer) = (Vec::new(), None);
        clocks.extend(voters.contains(&self.member_id()).then(Reading::local));
        for Probe {
            report, read_at, ..
        } in voters.iter().filter_map(|id| probes.get(id))
        {
            let Some(at) = *read_at else { continue };
            clocks.push(Reading::new(report.clock_ms, at));
            if report.has_majority_time {
                let time = report.clock_ms.saturating_sub(report.clock_offset_ms);
                of_peer = Some(Reading::new(time, at));
            }
        }
        self.clock().compare(clocks, voters.len(), of_peer);
    }
}
