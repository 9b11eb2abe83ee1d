//! Serializes the callers that share a session.
//!
//! A session has only one exclusive key per name, so its callers take turns within the process before they join the queue.
//! Readers and permit holders run concurrently, each with its own number in its key.

use baton_recipes_core::wait_queue::{Position, Rule, lock, semaphore};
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
        let mut reservation = Self::default();
        for name in names {
            if kind.is_exclusive() {
                let Ok(turn) = shared.turns(&kind.turn(name)).acquire_owned().await else {
                    unreachable!("the semaphore is never closed");
                };
                reservation.add_exclusive(shared, kind, name, turn);
            }
            reservation.add_numbered(shared, kind, name);
        }
        reservation
    }

    /// Like [`take`](Self::take), but returns `None` instead of waiting.
    pub(super) fn try_take(shared: &Shared, kind: Kind, names: &[Name]) -> Option<Self> {
        let mut reservation = Self::default();
        for name in names {
            if kind.is_exclusive() {
                let turn = shared.turns(&kind.turn(name)).try_acquire_owned().ok()?;
                reservation.add_exclusive(shared, kind, name, turn);
            }
            reservation.add_numbered(shared, kind, name);
        }
        Some(reservation)
    }

    fn add(&mut self, position: Position, turn: Turn) {
        self.positions.push(position);
        self.turns.push(turn);
    }

    fn add_exclusive(&mut self, shared: &Shared, kind: Kind, name: &Name, turn: Turn) {
        let (name, lease) = (name.as_str(), shared.id.lease());
        let position = match kind {
            Kind::Candidate { priority } => Position::candidate(name, priority, lease),
            _ => Position::exclusive(name.as_bytes(), lease),
        };
        self.add(position, turn);
    }

    fn add_numbered(&mut self, shared: &Shared, kind: Kind, name: &Name) {
        let (name, lease) = (name.as_str(), shared.id.lease());
        match kind {
            Kind::Read | Kind::Write => {
                let readers = lock::readers(name.as_bytes());
                let (number, turn) = free_number(shared, &String::from_utf8_lossy(&readers));
                let mut position = Position::shared(name, lease, number);
                if kind == Kind::Write {
                    position.rule = Rule::Standby;
                }
                self.add(position, turn);
            }
            Kind::Permits(request) => {
                let (number, turn) = free_number(shared, &semaphore::queue(name));
                let number = semaphore::Number::Client(number);
                self.add(Position::permits(name, lease, number, request), turn);
            }
            _ => {}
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
