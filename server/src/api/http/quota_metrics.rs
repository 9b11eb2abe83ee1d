//! The metrics of quotas. They bypass the recorder, which cannot drop the series of a removed quota.

use std::fmt;

use baton_state_machine::{Quotas, queue_of_prefix};

/// The series of all quotas, each as its labels and its value. Displays in the Prometheus text format.
#[derive(Debug, Default)]
pub(super) struct QuotaSeries {
    limits: Vec<(String, u64)>,
    usage: Vec<(String, u64)>,
    rejections: Vec<(String, u64)>,
}

impl QuotaSeries {
    /// Collects the series. `rate_rejections` returns the number of a user's requests that this member has refused.
    pub(super) fn new(quotas: &Quotas, rate_rejections: impl Fn(&str) -> u64) -> Self {
        let mut series = Self::default();
        for (prefix, quota) in quotas.by_prefix() {
            let labels = match queue_of_prefix(prefix) {
                Some(queue) => labels("queue", queue),
                None => labels("prefix", prefix),
            };
            let (limits, usage) = (quota.limits, quota.usage);
            series.add(&labels, "bytes", limits.max_bytes, Some(usage.bytes));
            series.add(&labels, "keys", limits.max_keys, Some(usage.keys));
            series.rejections.push((labels, quota.rejections));
        }
        for (user, limits) in quotas.by_user() {
            let labels = labels("user", user.as_bytes());
            series.add(&labels, "rate", Some(limits.rate.into()), None);
            series.add(&labels, "burst", Some(limits.burst.into()), None);
            series.rejections.push((labels, rate_rejections(user)));
        }
        series
    }

    fn add(&mut self, labels: &str, resource: &str, limit: Option<u64>, used: Option<u64>) {
        let series = |value| (format!("{labels},resource=\"{resource}\""), value);
        self.limits.extend(limit.map(series));
        self.usage.extend(used.map(series));
    }
}

fn labels(kind: &str, name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name).replace('\\', "\\\\");
    let name = name.replace('"', "\\\"").replace('\n', "\\n");
    format!("kind=\"{kind}\",name=\"{name}\"")
}

impl fmt::Display for QuotaSeries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut family = |name: &str, kind: &str, help: &str, series: &[(String, u64)]| {
            if !series.is_empty() {
                writeln!(f, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
            }
            let mut series = series.iter();
            series.try_for_each(|(labels, value)| writeln!(f, "{name}{{{labels}}} {value}"))
        };
        let help = "Limit of a quota.";
        family("baton_quota_limit", "gauge", help, &self.limits)?;
        let help = "Live keys and bytes under a quota.";
        family("baton_quota_usage", "gauge", help, &self.usage)?;
        let help = "Requests to this member that a quota has refused.";
        family(
            "baton_quota_rejections_total",
            "counter",
            help,
            &self.rejections,
        )
    }
}
