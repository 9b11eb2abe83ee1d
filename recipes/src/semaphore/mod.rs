//! Semaphores: a number of permits that holders share, by the rules of [`permits`].

mod permits;

use std::collections::BTreeSet;
use std::ops::Deref;

use baton_client::mvccpb::KeyValue;
use baton_client::pb::compare::CompareResult;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Get, Put, Txn, prefix_end};
use tokio::sync::OnceCell;

use crate::answers::{reads, revision};
use crate::hold::{Hold, Kind};
use crate::labels::Labels;
use crate::name::RESERVED;
use crate::names::check_segment;
use crate::{Acquire, Error, Grant, Name, Session, SessionId, Token};

use permits::{limit_key, limit_of, line_prefix, permits_of, slots_key, slots_prefix};

pub(crate) use permits::Permits;

/// A number of permits, each of which one holder at a time can have. Cheap to clone.
///
/// Permits are given out in the order in which they were asked for, and all that one asks for at once. So whoever wants
/// many is not passed by those who want few, and two that want all of them never wait for each other.
#[derive(Clone, Debug)]
pub struct Semaphore {
    session: Session,
    /// As the caller knows it.
    title: String,
    name: Name,
    limit: u32,
}

impl Session {
    /// Returns the semaphore with this name. If it has no limit yet, the first request gives it this one: so many
    /// permits there are. If it has one, that counts. See [`set_limit`](Semaphore::set_limit).
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`, or the limit is 0.
    pub fn semaphore(&self, name: impl Into<String>, limit: u32) -> Result<Semaphore, Error> {
        let title = name.into();
        check_segment("semaphore's name", &title)?;
        check_limit(limit)?;
        Ok(Semaphore {
            session: self.clone(),
            name: Name::from(format!("{RESERVED}/semaphore/{title}")),
            title,
            limit,
        })
    }
}

fn check_limit(limit: u32) -> Result<(), Error> {
    if limit == 0 {
        let fault = "a semaphore without permits would let nobody in: give it one or more";
        return Err(Error::Invalid(fault.to_owned()));
    }
    Ok(())
}

impl Semaphore {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.title
    }

    /// Waits for a permit. See [`acquire_many`](Self::acquire_many).
    pub fn acquire(&self) -> Acquire<Permit> {
        self.acquire_many(1)
    }

    /// Waits until so many permits are free and everyone who came before has had a turn, and takes them all at once.
    ///
    /// You can drop the future at any time, or wrap it in a timeout: no key is left behind.
    ///
    /// # Errors
    /// [`Error::TooManyPermits`] if there aren't as many, also if the limit is lowered during the wait; [`Error::Lost`]
    /// if the session ends or the key is removed during the wait; [`Error::TimedOut`]; [`Error::Invalid`] for no
    /// permits; [`Error::Client`] if the server refuses. No key is left behind in any of these cases.
    pub fn acquire_many(&self, permits: u32) -> Acquire<Permit> {
        let kind = Kind::Permits {
            wanted: permits,
            limit: self.limit,
        };
        Acquire::new(&self.session, &self.name, kind)
    }

    /// Takes a permit if one is free and nobody is waiting.
    ///
    /// # Errors
    /// The same as [`try_acquire_many`](Self::try_acquire_many).
    pub async fn try_acquire(&self) -> Result<Option<Permit>, Error> {
        self.try_acquire_many(1).await
    }

    /// Takes so many permits if they are free and nobody is waiting.
    ///
    /// You can drop the future at any time: no key is left behind.
    ///
    /// # Errors
    /// The same as [`acquire_many`](Self::acquire_many), and [`Error::Client`] if the server can't be reached.
    pub async fn try_acquire_many(&self, permits: u32) -> Result<Option<Permit>, Error> {
        let hold = self.acquire_many(permits).hold_if_free().await?;
        Ok(hold.map(Permit::from))
    }

    /// How many permits there are.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no answer.
    pub async fn limit(&self) -> Result<u32, Error> {
        let limit = limit_key(&self.name.prefix());
        let answer = self.session.client().get(limit).await?;
        answer.kvs.first().map_or(Ok(self.limit), limit_of)
    }

    /// Changes how many permits there are, for everyone and at once. If there are fewer than are taken, nobody loses one:
    /// new ones are given out when enough have been given back.
    ///
    /// If you drop the future before it is done, the outcome is unknown. You can repeat the call.
    ///
    /// # Errors
    /// [`Error::Invalid`] for 0, [`Error::Client`] if there is no answer or the outcome is unknown.
    pub async fn set_limit(&self, limit: u32) -> Result<(), Error> {
        check_limit(limit)?;
        let put = Put::new(limit_key(&self.name.prefix()), limit.to_string());
        self.session.client().put(put).await?;
        Ok(())
    }

    /// Returns who has permits and who is waiting, in order, as of one revision.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no answer.
    pub async fn inspect(&self) -> Result<SemaphoreInfo, Error> {
        let semaphore = self.name.prefix();
        let line = Get::prefix(line_prefix(&semaphore));
        let txn = Txn::new()
            .then(Get::key(limit_key(&semaphore)))
            .then(line.sort(SortTarget::Create, SortOrder::Ascend));
        let (answer, labels) = Labels::read_with(self.session.client(), txn).await?;
        let revision = revision(answer.header.as_ref());
        let mut reads = reads(answer);
        let mut next = || reads.next().unwrap_or_default();
        let (limit, line) = (next(), next());
        let limit = limit.first().map_or(Ok(self.limit), limit_of)?;
        // They are in front, and the last of them may have told that it is one.
        let mut holders = line
            .iter()
            .rposition(|place| place.version > 1)
            .map_or(0, |last| last + 1);
        let mut taken = 0;
        for (place, number) in line.iter().zip(1..) {
            taken += u64::from(permits_of(&place.key));
            if taken <= u64::from(limit) {
                holders = holders.max(number);
            }
        }
        let mut line = line.into_iter().map(|place| PermitInfo::of(place, &labels));
        Ok(SemaphoreInfo {
            limit,
            holders: line.by_ref().take(holders).collect::<Result<_, _>>()?,
            waiters: line.collect::<Result<_, _>>()?,
            revision,
        })
    }
}

/// Who has the permits of a semaphore, and who is waiting for some.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SemaphoreInfo {
    /// How many permits there are.
    pub limit: u32,
    /// Those who have permits. If the limit was lowered a moment ago, some of them may be among the waiters instead.
    pub holders: Vec<PermitInfo>,
    /// Those who are waiting, in order.
    pub waiters: Vec<PermitInfo>,
    /// The revision this was read at.
    pub revision: i64,
}

/// One who has permits, or waits for them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PermitInfo {
    /// How many it has or wants.
    pub permits: u32,
    /// Its token.
    pub token: Token,
    /// Its session.
    pub session: SessionId,
    /// The label of its session; empty if it has none.
    pub label: String,
}

impl PermitInfo {
    fn of(place: KeyValue, labels: &Labels) -> Result<Self, Error> {
        let token = Token::from_revision(place.create_revision).ok_or_else(|| {
            baton_client::Error::Malformed("a permit was taken at no revision".to_owned())
        })?;
        Ok(Self {
            permits: permits_of(&place.key),
            token,
            session: SessionId::from_lease(place.lease),
            label: labels.label(place.lease),
        })
    }
}

/// One or more permits. Dropping it gives them back in the background; [`release`](Self::release) also waits until that is
/// done. [`Grant`] has what you can do while holding them.
#[derive(Debug)]
#[must_use = "dropped, it is given back at once"]
pub struct Permit {
    hold: Hold,
    slots: OnceCell<Vec<u32>>,
}

impl From<Hold> for Permit {
    fn from(hold: Hold) -> Self {
        Self {
            hold,
            slots: OnceCell::new(),
        }
    }
}

impl Deref for Permit {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.hold.grant
    }
}

impl Permit {
    /// The hold without the right to give it back, to pass to others.
    pub fn grant(&self) -> &Grant {
        &self.hold.grant
    }

    /// How many permits these are.
    pub fn permits(&self) -> u32 {
        permits_of(self.fence().key.as_bytes())
    }

    /// A number for each permit, from 0 up and below the limit, that no other holder has: to choose a port, a shard or a
    /// licence by. The first call takes two requests, later ones none.
    ///
    /// You can drop the future at any time, and call this again.
    ///
    /// # Errors
    /// [`Error::Stale`] or [`Error::Lost`] if the permits are lost, [`Error::Client`] if the server refuses.
    pub async fn slots(&self) -> Result<&[u32], Error> {
        let slots = self.slots.get_or_try_init(|| self.take_slots());
        Ok(slots.await?)
    }

    async fn take_slots(&self) -> Result<Vec<u32>, Error> {
        let session = self.session().shared();
        let (own, token) = (&self.fence().key, self.token());
        let semaphore = format!("{}/", self.fence().name);
        let all = slots_prefix(&semaphore);
        // It goes with the permits.
        let key = slots_key(&semaphore, token);
        loop {
            let read = || session.client.get(Get::prefix(&all));
            let answer = session.until_answered("to look for slots", read).await?;
            let next = revision(answer.header.as_ref()) + 1;
            let mut taken = BTreeSet::new();
            for pair in answer.kvs {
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
            let answer = session.txn_until_answered("to take slots", &txn).await?;
            if answer.succeeded {
                return Ok(slots);
            }
            let found = reads(answer).next().unwrap_or_default();
            if found.first().map(|own| own.create_revision) != Some(token.revision()) {
                return Err(Error::Stale {
                    fence: self.fence().clone(),
                });
            }
        }
    }

    /// Gives the permits back, and returns once the key is gone, with a revision at which it was. The request is repeated
    /// until the outcome is known, for as long as the session lives.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Lost`] if the hold had already ended, or if the session ends before the answer arrives. The key is gone
    /// in both cases.
    pub async fn release(self) -> Result<i64, Error> {
        self.hold.release().await
    }
}
