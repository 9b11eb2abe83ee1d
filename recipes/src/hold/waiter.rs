//! The line of waiters of a name, in etcd's layout, shared with every client that follows it.
//!
//! A waiter is the key `name/` + the session's lease in hex, bound to that lease. Its place is the revision
//! it was created at, and nothing else: whoever was created first holds. A waiter watches two keys: its
//! predecessor's, and its own. What a watch tells is a hint; who holds is decided by reading both at
//! one revision ([`spot`](crate::spot), which has the rules of other lines, too).
//!
//! # Several lines at once
//! An attempt may stand in several lines, and holds when its turn has come in all of them. Its keys are created by one
//! transaction. So of two such attempts one is before the other in every line they share, and they never wait for each
//! other.
//!
//! # A create that arrives late
//! A create whose answer is lost may arrive after the waiter it made the first time has come and gone, and
//! would leave a waiter behind that nobody waits for, alive for as long as the session is. So a session
//! has a key of its own, outside of every name; a create is conditional on the revision that key was changed
//! at; and the removal that ends an attempt with a create of unknown outcome changes it. Where every create
//! was answered, that costs a comparison.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use baton_client::mvccpb::{KeyValue, event::EventType};
use baton_client::pb::compare::CompareResult;
use baton_client::{
    BootInstant, Compare, Delete, Get, Notification, Outcome, Put, Txn, Watch, WatchError, Watcher,
    pb, prefix_end,
};
use bytes::Bytes;
use futures_util::future::{select_all, try_join_all};

use crate::answers::{reads, revision};
use crate::patience::passes;
use crate::session::{Retry, Shared};
use crate::spot::{Rule, Spot, Step};
use crate::succession::withdraw;
use crate::{Error, LossReason, Token};

/// A hold that is shorter than this is over before it would be worth a watch of its key.
const UNWATCHED: Duration = Duration::from_millis(5);

/// Time to find out why the key of a hold is gone, before the holder is told that it is.
const WHY: Duration = Duration::from_millis(200);

/// How an attempt begins.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Entry {
    /// It takes its place in line.
    Wait,
    /// It does so only if its turn comes at once.
    IfFree,
    /// It does so only if these hold.
    If(Vec<Compare>),
}

/// A waiter in line, or in several.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// The revision all its keys were created at.
    pub(crate) token: Token,
    /// At the revision `seen`.
    pub(crate) step: Step,
    pub(crate) seen: i64,
    /// Its turn had not come at once.
    has_waited: bool,
}

/// Why there is no place in line.
pub(crate) enum NoPlace {
    /// Others are there, and it was asked not to wait.
    Taken,
    /// Nobody wants it any more.
    Abandoned,
    Failed(Error),
}

impl From<Error> for NoPlace {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// A session's place in the line of one name, or of several: at most one at a time in each, kept so by the session's
/// [turns](Shared::turns).
pub(crate) struct Line {
    shared: Arc<Shared>,
    /// Never empty.
    spots: Vec<Spot>,
    /// A create was sent whose outcome was not told. It may arrive at any time.
    is_doubtful: bool,
    /// Watches of the waiter's own keys, from when they are first waited for.
    own: Vec<Watcher>,
}

impl Line {
    pub(crate) fn new(shared: Arc<Shared>, spots: Vec<Spot>) -> Self {
        Self {
            spots,
            is_doubtful: false,
            own: Vec::new(),
            shared,
        }
    }

    /// The keys of the waiter, in the order of its lines.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        self.spots.iter().map(|spot| &spot.key)
    }

    /// For the log.
    fn key(&self) -> &str {
        self.spots.first().map_or("", |spot| &spot.key)
    }

