//! Countdown latches: waiters block until a number of participants have arrived.

use baton_client::mvccpb::event::EventType;
use baton_client::{Client, Delete, Get, Txn, Watch, WatchError};
use baton_recipes_core::latch::{self, Latch};

use crate::Error;
use crate::name::check_segment;
use crate::response::{reads, revision};
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};

/// A latch that releases all waiters once a given number of participants have arrived. Use it to wait until, for example, ten
/// subtasks are done or three servers are up.
///
/// The latch counts distinct names, not calls, so arriving is idempotent. Arrivals are persistent: they outlive the process that
/// recorded them.
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone, Debug)]
pub struct CountdownLatch {
    client: Client,
    name: String,
    count: u32,
}

impl CountdownLatch {
    /// Returns the latch with this name, which opens after `count` arrivals. All clients must use the same count. Sends no
    /// request.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn new(client: &Client, name: impl Into<String>, count: u32) -> Result<Self, Error> {
        let name = name.into();
        check_segment("latch name", &name)?;
        Ok(Self {
            client: client.clone(),
            name,
            count,
        })
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn keys(&self) -> Latch<'_> {
        Latch(&self.name)
    }

    /// Records the arrival of the participant `who`, and returns the number of participants still missing.
    ///
    /// The call is idempotent: retry it if the outcome is unknown or the future was dropped early.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `who` is empty or contains a `/`, or if the latch has a different count; [`Error::Client`] if a
    /// request fails.
    pub async fn arrive(&self, who: &str) -> Result<u32, Error> {
        check_segment("participant name", who)?;
        let request = self.keys().arrive(who, self.count);
        self.client.txn(Txn { request }).await?;
        Ok(self.read_missing().await?.0)
    }

    /// Returns the number of participants that have not arrived yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the latch has a different count, [`Error::Client`] if there is no response.
    pub async fn missing(&self) -> Result<u32, Error> {
        Ok(self.read_missing().await?.0)
    }

    /// Returns the number of missing participants and the revision of the read.
    async fn read_missing(&self) -> Result<(u32, i64), Error> {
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
                "latch {:?} has count {}, not {}: use the same count in all clients, or reset the latch",
                self.name,
                String::from_utf8_lossy(&count.value),
                self.count
            )));
        }
        let arrived = reads.next().unwrap_or_default().len();
        Ok((latch::missing(self.count, arrived), revision))
    }

    /// Waits until all participants have arrived. After a broken watch, a failover or a compaction, the call reads the latch
    /// again and keeps waiting.
    ///
    /// Cancel safe. For a timeout, use `tokio::time::timeout`.
    ///
    /// # Errors
    /// Any failure of the first read. After that, only permanent errors, such as a mismatched count.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        let (mut missing, mut seen) = self.read_missing().await?;
        while missing > 0 {
            match self.arrivals(missing, seen).await {
                Ok(()) => {}
                Err(error) if is_transient_watch(&error) => {
                    tracing::debug!(latch = self.name, "reading the latch again: {error}");
                    backoff.pause().await;
                }
                Err(error) => return Err(watch_failure(error).into()),
            }
            (missing, seen) = loop {
                match self.read_missing().await {
                    Err(Error::Client(error)) if is_transient(&error) => backoff.pause().await,
                    result => break result?,
                }
            };
        }
        Ok(())
    }

    /// Waits for `missing` new arrivals after the revision `seen`, or for a reset.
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
                // A repeated arrival rewrites its key, so only version 1 counts.
                let is_new = event.kv.is_some_and(|pair| pair.version == 1);
                left = left.saturating_sub(is_new.into());
            }
        }
        Ok(())
    }

    /// Deletes all arrivals and the count, so that the latch can be reused.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown or the future was dropped early, retry the call.
    pub async fn reset(&self) -> Result<(), Error> {
        self.client
            .delete(Delete::prefix(self.keys().prefix()))
            .await?;
        Ok(())
    }
}
