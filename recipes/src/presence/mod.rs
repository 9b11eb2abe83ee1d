//! Ephemeral keys that are kept alive by a lease, for service instances and group members.
//!
//! Unlike a lock, such a key excludes no other client, so its owner has no deadline. The owner watches the key and writes it again
//! whenever it is missing, with a new lease if necessary.

mod keeper;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use baton_client::{Client, Error as ClientError};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use crate::task::mirror;
use crate::{Baton, Error, LossReason};
use keeper::{Command, Keeper};

pub(crate) use keeper::Content;
pub use keeper::Listing;

/// An ephemeral key that exists until it is ended, all clones are dropped, or the handle shuts down.
pub(crate) struct Presence<C> {
    key: String,
    commands: mpsc::UnboundedSender<Command<C>>,
    /// The wrapper keeps the public guards unwind safe. Only the keeper's task writes the value.
    /// The state, and the runtime that mirrors it.
    listing: AssertUnwindSafe<(watch::Receiver<Listing>, Handle)>,
}

impl<C> Clone for Presence<C> {
    fn clone(&self) -> Self {
        Self {
            key: self.key.clone(),
            commands: self.commands.clone(),
            listing: AssertUnwindSafe(self.listing.0.clone()),
        }
    }
}

impl<C: Content> Presence<C> {
    /// Returns once the key is written. Dropping the future early deletes the key. `what` describes the owner in the log.
    pub(crate) async fn begin(
        baton: &Baton,
        client: &Client,
        key: String,
        what: String,
        content: C,
        ttl: Duration,
    ) -> Result<Self, Error> {
        let running = baton.delay_shutdown().map_err(|error| error.naming(&key))?;
        let (commands, receiver) = mpsc::unbounded_channel();
        let (keeper, listing) = Keeper::new(baton, client.clone(), key.clone(), what, content, ttl);
        let listing = AssertUnwindSafe((listing, baton.context().runtime().clone()));
        let presence = Self {
            key,
            commands,
            listing,
        };
        let written = presence.update(|_| {});
        baton.spawn(keeper.run(baton.clone(), running, receiver));
        written.await?;
        Ok(presence)
    }

    pub(crate) fn listing(&self) -> watch::Receiver<Listing> {
        let (listing, runtime) = &self.listing.0;
        mirror(runtime, listing.clone()).0
    }

    /// Changes the key's value, even if the returned future is never polled.
    pub(crate) fn update<F: FnOnce(&mut C) + Send + 'static>(
        &self,
        change: F,
    ) -> impl Future<Output = Result<(), Error>> + use<C, F> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::Update(Box::new(change), reply));
        await_reply(self.key.clone(), response)
    }

    /// Revokes the lease, and returns once the key is deleted.
    pub(crate) async fn end(self) -> Result<(), Error> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::End(reply));
        await_reply(self.key.clone(), response).await
    }
}

async fn await_reply(
    key: String,
    response: oneshot::Receiver<Result<(), ClientError>>,
) -> Result<(), Error> {
    // The keeper task drops a reply channel only after the handle's shutdown.
    let response = response.await.map_err(|_| Error::Lost {
        name: key,
        reason: LossReason::Closed,
    })?;
    Ok(response?)
}
