//! Runs the [controller](super::controller): takes its samples, and applies its window.
//!
//! All members write to one Raft log, so work through one member delays locks through another. The
//! members therefore exchange their loads in health probes. Each applies its own window, or the one
//! that a quorum of the voters calls for if that is narrower. A minority cannot throttle the
//! cluster, because its delay may come from its own link or disk.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::peer;
use metrics::gauge;
use tokio::time::{Instant, sleep};

use super::controller::{Controller, Load, Sample};
use super::limits::{DELAY_TARGET, INTERVAL, WINDOW_MAX, WINDOW_MIN};
use crate::core::{Core, Health, Leases};

#[derive(Default)]
pub(super) struct Feedback {
    controller: Controller,
    /// The load of each peer, and when it arrived.
    peers: BTreeMap<u64, (Load, Instant)>,
    /// The load that a quorum of the voters has reported.
    of_quorum: Load,
}

impl Feedback {
    /// Returns the load that this member acts on.
    pub(super) fn load(&self) -> Load {
        let own = self.controller.load();
        Load {
            delay: own.delay.max(self.of_quorum.delay),
            window: own.window.min(self.of_quorum.window),
        }
    }
}

/// Returns the worst load that a majority of `loads` reaches.
fn of_majority(mut loads: Vec<Load>) -> Load {
    let middle = loads.len() / 2;
    loads.sort_by_key(|it| it.window);
    let window = loads.get(middle).map_or(WINDOW_MAX, |it| it.window);
    loads.sort_by_key(|it| Reverse(it.delay));
    let delay = loads.get(middle).map_or(Duration::ZERO, |it| it.delay);
    Load { delay, window }
}

/// RAII guard that samples a batch of renewals, also if its clients give up.
pub struct RenewalTimer<'a> {
    core: &'a Core,
    sample: Sample,
    started: Instant,
}

impl RenewalTimer<'_> {
    /// Records that the leader has responded with these TTLs in seconds.
    pub fn succeed(mut self, ttls: &[i64]) {
        let shortest = ttls.iter().filter(|ttl| **ttl > 0).min();
        let ttl = shortest.map_or(Duration::MAX, |it| Duration::from_secs(it.cast_unsigned()));
        self.sample = Sample::Renewal(ttl);
    }
}

impl Drop for RenewalTimer<'_> {
    fn drop(&mut self) {
        self.core.record_latency(self.sample, self.started);
    }
}

impl Health<'_> {
    /// Returns this member's load, or that of a quorum of the voters if that is worse.
    pub fn load(self) -> Load {
        self.core.shared.overload.feedback.lock().load()
    }

    /// Returns this member's own delay, and the window that this delay calls for.
    pub fn own_load(self) -> Load {
        self.core.shared.overload.feedback.lock().controller.load()
    }
}

impl<'a> Leases<'a> {
    /// Starts timing a batch of renewals.
    pub fn time_renewals(self) -> RenewalTimer<'a> {
        RenewalTimer {
            core: self.core,
            sample: Sample::FailedRenewal,
            started: Instant::now(),
        }
    }
}

impl Core {
    /// Whether locks or renewals on this member or on a quorum are delayed beyond the target.
    pub(super) fn is_congested(&self) -> bool {
        self.health().load().delay > DELAY_TARGET
    }

    /// Returns the load for a health probe. A stalled member has none, because less work would not
    /// help its clients, which fail over.
    pub(crate) fn load_for_peers(&self) -> Option<peer::Load> {
        let Load { delay, window } = self.health().own_load();
        (!self.health().is_out_of_service()).then_some(peer::Load {
            delay_us: delay.as_micros() as u64,
            window,
            volume_quota: self.volume_quota(),
        })
    }

    /// Records the load in a peer's health probe or report.
    pub(crate) fn record_peer_load(&self, member: u64, load: Option<peer::Load>) {
        if let Some(bytes) = load.and_then(|it| it.volume_quota) {
            self.record_volume_quota(member, bytes);
        }
        let load = load.map_or_else(Load::default, |it| Load {
            delay: Duration::from_micros(it.delay_us),
            window: it.window.clamp(WINDOW_MIN, WINDOW_MAX),
        });
        let mut feedback = self.shared.overload.feedback.lock();
        feedback.peers.insert(member, (load, Instant::now()));
    }

    pub(super) fn record_latency(&self, sample: Sample, started: Instant) {
        let mut feedback = self.shared.overload.feedback.lock();
        feedback.controller.record(sample, started.elapsed());
    }

    /// Steps the controller and resizes the pools. Never returns.
    pub(crate) async fn control_overload(&self) {
        let overload = &self.shared.overload;
        let delay = gauge!("baton_overload_delay_seconds");
        let window = gauge!("baton_overload_window_ratio");
        // Two rounds of health probes.
        let is_recent = |at: &Instant| at.elapsed() < self.identity().election_timeout;
        loop {
            let voters = self.membership().voters();
            let (own, worst) = {
                let mut feedback = overload.feedback.lock();
                feedback.peers.retain(|_, (_, at)| is_recent(at));
                let own = feedback.controller.step();
                let load_of = |id: &u64| match feedback.peers.get(id) {
                    _ if *id == self.member_id() => own,
                    report => report.map_or_else(Load::default, |(load, _)| *load),
                };
                feedback.of_quorum = of_majority(voters.iter().map(load_of).collect());
                (own, feedback.load())
            };
            overload.resize(worst.window);
            delay.set(own.delay);
            window.set(worst.window_share());
            sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use batond_base::fair_semaphore::{Demand, Flow};

    use super::super::{Overload, Pool};
    use super::*;

    /// Returns the pools of a member whose quorum reports a long delay.
    fn delayed() -> Overload {
        let overload = Overload::new(Duration::MAX);
        let (delay, window) = (10 * INTERVAL, WINDOW_MIN);
        overload.feedback.lock().of_quorum = Load { delay, window };
        overload
    }

    async fn pause(overload: &Overload, pool: &Pool, demand: Demand) -> Duration {
        let flow = Flow {
            user: "",
            connection: 1,
        };
        let queued = Instant::now();
        overload.queue(pool, flow, demand).await.unwrap();
        queued.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_delay_on_a_quorum_paces_only_bulk_work() {
        let overload = delayed();
        for (pool, expected) in [
            (&overload.acquisitions, Duration::ZERO),
            (&overload.releases, Duration::ZERO),
            (&overload.jobs, Duration::ZERO),
            (&overload.bulk_writes, INTERVAL),
            (&overload.medium_reads, INTERVAL),
            (&overload.large_reads, INTERVAL),
        ] {
            let paused = pause(&overload, pool, Demand::from(1)).await;
            assert_eq!(paused, expected, "{}", pool.name);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_bulk_write_to_a_job_queue_is_not_paced() {
        let overload = delayed();
        let demand = Demand {
            is_patient: true,
            ..Demand::from(1)
        };
        let paused = pause(&overload, &overload.bulk_writes, demand).await;
        assert_eq!(paused, Duration::ZERO);
    }

    #[test]
    fn only_the_load_of_a_majority_counts() {
        let (delay, window) = (INTERVAL, WINDOW_MIN);
        let (slow, idle) = (Load { delay, window }, Load::default());
        for (slow_count, voters, load) in [(1, 1, slow), (1, 3, idle), (2, 3, slow), (2, 4, idle)] {
            let loads = (0..voters).map(|it| if it < slow_count { slow } else { idle });
            assert_eq!(of_majority(loads.collect()), load);
        }
    }
}
