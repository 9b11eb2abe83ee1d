//! Ephemeral keys that are kept alive by a lease, for service instances and group members.
//!
//! Unlike a lock, such a key excludes no other client, so its owner has no deadline. After an outage the lease is renewed if
//! it still exists; otherwise the key is written again with a new lease.

use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::{BootInstant, Client, Compare, Error as ClientError, Get, Put, Txn};
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::response::revision;
use crate::retry::{Backoff, is_transient};
use crate::session::revoke;
use crate::timer::Alarm;
use crate::{Error, LossReason};

/// An ephemeral key that exists until this handle is ended or dropped.
pub(crate) struct Presence {
    commands: mpsc::UnboundedSender<Command>,
}

type Reply = oneshot::Sender<Result<(), ClientError>>;

enum Command {
    Set(Bytes, Reply),
    End(Reply),
}

impl Presence {
    /// Returns once the key is written. Dropping the future early deletes the key.
    pub(crate) async fn begin(
        client: &Client,
        key: String,
        value: Bytes,
        ttl: Duration,
    ) -> Result<Self, Error> {
        let (reply, response) = oneshot::channel();
        let (commands, receiver) = mpsc::unbounded_channel();
        let keeper = Keeper {
            client: client.clone(),
            key,
            value,
            ttl,
            lease: None,
            granted_ttl: ttl,
            renewed: BootInstant::now(),
            seen: 0,
            is_written: false,
            waiting: vec![reply],
            alarm: Alarm::new(),
            backoff: Backoff::new(),
        };
        tokio::spawn(keeper.run(receiver));
        let presence = Self { commands };
        await_reply(response).await?;
        Ok(presence)
    }

    /// Sets the key's value, even if the returned future is never polled.
    pub(crate) fn set(&self, value: Bytes) -> impl Future<Output = Result<(), Error>> + use<> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::Set(value, reply));
        await_reply(response)
    }

    /// Revokes the lease, and returns once the key is deleted.
    pub(crate) async fn end(self) -> Result<(), Error> {
        let (reply, response) = oneshot::channel();
        let _ = self.commands.send(Command::End(reply));
        await_reply(response).await
    }
}

async fn await_reply(response: oneshot::Receiver<Result<(), ClientError>>) -> Result<(), Error> {
    // The keeper task drops a reply channel only if the runtime shuts down.
    let response = response
        .await
        .map_err(|_| Error::Lost(LossReason::Closed))?;
    Ok(response?)
}

struct Keeper {
    client: Client,
    key: String,
    value: Bytes,
    ttl: Duration,
    lease: Option<i64>,
    /// The granted TTL, which can exceed the requested one.
    granted_ttl: Duration,
    /// When the last successful renewal was sent.
    renewed: BootInstant,
    /// Last known mod revision of the key.
    seen: i64,
    /// Whether the key is stored with the current value and lease.
    is_written: bool,
    /// Callers to notify once the key is written.
    waiting: Vec<Reply>,
    alarm: Alarm,
    backoff: Backoff,
}

impl Keeper {
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        loop {
            tokio::select! {
                biased;
                command = commands.recv() => match command {
                    Some(Command::Set(value, reply)) => {
                        self.value = value;
                        self.is_written = false;
                        self.waiting.push(reply);
                    }
                    Some(Command::End(reply)) => {
                        let _ = reply.send(self.end().await);
                        return;
                    }
                    None => {
                        let _ = self.end().await;
                        return;
                    }
                },
                () = self.keep() => {}
            }
        }
    }

    /// Writes the key if necessary, and otherwise waits for the next renewal and sends it. Cancel safe.
    async fn keep(&mut self) {
        let error = if self.is_written {
            self.alarm.at(self.renewed.plus(self.granted_ttl / 3)).await;
            match self.renew().await {
                Ok(()) => return,
                Err(error) => error,
            }
        } else {
            match self.put().await {
                Ok(()) => {
                    self.is_written = true;
                    self.backoff = Backoff::new();
                    for reply in self.waiting.drain(..) {
                        let _ = reply.send(Ok(()));
                    }
                    return;
                }
                Err(error) => error,
            }
        };
        tracing::debug!(key = self.key, "retrying key registration: {error}");
        if !is_transient(&error) {
            for reply in self.waiting.drain(..) {
                let _ = reply.send(Err(error.clone()));
            }
        }
        self.backoff.pause().await;
    }

    async fn renew(&mut self) -> Result<(), ClientError> {
        let renewal = match self.lease {
            Some(lease) => self.client.renew(lease).await?,
            None => None,
        };
        if let Some(renewal) = renewal {
            self.renewed = renewal.sent;
        } else {
            tracing::info!(
                key = self.key,
                "the key's lease expired; registering the key again"
            );
            self.lease = None;
            self.is_written = false;
        }
        Ok(())
    }

    /// Writes the key with a compare-and-swap on its mod revision, so that a delayed put cannot overwrite a later one.
    async fn put(&mut self) -> Result<(), ClientError> {
        loop {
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
            let txn = Txn::new()
                .when(Compare::mod_revision(
                    &self.key,
                    CompareResult::Equal,
                    self.seen,
                ))
                .then(Put::new(&self.key, &self.value).lease(lease))
                .or_else(Get::key(&self.key).keys_only());
            match self.client.txn(txn).await {
                Ok(response) if response.succeeded => {
                    self.seen = revision(response.header.as_ref());
                    return Ok(());
                }
                Ok(response) => {
                    let found = pairs(&response, 0).first();
                    self.seen = found.map_or(0, |pair| pair.mod_revision);
                }
                Err(error) if error.refusal().is_some_and(|it| it.is_lease_not_found()) => {
                    self.lease = None;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn end(&self) -> Result<(), ClientError> {
        match self.lease {
            Some(lease) => {
                let over = BootInstant::now().plus(self.granted_ttl);
                revoke(&self.client, lease, over).await
            }
            None => Ok(()),
        }
    }
}
