//! Reasons why a cron job does not run.

use std::fmt;
use std::time::SystemTime;

use baton_recipes_core::cron::format_time;

use crate::Waiter;
use crate::wall_clock::unix_time;

/// A reason why a cron job does not run on time. See [`Cron::on_notice`](super::Cron::on_notice).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CronNotice {
    /// The last run lies in the future, because a clock is or was wrong. The text says how to reset the job.
    AheadOfClock(String),
    /// This key holds the job's lock: an earlier run, another client, or any other key under the job's name.
    Blocked(Waiter),
    /// The runs up to this time were missed, and the catch-up policy skips them.
    Skipped(SystemTime),
}

impl fmt::Display for CronNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AheadOfClock(text) => f.write_str(text),
            Self::Blocked(holder) => write!(
                f,
                "no run can start while the key {:?} holds the job's lock",
                holder.key
            ),
            Self::Skipped(time) => {
                let time = format_time(unix_time(*time).as_secs());
                write!(f, "skipping the missed runs up to {time}")
            }
        }
    }
}
