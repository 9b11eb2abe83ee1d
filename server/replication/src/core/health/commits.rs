//! Detects a leader that has quorum but commits nothing, and decides whether it gives way.
//!
//! Heartbeats are small and have their own connection, so they can pass while entries do not, as
//! with a wrong MTU. Such a leader is always unhealthy. It gives way only if its followers are
//! waiting for its entries: behind slow disks, overload or a snapshot, a successor would wait too.

use std::collections::BTreeSet;
use std::time::Duration;

use super::probes::Probe;
use super::verdict::Stage;
use crate::core::Core;

const STALLED: &str =
    "leads, but cannot commit entries: check the members' disks and the network between them";
const GAVE_WAY: &str =
    "could not replicate entries as the leader: check the MTU and the bandwidth of its network";

/// Thresholds for which a member that gave way stays unhealthy. Meanwhile it does not count towards
/// a successor's quorum, so leadership does not circulate if all links have the fault.
const GAVE_WAY_THRESHOLDS: u32 = 10;

/// The progress of this member's commits as the leader.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The term and the commit index, while this member leads and has uncommitted entries.
    pending: Option<(u64, u64)>,
    /// Time for which `pending` has not changed.
    stalled_for: Duration,
    /// The latest part of that time in which a successor was available without interruption.
    replaceable_for: Duration,
    /// Whether the stall has reached the threshold, although a quorum responds.
    is_stalled: bool,
    /// Time for which this member stays unhealthy because it gave way.
    penalty: Duration,
}

impl Commits {
    /// Returns the member's problem, given the stage that makes it unhealthy. A member that gave
    /// way tends to lag for the same reason, whereas a stalled stage explains a stalled commit.
    pub(super) fn problem(&self, cause: Option<Stage>) -> &'static str {
        match cause {
            _ if !self.penalty.is_zero() => GAVE_WAY,
            Some(stage) => stage.problem(),
            None if self.is_stalled => STALLED,
            None => "",
        }
    }
}

impl Core {
    /// Samples the commit index, `elapsed` after the previous sample. Returns the successor if this
    /// member must give way.
    pub(super) fn sample_commits(&self, elapsed: Duration) -> Option<u64> {
        let (raft, threshold) = (&self.shared.raft, self.health().stall_threshold());
        let (view, (durable, last)) = (raft.view(), raft.sync_progress());
        let pending = (view.leads && last > view.committed).then_some((view.term, view.committed));
        let mut commits = self.shared.health.commits.lock();
        commits.penalty = commits.penalty.saturating_sub(elapsed);
        if pending.is_none() || pending != commits.pending {
            *commits = Commits {
                pending,
                penalty: commits.penalty,
                ..Commits::default()
            };
            return None;
        }
        commits.stalled_for += elapsed;
        let responding = raft.voters_matched(self.identity().election_timeout);
        let responding = responding.into_keys().chain([self.member_id()]).collect();
        commits.is_stalled = commits.stalled_for >= threshold && raft.is_quorum(&responding);
        let delay = commits.stalled_for.max(threshold);
        let successor = self.better_leader(view.committed, durable, delay);
        commits.replaceable_for = match successor {
            Some(_) => commits.replaceable_for + elapsed,
            None => Duration::ZERO,
        };
        if commits.replaceable_for < threshold {
            return None;
        }
        commits.replaceable_for = Duration::ZERO;
        commits.penalty = GAVE_WAY_THRESHOLDS * threshold;
        successor
    }

    /// Returns the best successor, if the entry after `committed` lacks only its delivery, and the
    /// other voters can elect a leader without this member.
    fn better_leader(&self, committed: u64, durable: u64, delay: Duration) -> Option<u64> {
        let raft = &self.shared.raft;
        let responding = raft.voters_matched(self.identity().election_timeout);
        let probes = self.shared.health.probes.lock();
        let select = |is_selected: &dyn Fn(&Probe) -> bool| -> BTreeSet<u64> {
            let ids = responding.keys().copied();
            ids.filter(|id| probes.get(id).is_some_and(is_selected))
                .collect()
        };
        // A follower that lags may have lost its entries to the same fault, and still votes.
        let electors = select(&|it| ["", Stage::Apply.problem()].contains(&&*it.report.problem));
        let mut waiting = select(&|it| it.report.applied >= committed && it.can_replace(delay));
        let best = waiting.iter().copied().max_by_key(|id| responding[id].0);
        waiting.extend((durable > committed).then_some(self.member_id()));
        best.filter(|_| raft.is_quorum(&waiting) && raft.is_quorum(&electors))
    }
}
