//! The read barrier: waits until a local read is linearizable.

use metrics::counter;

use super::{Core, ReadError};

impl Core {
    /// Returns once everything committed before the call is applied on this member (the read index of
    /// the Raft dissertation, 6.4). Calls made together share one round to the leader.
    ///
    /// # Errors
    /// If no majority confirms a leader within the request timeout, or the server stops.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        if self.is_alone() {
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

    /// Returns once a majority confirmed, after the call, that this member leads.
    ///
    /// # Errors
    /// If it does not within two election timeouts: a round that is under way has to end first.
    pub async fn confirm_leader(&self) -> Result<(), ReadError> {
        if self.is_alone() {
            return Ok(());
        }
        let round = self.shared.rounds.confirmed();
        match tokio::time::timeout(2 * self.shared.identity.election_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        }
    }

    /// Whether this member leads and there is no other. Then all that was ever acknowledged is applied here: what others did
    /// before they were removed stands in the log before that, and a new one hears of nothing before this member knows of it.
    fn is_alone(&self) -> bool {
        let Some(applied) = *self.shared.applied.borrow() else {
            return false;
        };
        let members = self.shared.membership.lock().log_id;
        self.shared.raft.leads_alone(applied.term, members)
    }
}
