//! Coalesces the renewals of unary calls, so that a batch shares one request to the leader and one confirmation of leadership.
//!
//! A batch is closed before it is sent, so a leader confirms each renewal after its request arrived. Batches do not wait for each
//! other: a lost message delays only its own batch.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::error::RpcError;

/// Minimum time between two batches. A renewal on a quiet member is sent at once.
const INTERVAL: Duration = Duration::from_millis(5);
/// Leases renewed per second from which batches are further apart. A batch costs the cluster as much CPU time as several renewals.
const FREQUENT: usize = 32;
/// Frequent renewals wait for at most their TTL divided by this, well before the lessor would count the lease as quiet.
const TTL_DIVISOR: u32 = 100;
const INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Maximum number of renewals in a batch, which the leader processes without yielding.
const BATCH_MAX: usize = 256;
/// Time after which a batch is split up if a later one has succeeded. The renewal of a lease that is ending waits for the apply
/// loop, and the other leases of its batch must not wait with it.
const STALL: Duration = Duration::from_millis(250);

/// Renews leases through the leader.
pub(super) trait Renew: Clone + Send + Sync + 'static {
    /// Returns the TTL of each lease in seconds, or 0 if it does not exist.
    fn renew_all(&self, ids: &[i64]) -> impl Future<Output = Result<Vec<i64>, RpcError>> + Send;
}

/// A member's batches.
#[derive(Default)]
pub(crate) struct RenewalBatches {
    state: Mutex<State>,
    /// The highest number of a batch that has succeeded.
    succeeded: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    open: Batch,
    /// Number of the open batch.
    number: u64,
    /// When the previous batch was closed.
    closed_at: Option<Instant>,
    /// The last [`FREQUENT`] distinct leases, and when each was renewed. A few clients that renew in a loop cannot fill a batch.
    arrivals: VecDeque<(i64, Instant)>,
}

#[derive(Default)]
struct Batch {
    /// When the batch is sent, unless it is full before.
    due: Option<Instant>,
    ids: Vec<i64>,
    callers: Vec<oneshot::Sender<Result<i64, RpcError>>>,
}

impl State {
    /// Records a renewal of a lease with this `ttl`, and returns the time by which to send it.
    fn arrive(&mut self, now: Instant, id: i64, ttl: Duration) -> Instant {
        self.arrivals.retain(|(other, _)| *other != id);
        let is_frequent = self.arrivals.len() == FREQUENT
            && self
                .arrivals
                .pop_front()
                .is_some_and(|(_, at)| now - at < Duration::from_secs(1));
        self.arrivals.push_back((id, now));
        let interval = match is_frequent {
            true => (ttl / TTL_DIVISOR).clamp(INTERVAL, INTERVAL_MAX),
            false => INTERVAL,
        };
        self.closed_at.map_or(now, |at| at + interval)
    }

    /// Closes the open batch, and returns it with its number.
    fn close(&mut self) -> (u64, Batch) {
        self.number += 1;
        self.closed_at = Some(Instant::now());
        (self.number - 1, std::mem::take(&mut self.open))
    }
}

impl RenewalBatches {
    /// Renews a lease with the next batch. Returns its TTL in seconds, or 0 if it does not exist.
    pub(super) async fn renew(
        self: &Arc<Self>,
        leases: &impl Renew,
        id: i64,
        ttl: Duration,
    ) -> Result<i64, RpcError> {
        match self.join(leases, id, ttl).await {
            Ok(result) => result,
            // The batch was split up.
            Err(_) => Ok(Box::pin(leases.renew_all(&[id])).await?[0]),
        }
    }

    /// Adds a renewal to the open batch. A task sends the batch, because any of its callers may be cancelled.
    fn join(
        self: &Arc<Self>,
        leases: &impl Renew,
        id: i64,
        ttl: Duration,
    ) -> oneshot::Receiver<Result<i64, RpcError>> {
        let (caller, result) = oneshot::channel();
        let mut state = self.state.lock();
        state.open.ids.push(id);
        state.open.callers.push(caller);
        let now = Instant::now();
        let due = state.arrive(now, id, ttl);
        if due <= now || state.open.ids.len() >= BATCH_MAX {
            let (number, batch) = state.close();
            tokio::spawn(Arc::clone(self).send(leases.clone(), number, batch));
        } else if state.open.due.is_none_or(|planned| due < planned) {
            state.open.due = Some(due);
            tokio::spawn(Arc::clone(self).send_at(leases.clone(), state.number, due));
        }
        result
    }

    /// Sends batch `number` at `due`, unless it has been sent by then.
    async fn send_at(self: Arc<Self>, leases: impl Renew, number: u64, due: Instant) {
        sleep_until(due).await;
        let closed = {
            let mut state = self.state.lock();
            (state.number == number).then(|| state.close())
        };
        if let Some((number, batch)) = closed {
            self.send(leases, number, batch).await;
        }
    }

