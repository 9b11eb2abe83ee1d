//! Optimistic read-modify-write transactions (software transactional memory), retried on conflict.
//!
//! All reads use one snapshot revision. The commit applies all writes if no key in the read set has changed. It is
//! deduplicated (see `dedup.rs`), so it can be retried after a lost response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::simulation::chance;
use baton_client::{Client, Compare, Delete, Get, Op, Put, Txn};
use bytes::Bytes;
use parking_lot::Mutex as Lock;

use crate::dedup::{Lanes, TxnOutcome};
use crate::response::revision;
use crate::{Baton, Error};

/// Initial upper bound of the jittered backoff between attempts. The bound doubles after each attempt.
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A runner of optimistic read-modify-write transactions. See [`run`](Self::run).
///
/// Cheap to clone. Reuse one runner for all transactions.
#[derive(Clone)]
pub struct Transactions {
    baton: Baton,
    lanes: Arc<Lanes>,
    tries: u32,
}

impl std::fmt::Debug for Transactions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transactions")
            .field("baton", &self.baton)
            .field("tries", &self.tries)
            .finish_non_exhaustive()
    }
}

impl Baton {
    /// Returns a runner of optimistic read-modify-write transactions.
    pub fn transactions(&self) -> Transactions {
        Transactions {
            baton: self.clone(),
            lanes: Arc::default(),
            tries: 50,
        }
    }
}

impl Transactions {
    /// Sets the maximum number of attempts for a transaction that keeps conflicting. The default is 50.
    #[must_use]
    pub fn tries(mut self, tries: u32) -> Self {
        self.tries = tries.max(1);
        self
    }

    /// Runs `work`, then commits its writes atomically if no key that it read has changed. On a conflict, nothing is written and
    /// `work` runs again after a backoff, so any other side effects of `work` must be idempotent. If `work` fails, nothing is
    /// written and its error is returned.
    ///
    /// Each attempt runs a clone of `work`. A transaction commits at most once, even if responses
    /// are lost.
    ///
    /// If the future is dropped during the commit, the outcome is unknown.
    ///
    /// ```no_run
    /// # async fn example(baton: baton_recipes::Baton) -> Result<(), baton_recipes::Error> {
    /// let count = baton.transactions().run(async |txn| {
    ///     let count: u64 = match txn.get("visits").await? {
    ///         Some(stored) => std::str::from_utf8(&stored)?.parse()?,
    ///         None => 0,
    ///     };
    ///     txn.put("visits", (count + 1).to_string());
    ///     Ok(count + 1)
    /// }).await?;
    /// println!("visit number {count}");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of `work`, as for [a lock's block](crate::Acquire::with). [`Error::Contended`] after too many attempts, or
    /// [`Error::Lost`] if the session has ended; nothing was written in either case. [`Error::Client`] if the server rejects the
    /// request, or if the session ended before the outcome was known; [`Error::outcome`] distinguishes the two.
    pub async fn run<F, T>(&self, work: impl FnOnce(Transaction) -> F + Clone) -> Result<T, Error>
    where
        // Not `AsyncFnMut`, whose future the compiler cannot prove to be `Send`.
        F: Future<Output = anyhow::Result<T>>,
    {
        let mut longest = PAUSE_FIRST;
        for _ in 0..self.tries {
            let transaction = Transaction::new(self.baton.client());
            let result = work.clone()(transaction.clone()).await;
            let steps = std::mem::take(&mut *transaction.steps.lock());
            if !steps.is_outdated {
                let value = result.map_err(Error::of_application)?;
                if self.commit(steps).await? {
                    return Ok(value);
                }
            }
            let random = (chance() % 1000) as u32;
            tokio::time::sleep(longest * random / 1000).await;
            longest = (longest * 2).min(PAUSE_MAX);
        }
        Err(Error::Contended { tries: self.tries })
    }

    /// Returns whether the transaction committed.
    async fn commit(&self, steps: Steps) -> Result<bool, Error> {
        if steps.writes.is_empty() {
            // All reads came from one snapshot, so a read-only transaction needs no validation.
            return Ok(true);
        }
        let mut txn = Txn::new();
        for (key, read) in &steps.reads {
            txn = txn.when(Compare::mod_revision(
                key,
                CompareResult::Equal,
                read.mod_revision,
            ));
        }
        for (key, value) in steps.writes {
            txn = txn.then(match value {
                Some(value) => Op::from(Put::new(key, value)),
                None => Op::from(Delete::key(key)),
            });
        }
        let session = self.baton.call_session().await?;
        let done = self.lanes.run(session.shared(), txn, false).await?;
        Ok(matches!(done, TxnOutcome::Done(_)))
    }
}

/// One attempt of a transaction, with its read set and buffered writes. Cheap to clone; clones refer to the same attempt.
#[derive(Clone)]
pub struct Transaction {
    client: Client,
    steps: Arc<Lock<Steps>>,
}

#[derive(Default)]
struct Steps {
    /// Snapshot revision of all reads; 0 before the first read.
    revision: i64,
    reads: BTreeMap<Bytes, Read>,
    /// Buffered writes; `None` is a deletion.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// Whether the snapshot revision was compacted, which forces a retry.
    is_outdated: bool,
}

#[derive(Clone)]
struct Read {
    value: Option<Bytes>,
    /// 0 for a missing key.
    mod_revision: i64,
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let steps = self.steps.lock();
        f.debug_struct("Transaction")
            .field("revision", &steps.revision)
            .field("reads", &steps.reads.len())
            .field("writes", &steps.writes.len())
            .finish_non_exhaustive()
    }
}

impl Transaction {
    fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            steps: Arc::default(),
        }
    }

    /// Returns the value of a key, or `None` if it does not exist. Reads see the transaction's own writes, and otherwise the
    /// snapshot taken at its first read.
    ///
    /// # Errors
    /// [`Error::Client`] if the read fails.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        loop {
            let at = {
                let steps = self.steps.lock();
                if let Some(written) = steps.writes.get(&key) {
                    return Ok(written.clone());
                }
                if let Some(read) = steps.reads.get(&key) {
                    return Ok(read.value.clone());
                }
                steps.revision
            };
            let response = self.client.get(Get::key(&key).revision(at)).await;
            let mut steps = self.steps.lock();
            let response = match response {
                Ok(response) => response,
                Err(error) => {
                    steps.is_outdated |= error.refusal().is_some_and(|it| it.is_compacted());
                    return Err(error.into());
                }
            };
            if at != steps.revision {
                // A concurrent read has chosen the snapshot revision. Read again at that revision.
                continue;
            }
            if at == 0 {
                steps.revision = revision(response.header.as_ref());
            }
            let found = response.kvs.into_iter().next();
            let read = Read {
                mod_revision: found.as_ref().map_or(0, |pair| pair.mod_revision),
                value: found.map(|pair| pair.value),
            };
            steps.reads.insert(key, read.clone());
            return Ok(read.value);
        }
    }

    /// Buffers a put, which is applied on commit.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.write(key.as_ref(), Some(Bytes::copy_from_slice(value.as_ref())));
    }

    /// Buffers a deletion, which is applied on commit.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        self.write(key.as_ref(), None);
    }

    fn write(&self, key: &[u8], value: Option<Bytes>) {
        let key = Bytes::copy_from_slice(key);
        self.steps.lock().writes.insert(key, value);
    }
}
