//! Admission of writes by priority and [cost].

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::log::Caller;
use baton_proto::log::command::Op;
use baton_recipes_core::priority::{Priority, QueueWork, SMALL_BYTES};
use baton_state_machine::cost;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep, timeout};

use super::{
    BACKLOG_ENTRIES, Class, FAILOVER_PAUSE, HEAVY_RELEASE, LOOSE_WINDOW, NARROW_DIVISOR, Overload,
    Pool, TIGHT_WINDOW, TIGHT_WINDOW_PER_MS, WriteTicket, flow_of,
};
use crate::base::fair_semaphore::{Demand, Permit, Shed};
use crate::base::turns;
use crate::core::{Core, ProposeError};
use crate::storage::flusher::QUEUE_BYTES_MAX;

/// Memory that a queued write takes besides its content.
const WAITER_BYTES: u64 = 256;

/// Bytes of unwritten rows at which bulk writes wait, so that they rarely reach the limit at which all proposals do.
pub(crate) const BULK_FLUSH_BYTES: u64 = QUEUE_BYTES_MAX / 4 * 3;

impl WriteTicket {
    /// Releases the ticket of a write that has committed. Returns its room in the response budget, if it has any.
    pub fn committed(self, core: &Core) -> Option<Permit> {
        if let Some(admitted) = self.admitted {
            let term = core.shared.leadership.borrow().term;
            let fastest = &core.shared.overload.fastest_commit;
            fastest.record(term, admitted.elapsed());
        }
        self.response
    }
}

impl Overload {
    /// Returns the cost of the queue work, and of the bulk writes, that may be in flight now.
    fn window(&self) -> u64 {
        let window = self.capacity(LOOSE_WINDOW, || self.tight_window());
        match self.is_short_of_capacity() {
            true => window.min(self.tight_window() / NARROW_DIVISOR),
            false => window,
        }
    }

    /// Holds back queue work while the previous leader's sessions reconnect, if this member is short of capacity. No window is
    /// narrow enough then: even one request at a time keeps every member busy.
    async fn after_failover(&self, leader_changed: Instant) {
        let remaining = FAILOVER_PAUSE.saturating_sub(leader_changed.elapsed());
        if !remaining.is_zero() && self.is_short_of_capacity() {
            sleep(remaining).await;
        }
    }

    fn tight_window(&self) -> u64 {
        TIGHT_WINDOW + self.fastest_commit.get().as_millis() as u64 * TIGHT_WINDOW_PER_MS
    }
}

impl Core {
    /// Returns the cost of the queue work that this member now admits at once.
    pub fn write_window(&self) -> u64 {
        self.shared.overload.window()
    }

    /// Waits until `op` may be proposed.
    ///
    /// # Errors
    /// The write was shed, or the cluster makes no progress.
    pub async fn admit_op(
        &self,
        caller: &Caller,
        priority: Priority,
        op: &Op,
    ) -> Result<WriteTicket, ProposeError> {
        // Counting takes time too, and a costlier write fills the tight window anyway.
        let cost = self.state().read().cost(op, 4 * cost::LIGHT);
        let (bytes, work) = (op.encoded_len() as u64, QueueWork::of(op));
        let class = match (priority, work) {
            (Priority::Bulk, _) => Class::Bulk,
            (Priority::Acquire, QueueWork::None) => Class::Acquire,
            (Priority::Acquire, _) | (_, QueueWork::Jobs) => Class::Jobs,
            _ if cost >= HEAVY_RELEASE + bytes / cost::UNIT_BYTES => Class::Release,
            (Priority::Renewal | Priority::Release, _) => return Ok(WriteTicket::at_once()),
        };
        // The size of the response is unknown until the write is applied.
        let response = match class == Class::Bulk && cost >= cost::LIGHT && returns_range(op) {
            true => Some(Box::pin(self.reserve_response(caller)).await?),
            false => None,
        };
        let demand = Demand {
            cost: cost.max(bytes / cost::UNIT_BYTES),
            size: WAITER_BYTES + bytes,
            is_patient: work != QueueWork::None || class == Class::Release,
        };
        let mut ticket = self.enter(caller, class, demand).await?;
        ticket.response = response;
        Ok(ticket)
    }

