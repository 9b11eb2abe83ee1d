//! Locks.

use std::collections::BTreeSet;
use std::ops::Deref;

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Compare, Delete, Get, Put, Txn};
use bytes::Bytes;

use crate::answers::{reads, revision};
use crate::hold::{Hold, Kind};
use crate::labels::Labels;
use crate::spot::READERS;
use crate::{Acquire, Error, Grant, Name, Session, SessionId, Token};

/// A fair lock, shared with every client that uses etcd's key layout. Cheap to clone.
///
/// Sessions get the lock in the order in which they joined the line. The server alone decides who holds it, and a hold
/// ends with its session at the latest. A holder that was suspended for longer than that doesn't know it when it
/// resumes, so [fence](Grant::put) every write that matters.
#[derive(Clone, Debug)]
pub struct Mutex {
    session: Session,
    name: Name,
}

impl Session {
    /// Returns the lock with this name. An invalid name is reported by the first request.
    pub fn mutex(&self, name: impl Into<Name>) -> Mutex {
        Mutex {
            session: self.clone(),
            name: name.into(),
        }
    }
}

impl Mutex {
    /// Its name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Waits until this session holds the lock. If the server can't be reached, it keeps waiting for as long as the
    /// session lives.
    ///
    /// You can drop the future at any time, or wrap it in a timeout: no key is left behind.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends or the key is removed during the wait; [`Error::TimedOut`];
    /// [`Error::Invalid`] for an invalid name; [`Error::Client`] if the server refuses. No key is left behind in any of
    /// these cases.
    pub fn lock(&self) -> Acquire<MutexGuard> {
        Acquire::new(&self.session, &self.name, Kind::Mutex)
    }

    /// Takes the lock if it is free and nobody is waiting, with a single request that never joins the line. Also
    /// returns `None` while another caller with this session holds the lock, waits for it, or is still releasing it.
    ///
    /// You can drop the future at any time: no key is left behind.
    ///
    /// # Errors
    /// The same as [`lock`](Self::lock), and [`Error::Client`] if the server can't be reached.
    pub async fn try_lock(&self) -> Result<Option<MutexGuard>, Error> {
        let hold = self.lock().hold_if_free().await?;
        Ok(hold.map(MutexGuard::from))
    }

    /// Waits for the lock, runs `body` while holding it, and releases it. If the lock is lost, `body` is dropped at
    /// whatever point it has reached.
    ///
    /// You can drop the future at any time: that drops `body`, and releases the lock in the background.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock was lost before `body` had finished, and the same as [`lock`](Self::lock). A release
    /// that could not be confirmed is not an error, because `body` has finished.
    pub async fn run<F, T>(&self, body: impl FnOnce(Grant) -> F) -> Result<T, Error>
    where
        F: Future<Output = T>,
    {
        let guard = self.lock().await?;
        let mut lost = guard.lost();
        let result = tokio::select! {
            biased;
            reason = &mut lost => return Err(Error::Lost(reason)),
            result = body(guard.grant().clone()) => result,
        };
        if let Err(error) = guard.release().await {
            tracing::debug!(name = %self.name, "the lock went with its session: {error}");
        }
        Ok(result)
    }

    /// Returns who holds the lock and who is waiting, in order, as of one revision.
    ///
    /// This only reads; you can drop the future at any time.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no answer.
    pub async fn inspect(&self) -> Result<LockInfo, Error> {
        self.name.check()?;
        LockInfo::read(self.session.client(), &self.name).await
    }

    /// Asks the holder to release the lock. It is up to the holder whether and when it does: see
    /// [`Grant::on_revocation`]. Returns the token of the holder that was asked, or `None` if there is none.
    ///
    /// If you drop the future before it is done, the holder may or may not have been asked.
    ///
    /// # Errors
    /// The same as [`inspect`](Self::inspect); [`Error::Invalid`] if the lock is held by a key that belongs to no
    /// session, so that there is nobody to ask.
    pub async fn request_release(&self, why: &str) -> Result<Option<Token>, Error> {
        self.name.check()?;
        let client = self.session.client();
        loop {
            let first = Get::prefix(self.name.prefix()).first_created();
            let Some(holder) = client.get(first).await?.kvs.pop() else {
                return Ok(None);
            };
            let waiter = Waiter::of(&self.name, holder)?;
            let Some(session) = waiter.session else {
                return Err(Error::Invalid(format!(
                    "{:?} is held by the key {:?}, which is no session's and cannot be asked: \
                     remove the key, or force its release",
                    self.name.as_str(),
                    waiter.key
                )));
            };
            // It goes with the holder's session.
            let put = Put::new(self.name.release_request(session), why).lease(session.lease());
            let txn = Txn::new()
                .when(Compare::created_at(&waiter.key, waiter.token.revision()))
                .then(put);
            if client.txn(txn).await?.succeeded {
                return Ok(Some(waiter.token));
            }
        }
    }

    /// Removes the holder or waiter with this token. A holder hears of it through [`Grant::lost`], but the next one may
    /// have begun by then, and only [fenced](Grant::put) writes are safe from the two. Try
    /// [`request_release`](Self::request_release) first.
    ///
    /// If you drop the future before it is done, the outcome is unknown. You can repeat the call.
    ///
    /// # Errors
    /// [`Error::NoSuchHold`] if nobody has this token, [`Error::Invalid`] for an invalid name, [`Error::Client`] if
    /// there is no answer or the outcome is unknown.
    pub async fn force_release(&self, expect: Token) -> Result<i64, Error> {
        LockInfo::force_release(self.session.client(), &self.name, expect).await
    }
}

