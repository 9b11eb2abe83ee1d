//! Service registration and discovery. The keys are those of etcd's `naming/endpoints`, which Go's gRPC resolver reads.

mod channel;
mod instance;
mod instances;

use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::{Client, Compare, Put, Txn};
use baton_recipes_core::discovery;
use parking_lot::Mutex as Lock;

use crate::Error;
use crate::name::{check_path, check_segment};
use crate::presence::Presence;

pub use instance::{Instance, Status};
pub use instances::Instances;

/// A named service whose instances register for discovery.
///
/// Each instance has the key `name/id`, in the format of etcd's `naming/endpoints`. Go's gRPC resolver therefore discovers these
/// instances, and this type discovers instances that Go programs register.
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone, Debug)]
pub struct Service {
    client: Client,
    name: String,
    ttl: Duration,
}

impl Service {
    /// Returns the service with this name, such as `services/mail`. Sends no request.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under `baton.recipes/`.
    pub fn new(client: &Client, name: impl Into<String>) -> Result<Self, Error> {
        let name = name.into();
        check_path("service name", &name)?;
        Ok(Self {
            client: client.clone(),
            name,
            ttl: Duration::from_secs(10),
        })
    }

    /// Sets the lease TTL of instances registered through this handle: how long an instance stays listed after it crashes or
    /// loses its connection to the cluster. The default is 10 s. The server rounds it up and enforces a minimum.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Registers an [`Instance`] or a plain address, and returns once it is discoverable. The instance stays registered until you
    /// [deregister](Registration::deregister) it or drop the registration. If its lease expires during an outage, the instance is
    /// registered again as soon as a server is reachable.
    ///
    /// An instance replaces any other with the same ID, which defaults to the address. A process that restarts after a crash is
    /// therefore not listed twice.
    ///
    /// Cancel safe: dropping the future leaves no registration behind.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the ID or the address is invalid, [`Error::Client`] if the server rejects the request. The call
    /// keeps waiting while no server is reachable; for a timeout, use `tokio::time::timeout`.
    pub async fn register(&self, instance: impl Into<Instance>) -> Result<Registration, Error> {
        let instance = instance.into();
        check_segment("instance ID", &instance.id)?;
        let value = instance.encode()?;
        let key = discovery::key(&self.name, &instance.id);
        let presence = Presence::begin(&self.client, key, value, self.ttl).await?;
        Ok(Registration {
            presence,
            instance: Lock::new(instance),
        })
    }

    /// Sets the status of a registered instance, which may belong to another process. Returns false if no instance has this ID.
    ///
    /// The status lasts until the owning process updates its registration or registers the instance again. An instance that was
    /// registered over HTTP loses its registration, because it treats the change as being replaced by another instance.
    ///
    /// The call is idempotent: retry it if the outcome is unknown or the future was dropped early.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the ID is empty or contains a `/`, [`Error::Client`] if a request fails.
    pub async fn set_status(&self, id: &str, status: Status) -> Result<bool, Error> {
        check_segment("instance ID", id)?;
        let key = discovery::key(&self.name, id);
        loop {
            let found = self.client.get(&*key).await?.kvs.pop();
            let instance = found.as_ref();
            let instance = instance.and_then(|found| Instance::decode(id, &found.value));
            let (Some(found), Some(instance)) = (found, instance) else {
                return Ok(false);
            };
            if instance.status == status {
                return Ok(true);
            }
            let mut put = Put::new(&key, instance.status(status).encode()?);
            put.request.ignore_lease = true;
            let unchanged = Compare::mod_revision(&key, CompareResult::Equal, found.mod_revision);
            let txn = Txn::new().when(unchanged).then(put);
            if self.client.txn(txn).await?.succeeded {
                return Ok(true);
            }
        }
    }

    /// Lists the instances and watches for changes.
    ///
    /// # Errors
    /// [`Error::Client`] if the initial read fails. Later failures are retried in the background.
    pub async fn instances(&self) -> Result<Instances, Error> {
        Instances::open(&self.client, &self.name).await
    }
}

/// The guard of a registered instance. Dropping it deregisters the instance in the background.
#[must_use = "the instance is deregistered immediately when this is dropped"]
pub struct Registration {
    presence: Presence,
    instance: Lock<Instance>,
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Registration")
            .field(&self.instance())
            .finish()
    }
}

impl Registration {
    /// Returns the instance as last set through this registration.
    pub fn instance(&self) -> Instance {
        self.instance.lock().clone()
    }

    /// Sets the status, which controls whether the instance receives new requests. Returns once the change is written.
    ///
    /// Dropping the future doesn't stop the update.
    ///
    /// # Errors
    /// The same as [`update`](Self::update).
    pub async fn set_status(&self, status: Status) -> Result<(), Error> {
        self.update(|instance| instance.status = status).await
    }

    /// Updates the instance with `change`, and returns once the update is written. A change to the ID is ignored.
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
            let value = changed.encode()?;
            *instance = changed;
            // Enqueue under the lock, so that concurrent updates are written in order.
            self.presence.set(value)
        };
        set.await
    }

    /// Deregisters the instance, and returns once its key is deleted. For a graceful shutdown, finish in-flight requests
    /// afterwards.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] if no server was reachable for a full TTL. The instance then expires with its lease.
    pub async fn deregister(self) -> Result<(), Error> {
        self.presence.end().await
    }
}
