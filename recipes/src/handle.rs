//! The methods of the handle for barriers, shard groups, configurations and caches.

use serde::de::DeserializeOwned;

use crate::{Barrier, Baton, Cache, ConfigBuilder, Error, ShardGroup};

impl Baton {
    /// Returns the barrier with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, `baton.recipes`, or under `baton.recipes/`.
    pub fn barrier(&self, name: impl Into<String>) -> Result<Barrier, Error> {
        Barrier::new(self.client(), name)
    }

    /// Returns the shard group with this name. Its workers open their own sessions, with this
    /// handle's options.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, too long, or contains a `/`.
    pub fn shard_group(&self, name: impl AsRef<str>) -> Result<ShardGroup, Error> {
        ShardGroup::new(self, name.as_ref())
    }

    /// Returns the names of all shard groups that the user may read.
    ///
    /// # Errors
    /// [`Error::Client`].
    pub async fn shard_groups(&self) -> Result<Vec<String>, Error> {
        ShardGroup::list(self.client()).await
    }

    /// Returns a builder for the live configuration under this prefix, such as `config/mail/`.
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        ConfigBuilder::new(self.client(), prefix)
    }

    /// Loads all keys under `prefix` and watches them for changes. Include the trailing separator,
    /// usually `/`, in the prefix.
    ///
    /// # Errors
    /// [`Error::Client`] if the first read fails. Once open, a cache retries for as long as it exists.
    pub async fn cache(&self, prefix: impl AsRef<[u8]>) -> Result<Cache, Error> {
        Ok(Cache::open(self.client(), prefix).await?)
    }
}
