//! Double barriers: the reads, watches and cleanup around the state machine in [`baton_recipes_core::double_barrier`].

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::pb::TxnRequest;
use baton_client::{Get, Txn, Watch, WatchError, Watcher};
use baton_recipes_core::double_barrier::{EnterStep, Layout, LeaveStep, State, Until};
use parking_lot::Mutex as Lock;
use tokio::sync::OwnedSemaphorePermit;

use crate::deadline::{ALLOWANCE, Deadline, within};
use crate::dedup::{Lanes, TxnOutcome};
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, explain};
use crate::response::revision;
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};
use crate::session::Shared;
use crate::session::{Period, Running};
use crate::task::run_detached;
use crate::{Baton, Error, Lost, Session};

/// A barrier that synchronizes the start and the end of a computation: members enter once all have arrived, and continue once all
/// have left.
///
/// Each member has a unique name that it keeps across restarts, so that a restarted member can rejoin. The member's key is
/// deleted when its session ends. The barrier is reusable: when all members have left, one *generation* ends and the next begins.
///
/// A member that dies before all have arrived counts as missing again. A member that dies inside counts as having left, so that
/// it does not block the others. If it restarts while other members are still inside, it re-enters the same generation.
///
/// Cheap to clone. A session is one member at a time: while it is inside, a second [`enter`](Self::enter) waits.
#[derive(Clone)]
pub struct DoubleBarrier {
    baton: Baton,
    name: String,
    members: Members,
    me: String,
    lanes: Arc<Lanes>,
    lists_members: bool,
}

/// The state of one call that enters the barrier.
struct Inner {
    session: Session,
    name: String,
    layout: Layout,
    members: Members,
    me: String,
    lanes: Arc<Lanes>,
    /// The last state read, for reporting missing members if the server does not respond.
    last: Lock<State>,
}

impl fmt::Debug for DoubleBarrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DoubleBarrier")
            .field("name", &self.name)
            .field("me", &self.me)
            .finish_non_exhaustive()
    }
}

/// The members that a double barrier waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Members {
    /// This many members, with any names.
    Count(usize),
    /// Exactly these members. A timeout error can then name the missing ones.
    Named(Vec<String>),
}

impl From<usize> for Members {
    fn from(count: usize) -> Self {
        Self::Count(count)
    }
}

impl From<Vec<String>> for Members {
    fn from(names: Vec<String>) -> Self {
        Self::Named(names)
    }
}

impl From<&[&str]> for Members {
    fn from(names: &[&str]) -> Self {
        Self::Named(names.iter().map(|&name| name.to_owned()).collect())
    }
}

impl<const N: usize> From<[&str; N]> for Members {
    fn from(names: [&str; N]) -> Self {
        names.as_slice().into()
    }
}

impl Members {
    fn size(&self) -> usize {
        match self {
            Self::Count(count) => *count,
            Self::Named(names) => names.len(),
        }
    }

    fn check(&self, me: &str) -> Result<(), Error> {
        check_segment("member name", me)?;
        if self.size() == 0 {
            return Err(Error::Invalid(
                "a double barrier needs at least one member: specify the number of members or their names"
                    .to_owned(),
            ));
        }
        let Self::Named(names) = self else {
            return Ok(());
        };
        let mut seen = BTreeSet::new();
        for name in names {
            check_segment("member name", name)?;
            if !seen.insert(name) {
                return Err(Error::Invalid(format!(
                    "duplicate member name {name:?}: member names must be unique"
                )));
            }
        }
        if !names.iter().any(|name| name == me) {
            return Err(Error::Invalid(format!(
                "{me:?} is not one of the members {}: add it, or enter with one of these names",
                names.join(", ")
            )));
        }
        Ok(())
    }
}

