//! `batonctl queue policy`: shows and changes the policy that is stored with a queue.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_recipes::QueuePolicy;
use clap::{Args, ValueEnum, value_parser};

use super::view;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::Result;
use crate::go;
use crate::output::Value;
use crate::output::{Column, json_line, table_or_columns};

/// Show or change a queue's retry, timeout, capacity, retention, concurrency and rate settings
#[derive(Args, Debug)]
#[command(after_help = "\
The policy is stored with the queue and applies to all producers and workers, and to jobs that are
already queued. Settings that you omit keep their value. A worker's own options override the
policy. If a producer also passes a capacity, the lower one applies.

Examples:
  batonctl queue policy mails
  batonctl queue policy mails --attempts 5 --time-limit 2m --dead-retention 14d
  batonctl queue policy mails --completed-retention 1h --rate-limit 100 --rate-period 1m
  batonctl queue policy mails --unset capacity,concurrency")]
pub struct Policy {
    /// Queue name
    name: String,
    #[command(flatten)]
    changes: Changes,
}

#[derive(Args, Debug, Default, PartialEq)]
struct Changes {
    /// Maximum attempts per job, after which the job is dead-lettered
    #[arg(long, value_name = "NUMBER", alias = "max-attempts")]
    attempts: Option<u32>,
    /// Retry backoff after the first attempt, which doubles with each further attempt
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    backoff: Option<Duration>,
    /// Maximum retry backoff
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    backoff_max: Option<Duration>,
    /// Random variation of the backoff in either direction
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(..=100))]
    jitter: Option<u32>,
    /// Time limit (visibility timeout): how long a worker may hold a job without extending its claim
    #[arg(long, value_name = "TIME", value_parser = seconds, alias = "visibility-timeout")]
    time_limit: Option<Duration>,
    /// Maximum number of jobs, not counting dead-lettered ones
    #[arg(long, value_name = "NUMBER")]
    capacity: Option<u64>,
    /// How long a dead-lettered job is kept
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    dead_retention: Option<Duration>,
    /// Maximum number of jobs claimed concurrently, across all workers
    #[arg(long, value_name = "NUMBER")]
    concurrency: Option<u32>,
    /// Maximum number of one tenant's jobs claimed concurrently
    #[arg(long, value_name = "NUMBER")]
    tenant_concurrency: Option<u32>,
    /// How long an acknowledged job and its output are kept
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    completed_retention: Option<Duration>,
    /// Maximum number of claims per --rate-period, across all workers
    #[arg(long, value_name = "NUMBER")]
    rate_limit: Option<u32>,
    /// Period of --rate-limit
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    rate_period: Option<Duration>,
    /// Restore these settings to their default
    #[arg(
        long,
        value_name = "SETTING",
        value_delimiter = ',',
        ignore_case = true
    )]
    unset: Vec<Setting>,
    /// Restore all settings to their default before applying the others
    #[arg(long)]
    reset: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Setting {
    Attempts,
    Backoff,
    BackoffMax,
    Jitter,
    #[value(alias = "visibility-timeout")]
    TimeLimit,
    Capacity,
    DeadRetention,
    Concurrency,
    TenantConcurrency,
    CompletedRetention,
    RateLimit,
    RatePeriod,
}

impl Policy {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let queue = view(context, &self.name)?;
        let policy = match self.changes == Changes::default() || self.set_on_server(context).await?
        {
            true => queue.policy().await?,
            false => queue.update_policy(|it| self.changes.apply(it)).await?,
        };
        if context.output.is_json() {
            return json_line(|json| write_json(json, &policy));
        }
        let columns = ["SETTING", "VALUE"].map(Column::Text);
        table_or_columns(&context.output, &columns, rows(&policy))
    }

    /// Returns whether the server has applied the changes.
    async fn set_on_server(&self, context: &Context) -> Result<bool> {
        let Some(request) = self.changes.request(&self.name) else {
            return Ok(false);
        };
        let response = context.administer(async |it| it.set_queue_policy(request).await);
        Ok(response.await?.is_some())
    }
}

