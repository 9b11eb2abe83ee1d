//! Detects a request that would wait for a lock which an enclosing [`Mutex::run`](crate::Mutex::run) holds.
//!
//! Guards are not tracked, because another future or task may own and release them.

use crate::{Error, Name, SessionId};

tokio::task_local! {
    /// The locks that stay held until the future being polled has completed.
    static ENCLOSING: Vec<(SessionId, Name)>;
}

/// Runs `body` as the block of a lock.
pub(crate) async fn inside<F: Future>(session: SessionId, name: &Name, body: F) -> F::Output {
    let mut locks = ENCLOSING.try_with(Vec::clone).unwrap_or_default();
    locks.push((session, name.clone()));
    ENCLOSING.scope(locks, body).await
}

/// # Errors
/// [`Error::Deadlock`] if the caller is inside the block of one of `names`.
pub(super) fn check(session: SessionId, names: &[Name]) -> Result<(), Error> {
    let conflict = |locks: &Vec<(SessionId, Name)>| {
        let mut locks = locks.iter();
        let (_, name) = locks.find(|(holder, name)| *holder == session && names.contains(name))?;
        Some(name.as_str().to_owned())
    };
    match ENCLOSING.try_with(conflict) {
        Ok(Some(name)) => Err(Error::Deadlock { name }),
        Ok(None) | Err(_) => Ok(()),
    }
}
