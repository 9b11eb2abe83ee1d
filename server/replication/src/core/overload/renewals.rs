//! Times this member's renewals. After many were delayed, it narrows its windows. While many are slow, it admits no new sessions
//! and next to no other work that can wait.
//!
//! Renewals that merely arrive late do not count, or the slow clients of one tenant could hold up all others.

use std::time::Duration;

use baton_proto::log::Caller;
use tokio::time::Instant;

use super::{Class, Overload};
use crate::core::{Core, ProposeError};

/// Delay from which a renewal is slow, beyond twice the fastest one. An SDK with a TTL of 3 s fails over after 600 ms.
const SLOW: Duration = Duration::from_millis(250);
/// A renewal counts as delayed from this much per second of its TTL.
const DELAYED_PER_SECOND: Duration = Duration::from_millis(15);
/// Shorter TTLs count as this many seconds, so that one tenant's choice cannot narrow the windows of a healthy member.
const TTL_MIN: i64 = 3;
/// Time after a leader change in which the clients of the previous leader reconnect.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// The clients of fewer leases reconnect in next to no time.
const MANY_LEASES: usize = 100;

/// RAII guard that records the duration of renewals, also if their clients give up.
pub struct RenewalTimer<'a> {
    core: &'a Core,
    count: usize,
    started: Instant,
}

impl RenewalTimer<'_> {
    /// Records that the leader has responded with these TTLs in seconds.
    pub fn succeed(self, ttls: &[i64]) {
        let shared = &self.core.shared;
        let term = shared.leadership.borrow().term;
        shared.overload.renewed(term, self.started.elapsed(), ttls);
    }
}

impl Overload {
    /// Returns the part of a renewal's duration that the distance to the leader does not explain.
    fn delay(&self, took: Duration) -> Duration {
        took.saturating_sub(2 * self.fastest_renewal.get())
    }

    pub(super) fn renewed(&self, term: u64, took: Duration, ttls: &[i64]) {
        self.fastest_renewal.record(term, took);
        let safe_ttl = self.delay(took).div_duration_f32(DELAYED_PER_SECOND) as i64 + 1;
        let is_delayed = |ttl: &&i64| **ttl > 0 && TTL_MIN.max(**ttl) < safe_ttl;
        let delayed = ttls.iter().filter(is_delayed).count();
        self.delayed_renewals.record(ttls.len() - delayed, false);
        self.delayed_renewals.record(delayed, true);
    }
}

impl Drop for RenewalTimer<'_> {
    fn drop(&mut self) {
        let overload = &self.core.shared.overload;
        let is_slow = overload.delay(self.started.elapsed()) > SLOW;
        overload.slow_renewals.record(self.count, is_slow);
    }
}

impl Core {
    /// Returns the start of the failover, while many sessions may be reconnecting after a leader change. A member that has no clients
    /// yet cannot tell that from its renewals.
    pub(super) fn failover(&self) -> Option<Instant> {
        let began = self.shared.leadership.borrow().since;
        let leases = || {
            self.lease_view()
                .read_ttls(i64::MIN, MANY_LEASES, |leases| leases.count())
        };
        (began.elapsed() < RECONNECT_TIME && leases() == MANY_LEASES).then_some(began)
    }

    /// Starts timing a request that renews `count` leases.
    pub fn time_renewals(&self, count: usize) -> RenewalTimer<'_> {
        RenewalTimer {
            core: self,
            count,
            started: Instant::now(),
        }
    }

    /// Checks that this member can renew another session in time.
    ///
    /// # Errors
    /// The session is shed.
    pub fn admit_session(&self, caller: &Caller) -> Result<(), ProposeError> {
        let overload = &self.shared.overload;
        if overload.slow_renewals.is_present() {
            let shed = overload.shed("renewal latency", Class::Acquire, &caller.user);
            return Err(shed.into());
        }
        Ok(())
    }
}
