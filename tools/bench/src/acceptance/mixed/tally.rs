//! Counts the outcomes of a backlog's jobs, and derives the trend of the job rate.

use std::time::Instant;

use baton_recipes::Error;

use super::backlog::GROUPS;

/// Number of refusals that are printed, and of lost sessions.
const FAILURES_SHOWN: u64 = 5;

#[derive(Default)]
pub struct Tally {
    pub pushed: usize,
    pub completed: usize,
    /// Completion time of each plain job of a drain.
    plain: Vec<Instant>,
    /// Completion time of each grouped job of a drain.
    grouped: Vec<Instant>,
    /// Failed calls, other than those of a lost session.
    pub refusals: u64,
    pub lost_sessions: u64,
}

impl Tally {
    pub fn record_times(&mut self, plain: usize, grouped: usize) {
        let now = Instant::now();
        self.plain.extend(std::iter::repeat_n(now, plain));
        self.grouped.extend(std::iter::repeat_n(now, grouped));
    }

    pub fn fail(&mut self, error: &Error) {
        let count = match error {
            Error::Lost { .. } => &mut self.lost_sessions,
            _ => &mut self.refusals,
        };
        *count += 1;
        if *count <= FAILURES_SHOWN {
            println!("  a job call failed: {error}");
        }
    }

    pub fn last_completion(&self) -> Option<Instant> {
        self.plain.last().max(self.grouped.last()).copied()
    }

    /// Returns the [`trend`] of each kind of job.
    pub fn trends(&self) -> [(&'static str, f64); 2] {
        // The first job of each group runs at the start, and its successors only after the plain jobs. With the first jobs, the
        // first tenth would include that wait.
        let successors = self.grouped.get(GROUPS..).unwrap_or_default();
        [
            ("plain", trend(&self.plain)),
            ("grouped", trend(successors)),
        ]
    }
}

/// Returns the rate of the last tenth of the completions over the rate of the first tenth, or NaN if there are too few.
fn trend(times: &[Instant]) -> f64 {
    match times.len() / 10 {
        0 => f64::NAN,
        tenth => {
            let last = times.len() - 1;
            (times[tenth] - times[0]).div_duration_f64(times[last] - times[last - tenth])
        }
    }
}
