//! The task that owns an ephemeral key: it renews the lease, watches the key and repairs it.
//!
//! Only the first write takes the key from another lease. An owner that has been replaced waits until the key is deleted, so two
//! live owners never take turns overwriting it.

use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::mvccpb::event::EventType;
use baton_client::pb::compare::CompareResult;
use baton_client::{
    BootInstant, Client, Compare, Error as ClientError, Get, Notification, Put, Txn, Watch,
    WatchError, Watcher,
};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use crate::Baton;
use crate::labels::is_denied;
use crate::response::revision;
use crate::retry::{Backoff, OUTAGE, is_transient};
use crate::session::{HealthReporter, ShutdownDelay, revoke};
use crate::timer::Alarm;

/// How long to wait for the watch to deliver the events that preceded the deletion of the key.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a service instance or a group member is listed, as far as its process knows. The value does not change while no server
/// is reachable. Every change is also logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Listing {
    /// The key is stored.
    Listed,
    /// The instance is listed, but an operator has drained it.
    Drained,
    /// The key was deleted or overwritten, or its lease expired. It is being written again.
    Restoring,
    /// Another process has registered with the same ID. The key is written again when that registration ends.
    Replaced,
    /// The registration has ended, or its handle was shut down.
    Closed,
}

/// The value of an ephemeral key.
pub(crate) trait Content: Send + Sync + 'static {
    fn encode(&self) -> Bytes;

    /// Learns from a value that another client wrote without detaching the lease. Returns whether that value may stay.
    fn accept_edit(&mut self, _value: &[u8]) -> bool {
        true
    }

    /// Learns from the value of another registration of the key.
    fn inherit(&mut self, _value: &[u8]) {}

    fn is_drained(&self) -> bool {
        false
    }
}

impl Content for Bytes {
    fn encode(&self) -> Bytes {
        self.clone()
    }
}

type Reply = oneshot::Sender<Result<(), ClientError>>;

pub(super) enum Command<C> {
    Update(Box<dyn FnOnce(&mut C) + Send>, Reply),
    End(Reply),
}

pub(super) struct Keeper<C> {
    client: Client,
    key: String,
    what: String,
    content: C,
    /// Stored with each lease, as a session's label is.
    label: Option<String>,
    ttl: Duration,
    lease: Option<i64>,
    /// The granted TTL, which can exceed the requested one.
    granted_ttl: Duration,
    /// When the last successful renewal was sent.
    renewed: BootInstant,
    /// The lease of the last successful write, which may have ended since. `None` before the first one.
    written_lease: Option<i64>,
    /// The values that this task has stored or tried to store since another client last wrote the key.
    sent: Vec<Bytes>,
    /// Last known mod revision of the key, or 0 if it is missing.
    mod_revision: i64,
    /// The revision up to which changes of the key have been handled.
    revision: i64,
    watcher: Option<Watcher>,
    /// Whether the watch may have missed a change.
    needs_read: bool,
    needs_write: bool,
    listing: watch::Sender<Listing>,
    /// Whether a problem has been logged, and its end has not.
    is_reported: bool,
    health: HealthReporter,
    /// Callers to notify once the key is written.
    waiting: Vec<Reply>,
    /// Created by the task, because an alarm belongs to the runtime that creates it.
    alarm: Option<Alarm>,
    backoff: Backoff,
    /// Slows down the repairs of a key that another client keeps deleting.
    repair_backoff: Backoff,
}

impl<C: Content> Keeper<C> {
    pub(super) fn new(
        baton: &Baton,
        client: Client,
        key: String,
        what: String,
        content: C,
        ttl: Duration,
    ) -> (Self, watch::Receiver<Listing>) {
        let (listing, receiver) = watch::channel(Listing::Restoring);
        let keeper = Self {
            client,
            key,
            what,
            content,
            label: baton.lease_label(),
            ttl,
            lease: None,
            granted_ttl: ttl,
            renewed: BootInstant::now(),
            written_lease: None,
            sent: Vec::new(),
            mod_revision: 0,
            revision: 0,
            watcher: None,
            needs_read: false,
            needs_write: true,
            listing,
            is_reported: false,
            health: baton.health_reporter(),
            waiting: Vec::new(),
            alarm: None,
            backoff: Backoff::new(),
            repair_backoff: Backoff::new(),
        };
        (keeper, receiver)
    }

