//! `batonctl queue policy`: shows and changes the policy that is stored with a queue.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_recipes::QueuePolicy;
use baton_recipes_core::job_queue::policy::{
    DEFAULT_ATTEMPTS, DEFAULT_BACKOFF_MAX_MS, DEFAULT_BACKOFF_MS, DEFAULT_JITTER_PERCENT,
    DEFAULT_RATE_PERIOD_MS,
};
use clap::{Args, ValueEnum, value_parser};

use super::view;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, Result};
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
    /// Maximum attempts per job, after which the job is dead-lettered; 0 for unlimited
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
    /// Maximum number of directly pushed jobs that are not dead-lettered. Follow-ups beyond this number hold back their source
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
    /// How long the deduplication key of an acknowledged job stays in use
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    unique_for: Option<Duration>,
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
    UniqueFor,
    RateLimit,
    RatePeriod,
}

impl Policy {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let queue = view(context, &self.name)?;
        let policy = match self.changes == Changes::default() {
            true => queue.policy().await?,
            false => {
                let (changed, unset) = self.changes.to_proto()?;
                queue
                    .send_policy(changed, unset, self.changes.reset)
                    .await?
            }
        };
        if context.output.is_json() {
            return json_line(|json| write_json(json, &policy));
        }
        let columns = ["SETTING", "VALUE"].map(Column::Text);
        table_or_columns(&context.output, &columns, rows(&policy))
    }
}

impl Changes {
    /// Returns the settings to change, and the names of those to unset.
    fn to_proto(&self) -> Result<(pb::QueuePolicy, Vec<String>)> {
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
        let time_limit = millis(self.time_limit).map(u32::try_from).transpose();
        let time_limit =
            time_limit.map_err(|_| Failure::arguments("--time-limit must be at most 49 days"))?;
        set! {
            Attempts: attempts = self.attempts,
            Backoff: backoff_ms = millis(self.backoff),
            BackoffMax: backoff_max_ms = millis(self.backoff_max),
            Jitter: jitter_percent = self.jitter,
            TimeLimit: time_limit_ms = time_limit,
            Capacity: capacity = self.capacity,
            DeadRetention: dead_retention_ms = millis(self.dead_retention),
            Concurrency: concurrency = self.concurrency,
            TenantConcurrency: tenant_concurrency = self.tenant_concurrency,
            CompletedRetention: completed_retention_ms = millis(self.completed_retention),
            UniqueFor: unique_for_ms = millis(self.unique_for),
            RateLimit: rate_limit = self.rate_limit,
            RatePeriod: rate_period_ms = millis(self.rate_period)
        }
        Ok((policy, unset))
    }
}

fn rows(policy: &QueuePolicy) -> Vec<Vec<String>> {
    let number = |number: Option<u32>| number.map(|number| number.to_string());
    let time = |time: Option<Duration>| time.map(go::duration);
    let millis = |millis| go::duration(Duration::from_millis(millis));
    let attempts = match policy.attempts {
        Some(0) => Some("unlimited".to_owned()),
        attempts => number(attempts),
    };
    // The default maximum does not shorten a longer first backoff.
    let backoff_max =
        Duration::from_millis(DEFAULT_BACKOFF_MAX_MS).max(policy.backoff.unwrap_or_default());
    let jitter = policy.jitter_percent.map(|it| format!("{it}%"));
    let capacity = policy.capacity.map(|it| it.to_string());
    let row = |name: &str, value: Option<String>, default: &str| {
        let value = value.unwrap_or_else(|| format!("{default} (default)"));
        vec![name.to_owned(), value]
    };
    vec![
        row("attempts", attempts, &DEFAULT_ATTEMPTS.to_string()),
        row("backoff", time(policy.backoff), &millis(DEFAULT_BACKOFF_MS)),
        row(
            "backoff-max",
            time(policy.backoff_max),
            &go::duration(backoff_max),
        ),
        row("jitter", jitter, &format!("{DEFAULT_JITTER_PERCENT}%")),
        row("time-limit", time(policy.time_limit), "set by the worker"),
        row("capacity", capacity, "unlimited"),
        row("dead-retention", time(policy.dead_retention), "forever"),
        row("concurrency", number(policy.concurrency), "unlimited"),
        row(
            "completed-retention",
            time(policy.completed_retention),
            "none",
        ),
        row("rate-limit", number(policy.rate_limit), "unlimited"),
        row(
            "rate-period",
            time(policy.rate_period),
            &millis(DEFAULT_RATE_PERIOD_MS),
        ),
        row(
            "tenant-concurrency",
            number(policy.tenant_concurrency),
            "unlimited",
        ),
        row("unique-for", time(policy.unique_for), "none"),
    ]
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
        ("unique_for_ms", millis(policy.unique_for)),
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
