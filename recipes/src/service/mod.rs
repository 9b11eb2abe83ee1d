//! Service registration and discovery. The keys are those of etcd's `naming/endpoints`, which Go's gRPC resolver reads.

mod changes;
mod channel;
mod health;
mod instance;
mod instances;
mod registration;

use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::{Client, Compare, Get, Put, Txn};
use baton_recipes_core::discovery::{self, Record};

use crate::name::check_path;
use crate::resource::{Recipe, Resource, client_for};
use crate::{Baton, Error};

pub use changes::{InstanceChange, InstanceChanges};
pub use health::HealthCheck;
pub use instance::{Instance, Status};
pub use instances::Instances;
pub use registration::Registration;

/// A named service whose instances register for discovery.
///
/// Each instance has the key `name/id`, in the format of etcd's `naming/endpoints`. Go's gRPC resolver therefore discovers these
/// instances, and this type discovers instances that Go programs register. A nested name, such as `name/admin`, is a separate
/// service.
///
/// Created by [`Baton::service`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Service {
    baton: Baton,
    client: Client,
    name: String,
    ttl: Duration,
}

impl Baton {
    /// Returns the service with this name, such as `services/mail`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under
    /// `baton.recipes/`.
    pub fn service(&self, name: impl Into<String>) -> Result<Service, Error> {
        let name = name.into();
        check_path("service name", &name)?;
        Ok(Service {
            baton: self.clone(),
            client: client_for(self.client(), Resource::new(Recipe::Service, &name)),
            name,
            ttl: Duration::from_secs(10),
        })
    }
}

impl Service {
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
    /// [deregister](Registration::deregister) it, drop the registration or shut the handle down. If
    /// its key is deleted or its lease expires, the instance is registered again as soon as a server
    /// is reachable.
    ///
    /// An instance replaces any other with the same ID, which defaults to the address, and inherits its
    /// [drain](Self::set_status). A process that restarts after a crash is therefore not listed twice. If the replaced process is
    /// still running, it [waits](crate::Listing::Replaced) until the ID is free again.
    ///
    /// Cancel safe: dropping the future leaves no registration behind.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the ID or the address is empty, [`Error::Client`] if the server rejects the request. The call
    /// keeps waiting while no server is reachable; for a timeout, use `tokio::time::timeout`.
    pub async fn register(&self, instance: impl Into<Instance>) -> Result<Registration, Error> {
        Registration::begin(self, instance.into(), None).await
    }

    /// Like [`register`](Self::register), but the instance is ready only while `check` passes. It starts as
    /// [failing](Status::Failing), and the call does not wait for the first probe.
    ///
    /// # Errors
    /// The same as [`register`](Self::register), and [`Error::Invalid`] if a setting of the check is zero.
    pub async fn register_with_check(
        &self,
        instance: impl Into<Instance>,
        check: HealthCheck,
    ) -> Result<Registration, Error> {
        check.validate()?;
        let instance = instance.into();
        Registration::begin(self, instance, Some(check)).await
    }

    /// Sets the status of a registered instance, which may belong to another process. Returns false if no instance has this ID.
    ///
    /// [`Status::Draining`] lasts until this call sets another status or the instance deregisters, even if the owner updates the
    /// instance or registers it again. [`Status::Ready`] ends a drain, after which an instance whose owner reports it as failing
    /// is failing again. Any other status lasts until the owner next writes its registration.
    ///
    /// The call is idempotent: retry it if the outcome is unknown or the future was dropped early.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the ID is empty, [`Error::Client`] if a request fails.
    #[doc(alias = "drain")]
    pub async fn set_status(&self, id: &str, status: Status) -> Result<bool, Error> {
        registration::check_id(id)?;
        let key = discovery::instance_key(&self.name, id);
        let is_found = self.set_status_at(&key, status).await?;
        if !id.contains('/') {
            return Ok(is_found);
        }
        // etcd's clients do not escape the ID.
        let key = discovery::key(&self.name, id);
        Ok(self.set_status_at(&key, status).await? || is_found)
    }

    async fn set_status_at(&self, key: &str, status: Status) -> Result<bool, Error> {
        let prefix = discovery::prefix(&self.name);
        loop {
            let found = self.client.get(key).await?.kvs.pop();
            let found = found.filter(|found| Instance::decode(&prefix, found).is_some());
            let record = found
                .as_ref()
                .and_then(|found| Record::decode(&found.value));
            let (Some(found), Some(mut record)) = (found, record) else {
                return Ok(false);
            };
            let before = record.encode();
            match status {
                Status::Ready => record.undrain(),
                Status::Draining => record.drain(),
                Status::Failing => record.set_status(discovery::Status::Failing),
            }
            let value = record.encode();
            if value == before {
                return Ok(true);
            }
            let mut put = Put::new(key, value);
            put.request.ignore_lease = true;
            let unchanged = Compare::mod_revision(key, CompareResult::Equal, found.mod_revision);
            let txn = Txn::new().when(unchanged).then(put);
            if self.client.txn(txn).await?.succeeded {
                return Ok(true);
            }
        }
    }

    /// Returns all instances, regardless of status, in ID order, with one linearizable read.
    ///
    /// # Errors
    /// [`Error::Client`] if the read fails.
    pub async fn list(&self) -> Result<Vec<Instance>, Error> {
        let prefix = discovery::prefix(&self.name);
        let found = self.client.get(Get::prefix(&prefix)).await?.kvs;
        let all = found.iter().filter_map(|it| Instance::decode(&prefix, it));
        let mut all: Vec<_> = all.collect();
        all.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(all)
    }

    /// Lists the instances and watches for changes.
    ///
    /// # Errors
    /// [`Error::TooLargeToWatch`] if the service has more than 100,000 instances, [`Error::Client`] if the initial read fails.
    /// Later failures are retried in the background.
    pub async fn instances(&self) -> Result<Instances, Error> {
        Ok(Instances::follow(self.changes().await?).await)
    }

    /// Subscribes to the instances that are added, changed or removed.
    ///
    /// # Errors
    /// The same as [`instances`](Self::instances).
    pub async fn changes(&self) -> Result<InstanceChanges, Error> {
        InstanceChanges::open(&self.client, &self.name).await
    }
}
