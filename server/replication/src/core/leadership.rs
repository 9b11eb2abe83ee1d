//! Leader tracking, leadership transfer, and the requests that only the leader can serve, such as lease renewals.

use std::cmp::Reverse;
use std::time::Duration;

use baton_proto::log::command::Op;
use baton_proto::log::{Command, LogId};
use baton_proto::peer::{Purpose, call, reply};
use batond_base::chaos::{Point, reach};
use batond_storage::apply::lessor::Lessor;
use prost::Message;
use tokio::sync::watch;

use super::{Core, Leadership};
use crate::peer::CallError;
use crate::raft::{ReadRequester, TransferFailure};

/// How long a renewal waits for the apply loop before it reads the unapplied entries itself.
const APPLY_WAIT: Duration = Duration::from_millis(10);

/// Effect of the unapplied entries on a lease.
enum Backlog {
    /// They grant it with this TTL, which starts when the grant is applied.
    Grants(Duration),
    /// None of them after this index grants or ends it.
    Until(u64),
}

/// Why a leadership transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The target cannot take over. This member remains the leader.
    #[error("the target member cannot take over leadership")]
    Refused,
    /// No new leader emerged in time. The transfer may still complete.
    #[error("request timed out")]
    Timeout,
    /// This member is stopping.
    #[error("server stopped")]
    Stopped,
}

