//! Batches concurrent linearizable reads into shared ReadIndex rounds to the leader.

use std::time::Duration;

use baton_proto::log;
use baton_proto::peer::{Purpose, ReadIndexRequest, call, reply};
use batond_base::chaos::{Point, reach};
use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;
use metrics::counter;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::peer::Peers;
use crate::raft::{Leadership, Raft};

/// Delay before a round is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum number of concurrent rounds. More would save little latency with a distant leader, and would saturate a slow link.
const ROUNDS_MAX: u32 = 4;
/// Minimum delay between the starts of overlapping rounds. With a nearby leader a round ends sooner, so rounds do not overlap and
/// batches are larger.
const ROUND_MIN: Duration = Duration::from_millis(5);
/// A round that takes longer counts as slow.
const SLOW: Duration = Duration::from_millis(500);

/// Why a linearizable read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No quorum confirmed a leader in time.
    #[error("request timed out")]
    Timeout,
    /// This member is stopping.
    #[error("server stopped")]
    Stopped,
}

enum ReadRequest {
    /// Wait until the read index is applied here.
    Applied(oneshot::Sender<Result<(), ReadError>>),
    /// Only confirm that this member leads.
    Confirmed(oneshot::Sender<Result<(), ReadError>>),
}

impl ReadRequest {
    fn tx(&self) -> &oneshot::Sender<Result<(), ReadError>> {
        match self {
            Self::Applied(tx) | Self::Confirmed(tx) => tx,
        }
    }
}

/// The handle for requesting ReadIndex rounds. Cloning is cheap.
#[derive(Clone)]
pub struct ReadRounds {
    reads: mpsc::UnboundedSender<ReadRequest>,
    /// Confirmations have rounds of their own, because a round for reads lasts until the read index is applied.
    confirmations: mpsc::UnboundedSender<ReadRequest>,
}

/// The dependencies of the task that runs the rounds.
pub struct Rounds {
    /// ID of this member.
    pub member_id: u64,
    /// The local Raft node.
    pub raft: Raft,
    /// Connections to the peers, for reaching a remote leader.
    pub peers: Peers,
    /// The current leader and term.
    pub leadership: watch::Receiver<Leadership>,
    /// The last applied entry.
    pub applied: watch::Receiver<Option<log::LogId>>,
    /// Timeout after which a request to a remote leader is retried. It includes the leader's own round trip to a quorum.
    pub response_timeout: Duration,
}

impl ReadRounds {
    /// Returns the handle and its background work, which must run on the core thread's runtime.
    pub fn new(rounds: Rounds) -> (Self, impl Future<Output = ()>) {
        let (reads, read_queue) = mpsc::unbounded_channel();
        let (confirmations, confirmation_queue) = mpsc::unbounded_channel();
        let run = async move {
            join(rounds.run(read_queue), rounds.run(confirmation_queue)).await;
        };
        let handle = Self {
            reads,
            confirmations,
        };
        (handle, run)
    }

    async fn submit(
        queue: &mpsc::UnboundedSender<ReadRequest>,
        request: impl FnOnce(oneshot::Sender<Result<(), ReadError>>) -> ReadRequest,
    ) -> Result<(), ReadError> {
        let (tx, rx) = oneshot::channel();
        let _ = queue.send(request(tx));
        rx.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Waits until this member has applied everything that was committed before the call.
    pub async fn applied(&self) -> Result<(), ReadError> {
        Self::submit(&self.reads, ReadRequest::Applied).await
    }

    /// Waits until a quorum has confirmed that this member is the leader.
    pub async fn confirmed(&self) -> Result<(), ReadError> {
        Self::submit(&self.confirmations, ReadRequest::Confirmed).await
    }
}

impl Rounds {
    /// Serves the queue in rounds, each for all requests that arrived since the previous round began. Rounds may overlap,
    /// staggered by a fraction of the last round's duration.
    async fn run(&self, mut queue: mpsc::UnboundedReceiver<ReadRequest>) {
        let mut in_flight = FuturesUnordered::new();
        let (mut started, mut took) = (Instant::now(), Duration::ZERO);
        loop {
            let is_idle = in_flight.is_empty();
            let next = async {
                if !is_idle {
                    let alone = (took / ROUNDS_MAX).max(ROUND_MIN);
                    tokio::time::sleep_until(started + alone).await;
                }
                let mut batch = Vec::new();
                queue.recv_many(&mut batch, 4096).await;
                batch
            };
            tokio::select! {
                biased;
                Some(time) = in_flight.next() => took = time,
                batch = next, if in_flight.len() < ROUNDS_MAX as usize => {
                    if batch.is_empty() {
                        return;
                    }
                    started = Instant::now();
                    in_flight.push(async {
                        let started = Instant::now();
                        self.serve(batch).await;
                        started.elapsed()
                    });
                }
            }
        }
    }

