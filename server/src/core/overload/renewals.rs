//! Admission of new sessions: a member that is slow to renew its sessions takes no more of them.
//!
//! The signal is this member's own response time. Renewals that arrive late do not count, or the slow clients of one tenant could
//! keep out all others.

use baton_proto::log::Caller;
use tokio::time::Instant;

use super::Class;
use crate::core::{Core, ProposeError};

/// RAII guard that records the duration of a renewal, also if its client gives up.
pub(crate) struct RenewalTimer<'a> {
    core: &'a Core,
    started: Instant,
}

impl Drop for RenewalTimer<'_> {
    fn drop(&mut self) {
        let is_late = self.started.elapsed() > self.core.identity().election_timeout / 2;
        self.core.shared.overload.slow_renewals.record(is_late);
    }
}

impl Core {
    /// Starts timing the renewal of a session.
    pub(crate) fn time_renewal(&self) -> RenewalTimer<'_> {
        RenewalTimer {
            core: self,
            started: Instant::now(),
        }
    }

    /// Checks that this member can renew another session in time.
    ///
    /// # Errors
    /// The session is shed.
    pub(crate) fn admit_session(&self, caller: &Caller) -> Result<(), ProposeError> {
        let overload = &self.shared.overload;
        if overload.slow_renewals.is_present() {
            let shed = overload.shed("renewal latency", Class::Acquire, &caller.user);
            return Err(shed.into());
        }
        Ok(())
    }
}
