//! The key layout of a shard group. All its keys are under `baton.recipes/shards/<group>/`.
//!
//! ```text
//! config                   a `ShardGroupConfig`
//! workers/<id>             a `ShardWorker`, on the worker's lease; rewritten whenever the worker has news
//! drained/<id>             exists while an operator drains the worker
//! owners/<shard>/<lease>   a `ShardOwner`, on the owner's lease; it has the form of a lock, so write guards apply
//! last/<shard>             the `ShardWorker` that was granted the shard last, which may get it back
//! failures/<shard>/<id>    a `ShardFailure` with only its error; the key's version is the number of consecutive failures
//! ```

use bytes::Bytes;

use super::rules::{Invalid, check_name};
use crate::wait_queue::keys::{self, Range};

/// Prefix of the keys of all shard groups.
pub const PREFIX: &str = "baton.recipes/shards/";

/// A parsed key of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key<'a> {
    /// The configuration.
    Config,
    /// The registration of the worker with this ID.
    Worker(&'a str),
    /// The drain of the worker with this ID.
    Drained(&'a str),
    /// An ownership of this shard.
    Owner(&'a str),
    /// The last owner of this shard.
    Last(&'a str),
    /// The failures of a worker on a shard.
    Failure {
        /// Name of the shard.
        shard: &'a str,
        /// ID of the worker.
        worker: &'a str,
    },
}

/// Returns the group of a key and the key's role in it.
pub fn parse(key: &[u8]) -> Option<(&str, Key<'_>)> {
    let (group, rest) = str::from_utf8(key)
        .ok()?
        .strip_prefix(PREFIX)?
        .split_once('/')?;
    let key = match rest.split_once('/') {
        None if rest == "config" => Key::Config,
        Some(("workers", id)) => Key::Worker(id),
        Some(("drained", id)) => Key::Drained(id),
        Some(("owners", owner)) => Key::Owner(owner.split_once('/')?.0),
        Some(("last", shard)) => Key::Last(shard),
        Some(("failures", failure)) => {
            let (shard, worker) = failure.split_once('/')?;
            Key::Failure { shard, worker }
        }
        _ => return None,
    };
    Some((group, key))
}

/// Whether `name` is the [`lock`](Keys::lock) of a shard.
pub fn is_lock(name: &str) -> bool {
    let segments: Vec<_> = name.strip_prefix(PREFIX).unwrap_or("").split('/').collect();
    matches!(segments[..], [group, "owners", shard] if !group.is_empty() && !shard.is_empty())
}

/// Builds the keys of one group.
#[derive(Clone, Debug)]
pub struct Keys {
    root: String,
}

impl Keys {
    /// Returns the keys of the group `name`.
    ///
    /// # Errors
    /// The name is empty, too long, or contains `/`.
    pub fn new(name: &str) -> Result<Self, Invalid> {
        check_name("shard group name", name)?;
        Ok(Self {
            root: format!("{PREFIX}{name}/"),
        })
    }

    /// Returns the name of the group.
    pub fn name(&self) -> &str {
        &self.root[PREFIX.len()..self.root.len() - 1]
    }

    /// Returns the prefix of all keys of the group.
    pub fn root(&self) -> Bytes {
        self.root.clone().into()
    }

    /// Returns the key of the configuration.
    pub fn config(&self) -> Bytes {
        format!("{}config", self.root).into()
    }

    /// Returns the key of a worker's registration.
    pub fn worker(&self, id: &str) -> Bytes {
        format!("{}workers/{id}", self.root).into()
    }

    /// Returns the range of all registrations.
    pub fn workers(&self) -> Range {
        keys::range(format!("{}workers", self.root).as_bytes())
    }

    /// Returns the key that drains a worker.
    pub fn drained(&self, id: &str) -> Bytes {
        format!("{}drained/{id}", self.root).into()
    }

    /// Returns the range of all ownerships.
    pub fn owners(&self) -> Range {
        keys::range(format!("{}owners", self.root).as_bytes())
    }

    /// Returns the name of the lock that a shard's owner holds.
    pub fn lock(&self, shard: &str) -> String {
        format!("{}owners/{shard}", self.root)
    }

    /// Returns the key with which the session of `lease` owns a shard.
    pub fn owner(&self, shard: &str, lease: i64) -> Bytes {
        keys::waiter(self.lock(shard).as_bytes(), lease)
    }

    /// Returns the key of a shard's last owner.
    pub fn last(&self, shard: &str) -> Bytes {
        format!("{}last/{shard}", self.root).into()
    }

    /// Returns the range of all failures.
    pub fn failures(&self) -> Range {
        keys::range(format!("{}failures", self.root).as_bytes())
    }

    /// Returns the key of a worker's failures on a shard.
    pub fn failure(&self, shard: &str, worker: &str) -> Bytes {
        format!("{}failures/{shard}/{worker}", self.root).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_parses_back() {
        let keys = Keys::new("g").unwrap();
        for (key, expected) in [
            (keys.config(), Key::Config),
            (keys.worker("w"), Key::Worker("w")),
            (keys.drained("w"), Key::Drained("w")),
            (keys.owner("7", -31), Key::Owner("7")),
            (keys.last("7"), Key::Last("7")),
            (
                keys.failure("7", "w"),
                Key::Failure {
                    shard: "7",
                    worker: "w",
                },
            ),
        ] {
            assert_eq!(parse(&key), Some((keys.name(), expected)));
        }
    }

    #[test]
    fn only_the_directory_of_an_ownership_is_a_lock() {
        assert!(is_lock(&Keys::new("g").unwrap().lock("7")));
        for name in ["g/owners/", "g/owners/7/1f", "g/last/7", "/owners/7"] {
            assert!(!is_lock(&format!("{PREFIX}{name}")), "{name}");
        }
    }
}
