//! `batonctl quota`: manages quotas on prefixes, queues and users.

use baton_cli_common::size;
use baton_client::QuotaSubject;
use baton_proto::v1;
use clap::{ArgGroup, Args, Subcommand, value_parser};

use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Column, Reply, json_line, table_or_columns};

/// Limit the size of a prefix or a queue, or a user's request rate
#[derive(Debug, Subcommand)]
#[command(after_help = "\
The server refuses a write that would take a prefix or a queue over its quota. Writes that do not
increase the usage always succeed, so a full queue can be drained. Lease renewals and releases are
never rate limited.

Examples:
  batonctl quota set --prefix team-a/ --max-bytes 10MiB --max-keys 5000
  batonctl quota set --queue mails --max-jobs 100000
  batonctl quota set --for-user ada --rate 200 --burst 1000
  batonctl quota list")]
pub enum Quota {
    /// Create a quota, or replace all limits of an existing one
    Set {
        #[command(flatten)]
        subject: Subject,
        #[command(flatten)]
        limits: Limits,
    },
    /// Remove a quota
    Remove {
        #[command(flatten)]
        subject: Subject,
    },
    /// List quotas and their usage
    List,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Subject {
    /// Key prefix that the quota limits
    #[arg(long)]
    prefix: Option<String>,
    /// Job queue that the quota limits
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// User whose request rate the quota limits
    #[arg(long, value_name = "NAME")]
    for_user: Option<String>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub struct Limits {
    /// Maximum total size of the keys and values, or of the jobs, such as 500kB or 10MiB
    #[arg(long, value_name = "SIZE", value_parser = size::parse, group = "limit", conflicts_with = "for_user")]
    max_bytes: Option<u64>,
    /// Maximum number of keys, or of jobs in any state
    #[arg(
        long,
        visible_alias = "max-jobs",
        value_name = "N",
        group = "limit",
        conflicts_with = "for_user"
    )]
    max_keys: Option<u64>,
    /// Requests per second that each member accepts from the user
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..), group = "limit", conflicts_with_all = ["prefix", "queue"])]
    rate: Option<u32>,
    /// Burst size: the number of requests that each member accepts at once [default: --rate]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..), requires = "rate", conflicts_with_all = ["prefix", "queue"])]
    burst: Option<u32>,
}

impl Subject {
    /// Returns the subject and its description.
    fn resolve(self) -> (QuotaSubject, String) {
        match (self.queue, self.for_user) {
            (Some(name), _) => (QuotaSubject::queue(&name), format!("queue {name}")),
            (_, Some(name)) => (QuotaSubject::user(&name), format!("user {name}")),
            (None, None) => {
                let prefix = self.prefix.unwrap_or_default();
                (QuotaSubject::prefix(&prefix), format!("prefix {prefix}"))
            }
        }
    }
}

impl Quota {
    pub async fn run(self, context: &Context) -> Result<()> {
        let done = match self {
            Self::Set { subject, limits } => {
                let (subject, name) = subject.resolve();
                let mut quota = baton_client::Quota::on(subject)
                    .rate(limits.rate.unwrap_or(0))
                    .burst(limits.burst.unwrap_or(0));
                if let Some(bytes) = limits.max_bytes {
                    quota = quota.max_bytes(bytes);
                }
                if let Some(keys) = limits.max_keys {
                    quota = quota.max_keys(keys);
                }
                context.client.set_quota(quota).await?;
                format!("Quota set on {name}")
            }
            Self::Remove { subject } => {
                let (subject, name) = subject.resolve();
                context.client.remove_quota(subject).await?;
                format!("Quota removed from {name}")
            }
            Self::List => return list(context).await,
        };
        match context.output.is_json() {
            true => context.output.print(&Reply::Done(None, done)),
            false => output::print_line(done),
        }
    }
}

/// Returns the subject of a quota.
pub fn kind_and_name(quota: &v1::Quota) -> (&'static str, &str) {
    match (quota.queue.as_str(), quota.user.as_str()) {
        ("", "") => ("prefix", &quota.prefix),
        ("", user) => ("user", user),
        (queue, _) => ("queue", queue),
    }
}