    /// Takes a place in line, or finds the one the session has already. `is_wanted` is asked before an attempt is
    /// repeated.
    ///
    /// After an error call [`leave`](Self::leave).
    pub(crate) async fn enter(
        &mut self,
        value: &Bytes,
        entry: &Entry,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Place, NoPlace> {
        let mut lost = self.shared.lost();
        let mut retry = Retry::new();
        loop {
            let conditions = match entry {
                Entry::Wait => Vec::new(),
                Entry::IfFree => self.conditions_of_free().await?,
                Entry::If(conditions) => conditions.clone(),
            };
            let expected = self.shared.marker();
            let txn = self.enter_txn(value, conditions, expected);
            let result = tokio::select! {
                biased;
                reason = &mut lost => {
                    self.is_doubtful = true;
                    return Err(Error::Lost(reason).into());
                }
                result = self.shared.client.txn(txn) => result,
            };
            match result {
                Ok(answer) if answer.succeeded => {
                    let entered = self.entered(answer);
                    self.is_doubtful |= entered.is_err();
                    let mut place = entered?;
                    if *entry != Entry::Wait {
                        // By its conditions, whatever else the session has there.
                        place.step = Step::Hold;
                    }
                    return Ok(place);
                }
                Ok(answer) => {
                    let seen = revision(answer.header.as_ref());
                    let mut reads = reads(answer);
                    let own: Vec<KeyValue> = reads
                        .by_ref()
                        .take(self.spots.len())
                        .filter_map(|mut kvs| kvs.pop())
                        .collect();
                    if own.len() == self.spots.len() && is_of_one_attempt(&own) {
                        let found = self.found(&own, value, seen).await;
                        // An error leaves no key, and here there is one.
                        self.is_doubtful |= found.is_err();
                        return found.map_err(NoPlace::from);
                    }
                    if !own.is_empty() {
                        // Some were removed, or stand there from before the session was resumed.
                        self.remove_attempt().await?;
                        continue;
                    }
                    let marker = reads.next().and_then(|mut kvs| kvs.pop());
                    let marker = marker.map_or(0, |marker| marker.mod_revision);
                    if *entry != Entry::Wait && marker == expected {
                        if *entry == Entry::IfFree && self.takes_a_look() && is_wanted() {
                            continue;
                        }
                        return Err(NoPlace::Taken);
                    }
                    self.shared.marker_seen(marker);
                }
                Err(error) => match error.outcome() {
                    Outcome::Unknown => {
                        tracing::debug!(key = self.key(), "a create has no answer: {error}");
                        self.is_doubtful = true;
                    }
                    Outcome::NotDone => {
                        if error.refusal().is_some_and(|it| it.is_lease_not_found()) {
                            self.shared.check_now();
                            return Err(Error::Lost(LossReason::Revoked).into());
                        }
                        if *entry != Entry::Wait || !passes(&error) {
                            return Err(Error::from(error).into());
                        }
                        tracing::debug!(key = self.key(), "a create was not done: {error}");
                    }
                },
            }
            if !is_wanted() {
                return Err(NoPlace::Abandoned);
            }
            retry.pause().await;
        }
    }

    fn enter_txn(&self, value: &Bytes, conditions: Vec<Compare>, marker: i64) -> Txn {
        let mut txn = Txn::new().when(self.shared.unchanged_since(marker));
        for condition in conditions {
            txn = txn.when(condition);
        }
        for spot in &self.spots {
            txn = txn.when(Compare::absent(&spot.key));
            if let Rule::Permits(permits) = &spot.rule {
                txn = txn.then(permits.set_first_limit());
            }
        }
        for read in self.spots.iter().flat_map(|spot| spot.reads(None)) {
            txn = txn.then(read);
        }
        for key in self.keys() {
            txn = txn
                .then(Put::new(key, value).lease(self.shared.id.lease()))
                .or_else(Get::key(key));
        }
        txn.or_else(self.shared.own_key())
    }

    /// Whether only a look tells if its turn comes at once.
    fn takes_a_look(&self) -> bool {
        let mut rules = self.spots.iter().map(|spot| &spot.rule);
        rules.any(|rule| matches!(rule, Rule::Permits(_)))
    }

    /// Under which its turn comes at once.
    async fn conditions_of_free(&mut self) -> Result<Vec<Compare>, NoPlace> {
        let mut conditions: Vec<_> = self.spots.iter().filter_map(Spot::is_free).collect();
        while self.takes_a_look() {
            let reads_now = self.spots.iter().flat_map(|spot| spot.reads(None));
            let txn = reads_now.fold(Txn::new(), Txn::then);
            let answer = self.shared.client.txn(txn).await.map_err(Error::from)?;
            let next = revision(answer.header.as_ref()) + 1;
            match self.decide(&mut reads(answer))? {
                Step::Hold => {}
                Step::Look => continue,
                Step::TooMany { limit } => return Err(self.too_many(limit).into()),
                Step::Watch(_) | Step::Gone => return Err(NoPlace::Taken),
            }
            for spot in &self.spots {
                if let Rule::Permits(permits) = &spot.rule {
                    let all = permits.semaphore();
                    let is_unchanged = Compare::mod_revision(all, CompareResult::Less, next);
                    conditions.push(is_unchanged.over(prefix_end(all)));
                }
            }
            break;
        }
        Ok(conditions)
    }

    fn entered(&mut self, answer: pb::TxnResponse) -> Result<Place, Error> {
        let seen = revision(answer.header.as_ref());
        let token = Token::from_revision(seen).ok_or_else(|| {
            baton_client::Error::Malformed("a transaction that put has no revision".to_owned())
        })?;
        let step = self.decide(&mut reads(answer))?;
        Ok(Place {
            token,
            has_waited: step != Step::Hold,
            step,
            seen,
        })
    }

    /// What it waits for in the first line where its turn has not come.
    fn decide(&mut self, found: &mut impl Iterator<Item = Vec<KeyValue>>) -> Result<Step, Error> {
        let mut step = Step::Hold;
        for spot in &mut self.spots {
            let next = spot.decide(found)?;
            if step == Step::Hold {
                step = next;
            }
        }
        Ok(step)
    }

    /// The session stands in line already: from an attempt whose answer was lost, or from before it was
    /// resumed.
    async fn found(&mut self, own: &[KeyValue], value: &Bytes, seen: i64) -> Result<Place, Error> {
        let created = own.first().map_or(0, |own| own.create_revision);
        let token = Token::from_revision(created).ok_or_else(|| {
            baton_client::Error::Malformed("a key was created at no revision".to_owned())
        })?;
        let mut place = Place {
            token,
            step: Step::Gone,
            seen,
            has_waited: true,
        };
        // Whoever made it may have sent another create. And it is this attempt's to remove, also if it fails here.
        self.is_doubtful = true;
        // Put again, it is one that somebody knows of: see `succession::withdraw`.
        if own
            .iter()
            .any(|own| own.value != *value || own.version == 1)
        {
            let mut txn = Txn::new();
            for key in self.keys() {
                txn = txn
                    .when(Compare::created_at(key, token.revision()))
                    .then(Put::new(key, value).lease(self.shared.id.lease()));
            }
            self.shared
                .txn_until_answered("to set a value", &txn)
                .await?;
        }
        self.look(&mut place, None).await?;
        Ok(place)
    }

    /// Reads what the waiter does next. Behind a revision that a watch has told of, the member that told it
    /// knows enough: a key that is gone at some revision does not come back, and whoever is first there
    /// was first. So no majority is asked, unless it is another member that answers, and behind.
    async fn look(&mut self, place: &mut Place, told: Option<i64>) -> Result<(), Error> {
        if let Some(told) = told
            && let Ok(answer) = self
                .shared
                .client
                .txn(self.look_txn(place.token, true))
                .await
            && revision(answer.header.as_ref()) >= told
        {
            return self.looked(place, answer);
        }
        let request = || self.shared.client.txn(self.look_txn(place.token, false));
        let answer = self.shared.until_answered("to look", request).await?;
        self.looked(place, answer)
    }

    fn look_txn(&self, token: Token, is_serializable: bool) -> Txn {
        let own = self.keys().map(|key| Get::key(key).keys_only());
        let others = self.spots.iter().flat_map(|spot| spot.reads(Some(token)));
        own.chain(others).fold(Txn::new(), |txn, get| {
            txn.then(if is_serializable {
                get.serializable()
            } else {
                get
            })
        })
    }

    fn looked(&mut self, place: &mut Place, answer: pb::TxnResponse) -> Result<(), Error> {
        place.seen = revision(answer.header.as_ref());
        let mut reads = reads(answer);
        let mut is_there = true;
        for own in reads.by_ref().take(self.spots.len()) {
            let created = own.first().map(|own| own.create_revision);
            is_there &= created == Some(place.token.revision());
        }
        place.step = match is_there {
            true => self.decide(&mut reads)?,
            false => Step::Gone,
        };
        Ok(())
    }

    /// How many stand before a place, in the longest of its lines.
    pub(crate) async fn ahead(&self, place: &Place) -> Result<u64, Error> {
        if place.step == Step::Hold {
            return Ok(0);
        }
        let mut most = 0;
        for spot in &self.spots {
            let read = Get::prefix(&spot.prefix)
                .max_create_revision(place.token.revision() - 1)
                .keys_only();
            let request = || self.shared.client.get(read.clone());
            let answer = self.shared.until_answered("to count", request).await?;
            let others: BTreeSet<_> = answer
                .kvs
                .iter()
                .map(|other| other.create_revision)
                .collect();
            most = most.max(others.len());
        }
        Ok(most as u64)
    }

    fn too_many(&self, limit: u32) -> Error {
        let wanted = self.spots.iter().find_map(|spot| match &spot.rule {
            Rule::Permits(permits) => Some(permits.wanted()),
            _ => None,
        });
        Error::TooManyPermits {
            wanted: wanted.unwrap_or_default(),
            limit,
        }
    }

    /// Waits until its turn has come in every line, and holds. May be dropped at any time; then
    /// [`leave`](Self::leave).
    ///
    /// # Errors
    /// [`Error::Lost`] if the key is removed, or the session ends; [`Error::TooManyPermits`].
    pub(crate) async fn wait(&mut self, place: &mut Place) -> Result<(), Error> {
        let mut retry = Retry::new();
        loop {
            let watch = match &place.step {
                Step::Hold => return Ok(()),
                Step::Gone => return Err(self.removed().await),
                Step::TooMany { limit } => return Err(self.too_many(*limit)),
                Step::Look => {
                    self.look(place, None).await?;
                    continue;
                }
                Step::Watch(watch) => watch.clone(),
            };
            match self.news(watch, place).await {
                Ok(told) => {
                    retry = Retry::new();
                    self.look(place, Some(told)).await?;
                }
                // The place is kept: it is the key, and the key is there.
                Err(error) => {
                    tracing::debug!(key = self.key(), "watching, once more: {error}");
                    self.own.clear();
                    if !matches!(error, WatchError::Compacted { .. }) {
                        retry.pause().await;
                    }
                    self.look(place, None).await?;
                }
            }
        }
    }

    /// Waits until the watch tells of something worth a look, or the waiter itself is gone. Gives the revision
    /// that was told.
    async fn news(&mut self, watch: Watch, place: &Place) -> Result<i64, WatchError> {
        let from = place.seen + 1;
        let client = self.shared.client.clone();
        let (others, own) = tokio::join!(client.watch(watch.from(from)), self.own_watches(from));
        let (mut others, own) = (others?, own?);
        loop {
            let told = tokio::select! {
                biased;
                told = next_of(own) => told?,
                told = others.next() => told?,
            };
            if is_news(&told) {
                return Ok(told.revision);
            }
        }
    }

    async fn own_watches(&mut self, from: i64) -> Result<&mut [Watcher], WatchError> {
        if self.own.is_empty() {
            let client = &self.shared.client;
            let watches = self.keys().map(|key| Watch::key(key).from(from).deletes());
            self.own = try_join_all(watches.map(|watch| client.watch(watch))).await?;
        }
        Ok(&mut self.own)
    }

    /// Puts the key again, as it is: the next in line is first now.
    async fn tell_next(&self, place: &Place) {
        let mut txn = Txn::new();
        for key in self.keys() {
            let mut put = Put::new(key, "");
            put.request.ignore_value = true;
            put.request.ignore_lease = true;
            txn = txn
                .when(Compare::created_at(key, place.token.revision()))
                .then(put);
        }
        let told = self.shared.txn_until_answered("to tell the next", &txn);
        if let Err(error) = told.await {
            tracing::debug!(
                key = self.key(),
                "the next hears of it when this is released: {error}"
            );
        }
    }

    /// Waits until the holder's key is removed. May be dropped at any time.
    pub(crate) async fn hold_ends(&mut self, place: &mut Place) -> LossReason {
        let mut lost = self.shared.lost();
        let ends = async {
            if place.has_waited && self.takes_a_look() {
                self.tell_next(place).await;
            }
            if self.own.is_empty() {
                tokio::time::sleep(UNWATCHED).await;
            }
            let mut retry = Retry::new();
            loop {
                let result = match self.own_watches(place.seen + 1).await {
                    Ok(own) => next_of(own).await,
                    Err(error) => Err(error),
                };
                match result {
                    // It was there at the revision the watch begins behind.
                    Ok(told) if is_news(&told) => return,
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(key = self.key(), "watching, once more: {error}");
                        self.own.clear();
                        if !matches!(error, WatchError::Compacted { .. }) {
                            retry.pause().await;
                        }
                        if self.look(place, None).await.is_ok() && place.step == Step::Gone {
                            return;
                        }
                    }
                }
            }
        };
        tokio::select! {
            biased;
            reason = &mut lost => return reason,
            () = ends => {}
        }
        // The holder has to stop now: it is told why if that is known soon.
        match tokio::time::timeout(WHY, self.removed()).await {
            Ok(Error::Lost(reason)) => reason,
            _ => LossReason::Removed,
        }
    }

