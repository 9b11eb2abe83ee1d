//! The leader's side of ReadIndex: confirms leadership and returns the index that a linearizable read must wait for.
//!
//! A leader of a later term needs a vote from every quorum. A leader that finds a quorum in its own term was therefore still the
//! leader when it began to ask. A follower that requests a read index reports its term and counts toward that quorum, so in a cluster
//! of three the leader contacts no other member.

use std::collections::BTreeSet;
use std::sync::Arc;

use baton_proto::log;
use baton_proto::peer::{Purpose, call, reply};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::Raft;
use super::elections::is_quorum;
use super::types::{
    AppendRequest, LogId, StoredMembership, TypeConfig, Vote, append_result, append_to_proto,
    log_id, log_id_to_proto, term_of,
};
use crate::peer::Peers;

/// A member that requests a read index, with the term that it observed after its client's request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequester {
    /// ID of the member.
    pub id: u64,
    /// The member's term.
    pub term: u64,
}

/// The state of a leader that has committed the first entry of its term.
struct EstablishedLeader {
    vote: Vote,
    committed: LogId,
    membership: Arc<StoredMembership>,
}

impl Raft {
    /// Returns the current term. Unlike [`view`](Self::view), it is never stale.
    pub async fn term(&self) -> Option<u64> {
        let term = |state: &openraft::RaftState<TypeConfig>| state.vote_ref().leader_id.term.0;
        self.inner.with_raft_state(term).await.ok()
    }

    /// Returns the last committed entry, which belongs to this leader's term, or `None` on a non-leader. Unlike
    /// [`view`](Self::view), it is never stale.
    pub async fn committed(&self) -> Option<log::LogId> {
        Some(log_id_to_proto(self.established().await?.committed))
    }

    /// Returns the entry that a linearizable read must wait for, or `None` unless a quorum confirms this member as the leader.
    pub async fn read_index(
        &self,
        peers: &Peers,
        requester: Option<ReadRequester>,
    ) -> Option<log::LogId> {
        let leads = self.established().await?;
        let is_followed = is_followed_by(&leads, self.member_id, requester)
            || self.confirm_quorum(peers, &leads).await;
        is_followed.then(|| log_id_to_proto(leads.committed))
    }

    /// Whether the term of `requester` alone shows that this member still leads.
    pub async fn is_confirmed_by(&self, requester: ReadRequester) -> bool {
        let leads = self.leads().await;
        leads.is_some_and(|leads| is_followed_by(&leads, self.member_id, Some(requester)))
    }

    /// Whether this member is the leader of `term` and the only member, and `members` is the latest membership entry.
    pub fn is_sole_leader(&self, term: u64, members: Option<log::LogId>) -> bool {
        let metrics = self.inner.metrics();
        let m = metrics.borrow_watched();
        let stored = &m.membership_config;
        m.state == ServerState::Leader
            && m.current_term.0 == term
            && *stored.log_id() == members.map(log_id)
            && stored.nodes().map(|(id, _)| *id).eq([self.member_id])
    }

    async fn leads(&self) -> Option<EstablishedLeader> {
        let leads = self.inner.with_raft_state(|state| {
            let vote = *state.vote_ref();
            let committed = *state.cluster_committed()?;
            let is_established = state.server_state == ServerState::Leader
                && term_of(&committed) == vote.leader_id.term.0;
            is_established.then(|| EstablishedLeader {
                vote,
                committed,
                membership: Arc::clone(state.membership_state.effective()),
            })
        });
        leads.await.ok()?
    }

    async fn established(&self) -> Option<EstablishedLeader> {
        match self.leads().await {
            Some(leads) => Some(leads),
            // Boxed, because this future is large and rarely needed.
            None => Box::pin(self.wait_until_established()).await,
        }
    }

    /// Waits until the first entry of this leader's term is committed. Until then, the leader does not know the commit index.
    async fn wait_until_established(&self) -> Option<EstablishedLeader> {
        let wait = self.inner.wait(Some(self.timers.election_timeout()));
        let done = |m: &openraft::RaftMetrics<TypeConfig>| {
            let committed = m.cluster_committed.as_ref().map(term_of);
            m.state != ServerState::Leader || committed == Some(m.current_term.0)
        };
        let metrics = wait.metrics(done, "the first entry of its term").await;
        match metrics.ok()?.state {
            ServerState::Leader => self.leads().await,
            _ => None,
        }
    }

    /// Sends heartbeats to the other voters, and returns whether a quorum acknowledges this leader.
    async fn confirm_quorum(&self, peers: &Peers, leads: &EstablishedLeader) -> bool {
        // Heartbeats reset election timers, so a leader without quorum must not send them.
        if self.timers.has_lost_quorum() {
            return false;
        }
        let heartbeat = append_to_proto(AppendRequest {
            vote: leads.vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        });
        let others = leads.membership.voter_ids();
        let others = others.filter(|id| *id != self.member_id);
        let mut responses: FuturesUnordered<_> = others
            .map(|id| {
                let question = call::Question::Append(heartbeat.clone());
                let pending = peers.call(id, Purpose::Heartbeats, question);
                async move { (id, pending.await) }
            })
            .collect();
        let mut follow = BTreeSet::from([self.member_id]);
        let is_followed = async {
            while !is_quorum(&leads.membership, &follow) {
                match responses.next().await {
                    Some((id, Ok(reply::Answer::Append(response)))) => {
                        if let Some(Ok(_)) = append_result(response) {
                            follow.insert(id);
                        }
                    }
                    Some(_) => {}
                    None => return false,
                }
            }
            true
        };
        tokio::time::timeout(self.timers.election_timeout(), is_followed).await == Ok(true)
    }
}

fn is_followed_by(
    leads: &EstablishedLeader,
    leader: u64,
    requester: Option<ReadRequester>,
) -> bool {
    let term = leads.vote.leader_id.term.0;
    let requester = requester.filter(|requester| requester.term == term);
    let follow = requester
        .map(|requester| requester.id)
        .into_iter()
        .chain([leader]);
    is_quorum(&leads.membership, &follow.collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::types::{Membership, PeerNode, Term};

    fn leads(voters: u64) -> EstablishedLeader {
        let ids: BTreeSet<u64> = (1..=voters).collect();
        let nodes = ids.iter().map(|id| (*id, PeerNode::default()));
        let nodes: BTreeMap<u64, PeerNode> = nodes.collect();
        let membership = Membership::new(vec![ids], nodes).unwrap();
        EstablishedLeader {
            vote: Vote::new_committed(Term(7), 1),
            committed: LogId::new_term_index(Term(7), 20),
            membership: Arc::new(StoredMembership::new(None, membership)),
        }
    }

    #[test]
    fn a_requester_in_the_leaders_term_counts_towards_quorum() {
        let requester = |term| Some(ReadRequester { id: 2, term });
        assert!(is_followed_by(&leads(3), 1, requester(7)));
        assert!(!is_followed_by(&leads(5), 1, requester(7)));
        for other_term in [0, 6, 8] {
            assert!(!is_followed_by(&leads(3), 1, requester(other_term)));
        }
        assert!(!is_followed_by(&leads(3), 1, None));
        assert!(is_followed_by(&leads(1), 1, None));
    }

    #[test]
    fn a_requester_that_is_not_a_voter_does_not_count_towards_quorum() {
        let observer = ReadRequester { id: 4, term: 7 };
        assert!(!is_followed_by(&leads(3), 1, Some(observer)));
    }
}
