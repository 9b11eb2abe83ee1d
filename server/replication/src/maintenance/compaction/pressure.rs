//! Compaction under pressure: discards the oldest history before it exhausts the quota or the memory.
//!
//! Every member watches its own limits, which may be lower than the leader's. The leader acts first, so with equal limits only the
//! leader proposes. A member dates revisions by when it applied them, so a leader change or a restart never ages a revision.

use std::collections::VecDeque;
use std::time::Duration;

use baton_proto::etcdserverpb::CompactionRequest;
use baton_state_machine::{ApplyError, CompactionPoint, HistorySize, HistorySurvey};
use batond_base::config::{AutoCompaction, Compaction};
use batond_base::{client_capacity, memory, new_cluster};
use batond_storage::compactor::Compactor;
use metrics::{counter, gauge};
use tokio::time::Instant;

use crate::core::proposal::INTERNAL_CALLER;
use crate::core::{Core, ProposeError};

/// History younger than this is never compacted, so that watchers and paginated reads can keep up.
const RECENT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum pause after a survey that found nothing to compact, and the pause after a failed proposal.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Number of keys visited between two checks of the time slice.
const KEY_BATCH: usize = 1000;

/// Share of the memory limit that history may use, in percent.
const MEMORY_PERCENT: u64 = 25;
/// Share of a limit at which the leader compacts, in percent.
const LEADER_PERCENT: u64 = 80;
/// Share of a limit at which other members compact, in percent.
const FOLLOWER_PERCENT: u64 = 85;
/// Share of a limit that a compaction aims for, in percent.
const GOAL_PERCENT: u64 = 65;
/// Share of a limit at which a member that keeps all history first warns, in percent.
const WARNING_PERCENT: u64 = 50;

/// The use of a limited resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Usage {
    used: u64,
    /// `u64::MAX` if there is no limit.
    limit: u64,
}

impl Usage {
    fn share(self, percent: u64) -> u64 {
        self.limit / 100 * percent
    }

    fn percent(self) -> u64 {
        self.used.saturating_mul(100) / self.limit.max(1)
    }

    /// Returns the amount to free, given that `history` of the used amount can be freed at all.
    ///
    /// If live data leaves little room, history may still fill half of that room. Otherwise a store with much live data would never
    /// keep more than [`RECENT`] history. Under an alarm, the store must shrink enough for the alarm to clear.
    fn excess(self, history: u64, trigger_percent: u64, has_alarm: bool) -> u64 {
        let live = self.used.saturating_sub(history);
        let room = self.limit.saturating_sub(live);
        let goal = self.share(GOAL_PERCENT).max(live + room / 4);
        let trigger = self
            .share(trigger_percent)
            .max(live + room / 100 * (trigger_percent - 30));
        match has_alarm {
            true => self
                .used
                .saturating_sub(goal.min(self.share(FOLLOWER_PERCENT))),
            false if self.used > trigger => self.used.saturating_sub(goal),
            false => 0,
        }
    }
}

/// The state as far as it decides about compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pressure {
    quota: Usage,
    memory: Usage,
    trigger_percent: u64,
    has_alarm: bool,
    compact_revision: i64,
    /// The newest revision that is not [`RECENT`].
    old_revision: i64,
}

impl Pressure {
    fn percent(&self) -> u64 {
        self.quota.percent().max(self.memory.percent())
    }

    /// Returns the revision to compact at and the scarce resource, unless a compaction is unnecessary or would free next to nothing.
    async fn plan(&self, core: &Core) -> Option<(CompactionPoint, &'static str)> {
        let Self { quota, memory, .. } = *self;
        let (mut low, mut high) = (self.compact_revision.max(0), self.old_revision);
        while low < high {
            let mut survey = HistorySurvey::new(low, high);
            core.in_slices(|state| survey.step(state, KEY_BATCH)).await;
            let needed = HistorySize {
                bytes: quota.excess(survey.total().bytes, self.trigger_percent, self.has_alarm),
                memory: memory.excess(memory.used, self.trigger_percent, false),
            };
            let point = survey.point_for(needed);
            let reason =
                if needed.bytes > 0 && point.freed.bytes >= needed.bytes.min(quota.share(1)) {
                    "quota"
                } else if needed.memory > 0 && point.freed.memory >= memory.share(1) {
                    "memory"
                } else {
                    return None;
                };
            let HistorySize {
                bytes,
                memory: step,
            } = point.since_previous;
            let is_precise = bytes <= quota.share(5) && step <= memory.share(5);
            if is_precise || point.revision - point.previous == 1 {
                return Some((point, reason));
            }
            (low, high) = (point.previous, point.revision);
        }
        None
    }
}

/// Samples of the applied revision with their times, oldest first.
#[derive(Default)]
struct RevisionAges(VecDeque<(Instant, i64)>);

impl RevisionAges {
    /// Records the current revision, and returns the newest one that is not [`RECENT`], or 0.
    fn advance(&mut self, now: Instant, revision: i64) -> i64 {
        let is_old = |(at, _): &&(Instant, i64)| now - *at >= RECENT;
        self.0.push_back((now, revision));
        while self.0.get(1).filter(is_old).is_some() {
            self.0.pop_front();
        }
        self.0.front().filter(is_old).map_or(0, |(_, old)| *old)
    }
}

