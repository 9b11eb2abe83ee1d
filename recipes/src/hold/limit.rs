//! The maximum hold time.

use std::time::Duration;

use baton_client::BootInstant;

use crate::LossReason;
use crate::timer::Alarm;

/// The time at which a hold reaches its [maximum hold time](crate::Acquire::max_hold), if it has one.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limit(Option<BootInstant>);

impl Limit {
    pub(super) fn new(granted: BootInstant, max_hold: Option<Duration>) -> Self {
        Self(max_hold.map(|time| granted.plus(time)))
    }

    pub(super) fn remaining(self) -> Duration {
        self.0.map_or(Duration::MAX, |at| at.remaining())
    }

    pub(super) fn loss(self) -> Option<LossReason> {
        self.remaining().is_zero().then_some(LossReason::MaxHold)
    }

    /// Resolves `delay` after the limit, or never if there is none. Cancel safe.
    pub(super) async fn passed(self, delay: Duration) {
        match self.0 {
            // Boxed, to keep the tasks of other holds small.
            Some(at) => Box::pin(async { Alarm::new().at(at.plus(delay)).await }).await,
            None => std::future::pending().await,
        }
    }
}