    /// Like [`admit_op`](Self::admit_op), for an acquisition of one key with `bytes` that is yet to be built.
    ///
    /// # Errors
    /// The write was shed.
    pub async fn admit_acquisition(
        &self,
        caller: &Caller,
        bytes: u64,
    ) -> Result<WriteTicket, ProposeError> {
        let demand = Demand {
            cost: cost::of_write(1, bytes),
            size: WAITER_BYTES + bytes,
            is_patient: false,
        };
        self.enter(caller, Class::Acquire, demand).await
    }

    async fn reserve_response(&self, caller: &Caller) -> Result<Permit, Shed> {
        let overload = &self.shared.overload;
        let half = overload.resize_responses().div_ceil(2);
        overload
            .queue(&overload.responses, flow_of(caller), half)
            .await
    }

    async fn enter(
        &self,
        caller: &Caller,
        class: Class,
        demand: Demand,
    ) -> Result<WriteTicket, ProposeError> {
        if !demand.is_patient {
            self.check_backlog(class)?;
        }
        let overload = &self.shared.overload;
        let pool = match class {
            Class::Acquire => &overload.acquisitions,
            Class::Release => &overload.releases,
            Class::Jobs => &overload.jobs,
            Class::Bulk => &overload.bulk_writes,
        };
        // Acquisitions are small. The latency of large writes alone would overestimate the round trip.
        let mut is_timed = true;
        if class != Class::Acquire {
            let window = overload.window();
            pool.semaphore.resize(window);
            is_timed = window < LOOSE_WINDOW;
        }
        let has_room = self.flusher_room(class).now_or_never().is_some();
        let permit = match has_room.then(|| pool.semaphore.try_acquire(demand.cost)) {
            Some(Some(permit)) => permit,
            // Boxed, so that a write that is admitted at once reserves no space for it.
            _ => Box::pin(self.queue_write(pool, caller, demand)).await?,
        };
        Ok(WriteTicket {
            _permit: Some(permit),
            response: None,
            admitted: is_timed.then(Instant::now),
        })
    }

    /// Sheds a write if too many committed entries are waiting to be applied.
    fn check_backlog(&self, class: Class) -> Result<(), Shed> {
        let status = self.raft_status();
        let backlog_max = match class == Class::Bulk {
            true => BACKLOG_ENTRIES,
            false => 2 * BACKLOG_ENTRIES,
        };
        match status.committed.saturating_sub(status.applied) > backlog_max {
            true => Err(self.shared.overload.shed("apply backlog", class, "")),
            false => Ok(()),
        }
    }

    async fn queue_write(
        &self,
        pool: &Pool,
        caller: &Caller,
        demand: Demand,
    ) -> Result<Permit, ProposeError> {
        let overload = &self.shared.overload;
        let permit = tokio::select! {
            biased;
            permit = overload.queue(pool, flow_of(caller), demand) => permit?,
            () = self.until_stalled(), if demand.is_patient => return Err(ProposeError::Timeout),
        };
        if matches!(pool.class, Class::Jobs | Class::Bulk) {
            if demand.is_patient
                && let Some(leader_changed) = self.failover()
            {
                overload.after_failover(leader_changed).await;
            }
            // A session that fails over needs a handshake before it can renew.
            turns::after_handshakes().await;
        }
        let room = self.flusher_room(pool.class);
        match timeout(self.identity().request_timeout, room).await {
            Ok(()) => Ok(permit),
            Err(_) => Err(overload
                .shed("state store", pool.class, &caller.user)
                .into()),
        }
    }

    /// Returns once this member has applied nothing for a request timeout. The client should then try another member.
    async fn until_stalled(&self) {
        loop {
            let before = *self.shared.applied.borrow();
            sleep(self.identity().request_timeout).await;
            if *self.shared.applied.borrow() == before {
                return;
            }
        }
    }

