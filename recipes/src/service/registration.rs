//! The registration of an instance. Its stored status combines the owner's status, its health check and an operator's drain.

use baton_recipes_core::discovery::{self, Record, Status as Stored};
use bytes::Bytes;
use parking_lot::Mutex as Lock;
use tokio::sync::watch;

use super::Service;
use super::health::HealthCheck;
use super::instance::{Instance, Status};
use crate::Error;
use crate::presence::{Content, Listing, Presence};
use crate::retry::OUTAGE;
use crate::task::Task;

/// The guard of a registered instance. Dropping it deregisters the instance in the background.
#[must_use = "the instance is deregistered immediately when this is dropped"]
pub struct Registration {
    presence: Presence<Published>,
    instance: Lock<Instance>,
    health_check: Option<Task>,
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Registration")
            .field(&self.instance())
            .finish()
    }
}

pub(super) fn check_id(id: &str) -> Result<(), Error> {
    match id.is_empty() {
        true => Err(Error::Invalid("instance ID must not be empty".to_owned())),
        false => Ok(()),
    }
}

impl Registration {
    pub(super) async fn begin(
        service: &Service,
        instance: Instance,
        check: Option<HealthCheck>,
    ) -> Result<Self, Error> {
        let Service {
            baton,
            client,
            name: service,
            ttl,
        } = service;
        let published = Published {
            record: instance.record()?,
            is_healthy: check.is_none(),
            is_drained: false,
        };
        check_id(&instance.id)?;
        if let Some(why) = discovery::undialable(&instance.address) {
            tracing::warn!(
                target: OUTAGE,
                "warning: clients cannot connect to {:?}: {why}; register an address that other hosts can dial",
                instance.address
            );
        }
        let key = discovery::instance_key(service, &instance.id);
        let what = format!("instance {:?} of service {service:?}", instance.id);
        let presence = Presence::begin(baton, client, key, what.clone(), published, *ttl).await?;
        let health_check = check.map(|check| {
            let (presence, baton) = (presence.clone(), baton.clone());
            let probing = check.run(what, move |is_healthy| {
                drop(presence.update(move |it| it.is_healthy = is_healthy));
            });
            // The probe is the application's code, so it stays off the handle's thread.
            Task::spawn(async move {
                tokio::select! {
                    biased;
                    () = baton.closed() => {}
                    () = probing => {}
                }
            })
        });
        Ok(Self {
            presence,
            instance: Lock::new(instance),
            health_check,
        })
    }

    /// Returns the instance as last set through this registration. Its status reflects neither a drain nor the health check.
    pub fn instance(&self) -> Instance {
        self.instance.lock().clone()
    }

    /// Returns a receiver that tells whether the instance is listed, and whether an operator has drained it.
    pub fn listing(&self) -> watch::Receiver<Listing> {
        self.presence.listing()
    }

    /// Sets the status, which controls whether the instance receives new requests. Returns once the change is written.
    /// [`Status::Ready`] overrides neither an operator's [drain](crate::Service::set_status) nor a failing health check.
    ///
    /// Dropping the future doesn't stop the update.
    ///
    /// # Errors
    /// The same as [`update`](Self::update).
    #[doc(alias = "set_ready")]
    pub async fn set_status(&self, status: Status) -> Result<(), Error> {
        self.update(|instance| instance.status = status).await
    }

    /// Updates the instance with `change`, and returns once the update is written. A change to the ID is ignored. While the
    /// instance is [replaced](Listing::Replaced), returns at once and keeps the update for when it is registered again.
    ///
    /// Dropping the future doesn't stop the update.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the address is invalid, in which case nothing changes. [`Error::Client`] if the server rejects the
    /// request; the update is still retried in the background until it succeeds.
    pub async fn update(&self, change: impl FnOnce(&mut Instance)) -> Result<(), Error> {
        let set = {
            let mut instance = self.instance.lock();
            let mut changed = instance.clone();
            change(&mut changed);
            changed.id.clone_from(&instance.id);
            let record = changed.record()?;
            *instance = changed;
            // Enqueue under the lock, so that concurrent updates are written in order.
            self.presence.update(move |it| it.record = record)
        };
        set.await
    }

    /// Deregisters the instance, and returns once its key is deleted. For a graceful shutdown, keep serving for a moment
    /// afterwards, until clients have seen the change.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] if no server was reachable for a full TTL. The instance then expires with its lease.
    pub async fn deregister(self) -> Result<(), Error> {
        drop(self.health_check);
        self.presence.end().await
    }
}

struct Published {
    /// The instance as its owner set it.
    record: Record,
    is_healthy: bool,
    is_drained: bool,
}

impl Content for Published {
    fn encode(&self) -> Bytes {
        let mut record = self.record.clone();
        if !self.is_healthy && record.status() == Stored::Ready {
            record.set_status(Stored::Failing);
        }
        if self.is_drained {
            record.drain();
        }
        record.encode()
    }

    fn accept_edit(&mut self, value: &[u8]) -> bool {
        let edited = Record::decode(value).filter(|it| it.address() == self.record.address());
        let Some(edited) = edited else { return false };
        // Earlier releases of batonctl drain by setting only the status.
        let is_by_operator = self.is_drained || self.record.status() != Stored::Draining;
        self.is_drained =
            edited.is_drained() || (edited.status() == Stored::Draining && is_by_operator);
        self.is_healthy || edited.status() != Stored::Ready
    }

    fn inherit(&mut self, value: &[u8]) {
        self.is_drained |= Record::decode(value).is_some_and(|it| it.is_drained());
    }

    fn is_drained(&self) -> bool {
        self.is_drained
    }
}
