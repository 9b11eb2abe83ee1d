//! Keeps sessions on their connections while the cluster has no leader.
//!
//! An SDK whose renewal times out fails over. If the leader is at fault, no other member can help, and the TLS handshakes of all
//! clients at once delay the election and the renewals after it. A busy member therefore asks its clients to retry just before they
//! would time out. It first checks that a quorum has lost the leader too, because the clients of a partitioned member must leave.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::{Core, Leases};

/// Interval between probes of the other voters, and between a waiting renewal's checks of their result.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// Time for which a confirmed outage lasts. It covers the backlog of renewals that the next leader starts with.
const LINGER: Duration = Duration::from_millis(500);

/// The probes that a member's waiting renewals share.
#[derive(Default)]
pub(super) struct OutageProbes {
    started: Option<Instant>,
    confirmed: Option<Instant>,
}

impl Leases<'_> {
    /// Returns when the client of a pending renewal should be told to retry. That may be never.
    pub async fn until_renewal_retry(self, attempt_timeout: Option<Duration>) {
        // A client that announces no timeout relies on the promise that renewals are never shed.
        let Some(attempt_timeout) = attempt_timeout else {
            return pending().await;
        };
        sleep(attempt_timeout * 2 / 3).await;
        // Without a leader, renewals count as delayed only once their clients give up.
        while !(self.core.is_in_leader_outage() && self.core.is_congested()) {
            sleep(PROBE_INTERVAL).await;
        }
    }
}

impl Core {
    /// Returns the result of the recent probes, and starts another if it is due.
    fn is_in_leader_outage(&self) -> bool {
        let mut probes = self.shared.overload.outage_probes.lock();
        if probes
            .started
            .is_none_or(|at| at.elapsed() >= PROBE_INTERVAL)
        {
            probes.started = Some(Instant::now());
            let shared = self.shared.clone();
            tokio::spawn(async move {
                if shared.raft.is_quorum_leaderless(&shared.peers).await {
                    shared.overload.outage_probes.lock().confirmed = Some(Instant::now());
                }
            });
        }
        probes.confirmed.is_some_and(|at| at.elapsed() < LINGER)
    }
}
