//! The limits of a shard group, and the validation of its configuration and its workers.

use std::collections::BTreeSet;

use baton_proto::v1::{OwnedShard, ShardGroupConfig, ShardWorker};

/// Maximum number of shards in a group.
pub const SHARDS_MAX: usize = 20_000;
/// Maximum number of workers in a group.
pub const WORKERS_MAX: usize = 2000;
/// Default time for which an owner may keep a shard after it was asked to release.
pub const DEFAULT_DRAIN_TIMEOUT_MS: u32 = 30_000;
/// First character of a worker ID that will not be used again, so that nothing is kept for it.
pub const TEMPORARY: char = '~';

const NAME_BYTES_MAX: usize = 128;
const ALL_NAMES_BYTES_MAX: usize = 512 << 10;
const ADDRESS_BYTES_MAX: usize = 256;
const WEIGHT_MAX: u32 = 10_000;
/// Maximum number of characters in the error of a failure.
pub const ERROR_CHARS_MAX: usize = 1000;

/// A broken rule, described for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), Invalid> {
    if holds { Ok(()) } else { Err(Invalid(why())) }
}

pub(super) fn check_name(what: &str, name: &str) -> Result<(), Invalid> {
    require(name.len() <= NAME_BYTES_MAX, || {
        let size = name.len();
        format!("{what} has {size} bytes, but the maximum is {NAME_BYTES_MAX}")
    })?;
    require(crate::name::check_segment(name).is_ok(), || {
        format!("{what} {name:?} must not be empty or contain \"/\"")
    })
}

/// Validates a complete configuration.
///
/// # Errors
/// It has no shards, both a count and names, an invalid or repeated name, or exceeds a limit.
pub fn check_config(config: &ShardGroupConfig) -> Result<(), Invalid> {
    let ShardGroupConfig { count, names, .. } = config;
    require((*count == 0) != names.is_empty(), || {
        "a shard group needs either `count` or `names`".to_owned()
    })?;
    let shards = names.len().max(*count as usize);
    require(shards <= SHARDS_MAX, || {
        format!("the group would have {shards} shards, but the maximum is {SHARDS_MAX}")
    })?;
    let bytes: usize = names.iter().map(String::len).sum();
    require(bytes <= ALL_NAMES_BYTES_MAX, || {
        format!("`names` have {bytes} bytes in total, but the maximum is {ALL_NAMES_BYTES_MAX}")
    })?;
    let mut seen = BTreeSet::new();
    names.iter().try_for_each(|name| {
        check_name("shard name", name)?;
        require(seen.insert(name), || {
            format!("shard name {name:?} appears more than once")
        })
    })
}

/// Validates the ID of a worker.
///
/// # Errors
/// The ID is empty, too long, or contains `/`.
pub fn check_worker_id(id: &str) -> Result<(), Invalid> {
    check_name("worker ID", id)
}

/// Validates a worker's registration.
///
/// # Errors
/// The ID is invalid, or the address or the weight exceeds its limit.
pub fn check_worker(worker: &ShardWorker) -> Result<(), Invalid> {
    check_worker_id(&worker.id)?;
    let (size, weight) = (worker.address.len(), worker.weight);
    require(size <= ADDRESS_BYTES_MAX, || {
        format!("the worker's `address` has {size} bytes, but the maximum is {ADDRESS_BYTES_MAX}")
    })?;
    require(weight <= WEIGHT_MAX, || {
        format!("the worker's `weight` is {weight}, but the maximum is {WEIGHT_MAX}")
    })
}

/// Validates the ownerships that a worker releases.
///
/// # Errors
/// A shard's name is invalid, or there are more than a group can have.
pub fn check_release(shards: &[OwnedShard]) -> Result<(), Invalid> {
    let count = shards.len();
    require(count <= SHARDS_MAX, || {
        format!("`shards` has {count} entries, but the maximum is {SHARDS_MAX}")
    })?;
    let mut names = shards.iter().map(|it| &it.shard);
    names.try_for_each(|name| check_name("shard name", name))
}

/// Returns the names of a group's shards. Counted shards are named `0`, `1` and so on.
pub fn shard_names(config: &ShardGroupConfig) -> impl Iterator<Item = String> {
    let counted = (0..config.count).map(|index| index.to_string());
    counted.chain(config.names.iter().cloned())
}

/// Whether `shard` is one of [`shard_names`].
pub fn has_shard(config: &ShardGroupConfig, shard: &str) -> bool {
    let is_counted = |index: u32| index < config.count && index.to_string() == shard;
    shard.parse().is_ok_and(is_counted) || config.names.iter().any(|name| name == shard)
}
