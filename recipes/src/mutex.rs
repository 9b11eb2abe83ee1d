//! The exclusive lock, and inspection of a lock's holders and waiters.

use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get, Txn, v1};
use baton_recipes_core::wait_queue::{keys, lock, txn};
use bytes::Bytes;

use crate::hold::{Hold, Kind, impl_guard};
use crate::labels::is_denied;
use crate::resource::{Recipe, Resource, client_for};
use crate::response::needs_transactions;
use crate::{Acquire, Baton, Error, Grant, LockStatus, Name, SessionId, Token};

/// A fair lock, shared with every client that uses etcd's key layout. Cheap to clone.
///
/// Callers acquire the lock in FIFO order. The server alone decides who holds it, and a hold ends
/// with its session at the latest. A holder that was suspended past its session does not know that
/// when it resumes, so [fence](Grant::put) every write that matters.
#[derive(Clone, Debug)]
pub struct Mutex {
    baton: Baton,
    name: Name,
    max_hold: Option<Duration>,
}

impl Baton {
    /// Returns the lock with this name. An invalid name is reported by the first request.
    pub fn mutex(&self, name: impl Into<Name>) -> Mutex {
        Mutex {
            baton: self.clone(),
            name: name.into(),
            max_hold: None,
        }
    }
}

impl Mutex {
    fn client(&self) -> Client {
        client_for(
            self.baton.client(),
            Resource::new(Recipe::Lock, self.name.as_str()),
        )
    }

    /// Sets the [maximum hold time](Acquire::max_hold) of every acquisition through this handle, including [`with`](Self::with).
    #[must_use]
    pub fn max_hold(mut self, time: Duration) -> Self {
        self.max_hold = Some(time);
        self
    }

    /// Returns the name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Waits for the lock. If the session expires during the wait, the lock of a
    /// [handle](Baton) joins the queue again with the next session.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// [`Error::Lost`] at a shutdown, or if the key is removed or an enclosing hold is lost during
    /// the wait; [`Error::TimedOut`]; [`Error::Deadlock`] if the wait closes a cycle of
    /// [`with`](Self::with) blocks; [`Error::Invalid`] for an invalid name; [`Error::Client`] if the
    /// server rejects the request, or no session can be opened.
    /// No key is left behind in any of these cases.
    pub fn lock(&self) -> Acquire<MutexGuard> {
        Acquire::new(&self.baton, &self.name, Kind::Mutex).max_hold(self.max_hold)
    }

    /// Acquires the lock if it has no holder and no waiter, with a single request that never waits
    /// in the queue.
    ///
    /// Cancel safe: dropping the future leaves no key behind.
    ///
    /// # Errors
    /// As [`lock`](Self::lock), and [`Error::Client`] if the server can't be reached.
    pub async fn try_lock(&self) -> Result<Option<MutexGuard>, Error> {
        let hold = self.lock().hold_if_free().await?;
        Ok(hold.map(MutexGuard::from))
    }

    /// Waits for the lock, runs `body` while holding it, and releases it. If the lock is lost, `body` is dropped at
    /// whatever point it has reached. For a timeout, use [`Acquire::with`].
    ///
    /// You can drop the future at any time: that drops `body`, and releases the lock in the background.
    ///
    /// # Errors
    /// As [`Acquire::with`] and [`lock`](Self::lock).
    pub async fn with<F, T>(&self, body: impl FnOnce(Grant) -> F) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        self.lock().with(body).await
    }

    /// Returns the holder and the waiters, in order, as of one revision.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no response.
    pub async fn inspect(&self) -> Result<LockInfo, Error> {
        self.name.check()?;
        LockInfo::read(&self.client(), &self.name).await
    }

    /// Asks the holder to release the lock. The request is advisory: see [`Grant::on_revocation`]. Returns the token of the
    /// holder, or `None` if there is none.
    ///
    /// If you drop the future before it is done, the holder may or may not have been asked.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect); [`Error::Invalid`] if the first key belongs to no session, so that there is no holder to
    /// ask.
    pub async fn request_release(&self, why: &str) -> Result<Option<Token>, Error> {
        self.name.check()?;
        let client = &self.client();
        loop {
            let first = Get::prefix(self.name.prefix()).first_created();
            let Some(holder) = client.get(first).await?.kvs.pop() else {
                return Ok(None);
            };
            let waiter = Waiter::of(&self.name, holder.clone())?;
            if waiter.session.is_none() {
                return Err(Error::Invalid(format!(
                    "cannot request the release of {:?}: its holder key {:?} belongs to no session; delete the key, or force \
                     the release",
                    self.name.as_str(),
                    waiter.key
                )));
            }
            let request = txn::request_release(self.name.as_str(), &holder, why.to_owned().into());
            if client.txn(Txn { request }).await?.succeeded {
                return Ok(Some(waiter.token));
            }
        }
    }

    /// Removes the holder or waiter with this token. A holder is notified through [`Grant::lost`], but its successor may already
    /// be running by then, and only [fenced](Grant::put) writes are safe during the overlap. Try
    /// [`request_release`](Self::request_release) first.
    ///
    /// If the future is dropped early, the outcome is unknown. The call is idempotent.
    ///
    /// # Errors
    /// [`Error::NoSuchHold`] if no holder or waiter has this token, [`Error::Invalid`] for an invalid name, [`Error::Client`] if
    /// there is no response or the outcome is unknown.
    pub async fn force_release(&self, expect: Token) -> Result<(), Error> {
        LockInfo::force_release(&self.client(), &self.name, expect).await
    }
}

