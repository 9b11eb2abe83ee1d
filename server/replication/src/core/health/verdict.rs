//! Decides from a member's delays, and those of its peers, whether the member is healthy.

use std::time::Duration;

use super::delay::Delay;

/// A stage of the write path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Sync,
    Store,
    Apply,
}

impl Stage {
    /// A stalled stage also delays the later ones, so the first one is the cause.
    pub(super) const ALL: [Self; 3] = [Self::Sync, Self::Store, Self::Apply];

    /// Returns the delay at which the stage counts as stalled. Heavy entries keep healthy members busy for seconds.
    fn limit(self, threshold: Duration) -> Duration {
        match self {
            Self::Sync => threshold,
            Self::Store | Self::Apply => threshold * 5 / 2,
        }
    }

    pub(super) fn problem(self) -> &'static str {
        match self {
            Self::Sync => "cannot sync its WAL in time: check its disk",
            Self::Store => "cannot write its state store in time: check its disk",
            Self::Apply => "lags behind the Raft log: check its network, CPU and disk",
        }
    }
}

/// A member that no quorum can replace is reported as unhealthy after this many thresholds.
const ALONE_FACTOR: u32 = 5;

/// A member's health.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// In the order of [`Stage::ALL`].
    pub delays: [Delay; 3],
    stall: Option<Stall>,
    /// Time for which the member stays in service because its peers were stalled too. One of them has to recover last.
    grace: Duration,
    /// The stage that makes the member unhealthy.
    pub cause: Option<Stage>,
    pub is_out_of_service: bool,
    pub out_of_service_for: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Stall {
    stage: Stage,
    /// The stage's delay when it was last over its limit.
    delay: Duration,
    /// Time for which all stages have been fast again.
    recovered_for: Duration,
}

impl Verdict {
    /// Forgets that the member has lagged behind the Raft log. A stall of its disk still counts.
    pub(super) fn forget_lag(&mut self) {
        if self.stall.is_none_or(|it| it.stage == Stage::Apply) {
            let [sync, store, _] = self.delays;
            *self = Self {
                delays: [sync, store, Delay::default()],
                ..Self::default()
            };
        }
    }

    /// Updates the verdict, `elapsed` after the previous update. `is_replaceable` tells whether the other members form a quorum
    /// that is much faster than the given delay.
    pub(super) fn update(
        &mut self,
        threshold: Duration,
        elapsed: Duration,
        is_replaceable: impl Fn(Duration) -> bool,
    ) {
        let mut stages = Stage::ALL.into_iter().zip(self.delays);
        let stalled = stages
            .clone()
            .find(|(stage, it)| it.current() >= stage.limit(threshold));
        if let Some((stage, delay)) = stalled {
            self.stall = Some(Stall {
                stage,
                delay: delay.current(),
                recovered_for: Duration::ZERO,
            });
        } else if let Some(stall) = &mut self.stall {
            stall.recovered_for =
                match stages.all(|(stage, it)| it.is_within(stage.limit(threshold) / 2)) {
                    true => stall.recovered_for + elapsed,
                    false => Duration::ZERO,
                };
        }
        self.stall.take_if(|stall| stall.recovered_for >= threshold);
        self.grace = match stalled.map(|(_, delay)| 2 * delay.current()) {
            Some(doubled) if !self.is_out_of_service && !is_replaceable(doubled) => {
                doubled.min(ALONE_FACTOR * threshold)
            }
            _ => self.grace.saturating_sub(elapsed),
        };
        let is_suspect = stalled.is_some() && self.grace.is_zero() || self.is_out_of_service;
        self.is_out_of_service =
            is_suspect && self.stall.is_some_and(|it| is_replaceable(it.delay));
        self.out_of_service_for = match self.is_out_of_service {
            true => self.out_of_service_for + elapsed,
            false => Duration::ZERO,
        };
        let is_unhealthy =
            |stall: &Stall| self.is_out_of_service || stall.delay >= ALONE_FACTOR * threshold;
        self.cause = self.stall.filter(is_unhealthy).map(|stall| stall.stage);
    }
}
