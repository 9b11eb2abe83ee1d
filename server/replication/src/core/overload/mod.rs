//! Overload control: bounds the work in flight, so that a lock waits behind little of it.
//!
//! Raft traffic, renewals and light releases never queue here. Every other kind of work has a [`Pool`], whose excess is queued
//! fairly. Queue work waits for its turn; other excess is shed before it has any effect. Outside a failover, no request sleeps,
//! so bulk work gets all capacity that locks do not use. This file holds the limits; [`write`], [`read`] and [`renewals`] apply them.
//! [`maintenance`] paces background work.

mod leader_outage;
mod maintenance;
mod read;
mod renewals;
mod ticket;
mod write;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_state_machine::cost;
use metrics::{Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::apply::lock_traffic::LockTraffic;
use crate::base::congestion::Congestion;
use crate::base::fair_semaphore::{Demand, FairSemaphore, Flow, Permit, QueueLimits, Shed};
use crate::base::log_throttle::LogThrottle;
use crate::base::{core_thread, memory};

pub use read::{ReadTicket, Reservation};
pub use ticket::{DetachedProposer, INTERNAL_CALLER, Proposer, WriteTicket};
pub(super) use write::BULK_FLUSH_BYTES;

/// The [cost] of the acquisitions that a member has in flight.
const ACQUISITION_WINDOW: u64 = 64 * cost::LIGHT;
/// The cost that a member has in flight of each of these: heavy releases, queue work and bulk writes.
const LOOSE_WINDOW: u64 = 32 * cost::LIGHT;
/// Replaces [`LOOSE_WINDOW`] during lock traffic. A lock's entry waits behind this much from each pool of each member.
const TIGHT_WINDOW: u64 = cost::LIGHT / 2;
/// The tight window grows by this much per millisecond of commit latency, so that slow disks and long links stay busy.
const TIGHT_WINDOW_PER_MS: u64 = 512;
/// Divides the tight window while the member is [short of capacity](Overload::is_short_of_capacity).
const NARROW_DIVISOR: u64 = 4;
/// Time for which the window stays narrow. Narrowing ends the delays, so a short time would make the window oscillate.
const NARROW_TIME: Duration = Duration::from_secs(30);
/// The first part of a failover, in which a member that is short of capacity holds back queue work. An SDK would time out after 1.5 s.
const FAILOVER_PAUSE: Duration = Duration::from_secs(1);
/// Replaces the windows and the response budget while renewals are slow. Any request fills it, so they run one at a time.
const MINIMAL_CAPACITY: u64 = 1;
/// A release whose rows cost this much needs room in its own window.
const HEAVY_RELEASE: u64 = cost::LIGHT / 4;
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
/// Replaces [`RESPONSE_BYTES`] during lock traffic. If the clients cannot keep up, a larger budget fills with responses that time out.
const TIGHT_RESPONSE_BYTES: u64 = 16 << 20;
/// The response budget and the queues of writes are each at most the memory limit divided by this.
const MEMORY_DIVISOR: u64 = 16;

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
    releases: Pool,
    jobs: Pool,
    bulk_writes: Pool,
    medium_reads: Pool,
    large_reads: Pool,
    responses: Pool,
    delayed_renewals: Congestion,
    slow_renewals: Congestion,
    outage_probes: Mutex<leader_outage::OutageProbes>,
    fastest_commit: LowestLatency,
    fastest_renewal: LowestLatency,
    /// The latest start of a read barrier that a queued read has passed.
    barrier_passed: Mutex<Option<Instant>>,
    logged: LogThrottle<&'static str>,
}

/// A Raft term, and the lowest latency that was measured in it. Another leader may be further away.
#[derive(Default)]
struct LowestLatency(Mutex<Option<(u64, Duration)>>);

impl LowestLatency {
    fn record(&self, term: u64, latency: Duration) {
        let mut fastest = self.0.lock();
        if fastest.is_none_or(|(in_term, lowest)| in_term != term || latency < lowest) {
            *fastest = Some((term, latency));
        }
    }

    fn get(&self) -> Duration {
        self.0.lock().unwrap_or_default().1
    }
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
    pub fn new(lock_traffic: Arc<LockTraffic>, request_timeout: Duration) -> Self {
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
            size: memory::share(MEMORY_DIVISOR, QUEUED_WRITE_BYTES),
            wait: WRITE_WAIT,
            wait_at_head: request_timeout,
        };
        let reads = |size| QueueLimits {
            size,
            wait: READ_WAIT,
            wait_at_head: READ_WAIT_AT_HEAD,
        };
        let seats = core_thread::rpc_thread_count().max(READ_SEATS_MIN) as u64;
        let budget = memory::share(MEMORY_DIVISOR, RESPONSE_BYTES);
        let bulk = Class::Bulk;
        Self {
            lock_traffic,
            acquisitions: pool("acquisitions", Class::Acquire, ACQUISITION_WINDOW, writes),
            releases: pool("heavy releases", Class::Release, LOOSE_WINDOW, writes),
            jobs: pool("queue work", Class::Jobs, LOOSE_WINDOW, writes),
            bulk_writes: pool("bulk writes", bulk, LOOSE_WINDOW, writes),
            medium_reads: pool("medium reads", bulk, seats, reads(QUEUED_READS)),
            large_reads: pool("large reads", bulk, seats, reads(QUEUED_READS)),
            responses: pool("response bytes", bulk, budget, reads(u64::MAX)),
            delayed_renewals: Congestion::default(),
            slow_renewals: Congestion::default(),
            outage_probes: Mutex::default(),
            fastest_commit: LowestLatency::default(),
            fastest_renewal: LowestLatency::default(),
            barrier_passed: Mutex::default(),
            logged: LogThrottle::default(),
        }
    }

    /// Whether renewals were delayed so recently that the sessions would not survive the added load of a failover.
    pub(crate) fn is_short_of_capacity(&self) -> bool {
        self.delayed_renewals.was_present_within(NARROW_TIME)
    }

    /// Returns the capacity of a pool in the current conditions.
    fn capacity(&self, loose: u64, tight: impl FnOnce() -> u64) -> u64 {
        if self.slow_renewals.is_present() {
            MINIMAL_CAPACITY
        } else if self.lock_traffic.is_recent() {
            loose.min(tight())
        } else {
            loose
        }
    }

    /// Adapts the response budget to the current conditions, and returns its size.
    fn resize_responses(&self) -> u64 {
        let loose = memory::share(MEMORY_DIVISOR, RESPONSE_BYTES);
        let budget = self.capacity(loose, || TIGHT_RESPONSE_BYTES);
        self.responses.semaphore.resize(budget);
        budget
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
        // A client with one request at a time cannot flood a thread, and its connection may also carry its renewals.
        if pool.class == Class::Bulk && pool.semaphore.has_waiter_of(flow) {
            core_thread::note_excess();
        }
        // The core thread has room for few calls, and lock calls need it more.
        core_thread::leave().await;
        let acquired = pool.semaphore.acquire(flow, demand).await;
        acquired.map_err(|Shed| self.shed(pool.name, pool.class, flow.user))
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
