//! A session's waiter in one or more wait queues, using only etcd's transactions and watches.
//!
//! The waiter watches its own keys and its blocker. A watch event is only a hint: the decision to hold always comes from a read
//! at one revision ([`step`]). A waiter in several queues creates its keys in one transaction, and holds when it has acquired in
//! all of them.
//!
//! # Delayed creates
//!
//! A create whose response was lost can still arrive after its waiter has come and gone. It would leave an orphan key that blocks
//! the queue for as long as the session lives. To prevent that, every create is conditional on the mod revision of the session's
//! own key, the *marker*, and the cleanup after a create with an unknown outcome rewrites that key. When no response is lost,
//! this costs one comparison.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use baton_client::mvccpb::{KeyValue, event::EventType};
use baton_client::{
    BootInstant, Compare, Delete, Get, Notification, Outcome, Put, Txn, Watch, WatchError, Watcher,
    pb,
};
use baton_recipes_core::wait_queue::txn::put_again;
use baton_recipes_core::wait_queue::{self, Position, Rule, election, semaphore};
use bytes::Bytes;
use futures_util::future::{select_all, try_join_all};

use super::step::{self, Step};
use crate::response::{reads, revision};
use crate::retry::{Backoff, is_transient};
use crate::session::Shared;
use crate::{Error, LossReason, Token};

/// Delay before a holder watches its key, which saves the watch for short holds.
const WATCH_DELAY: Duration = Duration::from_millis(5);

/// Maximum time spent finding out why a holder's key is gone before the holder is notified.
const LOSS_REASON_TIMEOUT: Duration = Duration::from_millis(200);

/// The result of deleting a waiter's keys.
struct Removal {
    /// A revision at which the keys were gone.
    revision: i64,
    /// Whether it is certain that something else had deleted one of them before.
    was_gone: bool,
}

/// The condition for joining the queues.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Entry {
    /// Join unconditionally.
    Wait,
    /// Join only if that acquires at once.
    IfFree,
    /// Join only if these conditions hold.
    If(Vec<Compare>),
}

/// The state of a waiter that has joined.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// Create revision of all its keys.
    pub(super) token: Token,
    /// The next step, as of the revision `seen`.
    pub(super) step: Step,
    pub(super) seen: i64,
    /// The last revision at which another hold is known to have blocked it, or else its token.
    pub(super) blocked_at: i64,
    /// Whether it failed to acquire at once.
    has_waited: bool,
}

/// Why a waiter did not join.
pub(super) enum EnterError {
    /// The conditions of its [`Entry`] do not hold.
    Taken,
    /// The caller has gone.
    Abandoned,
    Failed(Error),
}

impl From<Error> for EnterError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// A session's waiter. Its reservation ensures that no other waiter uses the same keys.
pub(super) struct Waiter {
    shared: Arc<Shared>,
    /// Never empty.
    positions: Vec<Position>,
    /// A create with an unknown outcome may still arrive.
    has_unknown_create: bool,
    /// Watches on the waiter's own keys, opened on first use.
    own: Vec<Watcher>,
}

impl Waiter {
    pub(super) fn new(shared: Arc<Shared>, positions: Vec<Position>) -> Self {
        Self {
            positions,
            has_unknown_create: false,
            own: Vec::new(),
            shared,
        }
    }

