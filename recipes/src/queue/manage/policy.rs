//! The policy that is stored with a queue.

use std::time::Duration;

use baton_recipes_core::job_queue::{Policy, manage};

use crate::Error;
use crate::queue::QueueView;
use crate::queue::rpc::require_baton;
use crate::wall_clock::millis;

/// Settings that are stored with a queue and apply to all of its producers and workers. `None` selects the default.
///
/// The settings of a [`Queue`](crate::Queue) handle override these, except that the lower of two capacities applies. Durations
/// are stored in whole milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePolicy {
    /// Maximum attempts per job, after which the job is dead-lettered. Unlimited by default.
    pub attempts: Option<u32>,
    /// Retry backoff after the first attempt, which doubles with each further attempt. One second by default.
    pub backoff: Option<Duration>,
    /// Maximum retry backoff before jitter. Ten minutes by default.
    pub backoff_max: Option<Duration>,
    /// Random variation of the backoff in either direction, from 0 to 100. The default is 25.
    pub jitter_percent: Option<u32>,
    /// Time limit, at most 49 days. By default a Rust worker keeps a job for as long as its session lives.
    #[doc(alias = "visibility_timeout")]
    pub time_limit: Option<Duration>,
    /// Maximum number of jobs, not counting dead-lettered ones. Unlimited by default.
    pub capacity: Option<u64>,
    /// How long a dead-lettered job is kept. Forever by default, and on etcd.
    pub dead_retention: Option<Duration>,
    /// Maximum number of jobs that all workers together have claimed. Unlimited by default.
    pub concurrency: Option<u32>,
    /// How long an acknowledged job and its output are kept. Not at all by default. This setting
    /// and the following ones are refused on etcd and in a namespace.
    pub completed_retention: Option<Duration>,
    /// Maximum number of claims per `rate_period`, by all workers together. Unlimited by default.
    pub rate_limit: Option<u32>,
    /// Period of `rate_limit`, at most 365 days. One second by default.
    pub rate_period: Option<Duration>,
    /// Maximum number of claimed jobs of one [tenant](crate::NewJob::tenant). Unlimited by default,
    /// and for jobs without a tenant.
    pub tenant_concurrency: Option<u32>,
}

impl QueuePolicy {
    pub(super) fn from_stored(policy: Policy) -> Self {
        Self {
            attempts: policy.attempts,
            backoff: policy.backoff_ms.map(Duration::from_millis),
            backoff_max: policy.backoff_max_ms.map(Duration::from_millis),
            jitter_percent: policy.jitter_percent,
            time_limit: policy
                .time_limit_ms
                .map(|ms| Duration::from_millis(ms.into())),
            capacity: policy.capacity,
            dead_retention: policy.dead_retention_ms.map(Duration::from_millis),
            concurrency: policy.concurrency,
            completed_retention: policy.completed_retention_ms.map(Duration::from_millis),
            rate_limit: policy.rate_limit,
            rate_period: policy.rate_period_ms.map(Duration::from_millis),
            tenant_concurrency: policy.tenant_concurrency,
        }
    }

    fn to_stored(self) -> Result<Policy, Error> {
        let time_limit_ms = self.time_limit.map(|limit| {
            u32::try_from(limit.as_millis()).map_err(|_| {
                Error::Invalid(format!(
                    "invalid queue policy: time_limit is {limit:?}, but must be at most 49 days"
                ))
            })
        });
        let policy = Policy {
            attempts: self.attempts,
            backoff_ms: self.backoff.map(millis),
            backoff_max_ms: self.backoff_max.map(millis),
            jitter_percent: self.jitter_percent,
            time_limit_ms: time_limit_ms.transpose()?,
            capacity: self.capacity,
            dead_retention_ms: self.dead_retention.map(millis),
            concurrency: self.concurrency,
            completed_retention_ms: self.completed_retention.map(millis),
            rate_limit: self.rate_limit,
            rate_period_ms: self.rate_period.map(millis),
            tenant_concurrency: self.tenant_concurrency,
        };
        policy
            .validate()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(policy)
    }
}

impl QueueView {
    /// Returns the stored policy.
    ///
    /// # Errors
    /// The read failed.
    pub async fn policy(&self) -> Result<QueuePolicy, Error> {
        let (policy, _) = manage::stored_policy(&self.reader(), &self.keys).await?;
        Ok(QueuePolicy::from_stored(policy))
    }

    /// Changes the stored policy atomically and returns the result. `change` runs again if another client changes the policy in
    /// the meantime. The policy also applies to jobs that are already queued.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is out of range. [`Error::Client`] if a request failed, or a
    /// setting is unavailable on etcd or in a namespace.
    pub async fn update_policy(
        &self,
        mut change: impl FnMut(&mut QueuePolicy),
    ) -> Result<QueuePolicy, Error> {
        loop {
            let (stored, revision) = manage::stored_policy(&self.reader(), &self.keys).await?;
            let mut policy = QueuePolicy::from_stored(stored);
            change(&mut policy);
            let policy = policy.to_stored()?;
            if policy.tenant_concurrency.is_some() || policy != policy.without_job_options() {
                let settings = "a retention of completed jobs, a rate limit or a tenant limit";
                require_baton(&self.client, settings).await?;
            }
            let txn = manage::set_policy(&self.keys, stored, policy, revision);
            if self.write(txn).await?.succeeded {
                return Ok(QueuePolicy::from_stored(policy));
            }
        }
    }
}
