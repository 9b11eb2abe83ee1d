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

/// A service: a name under which its instances are found.
///
/// Each instance has the key `name/id`, in the format of etcd's `naming/endpoints`, so Go's gRPC resolver finds the
/// instances, too, and those that Go programs add are found here.
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone, Debug)]
pub struct Service {
    client: Client,
    name: String,
    ttl: Duration,
}

impl Service {
    /// Returns the service with this name, such as `services/mail`. Sends nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under `baton.recipes/`.
    pub fn new(client: &Client, name: impl Into<String>) -> Result<Self, Error> {
        let name = name.into();
        check_path("service", &name)?;
        Ok(Self {
            client: client.clone(),
            name,
            ttl: Duration::from_secs(10),
        })
    }

    /// How long an instance that is registered through this is found after it has crashed, or has lost its connection to
    /// every server. The default is 10 s. The server rounds it up, and has a minimum.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Registers an instance, most often just its address, and returns once others can find it. It stays registered until
    /// you [deregister](Registration::deregister) or drop the registration. If it expires because no server could be
    /// reached for too long, it is registered again as soon as one can be.
    ///
    /// An instance replaces another one with the same id, which is the address unless you choose one. So a program that
    /// crashed and was started again doesn't appear twice.
    ///
    /// You can drop the future at any time: nothing stays registered.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the id or the address can't be used, [`Error::Client`] if the server refuses. While no server
    /// can be reached, this waits: for a time limit, use `tokio::time::timeout`.
    pub async fn register(&self, instance: impl Into<Instance>) -> Result<Registration, Error> {
        let instance = instance.into();
        check_segment("service's instance", &instance.id)?;
        let value = instance.encode()?;
        let key = discovery::key(&self.name, &instance.id);
        let presence = Presence::begin(&self.client, key, value, self.ttl).await?;
        Ok(Registration {
            presence,
            instance: Lock::new(instance),
        })
    }

    /// Changes the status of an instance that is registered already, by whatever program. Returns false if there is none with
    /// this id.
    ///
    /// It lasts until that program changes its registration itself, or has to register the instance again. One that was
    /// registered over HTTP loses its registration, because it takes this for another one in its place.
    ///
    /// If the outcome is unknown, or you drop the future before it is done, call it again to be sure.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the id can't be one, [`Error::Client`] if the server refuses.
    pub async fn set_status(&self, id: &str, status: Status) -> Result<bool, Error> {
        check_segment("service's instance", id)?;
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

    /// Finds the instances, and follows them from then on.
    ///
    /// # Errors
    /// [`Error::Client`] if they can't be read at first. After that, it never fails.
    pub async fn instances(&self) -> Result<Instances, Error> {
        Instances::open(&self.client, &self.name).await
    }
}

/// An instance that is registered. Dropping it deregisters the instance in the background.
#[must_use = "dropped, the instance is deregistered at once"]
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
    /// The instance, as others find it.
    pub fn instance(&self) -> Instance {
        self.instance.lock().clone()
    }

    /// Changes the status: whether the instance takes new calls. Returns once others can know.
    ///
    /// If you drop the future, it is changed all the same.
    ///
    /// # Errors
    /// The same as [`update`](Self::update).
    pub async fn set_status(&self, status: Status) -> Result<(), Error> {
        self.update(|instance| instance.status = status).await
    }

    /// Changes anything but the id.
    ///
    /// If you drop the future, it is changed all the same.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the address can't be used: nothing is changed then. [`Error::Client`] if the server refuses;
    /// it is asked again until it accepts.
    pub async fn update(&self, change: impl FnOnce(&mut Instance)) -> Result<(), Error> {
        let set = {
            let mut instance = self.instance.lock();
            let mut changed = instance.clone();
            change(&mut changed);
            changed.id.clone_from(&instance.id);
            let value = changed.encode()?;
            *instance = changed;
            // Sent under the lock, so that of two changes the later one stays.
            self.presence.set(value)
        };
        set.await
    }

    /// Deregisters the instance, and returns once nobody finds it any more. After that, finish the calls that are still
    /// under way.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] if no server could be reached for as long as the lease lasts. Then the instance is gone as well.
    pub async fn deregister(self) -> Result<(), Error> {
        self.presence.end().await
    }
}
