//! Access to a queue without a session, and parsing of its keys.

use baton_client::Client;
use baton_recipes_core::job_queue::{Dir, Keys};

use super::id::JobId;
use crate::Error;
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, client_for};

/// A handle for inspecting and managing a [queue](crate::Queue). It needs no session, so it can read, cancel and purge jobs while
/// the store is full.
#[derive(Clone, Debug)]
pub struct QueueView {
    pub(super) client: Client,
    pub(super) keys: Keys,
}

impl QueueView {
    /// Returns a view of the queue with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn new(client: &Client, name: &str) -> Result<Self, Error> {
        Ok(Self {
            client: client_for(client, Resource::new(Recipe::Queue, name)),
            keys: keys_of(name)?,
        })
    }
}

pub(super) fn keys_of(name: &str) -> Result<Keys, Error> {
    check_segment("queue name", name)?;
    Ok(Keys::new(name).expect("the name was validated"))
}

/// Parses the key of a claim, or of an entry that is not delayed.
pub(super) fn job_id(keys: &Keys, key: &[u8]) -> Result<JobId, Error> {
    let dirs = [Dir::Job, Dir::Item, Dir::Claim, Dir::Dead];
    let id = dirs.into_iter().find_map(|dir| keys.id(dir, key));
    id.and_then(JobId::parse)
        .ok_or_else(|| foreign_key(keys, key))
}

/// The error for a key that does not follow the layout.
pub(super) fn foreign_key(keys: &Keys, key: &[u8]) -> Error {
    let (key, queue) = (String::from_utf8_lossy(key), keys.name());
    let what = format!("key {key} is not a valid job of queue {queue}: delete it");
    baton_client::Error::Malformed(what).into()
}
