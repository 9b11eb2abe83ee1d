//! A lease and its deadline. For a `Hold` call, the server renews the lease on the client's behalf.

use std::time::Duration;

use baton_proto::log::Caller;
use baton_recipes_core::session::{self, DEFAULT_TTL_MS};
use baton_recipes_core::wait_queue::keys::LeaseHex;
use baton_state_machine::Access;
use batond_base::clock::uptime;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Number of renewals per TTL.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;

/// A lease, and a lower bound on its remaining lifetime.
pub struct Session {
    pub(crate) lease: i64,
    pub ttl: Duration,
    /// The lease lives until this time even without another renewal. Measured as uptime, which includes suspension.
    until: Mutex<Duration>,
}

impl Session {
    /// Grants a lease, or renews the lease `resumed` of an earlier call.
    pub(crate) async fn open(
        coordinator: &Coordinator,
        caller: &Caller,
        resumed: i64,
        ttl_millis: u32,
    ) -> Result<Self, RpcError> {
        let sent_at = uptime();
        let (lease, ttl) = if resumed == 0 {
            let millis = ttl_or_default(ttl_millis);
            coordinator.rpc.grant_for_hold(caller, millis).await?
        } else {
            coordinator
                .rpc
                .check_lease(caller, Access::Write, resumed)?;
            if coordinator.rpc.renew(resumed).await? == 0 {
                return Err(RpcError::LeaseNotFound);
            }
            (resumed, coordinator.rpc.ttl_of_renewed(resumed).await?)
        };
        Ok(Self {
            lease,
            ttl,
            until: Mutex::new(deadline(sent_at, ttl)),
        })
    }

    /// Returns how long the lease is certain to live without another renewal.
    pub(crate) fn safe_for(&self) -> Duration {
        self.until.lock().saturating_sub(uptime())
    }

    /// Time until the lease can expire if it is not renewed: [`safe_for`](Self::safe_for) without the margin for clock drift.
    pub(crate) fn expires_in(&self) -> Duration {
        (*self.until.lock() + margin(self.ttl)).saturating_sub(uptime())
    }

    /// Keeps the lease alive, calling `renewed` after each renewal. Returns the reason when the lease is lost.
    pub(crate) async fn keep(&self, coordinator: &Coordinator, renewed: impl Fn()) -> Ended {
        let interval = self.ttl / RENEWALS_PER_TTL;
        loop {
            // The interval counts from when the last renewal was sent, so that a slow response does not delay the next one.
            sleep(self.expires_in().saturating_sub(self.ttl - interval)).await;
            let sent_at = uptime();
            match timeout(self.safe_for(), coordinator.rpc.renew(self.lease)).await {
                Ok(Ok(1..)) => {
                    *self.until.lock() = deadline(sent_at, self.ttl);
                    renewed();
                }
                Ok(Ok(_)) => return Ended::Expired,
                Ok(Err(error)) => {
                    tracing::debug!(lease = %LeaseHex(self.lease), ?error, "cannot renew a lease; retrying");
                    sleep(interval.min(self.safe_for() / 2)).await;
                }
                Err(_) => return Ended::RenewalFailed,
            }
        }
    }
}

/// Why the server stopped renewing a lease.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ended {
    /// The lease no longer exists.
    Expired,
    /// No renewal succeeded before the deadline.
    RenewalFailed,
}

/// Returns how long a lease with this TTL is certain to live, counted from when a renewal was sent.
pub(crate) fn safe_after_renewal(ttl: Duration) -> Duration {
    ttl.saturating_sub(margin(ttl))
}

/// Returns the TTL that the `ttl_ms` field of a request stands for.
pub(crate) fn ttl_or_default(ttl_ms: u32) -> u32 {
    match ttl_ms {
        0 => DEFAULT_TTL_MS,
        ttl_ms => ttl_ms,
    }
}

/// Validates the `session` field of a request.
pub(crate) fn check_session(session: i64) -> Result<i64, RpcError> {
    match session {
        0 => Err(RpcError::InvalidSessionRequest(
            "`session` is required: pass the ID that OpenSession returned".into(),
        )),
        session => Ok(session),
    }
}

/// Converts a TTL or a safe time for a response, saturating at the field's maximum.
pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

fn deadline(sent_at: Duration, ttl: Duration) -> Duration {
    sent_at + safe_after_renewal(ttl)
}

/// Capped, because a `Hold` can have a TTL below a second.
fn margin(ttl: Duration) -> Duration {
    session::margin(ttl).min(ttl / 4)
}
