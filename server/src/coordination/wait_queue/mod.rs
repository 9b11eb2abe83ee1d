//! Standing in line: what locks, elections and semaphores are made of.
//!
//! Whoever wants something called `name` has a key `name/<lease>` and holds it while no key of the
//! directory `name/` was created earlier. The create revision is the place in line and the fencing token,
//! and the lease ends the hold. Clients that do all this by themselves, with transactions and watches,
//! stand in the same lines. Those who share something have other keys, and other rules ([`Spot`]).
//!
//! ```text
//! enter   propose: create the key if it is missing ---------> applied: first? -> held
//! wait    state: own key gone? -> expired   nobody in the way? -> held
//!         else wait for the deletion of its own key or of the one in its way (`wakes.rs`), look again
//! leave   the last call of a key has it removed (stays.rs, cleaner.rs)
//! ```
//!
//! A hand-over costs the commit of the deletion and an answer: the apply loop wakes the successor, whose
//! turn it is by the state as applied here. That state may be behind, but whoever was first in it was
//! first at that revision; that a hold may end at any time by its lease is true of every hold.
//!
//! # Several lines at once
//! The keys are created by one transaction. So of two that want some of the same one is before the other
//! in every line they share, and they never wait for each other.
//!
//! # When the caller goes away
//!
//! The caller's future owns no proposal. A task of its own makes the key and does not rest before it
//! knows what became of it; the caller only waits for the task's answer, which carries a [`Stay`]. If
//! nobody takes the answer, or whoever has it is dropped, the stay is dropped, and the key is removed.

mod change_listener;
mod cleaner;
mod deadlock;
mod election;
mod enqueue;
mod foreign_keys;
mod idle_leases;
mod key_refs;
mod position;
mod requests;
mod revision_age;
mod semaphore;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_state_machine::{Archive, EventKind, KeyRange, State};
use bytes::Bytes;
use tokio::sync::{Notify, OwnedMutexGuard, mpsc, oneshot};

use crate::base::chaos::{Mutant, planted};
use crate::base::core_thread;
use crate::core::proposal::ITSELF;
use crate::core::scan::ScanError;
use crate::core::{Core, ProposeError};
use enqueue::Entrance;
use revision_age::Times;
use semaphore::Turnstiles;

pub use baton_state_machine::place as key;
pub use baton_state_machine::reserved::{RESERVED, candidates, release_request, taken_over};
pub use change_listener::News;
pub use deadlock::Wait;
pub use election::priority_of;
use foreign_keys::Strays;
pub use key_refs::{Claim, Stay, Stays};
pub use position::{READERS, Rule, Spot};
pub use requests::{
    delete, delete_if_created, first_created, found, if_created, if_modified, op, put_again,
    put_if_created,
};
pub use semaphore::{limit_key, limit_of, permits_of, semaphore};

/// Keys whose history is looked at under one hold of the state's lock.
const HISTORY_STEP: usize = 512;

/// Where calls of this member stand in line. Cheap to clone.
#[derive(Clone)]
pub struct Line {
    core: Core,
    stays: Arc<Stays>,
    strays: Arc<Strays>,
    turnstiles: Arc<Turnstiles>,
    times: Arc<Times>,
    /// Leases of calls that are over.
    over: mpsc::UnboundedSender<i64>,
}

/// A place in line, or in several.
#[derive(Debug)]
pub struct Place {
    /// The creation of its keys: the place in line, and the fencing token of the hold.
    pub create_revision: i64,
    /// The revision at which they were found or made.
    pub entered_at: i64,
    /// Nobody stood before it then. Known only of one that wants to be alone in one line.
    pub is_first: bool,
    /// Never empty.
    spots: Vec<Spot>,
    /// Dropped, the keys are removed, if nothing says otherwise.
    stays: Vec<Stay>,
    /// Told once somebody waits for its turn and finds that it has not come.
    waits: Notify,
}

