//! Group membership: joining, listing and watching.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get};
use baton_recipes_core::discovery;
use bytes::Bytes;
use tokio::sync::watch;

use crate::directory;
use crate::name::{check_path, check_segment};
use crate::presence::{Listing, Presence};
use crate::resource::{Recipe, Resource, client_for};
use crate::{Baton, Cache, Changes, Error, KeyChange};

/// A group of processes that can list and watch each other.
///
/// Each member has the key `name/member`, attached to a lease that its process keeps alive.
///
/// Created by [`Baton::group`]. Cheap to clone.
///
/// ```
/// use baton_recipes::{Baton, Error, MemberEvent};
///
/// async fn work(baton: &Baton) -> Result<(), Error> {
///     let group = baton.group("groups/workers")?;
///     let membership = group.join("worker-7", "10.0.0.7:8080").await?;
///     let mut members = group.members().await?;
///     // The first batch has the existing members. Later calls wait for a change.
///     for event in members.next().await {
///         match event {
///             MemberEvent::Joined { member, .. } => println!("{member} is there"),
///             MemberEvent::Updated { member, value } => println!("{member} says {value:?}"),
///             MemberEvent::Left { member } => println!("{member} is gone"),
///             _ => {}
///         }
///     }
///     println!("{} members", members.all().len());
///     membership.leave().await
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Group {
    baton: Baton,
    client: Client,
    name: String,
    ttl: Duration,
}

impl Baton {
    /// Returns the group with this name, such as `groups/workers`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under
    /// `baton.recipes/`.
    pub fn group(&self, name: impl Into<String>) -> Result<Group, Error> {
        let name = name.into();
        check_path("group name", &name)?;
        Ok(Group {
            baton: self.clone(),
            client: client_for(self.client(), Resource::new(Recipe::Group, &name)),
            name,
            ttl: Duration::from_secs(10),
        })
    }
}

impl Group {
    /// Sets the lease TTL of members that join through this handle: how long a member stays listed after it crashes or loses its
    /// connection to the cluster. The default is 10 s. The server rounds it up and enforces a minimum.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Joins the group as `member`, publishing `value`, and returns once the member's key is written. The member stays until you
    /// [leave](Membership::leave), drop the membership or shut the handle down. If its key is deleted
    /// or its lease expires, the member rejoins as soon as a server is reachable.
    ///
    /// Use a name that is stable across restarts, so that a restarted member is not listed twice. If two processes use the same
    /// name concurrently, the later one replaces the earlier one, which rejoins when the later one has left.
    ///
    /// Cancel safe: dropping the future leaves no member behind.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `member` is empty or contains a `/`, [`Error::Client`] if the server rejects the request. The call
    /// keeps waiting while no server is reachable; for a timeout, use `tokio::time::timeout`.
    pub async fn join(&self, member: &str, value: impl AsRef<[u8]>) -> Result<Membership, Error> {
        check_segment("group member name", member)?;
        let key = discovery::key(&self.name, member);
        let value = Bytes::copy_from_slice(value.as_ref());
        let what = format!("member {member:?} of group {:?}", self.name);
        let presence =
            Presence::begin(&self.baton, &self.client, key, what, value, self.ttl).await?;
        Ok(Membership { presence })
    }

    /// Lists the members and watches for changes.
    ///
    /// # Errors
    /// [`Error::TooLargeToWatch`] if the group has more than 100,000 members, [`Error::Client`] if the initial read fails. Later
    /// failures are retried in the background.
    pub async fn members(&self) -> Result<GroupMembers, Error> {
        let prefix = discovery::prefix(&self.name);
        let cache = directory::watch(&self.client, &self.name).await?;
        Ok(GroupMembers {
            prefix,
            changes: cache.changes(),
            cache,
            is_new: true,
        })
    }

    /// Returns the value of each current member, by name, with one linearizable read.
    ///
    /// # Errors
    /// [`Error::Client`] if the read fails.
    pub async fn list(&self) -> Result<BTreeMap<String, Bytes>, Error> {
        let prefix = discovery::prefix(&self.name);
        let found = self.client.get(Get::prefix(&prefix)).await?;
        Ok(by_member(&prefix, found.kvs))
    }
}

fn by_member(prefix: &str, pairs: Vec<KeyValue>) -> BTreeMap<String, Bytes> {
    let member = |pair: KeyValue| Some((discovery::segment(prefix, &pair.key)?, pair.value));
    pairs.into_iter().filter_map(member).collect()
}

/// The guard of a group membership. Dropping it leaves the group in the background.
#[must_use = "the member leaves the group immediately when this is dropped"]
pub struct Membership {
    presence: Presence<Bytes>,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Membership").finish_non_exhaustive()
    }
}

impl Membership {
    /// Returns a receiver that tells whether the member is in the group, and if not, why.
    pub fn listing(&self) -> watch::Receiver<Listing> {
        self.presence.listing()
    }

    /// Publishes a new value, and returns once it is written. While the member is [replaced](Listing::Replaced), returns at once
    /// and keeps the value for when the member rejoins.
    ///
    /// Dropping the future doesn't stop the update.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the request. The update is still retried in the background until it succeeds.
    pub async fn set_value(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.presence.update(move |old| *old = value).await
    }

    /// Leaves the group, and returns once the member's key is deleted.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] if no server was reachable for a full TTL. The member then expires with its lease.
    pub async fn leave(self) -> Result<(), Error> {
        self.presence.end().await
    }
}

/// A change in a group's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// A member joined. The first batch of events reports every existing member as joined.
    Joined {
        /// The member's name.
        member: String,
        /// The member's value.
        value: Bytes,
    },
    /// A member published a new value.
    Updated {
        /// The member's name.
        member: String,
        /// The new value.
        value: Bytes,
    },
    /// A member left, or its lease expired.
    Left {
        /// The member's name.
        member: String,
    },
}

/// A watched list of a group's members. While no server is reachable, it keeps the last known members.
#[derive(Debug)]
pub struct GroupMembers {
    prefix: String,
    cache: Cache,
    changes: Changes,
    is_new: bool,
}

impl GroupMembers {
    /// Returns the value of each current member, by name. Sends no request.
    pub fn all(&self) -> BTreeMap<String, Bytes> {
        by_member(&self.prefix, self.cache.snapshot().pairs)
    }

    /// Returns whether the watch is up. From a detected disconnect until the reload, the list may be stale.
    pub fn is_current(&self) -> bool {
        self.cache.is_current()
    }

    /// Returns the events since the last call. The first call returns all current members immediately, even if there are none;
    /// later calls wait for a change. A member that joins and leaves between two calls is not reported.
    ///
    /// Cancel safe: dropping the future loses no event.
    pub async fn next(&mut self) -> Vec<MemberEvent> {
        loop {
            let keys = self.changes.next().await.keys;
            let events: Vec<_> = keys.into_iter().filter_map(|key| self.event(key)).collect();
            if std::mem::take(&mut self.is_new) || !events.is_empty() {
                return events;
            }
        }
    }

    fn event(&self, key: KeyChange) -> Option<MemberEvent> {
        let member = discovery::segment(&self.prefix, &key.key)?;
        let value_before = key.before.map(|pair| pair.value);
        match key.now.map(|pair| pair.value) {
            None => Some(MemberEvent::Left { member }),
            Some(value) if value_before.is_none() => Some(MemberEvent::Joined { member, value }),
            // The key was rewritten with the same value, for example with a new lease.
            Some(value) if value_before.as_ref() == Some(&value) => None,
            Some(value) => Some(MemberEvent::Updated { member, value }),
        }
    }
}