    /// Applies backpressure to a forwarded entry of `bytes`. The leader does not decode the entry, so it takes a large one for
    /// bulk work, which must leave room for releases while the store is slow.
    pub async fn forward_backpressure(&self, bytes: usize) {
        if bytes > 2 * SMALL_BYTES {
            self.flusher_room(Class::Bulk).await;
        }
        self.propose_backpressure().await;
    }

    async fn flusher_room(&self, class: Class) {
        if class == Class::Bulk {
            self.shared.flusher.room(BULK_FLUSH_BYTES).await;
        }
    }
}

impl From<Shed> for ProposeError {
    fn from(Shed: Shed) -> Self {
        Self::TooManyRequests
    }
}

/// Whether the response to `op` has all pairs of a range.
fn returns_range(op: &Op) -> bool {
    match op {
        Op::DeleteRange(delete) => delete.prev_kv && !delete.range_end.is_empty(),
        Op::Txn(txn) => returns_whole_range(txn),
        _ => false,
    }
}

fn returns_whole_range(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestRange(range)) => {
            !range.range_end.is_empty() && !range.count_only && range.limit == 0
        }
        Some(Request::RequestDeleteRange(delete)) => !delete.range_end.is_empty() && delete.prev_kv,
        Some(Request::RequestTxn(nested)) => returns_whole_range(nested),
        Some(Request::RequestPut(_)) | None => false,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::super::NARROW_TIME;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_renewals_leave_room_for_one_write_and_one_response() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        overload.slow_renewals.record(100, true);
        overload.resize_responses();
        overload.bulk_writes.semaphore.resize(overload.window());
        for pool in [&overload.bulk_writes, &overload.responses] {
            let permits = [cost::LIGHT, 1].map(|cost| pool.semaphore.try_acquire(cost));
            assert!(matches!(permits, [Some(_), None]), "{}", pool.name);
        }
    }

    /// Returns the pools after 100 renewals of leases with this `ttl` have taken `millis` longer than usual.
    fn after_renewals(ttl: i64, millis: u64) -> Overload {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        overload.renewed(1, Duration::ZERO, &[ttl]);
        overload.renewed(1, Duration::from_millis(millis), &[ttl; 100]);
        overload
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_of_renewals_that_narrows_the_window_grows_with_their_ttl() {
        let narrows = |ttl, millis| after_renewals(ttl, millis).window() < TIGHT_WINDOW;
        for (ttl, harmless, harmful) in [(1, 40, 50), (3, 40, 50), (10, 140, 160)] {
            assert!(!narrows(ttl, harmless) && narrows(ttl, harmful), "{ttl}");
        }
        assert!(!narrows(0, 200), "these leases have ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_narrow_window_outlasts_the_delays_and_then_widens() {
        let overload = after_renewals(3, 50);
        tokio::time::advance(NARROW_TIME).await;
        assert_eq!(overload.window(), TIGHT_WINDOW / NARROW_DIVISOR);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(overload.window(), LOOSE_WINDOW);
    }

    #[tokio::test(start_paused = true)]
    async fn queue_work_waits_out_a_failover_only_after_renewals_were_delayed() {
        for (millis, waited) in [(0, Duration::ZERO), (50, FAILOVER_PAUSE)] {
            let (overload, leader_changed) = (after_renewals(3, millis), Instant::now());
            for _ in 0..2 {
                overload.after_failover(leader_changed).await;
                assert_eq!(leader_changed.elapsed(), waited);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_tight_window_follows_the_fastest_commit_of_the_term() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        let window_after = |term, millis| {
            let latency = Duration::from_millis(millis);
            overload.fastest_commit.record(term, latency);
            overload.tight_window()
        };
        assert_eq!(window_after(1, 0), TIGHT_WINDOW);
        assert_eq!(window_after(1, 50), TIGHT_WINDOW, "slow under load");
        assert_eq!(window_after(2, 50), TIGHT_WINDOW + 50 * TIGHT_WINDOW_PER_MS);
    }
}
