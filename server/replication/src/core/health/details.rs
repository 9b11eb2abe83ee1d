//! The part of a health report that the overview requests and the periodic probe omits.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::peer::{Contact, HealthDetails, HealthReport};
use batond_base::clock::millis;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::core::{Core, Health};

/// How long a report waits for a new self-check before it uses the previous one.
const SELF_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The link to the task that checks this member. Concurrent requests share one check.
#[derive(Default)]
pub(super) struct SelfCheck {
    requested: Notify,
    /// `None` until the task has started.
    latest: watch::Sender<Option<HealthDetails>>,
}

impl Health<'_> {
    /// Returns the reports of this member and of the voters that have recently replied to its probes.
    pub fn recent_reports(self) -> BTreeMap<u64, HealthReport> {
        let own = (
            self.core.member_id(),
            self.core.report_with(HealthDetails::default()),
        );
        let probes = self.core.shared.health.probes.lock();
        let others = probes.iter().map(|(id, probe)| (*id, probe.report.clone()));
        others.chain([own]).collect()
    }

    /// Waits until a detailed health report needs a self-check. Concurrent requests are coalesced.
    pub async fn until_self_check_is_requested(self) {
        self.core
            .shared
            .health
            .self_check
            .requested
            .notified()
            .await;
    }

    /// Stores the result of a self-check, and wakes the health reports that wait for it.
    pub fn publish_self_check(self, details: HealthDetails) {
        let check = &self.core.shared.health.self_check;
        check.latest.send_replace(Some(details));
    }
}

impl Core {
    /// Returns this member's health with its details.
    pub(crate) async fn detailed_health_report(&self) -> HealthReport {
        let check = &self.shared.health.self_check;
        let mut latest = check.latest.subscribe();
        if latest.borrow().is_some() {
            check.requested.notify_one();
            let _ = timeout(SELF_CHECK_TIMEOUT, latest.changed()).await;
        }
        let checked = latest.borrow().clone().unwrap_or_default();
        self.report_with(checked)
    }

    fn report_with(&self, checked: HealthDetails) -> HealthReport {
        let voters = self.shared.raft.voters_matched(Duration::MAX).into_iter();
        let contacts = voters.map(|(member, (_, silence))| Contact {
            member,
            elapsed_ms: millis(silence),
        });
        HealthReport {
            details: Some(HealthDetails {
                leader: self.membership().raft_status().leader,
                contacts: contacts.collect(),
                ..checked
            }),
            ..self.health().report()
        }
    }
}