    /// Why the key is gone: with its lease, or alone.
    async fn removed(&self) -> Error {
        let renewal = || self.shared.client.renew(self.shared.id.lease());
        match self
            .shared
            .until_answered("to ask for the lease", renewal)
            .await
        {
            Ok(Some(_)) => Error::Lost(LossReason::Removed),
            Ok(None) => {
                self.shared.check_now();
                Error::Lost(LossReason::Revoked)
            }
            Err(error) => error,
        }
    }

    /// Gives up the first of its keys, and keeps the others.
    ///
    /// # Errors
    /// [`Error::Lost`] if it was removed before, or the session ends.
    pub(crate) async fn give_up_first(&mut self, token: Token) -> Result<(), Error> {
        let first = self.spots.remove(0);
        self.own.clear();
        let mut txn = Txn::new()
            .when(Compare::created_at(&first.key, token.revision()))
            .then(Delete::key(&first.key));
        for key in self.keys() {
            txn = txn.or_else(Get::key(key).keys_only());
        }
        let request = || self.shared.client.txn(txn.clone());
        let answer = self.shared.until_settled(request).await?;
        // Another copy of this request may have done it; what is kept stands before everybody, too.
        let is_kept = |kvs: Vec<KeyValue>| {
            let created = kvs.first().map(|own| own.create_revision);
            created == Some(token.revision())
        };
        match answer.succeeded || reads(answer).all(is_kept) {
            true => Ok(()),
            false => Err(Error::Lost(LossReason::Removed)),
        }
    }