    async fn serve(&self, mut batch: Vec<ReadRequest>) {
        let Some((read, here)) = self.round(&mut batch).await else {
            return;
        };
        let mut waiting = Vec::new();
        for request in batch {
            match request {
                ReadRequest::Applied(tx) => waiting.push(tx),
                ReadRequest::Confirmed(tx) => {
                    let _ = tx.send(if here {
                        Ok(())
                    } else {
                        Err(ReadError::Timeout)
                    });
                }
            }
        }
        if waiting.is_empty() {
            return;
        }
        let mut applied = self.applied.clone();
        let caught_up = applied.wait_for(|applied| applied.is_some_and(|id| covers(id, read)));
        if caught_up.await.is_ok() {
            for tx in waiting {
                let _ = tx.send(Ok(()));
            }
        }
    }

    /// Requests a read index until it gets one or all callers have gone. Returns the index with its entry's term, and whether
    /// this member issued it as the leader.
    async fn round(&self, batch: &mut Vec<ReadRequest>) -> Option<(log::LogId, bool)> {
        let mut leadership = self.leadership.clone();
        let mut slow_at = Instant::now() + SLOW;
        loop {
            let leader = leadership.borrow_and_update().leader;
            if leader == self.member_id {
                if let Some(id) = self.raft.read_index(&self.peers, None).await {
                    return Some((id, true));
                }
            } else if leader != 0 {
                reach(Point::ReadIndexSend).await;
                let term = self.raft.term().await.unwrap_or(0);
                let question = call::Question::ReadIndex(ReadIndexRequest { term });
                let call = self.peers.call(leader, Purpose::Calls, question);
                let reply = tokio::select! {
                    biased;
                    reply = tokio::time::timeout(self.response_timeout, call) => reply.ok(),
                    // A leader that lost power never responds.
                    _ = leadership.changed() => None,
                };
                if let Some(Ok(reply::Answer::ReadIndex(read))) = reply {
                    reach(Point::ReadIndexReceive).await;
                    let (term, index) = (read.term, read.index);
                    return Some((log::LogId { term, index }, false));
                }
            }
            if Instant::now() >= slow_at {
                counter!("etcd_server_slow_read_indexes_total").increment(1);
                slow_at = Instant::now() + SLOW;
            }
            // All requests in the batch predate the next attempt too, so it can serve them.
            batch.retain(|request| !request.tx().is_closed());
            if batch.is_empty() {
                return None;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Whether applying up to `applied` includes everything that was committed when a leader issued the read index `read`.
///
/// The read index may be that of the first entry of the leader's term, which can be lost with the leader and never applied. An
/// applied entry of a later term also suffices, because every previously committed entry precedes it.
fn covers(applied: log::LogId, read: log::LogId) -> bool {
    (applied.term, applied.index) >= (read.term, read.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> log::LogId {
        log::LogId { term, index }
    }

    #[test]
    fn a_read_does_not_wait_for_an_entry_that_was_lost_with_its_leader() {
        let lost = id(2, 151);
        assert!(!covers(id(1, 100), lost));
        assert!(covers(id(3, 101), lost));
    }

    #[test]
    fn a_read_waits_for_the_read_index_of_the_term() {
        assert!(!covers(id(2, 150), id(2, 151)));
        assert!(covers(id(2, 151), id(2, 151)));
    }
}
