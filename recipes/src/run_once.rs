//! One-time tasks: one caller runs the task under a lock, and all callers get its result.

use baton_client::{Delete, Get};
use baton_recipes_core::run_once;
use bytes::Bytes;

use crate::hold::Kind;
use crate::name::check_segment;
use crate::{Acquire, Error, Grant, MutexGuard, Name, Session};

/// Work that is done one time, such as a migration. The first to come does it; everyone else waits for it, and gets its
/// result.
///
/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct RunOnce {
    session: Session,
    name: String,
}

impl Session {
    /// Returns the work with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn run_once(&self, name: impl Into<String>) -> Result<RunOnce, Error> {
        let name = name.into();
        check_segment("name of work", &name)?;
        Ok(RunOnce {
            session: self.clone(),
            name,
        })
    }
}

impl RunOnce {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The result; `None` if the work isn't done.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no answer.
    pub async fn result(&self) -> Result<Option<Bytes>, Error> {
        let client = self.session.client();
        let found = client
            .get(Get::key(run_once::result_key(&self.name)))
            .await?
            .kvs
            .pop();
        Ok(found.map(|found| found.value))
    }

    /// Does the work unless it is done, and returns its result.
    ///
    /// `work` is begun by one caller at a time. If it fails, or its session ends before it is done, the next caller that
    /// waits begins it anew. So effects outside the store can happen more than once, unless you send the token of the
    /// [`Grant`] along. A result is kept once, and only while its caller is the one that does the work.
    ///
    /// You can drop the future at any time: that drops `work`, and lets the next one begin.
    ///
    /// # Errors
    /// Whatever `work` fails with; [`Error::Lost`] if the session ended before it was done; [`Error::Client`].
    pub async fn run<F, T, E>(&self, work: impl FnOnce(Grant) -> F) -> Result<Bytes, E>
    where
        F: Future<Output = Result<T, E>>,
        T: AsRef<[u8]>,
        E: From<Error>,
    {
        if let Some(result) = self.result().await? {
            return Ok(result);
        }
        let line = Name::from(run_once::lock(&self.name));
        let turn: Acquire<MutexGuard> = Acquire::new(&self.session, &line, Kind::Once);
        let turn = turn.await?;
        // It may have been done while this one waited.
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
        // Nobody else writes it meanwhile, so it can be written again until that is known.
        let keep = || async {
            match turn.put(&key, &result).await {
                Err(Error::Client(error)) => Err(error),
                other => Ok(other),
            }
        };
        session.until_answered("to keep a result", keep).await??;
        Ok(result)
    }

    /// Forgets the result, so that the work can be done again.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown, or you drop the future before it is done, call it again to be sure.
    pub async fn forget(&self) -> Result<(), Error> {
        let result = Delete::key(run_once::result_key(&self.name));
        self.session.client().delete(result).await?;
        Ok(())
    }
}
