//! Admission of writes by priority and [cost].

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::log::Caller;
use baton_proto::log::command::Op;
use baton_recipes_core::priority::{Priority, QueueWork, SMALL_BYTES};
use baton_state_machine::{State, cost};
use batond_base::core_thread::{self, BRIEF_BYTES};
use batond_base::fair_semaphore::{Demand, Permit, Shed};
use batond_base::payload::{self, ResponseCharge};
use futures_util::FutureExt;
use tokio::time::{Instant, sleep, timeout};

use super::controller::Sample;
use super::limits::{
    BACKLOG_ENTRIES, BULK_FLUSH_BYTES, FEW_READS, HEAVY_RELEASE, MEDIUM_READ, WAITER_BYTES,
};
use super::{Class, Pool, WriteTicket, flow_of, response_budget};
use crate::core::{Core, ProposeError};

impl WriteTicket {
    /// Releases the ticket of a write that has committed. Returns its room in the response budget, if it has any.
    pub fn committed(self, core: &Core) -> Option<Permit> {
        if let Some((sample, admitted)) = self.admitted {
            core.record_latency(sample, admitted);
        }
        self.response
    }
}

impl Core {
    /// Waits until `op` may be proposed.
    ///
    /// # Errors
    /// The write was shed, there is no memory for its response, or the cluster makes no progress.
    pub async fn admit_op(
        &self,
        caller: &Caller,
        priority: Priority,
        op: &Op,
    ) -> Result<WriteTicket, ProposeError> {
        // Counting takes time too, and a costlier write fills a narrow window anyway.
        let cost = self.stale_state().cost(op, 4 * cost::LIGHT);
        let (bytes, work) = (op.encoded_len() as u64, QueueWork::of(op));
        let is_heavy = cost >= cost::LIGHT || State::reads_history(op);
        let is_bulk = priority == Priority::Bulk;
        let response_bytes = match (op, State::reads_of(op)) {
            // A step that also finishes or pushes jobs is not refused for its claims.
            (Op::QueueStep(step), _) if step.finish.is_empty() && step.push.is_empty() => {
                // With this cap, any job fits once other responses are sent.
                let bytes = self
                    .stale_state()
                    .claimed_bytes(step, MEDIUM_READ.bytes as u64);
                (bytes > BRIEF_BYTES).then_some(bytes as usize)
            }
            (_, 0) => None,
            (_, reads) if reads <= FEW_READS && !is_heavy && !is_bulk => None,
            _ => {
                if is_heavy {
                    core_thread::leave().await;
                }
                self.large_response_bytes(op, is_bulk)
            }
        };
        if let Some(bytes) = response_bytes {
            payload::check_response(bytes)?;
        }
        let class = match (priority, work) {
            (Priority::Bulk, _) => Class::Bulk,
            (Priority::Acquire, QueueWork::None) => Class::Acquire,
            (Priority::Acquire, _) | (_, QueueWork::Jobs) => Class::Jobs,
            _ if cost >= HEAVY_RELEASE + bytes / cost::UNIT_BYTES => Class::Release,
            _ if response_bytes.is_some() => Class::Release,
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
        ticket.memory.grow_to(response_bytes.unwrap_or(0))?;
        Ok(ticket)
    }

    /// Estimates the response to `op`, if it is large. An applied write cannot be refused any more.
    /// Locks and releases may return more than bulk writes, so that they work while memory is short.
    fn large_response_bytes(&self, op: &Op, is_bulk: bool) -> Option<usize> {
        let limit = payload::response_length_max() + 1;
        let bytes = self.stale_state().response_bytes(op, limit) as usize;
        let small = match is_bulk {
            true => BRIEF_BYTES as usize,
            false => MEDIUM_READ.bytes,
        };
        (bytes > small).then_some(bytes)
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
        let half = response_budget(self.health().load().window).div_ceil(2);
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
        let sample = match class {
            Class::Acquire => Sample::Acquisition,
            _ => Sample::Write,
        };
        let has_room = self.flusher_room(class).now_or_never().is_some();
        let permit = match has_room.then(|| pool.semaphore.try_acquire(demand.cost)) {
            Some(Some(permit)) => permit,
            // Boxed, so that a write that is admitted at once reserves no space for it.
            _ => Box::pin(self.queue_write(pool, caller, demand)).await?,
        };
        Ok(WriteTicket {
            _permit: Some(permit),
            response: None,
            memory: ResponseCharge::default(),
            admitted: Some((sample, Instant::now())),
        })
    }

    /// Sheds a write if too many committed entries are waiting to be applied.
    fn check_backlog(&self, class: Class) -> Result<(), Shed> {
        let status = self.membership().raft_status();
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
    pub(crate) async fn forward_backpressure(&self, bytes: usize) {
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
