//! The leader's loop that pushes the jobs of schedules.
//!
//! The loop keeps only each schedule's next wake-up time, and rereads the schedule then. It reads all schedules once per term,
//! and from then on only those that are due or have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_recipes_core::cron::schedule::{Keys, OVERLAP_REASON, Schedule, is_spec, specs};
use baton_recipes_core::cron::{Due, ahead_of_clock};
use baton_recipes_core::priority::Priority;
use batond_base::log_throttle::LogThrottle;
use batond_replication::core::admission::txn_cost;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::task::yield_now;
use tokio::time::sleep;
use tonic::Status;

use super::list::tally;
use super::{KEYS_PER_READ, keys_after, now, read};
use crate::Coordinator;
use crate::common::leader_task::while_leader;
use crate::job_queue::manage::queues;
use crate::rpc::error::RpcError;

/// Number of schedules that tick concurrently.
const CONCURRENCY: usize = 128;
/// Bounds each sleep, because the wall clock can jump.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// Maximum seconds between two attempts at a tick that is refused.
const RETRY_MAX: u64 = 10;

/// Runs the schedules whenever this member is the leader.
pub(crate) async fn run(coordinator: Coordinator) {
    let log = LogThrottle::default();
    let lead = || {
        let scheduler = Scheduler {
            coordinator: &coordinator,
            log: &log,
        };
        scheduler.lead()
    };
    while_leader(coordinator.core(), lead).await;
}

/// The time, in Unix seconds, at which to look at each schedule again.
#[derive(Default)]
struct Agenda {
    by_time: BTreeSet<(u64, Bytes)>,
    by_key: BTreeMap<Bytes, Entry>,
}

#[derive(Clone, Copy, Default)]
struct Entry {
    time: u64,
    /// Number of consecutive refused attempts.
    refusals: u32,
}

impl Agenda {
    fn insert(&mut self, key: Bytes, entry: Entry) {
        if let Some(old) = self.by_key.insert(key.clone(), entry) {
            self.by_time.remove(&(old.time, key.clone()));
        }
        self.by_time.insert((entry.time, key));
    }

    fn pop_due(&mut self, now: u64) -> Option<(Bytes, Entry)> {
        self.by_time.first().filter(|(time, _)| *time <= now)?;
        self.by_key.remove_entry(&self.by_time.pop_first()?.1)
    }
}

struct Scheduler<'a> {
    coordinator: &'a Coordinator,
    /// Keyed by the kind of problem, so that thousands of schedules with one cause log one line.
    log: &'a LogThrottle<&'static str>,
}