/// The error of entering a double barrier.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnterError {
    /// Not all members arrived before the timeout. This member has withdrawn.
    #[error("timed out after {after:?}: {} of {size} members arrived ({}); missing: \
        {}", here.len(), here.join(", "), missing(absent, here.len(), *size))]
    TimedOut {
        /// The timeout.
        after: Duration,
        /// Number of members required.
        size: usize,
        /// The members that had arrived, in order, including this one.
        here: Vec<String>,
        /// The missing members; empty unless the members are named.
        absent: Vec<String>,
    },
    /// The other members expect a different member count.
    #[error(
        "this member expects {own} members, but the others expect {others}: all members must use the same size"
    )]
    Mismatch {
        /// The count that this member expects.
        own: usize,
        /// The count that the first member expects.
        others: usize,
    },
    /// The current generation is complete without this member.
    #[error(
        "the barrier is full with {} members ({}): there is no room for another member, and a restarted member must use its previous name",
        roster.len(), roster.join(", ")
    )]
    Full {
        /// The members of the current generation.
        roster: Vec<String>,
    },
    /// Another session entered under this member's name.
    #[error("another process entered as {member:?}: member names must be unique")]
    Replaced {
        /// The member's name.
        member: String,
    },
    /// The session ended, or a request failed.
    #[error(transparent)]
    Recipe(#[from] Error),
}

fn missing(absent: &[String], here: usize, size: usize) -> String {
    if absent.is_empty() {
        size.saturating_sub(here).to_string()
    } else {
        absent.join(", ")
    }
}

impl Baton {
    /// Returns a barrier that `members` enter and leave together. `me` is this member's name, which must be unique and stable
    /// across restarts.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a name is empty or contains a `/`, if there are no members, if one is named twice, or if
    /// `me` is not among the named members.
    pub fn double_barrier(
        &self,
        name: impl Into<String>,
        members: impl Into<Members>,
        me: impl Into<String>,
    ) -> Result<DoubleBarrier, Error> {
        let (name, members, me) = (name.into(), members.into(), me.into());
        check_segment("double barrier name", &name)?;
        members.check(&me)?;
        Ok(DoubleBarrier {
            baton: self.clone(),
            name,
            members,
            me,
            lanes: Arc::default(),
            lists_members: true,
        })
    }
}

impl DoubleBarrier {
    /// Enters without downloading the member list, so [`Inside::members`] is empty. The traffic of this member then does not grow
    /// with the size of the barrier.
    #[must_use]
    pub fn without_member_list(mut self) -> Self {
        self.lists_members = false;
        self
    }

    /// Waits until all members have arrived.
    ///
    /// Cancel safe: dropping the future withdraws the member.
    ///
    /// # Errors
    /// See [`EnterError`]. While the server is unreachable, the call keeps waiting for as long as the session lives.
    pub async fn enter(&self) -> Result<Inside, EnterError> {
        let entered = async { self.enter_with(&self.bind().await?).await };
        entered.await.map_err(|error| self.explain(error))
    }

    /// Names the barrier in an error.
    fn explain(&self, error: EnterError) -> EnterError {
        let EnterError::Recipe(error) = error else {
            return error;
        };
        let resource = Resource::new(Recipe::DoubleBarrier, &self.name);
        explain(error.naming(&self.name), self.baton.client(), &resource).into()
    }

    async fn bind(&self) -> Result<Arc<Inner>, Error> {
        Ok(Arc::new(Inner {
            session: self.baton.call_session().await?,
            name: self.name.clone(),
            layout: Layout::new(&self.name),
            members: self.members.clone(),
            me: self.me.clone(),
            lanes: self.lanes.clone(),
            last: Lock::default(),
        }))
    }

