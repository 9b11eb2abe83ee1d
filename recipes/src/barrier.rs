//! Barriers: waiters block while a key exists.

use baton_client::mvccpb::event::EventType;
use baton_client::{Client, Delete, Error, Get, Txn, Watch, WatchError};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::{barrier, txn};

use crate::name::check_unreserved;
use crate::resource::{Recipe, Resource, client_for};
use crate::response::revision;
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};

/// A barrier that blocks all waiters while it is closed, and releases them when it opens.
///
/// The barrier is a single key with the barrier's name. It is closed while that key exists, so it starts open. The key has no
/// lease: the barrier stays closed if the process that closed it dies, and any client can open it. etcd's barrier recipe uses the
/// same key, so Go programs can share the barrier.
///
/// Created by [`Baton::barrier`](crate::Baton::barrier). Cheap to clone.
#[derive(Clone, Debug)]
pub struct Barrier {
    client: Client,
    name: String,
}

impl Barrier {
    pub(crate) fn new(client: &Client, name: impl Into<String>) -> Result<Self, crate::Error> {
        let name = name.into();
        if name.is_empty() {
            return Err(crate::Error::Invalid(
                "barrier name must not be empty".to_owned(),
            ));
        }
        check_unreserved(&name).map_err(crate::Error::Invalid)?;
        Ok(Self {
            client: client_for(client, Resource::new(Recipe::Barrier, &name)),
            name,
        })
    }

    /// Returns the name, which is also the barrier's key.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Closes the barrier, so that [`wait`](Self::wait) blocks. Returns the revision at which it was closed. Closing a closed
    /// barrier has no effect.
    ///
    /// # Errors
    /// See [`Error`]. The call is idempotent: retry it if the outcome is unknown or the future was dropped early.
    pub async fn close(&self) -> Result<i64, Error> {
        let key = self.name.clone().into();
        let request = txn::or_get(barrier::close(&key), &key);
        let response = self.client.txn(Txn { request }).await?;
        let revision = revision(response.header.as_ref());
        let stored = pairs(&response, 0).first();
        Ok(stored.map_or(revision, |pair| pair.create_revision))
    }

    /// Opens the barrier, which releases all waiters. Returns a revision at which it was open. Opening an open barrier has no
    /// effect.
    ///
    /// # Errors
    /// See [`Error`]. The call is idempotent: retry it if the outcome is unknown or the future was dropped early.
    pub async fn open(&self) -> Result<i64, Error> {
        let response = self.client.delete(Delete::key(&self.name)).await?;
        Ok(revision(response.header.as_ref()))
    }

    /// Whether the barrier is closed now.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn is_closed(&self) -> Result<bool, Error> {
        let response = self.client.get(Get::key(&self.name).keys_only()).await?;
        Ok(!response.kvs.is_empty())
    }

    /// Waits until the barrier is open. Returns the current revision if it is already open, and otherwise the revision at which
    /// it opened.
    ///
    /// The call also returns if the barrier opens and closes again at once, even while the client is disconnected. If the
    /// cluster is reset or restored from a backup, the call waits for the barrier as it is then.
    ///
    /// Cancel safe. For a timeout, use `tokio::time::timeout`.
    ///
    /// # Errors
    /// Any failure of the first read. After that, only permanent errors, such as a denied permission.
    pub async fn wait(&self) -> Result<i64, Error> {
        let mut backoff = Backoff::new();
        let mut first = true;
        // The last revision at which the barrier was seen closed.
        let mut closed_at = None;
        loop {
            let response = match self.client.get(Get::key(&self.name).keys_only()).await {
                Ok(response) => response,
                Err(error) if first || !is_transient(&error) => return Err(error),
                Err(error) => {
                    tracing::debug!(barrier = self.name, %error, "cannot read the barrier state; retrying");
                    backoff.pause().await;
                    continue;
                }
            };
            first = false;
            let revision = revision(response.header.as_ref());
            let Some(pair) = response.kvs.first() else {
                return Ok(revision);
            };
            // The key was created again, so the barrier was open just before.
            if closed_at.is_some_and(|closed_at| pair.create_revision > closed_at) {
                return Ok(pair.create_revision - 1);
            }
            match self.opened_after(revision).await {
                Ok(opened) => return Ok(opened),
                Err(error) if !is_transient_watch(&error) => return Err(watch_failure(error)),
                Err(error) => {
                    closed_at = (!matches!(error, WatchError::Reset { .. })).then_some(revision);
                    tracing::debug!(barrier = self.name, %error, "watch ended; reading the barrier again");
                    backoff.pause().await;
                }
            }
        }
    }

    /// Waits for the key's first deletion after `revision`, and returns the revision of that deletion.
    async fn opened_after(&self, revision: i64) -> Result<i64, WatchError> {
        let watch = Watch::key(&self.name)
            .from(revision + 1)
            .deletes()
            .progress();
        let mut watcher = self.client.watch(watch).await?;
        loop {
            let notification = watcher.next().await?;
            let mut deletes = notification.events.iter();
            let delete = deletes.find(|event| event.r#type() == EventType::Delete);
            if let Some(pair) = delete.and_then(|event| event.kv.as_ref()) {
                return Ok(pair.mod_revision);
            }
        }
    }
}
