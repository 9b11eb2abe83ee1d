//! The read barrier: waits until a local read is linearizable.

use metrics::counter;

use super::{Core, ReadError};

impl Core {
    /// Waits until this member has applied everything that was committed before the call (ReadIndex, section 6.4 of the Raft
    /// dissertation). Concurrent calls share one round trip to the leader.
    ///
    /// # Errors
    /// No quorum confirmed a leader within the request timeout, or the server is stopping.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let round = self.shared.rounds.applied();
        let result = match tokio::time::timeout(self.shared.identity.request_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        };
        if result.is_err() {
            counter!("etcd_server_read_indexes_failed_total").increment(1);
        }
        result
    }

    /// Waits until a quorum has confirmed, after the call began, that this member is the leader.
    ///
    /// # Errors
    /// No quorum confirmed it within two election timeouts. The second one allows a round in flight to finish first.
    pub async fn confirm_leader(&self) -> Result<(), ReadError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let round = self.shared.rounds.confirmed();
        match tokio::time::timeout(2 * self.shared.identity.election_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        }
    }

    /// Whether this member is the leader and the only member. If so, it has applied every acknowledged write: writes through
    /// former members precede their removal in the log, and a new member receives no entries before this member knows of it.
    fn is_sole_member(&self) -> bool {
        let Some(applied) = *self.shared.applied.borrow() else {
            return false;
        };
        let members = self.shared.membership.lock().log_id;
        self.shared.raft.is_sole_leader(applied.term, members)
    }
}
