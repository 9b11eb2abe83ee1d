//! The recipes of the handle that need no session, or have leases of their own.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::{
    Barrier, Baton, Cache, ConfigBuilder, CountdownLatch, Error, Group, RateLimiter, Service,
    ShardGroup,
};

impl Baton {
    /// Returns the barrier with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, `baton.recipes`, or under `baton.recipes/`.
    pub fn barrier(&self, name: impl Into<String>) -> Result<Barrier, Error> {
        Ok(Barrier::new(self.client(), name)?)
    }

    /// Returns the latch with this name, which opens after `count` arrivals. All clients must use
    /// the same count.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn countdown_latch(
        &self,
        name: impl Into<String>,
        count: u32,
    ) -> Result<CountdownLatch, Error> {
        CountdownLatch::new(self.client(), name, count)
    }

    /// Returns a limiter that allows `permits` permits in each period `per`. The
    /// [burst](RateLimiter::burst) size defaults to `permits`. All clients must use the same rate.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, `permits` is 0, or `per / permits` is zero.
    pub fn rate_limiter(
        &self,
        name: impl AsRef<str>,
        permits: u32,
        per: Duration,
    ) -> Result<RateLimiter, Error> {
        RateLimiter::new(self.client(), name, permits, per)
    }

    /// Returns the service with this name, such as `services/mail`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under
    /// `baton.recipes/`.
    pub fn service(&self, name: impl Into<String>) -> Result<Service, Error> {
        Service::new(self, name)
    }

    /// Returns the group with this name, such as `groups/workers`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty, ends with a `/`, or is `baton.recipes` or under
    /// `baton.recipes/`.
    pub fn group(&self, name: impl Into<String>) -> Result<Group, Error> {
        Group::new(self, name)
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
