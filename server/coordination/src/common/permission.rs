//! Authorization of calls that stay open. They survive a password change, but not the loss of a permission or of their user.

use std::future::pending;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_state_machine::{ApplyError, State};
use tokio::time::sleep;

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Pause before another attempt to lock the state.
const LOCK_RETRY: Duration = Duration::from_millis(10);

impl Coordinator {
    /// Returns the caller for the rest of an open call. Its permissions are still checked, but no longer its password.
    ///
    /// Call this after a read barrier or a committed write, so that a lagging member does not accept a revoked token.
    pub(crate) fn established(&self, caller: &Caller) -> Result<Caller, RpcError> {
        self.core().recheck_credentials(caller)?;
        Ok(Caller {
            auth_revision: 0,
            ..caller.clone()
        })
    }

    /// Runs `check` now and after each change of users or roles, and returns its first error.
    ///
    /// Never blocks on the state's lock: the same task may have a lease to renew while a long entry is being applied.
    pub async fn until_denied(&self, check: impl Fn(&State) -> Result<(), ApplyError>) -> RpcError {
        let mut revision = self.rpc.auth.revision();
        loop {
            let is_enabled = *revision.borrow_and_update() != 0;
            if is_enabled {
                let checked = self.core().try_stale_state().map(|state| check(&state));
                match checked {
                    Some(Ok(())) => {}
                    Some(Err(error)) => return error.into(),
                    None => {
                        sleep(LOCK_RETRY).await;
                        continue;
                    }
                }
            }
            if revision.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
