//! Automatic compaction, by age or by number of revisions.

use std::collections::VecDeque;
use std::time::Duration;

use baton_proto::etcdserverpb::CompactionRequest;
use batond_base::config::AutoCompaction;
use tokio::time::Instant;

use crate::core::Core;
use crate::core::proposal::INTERNAL_CALLER;

/// Interval between compactions in revision mode.
const REVISION_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum interval between compactions in periodic mode.
const PERIODIC_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// Number of revision samples per interval in periodic mode.
const PERIODIC_SAMPLES: u32 = 10;

/// Proposes compactions while this member leads, for as long as it is polled.
pub async fn run(mode: AutoCompaction, core: Core) {
    let Some(mut schedule) = Schedule::new(mode) else {
        return;
    };
    // A recovery takes its first compaction as proof that it is complete.
    let _ = core.ready().wait_for(|is_ready| *is_ready).await;
    loop {
        tokio::time::sleep(schedule.tick()).await;
        let leads = core.membership().is_leader();
        let (current, compacted) = {
            let state = core.stale_state();
            (state.revision(), state.compact_revision())
        };
        let due = schedule.due(Instant::now(), leads, current);
        let Some(revision) = due.filter(|revision| *revision > compacted.max(0)) else {
            continue;
        };
        let physical = false;
        let compact = CompactionRequest { revision, physical };
        match core.propose(INTERNAL_CALLER, compact).await {
            Ok(_) => tracing::info!(revision, "completed auto compaction"),
            Err(error) => tracing::warn!(revision, %error, "auto compaction failed"),
        }
    }
}

/// Decides when to compact, and up to which revision.
#[derive(Debug)]
enum Schedule {
    Periodic {
        retention: Duration,
        /// Samples of the current revision with their times, oldest first.
        seen: VecDeque<(Instant, i64)>,
        last: Option<Instant>,
    },
    Revision(i64),
}

impl Schedule {
    fn new(mode: AutoCompaction) -> Option<Self> {
        match mode {
            AutoCompaction::Off => None,
            AutoCompaction::Periodic(retention) => Some(Self::Periodic {
                retention: retention.max(Duration::from_secs(1)),
                seen: VecDeque::new(),
                last: None,
            }),
            AutoCompaction::Revisions(keep) => Some(Self::Revision(keep)),
        }
    }

    /// Returns the interval at which to call [`due`](Self::due).
    fn tick(&self) -> Duration {
        match self {
            Self::Periodic { retention, .. } => {
                (*retention).min(PERIODIC_INTERVAL_MAX) / PERIODIC_SAMPLES
            }
            Self::Revision(_) => REVISION_INTERVAL,
        }
    }

    fn due(&mut self, now: Instant, leads: bool, current: i64) -> Option<i64> {
        match self {
            Self::Revision(keep) => leads.then_some(current - *keep),
            Self::Periodic {
                retention,
                seen,
                last,
            } => {
                seen.push_back((now, current));
                // Of the samples older than the retention, only the newest is needed.
                while seen.get(1).is_some_and(|(at, _)| now - *at >= *retention) {
                    seen.pop_front();
                }
                let (at, revision) = *seen.front()?;
                let rested =
                    last.is_none_or(|last| now - last >= (*retention).min(PERIODIC_INTERVAL_MAX));
                if !leads || !rested || now - at < *retention {
                    return None;
                }
                *last = Some(now);
                Some(revision)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_periodic_schedule_compacts_once_per_retention_period() {
        let retention = Duration::from_secs(600);
        let mut schedule = Schedule::new(AutoCompaction::Periodic(retention)).unwrap();
        let start = Instant::now();
        let mut compactions = Vec::new();
        for tick in 1..=40 {
            tokio::time::advance(schedule.tick()).await;
            if let Some(revision) = schedule.due(Instant::now(), true, tick * 100) {
                compactions.push((start.elapsed().as_secs(), revision));
            }
        }
        assert_eq!(
            compactions,
            [(660, 100), (1260, 1100), (1860, 2100)],
            "each compacts to the revision seen ten minutes earlier"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_proposes_no_compaction() {
        for mode in [
            AutoCompaction::Periodic(Duration::from_secs(10)),
            AutoCompaction::Revisions(5),
        ] {
            let mut schedule = Schedule::new(mode).unwrap();
            for _ in 0..30 {
                tokio::time::advance(schedule.tick()).await;
                assert_eq!(schedule.due(Instant::now(), false, 1_000), None);
            }
        }
    }

    #[test]
    fn the_revision_schedule_keeps_the_newest_revisions() {
        let mut schedule = Schedule::new(AutoCompaction::Revisions(100)).unwrap();
        assert_eq!(schedule.due(Instant::now(), true, 1_000), Some(900));
    }
}