    /// Keeps the key until it is ended. `running` delays the handle's shutdown.
    pub(super) async fn run(
        mut self,
        baton: Baton,
        running: ShutdownDelay,
        mut commands: mpsc::UnboundedReceiver<Command<C>>,
    ) {
        let reply = loop {
            tokio::select! {
                biased;
                () = baton.closed() => break None,
                command = commands.recv() => match command {
                    Some(Command::Update(change, reply)) => {
                        change(&mut self.content);
                        self.needs_write = true;
                        self.waiting.push(reply);
                    }
                    Some(Command::End(reply)) => break Some(reply),
                    None => break None,
                },
                () = self.keep() => {}
            }
        };
        self.watcher = None;
        self.waiting.clear();
        self.health.clear();
        self.set_listing(Listing::Closed);
        let over = BootInstant::now().plus(self.granted_ttl);
        let ended = match self.lease {
            Some(lease) => revoke(&self.client, lease, over).await,
            None => Ok(()),
        };
        drop(running);
        if let Some(reply) = reply {
            let _ = reply.send(ended);
            return;
        }
        // An owner that ends the key after the shutdown gets the shutdown's result.
        while let Some(command) = commands.recv().await {
            if let Command::End(reply) = command {
                let _ = reply.send(ended.clone());
            }
        }
    }

    /// Takes the most urgent step, and pauses if it fails. Cancel safe.
    async fn keep(&mut self) {
        let is_replaced = self.listing() == Listing::Replaced;
        if is_replaced {
            self.reply(&Ok(()));
        }
        let is_due = self.renewal_due().remaining().is_zero();
        let result = match self.lease {
            Some(lease) if is_due => self.renew(lease).await,
            _ if self.needs_read => self.read().await,
            _ if self.needs_write && !is_replaced => self.write().await,
            _ => self.watch().await,
        };
        let Err(error) = result else { return };
        tracing::debug!(key = self.key, "retrying key registration: {error}");
        if !is_transient(&error) {
            // The caller of the first write gets the error and gives up.
            if self.written_lease.is_some() && !std::mem::replace(&mut self.is_reported, true) {
                tracing::warn!(target: OUTAGE, "cannot keep {} registered ({error}); retrying", self.what);
            }
            self.health.fail(error.clone().into());
            self.reply(&Err(error));
        }
        self.backoff.pause().await;
    }

    fn reply(&mut self, result: &Result<(), ClientError>) {
        for reply in self.waiting.drain(..) {
            let _ = reply.send(result.clone());
        }
    }

    fn renewal_due(&self) -> BootInstant {
        self.renewed.plus(self.granted_ttl / 3)
    }

    async fn renew(&mut self, lease: i64) -> Result<(), ClientError> {
        match self.client.renew_hedged(lease, self.granted_ttl).await? {
            Some(renewal) => {
                self.renewed = renewal.sent;
                self.repair_backoff = Backoff::new();
            }
            None => self.lease_ended(),
        }
        Ok(())
    }

    fn lease_ended(&mut self) {
        self.lease = None;
        self.needs_read = true;
        self.needs_write = true;
    }

    async fn read(&mut self) -> Result<(), ClientError> {
        let response = self.client.get(&*self.key).await?;
        self.found(response.kvs.first(), revision(response.header.as_ref()))
            .await;
        self.needs_read = false;
        Ok(())
    }

    /// Writes the key with a compare-and-swap on its mod revision, so that the write overwrites neither a later one nor an
    /// operator's drain.
    async fn write(&mut self) -> Result<(), ClientError> {
        let lease = match self.lease {
            Some(lease) => lease,
            None => {
                let sent = BootInstant::now();
                let granted = self.client.grant(self.ttl, 0).await?;
                self.renewed = sent;
                let seconds = u64::try_from(granted.ttl).unwrap_or(0).max(1);
                self.granted_ttl = Duration::from_secs(seconds);
                *self.lease.insert(granted.id)
            }
        };
        let value = self.content.encode();
        if !self.sent.contains(&value) {
            self.sent.push(value.clone());
        }
        let unchanged = Compare::mod_revision(&self.key, CompareResult::Equal, self.mod_revision);
        let mut txn = Txn::new()
            .when(unchanged)
            .then(Put::new(&self.key, &value).lease(lease))
            .or_else(Get::key(&self.key));
        let label = self
            .label
            .as_ref()
            .filter(|_| self.written_lease != Some(lease));
        if let Some(label) = label {
            txn = txn.then(Put::new(keys::session(lease), label).lease(lease));
        }
        let response = match self.client.txn(txn).await {
            // A registration needs no permission for session keys.
            Err(error) if label.is_some() && is_denied(&error) => {
                self.label = None;
                return Ok(());
            }
            Err(error) if error.refusal().is_some_and(|it| it.is_lease_not_found()) => {
                self.lease_ended();
                return Ok(());
            }
            response => response?,
        };
        let revision = revision(response.header.as_ref());
        if !response.succeeded {
            self.found(pairs(&response, 0).first(), revision).await;
            return Ok(());
        }
        (self.mod_revision, self.revision) = (revision, revision);
        self.written_lease = Some(lease);
        self.sent = vec![value];
        self.needs_write = false;
        self.health.clear();
        self.set_listed();
        self.reply(&Ok(()));
        Ok(())
    }