impl Scheduler<'_> {
    async fn lead(self) {
        let changes = self.coordinator.core().hub().tap(is_spec);
        let mut agenda = Agenda::default();
        while let Err(error) = self.load(&mut agenda).await {
            self.warn("load", "", &message(error));
            sleep(SLEEP_MAX).await;
        }
        loop {
            for key in changes.take() {
                agenda.insert(key, Entry::default());
            }
            let started = now(self.coordinator.core());
            let due: Vec<_> = std::iter::from_fn(|| agenda.pop_due(started))
                .take(CONCURRENCY)
                .collect();
            let visits = join_all(due.iter().map(|(key, _)| self.visit(key))).await;
            for ((key, entry), visit) in due.into_iter().zip(visits) {
                match visit {
                    Ok(None) => {}
                    Ok(Some(time)) => agenda.insert(key, Entry { time, refusals: 0 }),
                    Err(problem) => {
                        self.warn("push", &String::from_utf8_lossy(&key), &problem);
                        let time = now(self.coordinator.core())
                            + 2_u64.saturating_pow(entry.refusals).min(RETRY_MAX);
                        agenda.insert(
                            key,
                            Entry {
                                time,
                                refusals: entry.refusals.saturating_add(1),
                            },
                        );
                    }
                }
            }
            let (next, clock) = (agenda.by_time.first(), self.coordinator.core().clock());
            match next.map(|(time, _)| Duration::from_secs(*time).saturating_sub(clock.now())) {
                None => changes.changed().await,
                Some(Duration::ZERO) => yield_now().await,
                Some(left) => {
                    drop(tokio::time::timeout(left.min(SLEEP_MAX), changes.changed()).await)
                }
            }
        }
    }

    async fn load(&self, agenda: &mut Agenda) -> Result<(), RpcError> {
        let core = self.coordinator.core();
        for queue in queues(core, None) {
            let prefix = specs(&queue);
            let mut keys = keys_after(core, &prefix, b"", KEYS_PER_READ).await?;
            while let Some(last) = keys.last().cloned() {
                keys.into_iter()
                    .for_each(|key| agenda.insert(key, Entry::default()));
                keys = keys_after(core, &prefix, &last, KEYS_PER_READ).await?;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Handles the due tick of the schedule at `key`, if any. Returns when to visit it again, or `None` for after a change.
    async fn visit(&self, key: &Bytes) -> Result<Option<u64>, String> {
        let Some(keys) = Keys::of_spec(key) else {
            return Ok(None);
        };
        let (stored, _) = read(self.coordinator.core(), &keys)
            .await
            .map_err(message)?;
        if !stored.exists() {
            return Ok(None);
        }
        let warn = |kind, problem: &str| self.warn(kind, &String::from_utf8_lossy(key), problem);
        let schedule = match stored.load(jiff::tz::db()) {
            Ok(schedule) => schedule,
            Err(problem) => {
                warn("invalid", &problem);
                return Ok(None);
            }
        };
        let now = now(self.coordinator.core());
        let Some(progress) = &stored.progress else {
            warn(
                "state",
                "its state is missing or malformed, so it restarts from the current time",
            );
            return self.commit(stored.restart(now)).await.map(|_| Some(now));
        };
        if let Some(problem) = ahead_of_clock(schedule.last, now) {
            warn("clock", &problem);
            return Ok(Some(schedule.last.min(now + RETRY_MAX)));
        }
        let (tick, committed) = match schedule.due(now) {
            Due::Never => return Ok(None),
            Due::At(tick) => return Ok(Some(tick)),
            Due::Missed(tick) => {
                let cause = progress
                    .problem
                    .as_deref()
                    .unwrap_or("the cluster was unavailable or busy");
                (
                    tick,
                    self.commit(schedule.skip(tick, format!("missed: {cause}")))
                        .await,
                )
            }
            Due::Now(tick) => (tick, self.push(&keys, &schedule, tick).await),
        };
        match committed {
            Ok(true) => Ok(schedule.timetable.after(tick)),
            // The schedule has changed in the meantime.
            Ok(false) => Ok(Some(now)),
            Err(problem) => {
                // Best effort. If the push was applied after all, this transaction's condition fails.
                if let Some(report) = schedule.report(&problem) {
                    let _ = self.commit(report).await;
                }
                Err(problem)
            }
        }
    }

    async fn push(&self, keys: &Keys, schedule: &Schedule<'_>, tick: u64) -> Result<bool, String> {
        let exists = |key: Bytes| {
            self.coordinator
                .core()
                .stale_state()
                .create_revision(&key)
                .is_some()
        };
        if schedule.overlap_key().is_some_and(exists) {
            return self
                .commit(schedule.skip(tick, OVERLAP_REASON.to_owned()))
                .await;
        }
        let random = self.coordinator.rpc.lease_ids.draw().unsigned_abs();
        let tally = tally(self.coordinator.core(), keys, &schedule.progress(), 0).await;
        self.commit(schedule.push(tick, random, tally)).await
    }

    /// Returns whether the transaction's conditions held.
    async fn commit(&self, txn: TxnRequest) -> Result<bool, String> {
        let rpc = &self.coordinator.rpc;
        rpc.admission
            .space_for(txn_cost(&txn), Priority::Bulk)
            .await
            .map_err(message)?;
        Ok(rpc
            .core
            .propose(INTERNAL_CALLER, txn)
            .await
            .map_err(message)?
            .response
            .succeeded)
    }

    fn warn(&self, kind: &'static str, key: &str, problem: &str) {
        if self.log.should_log(kind) {
            tracing::warn!(
                key,
                problem,
                "a schedule cannot run; `batonctl schedule list` shows all affected schedules"
            );
        }
    }
}

fn message(error: impl Into<RpcError>) -> String {
    Status::from(error.into()).message().to_owned()
}