/// Why there is no place in line, or its turn never comes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPlace {
    /// It was not made.
    #[error(transparent)]
    Failed(#[from] ProposeError),
    /// Of several keys some are there already.
    #[error("it is in one of these lines already")]
    InLine,
    /// Its conditions do not hold.
    #[error("its conditions do not hold")]
    NotNow,
    /// The key is gone: its lease ended, or somebody deleted it.
    #[error("session is expired")]
    Expired,
    /// There are fewer permits than it wants.
    #[error("there are fewer permits than that")]
    TooManyPermits,
    /// Somebody stored a limit that is no number.
    #[error("the limit of the semaphore is no number")]
    NoLimit,
    /// What it waits for cannot be read.
    #[error(transparent)]
    Unread(#[from] ScanError),
}

impl Place {
    /// One that was tried and not made: the last in each of its lines.
    pub fn tried(spots: Vec<Spot>) -> Self {
        Self {
            create_revision: i64::MAX - 1,
            entered_at: 0,
            is_first: false,
            spots,
            stays: Vec::new(),
            waits: Notify::new(),
        }
    }

    /// Its keys, in the order of its lines.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.spots.iter().map(|spot| &spot.key)
    }

    /// The first of them.
    pub fn key(&self) -> &Bytes {
        &self.spots[0].key
    }

    /// The keys stay: a client was told that it holds them.
    pub fn keep(&self) {
        self.stays.iter().for_each(Stay::keep);
    }

    /// Whether it is that of a candidate who waits to lead.
    pub fn is_candidacy(&self) -> bool {
        self.spots[0].rule == Rule::Kept
    }

    /// Returns once it is known that its turn has not come yet, if somebody waits for that.
    pub async fn has_to_wait(&self) {
        self.waits.notified().await;
    }

    fn is_there(&self, state: &State) -> bool {
        self.keys()
            .all(|key| state.create_revision(key) == Some(self.create_revision))
    }
}

impl Line {
    /// The line over `core`, and the work of removing keys, to be run for as long as it is used.
    pub fn new(core: Core) -> (Self, impl Future<Output = ()>) {
        let (removals, to_remove) = mpsc::unbounded_channel();
        let (over, to_end) = mpsc::unbounded_channel();
        let stays = Stays::new(removals, core.stopping());
        let clean = cleaner::run(core.clone(), to_remove);
        let end = idle_leases::run(core.clone(), to_end);
        let line = Self {
            core,
            stays,
            strays: Arc::default(),
            turnstiles: Arc::default(),
            times: Arc::default(),
            over,
        };
        let (core, times) = (line.core.clone(), Arc::clone(&line.times));
        let work = async move {
            tokio::select! {
                ((), ()) = async { tokio::join!(clean, end) } => {}
                never = times.follow(&core) => match never {},
            }
        };
        (line, work)
    }

