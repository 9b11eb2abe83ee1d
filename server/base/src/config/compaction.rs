//! Compaction settings: history retention and the pace of removal.

use std::time::Duration;

use super::settings::Settings;
use super::{non_zero, value};

const BATCH_DEFAULT: usize = 1000;
const PAUSE_DEFAULT: Duration = Duration::from_millis(10);

/// History retention and compaction pacing.
#[derive(Clone, Copy, Debug)]
pub struct Compaction {
    /// The automatic compaction policy.
    pub auto: AutoCompaction,
    /// Whether a retention of 0 was set explicitly, which also disables compaction under pressure.
    pub keeps_all_history: bool,
    /// Maximum number of keys visited or revisions removed per batch.
    pub batch: usize,
    /// Pause between batches.
    pub pause: Duration,
}

/// Retention policy for automatic compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// No scheduled compaction.
    Off,
    /// Compacts history older than this duration.
    Periodic(Duration),
    /// Retains this many revisions.
    Revisions(i64),
}

impl Compaction {
    pub(super) fn resolve(settings: &Settings) -> Result<Self, String> {
        let pause = settings.duration("compaction-sleep-interval");
        let retention = settings.text("auto-compaction-retention");
        let auto = auto_compaction(settings.text("auto-compaction-mode"), retention)?;
        let is_explicit = settings.is_given("auto-compaction-retention") && !retention.is_empty();
        Ok(Self {
            auto,
            keeps_all_history: is_explicit && auto == AutoCompaction::Off,
            batch: match settings.within("compaction-batch-limit")? {
                0 => BATCH_DEFAULT,
                batch => batch,
            },
            pause: non_zero(pause).unwrap_or(PAUSE_DEFAULT),
        })
    }
}

fn auto_compaction(mode: &str, retention: &str) -> Result<AutoCompaction, String> {
    let expected = match mode {
        "revision" => "a number of revisions",
        _ => "a number of hours, or a duration such as 30m",
    };
    let invalid = || {
        format!(
            "invalid value {retention:?} for --auto-compaction-retention in mode {mode}: expected {expected}"
        )
    };
    match mode {
        "revision" => match value::parse_int(retention) {
            Some(0) => Ok(AutoCompaction::Off),
            Some(n) if n > 0 => i64::try_from(n)
                .map(AutoCompaction::Revisions)
                .map_err(|_| invalid()),
            _ => Err(invalid()),
        },
        "periodic" => {
            let hours = |n: i128| {
                let seconds = u64::try_from(n).ok()?.checked_mul(3600)?;
                Some(Duration::from_secs(seconds))
            };
            let period = match value::parse_int(retention) {
                Some(n) => hours(n).ok_or_else(invalid)?,
                None if retention.is_empty() => Duration::ZERO,
                None => value::parse_duration(retention).ok_or_else(invalid)?,
            };
            Ok(non_zero(period).map_or(AutoCompaction::Off, AutoCompaction::Periodic))
        }
        "" => Err("undefined auto-compaction-mode".to_owned()),
        other => Err(format!("unknown auto-compaction-mode {other:?}")),
    }
}