/// Returns the numbers that apply to a quota, by their names in `baton.v1`.
fn numbers(quota: &v1::Quota) -> impl Iterator<Item = (&'static str, u64)> {
    let is_storage = quota.user.is_empty();
    let numbers = [
        ("used_keys", is_storage.then_some(quota.used_keys)),
        ("max_keys", quota.max_keys),
        ("used_bytes", is_storage.then_some(quota.used_bytes)),
        ("max_bytes", quota.max_bytes),
        ("rate", (!is_storage).then_some(quota.rate.into())),
        ("burst", (!is_storage).then_some(quota.burst.into())),
    ];
    let numbers = numbers.into_iter();
    numbers.filter_map(|(name, number)| Some((name, number?)))
}

async fn list(context: &Context) -> Result<()> {
    use output::Format;
    use prost::Message;

    let quotas = context.client.quotas().await?;
    match context.output.format() {
        Format::Json => json_line(|json| {
            json.array(&quotas, |json, quota| {
                json.object(|json| {
                    let (kind, name) = kind_and_name(quota);
                    json.field(kind).text(name);
                    for (field, number) in numbers(quota) {
                        json.field(field).plain(number);
                    }
                });
            });
        }),
        Format::Fields => quotas.iter().try_for_each(|quota| {
            let (kind, name) = kind_and_name(quota);
            let name = crate::go::quote(name.as_bytes());
            let numbers = numbers(quota).map(|(field, number)| format!("{field:?} : {number}\n"));
            let numbers = numbers.collect::<Vec<_>>().concat();
            output::print(format!("{kind:?} : {name}\n{numbers}\n"))
        }),
        Format::Protobuf => output::print_data(v1::ListQuotasResponse { quotas }.encode_to_vec()),
        Format::Simple if quotas.is_empty() => output::print("there are no quotas\n"),
        Format::Simple | Format::Table => {
            let columns = ["KIND", "NAME", "KEYS", "BYTES", "RATE"].map(Column::Text);
            table_or_columns(&context.output, &columns, quotas.iter().map(row).collect())
        }
    }
}

fn row(quota: &v1::Quota) -> Vec<String> {
    let (kind, name) = kind_and_name(quota);
    let usage = |used, limit: Option<u64>, format: fn(u64) -> String| match limit {
        Some(limit) => format!("{} of {}", format(used), format(limit)),
        None => format(used),
    };
    let none = || "-".to_owned();
    let (keys, bytes, rate) = match quota.user.is_empty() {
        true => (
            usage(quota.used_keys, quota.max_keys, |keys| keys.to_string()),
            usage(quota.used_bytes, quota.max_bytes, format_size),
            none(),
        ),
        false => (
            none(),
            none(),
            format!("{}/s, burst {}", quota.rate, quota.burst),
        ),
    };
    vec![kind.to_owned(), name.to_owned(), keys, bytes, rate]
}

/// Size units, largest first.
const UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1000),
    ("B", 1),
];

/// Formats a size in the largest unit that represents it exactly in at most four digits, or else in a binary unit, rounded down
/// to one decimal.
fn format_size(bytes: u64) -> String {
    let mut units = UNITS
        .into_iter()
        .filter(|(_, scale)| *scale <= bytes.max(1));
    let is_exact = |scale: u64| bytes.is_multiple_of(scale) && bytes / scale < 10_000;
    if let Some((unit, scale)) = units.clone().find(|(_, scale)| is_exact(*scale)) {
        return format!("{} {unit}", bytes / scale);
    }
    let binary = units.find(|(_, scale)| scale.is_power_of_two());
    let (unit, scale) = binary.unwrap_or(("B", 1));
    format!("{}.{} {unit}", bytes / scale, bytes % scale * 10 / scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_shown_in_decimal_or_binary_units() {
        let formatted = [0, 1500, 10 << 20, 500_000, 123_456].map(format_size);
        let expected = ["0 B", "1500 B", "10 MiB", "500 kB", "120.5 KiB"];
        assert_eq!(formatted, expected);
    }
}
