//! Whose turn it is within a process.
//!
//! The server knows one place in line per session and name. So callers that share a session take turns before they join
//! the line, and those that may hold together have a number each, which makes their places different.

use tokio::sync::OwnedSemaphorePermit;

use crate::Name;
use crate::hold::Kind;
use crate::semaphore::Permits;
use crate::session::Shared;
use crate::spot::{READERS, Rule, Spot};
use crate::succession::{candidates, class};

pub(crate) type Turn = OwnedSemaphorePermit;

/// The places that an attempt may take in lines, and its turn at each of them.
#[derive(Debug, Default)]
pub(crate) struct Seats {
    pub(crate) spots: Vec<Spot>,
    pub(crate) turns: Vec<Turn>,
}

impl Seats {
    /// Waits until no other caller of this session is in the way. The names have to be in order: then two that want
    /// several of them never wait for each other.
    pub(crate) async fn take(shared: &Shared, kind: Kind, names: &[Name]) -> Self {
        let mut seats = Self::default();
        for name in names {
            if kind.is_alone() {
                let Ok(turn) = shared.turns(&kind.turn(name)).acquire_owned().await else {
                    unreachable!("turns are never closed");
                };
                seats.add_own(shared, kind, name, turn);
            }
            seats.add_numbered(shared, kind, name);
        }
        seats
    }

    /// The same, if nobody is in the way.
    pub(crate) fn take_if_free(shared: &Shared, kind: Kind, names: &[Name]) -> Option<Self> {
        let mut seats = Self::default();
        for name in names {
            if kind.is_alone() {
                let turn = shared.turns(&kind.turn(name)).try_acquire_owned().ok()?;
                seats.add_own(shared, kind, name, turn);
            }
            seats.add_numbered(shared, kind, name);
        }
        Some(seats)
    }

    fn add_own(&mut self, shared: &Shared, kind: Kind, name: &Name, turn: Turn) {
        let leads = Spot::alone(name, shared.id);
        let spot = match kind {
            Kind::Candidate { priority } => Spot {
                prefix: candidates(name).prefix(),
                key: format!("{}{}", class(name, priority), shared.id),
                rule: Rule::Candidate { leads: leads.key },
            },
            _ => leads,
        };
        self.add(spot, turn);
    }

    fn add(&mut self, spot: Spot, turn: Turn) {
        self.spots.push(spot);
        self.turns.push(turn);
    }

    fn add_numbered(&mut self, shared: &Shared, kind: Kind, name: &Name) {
        match kind {
            Kind::Read => self.add_reader(shared, name, Rule::Shared),
            // A write lock that becomes a read lock has its place among the readers from the start.
            Kind::Write => self.add_reader(shared, name, Rule::Kept),
            Kind::Permits { wanted, limit } => {
                let permits = Permits::new(name.prefix(), wanted, limit);
                let prefix = permits.line();
                let (place, turn) = numbered(shared, &prefix);
                let key = format!("{place}/{wanted}/{}", shared.id);
                let rule = Rule::Permits(permits);
                self.add(Spot { prefix, key, rule }, turn);
            }
            _ => {}
        }
    }

    fn add_reader(&mut self, shared: &Shared, name: &Name, rule: Rule) {
        let prefix = name.prefix();
        let (place, turn) = numbered(shared, &format!("{prefix}{READERS}/"));
        let key = place.waiter(shared.id);
        self.add(Spot { prefix, key, rule }, turn);
    }
}

/// The first number under `prefix` that no other caller of this session has.
fn numbered(shared: &Shared, prefix: &str) -> (Name, Turn) {
    let mut numbers = 0u32..;
    let free = numbers.find_map(|number| {
        let name = Name::from(format!("{prefix}{number}"));
        let turn = shared.turns(&name).try_acquire_owned().ok()?;
        Some((name, turn))
    });
    free.expect("there are more numbers than callers")
}
