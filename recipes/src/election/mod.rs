//! Leader election: campaigning, and the leadership guard.

mod latch;
mod lead;
mod observe;
mod priority;

use std::sync::Weak;
use std::time::Duration;

use baton_client::Get;
use futures_util::stream::BoxStream;

use crate::hold::{Hold, Kind, impl_guard};
use crate::mutex::{LockInfo, Waiter};
use crate::resource::{Recipe, Resource, client_for};
use crate::response::revision;
use crate::{Acquire, Baton, Error, Name, Token};

pub use latch::LeaderLatch;
pub use observe::{Leader, LeaderEvent, LeaderObserver};
pub use priority::Candidate;

/// An election, shared with every client that uses etcd's key layout. Cheap to clone.
///
/// Candidates lead in FIFO order. A leader stays until it resigns or its session ends.
#[derive(Clone, Debug)]
pub struct Election {
    baton: Baton,
    name: Name,
    max_hold: Option<Duration>,
    priority: Option<u16>,
}

impl Baton {
    /// Returns the election with this name. An invalid name is reported by the first request.
    pub fn election(&self, name: impl Into<Name>) -> Election {
        Election {
            baton: self.clone(),
            name: name.into(),
            max_hold: None,
            priority: None,
        }
    }
}

impl Election {
    fn client(&self) -> baton_client::Client {
        client_for(
            self.baton.client(),
            Resource::new(Recipe::Election, self.name.as_str()),
        )
    }

    /// Sets the [maximum hold time](Acquire::max_hold) of every term that is won through this handle. [`run`](Self::run) and
    /// [`latch`](Self::latch) then campaign again.
    #[must_use]
    pub fn max_hold(mut self, time: Duration) -> Self {
        self.max_hold = Some(time);
        self
    }

    /// Returns the name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Joins the election and waits until this candidate leads. Observers see `value`. A [resumed](crate::BatonBuilder::resume)
    /// session that is already a candidate keeps its position and gets this value. The wait
    /// continues through an outage, as in [`Mutex::lock`](crate::Mutex::lock).
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends or the key is removed during the wait; [`Error::TimedOut`]; [`Error::NameCollision`];
    /// [`Error::Invalid`] for an invalid name; [`Error::Client`] if the server rejects the request. No key is left behind in any of
    /// these cases.
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Acquire<Leadership> {
        let campaign = Acquire::new(&self.baton, &self.name, Kind::Election);
        let campaign = campaign.value(value).max_hold(self.max_hold);
        self.priority.into_iter().fold(campaign, Acquire::priority)
    }

    /// Like [`campaign`](Self::campaign), but returns `None` instead of waiting if the election has a leader.
    ///
    /// # Errors
    /// As [`campaign`](Self::campaign).
    pub async fn try_campaign(&self, value: impl AsRef<[u8]>) -> Result<Option<Leadership>, Error> {
        let hold = self.campaign(value).hold_if_free().await?;
        Ok(hold.map(Leadership::from))
    }

    /// Returns the leader; `None` if there is none.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no response.
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        self.name.check()?;
        let first = Get::prefix(self.name.prefix()).first_created();
        let mut response = self.client().get(first).await?;
        let revision = revision(response.header.as_ref());
        let first = response.kvs.pop();
        let Some(found) = first.filter(|first| self.name.session_of(first).is_some()) else {
            return Ok(None);
        };
        Ok(Some(Leader {
            candidate: Waiter::of(&self.name, found)?,
            revision,
        }))
    }

    /// Returns the leader and the waiting candidates, in order.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// As [`leader`](Self::leader).
    pub async fn candidates(&self) -> Result<Vec<Waiter>, Error> {
        self.name.check()?;
        let queue = LockInfo::read(&self.client(), &self.name).await?;
        Ok(queue.holder.into_iter().chain(queue.waiters).collect())
    }

    /// Returns a stream of the current leader and every later change. Changes in quick succession may be coalesced. The stream
    /// pauses while the server is unreachable, then reads the leader again.
    ///
    /// The stream ends only with an error. It needs no session, so it continues after this election's session has ended.
    /// You can drop it at any time.
    ///
    /// # Errors
    /// As the last item: [`Error::Invalid`] for an invalid name, [`Error::Client`] if the server rejects the request.
    pub fn observe(&self) -> BoxStream<'static, Result<LeaderEvent, Error>> {
        self.observer().into_stream()
    }
}

/// The guard of a leadership. Dropping it resigns in the background; [`resign`](Self::resign) also waits for that. It
/// dereferences to [`Grant`](crate::Grant).
#[derive(Debug)]
#[must_use = "the leader resigns immediately when this is dropped"]
pub struct Leadership {
    hold: Hold,
    /// The `Arc` in which [`Election::run`] shares this guard.
    shared: Weak<Self>,
}

impl_guard!(Leadership, resign, shared);

impl Leadership {
    /// Returns the fencing token of this leadership.
    pub fn term(&self) -> Token {
        self.token()
    }

    /// Publishes a new value to observers. Returns the revision.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::Stale`] or [`Error::Lost`] if this candidate no longer leads, in which case nothing was written.
    /// [`Error::Client`], whose outcome may be unknown.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.set_value(value).await
    }

    /// Ends this term from inside [`Election::run`], which drops its callback and campaigns again
    /// from the end of the queue. To end the campaign instead, return from the callback.
    pub async fn step_down(&self) {
        self.hold.end().await;
    }
}
