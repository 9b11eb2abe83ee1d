//! The policy that is stored with a queue: its fields, their validation, its stored form and its `baton.v1` form.

use std::time::Duration;

use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::policy::{
    DEFAULT_ATTEMPTS, DEFAULT_BACKOFF_MAX_MS, DEFAULT_BACKOFF_MS, DEFAULT_JITTER_PERCENT,
    DEFAULT_RATE_PERIOD_MS, UNLIMITED_ATTEMPTS,
};
use crate::rate_limiter::{self, Rate, RateError};

/// Defines [`Policy`] and everything that treats all of its fields alike.
macro_rules! policy {
    ($($(#[$attribute:meta])+ $field:ident: $type:ty,)+) => {
        /// The settings of a queue, or the options of one call. `None` means the default.
        ///
        /// It is stored as JSON, so field names are part of the stored format.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct Policy {
            $(
                $(#[$attribute])+
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )+
        }

        impl Policy {
            /// Names of the fields.
            pub const FIELDS: &[&str] = &[$(stringify!($field)),+];

            /// Takes each field from `self` if it is set, and otherwise from `other`.
            fn or(self, other: Self) -> Self {
                Self { $($field: self.$field.or(other.$field),)+ }
            }

            fn unset(&mut self, field: &str) -> Result<(), InvalidPolicy> {
                match field {
                    $(stringify!($field) => self.$field = None,)+
                    _ => return Err(InvalidPolicy::UnknownField(field.to_owned())),
                }
                Ok(())
            }
        }

        impl From<pb::QueuePolicy> for Policy {
            fn from(pb::QueuePolicy { $($field),+ }: pb::QueuePolicy) -> Self {
                let policy = Self { $($field),+ };
                Self { attempts: replace(policy.attempts, 0, UNLIMITED_ATTEMPTS), ..policy }
            }
        }

        impl From<Policy> for pb::QueuePolicy {
            fn from(Policy { $($field),+ }: Policy) -> Self {
                let policy = Self { $($field),+ };
                Self { attempts: replace(policy.attempts, UNLIMITED_ATTEMPTS, 0), ..policy }
            }
        }
    };
}

fn replace(attempts: Option<u32>, from: u32, to: u32) -> Option<u32> {
    attempts.map(|it| if it == from { to } else { it })
}

policy! {
    /// Maximum attempts per job, after which the job is dead-lettered. No limit is stored as
    /// [`UNLIMITED_ATTEMPTS`], because a 0 invalidates the policy for 0.1.5.
    attempts: u32,
    /// Retry backoff after the first attempt, in milliseconds.
    backoff_ms: u64,
    /// Maximum retry backoff before jitter, in milliseconds.
    backoff_max_ms: u64,
    /// Random variation of the backoff in either direction.
    jitter_percent: u32,
    /// Visibility timeout, in milliseconds.
    time_limit_ms: u32,
    /// Maximum number of directly pushed jobs that are not dead.
    capacity: u64,
    /// How long a dead job is kept, in milliseconds.
    dead_retention_ms: u64,
    /// Maximum number of claimed jobs.
    concurrency: u32,
    /// How long a completed job is kept, in milliseconds.
    #[serde(skip_deserializing)]
    completed_retention_ms: u64,
    /// Maximum number of claims per period.
    #[serde(skip_deserializing)]
    rate_limit: u32,
    /// Period of the rate limit, in milliseconds.
    #[serde(skip_deserializing)]
    rate_period_ms: u64,
    /// Maximum number of claimed jobs of one tenant.
    #[serde(skip_deserializing)]
    tenant_concurrency: u32,
    /// How long the key of an acknowledged job stays in use, in milliseconds.
    #[serde(skip_deserializing)]
    unique_for_ms: u64,
}

/// The fields that feature level 14 has added. They are parsed separately, so that they never invalidate the other fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Added {
    completed_retention_ms: Option<u64>,
    rate_limit: Option<u32>,
    rate_period_ms: Option<u64>,
}

/// The field that feature level 20 has added, which is parsed separately too.
#[derive(Deserialize)]
struct Tenants {
    tenant_concurrency: Option<u32>,
}

/// The field that feature level 22 has added, likewise.
#[derive(Deserialize)]
struct Uniqueness {
    unique_for_ms: Option<u64>,
}

/// Marks a policy that was stored under the current default for the maximum backoff.
#[derive(Deserialize)]
struct Defaults {
    defaults: u32,
}

/// The feature level that introduced the current defaults.
const DEFAULTS_LEVEL: u32 = 22;

/// The default of the rules before feature level 22, which do not call [`Policy::with_defaults`].
const EARLIER_BACKOFF_MAX_MS: u64 = 600_000;

const RATE_PERIOD_MS_MAX: u64 = 365 * 86_400_000;

/// The rule that a policy breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    /// A limit is 0, which elsewhere in the API means "no limit".
    #[error("invalid queue policy: {0} is 0, but must be at least 1; unset it to remove the limit")]
    Zero(&'static str),
    /// The jitter exceeds 100 percent.
    #[error("invalid queue policy: jitter_percent is {0}, but must be at most 100")]
    Jitter(u32),
    /// The first backoff exceeds the maximum.
    #[error("invalid queue policy: backoff_ms is {0}, but must not exceed backoff_max_ms ({1})")]
    BackoffAboveMax(u64, u64),
    /// The period of the rate limit is too long.
    #[error(
        "invalid queue policy: rate_period_ms is {0}, but must be at most {RATE_PERIOD_MS_MAX} (365 days)"
    )]
    RatePeriod(u64),
    /// The rate cannot be represented.
    #[error("invalid queue policy: {0}")]
    Rate(RateError),
    /// A field to unset does not exist.
    #[error("unknown queue policy field {0:?}; the fields are {fields}", fields = Policy::FIELDS.join(", "))]
    UnknownField(String),
}

