//! Time slices for long background work.
//!
//! A task that yields after a fixed amount of work gets one turn per batch of entries, and starves when the batches are long. A
//! slice therefore lasts as long as the task has just had to wait: up to half of a busy thread, and next to nothing of an idle
//! one. In simulation no time passes, so a slice is always a single step.

use std::time::Duration;

use tokio::time::Instant;

/// Maximum length of a slice, which bounds the delay that it causes for a lock.
const SLICE_MAX: Duration = Duration::from_millis(1);

/// Replaces [`SLICE_MAX`] for maintenance that has waited much longer, typically for a heavy entry. A lock has then waited too.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);

/// The time until which a task may run without yielding. The default slice is over.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeSlice(Option<Instant>);

impl TimeSlice {
    /// Begins a slice of a fixed length.
    pub fn lasting(time: Duration) -> Self {
        Self(Some(Instant::now() + time))
    }

    /// Begins the slice of a task that has been waiting since `paused`.
    fn after(paused: Instant) -> Self {
        let now = Instant::now();
        Self(Some(now + SLICE_MAX.min(now - paused)))
    }

    /// Like [`after`](Self::after), but keeps a third of the time however heavy the entries are.
    pub fn of_maintenance(paused: Instant) -> Self {
        let catch_up = Instant::now() + CATCH_UP_MAX.min(paused.elapsed() / 2);
        Self(Self::after(paused).0.max(Some(catch_up)))
    }

    /// Returns whether the task must yield.
    pub fn is_over(self) -> bool {
        self.0.is_none_or(|end| Instant::now() >= end)
    }

    /// Calls `step` at least once, and until it returns true or the slice is over. Returns its last result.
    pub fn run(self, mut step: impl FnMut() -> bool) -> bool {
        loop {
            let is_done = step();
            if is_done || self.is_over() {
                return is_done;
            }
        }
    }

    /// Yields and begins the next slice if this one is over.
    pub async fn pause(&mut self) {
        if self.is_over() {
            let paused = Instant::now();
            tokio::task::yield_now().await;
            *self = Self::after(paused);
        }
    }
}
