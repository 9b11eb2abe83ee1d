//! One-time tasks: one caller runs the task under a lock, and all callers get its result.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_client::mvccpb::event::EventType;
use baton_client::{Delete, Get, Watch, WatchError};
use baton_recipes_core::run_once;
use bytes::Bytes;

use crate::deadline::Deadline;
use crate::hold::Kind;
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, client_for};
use crate::retry::is_transient;
use crate::{Acquire, Baton, Error, Grant, MutexGuard, Name};

/// A one-time task, such as a migration. The first caller runs it; the other callers wait and receive its result.
///
/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct RunOnce {
    baton: Baton,
    name: String,
    timeout: Option<Duration>,
}

impl Baton {
    /// Returns the one-time task with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn run_once(&self, name: impl Into<String>) -> Result<RunOnce, Error> {
        let name = name.into();
        check_segment("task name", &name)?;
        Ok(RunOnce {
            baton: self.clone(),
            name,
            timeout: None,
        })
    }
}

impl RunOnce {
    fn client(&self) -> baton_client::Client {
        client_for(self.baton.client(), Resource::new(Recipe::Once, &self.name))
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Limits how long [`run`](Self::run) waits for another caller, after which it fails with
    /// [`Error::TimedOut`]. As with [`Acquire::timeout`], requests get 1 s more, and a timeout of
    /// zero tries once.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Returns the stored result, or `None` if the task has not completed.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response.
    pub async fn result(&self) -> Result<Option<Bytes>, Error> {
        let client = self.client();
        let found = client
            .get(Get::key(run_once::result_key(&self.name)))
            .await?
            .kvs
            .pop();
        Ok(found.map(|found| found.value))
    }

    /// Runs `work` unless the task has already completed, and returns the task's result.
    ///
    /// One caller at a time runs `work`. If it fails, or that caller's session ends first, the next waiter starts over. Side
    /// effects outside the store can therefore happen more than once, unless you fence them with the token of the [`Grant`]. The
    /// result is stored once, by a write that is fenced by the task's lock.
    ///
    /// A caller that was waiting when the task completed gets the result, even if the result is [forgotten](Self::forget) at once.
    ///
    /// Dropping the future drops `work`. The next waiter starts once no clone of the grant is left.
    ///
    /// # Errors
    /// The error of `work`, as for [a lock's block](Acquire::with); [`Error::Lost`] if the session ended before the task completed; [`Error::Client`] if a request fails.
    pub async fn run<F, T>(&self, work: impl FnOnce(Grant) -> F) -> Result<Bytes, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
        T: AsRef<[u8]>,
    {
        let deadline = self.timeout.map(Deadline::after);
        let run = async {
            if let Some(result) =
                Deadline::bound(deadline, self.baton.client(), self.result()).await?
            {
                return Ok(result);
            }
            let turn = self.acquire().until(deadline).await?;
            self.run_locked(turn, deadline, work).await
        };
        run.await.map_err(|error| error.naming(&self.name))
    }

    /// Like [`run`](Self::run), but returns `None` instead of waiting if another caller is running the task.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn try_run<F, T>(&self, work: impl FnOnce(Grant) -> F) -> Result<Option<Bytes>, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
        T: AsRef<[u8]>,
    {
        if let Some(result) = self.result().await? {
            return Ok(Some(result));
        }
        let run = async {
            let Some(hold) = self.acquire().hold_if_free().await? else {
                return Ok(None);
            };
            self.run_locked(hold.into(), None, work).await.map(Some)
        };
        run.await.map_err(|error| error.naming(&self.name))
    }

    fn lock(&self) -> Name {
        Name::from(run_once::lock(&self.name))
    }

    fn acquire(&self) -> Acquire<MutexGuard> {
        Acquire::new(&self.baton, &self.lock(), Kind::Once)
    }

    /// Runs `work` under the task's lock and stores its result.
    async fn run_locked<F, T>(
        &self,
        turn: MutexGuard,
        deadline: Option<Deadline>,
        work: impl FnOnce(Grant) -> F,
    ) -> Result<Bytes, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
        T: AsRef<[u8]>,
    {
        let _running = turn.begin_work()?;
        let completed = self.completed_during_wait(&turn);
        if let Some(result) = Deadline::bound(deadline, self.baton.client(), completed).await? {
            return Ok(result);
        }
        let result = turn
            .enclose(Vec::new(), work(turn.grant().for_block()))
            .await?
            .map_err(Error::of_application)?;
        let result = Bytes::copy_from_slice(result.as_ref());
        let session = turn.session().shared();
        let key = run_once::result_key(&self.name);
        // Only the lock holder writes the result, so the put is safe to retry.
        let keep = || async {
            match turn.put(&key, &result).await {
                Err(Error::Client(error)) => Err(error),
                other => Ok(other),
            }
        };
        session.retry("store result", keep).await??;
        Ok(result)
    }

    /// Returns the result if another caller has completed the task during the wait for `turn`.
    async fn completed_during_wait(&self, turn: &MutexGuard) -> Result<Option<Bytes>, Error> {
        if let Some(result) = self.result().await? {
            return Ok(Some(result));
        }
        let lock = self.lock();
        let forgotten = tokio::select! {
            biased;
            reason = turn.lost() => return Err(Error::lost(reason)),
            forgotten = self.forgotten_result(&lock, turn.token().revision()) => forgotten,
        };
        match forgotten {
            Err(WatchError::Failed(error)) if is_transient(&error) => Err(error.into()),
            // Without the history, the current state decides: the task is not done.
            forgotten => Ok(forgotten.unwrap_or_default()),
        }
    }

    /// Searches the history for a result that existed during the wait of the lock's holder, which began at `enqueued`.
    async fn forgotten_result(
        &self,
        lock: &Name,
        enqueued: i64,
    ) -> Result<Option<Bytes>, WatchError> {
        let client = self.client();
        let key = run_once::result_key(&self.name);
        // The result's key sorts after the wait queue.
        let (start, end) = (lock.prefix(), format!("{key}\0"));
        let then = client.get(Get::range(&start, &end).revision(enqueued));
        let mut ahead = BTreeSet::new();
        for pair in then.await?.kvs {
            if pair.key == key {
                return Ok(Some(pair.value));
            }
            if pair.key.starts_with(start.as_bytes()) && pair.create_revision < enqueued {
                ahead.insert(pair.key);
            }
        }
        if ahead.is_empty() {
            return Ok(None);
        }
        let watch = Watch::range(&start, &end).from(enqueued + 1);
        let mut watcher = client.watch(watch).await?;
        while !ahead.is_empty() {
            for event in watcher.next().await?.events {
                match (event.r#type(), event.kv) {
                    (EventType::Put, Some(pair)) if pair.key == key => return Ok(Some(pair.value)),
                    (EventType::Delete, Some(pair)) => _ = ahead.remove(&pair.key),
                    _ => {}
                }
            }
        }
        Ok(None)
    }

    /// Deletes the stored result, so that the task can run again.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown or the future was dropped early, retry the call.
    pub async fn forget(&self) -> Result<(), Error> {
        let result = Delete::key(run_once::result_key(&self.name));
        self.client().delete(result).await?;
        Ok(())
    }
}
