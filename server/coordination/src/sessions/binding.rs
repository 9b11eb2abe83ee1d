//! Binds a session to its user and auth token, and restricts the session's calls to them.
//!
//! Nothing here waits for the state's lock or a commit on the path of a renewal.

use std::time::Duration;

use baton_proto::log::{BindSession, Caller};
use baton_state_machine::{ApplyError, ROOT};
use batond_base::auth::{PresentedToken, Tokens};
use batond_base::core_thread::pausable;
use batond_replication::core::ProposeError;
use batond_replication::core::admission::lease_cost;
use bytes::Bytes;
use tokio::time::Instant;
use tonic::Request;

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Minimum time between two checks of a keepalive stream's token, so that a series of brief leases costs few entries.
const STREAM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the hash of a request's token, or empty bytes if the request has none.
pub fn token_hash<T>(request: &Request<T>) -> Bytes {
    let token = request.extensions().get::<PresentedToken>();
    token.map_or_else(Bytes::new, |token| Bytes::copy_from_slice(token.hash()))
}

/// Like [`token_hash`], but empty for a token that only a binding keeps valid. A renewal with such a token may have been overtaken
/// by one with a newer token, whose binding it must not replace.
pub fn renewal_token_hash<T>(request: &Request<T>) -> Bytes {
    match request.extensions().get::<PresentedToken>() {
        Some(token) if token.is_from_binding => Bytes::new(),
        _ => token_hash(request),
    }
}

/// Rejects a call on a session that another user has opened, and an expired token of another session.
pub fn authorize<T>(
    coordinator: &Coordinator,
    request: &Request<T>,
    lease: i64,
) -> Result<(), RpcError> {
    let Some(caller) = request.extensions().get::<Caller>() else {
        return Ok(());
    };
    let token = request.extensions().get::<PresentedToken>();
    if let Some(token) = token.filter(|token| token.is_expired) {
        let binding = coordinator.core().lease_view().binding(lease);
        if binding.unwrap_or_default().token_hash != token.hash() {
            return Err(RpcError::InvalidAuthToken);
        }
    }
    authorize_user(coordinator, caller, lease)
}

/// Like [`authorize`], for an RPC that accepts no expired token.
pub(super) fn authorize_user(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
) -> Result<(), RpcError> {
    let view = coordinator.core().lease_view();
    let binding = view.binding(lease).unwrap_or_default();
    if binding.is_owner && binding.user != caller.user {
        let auth = view.auth();
        // An administrator may open a session for another user.
        if !auth.has_role(&binding.user, ROOT) {
            auth.permissions_of(Some(caller))?.everything()?;
        }
    }
    Ok(())
}

/// Commits a binding, if authentication is enabled.
async fn bind(
    coordinator: &Coordinator,
    caller: &Caller,
    request: BindSession,
) -> Result<(), RpcError> {
    if caller.user.is_empty() {
        return Ok(());
    }
    let ticket = coordinator
        .rpc
        .admit_acquisition(caller, lease_cost())
        .await?;
    match coordinator.core().propose(ticket.by(caller), request).await {
        Ok(_) | Err(ProposeError::Refused(ApplyError::AuthNotEnabled)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Binds the token of a renewal in the background, if the client has logged in again. After a failure, the next renewal retries.
pub(super) fn refresh(coordinator: &Coordinator, caller: &Caller, lease: i64, token_hash: Bytes) {
    if token_hash.is_empty() {
        return;
    }
    let binding = coordinator.core().lease_view().binding(lease);
    if binding
        .is_some_and(|it| it.token_hash == token_hash || it.is_owner && it.user != caller.user)
    {
        return;
    }
    let (coordinator, caller) = (coordinator.clone(), caller.clone());
    let request = BindSession {
        lease,
        token_hash,
        opens: false,
    };
    tokio::spawn(pausable(async move {
        bind(&coordinator, &caller, request).await
    }));
}

/// Keeps the simple token of a `LeaseKeepAlive` stream bound to one of the stream's leases. Otherwise the other members would forget
/// the token, and after a failover the renewals would wait for a login, behind the logins of all other clients.
pub struct StreamBinding {
    coordinator: Coordinator,
    caller: Caller,
    token: PresentedToken,
    next_check: Instant,
}

impl StreamBinding {
    /// Returns `None` unless the request has a simple token.
    pub fn new<T>(coordinator: &Coordinator, request: &Request<T>) -> Option<Self> {
        let caller = request.extensions().get::<Caller>()?;
        let token = request.extensions().get::<PresentedToken>()?;
        matches!(coordinator.rpc.auth.tokens, Tokens::Simple(_)).then(|| Self {
            coordinator: coordinator.clone(),
            caller: caller.clone(),
            token: token.clone(),
            next_check: Instant::now(),
        })
    }

    /// Takes note that the stream has renewed `lease`.
    pub fn renewed(&mut self, lease: i64) {
        let (now, core) = (Instant::now(), self.coordinator.core());
        if now < self.next_check {
            return;
        }
        self.next_check = now + STREAM_CHECK_INTERVAL;
        // A revoked token must not be bound again. The lookup also keeps the token from expiring.
        if let Tokens::Simple(tokens) = &self.coordinator.rpc.auth.tokens
            && tokens.user(self.token.as_str()).is_err()
        {
            return;
        }
        let view = core.lease_view();
        // The lease may be an SDK's session, or another client may renew it too.
        let is_free = (view.binding(lease)).is_none_or(|it| it.token_hash.is_empty());
        let token_hash = Bytes::copy_from_slice(self.token.hash());
        if is_free
            && view.session_of_token(&token_hash).is_none()
            && core.recheck_credentials(&self.caller).is_ok()
        {
            refresh(&self.coordinator, &self.caller, lease, token_hash);
        }
    }
}
