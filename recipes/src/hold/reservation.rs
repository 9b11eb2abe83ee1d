//! Chooses the keys of an attempt, so that each caller of a session is a waiter of its own.
//!
//! The first exclusive caller has etcd's key, `<name>/<lease>`, and any further one a numbered key.
//! Only an idle worker and a candidate with a priority are addressed by their session, so a
//! session's callers take turns with those keys.

use baton_recipes_core::wait_queue::{Mode, Position, keys, lock, semaphore};
use tokio::sync::OwnedSemaphorePermit;

use super::kind::Kind;
use crate::Name;
use crate::deadline::Deadline;
use crate::session::{KeyNumber, Shared};

/// The positions that an attempt will take, which no other caller of the session uses meanwhile.
#[derive(Debug, Default)]
pub(super) struct Reservation {
    pub(super) positions: Vec<Position>,
    /// In the order of the positions.
    numbers: Vec<KeyNumber>,
    _turn: Option<OwnedSemaphorePermit>,
    /// Held until the keys exist. A session's writers join one at a time, which keeps the order of
    /// their calls, and keeps a burst from starving the renewals.
    pub(super) joining: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    pub(super) async fn take(
        shared: &Shared,
        kind: Kind,
        names: &[Name],
        waits: bool,
        deadline: Option<Deadline>,
    ) -> Self {
        let (mut reservation, mode, lease) = (Self::default(), kind.mode(), shared.id.lease());
        let turn = match kind {
            Kind::Queue => Some(names[0].clone()),
            Kind::Candidate { .. } => Some(keys::candidates(names[0].as_str()).into()),
            _ => None,
        };
        if let Some(turn) = turn {
            reservation._turn = shared.turns(&turn).acquire_owned().await.ok();
            reservation
                .positions
                .extend(mode.sole_position(names[0].as_str(), lease));
            return reservation;
        }
        if waits && matches!(mode, Mode::Exclusive | Mode::Downgradable) {
            // At the deadline, the allowance must be left for asking the cluster.
            reservation.joining = tokio::select! {
                biased;
                turn = shared.turns(&names[0]).acquire_owned() => turn.ok(),
                _ = Deadline::passed(deadline) => None,
            };
        }
        let can_be_refused = !waits || deadline.is_some();
        shared
            .context
            .releases
            .finished(names, can_be_refused)
            .await;
        for name in names.iter().map(Name::as_str) {
            if let Some(first) = mode.sole_position(name, lease) {
                let number = shared.key_numbers.take(lock::writers(name.as_bytes()));
                reservation.positions.push(match number.value {
                    0 => first,
                    further => Position::numbered(name, lease, further),
                });
                reservation.numbers.push(number);
            }
            let number = shared.key_numbers.take(match mode {
                Mode::Shared | Mode::Downgradable => lock::readers(name.as_bytes()),
                Mode::Permits(_) => semaphore::queue(name).into_bytes(),
                Mode::Exclusive | Mode::Candidate { .. } => continue,
            });
            let value = semaphore::Number::Client(number.value);
            reservation
                .positions
                .extend(mode.numbered_position(name, lease, value));
            reservation.numbers.push(number);
        }
        reservation
    }

    /// Whether another caller of the session has the first key of a name.
    pub(super) fn is_behind_own_session(&self) -> bool {
        self.numbers.iter().any(|it| it.value > 0)
    }

    /// Frees the first position, whose key was deleted.
    pub(super) fn release_first(&mut self) {
        self.numbers.remove(0);
    }
}
