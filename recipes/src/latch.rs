//! Countdown latches: waiters block until a number of participants have arrived.

use baton_client::{Client, Delete, Get, Txn, Watch, WatchError, pb};
use baton_recipes_core::latch::{self, Latch, Tally};
use baton_recipes_core::txn::response::{count, pairs};

use crate::name::check_segment;
use crate::resource::{Recipe, Resource, client_for};
use crate::response::revision;
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};
use crate::{Baton, Error};

/// A latch that releases all waiters once a given number of participants have arrived. Use it to wait until, for example, ten
/// subtasks are done or three servers are up.
///
/// The latch counts distinct names, not calls, so arriving is idempotent. Arrivals are persistent: they outlive the process that
/// recorded them.
///
/// Created by [`Baton::countdown_latch`](crate::Baton::countdown_latch). Cheap to clone.
#[derive(Clone, Debug)]
pub struct CountdownLatch {
    client: Client,
    name: String,
    count: u32,
}

impl Baton {
    /// Returns the latch with this name, which opens after `count` arrivals. All clients must use
    /// the same count.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn countdown_latch(
        &self,
        name: impl Into<String>,
        count: u32,
    ) -> Result<CountdownLatch, Error> {
        let name = name.into();
        check_segment("latch name", &name)?;
        Ok(CountdownLatch {
            client: client_for(self.client(), Resource::new(Recipe::Latch, &name)),
            name,
            count,
        })
    }
}

impl CountdownLatch {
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
        // Read in the same transaction, so that a reset cannot hide that this arrival opened the latch.
        let request = self.keys().arrive(who, self.count);
        let reads = self.reads().into_iter();
        let txn = reads.fold(Txn { request }, |txn, get| {
            txn.then(get.clone()).or_else(get)
        });
        self.missing_in(&tally(&self.client.txn(txn).await?))
    }

    /// Returns the number of participants that have not arrived yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the latch has a different count, [`Error::Client`] if there is no response.
    pub async fn missing(&self) -> Result<u32, Error> {
        self.missing_in(&self.read().await?.0)
    }

    /// Returns the reads from which [`tally`] takes the latch's state.
    fn reads(&self) -> [Get; 2] {
        let request = self.keys().count_arrivals();
        [Get::key(self.keys().count_key()), Get { request }]
    }

    /// Returns the latch's state and the revision of the read.
    async fn read(&self) -> Result<(Tally, i64), baton_client::Error> {
        let txn = self.reads().into_iter().fold(Txn::new(), Txn::then);
        let response = self.client.txn(txn).await?;
        Ok((tally(&response), revision(response.header.as_ref())))
    }

    fn missing_in(&self, tally: &Tally) -> Result<u32, Error> {
        if let Some(count) = &tally.count
            && *count != self.count.to_string()
        {
            return Err(Error::Invalid(format!(
                "latch {:?} has count {}, not {}: use the same count in all clients, or reset the latch",
                self.name,
                String::from_utf8_lossy(count),
                self.count
            )));
        }
        Ok(latch::missing(self.count, tally.arrived))
    }

    /// Whether a waiter must stop, because the latch is open or has another count.
    fn ends_wait(&self, tally: &Tally) -> bool {
        !matches!(self.missing_in(tally), Ok(1..))
    }

    /// Waits until all participants have arrived. The call also returns if the latch opens and is reset at once, even while the
    /// client is disconnected, unless those revisions are compacted before it reconnects.
    ///
    /// Cancel safe. For a timeout, use `tokio::time::timeout`.
    ///
    /// # Errors
    /// Any failure of the first read. After that, only permanent errors, such as a mismatched count.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        let (mut tally, mut seen) = self.read().await?;
        while !self.ends_wait(&tally) {
            match self.follow(&mut tally, seen).await {
                Ok(()) => break,
                Err(error) if is_transient_watch(&error) => {
                    tracing::debug!(latch = self.name, "reading the latch again: {error}");
                    backoff.pause().await;
                }
                Err(error) => return Err(watch_failure(error).into()),
            }
            (tally, seen) = loop {
                match self.read().await {
                    Err(error) if is_transient(&error) => backoff.pause().await,
                    result => break result?,
                }
            };
        }
        self.missing_in(&tally).map(drop)
    }

    /// Applies the revisions after `seen` to `tally` until one ends the wait.
    async fn follow(&self, tally: &mut Tally, seen: i64) -> Result<(), WatchError> {
        let watch = Watch::prefix(self.keys().prefix())
            .from(seen + 1)
            .progress();
        let mut watcher = self.client.watch(watch).await?;
        while !self.ends_wait(tally) {
            let events = watcher.next().await?.events;
            tally.replay(self.keys(), &events, |tally| self.ends_wait(tally));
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

/// Returns the latch's state from a transaction that ends with [`CountdownLatch::reads`].
fn tally(response: &pb::TxnResponse) -> Tally {
    let first = response.responses.len().saturating_sub(2);
    let stored = pairs(response, first).first();
    Tally {
        count: stored.map(|pair| pair.value.clone()),
        arrived: count(response, first + 1),
    }
}
