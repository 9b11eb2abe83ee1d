//! Autopilot on a running member. The leader admits every peer that asks, promotes stable ones up
//! to the expected size, and removes a stopped voter if the cluster reaches that size without it.
//!
//! Each change is a Raft entry that is conditional on the membership that it was planned for, so nothing happens without quorum,
//! and concurrent removals cannot pass a lower bound together.

mod departure;
mod leader;
mod plan;
mod recovery;

use baton_proto::log::StoredMembership;
use baton_proto::peer::member_change::Kind;
use batond_base::feature_level;
use tokio::time::{Instant, sleep, timeout};

use super::{Core, Membership};
use plan::REMOVAL_TIMEOUTS;

/// Returns the replicated expected number of voters, or 0 if it was never set.
pub(super) fn stored_size(stored: &StoredMembership) -> u32 {
    let mut nodes = stored.membership.iter().flat_map(|it| it.nodes.values());
    nodes.next().map_or(0, |node| node.expected_size)
}

impl Membership<'_> {
    /// Returns the number of voters that autopilot maintains, or `None` without autopilot.
    pub fn expected_size(self) -> Option<usize> {
        let size = stored_size(&self.core.shared.membership.lock());
        (self.core.identity().autopilot.is_some() && size > 0).then_some(size as usize)
    }

    /// Waits until this member learns of its removal, and returns whether it should join again. Autopilot removes only members
    /// that are out of contact, so any other removal is an operator's decision.
    pub async fn until_removed(self) -> bool {
        let (mut removed, tick) = (self.removed(), self.core.identity().election_timeout);
        let window = REMOVAL_TIMEOUTS * tick;
        let (mut had_leader_at, mut isolated_at) = (Instant::now(), None);
        loop {
            let is_removed = timeout(tick, removed.wait_for(|it| *it)).await.is_ok();
            if had_leader_at.elapsed() > window / 2 {
                isolated_at = Some(Instant::now());
            }
            if self.core.shared.leadership.borrow().leader != 0 {
                had_leader_at = Instant::now();
            }
            if is_removed {
                let was_absent =
                    !self.core.is_ready() || isolated_at.is_some_and(|at| at.elapsed() < window);
                return was_absent && self.core.identity().autopilot.is_some();
            }
        }
    }
}

impl Core {
    /// Returns the change that sets a cluster's first expected size. It never makes a voter surplus.
    fn initial_size(&self, size: u32) -> Kind {
        Kind::Resize(size.max(self.membership().voters().len() as u32))
    }

    /// Raises the expected size to the number of voters of release 0.1.3. That release promotes
    /// beyond the expected size, and each of its voters then leaves when it stops. This member
    /// counts unless it `is_new`: a host that is added to replace another is only a surplus.
    pub(crate) async fn keep_voters_in_upgrade(&self, is_new: bool) {
        /// First feature level at which autopilot promotes only up to the expected size.
        const STANDBYS_LEVEL: u32 = 18;
        while let Some(expected) = self.membership().expected_size() {
            let is_old = |id: &&u64| {
                let level = feature_level::of_member(&self.stale_state(), **id);
                level.is_some_and(|it| it < STANDBYS_LEVEL)
            };
            let old = self.membership().voters().iter().filter(is_old).count();
            let view = self.shared.raft.view();
            let counts = old > 0 && !is_new && (!view.is_learner || view.is_auto_promoted);
            let size = old + usize::from(counts);
            if size <= expected {
                return;
            }
            match self.membership().change(Kind::Resize(size as u32)).await {
                Ok(_) => tracing::info!(
                    size,
                    "raised the expected size, so that the upgrade keeps all voters"
                ),
                Err(error) => {
                    tracing::warn!(%error, "cannot raise the expected size yet; retrying")
                }
            }
            sleep(self.identity().election_timeout / 5).await;
        }
    }

    /// Waits until this member is promoted, if autopilot admitted it, or until it is a *standby*: a
    /// learner that serves clients while all expected voters run.
    pub(crate) async fn until_voter_or_standby(&self) {
        let interval = self.identity().election_timeout / 5;
        while timeout(interval, self.wait_until_voter(|it| it.is_auto_promoted))
            .await
            .is_err()
        {
            let voters = self.membership().voters();
            // An operator stops the next voter once this member is ready, so none may be down.
            if self
                .membership()
                .expected_size()
                .is_some_and(|size| voters.len() >= size)
                && voters
                    .iter()
                    .all(|id| self.shared.peers.connected_for(*id).is_some())
            {
                tracing::info!(
                    "serving as a standby, because the cluster has its expected number of voters. To make this member \
                     a voter, stop another one or run `batonctl cluster resize`"
                );
                return;
            }
        }
    }
}
