//! A queue's budget for isolation: while other jobs are available, suspects get a third of the
//! workers' time.
//!
//! An isolation takes a *seat*, of which there is one for every three workers. With fewer workers,
//! the only seat stays taken after an isolation, in proportion to its length. A suspect that finds
//! no seat is [parked](PARKED), and gets a later seat ahead of the other jobs of its priority.

use baton_proto::etcdserverpb::RequestOp;
use serde::{Deserialize, Serialize};

use super::{PROMOTE_MAX, View, run_of};
use crate::job_queue::policy::PARKED;
use crate::job_queue::{Candidate, Dir, HeldJob, Keys, Tags};
use crate::txn::put;

const WORKERS_PER_SEAT: u64 = 3;
/// Maximum number of seats, which share one key.
const SEATS_MAX: usize = 32;

/// One isolation. Field names are stored, and times are Unix milliseconds.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Seat {
    lease: i64,
    /// The suspect's ID and fencing token, until the isolation ends.
    claim: Option<(String, i64)>,
    since: u64,
    /// The latest end of the isolation, and afterwards the time at which the seat is free.
    until: u64,
}

/// The budget as one step finds it.
pub(super) struct Budget {
    stored: Vec<Seat>,
    taken: Vec<Seat>,
    lease: i64,
    now: u64,
}

impl Budget {
    /// Reads the budget, and notes the isolations that have ended. `lease` is the claimant, or 0.
    pub fn of(view: &impl View, keys: &Keys, lease: i64, now: u64) -> Self {
        let stored = view
            .value(&keys.isolation())
            .and_then(|it| serde_json::from_slice(&it).ok());
        let stored: Vec<Seat> = stored.unwrap_or_default();
        let mut taken = stored.clone();
        for seat in &mut taken {
            let has_ended = |(id, token): &mut (String, i64)| {
                let claim = view.find(&keys.key(Dir::Claim, id));
                let has_started = || run_of(view, keys, id, *token).is_none_or(|it| !it.is_pending);
                // A worker claims again only after its isolation, even if the suspect still runs.
                seat.until <= now
                    || claim.is_none_or(|claim| claim.create_revision != *token)
                    || seat.lease == lease && has_started()
            };
            if seat.claim.take_if(has_ended).is_some() {
                let (end, workers) = (seat.until.min(now), workers(view, seat.lease));
                let missing = WORKERS_PER_SEAT.saturating_sub(workers);
                let pause = end.saturating_sub(seat.since).saturating_mul(missing) / workers;
                seat.until = end.saturating_add(pause);
            }
        }
        taken.retain(|seat| seat.until > now);
        Self {
            stored,
            taken,
            lease,
            now,
        }
    }

    pub fn has_seat(&self, view: &impl View) -> bool {
        let seats = || (workers(view, self.lease) / WORKERS_PER_SEAT) as usize;
        self.taken.is_empty() || self.taken.len() < seats().clamp(1, SEATS_MAX)
    }

    /// Records an isolation, which exceeds the budget if the queue has no other work.
    pub fn take(&mut self, suspect: &HeldJob, max_attempts: Option<u32>) {
        let isolation_ms = suspect.isolation_ms(suspect.is_last_attempt(max_attempts));
        let longest = suspect.metadata.options.start_timeout_ms() + u64::from(isolation_ms);
        self.taken
            .retain(|it| it.claim.is_some() && it.lease != self.lease);
        self.taken.truncate(SEATS_MAX - 1);
        self.taken.push(Seat {
            lease: self.lease,
            claim: Some((suspect.id.clone(), suspect.token)),
            since: self.now,
            until: self.now.saturating_add(longest),
        });
    }

    /// Returns the operation that stores the budget, if it has changed.
    pub fn into_op(self, keys: &Keys) -> Option<RequestOp> {
        let value = || serde_json::to_vec(&self.taken).unwrap_or_default();
        (self.taken != self.stored).then(|| put(&keys.isolation(), value().into(), 0))
    }
}

/// Counts the workers, including that of `lease`, which may be between two claims.
fn workers(view: &impl View, lease: i64) -> u64 {
    view.workers().iter().filter(|it| **it != lease).count() as u64 + 1
}

/// Returns the first parked suspect whose tenant may get a claim.
pub(super) fn next_parked(view: &impl View, keys: &Keys) -> Option<Candidate> {
    let limit = view.policy().tenant_concurrency.map_or(u64::MAX, u64::from);
    let mut parked = view.parked().take(PROMOTE_MAX);
    let id = parked.find(|id| {
        let tenant = Tags::of(id).tenant;
        view.claims_of_tenant(tenant) < limit && !view.is_held_back(tenant)
    })?;
    Some(Candidate {
        id: id.to_owned(),
        key: keys.later(PARKED, id),
        create_revision: 0,
        is_plain: false,
    })
}
