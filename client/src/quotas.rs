//! The quota API, which etcd does not have.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::call;
use crate::retry::Rpc;
use crate::{Client, Error};

/// A quota to [set](Client::set_quota): its subject and its limits.
///
/// ```
/// use baton_client::{Quota, QuotaSubject};
///
/// let storage = Quota::on(QuotaSubject::prefix("team-a/")).max_bytes(10 << 20).max_keys(1000);
/// let requests = Quota::on(QuotaSubject::user("ada")).rate(100).burst(500);
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Quota(v1::SetQuotaRequest);

/// The prefix, queue or user that a quota limits. The client's namespace is not applied.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaSubject(v1::RemoveQuotaRequest);

impl QuotaSubject {
    /// The keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<String>) -> Self {
        Self(v1::RemoveQuotaRequest {
            prefix: prefix.into(),
            ..Default::default()
        })
    }

    /// The jobs of a queue.
    pub fn queue(name: impl Into<String>) -> Self {
        Self(v1::RemoveQuotaRequest {
            queue: name.into(),
            ..Default::default()
        })
    }

    /// The requests of a user.
    pub fn user(name: impl Into<String>) -> Self {
        Self(v1::RemoveQuotaRequest {
            user: name.into(),
            ..Default::default()
        })
    }
}

impl Quota {
    /// Starts a quota on `subject`. It needs at least one limit.
    pub fn on(QuotaSubject(subject): QuotaSubject) -> Self {
        Self(v1::SetQuotaRequest {
            prefix: subject.prefix,
            queue: subject.queue,
            user: subject.user,
            ..Default::default()
        })
    }

    /// Limits the total size of a prefix's keys and values, or of a queue's jobs.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.0.max_bytes = Some(bytes);
        self
    }

    /// Limits the number of a prefix's keys, or of a queue's jobs.
    pub fn max_keys(mut self, keys: u64) -> Self {
        self.0.max_keys = Some(keys);
        self
    }

    /// Limits the requests per second that each member accepts from a user.
    pub fn rate(mut self, per_second: u32) -> Self {
        self.0.rate = per_second;
        self
    }

    /// Sets the number of requests that each member accepts at once from a user. Defaults to the [rate](Self::rate).
    pub fn burst(mut self, requests: u32) -> Self {
        self.0.burst = requests;
        self
    }
}

impl Client {
    /// Creates a quota, or replaces all limits of the quota on the same subject.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_quota(&self, quota: Quota) -> Result<(), Error> {
        let policy = self.policy(Rpc::OperatorChange);
        call!(self, policy, BatonClient.set_quota(quota.0)).map(drop)
    }

    /// Removes the quota on `subject`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_quota(&self, subject: QuotaSubject) -> Result<(), Error> {
        let policy = self.policy(Rpc::OperatorChange);
        call!(self, policy, BatonClient.remove_quota(subject.0)).map(drop)
    }

    /// Lists quotas with their usage. A user without the `root` role gets its own rate limit and the quotas on keys that it may
    /// read.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn quotas(&self) -> Result<Vec<v1::Quota>, Error> {
        let request = v1::ListQuotasRequest {};
        let policy = self.policy(Rpc::OperatorRead);
        let response = call!(self, policy, BatonClient.list_quotas(request))?;
        Ok(response.quotas)
    }
}
