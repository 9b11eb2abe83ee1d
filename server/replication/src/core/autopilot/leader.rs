//! The leader's part of autopilot: observes the members and commits the planned changes.

use std::collections::{BTreeMap, VecDeque};

use baton_proto::etcdserverpb::Member;
use baton_proto::log::LogId;
use baton_proto::peer::member_change::Kind;
use batond_base::config::Autopilot;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::plan::{JoinStep, Liveness, Observations, Policy, Role, Roster};
use super::stored_size;
use crate::core::Core;

/// A member is in sync if it has applied what the leader had applied this many probe rounds ago.
const LAG_ROUNDS: usize = 4;
/// Maximum number of steps per join request. The joiner's next request continues.
const JOIN_STEPS_MAX: usize = 4;

/// The observations of one period of leadership.
#[derive(Default)]
struct Monitor {
    since: BTreeMap<u64, (Liveness, Instant)>,
    /// The leader's applied index in each recent round.
    applied: VecDeque<u64>,
}

impl Monitor {
    async fn probe(&mut self, core: &Core, roster: &Roster) -> Observations {
        self.applied.truncate(LAG_ROUNDS);
        self.applied.push_front(core.applied_index());
        let needed = self.applied.back().copied().unwrap_or(0);
        let ids = roster.members.iter().map(|(member, _)| member.id);
        let before = &self.since;
        let replicating = &core
            .shared
            .raft
            .voters_matched(core.identity().election_timeout);
        let probes = ids
            .filter(|id| *id != core.member_id())
            .map(|id| async move {
                let liveness =
                    match timeout(core.identity().election_timeout, core.health_of(id)).await {
                        Ok(Ok(it)) if it.applied >= needed && it.problem.is_empty() => {
                            Liveness::InSync {
                                leader_priority: it.leader_priority,
                            }
                        }
                        Ok(Ok(_)) => Liveness::Unstable,
                        _ if replicating.contains_key(&id) => Liveness::Unstable,
                        _ => Liveness::Unreachable,
                    };
                let unchanged = before.get(&id).copied().filter(|(it, _)| *it == liveness);
                (id, unchanged.unwrap_or((liveness, Instant::now())))
            });
        self.since = join_all(probes).await.into_iter().collect();
        let since = self.since.iter();
        since
            .map(|(id, (liveness, at))| (*id, (*liveness, at.elapsed())))
            .collect()
    }
}