impl Changes {
    /// Returns `None` if a value is too large for its field.
    fn request(&self, queue: &str) -> Option<pb::SetQueuePolicyRequest> {
        let (mut policy, mut unset) = (pb::QueuePolicy::default(), Vec::new());
        macro_rules! set {
            ($($setting:ident: $field:ident = $value:expr),*) => {$(
                match $value {
                    Some(value) => policy.$field = Some(value),
                    None if self.unset.contains(&Setting::$setting) => unset.push(stringify!($field).to_owned()),
                    None => {}
                }
            )*};
        }
        let millis = |time: Option<Duration>| {
            time.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX))
        };
        set! {
            Attempts: attempts = self.attempts,
            Backoff: backoff_ms = millis(self.backoff),
            BackoffMax: backoff_max_ms = millis(self.backoff_max),
            Jitter: jitter_percent = self.jitter,
            TimeLimit: time_limit_ms = millis(self.time_limit).map(u32::try_from).transpose().ok()?,
            Capacity: capacity = self.capacity,
            DeadRetention: dead_retention_ms = millis(self.dead_retention),
            Concurrency: concurrency = self.concurrency,
            TenantConcurrency: tenant_concurrency = self.tenant_concurrency,
            CompletedRetention: completed_retention_ms = millis(self.completed_retention),
            RateLimit: rate_limit = self.rate_limit,
            RatePeriod: rate_period_ms = millis(self.rate_period)
        }
        Some(pb::SetQueuePolicyRequest {
            queue: queue.to_owned(),
            policy: Some(policy),
            unset,
            reset: self.reset,
        })
    }

    fn apply(&self, policy: &mut QueuePolicy) {
        macro_rules! apply {
            ($($setting:ident: $field:ident = $flag:ident),*) => {$(
                let is_unset = self.reset || self.unset.contains(&Setting::$setting);
                policy.$field = self.$flag.or(policy.$field.filter(|_| !is_unset));
            )*};
        }
        apply! {
            Attempts: attempts = attempts,
            Backoff: backoff = backoff,
            BackoffMax: backoff_max = backoff_max,
            Jitter: jitter_percent = jitter,
            TimeLimit: time_limit = time_limit,
            Capacity: capacity = capacity,
            DeadRetention: dead_retention = dead_retention,
            Concurrency: concurrency = concurrency,
            TenantConcurrency: tenant_concurrency = tenant_concurrency,
            CompletedRetention: completed_retention = completed_retention,
            RateLimit: rate_limit = rate_limit,
            RatePeriod: rate_period = rate_period
        }
    }
}

fn rows(policy: &QueuePolicy) -> Vec<Vec<String>> {
    let number = |number: Option<u32>| number.map(|number| number.to_string());
    let time = |time: Option<Duration>| time.map(go::duration);
    let rows = [
        ("attempts", number(policy.attempts), "unlimited"),
        ("backoff", time(policy.backoff), "1s"),
        ("backoff-max", time(policy.backoff_max), "10m0s"),
        (
            "jitter",
            policy.jitter_percent.map(|it| format!("{it}%")),
            "25%",
        ),
        ("time-limit", time(policy.time_limit), "set by the worker"),
        (
            "capacity",
            policy.capacity.map(|it| it.to_string()),
            "unlimited",
        ),
        ("dead-retention", time(policy.dead_retention), "forever"),
        ("concurrency", number(policy.concurrency), "unlimited"),
        (
            "completed-retention",
            time(policy.completed_retention),
            "none",
        ),
        ("rate-limit", number(policy.rate_limit), "unlimited"),
        ("rate-period", time(policy.rate_period), "1s"),
        (
            "tenant-concurrency",
            number(policy.tenant_concurrency),
            "unlimited",
        ),
    ];
    let row = |(name, value, default): (&str, Option<String>, &str)| {
        vec![
            name.to_owned(),
            value.unwrap_or_else(|| format!("{default} (default)")),
        ]
    };
    rows.map(row).into()
}

/// Writes the settings that are stored, with the field names of `baton.v1`.
pub(super) fn write_json(json: Value<'_>, policy: &QueuePolicy) {
    let millis = |time: Option<Duration>| time.map(|time| time.as_millis());
    let fields = [
        ("attempts", policy.attempts.map(u128::from)),
        ("backoff_ms", millis(policy.backoff)),
        ("backoff_max_ms", millis(policy.backoff_max)),
        ("jitter_percent", policy.jitter_percent.map(u128::from)),
        ("time_limit_ms", millis(policy.time_limit)),
        ("capacity", policy.capacity.map(u128::from)),
        ("dead_retention_ms", millis(policy.dead_retention)),
        ("concurrency", policy.concurrency.map(u128::from)),
        ("completed_retention_ms", millis(policy.completed_retention)),
        ("rate_limit", policy.rate_limit.map(u128::from)),
        ("rate_period_ms", millis(policy.rate_period)),
        (
            "tenant_concurrency",
            policy.tenant_concurrency.map(u128::from),
        ),
    ];
    json.object(|json| {
        for (name, value) in fields {
            if let Some(value) = value {
                json.field(name).plain(value);
            }
        }
    });
}