/// A lock that is held. Dropping it releases the lock in the background; [`release`](Self::release) also waits until
/// that is done. [`Grant`] has what you can do while holding it.
#[derive(Debug)]
#[must_use = "dropped, it is released at once"]
pub struct MutexGuard {
    hold: Hold,
}

impl From<Hold> for MutexGuard {
    fn from(hold: Hold) -> Self {
        Self { hold }
    }
}

impl Deref for MutexGuard {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.hold.grant
    }
}

impl MutexGuard {
    /// The hold without the right to release it, to pass to others.
    pub fn grant(&self) -> &Grant {
        &self.hold.grant
    }

    /// Releases the lock, and returns once the key is gone, with a revision at which it was. The request is repeated
    /// until the outcome is known, for as long as the session lives.
    ///
    /// Dropping the future doesn't stop the release.
    ///
    /// # Errors
    /// [`Error::Lost`] if the hold had already ended, or if the session ends before the answer arrives. The key is gone
    /// in both cases.
    pub async fn release(self) -> Result<i64, Error> {
        self.hold.release().await
    }
}

/// A holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiter {
    /// Its key.
    pub key: String,
    /// Its token: the revision at which its key was created.
    pub token: Token,
    /// Its session, or `None` if the key belongs to no session. Such a key, usually data that somebody wrote under
    /// `name/`, blocks everyone behind it until it is removed.
    pub session: Option<SessionId>,
    /// The value of its key.
    pub value: Bytes,
    /// The label of its session; empty if it has none.
    pub label: String,
}

impl Waiter {
    /// Whether it shares the lock with others that [read](crate::RwLock::read).
    pub fn is_reader(&self) -> bool {
        let mut parts = self.key.rsplit('/').skip(2);
        self.session.is_some() && parts.next() == Some(READERS)
    }

    /// # Errors
    /// [`baton_client::Error::Malformed`] if the server says of a key that it is there, and not since when.
    pub(crate) fn of(name: &Name, found: KeyValue) -> Result<Self, baton_client::Error> {
        let key = String::from_utf8_lossy(&found.key).into_owned();
        let token = Token::from_revision(found.create_revision).ok_or_else(|| {
            baton_client::Error::Malformed(format!("{key:?} was created at no revision"))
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

/// Who holds a lock, and who is waiting for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockInfo {
    /// The holder; `None` if the lock is free.
    pub holder: Option<Waiter>,
    /// The waiters in order: the first one is next.
    pub waiters: Vec<Waiter>,
    /// The revision this was read at.
    pub revision: i64,
}

impl LockInfo {
    /// Everyone who holds the lock now: one, unless several [read](crate::RwLock::read) together.
    pub fn holders(&self) -> impl Iterator<Item = &Waiter> {
        let is_read = self.holder.as_ref().is_some_and(Waiter::is_reader);
        let others = self.waiters.iter();
        let readers = others.take_while(move |waiter| is_read && waiter.is_reader());
        self.holder.iter().chain(readers)
    }

    /// Everyone ahead of a session in the line, in order; the whole line if the session isn't in it.
    pub fn in_front_of(&self, session: SessionId) -> impl Iterator<Item = &Waiter> {
        let line = self.holder.iter().chain(&self.waiters);
        line.take_while(move |waiter| waiter.session != Some(session))
    }

    /// Removes the holder or waiter with this token, without a session. See [`Mutex::force_release`](crate::Mutex::force_release).
    ///
    /// # Errors
    /// The same as there.
    pub async fn force_release(client: &Client, name: &Name, expect: Token) -> Result<i64, Error> {
        name.check()?;
        let missing = || Error::NoSuchHold {
            name: name.as_str().to_owned(),
            token: expect.get(),
        };
        let mut read = Get::prefix(name.prefix())
            .max_create_revision(expect.revision())
            .keys_only();
        read.request.min_create_revision = expect.revision();
        // One that writes has two.
        let found = client.get(read).await?.kvs;
        if found.is_empty() {
            return Err(missing());
        }
        let txn = found.iter().fold(Txn::new(), |txn, own| {
            txn.when(Compare::created_at(&own.key, expect.revision()))
                .then(Delete::key(&own.key))
        });
        let answer = client.txn(txn).await?;
        if answer.succeeded {
            Ok(revision(answer.header.as_ref()))
        } else {
            Err(missing())
        }
    }

    /// Reads who holds a lock and who is waiting for it, without a session.
    ///
    /// You can drop the future at any time.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no answer.
    pub async fn read(client: &Client, name: &Name) -> Result<Self, Error> {
        name.check()?;
        use baton_client::pb::range_request::{SortOrder, SortTarget};
        let line = Get::prefix(name.prefix()).sort(SortTarget::Create, SortOrder::Ascend);
        let (answer, labels) = Labels::read_with(client, Txn::new().then(line)).await?;
        let revision = revision(answer.header.as_ref());
        let line = reads(answer).next().unwrap_or_default();
        // Who writes has a place among the readers, too, for when it stops writing.
        let is_writer = |found: &KeyValue| !name.is_reader(&found.key);
        let writers = line.iter().filter(|found| is_writer(found));
        let writers: BTreeSet<_> = writers
            .map(|found| (found.lease, found.create_revision))
            .collect();
        let line = line.into_iter().filter(|found| {
            is_writer(found) || !writers.contains(&(found.lease, found.create_revision))
        });
        let mut waiters = line.map(|found| {
            let label = labels.label(found.lease);
            let mut waiter = Waiter::of(name, found)?;
            waiter.label = label;
            Ok::<_, Error>(waiter)
        });
        Ok(Self {
            holder: waiters.next().transpose()?,
            waiters: waiters.collect::<Result<_, _>>()?,
            revision,
        })
    }
}
