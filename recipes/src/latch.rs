//! Countdown latches: waiters block until a number of participants have arrived.

use baton_client::mvccpb::event::EventType;
use baton_client::{Client, Delete, Get, Txn, Watch, WatchError};
use baton_recipes_core::latch::{self, Latch};

use crate::Error;
use crate::name::check_segment;
use crate::response::{reads, revision};
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};

/// Counts down to zero, and lets everyone go then: for waiting until ten parts are done, or three servers are up.
///
/// It counts names, not calls. So whoever isn't sure whether it has arrived can say so again. Arrivals last: they don't
/// go with the process that made them.
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone, Debug)]
pub struct CountdownLatch {
    client: Client,
    name: String,
    count: u32,
}

impl CountdownLatch {
    /// Returns the latch with this name, which opens when so many have arrived. All who use it have to say the same
    /// number. Sends nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn new(client: &Client, name: impl Into<String>, count: u32) -> Result<Self, Error> {
        let name = name.into();
        check_segment("latch's name", &name)?;
        Ok(Self {
            client: client.clone(),
            name,
            count,
        })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn keys(&self) -> Latch<'_> {
        Latch(&self.name)
    }

    /// Says that this one has arrived, and returns how many are missing. If it had arrived before, nothing changes.
    ///
    /// If the outcome is unknown, or you drop the future before it is done, call it again to be sure.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `who` is empty or contains a `/`, or if others wait for another number; [`Error::Client`].
    pub async fn arrive(&self, who: &str) -> Result<u32, Error> {
        check_segment("name that arrives", who)?;
        let request = self.keys().arrive(who, self.count);
        self.client.txn(Txn { request }).await?;
        Ok(self.look().await?.0)
    }

    /// How many are missing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if others wait for another number, [`Error::Client`] if there is no answer.
    pub async fn missing(&self) -> Result<u32, Error> {
        Ok(self.look().await?.0)
    }

    /// How many are missing, and as of which revision.
    async fn look(&self) -> Result<(u32, i64), Error> {
        let txn = Txn::new()
            .then(Get::key(self.keys().count_key()))
            .then(Get::prefix(self.keys().arrivals_prefix()).keys_only());
        let response = self.client.txn(txn).await?;
        let revision = revision(response.header.as_ref());
        let mut reads = reads(response);
        let count = reads.next().and_then(|mut found| found.pop());
        if let Some(count) = count
            && count.value != self.count.to_string()
        {
            return Err(Error::Invalid(format!(
                "the latch {:?} counts to {}, not to {}: give all who use it the same number, or reset it",
                self.name,
                String::from_utf8_lossy(&count.value),
                self.count
            )));
        }
        let arrived = reads.next().unwrap_or_default().len();
        Ok((latch::missing(self.count, arrived), revision))
    }

    /// Waits until nobody is missing.
    ///
    /// After a broken watch, a failed member or a compaction, this looks again and keeps waiting. For a time limit, use
    /// `tokio::time::timeout`: dropping the future leaves nothing behind.
    ///
    /// # Errors
    /// Those that waiting can't cure, such as another number, and any failure of the first look.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        let (mut missing, mut seen) = self.look().await?;
        while missing > 0 {
            match self.arrivals(missing, seen).await {
                Ok(()) => {}
                Err(error) if is_transient_watch(&error) => {
                    tracing::debug!(latch = self.name, "looking again: {error}");
                    backoff.pause().await;
                }
                Err(error) => return Err(watch_failure(error).into()),
            }
            (missing, seen) = loop {
                match self.look().await {
                    Err(Error::Client(error)) if is_transient(&error) => backoff.pause().await,
                    look => break look?,
                }
            };
        }
        Ok(())
    }

    /// Waits until so many have arrived behind a revision, or it is reset.
    async fn arrivals(&self, missing: u32, seen: i64) -> Result<(), WatchError> {
        let watch = Watch::prefix(self.keys().prefix())
            .from(seen + 1)
            .progress();
        let mut watcher = self.client.watch(watch).await?;
        let mut left = missing;
        while left > 0 {
            for event in watcher.next().await?.events {
                if event.r#type() == EventType::Delete {
                    return Ok(());
                }
                // Whoever arrives again is put again.
                let is_new = event.kv.is_some_and(|pair| pair.version == 1);
                left = left.saturating_sub(is_new.into());
            }
        }
        Ok(())
    }

    /// Forgets all arrivals and the number, so that the latch can be used again.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown, or you drop the future before it is done, call it again to be sure.
    pub async fn reset(&self) -> Result<(), Error> {
        self.client
            .delete(Delete::prefix(self.keys().prefix()))
            .await?;
        Ok(())
    }
}