    async fn send(self: Arc<Self>, leases: impl Renew, number: u64, mut batch: Batch) {
        let abandoned = async {
            for caller in &mut batch.callers {
                caller.closed().await;
            }
        };
        // While there is no leader, all batches wait, and splitting them would only multiply the retries.
        let stalled = async {
            sleep(STALL).await;
            let mut succeeded = self.succeeded.subscribe();
            let _ = succeeded.wait_for(|highest| *highest > number).await;
            sleep(STALL).await;
        };
        let result = tokio::select! {
            biased;
            () = abandoned => return,
            result = leases.renew_all(&batch.ids) => result,
            () = stalled => return,
        };
        if result.is_ok() {
            let raise = |highest: &mut u64| *highest = number.max(*highest);
            self.succeeded.send_modify(raise);
        }
        for (index, caller) in batch.callers.into_iter().enumerate() {
            let ttl = result.as_ref().map(|ttls| ttls[index]);
            let _ = caller.send(ttl.map_err(RpcError::clone));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;

    /// A lease whose renewal never returns.
    const STUCK: i64 = -1;
    const TTL: Duration = Duration::from_secs(10);
    const LATENCY: Duration = Duration::from_millis(20);

    /// Records each request, and returns a lease's ID as its TTL.
    #[derive(Clone, Default)]
    struct Leader {
        requests: Arc<Mutex<Vec<Vec<i64>>>>,
        batches: Arc<RenewalBatches>,
    }

    impl Renew for Leader {
        async fn renew_all(&self, ids: &[i64]) -> Result<Vec<i64>, RpcError> {
            self.requests.lock().push(ids.to_vec());
            match ids.contains(&STUCK) {
                true => std::future::pending().await,
                false => sleep(LATENCY).await,
            }
            Ok(ids.to_vec())
        }
    }

    impl Leader {
        async fn renew(&self, id: i64) -> i64 {
            self.batches.renew(self, id, TTL).await.unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_renewals_share_requests_and_get_their_own_results() {
        let leader = Leader::default();
        let ids = 0..BATCH_MAX as i64 + 11;
        let ttls = join_all(ids.clone().map(|id| leader.renew(id))).await;
        assert_eq!(ttls, Vec::from_iter(ids));
        let sizes: Vec<_> = leader.requests.lock().iter().map(Vec::len).collect();
        assert_eq!(sizes, [1, BATCH_MAX, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn frequent_renewals_wait_for_a_hundredth_of_their_shortest_ttl() {
        for ttl in [TTL, TTL / 10] {
            let (leader, began) = (Leader::default(), Instant::now());
            for id in 0..=BATCH_MAX as i64 {
                drop(leader.batches.join(&leader, id, TTL));
            }
            let (_, last) =
                tokio::join!(biased; leader.renew(1), leader.batches.renew(&leader, 2, ttl));
            assert_eq!(last.unwrap(), 2);
            assert_eq!(began.elapsed(), ttl / 100 + LATENCY);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_lease_that_is_renewed_in_a_loop_waits_for_no_batch() {
        let (leader, began) = (Leader::default(), Instant::now());
        for _ in 0..100 {
            leader.renew(7).await;
        }
        assert_eq!(began.elapsed(), 100 * LATENCY);
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_never_joins_a_request_that_was_already_sent() {
        let leader = Leader::default();
        let later = async {
            sleep(LATENCY / 2).await;
            leader.renew(7).await
        };
        tokio::join!(leader.renew(7), later);
        assert_eq!(*leader.requests.lock(), [[7], [7]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_outlives_the_caller_that_opened_it() {
        let leader = Leader::default();
        let cancelled = timeout(INTERVAL / 2, leader.renew(2));
        let (_, cancelled, ttl) = tokio::join!(biased; leader.renew(1), cancelled, leader.renew(3));
        assert!(cancelled.is_err());
        assert_eq!(ttl, 3);
        assert_eq!(*leader.requests.lock(), [vec![1], vec![2, 3]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_renewal_does_not_block_the_rest_of_its_batch() {
        let leader = Leader::default();
        let later = async {
            sleep(LATENCY).await;
            leader.renew(3).await
        };
        let stuck = timeout(4 * STALL, leader.renew(STUCK));
        let concurrent = timeout(4 * STALL, leader.renew(2));
        let (_, _, concurrent, _) = tokio::join!(biased; leader.renew(1), stuck, concurrent, later);
        assert_eq!(leader.requests.lock()[1], [STUCK, 2]);
        assert_eq!(concurrent, Ok(2));
    }
}
