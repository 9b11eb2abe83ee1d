//! Admission of reads by the work that they turn out to need.
//!
//! A read starts without permission. As it grows, it needs a seat, and room in the response budget before it fetches its values.
//! If either is unavailable, the read discards its progress, queues, and starts over. A queued read thus holds no memory and pins no
//! revision. A seated read never waits for the budget, so the pools cannot deadlock.
//!
//! The response budget only makes reads take turns, and admits one of any size. A read that does
//! not fit into [memory](payload) is refused.

use std::sync::Arc;

use baton_proto::log::Caller;
use batond_base::core_thread::BRIEF_BYTES;
use batond_base::fair_semaphore::{FairSemaphore, Flow, Permit, Shed};
use batond_base::payload::{self, NoMemory, ResponseCharge};
use batond_base::time_slice::TimeSlice;

use super::limits::{MEDIUM_READ, SMALL_READ, Size};
use super::{Overload, Pool, flow_of};
use crate::core::Core;

/// A response's share of the budget. As a response extension, it lasts until the transport has written the body.
#[derive(Clone, Debug)]
pub struct Reservation {
    /// The memory is freed first, because the permit wakes the next read.
    _room: Arc<(ResponseCharge, Permit)>,
    budget: Arc<FairSemaphore>,
    refused_before: u64,
}

impl Reservation {
    /// Whether other responses are waiting for the budget, or were refused while this one held memory.
    pub fn is_contended(&self) -> bool {
        self.budget.has_waiters() || payload::refused_responses() > self.refused_before
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum SizeClass {
    #[default]
    Small,
    Medium,
    Large,
}

impl SizeClass {
    fn of(keys: usize, bytes: usize) -> Self {
        let exceeds = |size: Size| keys > size.keys || bytes > size.bytes;
        if exceeds(MEDIUM_READ) {
            Self::Large
        } else if exceeds(SMALL_READ) {
            Self::Medium
        } else {
            Self::Small
        }
    }
}

/// The permits of one read. The default ticket is for the reads that coordination itself makes. It
/// never queues, and is refused for its size only in a [listing](payload::as_listing).
#[derive(Default)]
pub struct ReadTicket<'a> {
    limited: Option<(&'a Overload, Flow<'a>)>,
    class: SizeClass,
    seat: Option<Permit>,
    /// Bytes that the budget could not cover at once.
    wanted_bytes: u64,
    reserved: Option<Permit>,
    memory: ResponseCharge,
    slice: TimeSlice,
}

impl Core {
    /// Returns the ticket for a read whose size the client controls.
    pub fn read_ticket<'a>(&'a self, caller: &'a Caller) -> ReadTicket<'a> {
        self.shared.overload.ticket(flow_of(caller))
    }

    /// Charges an existing response to the budget, if it is large. The response to a write cannot wait for room, but can make
    /// reads wait.
    pub fn charge_response(&self, bytes: usize) -> Option<Reservation> {
        let overload = &self.shared.overload;
        (bytes as u64 > BRIEF_BYTES)
            .then(|| overload.overdraw(ResponseCharge::overdraw(bytes), bytes))
    }

    /// Like [`charge_response`](Self::charge_response), for a call that has written nothing.
    ///
    /// # Errors
    /// There is no memory to encode the response.
    pub fn try_charge_response(&self, bytes: usize) -> Result<Option<Reservation>, NoMemory> {
        let mut memory = ResponseCharge::default();
        memory.grow_to(bytes)?;
        Ok((bytes as u64 > BRIEF_BYTES).then(|| self.shared.overload.overdraw(memory, bytes)))
    }
}

impl Overload {
    fn ticket<'a>(&'a self, flow: Flow<'a>) -> ReadTicket<'a> {
        ReadTicket {
            limited: Some((self, flow)),
            ..ReadTicket::default()
        }
    }

    fn seats(&self, class: SizeClass) -> Option<&Pool> {
        match class {
            SizeClass::Small => None,
            SizeClass::Medium => Some(&self.medium_reads),
            SizeClass::Large => Some(&self.large_reads),
        }
    }

    fn overdraw(&self, memory: ResponseCharge, bytes: usize) -> Reservation {
        self.reservation(memory, self.responses.semaphore.overdraw(bytes as u64))
    }

    fn reservation(&self, memory: ResponseCharge, permit: Permit) -> Reservation {
        Reservation {
            _room: Arc::new((memory, permit)),
            budget: Arc::clone(&self.responses.semaphore),
            refused_before: payload::refused_responses(),
        }
    }
}

impl ReadTicket<'_> {
    /// Whether the read is subject to the limits.
    pub fn is_limited(&self) -> bool {
        self.limited.is_some()
    }

    /// Whether the read counts as bulk work.
    pub fn is_bulk(&self) -> bool {
        self.class != SizeClass::Small
    }