    async fn enter_with(&self, inner: &Arc<Inner>) -> Result<Inside, EnterError> {
        let (session, size) = (inner.session.shared(), inner.members.size());
        let mut key = MemberKey::new(inner.clone()).await?;
        let mut backoff = Backoff::new();
        loop {
            let (mut state, mut seen) = inner.read(self.lists_members).await?;
            if !self.lists_members && state.needs_roster(&inner.me, session.id.lease()) {
                (state, seen) = inner.read(true).await?;
            }
            if state.needs_all_members(&inner.me, size) {
                (state, seen) = inner.read_all().await?;
            }
            let own = state.own(&inner.me, session.id.lease());
            let registered = key.written.is_some();
            // A resumed session may be registered already.
            if let Some(own) = own {
                key.written = Some(own.mod_revision);
            }
            match state.enter_step(&inner.me, session.id.lease(), size, registered) {
                EnterStep::Register => {
                    key = run_detached(async move {
                        key.register(&state).await?;
                        Ok::<_, Error>(key)
                    })
                    .await?;
                }
                EnterStep::MarkReady { roster } => {
                    inner
                        .attempt(inner.layout.mark_ready(&state, &roster), &mut backoff)
                        .await?;
                }
                EnterStep::Announce => {
                    let announce = inner.layout.announce(&state);
                    inner.attempt(announce, &mut backoff).await?;
                }
                EnterStep::Finish => {
                    inner
                        .attempt(inner.layout.finish(&state), &mut backoff)
                        .await?
                }
                EnterStep::Entered => {
                    key.entered = Some(state.generation_revision);
                    let shutdown = &session.shutdown;
                    return Ok(Inside {
                        _in_use: shutdown.register_guard(self.name.as_str().into()),
                        period: session.period(),
                        key,
                        generation: state.generation,
                        roster: state
                            .ready
                            .filter(|_| self.lists_members)
                            .unwrap_or_default(),
                    });
                }
                EnterStep::Wait(until) => match inner.wait(&until, seen).await {
                    Ok(()) => backoff = Backoff::new(),
                    Err(error) => inner.watch_failed(error, &mut backoff).await?,
                },
                EnterStep::Mismatch { others } => {
                    return Err(EnterError::Mismatch { own: size, others });
                }
                EnterStep::Full { roster } => return Err(EnterError::Full { roster }),
                EnterStep::Replaced => {
                    return Err(EnterError::Replaced {
                        member: inner.me.clone(),
                    });
                }
            }
        }
    }

    /// Like [`enter`](Self::enter), with a timeout. The timeout error reports the missing members.
    ///
    /// # Errors
    /// The same as [`enter`](Self::enter), and [`EnterError::TimedOut`].
    pub async fn enter_within(&self, limit: Duration) -> Result<Inside, EnterError> {
        let entered = self.enter_in_time(limit).await;
        entered.map_err(|error| self.explain(error))
    }

    async fn enter_in_time(&self, limit: Duration) -> Result<Inside, EnterError> {
        let deadline = Some(Deadline::after(limit));
        let inner = &Deadline::bound(deadline, self.baton.client(), self.bind()).await?;
        tokio::select! {
            biased;
            entered = self.enter_with(inner) => return entered,
            _ = Deadline::passed(deadline) => {}
        }
        // Waiters do not watch every arrival, and in an outage they see none.
        within(ALLOWANCE, inner.session.client(), inner.read_all()).await?;
        let mut here: Vec<String> = {
            let last = inner.last.lock();
            last.members
                .iter()
                .map(|member| member.id.clone())
                .collect()
        };
        if !here.contains(&inner.me) {
            here.push(inner.me.clone());
        }
        let absent = match &inner.members {
            Members::Count(_) => Vec::new(),
            Members::Named(names) => {
                let here: BTreeSet<_> = here.iter().collect();
                let absent = names.iter().filter(|name| !here.contains(name));
                absent.cloned().collect()
            }
        };
        Err(EnterError::TimedOut {
            after: limit,
            size: inner.members.size(),
            here,
            absent,
        })
    }
}

/// The guard of a member that has entered. Dropping it leaves the barrier without waiting for the other members.
#[must_use = "the member leaves immediately when this is dropped"]
pub struct Inside {
    key: MemberKey,
    generation: u64,
    roster: Vec<String>,
    period: Arc<Period>,
    _in_use: Option<Running>,
}

impl fmt::Debug for Inside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inside")
            .field("name", &self.key.inner.name)
            .field("me", &self.key.inner.me)
            .field("generation", &self.generation)
            .finish_non_exhaustive()
    }
}

impl Inside {
    /// Returns the generation number, counting from 0.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the members of this generation, in arrival order. Empty after [`DoubleBarrier::without_member_list`].
    pub fn members(&self) -> &[String] {
        &self.roster
    }

