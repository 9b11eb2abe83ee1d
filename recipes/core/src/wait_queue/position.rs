//! A waiter's position in one wait queue: its key, and the rule by which it acquires.

use bytes::Bytes;

use super::keys::{self, CANDIDATES, Range, SEMAPHORES};
use super::{election, lock, semaphore};
use crate::{RESERVED, run_once};

/// The rule by which a waiter acquires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Holds when no key in the queue is older.
    Exclusive,
    /// Holds when no exclusive key is older.
    Shared,
    /// Holds when the older keys leave enough permits.
    Permits(semaphore::Request),
    /// A writer's reader key, which has no effect until the writer downgrades.
    Standby,
    /// A candidate with a priority. Its key is a candidacy at once; [`election`] decides when it leads.
    Candidate,
}

/// A position in a wait queue. The key may or may not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The waiter's key.
    pub key: Bytes,
    /// All keys of the queue.
    pub queue: Range,
    /// The rule by which the waiter acquires.
    pub rule: Rule,
}

impl Position {
    fn new(queue: &[u8], key: Bytes, rule: Rule) -> Self {
        let queue = keys::range(queue);
        Self { key, queue, rule }
    }

    /// The position of an exclusive lock's waiter, or of a candidate without a priority.
    pub fn exclusive(name: &[u8], lease: i64) -> Self {
        Self::new(name, keys::waiter(name, lease), Rule::Exclusive)
    }

    /// The position of an exclusive waiter whose session already has the key of [`exclusive`](Self::exclusive).
    pub fn numbered(name: &str, lease: i64, number: u32) -> Self {
        let key = lock::writer(name, number, lease);
        Self::new(name.as_bytes(), key, Rule::Exclusive)
    }

    /// The position of a reader. `number` distinguishes the readers of one session.
    pub fn shared(name: &str, lease: i64, number: u32) -> Self {
        let key = lock::reader(name, number, lease);
        Self::new(name.as_bytes(), key, Rule::Shared)
    }

    /// The position of a candidate with a priority.
    pub fn candidate(election: &str, priority: u16, lease: i64) -> Self {
        let key = election::candidate(election, priority, lease);
        Self::new(keys::candidates(election).as_bytes(), key, Rule::Candidate)
    }

    /// The position of a request for permits. `number` distinguishes the requests of one session.
    pub fn permits(
        semaphore: &str,
        lease: i64,
        number: semaphore::Number,
        request: semaphore::Request,
    ) -> Self {
        let queue = semaphore::queue(semaphore);
        let key = semaphore::waiter(&queue, number, request.wanted, lease);
        Self::new(queue.as_bytes(), key, Rule::Permits(request))
    }

    /// Parses a key that is attached to `lease`. Returns `None` if it is not a waiter of a lock, a semaphore or an election.
    pub fn parse(key: &[u8], lease: i64) -> Option<Self> {
        let directory = str::from_utf8(keys::waiter_directory(key, lease)?).ok()?;
        let ancestor = |levels: usize| directory.rsplitn(levels + 1, '/').nth(levels);
        let (queue, rule) = if key.starts_with(SEMAPHORES.as_bytes()) {
            let wanted = semaphore::permits_of(key);
            let request = semaphore::Request { wanted, limit: 0 };
            (ancestor(2)?, Rule::Permits(request))
        } else if key.starts_with(CANDIDATES.as_bytes()) {
            (ancestor(1)?, Rule::Candidate)
        } else {
            let name = lock::of_directory(directory);
            if key.starts_with(RESERVED.as_bytes()) && !run_once::is_lock(name.as_bytes()) {
                return None;
            }
            match lock::read_lock_of(directory) {
                Some(_) => (name, Rule::Shared),
                None => (name, Rule::Exclusive),
            }
        };
        let key = Bytes::copy_from_slice(key);
        Some(Self::new(queue.as_bytes(), key, rule))
    }

    /// Returns the directory of the queue.
    pub fn directory(&self) -> &[u8] {
        let prefix = &self.queue.0;
        prefix.strip_suffix(b"/").unwrap_or(prefix)
    }

    /// Returns the name of the lock or election, or the directory of the semaphore or the candidates.
    pub fn name(&self) -> String {
        let directory = String::from_utf8_lossy(self.directory());
        let semaphore = self.request().and_then(|_| semaphore::of_queue(&directory));
        semaphore.unwrap_or(&directory).to_owned()
    }

    /// Returns the request for permits, if this is a semaphore's queue.
    pub fn request(&self) -> Option<semaphore::Request> {
        match self.rule {
            Rule::Permits(request) => Some(request),
            _ => None,
        }
    }

    /// Returns the position from which a candidate will lead, or `None` if this is not a candidate's key.
    pub fn leader(&self) -> Option<Self> {
        let (election, key) = election::leader_key_of(&self.key)?;
        Some(Self::new(election.as_bytes(), key, Rule::Exclusive))
    }
}

/// Returns the key of the hold that a marker or a candidate's key refers to.
pub fn referenced_hold(key: &[u8]) -> Option<Bytes> {
    if let Some(hold) = keys::marked(key) {
        return Some(Bytes::copy_from_slice(hold));
    }
    let (election, rest) = election::split_candidate(key)?;
    let lease = rest.rsplit(|byte| *byte == b'/').next()?;
    Some([election.as_bytes(), b"/", lease].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_waiter_key_parses_back() {
        let (wanted, limit) = (2, 0);
        let request = semaphore::Request { wanted, limit };
        let number = semaphore::Number::Server(3);
        for position in [
            Position::exclusive(b"a/b", 31),
            Position::numbered("a/b", 31, 3),
            Position::numbered(&run_once::lock("task"), 31, 3),
            Position::shared("a/b", 31, 3),
            Position::shared(&run_once::lock("task"), 31, 3),
            Position::candidate("a/b", 7, 31),
            Position::permits(&keys::semaphore("line"), 31, number, request),
        ] {
            assert_eq!(Position::parse(&position.key, 30), None);
            assert_eq!(Position::parse(&position.key, 31), Some(position));
        }
        assert_eq!(Position::parse(keys::session(31).as_bytes(), 31), None);
    }
}
