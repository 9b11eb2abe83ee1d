//! Drives heartbeats, pre-votes and elections according to the [timers](super::timers).

use std::collections::BTreeSet;
use std::sync::Arc;

use baton_proto::peer::{self, Purpose, call, reply};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::vote::RaftTerm;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use super::types::{
    LogId, StoredMembership, Term, Vote, VoteRequest, VoteResponse, vote_request_to_proto,
    vote_response, vote_to_proto,
};
use super::{Raft, View};
use crate::peer::Peers;

/// The result of a pre-vote.
enum PreVoteResult {
    /// A quorum would vote for this member.
    Campaign,
    /// A peer has a vote in the proposed term or a later one. This member must adopt that vote first.
    CatchUp(Vote),
    /// A quorum responded, but too many of them follow a leader, have voted or have a longer log.
    Wait,
    /// No quorum responded.
    NoQuorum,
}

impl Raft {
    /// Runs the heartbeat and election timers until Raft shuts down.
    pub(super) async fn run_timers(self, peers: Peers) {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0xc10c);
        let mut changed = self.changes.clone();
        let mut ended = peers.ended();
        loop {
            let view = self.view();
            if view.failed {
                return;
            }
            let (wake_at, last_reset) = match view.leads {
                true => (self.send_heartbeat(&view, &peers).await, None),
                false => {
                    let (at, last_reset) = self.timers.next_campaign(&view, &mut rng);
                    let now = Instant::now();
                    let at = if self.is_only_voter() && !view.campaigns {
                        now
                    } else {
                        at
                    };
                    (at, Some(last_reset))
                }
            };
            tokio::select! {
                biased;
                changed = changed.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                Ok(member) = ended.recv() => {
                    if member == view.leader {
                        self.timers.record_leader_exit(view.term);
                    }
                    continue;
                }
                () = self.timers.until_rival() => continue,
                () = tokio::time::sleep_until(wake_at) => {}
            }
            if last_reset == Some(self.timers.last_reset()) {
                self.campaign(&peers).await;
            }
        }
    }

    /// Sends heartbeats if the timers allow it, and returns when the next ones are due.
    async fn send_heartbeat(&self, view: &View, peers: &Peers) -> Instant {
        if self.timers.may_send_heartbeat(view) || self.probe_quorum(peers).await {
            let _ = self.inner.trigger().heartbeat().await;
        }
        Instant::now() + self.heartbeat_interval
    }

    /// Whether this leader can reach a quorum.
    async fn probe_quorum(&self, peers: &Peers) -> bool {
        let is_quorum = self.probe(peers, |_| true).await;
        if is_quorum {
            self.timers.record_probe_ack();
        }
        is_quorum
    }

    /// Whether this member and a quorum miss the leader's heartbeats. False if this member is merely cut off.
    pub(crate) async fn is_quorum_leaderless(&self, peers: &Peers) -> bool {
        self.is_leader_silent() && self.probe(peers, |it| it.is_leader_silent).await
    }

    /// Whether this member and the voters whose response `counts` form a quorum. Probes with a pre-vote for term 0, which is never
    /// granted, and so resets no election timer.
    async fn probe(&self, peers: &Peers, counts: fn(&peer::VoteResponse) -> bool) -> bool {
        let membership = self.membership();
        let mut responses = self.request_pre_votes(peers, &membership, 0);
        let mut counted = BTreeSet::from([self.member_id]);
        let is_quorum = async {
            while !is_quorum(&membership, &counted) {
                match responses.next().await {
                    Some((id, Some(response))) if counts(&response) => counted.insert(id),
                    Some(_) => continue,
                    None => return false,
                };
            }
            true
        };
        let limit = self.timers.election_timeout() / 2;
        tokio::time::timeout(limit, is_quorum).await == Ok(true)
    }

    /// Whether `members` form a quorum.
    pub fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        !members.is_empty() && is_quorum(&self.membership(), members)
    }

    fn is_only_voter(&self) -> bool {
        self.voters() == [self.member_id]
    }

    /// Whether to let another member campaign first, because this one could not serve. It may be the only member that can win,
    /// though, and then replicates its entries and transfers leadership.
    fn defers_campaign(&self) -> bool {
        let (view, has_keys) = (self.view(), self.apply_loop.state.loaded().has_keys());
        (!has_keys || self.timers.campaigns_last(&view)) && !self.timers.blocks_candidate(&view)
    }

    /// Records whether this member is out of service, and would therefore transfer leadership at once.
    pub(crate) fn set_out_of_service(&self, is_out: bool) {
        self.timers.set_out_of_service(is_out);
    }

    /// Asks `to` to campaign with the entries that it has. Unlike a
    /// [transfer](Self::transfer_leadership), this needs no replication, and discards this leader's
    /// undelivered entries. Its heartbeats continue until the term ends, so a refusal costs nothing.
    pub(crate) async fn give_way(&self, peers: &Peers, to: u64) {
        let vote = self.inner.metrics().borrow_watched().vote;
        if vote.leader_id.voted_for != self.member_id {
            return;
        }
        tracing::warn!(
            to = format!("{to:x}"),
            "heartbeats reach the followers, but entries do not: asking another member to lead"
        );
        self.timers.record_giving_way();
        let question = call::Question::Transfer(peer::TransferRequest {
            from_leader: Some(vote_to_proto(&vote)),
            to,
            last_log_id: None,
        });
        let asked = peers.call(to, Purpose::Heartbeats, question);
        // If this member keeps leading, its health monitor tries again.
        let _ = tokio::time::timeout(self.timers.election_timeout(), asked).await;
    }

    async fn campaign(&self, peers: &Peers) {
        if self.defers_campaign() || self.timers.is_giving_way() {
            return tokio::time::sleep(self.heartbeat_interval / 4).await;
        }
        if !self.voters().contains(&self.member_id) || self.is_below_floor(self.last_log_id()) {
            return self.timers.skip_campaign(&self.view());
        }
        let mut term = Term(self.view().term).next().0;
        self.timers.begin_pre_vote();
        loop {
            match self.pre_vote(peers, term).await {
                PreVoteResult::Campaign => break,
                PreVoteResult::CatchUp(vote) => {
                    let later = vote.leader_id.term.next().0;
                    if later <= term || !self.adopt_vote(vote).await {
                        return self.timers.skip_campaign(&self.view());
                    }
                    term = later;
                }
                PreVoteResult::Wait => return self.timers.skip_campaign(&self.view()),
                // Retry without another election timeout: when the peers return, there is no leader to wait for.
                PreVoteResult::NoQuorum => {
                    return tokio::time::sleep(self.heartbeat_interval).await;
                }
            }
        }
        if !self.timers.begin_campaign(term) {
            return;
        }
        tracing::info!(
            term,
            "no heartbeat from a leader, and a quorum granted the pre-vote: starting an election"
        );
        let started = Instant::now();
        let _ = self.inner.trigger().elect(false).await;
        // openraft processes nothing else and publishes no metrics until its own vote is durable.
        let metrics = self.inner.wait(None);
        let voted = metrics
            .metrics(|m| m.current_term.0 >= term, "its own vote")
            .await;
        if voted.is_ok() {
            self.timers.record_vote(started.elapsed());
        }
    }

    /// Runs a pre-vote for `term`. It changes no term or vote, so a member that cannot win does not disrupt the cluster.
    async fn pre_vote(&self, peers: &Peers, term: u64) -> PreVoteResult {
        let membership = self.membership();
        let mut responses = self.request_pre_votes(peers, &membership, term);
        let mut granted = BTreeSet::from([self.member_id]);
        let mut responded = BTreeSet::from([self.member_id]);
        let limit = tokio::time::sleep(self.timers.election_timeout());
        tokio::pin!(limit);
        loop {
            let view = self.view();
            // The votes for the previous campaign were merely late.
            if view.leads {
                return PreVoteResult::Wait;
            }
            if is_quorum(&membership, &granted) {
                return PreVoteResult::Campaign;
            }
            // A peer that has refused may notice the leader's exit a moment later. A retry is faster than that leader's restart.
            let is_settled = |id: u64| id == view.leader || responded.contains(&id);
            if self.timers.is_campaign_early(&view)
                && is_quorum(&membership, &responded)
                && membership.voter_ids().all(is_settled)
            {
                return PreVoteResult::Wait;
            }
            let reply = tokio::select! {
                biased;
                reply = responses.next() => reply,
                () = &mut limit => None,
            };
            let Some((id, reply)) = reply else {
                return match is_quorum(&membership, &responded) {
                    true => PreVoteResult::Wait,
                    false => PreVoteResult::NoQuorum,
                };
            };
            let Some(response) = reply.as_ref().and_then(vote_response) else {
                continue;
            };
            responded.insert(id);
            match response {
                response if response.vote_granted => {
                    granted.insert(id);
                }
                VoteResponse { vote, .. } if vote.leader_id.term.0 >= term => {
                    return PreVoteResult::CatchUp(vote);
                }
                _ => {}
            }
        }
    }

    /// Sends a pre-vote request to all other voters. A voter whose request fails yields `None`.
    fn request_pre_votes(
        &self,
        peers: &Peers,
        membership: &StoredMembership,
        term: u64,
    ) -> FuturesUnordered<impl Future<Output = (u64, Option<peer::VoteResponse>)>> {
        let vote = Vote::new(Term(term), self.member_id);
        let request = vote_request_to_proto(&VoteRequest::new(vote, self.last_log_id()));
        let others = membership.voter_ids().filter(|id| *id != self.member_id);
        let request_vote = |id| async move {
            let question = call::Question::PreVote(request);
            match peers.call(id, Purpose::Heartbeats, question).await {
                Ok(reply::Answer::Vote(response)) => (id, Some(response)),
                _ => (id, None),
            }
        };
        others.map(request_vote).collect()
    }

    pub(super) fn membership(&self) -> Arc<StoredMembership> {
        let metrics = self.inner.server_metrics();
        let membership = &metrics.borrow_watched().membership_config;
        Arc::clone(membership)
    }

    /// Adopts a peer's vote, as if its candidate had requested it from this member.
    async fn adopt_vote(&self, vote: Vote) -> bool {
        let request = VoteRequest::new(
            Vote::new(vote.leader_id.term, vote.leader_id.voted_for),
            self.last_log_id(),
        );
        let response = self.vote_despite_lease(request).await;
        response.is_some_and(|response| response.vote_granted)
    }

    /// Returns the ID of the last log entry, which may not be durable yet.
    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.inner.data_metrics().borrow_watched().last_log
    }
}

/// Whether `members` form a quorum. In a joint configuration they must be a majority of each voter set.
pub(super) fn is_quorum(membership: &StoredMembership, members: &BTreeSet<u64>) -> bool {
    let mut groups = membership.get_joint_config().iter();
    groups.all(|voters| 2 * voters.intersection(members).count() > voters.len())
}
