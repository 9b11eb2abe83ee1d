//! [`Leases`]: renewals and TTL queries, which only the leader can serve.

use std::time::Duration;

use baton_proto::log::LogId;
use baton_proto::peer::{Purpose, call, reply};
use batond_base::chaos::{Point, reach};
use batond_storage::apply::lessor::Lessor;

use super::Core;
use crate::peer::CallError;
use crate::raft::ReadRequester;

/// How long a renewal waits for the apply loop before it reads the unapplied entries itself.
const APPLY_WAIT: Duration = Duration::from_millis(10);

/// Effect of the unapplied entries on a lease.
enum Backlog {
    /// They grant it with this TTL, which starts when the grant is applied.
    Grants(Duration),
    /// None of them after this index grants or ends it.
    Until(u64),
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

/// The lease operations that write no Raft entry.
#[derive(Clone, Copy)]
pub struct Leases<'a> {
    pub(super) core: &'a Core,
}

impl Leases<'_> {
    /// Sends a request to a remote leader. Use it only for requests that are safe to retry.
    ///
    /// # Errors
    /// There is no leader, this member is the leader, the request fails or times out, or leadership changes first.
    pub async fn forward_to_leader(
        self,
        question: call::Question,
    ) -> Result<reply::Answer, ForwardError> {
        let mut leadership = self.core.shared.leadership.clone();
        let leader = leadership.borrow_and_update().leader;
        if leader == 0 {
            return Err(ForwardError::NoLeader);
        }
        if leader == self.core.member_id() {
            return Err(ForwardError::IsLeader);
        }
        let peers = &self.core.shared.peers;
        let call = async {
            match question {
                call::Question::LeaseRenew(_) => self.forward_renewal(leader, question).await,
                _ => peers.call(leader, Purpose::Calls, question).await,
            }
        };
        tokio::select! {
            biased;
            reply = tokio::time::timeout(self.core.shared.identity.request_timeout, call) => match reply {
                Ok(reply) => Ok(reply?),
                Err(_) => Err(ForwardError::Timeout),
            },
            // A leader that lost power never responds, and its connection reports no error.
            _ = leadership.changed() => Err(ForwardError::NoLeader),
        }
    }

    /// Forwards a renewal, and hedges it on a second connection if the response is slow. On a lossy link, head-of-line blocking
    /// on the first connection could let a lock expire.
    pub async fn forward_renewal(
        self,
        leader: u64,
        question: call::Question,
    ) -> Result<reply::Answer, CallError> {
        let peers = &self.core.shared.peers;
        let first = peers.call(leader, Purpose::Renewals, question.clone());
        let second = async {
            tokio::time::sleep(self.core.shared.identity.election_timeout / 2).await;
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

    /// Indexes the unapplied entries up to `committed`, and returns what they mean for lease `id`. Returns `None` if the log
    /// cannot be read.
    async fn backlog_of(self, lessor: &Lessor, id: i64, committed: u64) -> Option<Backlog> {
        loop {
            {
                let mut unapplied = lessor.unapplied();
                let applied = self.core.applied_index();
                let next = unapplied.next_index(applied);
                if next > committed {
                    let granted = unapplied.certain_grant(id, applied, self.core.lease_view());
                    let last = unapplied.last_affecting(id);
                    return Some(granted.map_or(Backlog::Until(last), Backlog::Grants));
                }
                unapplied.record(applied, self.core.shared.raft.commands(next..=committed)?);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Extends a lease as of the entry `committed`, and returns the TTL for the response.
    async fn extend_committed(self, lessor: &Lessor, id: i64, committed: LogId) -> Option<i64> {
        if self.core.applied_index() < committed.index {
            match Box::pin(self.backlog_of(lessor, id, committed.index)).await? {
                Backlog::Grants(ttl) => {
                    let early = lessor.renew_while_loading(committed.term, id, Some(ttl));
                    return early.or_else(|| Some(lessor.acknowledge(ttl)));
                }
                Backlog::Until(index) => {
                    let limit = self.core.shared.identity.election_timeout;
                    let applied = tokio::time::timeout(limit, self.core.until_applied(index));
                    applied.await.ok()?;
                }
            }
        }
        let granted = self.core.lease_view().ttl(id);
        match lessor.renew_while_loading(committed.term, id, granted) {
            Some(ttl) => Some(ttl),
            None => lessor.renew(id).await.ok(),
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
        self,
        lessor: &Lessor,
        ids: &[i64],
        requester: Option<ReadRequester>,
    ) -> Option<Vec<i64>> {
        ids.iter().for_each(|id| lessor.extend(*id));
        let committed = self.core.shared.raft.committed().await?;
        if self.core.applied_index() < committed.index {
            let applied =
                tokio::time::timeout(APPLY_WAIT, self.core.until_applied(committed.index));
            let _ = Box::pin(applied).await;
        }
        let mut ttls = Vec::with_capacity(ids.len());
        for id in ids {
            ttls.push(self.extend_committed(lessor, *id, committed).await?);
        }
        reach(Point::LeaseRenew).await;
        let is_confirmed = match requester {
            Some(requester) => Box::pin(self.core.shared.raft.is_confirmed_by(requester)).await,
            None => false,
        };
        if !is_confirmed {
            self.core.confirm_leader().await.ok()?;
        }
        Some(ttls)
    }

    /// Returns a lease's remaining TTL by this member's clock, or `Some(None)` if the lease does not exist. Returns `None` if
    /// this member is not the leader.
    pub async fn remaining_local(self, lessor: &Lessor, id: i64) -> Option<Option<Duration>> {
        self.core.read_barrier().await.ok()?;
        lessor.remaining(id).ok()
    }
}