    /// Waits for a change of the key or for the next renewal.
    async fn watch(&mut self) -> Result<(), ClientError> {
        let due = self.renewal_due();
        let is_listed = self.listing() != Listing::Replaced;
        let result = match &mut self.watcher {
            None => {
                let watch = Watch::key(&self.key).from(self.revision + 1).progress();
                let opened = self.client.watch(watch).await;
                opened.map(|watcher| self.watcher = Some(watcher))
            }
            Some(watcher) => {
                if is_listed && std::mem::take(&mut self.is_reported) {
                    tracing::info!(target: OUTAGE, "{} is registered again", self.what);
                }
                self.backoff = Backoff::new();
                self.health.clear();
                let alarm = self.alarm.get_or_insert_with(Alarm::new);
                let next = tokio::select! {
                    biased;
                    next = watcher.next() => next,
                    () = alarm.at(due), if self.lease.is_some() => return Ok(()),
                };
                next.map(|notification| self.apply(&notification))
            }
        };
        match result {
            Ok(()) if self.listing() == Listing::Restoring => self.repair_backoff.pause().await,
            Ok(()) => {}
            Err(error) => {
                (self.watcher, self.needs_read) = (None, true);
                if let WatchError::Failed(error) = error {
                    return Err(error);
                }
                self.repair_backoff.pause().await;
            }
        }
        Ok(())
    }

    fn apply(&mut self, notification: &Notification) {
        for event in &notification.events {
            if let Some(pair) = &event.kv
                && pair.mod_revision > self.revision
            {
                self.revision = pair.mod_revision;
                self.observe((event.r#type() == EventType::Put).then_some(pair));
            }
        }
    }

    /// Handles the result of a read at `revision`, and restarts the watch from there.
    async fn found(&mut self, pair: Option<&KeyValue>, revision: i64) {
        if pair.is_none() && revision > self.revision {
            // The instance may have been drained before its lease expired, which only the key's history shows.
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, self.watch_until_deleted()).await;
        }
        self.observe(pair);
        (self.revision, self.watcher) = (revision, None);
    }

    async fn watch_until_deleted(&mut self) -> Result<(), WatchError> {
        while self.mod_revision != 0 {
            let notification = match &mut self.watcher {
                Some(watcher) => watcher.next().await?,
                None => {
                    let watch = Watch::key(&self.key).from(self.revision + 1);
                    self.watcher = Some(self.client.watch(watch).await?);
                    continue;
                }
            };
            self.apply(&notification);
        }
        Ok(())
    }

    /// Decides what to do about the stored key.
    fn observe(&mut self, pair: Option<&KeyValue>) {
        let mod_revision = pair.map_or(0, |pair| pair.mod_revision);
        let is_rolled_back = mod_revision < std::mem::replace(&mut self.mod_revision, mod_revision);
        let Some(pair) = pair else {
            return self.restore("its key was deleted, or its lease expired");
        };
        let is_own = [self.lease, self.written_lease].contains(&Some(pair.lease));
        if is_own && self.sent.contains(&pair.value) {
            return;
        }
        self.sent.clear();
        if !is_own || is_rolled_back {
            self.content.inherit(&pair.value);
        } else if self.content.accept_edit(&pair.value) {
            return self.edited();
        }
        if is_own || pair.lease == 0 || self.written_lease.is_none() {
            self.restore("its key was overwritten");
        } else if self.set_listing(Listing::Replaced) {
            self.is_reported = true;
            tracing::warn!(
                target: OUTAGE,
                "{} was replaced by another registration (lease {:x}), and is registered again when that one ends",
                self.what,
                pair.lease
            );
        }
    }

    fn edited(&mut self) {
        let was_drained = self.listing() == Listing::Drained;
        self.set_listed();
        if !was_drained && !self.content.is_drained() {
            tracing::info!(target: OUTAGE, "another client changed the value of {}", self.what);
        }
    }

    fn restore(&mut self, cause: &str) {
        self.needs_write = true;
        let was_replaced = self.listing() == Listing::Replaced;
        if self.set_listing(Listing::Restoring) && !was_replaced {
            self.is_reported = true;
            tracing::warn!(target: OUTAGE, "{} is not registered: {cause}; registering it again", self.what);
        }
    }

    fn set_listed(&mut self) {
        let was_drained = self.listing() == Listing::Drained;
        if !self.content.is_drained() {
            self.set_listing(Listing::Listed);
            if was_drained {
                tracing::info!(target: OUTAGE, "{} is no longer drained", self.what);
            }
        } else if self.set_listing(Listing::Drained) {
            tracing::info!(target: OUTAGE, "{} is drained, and gets no new requests until the drain is undone", self.what);
        }
    }

    fn listing(&self) -> Listing {
        *self.listing.borrow()
    }

    /// Returns whether the listing has changed.
    fn set_listing(&self, now: Listing) -> bool {
        self.listing
            .send_if_modified(|listing| std::mem::replace(listing, now) != now)
    }
}