/// Why a request to the leader failed.
#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    /// No leader is known, or leadership changed during the request.
    #[error("no leader")]
    NoLeader,
    /// This member is the leader itself.
    #[error("this member is the leader")]
    IsLeader,
    /// The leader did not respond in time. The outcome is unknown.
    #[error("request timed out")]
    Timeout,
    /// The leader was unreachable or rejected the request.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Core {
    /// Watches the current leader and term.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.clone()
    }

    /// Whether this member believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.shared.leadership.borrow().leader == self.member_id()
    }

    /// Returns the IDs of the voting members.
    pub fn voters(&self) -> Vec<u64> {
        self.shared.raft.voters()
    }

    /// On the leader, returns the targets for a leadership transfer, best first: the voters that responded recently. A member
    /// that has just exited is among them, but its connections have closed, so it comes last.
    pub fn successors(&self) -> Vec<u64> {
        let recently = self.shared.identity.election_timeout;
        let mut voters = Vec::from_iter(self.shared.raft.voters_matched(recently));
        voters.sort_by_cached_key(|(id, (matched, silence))| {
            let is_disconnected = self.shared.peers.connected_for(*id).is_none();
            (is_disconnected, Reverse(*matched), *silence)
        });
        voters.into_iter().map(|(id, _)| id).collect()
    }

    /// Transfers leadership if this member is the leader and has a successor. Each successor gets the time `limit`.
    pub async fn hand_over(&self, limit: Duration) {
        // A successor may have stopped without this member having noticed. In that case, try the next one.
        for to in self.successors() {
            if !self.is_leader() {
                break;
            }
            match tokio::time::timeout(limit, self.transfer_leader(to)).await {
                Ok(Ok(next)) => tracing::info!(to = format!("{next:x}"), "transferred leadership"),
                Ok(Err(_)) | Err(_) => {
                    tracing::warn!(
                        to = format!("{to:x}"),
                        "leadership transfer failed or was not confirmed in time"
                    );
                }
            }
        }
    }

    /// Transfers leadership to `to` and returns the next leader, which may be a different member. If no member takes over, this
    /// member remains the leader.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn transfer_leader(&self, to: u64) -> Result<u64, TransferError> {
        let mut leadership = self.shared.leadership.clone();
        let term = leadership.borrow_and_update().term;
        let transfer = match self
            .shared
            .raft
            .transfer_leadership(&self.shared.peers, to)
            .await
        {
            Ok(transfer) => transfer,
            Err(why) => {
                tracing::warn!(
                    to = format!("{to:x}"),
                    %why,
                    "leadership transfer failed: the target member cannot take over"
                );
                return Err(match why {
                    TransferFailure::Refused(_) => TransferError::Refused,
                    TransferFailure::NoResponse(_) => TransferError::Timeout,
                });
            }
        };
        let moved = async {
            let next = leadership
                .wait_for(|l| l.term > term && l.leader != 0)
                .await;
            next.map(|next| next.leader)
        };
        let mut moved = std::pin::pin!(moved);
        let election_timeout = self.shared.identity.election_timeout;
        let mut next = tokio::time::timeout(election_timeout, &mut moved).await;
        drop(transfer);
        if next.is_err() {
            // The target's election may still be in progress.
            next = tokio::time::timeout(self.shared.identity.request_timeout, moved).await;
        }
        match next {
            Ok(Ok(leader)) => Ok(leader),
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::Timeout),
        }
    }

    /// Sends a request to a remote leader. Use it only for requests that are safe to retry.
    ///
    /// # Errors
    /// There is no leader, this member is the leader, the request fails or times out, or leadership changes first.
    pub async fn forward_to_leader(
        &self,
        question: call::Question,
    ) -> Result<reply::Answer, ForwardError> {
        let mut leadership = self.shared.leadership.clone();
        let leader = leadership.borrow_and_update().leader;
        if leader == 0 {
            return Err(ForwardError::NoLeader);
        }
        if leader == self.member_id() {
            return Err(ForwardError::IsLeader);
        }
        let peers = &self.shared.peers;
        let call = async {
            match question {
                call::Question::LeaseRenew(_) => self.forward_renewal(leader, question).await,
                _ => peers.call(leader, Purpose::Calls, question).await,
            }
        };
        tokio::select! {
            biased;
            reply = tokio::time::timeout(self.shared.identity.request_timeout, call) => match reply {
                Ok(reply) => Ok(reply?),
                Err(_) => Err(ForwardError::Timeout),
            },
            // A leader that lost power never responds, and its connection reports no error.
            _ = leadership.changed() => Err(ForwardError::NoLeader),
        }
    }

    /// Sends a request that any member can serve to `member`. The caller must apply a timeout.
    ///
    /// # Errors
    /// The member is unreachable or does not support the request.
    pub async fn call_peer(
        &self,
        member: u64,
        question: call::Question,
    ) -> Result<reply::Answer, CallError> {
        let peers = &self.shared.peers;
        peers.call(member, Purpose::Calls, question).await
    }

    /// Forwards a renewal, and hedges it on a second connection if the response is slow. On a lossy link, head-of-line blocking
    /// on the first connection could let a lock expire.
    pub async fn forward_renewal(
        &self,
        leader: u64,
        question: call::Question,
    ) -> Result<reply::Answer, CallError> {
        let peers = &self.shared.peers;
        let first = peers.call(leader, Purpose::Renewals, question.clone());
        let second = async {
            tokio::time::sleep(self.shared.identity.election_timeout / 2).await;
            match peers.call(leader, Purpose::Heartbeats, question).await {
                Ok(reply) => reply,
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reply = first => reply,
            reply = second => Ok(reply),
        }
    }

    /// On the leader, waits until everything that any member has acknowledged, including revocations, is applied here. Such
    /// entries are committed on the leader but may not be applied yet. Returns `None` after an election timeout.
    pub async fn caught_up(&self) -> Option<()> {
        // Raft's published metrics may lag behind the commit index that followers have received.
        let committed = self.shared.raft.committed().await?;
        let caught_up = self.until_applied(committed.index);
        tokio::time::timeout(self.shared.identity.election_timeout, caught_up)
            .await
            .ok()
    }

    /// Indexes the unapplied entries up to `committed`, and returns what they mean for lease `id`. Returns `None` if the log
    /// cannot be read.
    async fn backlog_of(&self, lessor: &Lessor, id: i64, committed: u64) -> Option<Backlog> {
        loop {
            {
                let mut unapplied = lessor.unapplied();
                let applied = self.applied_index();
                let next = unapplied.next_index(applied);
                if next > committed {
                    let granted = unapplied.certain_grant(id, applied, self.lease_view());
                    let last = unapplied.last_affecting(id);
                    return Some(granted.map_or(Backlog::Until(last), Backlog::Grants));
                }
                unapplied.record(applied, self.shared.raft.commands(next..=committed)?);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Extends a lease as of the entry `committed`, and returns the TTL for the response.
    async fn extend_committed(&self, lessor: &Lessor, id: i64, committed: LogId) -> Option<i64> {
        if self.applied_index() < committed.index {
            match Box::pin(self.backlog_of(lessor, id, committed.index)).await? {
                Backlog::Grants(ttl) => {
                    let early = lessor.renew_while_loading(committed.term, id, Some(ttl));
                    return early.or_else(|| Some(lessor.acknowledge(ttl)));
                }
                Backlog::Until(index) => {
                    let limit = self.shared.identity.election_timeout;
                    let applied = tokio::time::timeout(limit, self.until_applied(index));
                    applied.await.ok()?;
                }
            }
        }
        let granted = self.lease_view().ttl(id);
        match lessor.renew_while_loading(committed.term, id, granted) {
            Some(ttl) => Some(ttl),
            None => lessor.renew(id).await.ok(),
        }
    }

    /// Commits an operation of feature level 0 if this member leads `term`, without waiting for the apply loop or reading the
    /// state. On false, the outcome is unknown.
    pub async fn commit_in_term(&self, term: u64, op: Op) -> bool {
        let command = Command {
            origin: self.member_id(),
            request_id: self.unique_id(),
            op: Some(op),
            ..Command::default()
        };
        let committed = self
            .shared
            .raft
            .commit(command.encode_to_vec().into(), term);
        let mut leadership = self.leadership();
        tokio::select! {
            biased;
            is_committed = committed => is_committed,
            _ = leadership.wait_for(|l| l.term != term) => false,
        }
    }

    /// Renews leases on this member and returns the TTL of each in seconds, or 0 if the lease does not exist. Returns `None` if
    /// this member does not lead, or has to be asked again. The leases share one read of the commit index and one confirmation.
    ///
    /// The apply loop may be seconds behind, so a renewal does not wait for it:
    ///
    /// 1. The deadline moves first, so that the lease cannot expire while its renewal waits.
    /// 2. A grant or revocation that any member has applied, whichever release it runs, is at or below the commit index of the
    ///    leader, once the first entry of its term is committed. The renewal waits only for the entries up to there that may
    ///    grant or end this lease. The others cannot change the response. Nor does it wait for a grant that is certain to
    ///    succeed, because the TTL only starts when the leader applies the grant.
    /// 3. A new leader ends no lease before it has applied the first entry of its term, and then gives the leases that it renewed
    ///    meanwhile their full TTL. The retraction for a quiet lease only has to be committed: the next leader applies it
    ///    before it sets deadlines.
    /// 4. Leadership is confirmed last. The next leader is therefore elected after the client sent the renewal, and gives the
    ///    lease its full TTL from then on.
    pub async fn renew_local(
        &self,
        lessor: &Lessor,
        ids: &[i64],
        requester: Option<ReadRequester>,
    ) -> Option<Vec<i64>> {
        ids.iter().for_each(|id| lessor.extend(*id));
        let committed = self.shared.raft.committed().await?;
        if self.applied_index() < committed.index {
            let applied = tokio::time::timeout(APPLY_WAIT, self.until_applied(committed.index));
            let _ = Box::pin(applied).await;
        }
        let mut ttls = Vec::with_capacity(ids.len());
        for id in ids {
            ttls.push(self.extend_committed(lessor, *id, committed).await?);
        }
        reach(Point::LeaseRenew).await;
        let is_confirmed = match requester {
            Some(requester) => Box::pin(self.shared.raft.is_confirmed_by(requester)).await,
            None => false,
        };
        if !is_confirmed {
            self.confirm_leader().await.ok()?;
        }
        Some(ttls)
    }

    /// Returns a lease's remaining TTL by this member's clock, or `Some(None)` if the lease does not exist. Returns `None` if
    /// this member is not the leader.
    pub async fn remaining_local(&self, lessor: &Lessor, id: i64) -> Option<Option<Duration>> {
        self.read_barrier().await.ok()?;
        lessor.remaining(id).ok()
    }
}
