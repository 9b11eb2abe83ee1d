//! The constants of overload control.

use std::time::Duration;

use baton_state_machine::cost;
use batond_storage::flusher::QUEUE_BYTES_MAX;

/// Time between two steps of the controller. A TTL of 3 s leaves time for many steps.
pub(super) const INTERVAL: Duration = Duration::from_millis(100);
/// The mean delay that the controller aims at. It is above the jitter of an idle member.
pub(super) const DELAY_TARGET: Duration = Duration::from_millis(10);
/// The window that delays a lock by 1 ms on slow cores, if several members and pools fill theirs.
pub(super) const COST_PER_MS: u64 = 256;
/// A renewal is not delayed until it has taken its TTL divided by this, as no caller waits for it.
pub(super) const TTL_DIVISOR: u32 = 100;
/// Maximum growth of the window in one step. The window recovers from its minimum in 2.2 s.
pub(super) const GROWTH_PERCENT: u64 = 125;
/// The window without any delay. It keeps a slow disk or a long link busy.
pub(super) const WINDOW_MAX: u64 = 32 * cost::LIGHT;
/// The smallest window. Small writes still share an fsync, so no delay can starve them.
pub(super) const WINDOW_MIN: u64 = cost::LIGHT / 4;
/// Steps at [`WINDOW_MIN`] after which the baseline is measured again. They outlast a failover.
pub(super) const CALIBRATION_STEPS: u32 = 50;
/// Length of a maintenance pause relative to the work before it, at [`WINDOW_MIN`].
pub(super) const PAUSE_FACTOR: u64 = 4;
/// Bounds the pause after maintenance that took long only because it had to wait.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The cost of the acquisitions in flight. It bounds memory, and is never narrowed.
pub(super) const ACQUISITION_WINDOW: u64 = 64 * cost::LIGHT;
/// A release whose rows cost this much would delay locks, and so needs room in the window.
pub(super) const HEAVY_RELEASE: u64 = cost::LIGHT / 4;
/// Maximum wait in a long queue of writes. It outlasts a typical leader election.
pub(super) const WRITE_WAIT: Duration = Duration::from_secs(2);
/// Memory that a queued write takes besides its content.
pub(super) const WAITER_BYTES: u64 = 256;
/// Number of committed but unapplied entries at which bulk writes are shed, as in etcd.
/// Acquisitions are shed at twice as many.
pub(super) const BACKLOG_ENTRIES: u64 = 5000;
/// Bytes of unwritten rows at which bulk writes wait, so that they rarely reach the limit at which
/// all proposals do.
pub(crate) const BULK_FLUSH_BYTES: u64 = QUEUE_BYTES_MAX / 4 * 3;

/// The work that a read has turned out to need.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub keys: usize,
    pub bytes: usize,
}

/// A read up to this size is about as cheap as queueing it, and needs no seat.
pub(super) const SMALL_READ: Size = Size {
    keys: 2048,
    bytes: 256 << 10,
};
/// Larger reads have their own seats, so that a medium read never waits for one that takes seconds.
pub(super) const MEDIUM_READ: Size = Size {
    keys: 32 << 10,
    bytes: 4 << 20,
};
/// A light acquisition or release with up to this many reads returns no more than a medium read.
pub(super) const FEW_READS: usize = 2;
/// Minimum number of seats of each size, so that one read cannot block all others.
pub(super) const READ_SEATS_MIN: usize = 2;
/// Maximum number of queued reads in each pool, which bounds their memory.
pub(super) const QUEUED_READS: u64 = 4096;
/// Maximum wait in a long queue of reads. Another member may have room.
pub(super) const READ_WAIT: Duration = Duration::from_secs(1);
/// Maximum wait at the head of a queue of reads, where the reads in progress are merely slow.
pub(super) const READ_WAIT_AT_HEAD: Duration = Duration::from_secs(60);

/// Maximum bytes of the responses in flight, and of each queue of writes.
pub(super) const BUFFER_BYTES: u64 = 256 << 20;
/// Bytes of responses in flight per unit of the window. Reads bypass the log, and so may have more.
pub(super) const RESPONSE_BYTES_PER_COST: u64 = 16 << 10;
/// Limits [`BUFFER_BYTES`] to a share of the memory. Encoding takes up to five times as much.
pub(super) const MEMORY_DIVISOR: u64 = 16;
