//! Overload control: bounds the bulk work in flight, so that coordination waits behind little of it.
//!
//! Raft traffic, renewals and releases never queue here. Every other kind of work has a [`Pool`], whose excess is queued fairly
//! and then shed before it has any effect. This file holds the limits; [`write`] and [`read`] apply them.

mod read;
mod ticket;
mod write;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_recipes_core::priority::Priority;
use metrics::{Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::apply::lock_traffic::LockTraffic;
use crate::base::fair_semaphore::{FairSemaphore, Flow, Permit, QueueLimits, Shed};
use crate::base::log_throttle::LogThrottle;
use crate::base::{core_thread, cpu_pressure, memory};

pub use read::{ReadTicket, Reservation};
pub use ticket::{DetachedProposer, INTERNAL_CALLER, Proposer, WriteTicket};
pub(super) use write::BULK_FLUSH_BYTES;
pub use write::has_ranges;

/// Bytes of acquisitions, and separately of bulk writes, that a member has in flight.
const WRITE_WINDOW_BYTES: u64 = 8 << 20;
/// The window for bulk writes during lock traffic. A lock's entry waits behind this much from each member.
const TIGHT_WINDOW_BYTES: u64 = 64 << 10;
/// The tight window is at least this much per millisecond of commit latency, so that slow disks and long links stay busy.
const TIGHT_BYTES_PER_MS: u64 = 32 << 10;
/// Minimum weight of a write.
const ENTRY_BYTES: u64 = 256;
/// Weight of each key that a write visits.
const VISIT_BYTES: u64 = 32;
/// Maximum bytes of queued writes in each pool.
const QUEUED_WRITE_BYTES: u64 = 256 << 20;
/// Maximum wait in a long queue of writes. It outlasts a typical leader election.
const WRITE_WAIT: Duration = Duration::from_secs(2);
/// Number of committed but unapplied entries at which bulk writes are shed. Acquisitions are shed at twice as many.
const BACKLOG_ENTRIES: u64 = 5000;

/// A read up to this size needs no seat.
const SMALL_READ: Size = Size {
    keys: 2048,
    bytes: 256 << 10,
};
/// Replaces the bytes of [`SMALL_READ`] during lock traffic. Also the largest response that is exempt from the budget.
const TIGHT_SMALL_BYTES: usize = 64 << 10;
/// Reads beyond this size have their own seats, so that a medium read never waits for one that takes seconds.
const MEDIUM_READ: Size = Size {
    keys: 32 << 10,
    bytes: 4 << 20,
};
/// Number of keys between two checks of the size of a read that may have to queue.
const PROBE_KEYS: usize = 64;
/// Minimum number of seats for medium reads, and for large reads. There is one of each per RPC thread.
const READ_SEATS_MIN: usize = 2;
/// Maximum number of queued reads in each pool.
const QUEUED_READS: u64 = 4096;
/// Maximum wait in a long queue of reads.
const READ_WAIT: Duration = Duration::from_secs(1);
/// Maximum wait at the head of a queue of reads.
const READ_WAIT_AT_HEAD: Duration = Duration::from_secs(60);
/// Bytes of responses in flight. Encoding takes up to five times as much memory.
const RESPONSE_BYTES: u64 = 256 << 20;
/// The response budget and the queues of writes are each at most the memory limit divided by this.
const MEMORY_DIVISOR: u64 = 16;

/// A pool is overloaded, and not merely busy, if a request has waited this long for a seat.
const OVERLOADED_WAIT: Duration = Duration::from_millis(20);
/// Time for which a seat of an overloaded pool stays idle at [full throttle](cpu_pressure::throttle). It guarantees bulk work some
/// throughput.
const IDLE_SEAT: Duration = Duration::from_millis(200);
/// Time that a bulk read runs between two rests.
const BURST: Duration = Duration::from_millis(2);
/// Length of such a rest at full throttle.
const REST: Duration = Duration::from_millis(30);
/// Shorter delays are skipped, because the timer would round them up.
const DELAY_MIN: Duration = Duration::from_millis(1);

/// The work that a read has turned out to need.
#[derive(Clone, Copy, Debug)]
struct Size {
    keys: usize,
    bytes: usize,
}

/// The pools of one member.
pub struct Overload {
    lock_traffic: Arc<LockTraffic>,
    acquisitions: Pool,
    bulk_writes: Pool,
    medium_reads: Pool,
    large_reads: Pool,
    responses: Pool,
    /// A Raft term, and the lowest commit latency that was measured in it.
    fastest_commit: Mutex<Option<(u64, Duration)>>,
    /// The latest start of a read barrier that a queued read has passed.
    barrier_passed: Mutex<Option<Instant>>,
    logged: LogThrottle<&'static str>,
}

/// A bounded resource and its queue.
struct Pool {
    /// Names the resource in the server log.
    name: &'static str,
    priority: Priority,
    semaphore: Arc<FairSemaphore>,
}

impl Overload {
    /// Creates the pools. Call it on the core thread, after the RPC threads have started.
    pub fn new(lock_traffic: Arc<LockTraffic>, request_timeout: Duration) -> Self {
        let pool = |name, priority, capacity, limits| {
            counter!("baton_requests_queued_total", "priority" => label(priority)).increment(0);
            counter!("baton_requests_shed_total", "priority" => label(priority)).increment(0);
            gauge!("baton_requests_waiting", "priority" => label(priority)).increment(0);
            Pool {
                name,
                priority,
                semaphore: FairSemaphore::new(capacity, limits),
            }
        };
        let writes = QueueLimits {
            cost: memory::share(MEMORY_DIVISOR, QUEUED_WRITE_BYTES),
            wait: WRITE_WAIT,
            wait_at_head: request_timeout,
        };
        let reads = |cost| QueueLimits {
            cost,
            wait: READ_WAIT,
            wait_at_head: READ_WAIT_AT_HEAD,
        };
        let seats = core_thread::rpc_thread_count().max(READ_SEATS_MIN) as u64;
        let budget = memory::share(MEMORY_DIVISOR, RESPONSE_BYTES);
        let (acquire, bulk) = (Priority::Acquire, Priority::Bulk);
        Self {
            lock_traffic,
            acquisitions: pool("acquisitions", acquire, WRITE_WINDOW_BYTES, writes),
            bulk_writes: pool("bulk writes", bulk, WRITE_WINDOW_BYTES, writes),
            medium_reads: pool("medium reads", bulk, seats, reads(QUEUED_READS)),
            large_reads: pool("large reads", bulk, seats, reads(QUEUED_READS)),
            responses: pool("response bytes", bulk, budget, reads(u64::MAX)),
            fastest_commit: Mutex::default(),
            barrier_passed: Mutex::default(),
            logged: LogThrottle::default(),
        }
    }

    /// Queues in `pool` on behalf of `flow`.
    async fn queue(&self, pool: &Pool, flow: Flow<'_>, cost: u64) -> Result<Permit, Shed> {
        let priority = label(pool.priority);
        counter!("baton_requests_queued_total", "priority" => priority).increment(1);
        let _waiting = Waiting::new(gauge!("baton_requests_waiting", "priority" => priority));
        // The core thread has room for few calls, and lock calls need it more.
        core_thread::leave().await;
        let acquired = pool.semaphore.acquire(flow, cost).await;
        acquired.map_err(|Shed| self.shed(pool.name, pool.priority, flow.user))
    }

    /// Queues for a seat in `pool`. During lock traffic, an overloaded pool of bulk work then leaves the seat idle for a while: a
    /// lock passes through a dozen threads, and on a saturated machine it waits for a CPU at each of them.
    async fn queue_for_seat(&self, pool: &Pool, flow: Flow<'_>, cost: u64) -> Result<Permit, Shed> {
        let started = Instant::now();
        let permit = self.queue(pool, flow, cost).await?;
        if pool.priority == Priority::Bulk
            && let Some(idle) = self.throttled(flow, IDLE_SEAT)
            && started.elapsed() >= OVERLOADED_WAIT
        {
            tokio::time::sleep(idle).await;
        }
        Ok(permit)
    }

    /// Returns the part of the delay `full` that bulk work must now observe, if any.
    fn throttled(&self, flow: Flow<'_>, full: Duration) -> Option<Duration> {
        // A simulation has no connections.
        let applies =
            flow.connection != core_thread::NO_CONNECTION && self.lock_traffic.is_recent();
        let delay = applies.then(|| full.mul_f64(cpu_pressure::throttle()));
        delay.filter(|delay| *delay >= DELAY_MIN)
    }

    /// Records that a request was shed because of `limit`.
    fn shed(&self, limit: &'static str, priority: Priority, user: &str) -> Shed {
        let priority = label(priority);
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

/// Returns the flow of the call that is being polled.
fn flow_of(caller: &Caller) -> Flow<'_> {
    Flow {
        user: &caller.user,
        connection: core_thread::connection(),
    }
}

fn label(priority: Priority) -> &'static str {
    match priority {
        Priority::Renewal => "renewal",
        Priority::Release => "release",
        Priority::Acquire => "acquire",
        Priority::Bulk => "bulk",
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
