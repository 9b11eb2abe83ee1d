//! When a nested waiter that joined with a plain transaction checks for a deadlock, and gives up.

use std::time::Duration;

/// A shorter wait costs no request.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Time for the newest waiter of a cycle to give up. It may not check, so the others then follow.
const NEWEST_WAITER_GRACE: Duration = Duration::from_secs(5);

/// The checks of one waiter.
#[derive(Debug, Default)]
pub struct Checks {
    pause: Duration,
    /// Sum of the pauses since the waiter was first found in its current cycle.
    deadlocked_for: Option<Duration>,
}

impl Checks {
    /// Returns the pause before the next check.
    pub fn pause(&mut self) -> Duration {
        self.pause = (2 * self.pause).clamp(FIRST_PAUSE, PAUSE_MAX);
        self.pause
    }

    /// Records the waiter's position in a cycle that starts at its newest waiter, or `None` if it
    /// is in no cycle. Returns whether the waiter must give up.
    pub fn record(&mut self, position: Option<usize>) -> bool {
        let time = self
            .deadlocked_for
            .map_or(Duration::ZERO, |time| time + self.pause);
        self.deadlocked_for = position.map(|_| time);
        position.is_some_and(|at| at == 0 || time >= NEWEST_WAITER_GRACE)
    }
}
