//! The target of an acquisition, and the positions in wait queues that follow from it.

use bytes::Bytes;

use super::semaphore::{self, Number};
use super::{Position, Rule, keys};

/// How a waiter acquires a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// An exclusive lock, or the leadership of an election.
    Exclusive,
    /// A shared lock.
    Shared,
    /// An exclusive lock that can be downgraded to a shared one.
    Downgradable,
    /// A candidacy with a priority.
    Candidate {
        /// 0 goes first.
        priority: u16,
    },
    /// Permits. The name is the semaphore's directory.
    Permits(semaphore::Request),
}

impl Mode {
    /// Returns the position that a session can take only once for `name`, if the mode has one.
    pub fn sole_position(self, name: &str, lease: i64) -> Option<Position> {
        match self {
            Self::Exclusive | Self::Downgradable => {
                Some(Position::exclusive(name.as_bytes(), lease))
            }
            Self::Candidate { priority } => Some(Position::candidate(name, priority, lease)),
            Self::Shared | Self::Permits(_) => None,
        }
    }

    /// Returns the position that a session can take once for each `number`, if the mode has one.
    pub fn numbered_position(self, name: &str, lease: i64, number: Number) -> Option<Position> {
        let (Number::Client(reader) | Number::Server(reader)) = number;
        match self {
            Self::Shared => Some(Position::shared(name, lease, reader)),
            Self::Downgradable => Some(Position {
                rule: Rule::Standby,
                ..Position::shared(name, lease, reader)
            }),
            Self::Permits(request) => Some(Position::permits(name, lease, number, request)),
            Self::Exclusive | Self::Candidate { .. } => None,
        }
    }
}

/// Locks, a leadership or permits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Sorted, without duplicates, and never empty. Only a multi-lock has several.
    pub names: Vec<String>,
    /// The mode in which all names are acquired.
    pub mode: Mode,
}

impl Target {
    /// Returns a target with one name.
    pub fn new(name: String, mode: Mode) -> Self {
        let names = vec![name];
        Self { names, mode }
    }

    /// Returns the first name.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// Returns the positions that a session takes. `number` distinguishes its concurrent holds.
    pub fn positions(&self, lease: i64, number: Number) -> Vec<Position> {
        let mut positions = Vec::with_capacity(self.names.len());
        for name in &self.names {
            positions.extend(self.mode.sole_position(name, lease));
            positions.extend(self.mode.numbered_position(name, lease, number));
        }
        positions
    }

    /// Returns the key with which a candidate with a priority will lead. It waits with a key under `baton.recipes/`.
    pub fn leader_key(&self, lease: i64) -> Option<Bytes> {
        let is_candidate = matches!(self.mode, Mode::Candidate { .. });
        is_candidate.then(|| keys::waiter(self.name().as_bytes(), lease))
    }

    /// Returns the keys that carry release requests for the holder.
    pub fn release_requests(&self, lease: i64) -> Vec<Bytes> {
        let request = |name: &String| keys::release_request(name, lease);
        self.names.iter().map(request).collect()
    }
}
