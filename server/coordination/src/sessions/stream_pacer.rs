//! Groups the start of session feeds when many clients fail over at once.
//!
//! Each feed begins with a read barrier, which involves every voter unless it shares a round with other reads. Thousands of
//! separate rounds would take the CPU time that the same clients' renewals need.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

const WINDOW: Duration = Duration::from_millis(100);
/// Number of feeds per window that start without a delay.
const IMMEDIATE: usize = 2;

/// The end of the current window, and the number of feeds that arrived in it.
#[derive(Default)]
pub(crate) struct StreamPacer(Mutex<Option<(Instant, usize)>>);

impl StreamPacer {
    /// Returns at once on a quiet member, and otherwise at the end of the window.
    pub(super) async fn wait(&self) {
        if let Some(end) = self.arrive(Instant::now()) {
            sleep_until(end).await;
        }
    }

    fn arrive(&self, now: Instant) -> Option<Instant> {
        let mut window = self.0.lock();
        window.take_if(|(end, _)| *end <= now);
        let (end, count) = window.get_or_insert((now + WINDOW, 0));
        *count += 1;
        (*count > IMMEDIATE).then_some(*end)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_burst_waits_and_then_opens_together() {
        let (pacer, start) = (StreamPacer::default(), Instant::now());
        let open = async |ms| {
            sleep_until(start + Duration::from_millis(ms)).await;
            pacer.wait().await;
            start.elapsed().as_millis()
        };
        let opened = join_all([0, 1, 2, 99, 100, 101, 102].map(&open)).await;
        assert_eq!(opened, [0, 1, 100, 100, 100, 101, 200]);
    }
}
