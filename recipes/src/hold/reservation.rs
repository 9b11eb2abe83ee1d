//! Serializes the callers that share a session.
//!
//! A session has only one exclusive key per name, so its callers take turns within the process before they join the queue.
//! Readers and permit holders run concurrently, each with its own number in its key.

use baton_recipes_core::wait_queue::{Mode, Position, lock, semaphore};
use tokio::sync::OwnedSemaphorePermit;

use super::kind::Kind;
use crate::Name;
use crate::session::Shared;

/// The exclusive right to use one of a session's keys.
pub(super) type Turn = OwnedSemaphorePermit;

/// The positions that an attempt will take, with a turn for each.
#[derive(Debug, Default)]
pub(super) struct Reservation {
    pub(super) positions: Vec<Position>,
    pub(super) turns: Vec<Turn>,
}

impl Reservation {
    /// Waits for the session's other callers. `names` must be sorted, so that two multi-locks cannot deadlock here.
    pub(super) async fn take(shared: &Shared, kind: Kind, names: &[Name]) -> Self {
        let (mut reservation, mode) = (Self::default(), kind.mode());
        for name in names {
            if let Some(position) = mode.sole_position(name.as_str(), shared.id.lease()) {
                let Ok(turn) = shared.turns(&kind.turn(name)).acquire_owned().await else {
                    unreachable!("the semaphore is never closed");
                };
                reservation.add(position, turn);
            }
            reservation.add_numbered(shared, mode, name.as_str());
        }
        reservation
    }

    /// Like [`take`](Self::take), but returns `None` instead of waiting.
    pub(super) fn try_take(shared: &Shared, kind: Kind, names: &[Name]) -> Option<Self> {
        let (mut reservation, mode) = (Self::default(), kind.mode());
        for name in names {
            if let Some(position) = mode.sole_position(name.as_str(), shared.id.lease()) {
                let turn = shared.turns(&kind.turn(name)).try_acquire_owned().ok()?;
                reservation.add(position, turn);
            }
            reservation.add_numbered(shared, mode, name.as_str());
        }
        Some(reservation)
    }

    fn add(&mut self, position: Position, turn: Turn) {
        self.positions.push(position);
        self.turns.push(turn);
    }

    fn add_numbered(&mut self, shared: &Shared, mode: Mode, name: &str) {
        let directory = match mode {
            Mode::Shared | Mode::Downgradable => {
                String::from_utf8_lossy(&lock::readers(name.as_bytes())).into_owned()
            }
            Mode::Permits(_) => semaphore::queue(name),
            Mode::Exclusive | Mode::Candidate { .. } => return,
        };
        let (number, turn) = free_number(shared, &directory);
        let number = semaphore::Number::Client(number);
        if let Some(position) = mode.numbered_position(name, shared.id.lease(), number) {
            self.add(position, turn);
        }
    }
}

/// Reserves the lowest number in `directory` that no other caller of this session uses.
fn free_number(shared: &Shared, directory: &str) -> (u32, Turn) {
    let mut numbers = 0u32..;
    let free = numbers.find_map(|number| {
        let name = Name::from(format!("{directory}/{number}"));
        Some((number, shared.turns(&name).try_acquire_owned().ok()?))
    });
    free.expect("there are more numbers than callers")
}
