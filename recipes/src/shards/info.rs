//! The configuration of a shard group, and descriptions of its workers and owners.

use std::time::Duration;

use baton_client::v1;
use baton_client::v1::shard_owner::State;
use baton_recipes_core::shards::{DEFAULT_DRAIN_TIMEOUT_MS, check_config};

use crate::{Error, SessionId, Token};

/// Settings of a [`ShardGroup`](crate::ShardGroup). The default value changes no setting; use it for a partial update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ShardConfig {
    count: Option<u32>,
    names: Option<Vec<String>>,
    drain_timeout: Option<Duration>,
    rejoin_delay: Option<Duration>,
}

impl ShardConfig {
    /// Returns the settings for `count` shards, which are named `0`, `1` and so on.
    pub fn count(count: u32) -> Self {
        Self {
            count: Some(count),
            ..Self::default()
        }
    }

    /// Returns the settings for shards with these names.
    pub fn names(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            names: Some(names.into_iter().map(Into::into).collect()),
            ..Self::default()
        }
    }

    /// Sets how long an owner may keep a shard after a handoff is requested. The default for a new group is 30 s.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.drain_timeout = Some(timeout);
        self
    }

    /// Sets how long the shards of a departed worker wait for a worker with the same ID. A new group has no delay.
    pub fn rejoin_delay(mut self, delay: Duration) -> Self {
        self.rejoin_delay = Some(delay);
        self
    }

    pub(super) fn encode(self) -> Result<v1::ShardGroupConfig, Error> {
        let sets_shards = self.count.is_some() || self.names.is_some();
        let config = v1::ShardGroupConfig {
            count: self.count.unwrap_or(0),
            names: self.names.unwrap_or_default(),
            drain_timeout_ms: millis("drain timeout", self.drain_timeout)?,
            rejoin_delay_ms: millis("rejoin delay", self.rejoin_delay)?,
        };
        if sets_shards && config.count == 0 && config.names.is_empty() {
            let why = "a shard group must have at least one shard, got 0";
            return Err(Error::Invalid(why.to_owned()));
        }
        if sets_shards {
            check_config(&config)?;
        }
        Ok(config)
    }
}

fn millis(what: &str, time: Option<Duration>) -> Result<Option<u32>, Error> {
    let convert = |time: Duration| {
        u32::try_from(time.as_millis()).map_err(|_| {
            Error::Invalid(format!(
                "{what} {time:?} is too long: the maximum is 49 days"
            ))
        })
    };
    time.map(convert).transpose()
}

/// The state of a shard group at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardGroupInfo {
    /// Number of shards if they are [numbered](ShardConfig::count), or 0 if the shards are named.
    pub count: u32,
    /// Names of the shards, or empty if they are numbered.
    pub names: Vec<String>,
    /// See [`ShardConfig::drain_timeout`].
    pub drain_timeout: Duration,
    /// See [`ShardConfig::rejoin_delay`].
    pub rejoin_delay: Duration,
    /// Every worker that is a member, owns a shard or is drained, ordered by ID.
    pub workers: Vec<ShardWorkerInfo>,
    /// Number of shards without an owner.
    pub unowned: u32,
    /// The owner of each owned shard, in key order.
    pub owners: Vec<ShardOwner>,
    /// Up to 200 recent failures that keep shards away from workers, ordered by worker.
    pub failures: Vec<v1::ShardFailure>,
}

/// A worker in a [`ShardGroupInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardWorkerInfo {
    /// ID within the group.
    pub id: String,
    /// Address at which routers reach the worker, or empty.
    pub address: String,
    /// Share of the shards, relative to the other workers.
    pub weight: u32,
    /// The worker's session, or `None` if it is not a member.
    pub session: Option<SessionId>,
    /// Number of shards that the worker owns, including those that it has yet to release.
    pub shards: u32,
    /// Whether an operator has drained the worker.
    pub is_draining: bool,
}

/// The owner of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardOwner {
    /// Name of the shard.
    pub shard: String,
    /// ID of the worker.
    pub worker: String,
    /// Address of the worker, or empty.
    pub address: String,
    /// Fencing token, greater than that of every earlier owner of the shard.
    pub token: Token,
    /// The worker's session.
    pub session: SessionId,
    /// Progress of a handoff.
    pub state: OwnershipState,
}

/// The state of a shard's ownership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OwnershipState {
    /// The worker owns the shard.
    Owned,
    /// The worker has been asked to release the shard.
    Releasing,
    /// The drain timeout has expired. The worker loses the shard at its current deadline, which is no longer extended.
    Revoked,
}

impl ShardGroupInfo {
    pub(super) fn decode(info: v1::ShardGroupInfo) -> Self {
        let config = info.config.unwrap_or_default();
        let drain_timeout_ms = config.drain_timeout_ms.unwrap_or(DEFAULT_DRAIN_TIMEOUT_MS);
        let (workers, owners) = (info.workers.into_iter(), info.owners.into_iter());
        Self {
            count: config.count,
            names: config.names,
            drain_timeout: Duration::from_millis(drain_timeout_ms.into()),
            rejoin_delay: Duration::from_millis(config.rejoin_delay_ms.unwrap_or(0).into()),
            workers: workers.map(ShardWorkerInfo::decode).collect(),
            unowned: info.unowned,
            failures: info.failures,
            owners: owners.filter_map(ShardOwner::decode).collect(),
        }
    }
}

impl ShardWorkerInfo {
    fn decode(info: v1::ShardWorkerInfo) -> Self {
        let worker = info.worker.unwrap_or_default();
        Self {
            id: worker.id,
            address: worker.address,
            weight: worker.weight.max(1),
            session: (info.session != 0).then_some(SessionId::from_lease(info.session)),
            shards: info.shards,
            is_draining: info.draining,
        }
    }
}

impl ShardOwner {
    /// Returns `None` if the message has no fencing token.
    pub(super) fn decode(owner: v1::ShardOwner) -> Option<Self> {
        Some(Self {
            state: match owner.state() {
                State::Owned => OwnershipState::Owned,
                State::Releasing => OwnershipState::Releasing,
                State::Revoked => OwnershipState::Revoked,
            },
            token: Token::from_revision(owner.fencing_token)?,
            session: SessionId::from_lease(owner.session),
            shard: owner.shard,
            worker: owner.worker,
            address: owner.address,
        })
    }
}
