//! The last sign of rolled-back data that this member has seen, which `status` reports.

use std::time::Duration;

use baton_recipes_core::wait_queue::keys::LeaseHex;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a member reports a refusal.
const REPORTED_FOR: Duration = Duration::from_secs(3600);

/// The revision that a session claims to have seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub session: i64,
    pub revision: i64,
    pub incarnation: u64,
}

/// A renewal that was refused.
#[derive(Clone, Debug)]
pub(crate) struct Rollback {
    pub seen: Seen,
    /// Empty without authentication.
    pub user: String,
    /// The cluster's revision at that time.
    pub revision: i64,
    pub at: Instant,
}

/// The latest refusal of this member.
#[derive(Debug, Default)]
pub(crate) struct LastRollback(Mutex<Option<Rollback>>);

impl LastRollback {
    /// Returns the refusal for as long as it is reported.
    pub(crate) fn recent(&self) -> Option<Rollback> {
        let last = self.0.lock().clone();
        last.filter(|it| it.at.elapsed() < REPORTED_FOR)
    }

    pub(crate) fn record(&self, rollback: Rollback) {
        if self.recent().is_none() {
            tracing::error!(
                session = %LeaseHex(rollback.seen.session),
                user = rollback.user,
                seen = rollback.seen.revision,
                revision = rollback.revision,
                "a session has seen a higher revision than the cluster has: if the data was rolled \
                 back, stop all members and recover with --force-new-cluster"
            );
        }
        *self.0.lock() = Some(rollback);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_report_ends_by_itself() {
        let last = LastRollback::default();
        last.record(Rollback {
            seen: Seen {
                session: 7,
                revision: 9,
                incarnation: 1,
            },
            user: String::new(),
            revision: 8,
            at: Instant::now(),
        });
        assert!(last.recent().is_some());
        tokio::time::sleep(REPORTED_FOR).await;
        assert!(last.recent().is_none());
    }
}