impl Policy {
    /// Checks the range of each field.
    ///
    /// # Errors
    /// The policy is invalid.
    pub fn validate(&self) -> Result<(), InvalidPolicy> {
        let limits = [
            ("attempts", self.attempts.map(u64::from)),
            ("time_limit_ms", self.time_limit_ms.map(u64::from)),
            ("capacity", self.capacity),
            ("dead_retention_ms", self.dead_retention_ms),
            ("concurrency", self.concurrency.map(u64::from)),
            ("completed_retention_ms", self.completed_retention_ms),
            ("rate_limit", self.rate_limit.map(u64::from)),
            ("rate_period_ms", self.rate_period_ms),
            ("tenant_concurrency", self.tenant_concurrency.map(u64::from)),
            ("unique_for_ms", self.unique_for_ms),
        ];
        if let Some((field, _)) = limits.into_iter().find(|(_, limit)| *limit == Some(0)) {
            return Err(InvalidPolicy::Zero(field));
        }
        if let Some(percent) = self.jitter_percent.filter(|percent| *percent > 100) {
            return Err(InvalidPolicy::Jitter(percent));
        }
        if let Some(period) = self.rate_period_ms.filter(|it| *it > RATE_PERIOD_MS_MAX) {
            return Err(InvalidPolicy::RatePeriod(period));
        }
        self.rate().transpose().map_err(InvalidPolicy::Rate)?;
        match self.backoff_ms.zip(self.backoff_max_ms) {
            Some((first, max)) if first > max => Err(InvalidPolicy::BackoffAboveMax(first, max)),
            _ => Ok(()),
        }
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Bytes {
        #[derive(Serialize)]
        struct Stored<'a> {
            #[serde(flatten)]
            policy: &'a Policy,
            #[serde(skip_serializing_if = "Option::is_none")]
            defaults: Option<u32>,
        }
        let stored = Stored {
            policy: self,
            defaults: self.earlier_backoff_max_ms().map(|_| DEFAULTS_LEVEL),
        };
        serde_json::to_vec(&stored).unwrap_or_default().into()
    }

    /// Returns the earlier default for the maximum backoff, if this policy's own attempts reach it.
    fn earlier_backoff_max_ms(&self) -> Option<u64> {
        let first = self.backoff_ms.unwrap_or(DEFAULT_BACKOFF_MS);
        let last = first.saturating_mul(1 << self.attempts?.saturating_sub(2).min(30));
        let max = EARLIER_BACKOFF_MAX_MS.max(first);
        (self.backoff_max_ms.is_none() && last > max).then_some(max)
    }

    /// Parses the stored form. An invalid policy counts as empty, so that jobs are still delivered.
    pub fn decode(value: &[u8]) -> Self {
        let is_valid = |policy: &Self| policy.validate().is_ok();
        let policy = serde_json::from_slice::<Self>(value).ok();
        let policy = policy.filter(is_valid).unwrap_or_default();
        let whole = policy.with(serde_json::from_slice(value).unwrap_or_default());
        let tenants = serde_json::from_slice::<Tenants>(value).ok();
        let uniqueness = serde_json::from_slice::<Uniqueness>(value).ok();
        // The retries of a policy that an earlier release has stored keep their timing.
        let is_earlier = |_: &u64| {
            !serde_json::from_slice::<Defaults>(value).is_ok_and(|it| it.defaults >= DEFAULTS_LEVEL)
        };
        let earlier_max = policy.earlier_backoff_max_ms().filter(is_earlier);
        Self {
            backoff_max_ms: policy.backoff_max_ms.or(earlier_max),
            unique_for_ms: uniqueness
                .and_then(|it| it.unique_for_ms)
                .filter(|it| *it > 0),
            tenant_concurrency: tenants
                .and_then(|it| it.tenant_concurrency)
                .filter(|it| *it > 0),
            ..Some(whole).filter(is_valid).unwrap_or(policy)
        }
    }

