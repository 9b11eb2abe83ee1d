//! The recipes of the handle that need no session, or have leases of their own.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::{
    Barrier, Cache, Config, ConfigBuilder, CountdownLatch, Error, Group, RateLimiter, Service,
    SessionManager, ShardGroup,
};

impl SessionManager {
    /// Returns the barrier with this name.
    ///
    /// # Errors
    /// As [`Barrier::new`].
    pub fn barrier(&self, name: impl Into<String>) -> Result<Barrier, Error> {
        Ok(Barrier::new(self.client(), name)?)
    }

    /// Returns the latch with this name, which opens after `count` arrivals.
    ///
    /// # Errors
    /// As [`CountdownLatch::new`].
    pub fn countdown_latch(
        &self,
        name: impl Into<String>,
        count: u32,
    ) -> Result<CountdownLatch, Error> {
        CountdownLatch::new(self.client(), name, count)
    }

    /// Returns a limiter that allows `permits` permits in each period `per`.
    ///
    /// # Errors
    /// As [`RateLimiter::new`].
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
    /// As [`Service::new`].
    pub fn service(&self, name: impl Into<String>) -> Result<Service, Error> {
        Service::new(self.client(), name)
    }

    /// Returns the group with this name, such as `groups/workers`.
    ///
    /// # Errors
    /// As [`Group::new`].
    pub fn group(&self, name: impl Into<String>) -> Result<Group, Error> {
        Group::new(self.client(), name)
    }

    /// Returns the shard group with this name. Its workers open their own sessions, with this
    /// handle's options.
    ///
    /// # Errors
    /// As [`ShardGroup::new`].
    pub fn shard_group(&self, name: impl AsRef<str>) -> Result<ShardGroup, Error> {
        Ok(ShardGroup::new(self.client(), name)?.with_sessions(self.builder()))
    }

    /// Returns a builder for the live configuration under this prefix, such as `config/mail/`.
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        Config::builder(self.client(), prefix)
    }

    /// Loads all keys under `prefix` and watches them for changes.
    ///
    /// # Errors
    /// As [`Cache::open`].
    pub async fn cache(&self, prefix: impl AsRef<[u8]>) -> Result<Cache, Error> {
        Ok(Cache::open(self.client(), prefix).await?)
    }
}
