//! Single-step Raft membership changes, one entry each.
//!
//! If only one voter is added or removed at a time, any two quorums intersect and joint consensus is unnecessary. An entry that
//! changes the voters needs a quorum of the new voters. A new member therefore joins as a learner until it has the log; otherwise a
//! cluster that needs its vote could commit nothing before it starts.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log;
use baton_proto::peer::member_change::Kind;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};

use super::types::{Membership, PeerNode, TypeConfig, log_id};
use super::{Raft, seeded};

/// Why a membership change did not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeMembersError {
    /// This member is not the leader of the term.
    NotLeader,
    /// A concurrent change came first.
    Overtaken,
    /// The outcome is unknown: leadership changed, and the new leader may still commit the entry.
    Unknown,
}

impl Raft {
    /// Applies `change` to the membership of the entry `base`. Returns the index of the new entry once it is applied.
    ///
    /// # Errors
    /// See [`ChangeMembersError`].
    pub async fn change_members(
        &self,
        term: u64,
        base: Option<log::LogId>,
        change: &Kind,
    ) -> Result<u64, ChangeMembersError> {
        let base = base.map(log_id);
        let current = self.membership();
        if *current.log_id() != base {
            return Err(ChangeMembersError::Overtaken);
        }
        if current.membership().get_node(&self.member_id).is_none() {
            // This member has been removed and is about to step down.
            return Err(ChangeMembersError::NotLeader);
        }
        let preconditions = [
            Precondition::<TypeConfig>::CommittedLeaderId {
                committed_leader_id: log_id(log::LogId { term, index: 0 }).leader_id,
            },
            Precondition::LastMembershipLogId {
                last_membership_log_id: base,
            },
        ];
        let written = match next(current.membership(), change) {
            Next::Members(members) => {
                let appended =
                    self.inner
                        .append_membership(members, EntryPayload::Blank, preconditions);
                seeded(self.seed ^ 2, appended).await
            }
            Next::Nodes(nodes) => {
                let nodes = ChangeMembers::SetNodes(nodes);
                let set = self.inner.change_membership_if(nodes, true, preconditions);
                seeded(self.seed ^ 2, set).await
            }
        };
        match written {
            Ok(response) => Ok(response.log_id.index),
            Err(RaftError::APIError(error)) => Err(match error {
                ClientWriteError::ForwardToLeader(_) => ChangeMembersError::NotLeader,
                ClientWriteError::LogEntryDiscarded(_) => ChangeMembersError::Unknown,
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ) => ChangeMembersError::Overtaken,
                ClientWriteError::ChangeMembershipError(error) => {
                    tracing::error!(%error, "Raft rejected a membership change");
                    ChangeMembersError::NotLeader
                }
            }),
            Err(RaftError::Fatal(_)) => Err(ChangeMembersError::Unknown),
        }
    }

    /// Whether the last membership in the log, which may not be applied yet, has exactly one member.
    pub fn is_alone(&self) -> bool {
        self.membership().membership().nodes().count() == 1
    }

    /// Returns the fraction of the leader's log that a member is known to have, from 0 to 1, or `None` on a non-leader.
    pub fn progress(&self, id: u64) -> Option<f64> {
        let metrics = self.inner.metrics();
        let m = openraft::async_runtime::watch::WatchReceiver::borrow_watched(&metrics);
        let matched = m.replication.as_ref()?.get(&id)?;
        let matched = matched.as_ref().map_or(0, |id| id.index + 1);
        let last = m.last_log_index.map_or(0, |index| index + 1);
        Some(matched as f64 / last.max(1) as f64)
    }
}

/// The membership update to propose.
enum Next {
    Members(Membership),
    /// Changes attributes of existing nodes.
    Nodes(BTreeMap<u64, PeerNode>),
}

fn next(current: &Membership, change: &Kind) -> Next {
    let mut voters: BTreeSet<u64> = current.voter_ids().collect();
    let mut nodes: BTreeMap<u64, PeerNode> = current
        .nodes()
        .map(|(id, node)| (*id, node.clone()))
        .collect();
    match change {
        Kind::Add(member) | Kind::Stage(member) => {
            let is_auto_promoted = matches!(change, Kind::Stage(_));
            let node = PeerNode {
                peer_urls: member.peer_ur_ls.clone(),
                joins: !member.is_learner && !is_auto_promoted,
                is_observer: member.is_observer,
                is_auto_promoted,
                expected_size: nodes.values().next().map_or(0, |it| it.expected_size),
            };
            nodes.insert(member.id, node);
        }
        Kind::Resize(size) => {
            nodes.values_mut().for_each(|it| it.expected_size = *size);
            return Next::Nodes(nodes);
        }
        Kind::Remove(id) | Kind::Leave(id) => {
            nodes.remove(id);
            voters.remove(id);
        }
        Kind::Promote(id) => {
            voters.insert(*id);
        }
        Kind::Update(member) => {
            let node = PeerNode {
                peer_urls: member.peer_ur_ls.clone(),
                ..nodes.remove(&member.id).unwrap_or_default()
            };
            return Next::Nodes(BTreeMap::from([(member.id, node)]));
        }
    }
    Next::Members(Membership::new(vec![voters], nodes).unwrap_or_default())
}
