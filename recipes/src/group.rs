//! Group membership: joining, listing and watching.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_client::Client;
use baton_recipes_core::discovery;
use bytes::Bytes;

use crate::name::{check_path, check_segment};
use crate::presence::Presence;
use crate::{Cache, Changes, Error, KeyChange};

/// A group of programs that know of each other.
///
/// Each member has the key `name/member`, bound to a lease that its program keeps alive.
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone, Debug)]
pub struct Group {
    client: Client,
    name: String,
    ttl: Duration,
}

impl Group {
    /// Returns the group with this name, such as `groups/workers`. Sends nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under `baton.recipes/`.
    pub fn new(client: &Client, name: impl Into<String>) -> Result<Self, Error> {
        let name = name.into();
        check_path("group", &name)?;
        Ok(Self {
            client: client.clone(),
            name,
            ttl: Duration::from_secs(10),
        })
    }

    /// How long a member that joins through this is still listed after it has crashed, or has lost its connection to every
    /// server. The default is 10 s. The server rounds it up, and has a minimum.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Joins as this member, and returns once others can know. `value` is what the member tells the others. It stays until
    /// you [leave](Membership::leave) or drop the membership. If it expires because no server could be reached for too long,
    /// it joins again as soon as one can be.
    ///
    /// Give each member a name that it keeps when it is started again: then it isn't listed twice. Of two that use the same
    /// name at the same time, the others see the one that joined last.
    ///
    /// You can drop the future at any time: nobody has joined then.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the member's name is empty or contains a `/`, [`Error::Client`] if the server refuses. While no
    /// server can be reached, this waits: for a time limit, use `tokio::time::timeout`.
    pub async fn join(&self, member: &str, value: impl AsRef<[u8]>) -> Result<Membership, Error> {
        check_segment("group's member", member)?;
        let key = discovery::key(&self.name, member);
        let value = Bytes::copy_from_slice(value.as_ref());
        let presence = Presence::begin(&self.client, key, value, self.ttl).await?;
        Ok(Membership { presence })
    }

    /// Finds the members, and follows them from then on.
    ///
    /// # Errors
    /// [`Error::Client`] if they can't be read at first. After that, it never fails.
    pub async fn members(&self) -> Result<GroupMembers, Error> {
        let prefix = discovery::prefix(&self.name);
        let cache = Cache::open(&self.client, &prefix).await?;
        Ok(GroupMembers {
            prefix,
            changes: cache.changes(),
            cache,
        })
    }
}

/// Being a member of a group. Dropping it leaves the group in the background.
#[must_use = "dropped, the group is left at once"]
pub struct Membership {
    presence: Presence,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Membership").finish_non_exhaustive()
    }
}

impl Membership {
    /// Tells the others something else. Returns once they can know.
    ///
    /// If you drop the future, they are told all the same.
    ///
    /// # Errors
    /// [`Error::Client`] if the server refuses. It is asked again until it accepts.
    pub async fn set_value(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.presence.set(value).await
    }

    /// Leaves, and returns once the others can know.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] if no server could be reached for as long as the lease lasts. Then the member is gone as well.
    pub async fn leave(self) -> Result<(), Error> {
        self.presence.end().await
    }
}

/// What happened in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEvent {
    /// A member came. At first, everyone who is there counts as having come.
    Joined {
        /// Its name.
        member: String,
        /// What it tells the others.
        value: Bytes,
    },
    /// A member tells the others something else.
    Updated {
        /// Its name.
        member: String,
        /// What it tells the others.
        value: Bytes,
    },
    /// A member left, or its lease expired.
    Left {
        /// Its name.
        member: String,
    },
}

/// The members of a group, kept up to date. If no server can be reached, they stay as they were last known.
#[derive(Debug)]
pub struct GroupMembers {
    prefix: String,
    cache: Cache,
    changes: Changes,
}

impl GroupMembers {
    /// Everyone who is there, by name, with what they tell the others. Sends nothing.
    pub fn all(&self) -> BTreeMap<String, Bytes> {
        let pairs = self.cache.snapshot().pairs.into_iter();
        let members = pairs.map(|pair| (discovery::id(&self.prefix, &pair.key), pair.value));
        members.collect()
    }

    /// What has happened since the last call. The first call returns everyone who is there at once, even if that is nobody;
    /// later ones wait. Whoever asks seldom isn't told of members that came and went in between.
    ///
    /// Cancel safe: nothing is lost if you drop the future.
    pub async fn next(&mut self) -> Vec<MemberEvent> {
        loop {
            let keys = self.changes.next().await.keys;
            let is_nobody = keys.is_empty();
            let events: Vec<_> = keys.into_iter().filter_map(|key| self.event(key)).collect();
            if is_nobody || !events.is_empty() {
                return events;
            }
        }
    }

    fn event(&self, key: KeyChange) -> Option<MemberEvent> {
        let member = discovery::id(&self.prefix, &key.key);
        let value_before = key.before.map(|pair| pair.value);
        match key.now.map(|pair| pair.value) {
            None => Some(MemberEvent::Left { member }),
            Some(value) if value_before.is_none() => Some(MemberEvent::Joined { member, value }),
            // Put again with a new lease.
            Some(value) if value_before.as_ref() == Some(&value) => None,
            Some(value) => Some(MemberEvent::Updated { member, value }),
        }
    }
}