impl Core {
    /// Maintains the membership whenever this member leads. Never returns.
    pub(crate) async fn run_autopilot(self, settings: Autopilot) {
        let mut leadership = self.membership().leadership();
        loop {
            let leads = leadership.borrow_and_update().leader == self.member_id();
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                () = self.maintain_members(&settings), if leads => {}
            }
        }
    }

    async fn maintain_members(&self, settings: &Autopilot) {
        let policy = Policy {
            election_timeout: self.identity().election_timeout,
            remove_dead_after: settings.remove_dead_after,
            min_size: settings.min_size,
            leader_priority: settings.leader_priority,
        };
        let mut monitor = Monitor::default();
        loop {
            sleep(policy.election_timeout / 2).await;
            // Upkeep assumes that this member stays. A stopping one follows `departure`.
            if self.is_stop_requested() {
                continue;
            }
            let (base, roster) = self.roster();
            if roster.expected_size == 0 {
                self.set_initial_size(base, settings).await;
                continue;
            }
            let seen = monitor.probe(self, &roster).await;
            if let Some((change, why)) = roster.upkeep_step(&seen, policy) {
                self.commit_step(base, &change, why).await;
            } else if let Some(to) = roster.preferred_leader(&seen, policy) {
                tracing::info!(
                    to = format!("{to:x}"),
                    "transferring leadership to a member with a higher priority"
                );
                // If the transfer fails, the member has to be stable for another period.
                monitor.since.remove(&to);
                let _ = self.membership().transfer_leader(to).await;
            }
        }
    }

    /// Adopts a cluster that has neither set nor inherited an expected size.
    async fn set_initial_size(&self, base: Option<LogId>, settings: &Autopilot) {
        if self.is_ready() && self.knows_all_changes() {
            let resize = self.initial_size(settings.expected_size);
            self.commit_step(base, &resize, "autopilot was turned on")
                .await;
        }
    }

    /// Whether a read barrier passes promptly. After an outage, the observations that a step rests on would be stale.
    async fn confirms_quorum(&self) -> bool {
        let limit = self.identity().election_timeout;
        matches!(timeout(limit, self.read_barrier()).await, Ok(Ok(_)))
    }

    /// Adds a member without data, and returns its ID. Returns `None` if this member does not lead a quorum, or the joiner has to
    /// ask again.
    ///
    /// # Errors
    /// The reason why the joiner cannot be admitted now.
    pub(crate) async fn admit(&self, joiner: &Member) -> Result<Option<u64>, String> {
        if !self.membership().is_leader() || !self.confirms_quorum().await {
            return Ok(None);
        }
        for _ in 0..JOIN_STEPS_MAX {
            let (base, roster) = self.roster();
            self.check_joiner(&roster, joiner).await?;
            match roster.join_step(joiner) {
                JoinStep::Admit(id) => return Ok(Some(id)),
                JoinStep::Change(change) => {
                    let urls = joiner.peer_ur_ls.join(",");
                    let why = format!("{:?} at {urls} joins without data", joiner.name);
                    self.commit_step(base, &change, &why).await;
                }
            }
        }
        Ok(None)
    }

    async fn check_joiner(&self, roster: &Roster, joiner: &Member) -> Result<(), String> {
        let refusals = [
            (
                self.identity().autopilot.is_none(),
                "the leader runs without --autopilot",
            ),
            (
                !self.knows_all_changes(),
                "a member has not started yet or last ran a release before 0.1.5",
            ),
            // A new or recovered cluster gets its size only after `root_password::require`.
            (roster.expected_size == 0, "the leader is still starting"),
            (
                self.membership().was_removed(joiner.id),
                "an earlier attempt to join has expired",
            ),
        ];
        if let Some((_, why)) = refusals.iter().find(|(is_refused, _)| *is_refused) {
            return Err((*why).to_owned());
        }
        for (old, _) in roster.predecessors(joiner) {
            let limit = self.identity().election_timeout / 2;
            if let Ok(Ok(_)) = timeout(limit, self.health_of(old.id)).await {
                return Err(format!(
                    "the running member {:?} has the same peer URL: check --initial-advertise-peer-urls",
                    old.name
                ));
            }
        }
        Ok(())
    }

    /// Returns the applied membership and the ID of its entry.
    pub(super) fn roster(&self) -> (Option<LogId>, Roster) {
        // These voters include an unapplied change, in which case no step that is based on the applied entry can commit.
        let voters = self.membership().voters();
        let state = self.stale_state();
        let stored = self.shared.membership.lock();
        let nodes = stored.membership.iter().flat_map(|it| &it.nodes);
        let members = nodes.filter_map(|(id, node)| {
            let role = match (voters.contains(id), node.is_auto_promoted) {
                (true, _) => Role::Voter,
                (false, true) => Role::Staged,
                (false, false) => Role::Manual,
            };
            Some((state.members().get(id)?.clone(), role))
        });
        let roster = Roster {
            members: members.collect(),
            expected_size: stored_size(&stored),
        };
        (stored.log_id, roster)
    }

    /// Commits a change, unless the membership or the leader has changed. The caller plans again in either case.
    async fn commit_step(&self, base: Option<LogId>, change: &Kind, reason: &str) {
        let term = self.shared.leadership.borrow().term;
        // Raft would commit a removal with a quorum of the remaining voters alone.
        if !self.confirms_quorum().await {
            return;
        }
        let changed = self.shared.raft.change_members(term, base, change);
        if let Ok(Ok(_)) = timeout(self.identity().request_timeout, changed).await {
            let action = match change {
                Kind::Add(it) | Kind::Stage(it) => format!("added learner {:x}", it.id),
                Kind::Update(it) => format!("updated member {:x}", it.id),
                Kind::Promote(id) => format!("promoted member {id:x}"),
                Kind::Remove(id) | Kind::Leave(id) => format!("removed member {id:x}"),
                Kind::Resize(size) => format!("set the expected size to {size}"),
            };
            tracing::info!(reason, "autopilot {action}");
        }
    }
}