    /// Makes the keys of `lease` in these lines, with `value` in them. If they are there already, they
    /// keep their place and get the value, or keep that too if there is none to give.
    ///
    /// Returns once the outcome is known, however long that takes. Dropped before, the keys are removed as
    /// soon as they can be.
    ///
    /// # Errors
    /// It was refused, or the member is stopping.
    pub async fn enter(
        &self,
        caller: &Caller,
        spots: Vec<Spot>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Place, NoPlace> {
        self.pass(self.entrance(caller, spots, lease, value)).await
    }

    /// The same for a call that lasts as long as its hold: when it leaves, the keys are removed, also if they were there before or
    /// somebody writes them.
    ///
    /// # Errors
    /// The same.
    pub async fn enter_for_call(
        &self,
        caller: &Caller,
        spots: Vec<Spot>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Place, NoPlace> {
        let entrance = Entrance {
            is_own: true,
            ..self.entrance(caller, spots, lease, value)
        };
        self.pass(entrance).await
    }

    /// The same for one that would not wait. Unless its turn comes at once, it makes no keys: until they were removed, they would
    /// be in the way of all who try after it. One that has a place already goes on with it, wherever that is.
    ///
    /// A candidate leads at once or not at all: its place is that of the leader.
    ///
    /// # Errors
    /// The same, or others are in the way.
    pub async fn try_for_call(
        &self,
        caller: &Caller,
        spots: Vec<Spot>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Place, NoPlace> {
        if self.is_in(&spots) {
            return self.enter_for_call(caller, spots, lease, value).await;
        }
        let is_free: Vec<_> = spots.iter().flat_map(Spot::is_free).collect();
        let is_semaphore = |spot: &&Spot| matches!(spot.rule, Rule::Permits { .. });
        let semaphore = spots.iter().find(is_semaphore).cloned();
        let leads = |spot: Spot| election::leads_of(&spot.key).unwrap_or(spot);
        let spots: Vec<_> = spots.into_iter().map(leads).collect();
        loop {
            let mut conditions = is_free.clone();
            if let Some(spot) = &semaphore {
                conditions.push(self.are_left(spot).await?);
            }
            let entrance = Entrance {
                conditions,
                is_own: true,
                ..self.entrance(caller, spots.clone(), lease, value.clone())
            };
            match self.pass(entrance).await {
                // Something has changed since it looked how many permits are left.
                Err(NoPlace::NotNow) if semaphore.is_some() => {}
                entered => return entered,
            }
        }
    }

    /// Whether somebody has one of these places.
    pub fn is_in(&self, spots: &[Spot]) -> bool {
        let state = self.core.state().read();
        let mut keys = spots.iter().map(|spot| &spot.key);
        keys.any(|key| state.create_revision(key).is_some())
    }

    fn entrance(
        &self,
        caller: &Caller,
        spots: Vec<Spot>,
        lease: i64,
        value: Option<Bytes>,
    ) -> Entrance {
        Entrance {
            core: self.core.clone(),
            caller: caller.clone(),
            stays: Arc::clone(&self.stays),
            with: spots
                .iter()
                .filter_map(semaphore::set_first_limit)
                .collect(),
            spots,
            lease,
            value,
            conditions: Vec::new(),
            is_own: false,
        }
    }

    async fn pass(&self, entrance: Entrance) -> Result<Place, NoPlace> {
        let keys = entrance.spots.iter().map(|spot| spot.key.clone());
        let stays = keys.map(|key| self.stays.join(key)).collect();
        let (mut caller, entered) = oneshot::channel();
        tokio::spawn(core_thread::patient(async move {
            let place = entrance.pass(stays, &mut caller).await;
            // Nobody there to take the place: it goes with its stay.
            let _ = caller.send(place);
        }));
        let stopped = Err(NoPlace::Failed(ProposeError::Stopped));
        entered.await.unwrap_or(stopped)
    }

    /// Goes on with keys of a call on another member, if they are there: that one doesn't remove them any more. Call it before
    /// they are written again.
    ///
    /// # Errors
    /// It was refused, or the outcome is unknown.
    pub async fn take_over(
        &self,
        keys: impl Iterator<Item = Bytes>,
        lease: i64,
    ) -> Result<(), ProposeError> {
        let keys: Vec<Bytes> = keys.collect();
        let is_there = {
            let state = self.core.state().read();
            keys.iter().any(|key| state.create_revision(key).is_some())
        };
        if !is_there {
            return Ok(());
        }
        self.say_taken_over(keys.iter(), lease).await.map(drop)
    }

    /// Writes what [`taken_over`] names for each of these keys. Gives the revision.
    ///
    /// # Errors
    /// It was refused, or the outcome is unknown.
    pub async fn say_taken_over(
        &self,
        keys: impl Iterator<Item = &Bytes>,
        lease: i64,
    ) -> Result<i64, ProposeError> {
        let put = |key| {
            op(Request::RequestPut(PutRequest {
                key: taken_over(key),
                lease,
                ..PutRequest::default()
            }))
        };
        let txn = TxnRequest {
            success: keys.map(put).collect(),
            ..TxnRequest::default()
        };
        Ok(self.core.propose(ITSELF, txn).await?.revision)
    }

    /// How long ago a revision was made, at least.
    pub fn since(&self, revision: i64) -> Duration {
        self.times.since(revision)
    }

    /// The revision since which the place that was taken at `create_revision` is the first of its line, as far as history goes
    /// back.
    pub fn first_since(&self, directory: &KeyRange, create_revision: i64) -> i64 {
        let core = &self.core;
        let (mut scan, _pin) = {
            let state = core.state().read();
            let from = (create_revision + 1).max(state.compact_revision() + 1);
            let scan = state.begin_history(directory, from, state.revision());
            let pin = core.pins().pin(scan.oldest());
            (scan, pin)
        };
        while !scan.step(&core.state().read(), HISTORY_STEP) {}
        let view = core.history().view();
        let deletions = scan.finish().into_iter().rev();
        let mut deletions = deletions.filter(|event| event.kind == EventKind::Delete);
        // Those who came later and have left do not count.
        let last = deletions.find(|event| {
            let before = event.prev.map(|prev| view.read(prev));
            before.is_some_and(|before| before.create_revision < create_revision)
        });
        last.filter(|_| !view.torn())
            .map_or(create_revision, |event| event.rev.main)
    }

    /// How many stand before `place`, in the longest of its lines.
    pub fn ahead(&self, place: &Place) -> usize {
        let state = self.core.state().read();
        let ahead = |spot: &Spot| match spot.rule {
            Rule::Kept => election::ahead(&state, spot),
            _ => state.ahead(&spot.directory, place.create_revision),
        };
        place.spots.iter().map(ahead).max().unwrap_or_default()
    }

    /// Waits for the turn of a caller among those of this member that change this key. Dropped, it is over.
    pub async fn turn(&self, key: &Bytes) -> (OwnedMutexGuard<()>, Stay) {
        let stay = self.stays.join(key.clone());
        let turn = stay.turn().lock_owned().await;
        (turn, stay)
    }

    /// Has a key removed that was made elsewhere, when the result is dropped.
    pub fn own(&self, key: &Bytes, claim: Claim) -> Stay {
        let mut stay = self.stays.join(key.clone());
        stay.entered(claim);
        stay
    }

    /// Defers the removal of a key by calls of this member until the result is dropped.
    pub fn retain(&self, key: &Bytes) -> Stay {
        self.stays.join(key.clone())
    }

    /// Has a lease ended that was granted for a call, once nothing is held by it.
    pub fn end_session(&self, lease: i64) {
        // It fails only when the member is gone already.
        let _ = self.over.send(lease);
    }

    /// Returns once one of these keys is gone, which were created at `create_revision`.
    pub async fn gone(&self, keys: &[Bytes], create_revision: i64) {
        loop {
            let wake = {
                let state = self.core.state().read();
                let is_there = |key| state.create_revision(key) == Some(create_revision);
                if !keys.iter().all(|key| is_there(key)) {
                    return;
                }
                self.core.wakes().register(keys)
            };
            wake.woken().await;
        }
    }

    /// Returns once the turn of `place` has come, with the revision that made it so as far as it can be
    /// told: that of the deletion, where the holder left right before it, and else that at which it was
    /// found. Safe to drop half-way.
    ///
    /// # Errors
    /// Its key is gone, at once when it goes; or its turn can never come.
    pub async fn wait(&self, place: &Place) -> Result<i64, NoPlace> {
        if let [spot] = &place.spots[..]
            && let Rule::Permits { wanted, limit } = spot.rule
        {
            return Box::pin(self.wait_for_permits(place, spot, wanted, limit)).await;
        }
        let created = place.create_revision;
        let mut freed_at = None;
        loop {
            let (wake, directory, behind_holder) = {
                let state = self.core.state().read();
                if !place.is_there(&state) && !planted(Mutant::LockUnchecked) {
                    return Err(NoPlace::Expired);
                }
                let mut lines = place.spots.iter();
                let in_the_way = lines.find_map(|spot| Some((spot, spot.before(&state, created)?)));
                let Some((spot, before)) = in_the_way else {
                    return Ok(freed_at.unwrap_or_else(|| state.revision()));
                };
                let before_key = Bytes::copy_from_slice(before);
                let keys: Vec<_> = place.keys().cloned().chain([before_key]).collect();
                let behind_holder = state.first_created(&spot.directory) == Some(before);
                let wake = self.core.wakes().register(keys);
                (wake, &spot.directory, behind_holder)
            };
            place.waits.notify_one();
            // What was told of may be the deletion of an older key of that name.
            let told = tokio::select! {
                biased;
                told = wake.woken() => told,
                never = self.strays.watch_for(&self.core, directory) => match never {},
            };
            freed_at = told.filter(|at| behind_holder && *at > created);
            if planted(Mutant::LockOutOfOrder)
                && let Some(at) = told
            {
                return Ok(at);
            }
        }
    }
}
