//! The steps between autopilot's creation of a single-member cluster and its first client. A restart repeats them.

use baton_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
};
use baton_proto::peer::member_change::Kind;
use baton_state_machine::ROOT;
use tokio::time::sleep;

use crate::core::proposal::{INTERNAL_CALLER, Proposal};
use crate::core::{Core, ProposeError};

/// Returns the number of members that a creation waits for. Three tolerate the loss of one disk.
pub fn founders(expected_size: u32) -> usize {
    expected_size.min(3) as usize
}

/// The initial settings of a cluster.
#[derive(Clone, Debug)]
pub struct Founding {
    /// The bcrypt hash of root's password, or `None` to leave authentication off.
    pub root_password_hash: Option<String>,
    /// Expected number of voters.
    pub expected_size: u32,
}

impl Founding {
    /// Returns once authentication is enabled and the other members have joined.
    pub(super) async fn complete(&self, core: &Core) {
        let pause = core.identity().election_timeout / 10;
        while core.membership().expected_size().is_none() {
            if let Err(error) = self.configure(core).await {
                tracing::warn!(error, "cannot configure the new cluster yet; retrying");
                sleep(pause).await;
            }
        }
        tracing::info!("created the cluster; waiting for the other members to join");
        while core.membership().voters().len() < founders(self.expected_size) {
            sleep(pause).await;
        }
    }

    async fn configure(&self, core: &Core) -> Result<(), String> {
        if let Some(hash) = &self.root_password_hash {
            enable_authentication(core, hash)
                .await
                .map_err(|it| it.to_string())?;
        }
        // No member is admitted before this, so none can serve without authentication.
        let resized = core
            .membership()
            .change(Kind::Resize(self.expected_size))
            .await;
        resized.map(drop).map_err(|it| it.to_string())
    }
}

async fn enable_authentication(core: &Core, hash: &str) -> Result<(), ProposeError> {
    let user = AuthUserAddRequest {
        name: ROOT.to_owned(),
        hashed_password: hash.to_owned(),
        ..AuthUserAddRequest::default()
    };
    ensure(core, user).await?;
    ensure(
        core,
        AuthRoleAddRequest {
            name: ROOT.to_owned(),
        },
    )
    .await?;
    ensure(
        core,
        AuthUserGrantRoleRequest {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        },
    )
    .await?;
    core.propose(INTERNAL_CALLER, AuthEnableRequest {})
        .await
        .map(drop)
}

/// Proposes a change that an earlier attempt may have made. Enabling authentication fails if one is missing.
async fn ensure(core: &Core, change: impl Proposal) -> Result<(), ProposeError> {
    match core.propose(INTERNAL_CALLER, change).await {
        Ok(_) | Err(ProposeError::Refused(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