/// The guard of a held lock. Dropping it releases the lock in the background; [`release`](Self::release) also waits for that. It
/// dereferences to [`Grant`].
#[derive(Debug)]
#[must_use = "the lock is released immediately when this is dropped"]
pub struct MutexGuard {
    hold: Hold,
}

impl_guard!(MutexGuard, release);

/// A holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiter {
    /// The key in the wait queue.
    pub key: String,
    /// The fencing token, which is the key's create revision.
    pub token: Token,
    /// The session, or `None` for a foreign key. A foreign key, usually data stored under `name/`, blocks all later waiters until
    /// it is deleted.
    pub session: Option<SessionId>,
    /// The value of the key.
    pub value: Bytes,
    /// Label of the session; empty if it has none.
    pub label: String,
}

impl Waiter {
    /// Whether this is a [reader](crate::RwLock::read).
    pub fn is_reader(&self) -> bool {
        let (directory, _) = self.key.rsplit_once('/').unwrap_or_default();
        self.session.is_some() && lock::read_lock_of(directory).is_some()
    }

    /// # Errors
    /// [`baton_client::Error::Malformed`] if the key has no create revision.
    pub(crate) fn of(name: &Name, found: KeyValue) -> Result<Self, baton_client::Error> {
        let key = String::from_utf8_lossy(&found.key).into_owned();
        let token = Token::from_revision(found.create_revision).ok_or_else(|| {
            baton_client::Error::Malformed(format!("key {key:?} has no create revision"))
        })?;
        Ok(Self {
            session: name.session_of(&found),
            token,
            value: found.value,
            label: String::new(),
            key,
        })
    }
}

/// The wait queue of a lock. [`LockStatus`] also counts holders and waiters, and includes candidates with a priority.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInfo {
    /// The holder; `None` if the lock is free.
    pub holder: Option<Waiter>,
    /// The rest of the queue, in order. It begins with any further readers that [hold](Self::holders) the lock.
    pub waiters: Vec<Waiter>,
    /// Revision of the read.
    pub revision: i64,
}

impl LockInfo {
    /// Returns the current holders: one writer, or several [readers](crate::RwLock::read).
    pub fn holders(&self) -> impl Iterator<Item = &Waiter> {
        let waiters = self.holder.iter().flat_map(|_| &self.waiters);
        let queue = self.holder.iter().chain(waiters);
        let holders = lock::holder_count(queue.clone().map(Waiter::is_reader));
        queue.take(holders)
    }

    /// Returns the holders and waiters ahead of a session, in order, or all of them if the session is not queued.
    pub fn in_front_of(&self, session: SessionId) -> impl Iterator<Item = &Waiter> {
        let queue = self.holder.iter().chain(&self.waiters);
        queue.take_while(move |waiter| waiter.session != Some(session))
    }

    /// Removes the holder or waiter with this token, without a session. See [`Mutex::force_release`](crate::Mutex::force_release).
    ///
    /// # Errors
    /// As [`Mutex::force_release`](crate::Mutex::force_release).
    pub async fn force_release(client: &Client, name: &Name, expect: Token) -> Result<(), Error> {
        name.check()?;
        let missing = || Error::NoSuchHold {
            name: name.as_str().to_owned(),
            token: expect.get(),
        };
        let request = v1::ReleaseRequest {
            of: Some(v1::release_request::Of::Lock(name.as_str().to_owned())),
            fencing_token: expect.revision(),
            forced: true,
        };
        match client.release_hold(request).await {
            Err(error) if needs_transactions(client, &error) => {}
            response => return response?.released.then_some(()).ok_or_else(missing),
        }
        let with_token = |prefix: Get| {
            let mut read = prefix.max_create_revision(expect.revision()).keys_only();
            read.request.min_create_revision = expect.revision();
            client.get(read)
        };
        // A writer may also have a standby reader key.
        let mut found = with_token(Get::prefix(name.prefix())).await?.kvs;
        if found.is_empty() {
            let candidates = keys::prefix(&keys::candidates(name.as_str()));
            found = match with_token(Get::prefix(candidates)).await {
                Err(error) if is_denied(&error) => Vec::new(),
                candidates => candidates?.kvs,
            };
        }
        if found.is_empty() {
            return Err(missing());
        }
        let request = lock::force_release(&found, expect.revision());
        let response = client.txn(Txn { request }).await?;
        response.succeeded.then_some(()).ok_or_else(missing)
    }

    /// Reads the holder and the waiters of a lock, without a session.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no response.
    pub async fn read(client: &Client, name: &Name) -> Result<Self, Error> {
        name.check()?;
        let status = LockStatus::read_keys(client, name, None).await?;
        let mut queue = status.entries.into_iter().map(|entry| entry.waiter);
        Ok(Self {
            holder: queue.next(),
            waiters: queue.collect(),
            revision: status.revision,
        })
    }
}
