//! Ephemeral keys that are kept alive by a lease, for service instances and group members.
//!
//! Unlike a lock, such a key excludes no other client, so its owner has no deadline. The owner watches the key and writes it again
//! whenever it is missing, with a new lease if necessary.

mod keeper;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use baton_client::{Client, Error as ClientError};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{Error, LossReason};
use keeper::{Command, Keeper};

pub(crate) use keeper::Content;
pub use keeper::Listing;

/// An ephemeral key that exists until a handle ends it or all handles are dropped.
pub(crate) struct Presence<C> {
    commands: mpsc::UnboundedSender<Command<C>>,
    /// The wrapper keeps the public guards unwind safe. Only the keeper's task writes the value.
    listing: AssertUnwindSafe<watch::Receiver<Listing>>,
}

impl<C> Clone for Presence<C> {
    fn clone(&self) -> Self {
        Self {
            commands: self.commands.clone(),
            listing: AssertUnwindSafe(self.listing.0.clone()),
        }
    }
}

impl<C: Content> Presence<C> {
    /// Returns once the key is written. Dropping the future early deletes the key. `what` describes the owner in the log.
    pub(crate) async fn begin(
        client: &Client,
        key: String,
        what: String,
        content: C,
        ttl: Duration,
    ) -> Result<Self, Error> {
        let (commands, receiver) = mpsc::unbounded_channel();
        let (keeper, listing) = Keeper::new(client.clone(), key, what, content, ttl);
        let listing = AssertUnwindSafe(listing);
        let presence = Self { commands, listing };
        let written = presence.update(|_| {});
        tokio::spawn(keeper.run(receiver));
        written.await?;
        Ok(presence)
    }

    pub(crate) fn listing(&self) -> watch::Receiver<Listing> {
        self.listing.0.clone()
    }

    /// Changes the key's value, even if the returned future is never polled.
    pub(crate) fn update<F: FnOnce(&mut C) + Send + 'static>(
        &self,
        change: F,
    ) -> impl Future<Output = Result<(), Error>> + use<C, F> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::Update(Box::new(change), reply));
        await_reply(response)
    }

    /// Revokes the lease, and returns once the key is deleted.
    pub(crate) async fn end(self) -> Result<(), Error> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::End(reply));
        await_reply(response).await
    }
}

async fn await_reply(response: oneshot::Receiver<Result<(), ClientError>>) -> Result<(), Error> {
    // The keeper task drops a reply channel only if the runtime shuts down.
    let response = response
        .await
        .map_err(|_| Error::Lost(LossReason::Closed))?;
    Ok(response?)
}
