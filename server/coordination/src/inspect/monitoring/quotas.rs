//! The metrics of quotas.

use baton_state_machine::{Quotas, queue_of_prefix};
use batond_base::config::NamePatterns;
use batond_base::telemetry::metrics::Text;

/// The labels `kind` and `name` of a quota.
type Labels = (&'static str, String);
/// A quota, the label `resource` if the metric has it, and the value.
type Series = (Labels, &'static str, u64);

/// The series of all quotas. Converts to the Prometheus text format.
#[derive(Debug, Default)]
pub(super) struct QuotaSeries {
    limits: Vec<Series>,
    usage: Vec<Series>,
    rejections: Vec<Series>,
}

impl QuotaSeries {
    /// Collects the series of the quotas that match `names`. `rate_rejections` returns the number of a user's requests that this
    /// member has refused.
    pub(super) fn new(
        quotas: &Quotas,
        names: &NamePatterns,
        rate_rejections: impl Fn(&str) -> u64,
    ) -> Self {
        let mut series = Self::default();
        for (prefix, quota) in quotas.by_prefix() {
            let (kind, name) = match queue_of_prefix(prefix) {
                Some(queue) => ("queue", queue),
                None => ("prefix", &prefix[..]),
            };
            let labels = (kind, String::from_utf8_lossy(name).into_owned());
            if names.label(&labels.1).is_none() {
                continue;
            }
            let (limits, usage) = (quota.limits, quota.usage);
            series.add(&labels, "bytes", limits.max_bytes, Some(usage.bytes));
            series.add(&labels, "keys", limits.max_keys, Some(usage.keys));
            series.rejections.push((labels, "", quota.rejections));
        }
        for (user, limits) in quotas.by_user() {
            if names.label(user).is_none() {
                continue;
            }
            let labels = ("user", user.clone());
            series.add(&labels, "rate", Some(limits.rate.into()), None);
            series.add(&labels, "burst", Some(limits.burst.into()), None);
            series.rejections.push((labels, "", rate_rejections(user)));
        }
        series
    }

    fn add(
        &mut self,
        labels: &Labels,
        resource: &'static str,
        limit: Option<u64>,
        used: Option<u64>,
    ) {
        let series = |value| (labels.clone(), resource, value);
        self.limits.extend(limit.map(series));
        self.usage.extend(used.map(series));
    }
}

impl From<QuotaSeries> for String {
    fn from(all: QuotaSeries) -> Self {
        let mut text = Text::default();
        let mut family = |metric: &str, kind: &str, help: &str, series: &[Series]| {
            if !series.is_empty() {
                text.family(metric, kind, help);
            }
            for ((kind, name), resource, value) in series {
                let labels = [("kind", *kind), ("name", name), ("resource", resource)];
                text.sample(metric, &labels, value);
            }
        };
        family(
            "baton_quota_limit",
            "gauge",
            "Limit of a quota.",
            &all.limits,
        );
        family(
            "baton_quota_usage",
            "gauge",
            "Live keys and bytes under a quota.",
            &all.usage,
        );
        family(
            "baton_quota_rejections_total",
            "counter",
            "Requests to this member that a quota has refused.",
            &all.rejections,
        );
        text.into()
    }
}
