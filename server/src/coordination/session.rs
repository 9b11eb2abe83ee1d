//! A lease that lives for as long as a call.

use std::time::Duration;

use baton_proto::log::Caller;
use baton_state_machine::Access;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::Coordinator;
use crate::base::chaos::{Mutant, planted};
use crate::base::clock::uptime;
use crate::rpc::error::RpcError;

/// The time to live of those whose caller names none.
const TTL_MILLIS: u32 = 10_000;
/// Renewals within a time to live.
const RENEWALS: u32 = 3;
/// Clocks run at slightly different rates. So what is told to be safe ends a tenth sooner than the lease can, and so much at
/// least, or a quarter of a short one.
const MARGIN: Duration = Duration::from_millis(200);

/// A lease, and what is known of how long it lives.
pub(crate) struct Session {
    pub(crate) lease: i64,
    pub(crate) ttl: Duration,
    /// Until then it lives even if no further renewal succeeds. Since the machine started, by a clock that also runs while it is
    /// suspended.
    until: Mutex<Duration>,
}

impl Session {
    /// Grants a lease, or renews that which a call had whose member stopped.
    pub(crate) async fn open(
        coordinator: &Coordinator,
        caller: &Caller,
        resumed: i64,
        ttl_millis: u32,
    ) -> Result<Self, RpcError> {
        let asked = uptime();
        let (lease, ttl) = if resumed == 0 {
            let millis = match ttl_millis {
                0 => TTL_MILLIS,
                millis => millis,
            };
            coordinator.rpc.grant_for_hold(caller, millis).await?
        } else {
            coordinator
                .rpc
                .check_lease(caller, Access::Write, resumed)?;
            if !planted(Mutant::SessionUnrenewed) && coordinator.rpc.renew(resumed).await? == 0 {
                return Err(RpcError::LeaseNotFound);
            }
            let ttl = || coordinator.core.lease_view().ttl(resumed);
            // Another member may have granted it a moment ago.
            if ttl().is_none() {
                coordinator.core.read_barrier().await?;
            }
            (resumed, ttl().ok_or(RpcError::LeaseNotFound)?)
        };
        Ok(Self {
            lease,
            ttl,
            until: Mutex::new(deadline(asked, ttl)),
        })
    }

    /// For how long the lease lives even if no further renewal succeeds.
    pub(crate) fn safe_for(&self) -> Duration {
        self.until.lock().saturating_sub(uptime())
    }

    /// Time until the lease can expire if it is not renewed: [`safe_for`](Self::safe_for) without the margin for clock drift.
    pub(crate) fn expires_in(&self) -> Duration {
        (*self.until.lock() + margin(self.ttl)).saturating_sub(uptime())
    }

    /// Renews the lease, and calls `renewed` each time, until that fails. Gives the reason.
    pub(crate) async fn keep(&self, coordinator: &Coordinator, renewed: impl Fn()) -> &'static str {
        loop {
            // Sooner, if the last renewal took long.
            sleep((self.ttl / RENEWALS).min(self.safe_for() / 2)).await;
            let asked = uptime();
            if planted(Mutant::HoldUnrenewed) {
                *self.until.lock() = deadline(asked, self.ttl);
                renewed();
                continue;
            }
            match timeout(self.safe_for(), coordinator.rpc.renew(self.lease)).await {
                Ok(Ok(1..)) => {
                    *self.until.lock() = deadline(asked, self.ttl);
                    renewed();
                }
                Ok(Ok(_)) => return ENDED,
                Ok(Err(error)) => {
                    tracing::debug!(lease = self.lease, ?error, "cannot renew a lease yet");
                }
                Err(_) => return "its lease could not be renewed in time",
            }
        }
    }
}

/// Why nothing is held by a lease that there is not.
pub(crate) const ENDED: &str = "its lease has expired, or somebody revoked it";

fn deadline(asked: Duration, ttl: Duration) -> Duration {
    asked + ttl.saturating_sub(margin(ttl))
}

fn margin(ttl: Duration) -> Duration {
    MARGIN.min(ttl / 4).max(ttl / 10)
}
