//! Autopilot on a running member. The leader admits every peer that asks, promotes it once it is stable, and removes stopped voters
//! while there are more than expected.
//!
//! Each change is a Raft entry that is conditional on the membership that it was planned for, so nothing happens without quorum,
//! and concurrent removals cannot pass a lower bound together.

mod leader;
mod plan;
mod recovery;

use std::sync::atomic::Ordering;

use baton_proto::log::StoredMembership;
use baton_proto::peer::member_change::Kind;
use tokio::time::{Instant, timeout};

use super::Core;
use plan::REMOVAL_TIMEOUTS;

/// Returns the replicated expected number of voters, or 0 if it was never set.
pub(super) fn stored_size(stored: &StoredMembership) -> u32 {
    let mut nodes = stored.membership.iter().flat_map(|it| it.nodes.values());
    nodes.next().map_or(0, |node| node.expected_size)
}

impl Core {
    /// Returns the number of voters that autopilot maintains, or `None` without autopilot.
    pub fn expected_size(&self) -> Option<usize> {
        let size = stored_size(&self.shared.membership.lock());
        (self.identity().autopilot.is_some() && size > 0).then_some(size as usize)
    }

    /// Returns the change that sets a cluster's first expected size. It never makes a voter surplus.
    fn initial_size(&self, size: u32) -> Kind {
        Kind::Resize(size.max(self.voters().len() as u32))
    }

    /// Decides whether this stopping member leaves the cluster. From then on, a member that leaves refuses leadership.
    pub fn prepare_to_leave(&self) {
        let voters = self.voters();
        let is_surplus = voters.contains(&self.member_id())
            && self.expected_size().is_some_and(|size| voters.len() > size);
        self.shared.is_leaving.store(is_surplus, Ordering::Relaxed);
    }

    /// See [`prepare_to_leave`](Self::prepare_to_leave).
    pub fn is_leaving(&self) -> bool {
        self.shared.is_leaving.load(Ordering::Relaxed)
    }

    /// Removes this member if the cluster still has more voters than expected, and returns whether that is confirmed.
    pub async fn leave(&self) -> bool {
        let left = self.change_members(Kind::Leave(self.member_id())).await;
        match &left {
            Ok(_) => tracing::info!("left the cluster, which had more voters than expected"),
            Err(error) => tracing::info!(%error, "stopping without leaving the cluster"),
        }
        left.is_ok()
    }

    /// Waits until this member learns of its removal, and returns whether it should join again. Autopilot removes only members
    /// that are out of contact, so any other removal is an operator's decision.
    pub async fn until_removed(&self) -> bool {
        let (mut removed, tick) = (self.removed(), self.identity().election_timeout);
        let window = REMOVAL_TIMEOUTS * tick;
        let (mut had_leader_at, mut isolated_at) = (Instant::now(), None);
        loop {
            let is_removed = timeout(tick, removed.wait_for(|it| *it)).await.is_ok();
            if had_leader_at.elapsed() > window / 2 {
                isolated_at = Some(Instant::now());
            }
            if self.shared.leadership.borrow().leader != 0 {
                had_leader_at = Instant::now();
            }
            if is_removed {
                let was_absent =
                    !self.is_ready() || isolated_at.is_some_and(|at| at.elapsed() < window);
                return was_absent && self.identity().autopilot.is_some();
            }
        }
    }
}