    /// Leaves the line, and comes back when nothing is left there, nor can come: of a place, or of an
    /// attempt at one. Gives the revision at which it was gone.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends before; all goes with it.
    pub(crate) async fn leave(&mut self, token: Option<Token>) -> Result<i64, Error> {
        self.own.clear();
        let started = BootInstant::now();
        let result = match token {
            Some(token) => self.remove(token).await,
            None if self.is_doubtful => self.remove_attempt().await,
            None => return Ok(0),
        };
        if let Err(error) = &result {
            tracing::debug!(
                key = self.key(),
                after = ?BootInstant::now().since(started),
                "removal left to the end of the lease: {error}"
            );
        }
        result
    }

    async fn remove(&mut self, token: Token) -> Result<i64, Error> {
        let is_doubtful = self.is_doubtful;
        let shared = self.shared.clone();
        let mut txn = self.remove_txn(token);
        let mut _turn = None;
        if is_doubtful {
            _turn = Some(shared.undoing().await);
            txn = txn.then(self.shared.change()).or_else(self.shared.change());
        }
        let request = || self.shared.client.txn(txn.clone());
        let answer = self.shared.until_settled(request).await?;
        let at = revision(answer.header.as_ref());
        if is_doubtful {
            self.shared.marker_seen(at);
            self.is_doubtful = false;
        }
        Ok(at)
    }