/// Proposes compactions, or warns if all history is to be kept, for as long as it is polled.
pub(super) async fn run(core: &Core, compactor: &Compactor, settings: Compaction) {
    let _ = core.ready().wait_for(|is_ready| *is_ready).await;
    let memory_limit = memory::limit_bytes().map_or(u64::MAX, |limit| limit / 100 * MEMORY_PERCENT);
    if memory::limit_bytes().is_some() {
        gauge!("baton_history_memory_limit_bytes").set(memory_limit as f64);
    }
    let memory_gauge = gauge!("baton_history_memory_bytes");
    let mut ages = RevisionAges::default();
    let (mut warned_percent, mut fruitless) = (0, None);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (pressure, is_enabled) = {
            let state = core.stale_state();
            client_capacity::update_budget(state.live_memory() + state.history_memory());
            let pressure = Pressure {
                quota: Usage {
                    used: state.size_bytes(),
                    limit: core.quota_bytes().unwrap_or(u64::MAX),
                },
                memory: Usage {
                    used: state.history_memory(),
                    limit: memory_limit,
                },
                trigger_percent: if core.membership().is_leader() {
                    LEADER_PERCENT
                } else {
                    FOLLOWER_PERCENT
                },
                has_alarm: !core.nospace_alarms(&state).0.is_empty(),
                compact_revision: state.compact_revision(),
                old_revision: ages.advance(Instant::now(), state.revision()),
            };
            let is_default =
                !settings.keeps_all_history && new_cluster::compacts_by_default(&state);
            (pressure, is_default || settings.auto != AutoCompaction::Off)
        };
        memory_gauge.set(pressure.memory.used as f64);
        if !is_enabled {
            warned_percent = warn_if_fuller(&pressure, warned_percent);
            continue;
        }
        if pressure.percent() < pressure.trigger_percent || fruitless == Some(pressure) {
            continue;
        }
        // The sizes are meaningful only once earlier compactions have freed their share.
        if *compactor.subscribe().borrow() < pressure.compact_revision {
            compactor.removed(pressure.compact_revision).await;
            continue;
        }
        let started = Instant::now();
        match pressure.plan(core).await {
            // Another member has compacted during the survey. A second compaction would cost every member a pass over all keys.
            _ if core.stale_state().compact_revision() != pressure.compact_revision => {}
            Some((point, reason)) => compact(core, &pressure, point, reason).await,
            None => {
                fruitless = Some(pressure);
                // A store that is full of live data must not spend its CPU time on surveys.
                tokio::time::sleep(PAUSE_MAX.min(20 * started.elapsed())).await;
            }
        }
    }
}

async fn compact(core: &Core, pressure: &Pressure, point: CompactionPoint, reason: &'static str) {
    let (revision, physical) = (point.revision, false);
    match core
        .propose(INTERNAL_CALLER, CompactionRequest { revision, physical })
        .await
    {
        Ok(_) => {
            counter!("baton_pressure_compactions_total").increment(1);
            tracing::info!(
                revision,
                reason,
                used_percent = pressure.percent(),
                freed_bytes = point.freed.bytes,
                freed_memory_bytes = point.freed.memory,
                "compacted the oldest history under pressure"
            );
        }
        // Another member or a client was faster.
        Err(ProposeError::Refused(ApplyError::Compacted)) => {}
        Err(error) => {
            tracing::warn!(revision, %error, "compaction under pressure failed");
            tokio::time::sleep(PAUSE_MAX).await;
        }
    }
}

/// Warns at each further tenth of a limit. Returns the share to pass next time.
fn warn_if_fuller(pressure: &Pressure, warned_percent: u64) -> u64 {
    let percent = pressure.percent() / 10 * 10;
    if percent < WARNING_PERCENT {
        return 0;
    }
    if percent > warned_percent {
        tracing::warn!(
            quota_used_percent = pressure.quota.percent(),
            history_memory_used_percent = pressure.memory.percent(),
            "the store is filling its quota or memory, and this cluster keeps all history: set --auto-compaction-retention, or \
             run `batonctl compaction`"
        );
    }
    percent.max(warned_percent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excess(used: u64, history: u64, has_alarm: bool) -> u64 {
        let limit = 10_000;
        Usage { used, limit }.excess(history, LEADER_PERCENT, has_alarm)
    }

    #[test]
    fn only_the_history_above_the_goal_is_freed() {
        assert_eq!(excess(8000, 8000, false), 0);
        assert_eq!(excess(8100, 8100, false), 1600);
    }

    #[test]
    fn much_live_data_leaves_room_for_history_except_under_an_alarm() {
        assert_eq!(excess(9300, 500, false), 0);
        assert_eq!(excess(9500, 700, false), 400);
        assert_eq!(excess(9300, 500, true), 800);
    }

    #[tokio::test(start_paused = true)]
    async fn a_revision_is_old_a_few_seconds_after_this_member_saw_it() {
        let (mut ages, start) = (RevisionAges::default(), Instant::now());
        let old = [0, 1, 2, 3, 4, 60]
            .map(|s| ages.advance(start + Duration::from_secs(s), 100 + s as i64));
        assert_eq!(old, [0, 0, 0, 100, 101, 104]);
    }
}