    /// Returns the waiter's key in each queue.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.positions.iter().map(|position| &position.key)
    }

    /// Returns the first key, for logging.
    fn key(&self) -> &str {
        self.keys()
            .next()
            .and_then(|key| str::from_utf8(key).ok())
            .unwrap_or_default()
    }

    /// Joins the queues, or resumes the session's existing keys. Checks `is_wanted` before each retry.
    ///
    /// After an error call [`leave`](Self::leave).
    pub(super) async fn enter(
        &mut self,
        value: &Bytes,
        entry: &Entry,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Progress, EnterError> {
        let mut lost = self.shared.lost();
        let mut backoff = Backoff::new();
        let mut conflicts = 0;
        loop {
            let conditions = match entry {
                Entry::Wait => Vec::new(),
                Entry::IfFree => self.if_free(conflicts).await?,
                Entry::If(conditions) => conditions.clone(),
            };
            let expected = self.shared.marker();
            let txn = self.enter_txn(value, conditions, expected);
            let result = tokio::select! {
                biased;
                reason = &mut lost => {
                    self.has_unknown_create = true;
                    return Err(Error::lost(reason).into());
                }
                result = self.shared.client.txn(txn) => result,
            };
            match result {
                Ok(response) if response.succeeded => {
                    let entered = self.entered(response);
                    self.has_unknown_create |= entered.is_err();
                    let mut progress = entered?;
                    if *entry != Entry::Wait && !self.is_semaphore() {
                        // The conditions imply that it holds, even if the session has older keys in the queue.
                        progress.step = Step::Hold;
                    }
                    while progress.step == Step::Reread {
                        let refreshed = self.refresh(&mut progress, None).await;
                        self.has_unknown_create |= refreshed.is_err();
                        refreshed?;
                    }
                    return Ok(progress);
                }
                Ok(response) => {
                    let seen = revision(response.header.as_ref());
                    let mut reads = reads(response);
                    let own: Vec<KeyValue> = reads
                        .by_ref()
                        .take(self.positions.len())
                        .filter_map(|mut kvs| kvs.pop())
                        .collect();
                    if own.len() == self.positions.len() && is_from_one_txn(&own) {
                        let resumed = self.resume(&own, value, seen).await;
                        // The keys exist, so `leave` must delete them even after an error.
                        self.has_unknown_create |= resumed.is_err();
                        return resumed.map_err(EnterError::from);
                    }
                    if !own.is_empty() {
                        // Only some keys exist, or they date from before the session was resumed.
                        self.remove_attempt().await?;
                        continue;
                    }
                    let marker = reads.next().and_then(|mut kvs| kvs.pop());
                    let marker = marker.map_or(0, |marker| marker.mod_revision);
                    if *entry != Entry::Wait && marker == expected {
                        if *entry == Entry::IfFree && self.is_semaphore() && is_wanted() {
                            conflicts += 1;
                            continue;
                        }
                        return Err(EnterError::Taken);
                    }
                    self.shared.marker_seen(marker);
                    // Every cleanup that is already queued would cancel the retry, too.
                    drop(self.shared.marker_lock().await);
                }
                Err(error) => match error.outcome() {
                    Outcome::Unknown => {
                        tracing::debug!(
                            key = self.key(),
                            "no response to the enqueue request: {error}"
                        );
                        self.has_unknown_create = true;
                    }
                    Outcome::NotDone => {
                        if error.refusal().is_some_and(|it| it.is_lease_not_found()) {
                            self.shared.check_now();
                            return Err(Error::lost(LossReason::Revoked).into());
                        }
                        if *entry != Entry::Wait || !is_transient(&error) {
                            return Err(Error::from(error).into());
                        }
                        tracing::debug!(key = self.key(), "the enqueue request failed: {error}");
                    }
                },
            }
            if !is_wanted() {
                return Err(EnterError::Abandoned);
            }
            backoff.pause().await;
        }
    }

    /// Records that [`enter`](Self::enter) was dropped, so that its create may still arrive.
    pub(super) fn abandon_create(&mut self) {
        self.has_unknown_create = true;
    }

    fn enter_txn(&self, value: &Bytes, conditions: Vec<Compare>, marker: i64) -> Txn {
        let entry = wait_queue::Entry {
            positions: &self.positions,
            lease: self.shared.id.lease(),
            value,
        };
        let conditions = conditions.into_iter().map(|it| it.compare);
        let reads = self.positions.iter().flat_map(|it| step::reads(it, None));
        let request = entry.for_client(marker, conditions, reads.map(|it| it.request));
        Txn { request }
    }

    fn is_semaphore(&self) -> bool {
        self.positions.iter().any(|it| it.request().is_some())
    }

    /// Returns conditions under which the waiter acquires at once. For a semaphore this takes a read, and the conditions only make
    /// it likely: see [`semaphore::Request::if_room`].
    async fn if_free(&mut self, conflicts: u32) -> Result<Vec<Compare>, EnterError> {
        let mut conditions: Vec<_> = self.positions.iter().filter_map(step::if_free).collect();
        while self.is_semaphore() {
            let reads_now = self
                .positions
                .iter()
                .flat_map(|position| step::reads(position, None));
            let txn = reads_now.fold(Txn::new(), Txn::then);
            let response = self.shared.client.txn(txn).await.map_err(Error::from)?;
            let seen = revision(response.header.as_ref());
            let results: Vec<_> = reads(response).collect();
            let taken = step::permits_taken(&results);
            match self.decide(&mut results.into_iter())? {
                Step::Hold => {}
                Step::Reread => continue,
                Step::TooMany(request) => return Err(too_many(request).into()),
                Step::Watch(_) | Step::Gone => return Err(EnterError::Taken),
            }
            let if_room = self.positions.iter().filter_map(|position| {
                let request = position.request()?;
                request.if_room(&position.name(), taken, seen, conflicts)
            });
            conditions.extend(if_room.map(|compare| Compare { compare }));
            break;
        }
        Ok(conditions)
    }

    fn entered(&mut self, response: pb::TxnResponse) -> Result<Progress, Error> {
        let seen = revision(response.header.as_ref());
        let token = Token::from_revision(seen).ok_or_else(|| {
            baton_client::Error::Malformed(
                "the response to a write transaction has no revision".to_owned(),
            )
        })?;
        let step = self.decide(&mut reads(response))?;
        Ok(Progress {
            token,
            blocked_at: seen,
            has_waited: step != Step::Hold,
            step,
            seen,
        })
    }

    /// Returns the step for the first queue in which the waiter has not acquired.
    fn decide(&mut self, results: &mut impl Iterator<Item = Vec<KeyValue>>) -> Result<Step, Error> {
        let mut step = Step::Hold;
        for position in &mut self.positions {
            let next = step::decide(position, results)?;
            if step == Step::Hold {
                step = next;
            }
        }
        Ok(step)
    }

    /// Resumes keys that exist already, from an attempt whose response was lost or from before the session was resumed.
    async fn resume(
        &mut self,
        own: &[KeyValue],
        value: &Bytes,
        seen: i64,
    ) -> Result<Progress, Error> {
        let created = own.first().map_or(0, |own| own.create_revision);
        let token = Token::from_revision(created).ok_or_else(|| {
            baton_client::Error::Malformed("a key has no create revision".to_owned())
        })?;
        let mut progress = Progress {
            token,
            step: Step::Gone,
            seen,
            blocked_at: created,
            has_waited: true,
        };
        // The keys' creator may have another create in flight, and this attempt must delete the keys even if it fails here.
        self.has_unknown_create = true;
        // Rewriting a key acknowledges a handover: see `election::withdraw`.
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
            self.shared.retry_txn("set value", &txn).await?;
        }
        self.refresh(&mut progress, None).await?;
        Ok(progress)
    }

    /// Reads the next step. After a watch event at revision `notified`, a serializable read at that revision or later suffices:
    /// deleted keys do not return, so a waiter that is first then stays first. Only a lagging member forces a linearizable read.
    async fn refresh(
        &mut self,
        progress: &mut Progress,
        notified: Option<i64>,
    ) -> Result<(), Error> {
        if let Some(notified) = notified
            && let Ok(response) = self
                .shared
                .client
                .txn(self.refresh_txn(progress.token, true))
                .await
            && revision(response.header.as_ref()) >= notified
        {
            return self.apply_refresh(progress, response);
        }
        let request = || {
            self.shared
                .client
                .txn(self.refresh_txn(progress.token, false))
        };
        let response = self.shared.retry("read wait queue", request).await?;
        self.apply_refresh(progress, response)
    }

    fn refresh_txn(&self, token: Token, is_serializable: bool) -> Txn {
        let own = self.keys().map(|key| Get::key(key).keys_only());
        let others = self
            .positions
            .iter()
            .flat_map(|position| step::reads(position, Some(token)));
        own.chain(others).fold(Txn::new(), |txn, get| {
            txn.then(if is_serializable {
                get.serializable()
            } else {
                get
            })
        })
    }

    fn apply_refresh(
        &mut self,
        progress: &mut Progress,
        response: pb::TxnResponse,
    ) -> Result<(), Error> {
        progress.seen = revision(response.header.as_ref());
        let mut reads = reads(response);
        let mut exists = true;
        for own in reads.by_ref().take(self.positions.len()) {
            let created = own.first().map(|own| own.create_revision);
            exists &= created == Some(progress.token.revision());
        }
        progress.step = match exists {
            true => self.decide(&mut reads)?,
            false => Step::Gone,
        };
        Ok(())
    }

    /// Returns a linearizable read that succeeds if all of the waiter's keys exist.
    pub(super) fn exists_txn(&self, token: Token) -> Txn {
        self.keys().fold(Txn::new(), |txn, key| {
            txn.when(Compare::created_at(key, token.revision()))
                .then(Get::key(key).keys_only())
        })
    }

    /// Returns the number of waiters ahead in the longest queue.
    pub(super) async fn ahead(&self, progress: &Progress) -> Result<u64, Error> {
        if progress.step == Step::Hold {
            return Ok(0);
        }
        let mut longest = 0;
        for position in &self.positions {
            let read = Get::range(&position.queue.0, &position.queue.1)
                .max_create_revision(progress.token.revision() - 1)
                .keys_only();
            let request = || self.shared.client.get(read.clone());
            let response = self.shared.retry("count waiters", request).await?;
            let others: BTreeSet<_> = response
                .kvs
                .iter()
                .map(|other| other.create_revision)
                .collect();
            longest = longest.max(others.len());
        }
        Ok(longest as u64)
    }

    /// Waits until the waiter has acquired in every queue. If the future is dropped, call [`leave`](Self::leave).
    ///
    /// # Errors
    /// [`Error::Lost`] if the key is removed, or the session ends; [`Error::TooManyPermits`].
    pub(super) async fn wait(&mut self, progress: &mut Progress) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            let watch = match &progress.step {
                Step::Hold => return Ok(()),
                Step::Gone => return Err(self.removal_error().await),
                Step::TooMany(request) => return Err(too_many(*request)),
                Step::Reread => {
                    self.refresh(progress, None).await?;
                    continue;
                }
                Step::Watch(watch) => watch.clone(),
            };
            progress.blocked_at = progress.seen;
            match self.next_change(watch, progress).await {
                Ok(notified) => {
                    let event = notified.events.iter().find_map(|it| it.kv.as_ref());
                    progress.blocked_at = event.map_or(progress.seen, |it| it.mod_revision);
                    backoff = Backoff::new();
                    self.refresh(progress, Some(notified.revision)).await?;
                }
                // The position is not lost: it depends only on the key.
                Err(error) => {
                    tracing::debug!(key = self.key(), "retrying watch: {error}");
                    self.own.clear();
                    if !matches!(error, WatchError::Compacted { .. }) {
                        backoff.pause().await;
                    }
                    self.refresh(progress, None).await?;
                }
            }
        }
    }

    /// Waits for a relevant event on `watch` or on the waiter's own keys.
    async fn next_change(
        &mut self,
        watch: Watch,
        progress: &Progress,
    ) -> Result<Notification, WatchError> {
        let from = progress.seen + 1;
        let client = self.shared.client.clone();
        let (others, own) = tokio::join!(
            client.watch_until_disconnect(watch.from(from)),
            self.own_watches(from)
        );
        let (mut others, own) = (others?, own?);
        loop {
            let notified = tokio::select! {
                biased;
                notified = next_of(own) => notified?,
                notified = others.next() => notified?,
            };
            if is_change(&notified) {
                return Ok(notified);
            }
        }
    }

    async fn own_watches(&mut self, from: i64) -> Result<&mut [Watcher], WatchError> {
        if self.own.is_empty() {
            let client = &self.shared.client;
            let watches = self.keys().map(|key| Watch::key(key).from(from).deletes());
            self.own =
                try_join_all(watches.map(|watch| client.watch_until_disconnect(watch))).await?;
        }
        Ok(&mut self.own)
    }

    /// Rewrites a permit holder's key, which tells its successor that it is now the first waiter.
    async fn wake_successor(&self, progress: &Progress) {
        let request = put_again(&self.positions[0].key, progress.token.revision());
        let txn = Txn { request };
        let notified = self.shared.retry_txn("notify next waiter", &txn);
        if let Err(error) = notified.await {
            tracing::debug!(
                key = self.key(),
                "cannot notify the next waiter; the release will wake it: {error}"
            );
        }
    }

    /// Waits until the hold is lost. Cancel safe.
    pub(super) async fn hold_ends(&mut self, progress: &mut Progress) -> LossReason {
        let mut lost = self.shared.lost();
        let ends = async {
            if progress.has_waited && self.is_semaphore() {
                self.wake_successor(progress).await;
            }
            if self.own.is_empty() {
                tokio::time::sleep(WATCH_DELAY).await;
            }
            let mut backoff = Backoff::new();
            loop {
                let result = match self.own_watches(progress.seen + 1).await {
                    Ok(own) => next_of(own).await,
                    Err(error) => Err(error),
                };
                match result {
                    // The key existed at the revision before the watch started, so this is its deletion.
                    Ok(notified) if is_change(&notified) => return,
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(key = self.key(), "retrying watch: {error}");
                        self.own.clear();
                        if !matches!(error, WatchError::Compacted { .. }) {
                            backoff.pause().await;
                        }
                        if self.refresh(progress, None).await.is_ok() && progress.step == Step::Gone
                        {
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
        self.removal_reason().await
    }

    /// Returns why a holder's key is gone. The holder must stop now, so the exact reason is worth only a short wait.
    async fn removal_reason(&self) -> LossReason {
        match tokio::time::timeout(LOSS_REASON_TIMEOUT, self.removal_error()).await {
            Ok(Error::Lost { reason, .. }) => reason,
            _ => {
                self.shared.check_now();
                LossReason::Removed
            }
        }
    }

    /// Finds out whether the key was deleted alone or with its lease.
    async fn removal_error(&self) -> Error {
        let renewal = || self.shared.client.renew(self.shared.id.lease());
        match self.shared.retry("check lease", renewal).await {
            Ok(Some(_)) => Error::lost(LossReason::Removed),
            Ok(None) => {
                self.shared.check_now();
                Error::lost(LossReason::Revoked)
            }
            Err(error) => error,
        }
    }

    /// Deletes the first key and keeps the others.
    ///
    /// # Errors
    /// [`Error::Lost`] if it was removed before, or the session ends.
    pub(super) async fn release_first(&mut self, token: Token) -> Result<(), Error> {
        let first = self.positions.remove(0);
        self.own.clear();
        let mut txn = Txn::new()
            .when(Compare::created_at(&first.key, token.revision()))
            .then(Delete::key(&first.key));
        for key in self.keys() {
            txn = txn.or_else(Get::key(key).keys_only());
        }
        let request = || self.shared.client.txn(txn.clone());
        let response = self.shared.until_settled(request).await?;
        // A duplicate of this request may have deleted the key. The remaining keys have the same create revision, so they still
        // hold.
        let is_kept = |kvs: Vec<KeyValue>| {
            let created = kvs.first().map(|own| own.create_revision);
            created == Some(token.revision())
        };
        match response.succeeded || reads(response).all(is_kept) {
            true => Ok(()),
            false => Err(Error::lost(LossReason::Removed)),
        }
    }

    /// Like [`leave`](Self::leave) for a holder, whose watch may not have reported a loss yet.
    ///
    /// # Errors
    /// Also [`Error::Lost`] if a key was already gone.
    pub(super) async fn release(&mut self, token: Token) -> Result<i64, Error> {
        self.own.clear();
        let removal = self.remove(token).await?;
        match removal.was_gone {
            true => Err(Error::lost(self.removal_reason().await)),
            false => Ok(removal.revision),
        }
    }

    /// Deletes the waiter's keys and cancels any create in flight. Returns a revision at which the keys were gone.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is [abandoned](Shared::abandoned) first.
    pub(super) async fn leave(&mut self, token: Option<Token>) -> Result<i64, Error> {
        self.own.clear();
        let started = BootInstant::now();
        let result = match token {
            Some(token) => self.remove(token).await.map(|removal| removal.revision),
            None if self.has_unknown_create => self.remove_attempt().await,
            None => return Ok(0),
        };
        if let Err(error) = &result {
            tracing::debug!(
                key = self.key(),
                after = ?BootInstant::now().since(started),
                "cannot delete the key; it expires with the lease: {error}"
            );
        }
        result
    }

    async fn remove(&mut self, token: Token) -> Result<Removal, Error> {
        let has_unknown_create = self.has_unknown_create;
        let shared = self.shared.clone();
        let mut txn = self.remove_txn(token);
        let mut _turn = None;
        if has_unknown_create {
            _turn = Some(shared.marker_lock().await);
            txn = txn
                .then(self.shared.bump_marker())
                .or_else(self.shared.bump_marker());
        }
        let mut attempts = 0;
        let request = || {
            attempts += 1;
            self.shared.client.txn(txn.clone())
        };
        let response = shared.settle_until(shared.abandoned(), request).await?;
        let at = revision(response.header.as_ref());
        if has_unknown_create {
            self.shared.marker_seen(at);
            self.has_unknown_create = false;
        }
        let is_refused = |op: &pb::ResponseOp| matches!(&op.response, Some(pb::response_op::Response::ResponseTxn(txn)) if !txn.succeeded);
        let was_missing = match self.positions.len() {
            1 => !response.succeeded,
            _ => response.responses.iter().any(is_refused),
        };
        Ok(Removal {
            revision: at,
            // After a retry, an earlier attempt may have deleted the keys.
            was_gone: was_missing && attempts == 1,
        })
    }

    /// Deletes each key that still has this create revision.
    fn remove_txn(&self, token: Token) -> Txn {
        let remove = |position: &Position| {
            let mut txn = Txn::new()
                .when(Compare::created_at(&position.key, token.revision()))
                .then(Delete::key(&position.key));
            if position.request().is_some() {
                let slots = Delete::key(semaphore::slots_key(&position.name(), token.revision()));
                txn = txn.then(slots.clone()).or_else(slots);
            } else if position.rule == Rule::Candidate
                && let Some(leader) = position.leader()
            {
                txn.request
                    .success
                    .push(election::withdraw(&position.key, &leader.key));
            }
            txn
        };
        match &self.positions[..] {
            [only] => remove(only),
            several => several.iter().map(remove).fold(Txn::new(), Txn::then),
        }
    }

    /// Deletes any keys of a create with an unknown outcome, and cancels that create.
    async fn remove_attempt(&mut self) -> Result<i64, Error> {
        let shared = self.shared.clone();
        let _turn = shared.marker_lock().await;
        loop {
            // Conditional, so that a delayed duplicate of this request has no effect either.
            let expected = self.shared.marker();
            let txn = Txn::new()
                .when(self.shared.if_marker_is(expected))
                .then(self.shared.bump_marker())
                .or_else(self.shared.get_marker());
            let txn = self.keys().map(Delete::key).fold(txn, Txn::then);
            let request = || self.shared.client.txn(txn.clone());
            let response = shared.settle_until(shared.abandoned(), request).await?;
            let at = revision(response.header.as_ref());
            if response.succeeded {
                self.shared.marker_seen(at);
                self.has_unknown_create = false;
                return Ok(at);
            }
            let marker = reads(response).next().and_then(|mut kvs| kvs.pop());
            let marker = marker.map_or(0, |marker| marker.mod_revision);
            self.shared.marker_seen(marker);
        }
    }
}

fn too_many(semaphore::Request { wanted, limit }: semaphore::Request) -> Error {
    let name = String::new();
    Error::TooManyPermits {
        name,
        wanted,
        limit,
    }
}

/// Whether one transaction created all these keys.
fn is_from_one_txn(own: &[KeyValue]) -> bool {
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

/// Whether a key was deleted or rewritten. A new key is behind the waiter and cannot affect it.
fn is_change(notified: &Notification) -> bool {
    let delete = EventType::Delete as i32;
    notified.events.iter().any(|event| {
        event.r#type == delete || event.kv.as_ref().is_some_and(|pair| pair.version > 1)
    })
}
