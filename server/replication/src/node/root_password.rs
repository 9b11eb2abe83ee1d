//! Applies `--initial-root-password-file` to a cluster that was just created, restored, forced or
//! imported.
//!
//! Such a cluster has no expected size. Autopilot sets one only after this step, and admits no
//! member before. The size therefore tells a crash half-way, after which this step repeats, from a
//! restart after `auth disable`, which must stay in effect.

use std::future::pending;

use baton_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserDeleteRequest,
    AuthUserGrantRoleRequest,
};
use baton_state_machine::ROOT;
use batond_base::blocking;
use batond_base::config::Autopilot;
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::core::proposal::{INTERNAL_CALLER, Proposal};
use crate::core::{Core, ProposeError};

/// Whether this member has a root password that its new cluster does not require yet.
pub fn is_pending(core: &Core) -> bool {
    let settings = core.identity().autopilot.as_ref();
    settings.is_some_and(Autopilot::has_root_password)
        && core.membership().expected_size().is_none()
        && !core.lease_view().auth().is_enabled()
}

/// Enables authentication if it [is pending](is_pending), which only a read barrier shows
/// reliably. Stops the member if the password file is unusable.
pub(super) async fn require(core: &Core, password_cost: u32) {
    if !is_pending(core) {
        return;
    }
    let settings = core.identity().autopilot.clone();
    let read = move || settings?.root_password_hash(password_cost).transpose();
    let hash = match blocking::spawn(&Handle::current(), read).await {
        Ok(Some(Ok(hash))) => hash,
        Ok(Some(Err(error))) => {
            core.fail(error.to_string());
            return pending().await;
        }
        // The runtime is shutting down.
        Ok(None) | Err(_) => return pending().await,
    };
    while let Err(error) = enable_authentication(core, &hash).await {
        tracing::warn!(%error, "cannot enable authentication yet; retrying");
        sleep(core.identity().election_timeout / 10).await;
    }
    tracing::info!("enabled authentication with --initial-root-password-file");
}

/// Several members may do this at once: no step changes root once authentication is enabled.
async fn enable_authentication(core: &Core, hash: &str) -> Result<(), ProposeError> {
    let root = || ROOT.to_owned();
    // Any client may have added the existing root, even as a user that cannot have a password.
    ensure(core, AuthUserDeleteRequest { name: root() }).await?;
    let user = AuthUserAddRequest {
        name: root(),
        hashed_password: hash.to_owned(),
        ..AuthUserAddRequest::default()
    };
    ensure(core, user).await?;
    ensure(core, AuthRoleAddRequest { name: root() }).await?;
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    ensure(core, grant).await?;
    core.propose(INTERNAL_CALLER, AuthEnableRequest {})
        .await
        .map(drop)
}

/// Proposes a change that may be redundant. Enabling authentication fails if one is missing.
async fn ensure(core: &Core, change: impl Proposal) -> Result<(), ProposeError> {
    match core.propose(INTERNAL_CALLER, change).await {
        Ok(_) | Err(ProposeError::Refused(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