    /// Parses the result of reading the policy key. Returns the policy and its mod revision, which is 0 if there is none.
    pub fn from_range(found: &[KeyValue]) -> (Self, i64) {
        let parse = |pair: &KeyValue| (Self::decode(&pair.value), pair.mod_revision);
        found.first().map(parse).unwrap_or_default()
    }

    /// Fills in the default attempts and maximum backoff.
    #[must_use]
    pub fn with_defaults(self) -> Self {
        let backoff_max_ms = DEFAULT_BACKOFF_MAX_MS.max(self.backoff_ms.unwrap_or_default());
        Self {
            attempts: self.attempts.or(Some(DEFAULT_ATTEMPTS)),
            backoff_max_ms: self.backoff_max_ms.or(Some(backoff_max_ms)),
            ..self
        }
    }

    /// Returns how long an acknowledged job is retained, in milliseconds, if at all.
    pub fn retention_ms(&self, has_key: bool) -> Option<u64> {
        self.completed_retention_ms
            .max(self.unique_for_ms.filter(|_| has_key))
    }

    /// Returns the policy as releases before feature level 14 see it.
    #[must_use]
    pub fn without_job_options(self) -> Self {
        self.with(Added::default())
    }

    fn with(self, added: Added) -> Self {
        Self {
            completed_retention_ms: added.completed_retention_ms,
            rate_limit: added.rate_limit,
            rate_period_ms: added.rate_period_ms,
            ..self
        }
    }

    /// Returns the request that one claim makes of the rate limit, if there is one.
    pub(super) fn rate(&self) -> Option<Result<rate_limiter::Request, RateError>> {
        let period = Duration::from_millis(self.rate_period_ms.unwrap_or(DEFAULT_RATE_PERIOD_MS));
        Some(Rate::new(self.rate_limit?, period).and_then(|rate| rate.request(1)))
    }

    /// Restores all fields (`reset`) or those in `unset` to their default, and then applies the fields that are set in `changes`.
    ///
    /// # Errors
    /// `unset` names an unknown field, or the resulting policy is invalid.
    pub fn updated(
        self,
        changes: Self,
        unset: &[String],
        reset: bool,
    ) -> Result<Self, InvalidPolicy> {
        let mut kept = if reset { Self::default() } else { self };
        unset.iter().try_for_each(|field| kept.unset(field))?;
        // The earlier default, which `decode` fills in, gave way to a longer first backoff.
        let earlier_max = |policy: Self| EARLIER_BACKOFF_MAX_MS.max(policy.backoff_ms.unwrap_or(0));
        if kept.backoff_max_ms == Some(earlier_max(self)) {
            kept.backoff_max_ms = kept.backoff_max_ms.max(changes.backoff_ms);
        }
        let updated = changes.or(kept);
        updated.validate().map(|()| updated)
    }

    /// Combines the stored policy with the options of a call. The call's options win, but cannot raise the limits that protect
    /// the queue as a whole.
    #[must_use]
    pub fn with_overrides(self, call: Self) -> Self {
        Self {
            capacity: self.capacity.into_iter().chain(call.capacity).min(),
            concurrency: self.concurrency.into_iter().chain(call.concurrency).min(),
            ..call.or(self)
        }
    }

    /// Returns the backoff after attempt number `attempt`. The default maximum does not shorten a longer first backoff. Jitter
    /// keeps jobs that failed together from retrying together.
    pub fn retry_delay(&self, attempt: u32, random: u64) -> Duration {
        assert!(attempt > 0, "attempts are numbered from 1");
        let first = self.backoff_ms.unwrap_or(DEFAULT_BACKOFF_MS);
        let default_max = EARLIER_BACKOFF_MAX_MS.max(first);
        let max = Duration::from_millis(self.backoff_max_ms.unwrap_or(default_max));
        let doubled = Duration::from_millis(first).saturating_mul(1 << (attempt - 1).min(30));
        let percent = self.jitter_percent.unwrap_or(DEFAULT_JITTER_PERCENT);
        // In 1024ths of the delay.
        let spread = percent.min(100) * 1024 / 100;
        let jitter = 1024 - spread + (random % u64::from(2 * spread).max(1)) as u32;
        doubled.min(max).saturating_mul(jitter) / 1024
    }

    /// Like [`retry_delay`](Self::retry_delay), in milliseconds.
    pub fn retry_ms(&self, attempt: u32, random: u64) -> u64 {
        u64::try_from(self.retry_delay(attempt, random).as_millis()).unwrap_or(u64::MAX)
    }
}
