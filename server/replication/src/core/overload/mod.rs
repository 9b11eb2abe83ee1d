//! Overload control: bounds the work in flight, so that a lock waits behind little of it.
//!
//! Raft traffic, renewals and light releases never queue here. Every other kind of work has a [`Pool`], whose excess is queued
//! fairly. Queue work waits for its turn; other excess is shed before it has any effect.
//!
//! One [`controller`] turns the delay of locks and renewals into a window. [`write`], [`read`] and
//! [`maintenance`] apply that window, and [`limits`] has the constants.

mod controller;
mod feedback;
mod leader_outage;
mod limits;
mod maintenance;
mod read;
mod ticket;
mod write;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::Caller;
use batond_base::fair_semaphore::{Demand, FairSemaphore, Flow, Permit, QueueLimits, Shed};
use batond_base::log_throttle::LogThrottle;
use batond_base::{core_thread, memory, turns};
use metrics::{Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::time::sleep;

use limits::{
    ACQUISITION_WINDOW, BUFFER_BYTES, MEMORY_DIVISOR, QUEUED_READS, READ_SEATS_MIN, READ_WAIT,
    READ_WAIT_AT_HEAD, RESPONSE_BYTES_PER_COST, WINDOW_MAX, WRITE_WAIT,
};

pub use controller::Load;
pub(super) use limits::BULK_FLUSH_BYTES;
pub use read::{ReadTicket, Reservation};
pub use ticket::{DetachedProposer, INTERNAL_CALLER, Proposer, WriteTicket};

/// The pools of one member.
pub struct Overload {
    acquisitions: Pool,
    releases: Pool,
    jobs: Pool,
    bulk_writes: Pool,
    medium_reads: Pool,
    large_reads: Pool,
    responses: Pool,
    feedback: Mutex<feedback::Feedback>,
    outage_probes: Mutex<leader_outage::OutageProbes>,
    logged: LogThrottle<&'static str>,
}

/// A kind of work that can queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// Lease grants, and entries in the wait queues of locks.
    Acquire,
    /// Heavy releases. They free locks, so they must not wait for a backlog of jobs.
    Release,
    /// Claims and outcomes of jobs.
    Jobs,
    /// Pushes, other writes and large reads.
    Bulk,
}

impl Class {
    /// Returns the `priority` label in metrics and in the server log.
    fn label(self) -> &'static str {
        match self {
            Self::Acquire => "acquire",
            Self::Release => "release",
            Self::Jobs => "jobs",
            Self::Bulk => "bulk",
        }
    }
}

/// A bounded resource and its queue.
struct Pool {
    /// Names the resource in the server log.
    name: &'static str,
    class: Class,
    semaphore: Arc<FairSemaphore>,
}

impl Overload {
    /// Creates the pools. Call it on the core thread, after the RPC threads have started.
    pub fn new(request_timeout: Duration) -> Self {
        let pool = |name, class: Class, capacity, limits| {
            counter!("baton_requests_queued_total", "priority" => class.label()).increment(0);
            counter!("baton_requests_shed_total", "priority" => class.label()).increment(0);
            gauge!("baton_requests_waiting", "priority" => class.label()).increment(0);
            Pool {
                name,
                class,
                semaphore: FairSemaphore::new(capacity, limits),
            }
        };
        let writes = QueueLimits {
            size: memory::share(MEMORY_DIVISOR, BUFFER_BYTES),
            wait: WRITE_WAIT,
            wait_at_head: request_timeout,
        };
        let reads = |size| QueueLimits {
            size,
            wait: READ_WAIT,
            wait_at_head: READ_WAIT_AT_HEAD,
        };
        let seats = core_thread::rpc_thread_count().max(READ_SEATS_MIN) as u64;
        let budget = response_budget(WINDOW_MAX);
        let bulk = Class::Bulk;
        Self {
            acquisitions: pool("acquisitions", Class::Acquire, ACQUISITION_WINDOW, writes),
            releases: pool("heavy releases", Class::Release, WINDOW_MAX, writes),
            jobs: pool("queue work", Class::Jobs, WINDOW_MAX, writes),
            bulk_writes: pool("bulk writes", bulk, WINDOW_MAX, writes),
            medium_reads: pool("medium reads", bulk, seats, reads(QUEUED_READS)),
            large_reads: pool("large reads", bulk, seats, reads(QUEUED_READS)),
            responses: pool("response bytes", bulk, budget, reads(u64::MAX)),
            feedback: Mutex::default(),
            outage_probes: Mutex::default(),
            logged: LogThrottle::default(),
        }
    }

    fn resize(&self, window: u64) {
        for pool in [&self.releases, &self.jobs, &self.bulk_writes] {
            pool.semaphore.resize(window);
        }
        self.responses.semaphore.resize(response_budget(window));
    }

    /// Queues in `pool` on behalf of `flow`.
    async fn queue(
        &self,
        pool: &Pool,
        flow: Flow<'_>,
        demand: impl Into<Demand>,
    ) -> Result<Permit, Shed> {
        let priority = pool.class.label();
        counter!("baton_requests_queued_total", "priority" => priority).increment(1);
        let _waiting = Waiting::new(gauge!("baton_requests_waiting", "priority" => priority));
        // The core thread has room for few calls, and lock calls need it more.
        core_thread::leave().await;
        let demand = demand.into();
        let acquired = pool.semaphore.acquire(flow, demand).await;
        let permit = acquired.map_err(|Shed| self.shed(pool.name, pool.class, flow.user))?;
        // Writes to job queues are patient. Even a bulk one can carry an outcome, whose delay could
        // cost a worker its claim.
        if pool.class == Class::Bulk && !demand.is_patient {
            let pacing = self.feedback.lock().load().pacing();
            if !pacing.is_zero() {
                // Waiting with the permit also holds back the rest of the queue.
                sleep(pacing).await;
            }
        }
        if matches!(pool.class, Class::Jobs | Class::Bulk) {
            // A session that fails over needs a handshake before it can renew.
            turns::after_handshakes().await;
        }
        Ok(permit)
    }

    /// Records that a request was shed because of `limit`.
    fn shed(&self, limit: &'static str, class: Class, user: &str) -> Shed {
        let priority = class.label();
        counter!("baton_requests_shed_total", "priority" => priority).increment(1);
        if self.logged.should_log(limit) {
            tracing::warn!(
                limit,
                priority,
                user = Some(user).filter(|user| !user.is_empty()),
                "this member is overloaded and is shedding requests; see baton_requests_shed_total"
            );
        }
        Shed
    }
}

/// Returns the bytes of responses that may be in flight.
fn response_budget(window: u64) -> u64 {
    memory::share(
        MEMORY_DIVISOR,
        BUFFER_BYTES.min(window * RESPONSE_BYTES_PER_COST),
    )
}

/// Returns the flow of the call that is being polled.
fn flow_of(caller: &Caller) -> Flow<'_> {
    Flow {
        user: &caller.user,
        connection: core_thread::connection(),
    }
}

/// RAII guard that counts a queued request.
struct Waiting(Gauge);

impl Waiting {
    fn new(gauge: Gauge) -> Self {
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