    /// Resolves when the session has ended. The other members then count this member as having left.
    pub fn lost(&self) -> Lost {
        self.period.lost_by_deadline()
    }

    /// Leaves the barrier, and waits until all other members have left or died.
    ///
    /// If the future is dropped early, the member still leaves in the background. For a timeout, use `tokio::time::timeout`.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended, [`Error::Client`] if the server rejects a request.
    pub async fn leave(mut self) -> Result<(), Error> {
        let left = self.leave_together().await;
        left.map_err(|error| error.naming(&self.key.inner.name))
    }

    async fn leave_together(&mut self) -> Result<(), Error> {
        let inner = self.key.inner.clone();
        let session = inner.session.shared();
        let (layout, me) = (&inner.layout, &inner.me);
        let written = self.key.written.unwrap_or_default();
        let generation_revision = self.key.entered.unwrap_or_default();
        let mut backoff = Backoff::new();
        loop {
            let (state, seen) = inner.read(false).await?;
            let request = match state.leave_step(me, session.id.lease(), generation_revision) {
                LeaveStep::Done => {
                    self.key.written = None;
                    return Ok(());
                }
                LeaveStep::MarkLeft => layout.mark_left(&state, me, written),
                LeaveStep::Leave => layout.leave(&state, me, written),
                LeaveStep::LeaveAsLast => layout.leave_as_last(&state, me, written),
                LeaveStep::Finish => layout.finish(&state),
                LeaveStep::Wait(member) => {
                    match inner.wait(&Until::Gone(member), seen).await {
                        Ok(()) => backoff = Backoff::new(),
                        Err(error) => inner.watch_failed(error, &mut backoff).await?,
                    }
                    continue;
                }
            };
            inner.attempt(request, &mut backoff).await?;
        }
    }
}

/// RAII guard of a member's key, created before the key is written. Dropping it deletes the key in the background.
struct MemberKey {
    inner: Arc<Inner>,
    /// Mod revision of the key, once it is written.
    written: Option<i64>,
    /// The `generation_revision` of the generation that the member has entered, if any.
    entered: Option<i64>,
    /// Held until the key is cleaned up, so that the session's next `enter` starts only after that.
    turn: Option<OwnedSemaphorePermit>,
}

impl MemberKey {
    async fn new(inner: Arc<Inner>) -> Result<Self, Error> {
        let session = inner.session.shared();
        session.live().await?;
        let turns = session.turns(&String::from_utf8_lossy(&inner.layout.member(&inner.me)).into());
        let mut lost = session.lost();
        let turn = tokio::select! {
            biased;
            reason = &mut lost => return Err(Error::lost(reason)),
            turn = turns.acquire_owned() => turn.ok(),
        };
        Ok(Self {
            inner,
            written: None,
            entered: None,
            turn,
        })
    }

    /// Writes the key, unless the generation has changed since `state` was read.
    async fn register(&mut self, state: &State) -> Result<(), Error> {
        let inner = &self.inner;
        let session = inner.session.shared();
        let request =
            inner
                .layout
                .register(state, &inner.me, inner.members.size(), session.id.lease());
        if let TxnOutcome::Done(revision) = inner.lanes.run(session, Txn { request }, true).await? {
            self.written = Some(revision);
        }
        Ok(())
    }
}

impl Drop for MemberKey {
    fn drop(&mut self) {
        let Some(written) = self.written else {
            return;
        };
        let inner = self.inner.clone();
        let txn = Txn {
            request: inner.layout.withdraw(&inner.me, written, self.entered),
        };
        let turn = self.turn.take();
        self.inner.session.shared().spawn(async move {
            let session = inner.session.shared();
            let request = || session.client.txn(txn.clone());
            if let Err(error) = session.settle_until(session.abandoned(), request).await {
                let key = inner.layout.member(&inner.me);
                tracing::debug!(
                    key = &*String::from_utf8_lossy(&key),
                    "cannot delete the member key; it expires with the session: {error}"
                );
            }
            drop(turn);
        });
    }
}