    /// Removes each key if it is still the one of this place.
    fn remove_txn(&self, token: Token) -> Txn {
        let remove = |spot: &Spot| {
            let txn = Txn::new()
                .when(Compare::created_at(&spot.key, token.revision()))
                .then(Delete::key(&spot.key));
            match &spot.rule {
                Rule::Permits(permits) => {
                    let slots = permits.delete_slots(token);
                    txn.then(slots.clone()).or_else(slots)
                }
                Rule::Candidate { leads } => txn.then(withdraw(&spot.key, leads)),
                _ => txn,
            }
        };
        match &self.spots[..] {
            [only] => remove(only),
            several => several.iter().map(remove).fold(Txn::new(), Txn::then),
        }
    }

    /// Removes what a create of unknown outcome left or will leave.
    async fn remove_attempt(&mut self) -> Result<i64, Error> {
        let shared = self.shared.clone();
        let _turn = shared.undoing().await;
        loop {
            // Conditional, so that a copy of this removal that arrives late removes nothing either.
            let expected = self.shared.marker();
            let txn = Txn::new()
                .when(self.shared.unchanged_since(expected))
                .then(self.shared.change())
                .or_else(self.shared.own_key());
            let txn = self.keys().map(Delete::key).fold(txn, Txn::then);
            let request = || self.shared.client.txn(txn.clone());
            let answer = self.shared.until_settled(request).await?;
            let at = revision(answer.header.as_ref());
            if answer.succeeded {
                self.shared.marker_seen(at);
                self.is_doubtful = false;
                return Ok(at);
            }
            let marker = reads(answer).next().and_then(|mut kvs| kvs.pop());
            let marker = marker.map_or(0, |marker| marker.mod_revision);
            self.shared.marker_seen(marker);
        }
    }
}

/// Whether all were created by one transaction.
fn is_of_one_attempt(own: &[KeyValue]) -> bool {
    own.iter()
        .all(|key| key.create_revision == own[0].create_revision)
}

async fn next_of(watchers: &mut [Watcher]) -> Result<Notification, WatchError> {
    if let [only] = watchers {
        return only.next().await;
    }
    select_all(watchers.iter_mut().map(|watcher| Box::pin(watcher.next())))
        .await
        .0
}

/// Whether a key was deleted, or put again. One that is new stands behind.
fn is_news(told: &Notification) -> bool {
    let delete = EventType::Delete as i32;
    told.events.iter().any(|event| {
        event.r#type == delete || event.kv.as_ref().is_some_and(|pair| pair.version > 1)
    })
}
