//! The counting semaphore. The rules are in [`baton_recipes_core::wait_queue::semaphore`].

use std::collections::BTreeSet;
use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Get, Put, Txn, prefix_end};
use baton_recipes_core::wait_queue::keys;
use baton_recipes_core::wait_queue::semaphore::{self, client_permits_of, limit_key};
use baton_recipes_core::wait_queue::status::{Status, StatusEntry};
use tokio::sync::OnceCell;

use crate::hold::{Hold, Kind, impl_guard, limit_of};
use crate::labels::Labels;
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, client_for};
use crate::response::{reads, revision};
use crate::{Acquire, Baton, Error, Name, SessionId, Token};

/// Initial and maximum backoff window after another holder has claimed its slots first.
const SLOTS_BACKOFF_MS: (u64, u64) = (16, 4096);

/// A fair counting semaphore. Cheap to clone.
///
/// Requests are served in FIFO order, and each gets all its permits at once. A large request is therefore never starved by small
/// ones, and two large requests cannot deadlock.
#[derive(Clone, Debug)]
pub struct Semaphore {
    baton: Baton,
    name: String,
    directory: Name,
    limit: u32,
}

impl Baton {
    /// Returns the semaphore with this name. The first request sets `limit` as the number of permits, unless the semaphore
    /// already has a limit. See [`set_limit`](Semaphore::set_limit).
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`, or the limit is 0.
    pub fn semaphore(&self, name: impl Into<String>, limit: u32) -> Result<Semaphore, Error> {
        let name = name.into();
        check_segment("semaphore name", &name)?;
        check_limit(limit)?;
        Ok(Semaphore {
            baton: self.clone(),
            directory: Name::from(keys::semaphore(&name)),
            name,
            limit,
        })
    }
}

fn check_limit(limit: u32) -> Result<(), Error> {
    if limit == 0 {
        let reason = "semaphore limit must be at least 1, got 0";
        return Err(Error::Invalid(reason.to_owned()));
    }
    Ok(())
}

impl Semaphore {
    fn client(&self) -> baton_client::Client {
        client_for(
            self.baton.client(),
            Resource::new(Recipe::Semaphore, &self.name),
        )
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits for a permit. See [`acquire_many`](Self::acquire_many).
    pub fn acquire(&self) -> Acquire<Permit> {
        self.acquire_many(1)
    }

    /// Waits until all earlier requests are served and enough permits are free, then acquires them at once.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// [`Error::TooManyPermits`] if the request exceeds the limit, even one lowered during the wait; [`Error::Lost`]
    /// if the session ends or the key is removed during the wait; [`Error::TimedOut`]; [`Error::Invalid`] for no
    /// permits; [`Error::Client`] if the server rejects the request. No key is left behind in any of these cases.
    pub fn acquire_many(&self, permits: u32) -> Acquire<Permit> {
        let kind = Kind::Permits(semaphore::Request {
            wanted: permits,
            limit: self.limit,
        });
        Acquire::new(&self.baton, &self.directory, kind)
    }

    /// Acquires a permit if one is free and there is no waiter.
    ///
    /// # Errors
    /// As [`try_acquire_many`](Self::try_acquire_many).
    pub async fn try_acquire(&self) -> Result<Option<Permit>, Error> {
        self.try_acquire_many(1).await
    }

    /// Acquires this many permits if they are free and there is no waiter.
    ///
    /// Cancel safe: dropping the future leaves no key behind.
    ///
    /// # Errors
    /// As [`acquire_many`](Self::acquire_many), and [`Error::Client`] if the server can't be reached.
    pub async fn try_acquire_many(&self, permits: u32) -> Result<Option<Permit>, Error> {
        let hold = self.acquire_many(permits).hold_if_free().await?;
        Ok(hold.map(Permit::from))
    }

    /// The total number of permits.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response.
    pub async fn limit(&self) -> Result<u32, Error> {
        let limit = limit_key(self.directory.as_str());
        let response = self.client().get(limit).await?;
        response.kvs.first().map_or(Ok(self.limit), limit_of)
    }

    /// Changes the total number of permits for all clients. Lowering it revokes no permits: waiters acquire again once enough
    /// have been released.
    ///
    /// If the future is dropped early, the outcome is unknown. The call is idempotent.
    ///
    /// # Errors
    /// [`Error::Invalid`] for 0, [`Error::Client`] if there is no response or the outcome is unknown.
    pub async fn set_limit(&self, limit: u32) -> Result<(), Error> {
        check_limit(limit)?;
        let put = Put::new(limit_key(self.directory.as_str()), limit.to_string());
        self.client().put(put).await?;
        Ok(())
    }

    /// Deletes the stored limit, which is all that an idle semaphore leaves behind. Returns whether
    /// there was one. The next request sets the limit again.
    ///
    /// If the future is dropped early, the outcome is unknown. The call is idempotent.
    ///
    /// # Errors
    /// [`Error::SemaphoreInUse`] if it has holders or waiters, [`Error::Client`] if there is no
    /// response or the outcome is unknown.
    pub async fn delete(&self) -> Result<bool, Error> {
        let request = semaphore::delete(self.directory.as_str());
        let response = self.client().txn(Txn { request }).await?;
        semaphore::was_deleted(&response).ok_or_else(|| Error::SemaphoreInUse {
            name: self.name.clone(),
        })
    }

    /// Returns the holders and the waiters, in order, as of one revision.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response.
    pub async fn inspect(&self) -> Result<SemaphoreInfo, Error> {
        let semaphore = self.directory.as_str();
        let queue = Get::prefix(semaphore::queue(semaphore) + "/");
        let txn = Txn::new()
            .then(Get::key(limit_key(semaphore)))
            .then(queue.sort(SortTarget::Create, SortOrder::Ascend));
        let (response, labels) = Labels::read_with(&self.client(), txn).await?;
        let revision = revision(response.header.as_ref());
        let mut reads = reads(response);
        let mut next = || reads.next().unwrap_or_default();
        let (limit, queue) = (next(), next());
        let limit = limit.first().map_or(Ok(self.limit), limit_of)?;
        let status = Status::of_semaphore(semaphore.to_owned(), limit, queue);
        let holders = status.front().count();
        let mut queue = status.queue().map(|entry| PermitInfo::of(entry, &labels));
        Ok(SemaphoreInfo {
            limit,
            holders: queue.by_ref().take(holders).collect::<Result<_, _>>()?,
            waiters: queue.collect::<Result<_, _>>()?,
            revision,
        })
    }
}

/// The holders and the waiters of a semaphore.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SemaphoreInfo {
    /// The total number of permits.
    pub limit: u32,
    /// The holders. Just after the limit was lowered, some holders may be listed as waiters.
    pub holders: Vec<PermitInfo>,
    /// The waiters, in order.
    pub waiters: Vec<PermitInfo>,
    /// Revision of the read.
    pub revision: i64,
}

/// A holder or a waiter of a semaphore.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PermitInfo {
    /// Number of permits held or requested.
    pub permits: u32,
    /// The fencing token.
    pub token: Token,
    /// The session.
    pub session: SessionId,
    /// Label of the session; empty if it has none.
    pub label: String,
}

impl PermitInfo {
    fn of(entry: StatusEntry<'_>, labels: &Labels) -> Result<Self, Error> {
        let pair = entry.pair;
        let token = Token::from_revision(pair.create_revision).ok_or_else(|| {
            baton_client::Error::Malformed("a permit has no create revision".to_owned())
        })?;
        Ok(Self {
            permits: entry.permits(),
            token,
            session: SessionId::from_lease(pair.lease),
            label: labels.label(pair.lease),
        })
    }
}

/// The guard of one or more permits. Dropping it releases them in the background; [`release`](Self::release) also waits for that.
/// It dereferences to [`Grant`](crate::Grant).
#[derive(Debug)]
#[must_use = "the permit is released immediately when this is dropped"]
pub struct Permit {
    hold: Hold,
    slots: OnceCell<Vec<u32>>,
}

impl_guard!(Permit, release, slots);

impl Permit {
    /// Returns the number of permits.
    pub fn permits(&self) -> u32 {
        client_permits_of(self.fence().key.as_bytes())
    }

    /// Returns a slot number for each permit, between 0 and the limit, that no other holder has. Use it to pick a port, a shard
    /// or a licence. The first call takes two requests, later calls none.
    ///
    /// Cancel safe, and can be called again.
    ///
    /// # Errors
    /// [`Error::Stale`] or [`Error::Lost`] if the permits are lost, [`Error::Client`] if the server rejects the request.
    pub async fn slots(&self) -> Result<&[u32], Error> {
        let slots = self.slots.get_or_try_init(|| self.take_slots());
        Ok(slots.await?)
    }

    async fn take_slots(&self) -> Result<Vec<u32>, Error> {
        let session = self.session().shared();
        let (own, token) = (&self.fence().key, self.token());
        let semaphore = &self.fence().name;
        let all = semaphore::slots(semaphore) + "/";
        // Releasing the permits deletes this key, too.
        let key = semaphore::slots_key(semaphore, token.revision());
        let mut window_ms = SLOTS_BACKOFF_MS.0;
        loop {
            let read = || session.client.get(Get::prefix(&all));
            let response = session.retry("read slots", read).await?;
            let next = revision(response.header.as_ref()) + 1;
            let mut taken = BTreeSet::new();
            for pair in response.kvs {
                let slots = String::from_utf8_lossy(&pair.value).into_owned();
                let slots = slots.split(' ').filter_map(|slot| slot.parse().ok());
                if pair.key == key {
                    return Ok(slots.collect());
                }
                taken.extend(slots);
            }
            let free = (0..).filter(|slot| !taken.contains(slot));
            let slots: Vec<u32> = free.take(self.permits() as usize).collect();
            let text: Vec<_> = slots.iter().map(u32::to_string).collect();
            let is_unchanged = Compare::mod_revision(&all, CompareResult::Less, next);
            let txn = Txn::new()
                .when(Compare::created_at(own, token.revision()))
                .when(Compare::absent(&key))
                .when(is_unchanged.over(prefix_end(&all)))
                .then(Put::new(&key, text.join(" ")).lease(session.id.lease()))
                .or_else(Get::key(own).keys_only());
            let response = session.retry_txn("claim slots", &txn).await?;
            if response.succeeded {
                return Ok(slots);
            }
            let found = reads(response).next().unwrap_or_default();
            if found.first().map(|own| own.create_revision) != Some(token.revision()) {
                return Err(Error::Stale {
                    fence: self.fence().clone(),
                });
            }
            // Only one holder wins a round. Tokens differ, so this spreads the others over the window.
            let pause_ms = token.revision().unsigned_abs().wrapping_mul(7) % window_ms;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            window_ms = (window_ms * 4).min(SLOTS_BACKOFF_MS.1);
        }
    }
}
