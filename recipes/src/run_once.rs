//! One-time tasks: one caller runs the task under a lock, and all callers get its result.

use baton_client::{Delete, Get};
use baton_recipes_core::run_once;
use bytes::Bytes;

use crate::hold::Kind;
use crate::name::check_segment;
use crate::{Acquire, Error, Grant, MutexGuard, Name, Session};

/// A one-time task, such as a migration. The first caller runs it; the other callers wait and receive its result.
///
/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct RunOnce {
    session: Session,
    name: String,
}

impl Session {
    /// Returns the one-time task with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn run_once(&self, name: impl Into<String>) -> Result<RunOnce, Error> {
        let name = name.into();
        check_segment("task name", &name)?;
        Ok(RunOnce {
            session: self.clone(),
            name,
        })
    }
}

impl RunOnce {
    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the stored result, or `None` if the task has not completed.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response.
    pub async fn result(&self) -> Result<Option<Bytes>, Error> {
        let client = self.session.client();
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
    /// Dropping the future drops `work` and lets the next waiter start.
    ///
    /// # Errors
    /// The error of `work`; [`Error::Lost`] if the session ended before the task completed; [`Error::Client`] if a request fails.
    pub async fn run<F, T, E>(&self, work: impl FnOnce(Grant) -> F) -> Result<Bytes, E>
    where
        F: Future<Output = Result<T, E>>,
        T: AsRef<[u8]>,
        E: From<Error>,
    {
        if let Some(result) = self.result().await? {
            return Ok(result);
        }
        let lock = Name::from(run_once::lock(&self.name));
        let turn: Acquire<MutexGuard> = Acquire::new(&self.session, &lock, Kind::Once);
        let turn = turn.await?;
        // Another caller may have completed the task during the wait.
        if let Some(result) = self.result().await? {
            return Ok(result);
        }
        let mut lost = turn.lost();
        let result = tokio::select! {
            biased;
            reason = &mut lost => return Err(Error::Lost(reason).into()),
            result = work(turn.grant().clone()) => result?,
        };
        let result = Bytes::copy_from_slice(result.as_ref());
        let session = self.session.shared();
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

    /// Deletes the stored result, so that the task can run again.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown or the future was dropped early, retry the call.
    pub async fn forget(&self) -> Result<(), Error> {
        let result = Delete::key(run_once::result_key(&self.name));
        self.session.client().delete(result).await?;
        Ok(())
    }
}
