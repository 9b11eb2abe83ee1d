//! The policy that is stored with a queue.

use std::time::Duration;

use baton_client::v1;

use crate::Error;
use crate::queue::QueueView;
use crate::wall_clock::millis;

/// Settings that are stored with a queue and apply to all of its producers and workers. `None` selects the default.
///
/// The settings of a [`Queue`](crate::Queue) handle override these, except that the lower of two capacities applies. Durations
/// are stored in whole milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePolicy {
    /// Maximum attempts per job, after which the job is dead-lettered. 0 means unlimited.
    /// The default is 25.
    pub attempts: Option<u32>,
    /// Retry backoff after the first attempt, which doubles with each further attempt. One second by default.
    pub backoff: Option<Duration>,
    /// Maximum retry backoff before jitter. 24 hours by default.
    pub backoff_max: Option<Duration>,
    /// Random variation of the backoff in either direction, from 0 to 100. The default is 25.
    pub jitter_percent: Option<u32>,
    /// Time limit, at most 49 days. By default a Rust worker keeps a job for as long as its session lives.
    #[doc(alias = "visibility_timeout")]
    pub time_limit: Option<Duration>,
    /// Maximum number of directly pushed jobs that are not dead-lettered. Follow-ups are counted
    /// apart, and hold back their source beyond this number. Unlimited by default.
    pub capacity: Option<u64>,
    /// Maximum number of jobs that all workers together have claimed. Unlimited by default.
    pub concurrency: Option<u32>,
    /// How long a dead-lettered job is kept. Forever by default. This setting and the following
    /// ones are refused on etcd and in a namespace.
    pub dead_retention: Option<Duration>,
    /// How long an acknowledged job and its output are kept. Not at all by default.
    pub completed_retention: Option<Duration>,
    /// Maximum number of claims per `rate_period`, by all workers together. Unlimited by default.
    pub rate_limit: Option<u32>,
    /// Period of `rate_limit`, at most 365 days. One second by default.
    pub rate_period: Option<Duration>,
    /// Maximum number of claimed jobs of one [tenant](crate::NewJob::tenant). Unlimited by default,
    /// and for jobs without a tenant.
    pub tenant_concurrency: Option<u32>,
    /// How long the [key](crate::NewJob::key) of an acknowledged job stays in use, so that a
    /// repeated push returns the job, which is retained for that long. Not at all by default.
    pub unique_for: Option<Duration>,
}

impl QueuePolicy {
    pub(super) fn from_proto(policy: v1::QueuePolicy) -> Self {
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
            unique_for: policy.unique_for_ms.map(Duration::from_millis),
        }
    }

    fn to_proto(self) -> Result<v1::QueuePolicy, Error> {
        let time_limit_ms = self.time_limit.map(|limit| {
            u32::try_from(limit.as_millis()).map_err(|_| {
                Error::Invalid(format!(
                    "invalid queue policy: time_limit is {limit:?}, but must be at most 49 days"
                ))
            })
        });
        Ok(v1::QueuePolicy {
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
            unique_for_ms: self.unique_for.map(millis),
        })
    }
}

/// Returns the settings of `new` that differ from `old`, and the names of those that it removes.
fn difference(old: v1::QueuePolicy, new: v1::QueuePolicy) -> (v1::QueuePolicy, Vec<String>) {
    let mut unset = Vec::new();
    macro_rules! changed {
        ($($field:ident),*) => {
            v1::QueuePolicy {$(
                $field: {
                    if old.$field.is_some() && new.$field.is_none() {
                        unset.push(stringify!($field).to_owned());
                    }
                    new.$field.filter(|_| new.$field != old.$field)
                },
            )*}
        };
    }
    let changed = changed! {
        attempts, backoff_ms, backoff_max_ms, jitter_percent, time_limit_ms, capacity,
        dead_retention_ms, concurrency, completed_retention_ms, rate_limit, rate_period_ms,
        tenant_concurrency, unique_for_ms
    };
    (changed, unset)
}

impl QueueView {
    /// Returns the stored policy.
    ///
    /// # Errors
    /// The read failed.
    pub async fn policy(&self) -> Result<QueuePolicy, Error> {
        Ok(self.status().await?.policy)
    }

    /// Passes the stored policy to `change`, stores the settings that it has changed, and returns
    /// the result. Concurrent changes of other settings are kept. The policy also applies to jobs
    /// that are already queued.
    ///
    /// # Errors
    /// A setting is out of range, or is unavailable on etcd or in a namespace, or a request failed.
    pub async fn update_policy(
        &self,
        change: impl FnOnce(&mut QueuePolicy),
    ) -> Result<QueuePolicy, Error> {
        let mut policy = self.policy().await?;
        let old = policy.to_proto()?;
        change(&mut policy);
        let (changed, unset) = difference(old, policy.to_proto()?);
        self.send_policy(changed, unset, false).await
    }

    /// Sends one `SetQueuePolicy` request without a read, so that `batonctl` has a denial audited.
    #[doc(hidden)]
    pub async fn send_policy(
        &self,
        changed: v1::QueuePolicy,
        unset: Vec<String>,
        reset: bool,
    ) -> Result<QueuePolicy, Error> {
        let (queue, policy) = (self.name(), Some(changed));
        let request = v1::SetQueuePolicyRequest {
            queue,
            policy,
            unset,
            reset,
        };
        let stored = self.set_queue_policy(request).await?.policy;
        Ok(QueuePolicy::from_proto(stored.unwrap_or_default()))
    }
}
