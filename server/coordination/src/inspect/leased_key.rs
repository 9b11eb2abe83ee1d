//! Classifies a key that is attached to a lease.

use baton_recipes_core::job_queue::{self, Dir};
use baton_recipes_core::wait_queue::{Position, keys};
use baton_recipes_core::{RESERVED, double_barrier, recovery, shards};

/// The role of a leased key.
#[derive(Debug, PartialEq)]
pub(super) enum LeasedKey<'a> {
    /// A holder, waiter or candidate of the wait queue with this name.
    Waiter(String),
    /// An instance of a service or a member of a group. Only the value tells which.
    Entry {
        directory: &'a str,
        id: &'a str,
    },
    Claim {
        queue: &'a str,
        job: String,
    },
    IdleWorker {
        queue: &'a str,
    },
    ShardWorker {
        group: &'a str,
        id: &'a str,
    },
    Participant {
        barrier: &'a str,
        id: &'a str,
    },
}

impl<'a> LeasedKey<'a> {
    /// Returns `None` for a key that is of no interest to an operator, such as a marker.
    pub(super) fn parse(key: &'a [u8], lease: i64) -> Option<Self> {
        if key.starts_with(recovery::WAITS.as_bytes()) {
            return None;
        }
        if let Some(position) = Position::parse(key, lease) {
            return Some(Self::Waiter(position.leader().unwrap_or(position).name()));
        }
        if !key.starts_with(RESERVED.as_bytes()) {
            let (directory, id) = keys::split_last(key)?;
            let (directory, id) = (str::from_utf8(directory).ok()?, str::from_utf8(id).ok()?);
            return Some(Self::Entry { directory, id });
        }
        if let Some((queue, dir)) = job_queue::split_key(key) {
            let queue = str::from_utf8(queue).ok()?;
            return match dir {
                Dir::Line => Some(Self::IdleWorker { queue }),
                Dir::Claim => {
                    let job = job_queue::Keys::new(queue).ok()?.id(dir, key)?.to_owned();
                    Some(Self::Claim { queue, job })
                }
                _ => None,
            };
        }
        if let Some((group, shards::Key::Worker(id))) = shards::parse(key) {
            return Some(Self::ShardWorker { group, id });
        }
        let (barrier, id) = double_barrier::split_member(key)?;
        Some(Self::Participant { barrier, id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_waiter_belongs_to_its_lock() {
        for position in [
            Position::exclusive(b"a/b", 31),
            Position::numbered("a/b", 31, 2),
            Position::shared("a/b", 31, 2),
            Position::candidate("a/b", 7, 31),
        ] {
            let expected = LeasedKey::Waiter("a/b".to_owned());
            assert_eq!(LeasedKey::parse(&position.key, 31), Some(expected));
        }
    }

    #[test]
    fn the_waits_of_a_recovery_are_not_listed() {
        for name in ["", "orders", "orders/1f"] {
            let key = format!("{}{name}", recovery::WAITS);
            assert_eq!(LeasedKey::parse(key.as_bytes(), 31), None);
        }
    }

    #[test]
    fn a_sessions_own_keys_are_not_listed() {
        for key in [keys::session(31), keys::lane(31, 1), keys::nested(31, 32)] {
            assert_eq!(LeasedKey::parse(key.as_bytes(), 31), None);
        }
    }
}
