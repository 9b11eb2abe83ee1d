//! The read-write lock. The rules are in [`baton_recipes_core::wait_queue::lock`].

use baton_client::Compare;
use baton_recipes_core::wait_queue::{keys, txn};

use crate::hold::{Entry, Hold, Kind, impl_guard};
use crate::mutex::LockInfo;
use crate::resource::{Recipe, Resource, client_for};
use crate::{Acquire, Baton, Error, Name};

/// A fair read-write lock: one writer, or any number of readers. Cheap to clone.
///
/// The write lock is the [`Mutex`](crate::Mutex) with the same name, so any client that holds that mutex excludes the readers.
///
/// Readers queue behind a waiting writer, so neither side starves. The lock is not reentrant: a reader that waits for the write
/// lock deadlocks with itself. Use [`ReadGuard::try_upgrade`].
#[derive(Clone, Debug)]
pub struct RwLock {
    baton: Baton,
    name: Name,
}

impl Baton {
    /// Returns the read-write lock with this name. An invalid name is reported by the first request.
    pub fn rw_lock(&self, name: impl Into<Name>) -> RwLock {
        RwLock {
            baton: self.clone(),
            name: name.into(),
        }
    }
}

impl RwLock {
    /// Returns the name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Acquires a shared lock, waiting for all earlier writers.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// As [`Mutex::lock`](crate::Mutex::lock).
    pub fn read(&self) -> Acquire<ReadGuard> {
        Acquire::new(&self.baton, &self.name, Kind::Read)
    }

    /// Acquires the exclusive lock, waiting for all earlier readers and writers.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// As [`Mutex::lock`](crate::Mutex::lock).
    pub fn write(&self) -> Acquire<WriteGuard> {
        Acquire::new(&self.baton, &self.name, Kind::Write)
    }

    /// Acquires a shared lock if no writer holds or waits.
    ///
    /// Cancel safe: dropping the future leaves no key behind.
    ///
    /// # Errors
    /// As [`Mutex::try_lock`](crate::Mutex::try_lock).
    pub async fn try_read(&self) -> Result<Option<ReadGuard>, Error> {
        let hold = self.read().hold_if_free().await?;
        Ok(hold.map(ReadGuard::from))
    }

    /// Acquires the exclusive lock if there is no holder and no waiter.
    ///
    /// Cancel safe: dropping the future leaves no key behind.
    ///
    /// # Errors
    /// As [`Mutex::try_lock`](crate::Mutex::try_lock).
    pub async fn try_write(&self) -> Result<Option<WriteGuard>, Error> {
        let hold = self.write().hold_if_free().await?;
        Ok(hold.map(WriteGuard::from))
    }

    /// Returns the holders and the waiters, in order, as of one revision. [`LockInfo::holders`] lists all current readers.
    ///
    /// # Errors
    /// As [`Mutex::inspect`](crate::Mutex::inspect).
    pub async fn inspect(&self) -> Result<LockInfo, Error> {
        let resource = Resource::new(Recipe::Lock, self.name.as_str());
        LockInfo::read(&client_for(self.baton.client(), resource), &self.name).await
    }
}

/// The guard of a shared lock. Dropping it releases the lock in the background; [`release`](Self::release) also waits for that.
/// It dereferences to [`Grant`](crate::Grant).
#[derive(Debug)]
#[must_use = "the lock is released immediately when this is dropped"]
pub struct ReadGuard {
    hold: Hold,
}

/// The guard of an exclusive lock. Dropping it releases the lock in the background; [`release`](Self::release) also waits for
/// that. It dereferences to [`Grant`](crate::Grant).
#[derive(Debug)]
#[must_use = "the lock is released immediately when this is dropped"]
pub struct WriteGuard {
    hold: Hold,
}

impl_guard!(ReadGuard, release);

impl_guard!(WriteGuard, release);

impl ReadGuard {
    /// Upgrades to the exclusive lock if there is no other reader or waiter, and otherwise returns this guard. The exclusive hold
    /// has a new fencing token.
    ///
    /// Dropping the future early releases the lock.
    ///
    /// # Errors
    /// As [`Mutex::try_lock`](crate::Mutex::try_lock). The lock is released then.
    pub async fn try_upgrade(self) -> Result<Result<WriteGuard, Self>, Error> {
        let name = Name::from(&self.fence().name);
        let write = Acquire::<WriteGuard>::new(&self.session().pinned(), &name, Kind::Write);
        // This reader's key must be the only one in the queue.
        let queue = keys::range(name.as_str().as_bytes());
        let compare = txn::if_only(queue, self.token().revision());
        match write.hold_if(Entry::If(vec![Compare { compare }])).await? {
            Some(hold) => {
                // A release fails only if the hold or the session has ended.
                let _ = self.release().await;
                Ok(Ok(WriteGuard { hold }))
            }
            None => Ok(Err(self)),
        }
    }
}

impl WriteGuard {
    /// Downgrades to a shared lock atomically: no other writer can acquire in between. Readers that wait ahead of the next writer
    /// acquire, too. Writes that are [fenced](crate::Grant::put) by the write lock fail from then on.
    /// A clone of the write grant [delays](crate::Grant#work-delays-the-release) the other readers.
    ///
    /// Dropping the future early releases the lock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the hold had ended.
    pub async fn downgrade(self) -> Result<ReadGuard, Error> {
        let hold = self.hold.release_first().await?;
        Ok(ReadGuard { hold })
    }
}
