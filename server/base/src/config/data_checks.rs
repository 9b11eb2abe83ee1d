//! Settings of the corruption checks between members.

use std::time::Duration;

use super::settings::Settings;
use super::{gates, non_zero};

/// Schedule of the corruption checks between members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataChecks {
    /// Whether the leader compares running hashes and full digests automatically.
    pub is_automatic: bool,
    /// Whether this member runs a check before it serves clients.
    pub at_start: bool,
    /// Interval between the leader's periodic checks.
    pub interval: Option<Duration>,
    /// Interval at which the leader polls for a new compaction, which triggers a check.
    pub compaction_interval: Option<Duration>,
}

impl DataChecks {
    pub(super) fn resolve(settings: &Settings) -> Result<Self, String> {
        let gate = |name| gates::is_on(settings.text("feature-gates"), name);
        let is_on = |flag, name| settings.is_on(flag) || gate(name);
        let after_compactions = is_on("compact-hash-check-enabled", "CompactHashCheck");
        let compaction_interval = non_zero(settings.duration("compact-hash-check-time"));
        if after_compactions && compaction_interval.is_none() {
            return Err("--compact-hash-check-time must be >0 (set to 0s)".to_owned());
        }
        Ok(Self {
            is_automatic: settings.is_on("divergence-check"),
            at_start: is_on("initial-corrupt-check", "InitialCorruptCheck"),
            interval: non_zero(settings.duration("corrupt-check-time")),
            compaction_interval: compaction_interval.filter(|_| after_compactions),
        })
    }
}
