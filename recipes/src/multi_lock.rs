//! The multi-lock: several exclusive locks that are acquired atomically and cannot deadlock with other multi-locks.

use std::collections::BTreeSet;

use baton_recipes_core::wait_queue::lock::MULTI_LOCK_MAX;

use crate::hold::{Hold, Kind, impl_guard};
use crate::{Acquire, Baton, Error, Name};

/// Several locks that are held together: all of them, or none. Cheap to clone.
///
/// Each lock is the [`Mutex`](crate::Mutex) with the same name. Two multi-locks never deadlock, whatever the order of their
/// names. A session that holds one lock and then waits for another can still deadlock.
#[derive(Clone, Debug)]
pub struct MultiLock {
    baton: Baton,
    names: Vec<Name>,
}

impl Baton {
    /// Returns the locks with these names, to be held together. An invalid name is reported by the first request.
    pub fn multi_lock<N: Into<Name>>(&self, names: impl IntoIterator<Item = N>) -> MultiLock {
        let names: BTreeSet<Name> = names.into_iter().map(Into::into).collect();
        MultiLock {
            baton: self.clone(),
            names: names.into_iter().collect(),
        }
    }
}

impl MultiLock {
    /// Maximum number of locks. etcd allows 128 operations in a transaction, and each lock needs two.
    pub const MAX: usize = MULTI_LOCK_MAX;

    /// Returns the names, sorted and without duplicates.
    pub fn names(&self) -> &[Name] {
        &self.names
    }

    /// Waits until this session holds all the locks. A [timeout](Acquire::timeout) is for all of them together.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// As [`Mutex::lock`](crate::Mutex::lock), and [`Error::Invalid`] for no names or more than
    /// [`MAX`](Self::MAX).
    pub fn lock(&self) -> Acquire<MultiGuard> {
        Acquire::all(&self.baton, self.names.clone(), Kind::MultiLock)
    }

    /// Acquires all the locks with a single request if none has a holder or a waiter.
    ///
    /// Cancel safe: dropping the future leaves no key behind.
    ///
    /// # Errors
    /// As [`lock`](Self::lock), and [`Error::Client`] if the server can't be reached.
    pub async fn try_lock(&self) -> Result<Option<MultiGuard>, Error> {
        let hold = self.lock().hold_if_free().await?;
        Ok(hold.map(MultiGuard::from))
    }
}

/// The guard of a multi-lock. Dropping it releases the locks in the background; [`release`](Self::release) also waits for that.
/// It dereferences to [`Grant`](crate::Grant), whose writes require *all* the locks, and which is [lost](crate::Grant::lost) when any one of them is.
/// The other locks then stay held until the guard is dropped.
#[derive(Debug)]
#[must_use = "the locks are released immediately when this is dropped"]
pub struct MultiGuard {
    hold: Hold,
}

impl_guard!(MultiGuard, release);