impl Inner {
    fn session(&self) -> &Shared {
        self.session.shared()
    }

    /// Reads the [part of the state](Layout::read) that concerns this member, and returns it with the revision of the read.
    async fn read(&self, roster: bool) -> Result<(State, i64), Error> {
        let client = self.session.client();
        let read = || {
            let request = self.layout.read(&self.me, roster);
            client.txn(Txn { request })
        };
        let response = self.session().retry("read barrier state", read).await?;
        let state = self.remember(State::parse_read(&self.layout, &response))?;
        Ok((state, revision(response.header.as_ref())))
    }

    /// Like [`read`](Self::read), for the whole state.
    async fn read_all(&self) -> Result<(State, i64), Error> {
        let client = self.session.client();
        let all = || client.get(Get::prefix(self.layout.prefix()));
        let response = self.session().retry("read barrier state", all).await?;
        let state = self.remember(State::parse(&self.layout, &response.kvs))?;
        Ok((state, revision(response.header.as_ref())))
    }

    fn remember(&self, parsed: Result<State, &KeyValue>) -> Result<State, Error> {
        let state = parsed.map_err(|pair| {
            let key = String::from_utf8_lossy(&pair.key);
            baton_client::Error::Malformed(format!(
                "{key} is not a valid double barrier key: delete it"
            ))
        })?;
        *self.last.lock() = state.clone();
        Ok(state)
    }

    /// Sends a transaction once. Its outcome does not matter, because the caller always reads the state again.
    async fn attempt(&self, request: TxnRequest, backoff: &mut Backoff) -> Result<(), Error> {
        match self.session.client().txn(Txn { request }).await {
            Ok(_) => Ok(()),
            Err(error) if is_transient(&error) => {
                tracing::debug!(barrier = self.name, "reading the barrier again: {error}");
                backoff.pause().await;
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Backs off after a transient watch error, so that the caller can read and watch again. Returns a permanent error.
    async fn watch_failed(&self, error: WatchError, backoff: &mut Backoff) -> Result<(), Error> {
        if !is_transient_watch(&error) {
            return Err(watch_failure(error).into());
        }
        tracing::debug!(barrier = self.name, "reading the barrier again: {error}");
        backoff.pause().await;
        Ok(())
    }

    /// Waits for the event `until` after the revision `seen`. Also returns `Ok` when the session ends; the next read reports
    /// that.
    async fn wait(&self, until: &Until, seen: i64) -> Result<(), WatchError> {
        let from = seen + 1;
        let put = |key| Watch::key(key).from(from).puts().progress();
        let gone = |id: &str| {
            let key = self.layout.member(id);
            Watch::key(key).from(from).deletes().progress()
        };
        let (one, other) = match until {
            Until::AnyChange => {
                let all = Watch::prefix(self.layout.prefix()).from(from).progress();
                (all, None)
            }
            Until::ReadyOrGone(id) => (gone(id), Some(put(self.layout.ready()))),
            Until::AnnouncedOrChanged(id) => {
                let changed = Watch::key(self.layout.member(id)).from(from).progress();
                (changed, Some(put(self.layout.announcement())))
            }
            Until::FinishedOrGone(id) => (gone(id), Some(put(self.layout.generation()))),
            Until::Gone(id) => (gone(id), None),
        };
        let client = self.session.client();
        let mut one = client.watch_until_disconnect(one).await?;
        let mut other = match other {
            Some(other) => Some(client.watch_until_disconnect(other).await?),
            None => None,
        };
        let either = async {
            match &mut other {
                Some(other) => next_event(other).await,
                None => std::future::pending().await,
            }
        };
        let mut lost = self.session.shared().lost();
        tokio::select! {
            biased;
            _ = &mut lost => Ok(()),
            event = next_event(&mut one) => event,
            event = either => event,
        }
    }
}

/// Waits for an event, skipping progress notifications.
async fn next_event(watcher: &mut Watcher) -> Result<(), WatchError> {
    while watcher.next().await?.events.is_empty() {}
    Ok(())
}
