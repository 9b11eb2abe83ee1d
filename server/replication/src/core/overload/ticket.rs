//! Proof of admission, without which a client's write cannot be proposed.

use baton_proto::log::Caller;
use batond_base::fair_semaphore::Permit;
use batond_base::payload::ResponseCharge;
use tokio::time::Instant;

use super::controller::Sample;

/// Proposes for the member itself, without authorization or admission: maintenance, lease expiry, and the cleanup and bookkeeping
/// of calls. Anything that a client asks to store needs a [`WriteTicket`].
pub const INTERNAL_CALLER: Proposer<'static> = Proposer(None);

/// An admitted write's share of its pool, from [`Core::admit_op`](crate::core::Core::admit_op). Hold it until the write is
/// applied.
pub struct WriteTicket {
    pub(super) _permit: Option<Permit>,
    /// Room in the response budget, if the response may be large.
    pub(super) response: Option<Permit>,
    /// The memory of a large response.
    pub(super) memory: ResponseCharge,
    /// The kind of write and the time of its admission, for the controller.
    pub(super) admitted: Option<(Sample, Instant)>,
}

impl WriteTicket {
    /// Returns the ticket of a light release, a handoff or an administrative change, which is never queued or shed.
    pub fn at_once() -> Self {
        Self {
            _permit: None,
            response: None,
            memory: ResponseCharge::default(),
            admitted: None,
        }
    }

    /// Proposes with the permissions of `caller`.
    pub fn by<'a>(&'a self, caller: &'a Caller) -> Proposer<'a> {
        Proposer(Some(caller))
    }

    /// Proposes without authorization, for a call that has checked its caller's permissions itself.
    pub fn by_member(&self) -> Proposer<'_> {
        Proposer(None)
    }
}

/// The author of a proposal. Only a [`WriteTicket`] yields one for a client, so no call can bypass the fair queue.
#[derive(Clone, Copy, Debug)]
pub struct Proposer<'a>(Option<&'a Caller>);

impl<'a> Proposer<'a> {
    /// Returns the client whose permissions apply, or `None` for the member itself.
    pub fn caller(self) -> Option<&'a Caller> {
        self.0
    }

    /// Returns a copy for a task that must learn the write's outcome even if the call and its ticket are gone.
    pub fn detach(self) -> DetachedProposer {
        DetachedProposer(self.0.cloned())
    }
}

/// An owned [`Proposer`].
#[derive(Clone, Debug)]
pub struct DetachedProposer(Option<Caller>);

impl DetachedProposer {
    /// Borrows the proposer.
    pub fn get(&self) -> Proposer<'_> {
        Proposer(self.0.as_ref())
    }
}
