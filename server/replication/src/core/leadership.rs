//! Leader tracking and leadership transfer.

use std::cmp::Reverse;
use std::time::Duration;

use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_proto::peer::{Purpose, call, reply};
use prost::Message;
use tokio::sync::watch;

use super::{Core, Leadership, Membership};
use crate::peer::CallError;
use crate::raft::TransferFailure;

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

impl Membership<'_> {
    /// Watches the current leader and term.
    pub fn leadership(self) -> watch::Receiver<Leadership> {
        self.core.shared.leadership.clone()
    }

    /// Whether this member believes that it is the leader.
    pub fn is_leader(self) -> bool {
        self.core.shared.leadership.borrow().leader == self.core.member_id()
    }

    /// Returns the IDs of the voting members.
    pub fn voters(self) -> Vec<u64> {
        self.core.shared.raft.voters()
    }

    /// On the leader, returns the targets for a leadership transfer, best first: the voters that responded recently. A member
    /// that has just exited is among them, but its connections have closed, so it comes last.
    pub fn successors(self) -> Vec<u64> {
        let recently = self.core.shared.identity.election_timeout;
        let mut voters = Vec::from_iter(self.core.shared.raft.voters_matched(recently));
        voters.sort_by_cached_key(|(id, (matched, silence))| {
            let is_disconnected = self.core.shared.peers.connected_for(*id).is_none();
            (is_disconnected, Reverse(*matched), *silence)
        });
        voters.into_iter().map(|(id, _)| id).collect()
    }

    /// Transfers leadership if this member is the leader and has a successor. Each successor gets the time `limit`.
    pub async fn hand_over(self, limit: Duration) {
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
    pub async fn transfer_leader(self, to: u64) -> Result<u64, TransferError> {
        let mut leadership = self.core.shared.leadership.clone();
        let term = leadership.borrow_and_update().term;
        let transfer = match self
            .core
            .shared
            .raft
            .transfer_leadership(&self.core.shared.peers, to)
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
        let election_timeout = self.core.shared.identity.election_timeout;
        let mut next = tokio::time::timeout(election_timeout, &mut moved).await;
        drop(transfer);
        if next.is_err() {
            // The target's election may still be in progress.
            next = tokio::time::timeout(self.core.shared.identity.request_timeout, moved).await;
        }
        match next {
            Ok(Ok(leader)) => Ok(leader),
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::Timeout),
        }
    }
}

impl Core {
    /// Sends a request that any member can serve to `member`. The caller must apply a timeout.
    ///
    /// # Errors
    /// The member is unreachable or does not support the request.
    pub(crate) async fn call_peer(
        &self,
        member: u64,
        question: call::Question,
    ) -> Result<reply::Answer, CallError> {
        let peers = &self.shared.peers;
        peers.call(member, Purpose::Calls, question).await
    }

    /// On the leader, waits until everything that any member has acknowledged, including revocations, is applied here. Such
    /// entries are committed on the leader but may not be applied yet. Returns `None` after an election timeout.
    pub(crate) async fn caught_up(&self) -> Option<()> {
        // Raft's published metrics may lag behind the commit index that followers have received.
        let committed = self.shared.raft.committed().await?;
        let caught_up = self.until_applied(committed.index);
        tokio::time::timeout(self.shared.identity.election_timeout, caught_up)
            .await
            .ok()
    }

    /// Commits an operation that all releases apply alike, if this member leads `term`. Neither
    /// waits for the apply loop nor reads the state. On false, the outcome is unknown.
    pub(crate) async fn commit_in_term(&self, term: u64, op: Op) -> bool {
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        self.commit_command(term, command).await
    }

    /// Like [`commit_in_term`](Self::commit_in_term), for operations that must share an entry. They
    /// may use the storage reserve.
    pub(crate) async fn commit_batch_in_term(&self, term: u64, ops: Vec<Op>) -> bool {
        let time = self.clock().now_ms();
        let batch = ops.into_iter().map(|op| Command {
            time,
            uses_reserve: true,
            op: Some(op),
            ..Command::default()
        });
        let entry = Command {
            batch: batch.collect(),
            ..Command::default()
        };
        self.commit_command(term, entry).await
    }

    async fn commit_command(&self, term: u64, mut command: Command) -> bool {
        command.origin = self.member_id();
        command.request_id = self.unique_id();
        let committed = self
            .shared
            .raft
            .commit(command.encode_to_vec().into(), term);
        let mut leadership = self.membership().leadership();
        tokio::select! {
            biased;
            is_committed = committed => is_committed,
            _ = leadership.wait_for(|l| l.term != term) => false,
        }
    }
}