    /// Tries to get the seat for a read that has visited `keys` and selected `bytes`. If this fails, the read must
    /// [wait](Self::wait) and start over.
    pub fn try_grow(&mut self, keys: usize, bytes: usize) -> bool {
        let Some((overload, _)) = self.limited else {
            return true;
        };
        let class = SizeClass::of(keys, bytes);
        if class > self.class {
            self.class = class;
            let pool = overload.seats(class);
            self.seat = pool.and_then(|pool| pool.semaphore.try_acquire(1));
        }
        !self.lacks_seat()
    }

    /// Tries to reserve room for a response. If this fails, the read must [wait](Self::wait) and start over.
    pub fn try_reserve(&mut self, bytes: usize) -> bool {
        let Some((overload, _)) = self.limited.filter(|_| bytes as u64 > BRIEF_BYTES) else {
            return true;
        };
        let (budget, bytes) = (&overload.responses.semaphore, bytes as u64);
        self.reserved = match self.reserved {
            // The read has had its turn, even if the range has grown since.
            Some(_) => Some(budget.overdraw(bytes)),
            None => budget.try_acquire(bytes),
        };
        if self.reserved.is_none() {
            (self.wanted_bytes, self.seat) = (bytes, None);
        }
        self.reserved.is_some()
    }

    /// Checks that a response that has grown to `bytes` can still fit into memory.
    ///
    /// # Errors
    /// The response is too large.
    pub fn check_size(&self, bytes: usize) -> Result<(), NoMemory> {
        match self.may_refuse(bytes) {
            true => payload::check_response(bytes),
            false => Ok(()),
        }
    }

    /// Charges the memory for a response of `bytes`, before its values are fetched.
    ///
    /// # Errors
    /// There is no room.
    pub fn charge(&mut self, bytes: usize) -> Result<(), NoMemory> {
        match self.may_refuse(bytes) {
            true => self.memory.grow_to(bytes),
            false => Ok(()),
        }
    }

    fn may_refuse(&self, bytes: usize) -> bool {
        bytes as u64 > BRIEF_BYTES && (self.is_limited() || payload::is_listing())
    }

    fn lacks_seat(&self) -> bool {
        self.is_bulk() && self.seat.is_none()
    }

    /// Queues for whatever the read was denied.
    ///
    /// # Errors
    /// The read was shed.
    pub async fn wait(&mut self) -> Result<(), Shed> {
        let Some((overload, flow)) = self.limited else {
            return Ok(());
        };
        // The waits are boxed, so that a small read reserves no space for them.
        if self.wanted_bytes > 0 && self.reserved.is_none() {
            let room = overload.queue(&overload.responses, flow, self.wanted_bytes);
            self.reserved = Some(Box::pin(room).await?);
        }
        if let Some(pool) = overload.seats(self.class).filter(|_| self.seat.is_none()) {
            self.seat = Some(Box::pin(overload.queue(pool, flow, 1)).await?);
        }
        Ok(())
    }

    /// Lets other tasks run between two steps. An exempt read may be maintenance that must not starve, so it gets time slices.
    pub async fn pause(&mut self) {
        match self.is_limited() {
            true => tokio::task::yield_now().await,
            false => self.slice.pause().await,
        }
    }

    /// Releases the seat, and returns the reservation of a large response.
    pub fn finish(self) -> Option<Reservation> {
        Some(self.limited?.0.reservation(self.memory, self.reserved?))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::super::limits::{BUFFER_BYTES, READ_SEATS_MIN};
    use super::*;

    const FLOW: Flow<'_> = Flow {
        user: "",
        connection: 1,
    };
    const HUGE: usize = 2 * BUFFER_BYTES as usize;

    #[tokio::test(start_paused = true)]
    async fn smaller_reads_do_not_wait_for_larger_ones() {
        let overload = Overload::new(Duration::MAX);
        let mut seated = Vec::new();
        for keys in [MEDIUM_READ.keys + 1, SMALL_READ.keys + 1] {
            for _ in 0..READ_SEATS_MIN {
                seated.push(overload.ticket(FLOW));
                assert!(seated.last_mut().unwrap().try_grow(keys, 0));
            }
            assert!(!overload.ticket(FLOW).try_grow(keys, 0));
        }
        assert!(overload.ticket(FLOW).try_grow(SMALL_READ.keys, 1000));
        assert!(ReadTicket::default().try_grow(usize::MAX, HUGE));
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_the_budget_without_a_seat() {
        let overload = Overload::new(Duration::MAX);
        let mut first = overload.ticket(FLOW);
        assert!(first.try_grow(0, HUGE) && first.try_reserve(HUGE));
        let unsent = first.finish().unwrap();
        let mut second = overload.ticket(FLOW);
        assert!(second.try_grow(0, HUGE) && !second.try_reserve(HUGE));
        assert!(second.seat.is_none());
        let mut waiting = Box::pin(second.wait());
        assert_eq!(waiting.as_mut().now_or_never(), None);
        assert!(unsent.is_contended());
        drop(unsent);
        assert_eq!(waiting.await, Ok(()));
        assert!(second.try_grow(0, HUGE) && second.try_reserve(HUGE));
    }
}
