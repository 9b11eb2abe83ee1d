//! The auth interceptor: authenticates each gRPC call and checks the permission that its RPC requires.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use baton_proto::authpb::permission::Type;
use baton_proto::log::Caller;
use baton_snapshot::LastBackup;
use batond_base::auth::{Auth, ClientCertificate, Jwt, PresentedToken, SimpleTokens, Tokens};
use batond_base::telemetry::audit::Origin;
use batond_coordination::rpc::metadata::is_out_of_service_for;
use batond_coordination::rpc::row::{Method, Requirement};
use batond_coordination::rpc::{self, error::RpcError, table};
use batond_replication::core::Core;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, request};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use super::routes::{ResponseFuture, Routes};
use super::{audit, gzip, message_body};
use crate::api::gate::Gate;
use crate::api::upload::Sender;

/// Maximum wait for this member to apply a token that another member has just issued.
const TOKEN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Request extension that replaces the [`Caller`] if the handler
/// [reports a rejected token](Method::reports_rejected_token). The call is anonymous.
#[derive(Clone)]
pub(super) struct RejectedToken(pub(super) RpcError);

/// Identifies callers by token or client certificate while authentication is enabled.
#[derive(Clone)]
pub struct Authenticator {
    core: Core,
    auth: Arc<Auth>,
    pub(super) message_bytes_max: usize,
}

impl Authenticator {
    pub(super) fn new(rpc: &rpc::Context) -> Self {
        Self {
            core: rpc.core.clone(),
            auth: Arc::clone(&rpc.auth),
            message_bytes_max: rpc.limits.message_bytes_max(),
        }
    }

    /// Authenticates a plain HTTP request and requires the root role. Only a token counts: a browser presents its client
    /// certificate on behalf of any web page.
    ///
    /// # Errors
    /// The caller is unauthenticated or lacks the root role.
    pub async fn require_root(&self, request: &request::Parts) -> Result<Caller, RpcError> {
        if !self.auth.is_enabled() {
            return Ok(Caller::default());
        }
        let mut token = PresentedToken::of(&request.headers);
        let caller = self.identify(token.as_mut(), None, false).await?;
        self.check(&caller, Requirement::Root)?;
        Ok(caller)
    }

    /// Returns the user of a plain HTTP request's token, if the token is valid.
    pub(crate) async fn user_of_token(&self, request: &request::Parts) -> Option<String> {
        let mut token = PresentedToken::of(&request.headers).filter(|_| self.auth.is_enabled())?;
        self.user_of(&mut token, false).await.ok()
    }

    /// Returns the sender of a request, without checking its token yet.
    pub(crate) fn sender(&self, headers: &HeaderMap) -> Sender {
        if !self.auth.is_enabled() {
            return Sender::LoggedIn;
        }
        let unchecked = |token| Sender::Unchecked(Box::new((self.clone(), token)));
        PresentedToken::of(headers).map_or(Sender::Anonymous, unchecked)
    }

    /// Whether a token comes from a login. This never waits, and does not authorize a call.
    pub(crate) fn is_known(&self, token: &mut PresentedToken) -> bool {
        let is_valid = match &self.auth.tokens {
            Tokens::Simple(tokens) => tokens.user(token.as_str()).is_ok(),
            Tokens::Jwt(jwt) => (jwt.verify(token.as_str(), self.core.clock().now())).is_some(),
        };
        is_valid || self.user_of_session(token, true).is_some()
    }

    /// Returns the user to whom a lease is bound.
    pub(super) fn user_of_lease(&self, lease: i64) -> Option<String> {
        Some(self.core.lease_view().binding(lease)?.user)
    }

    /// Rechecks a caller's root role against linearizable state. Needed for membership changes: their log entries carry no
    /// caller, so nothing is checked on apply.
    ///
    /// # Errors
    /// The role or the credentials were revoked, or the read barrier failed.
    pub async fn recheck_root(&self, caller: &Caller) -> Result<(), RpcError> {
        if self.auth.is_enabled() {
            self.core.read_barrier().await?;
            self.core.recheck_credentials(caller)?;
            self.check(caller, Requirement::Root)?;
        }
        Ok(())
    }

    /// Identifies the caller and checks the RPC's requirement. Key permissions are checked later.
    ///
    /// The request gets the [`Caller`] as an extension even if the requirement is not met.
    pub(super) async fn authorize(
        &self,
        method: Method,
        request: &mut request::Parts,
    ) -> Result<(), RpcError> {
        let requirement = method.requirement;
        if requirement == Requirement::Anonymous || !self.auth.is_enabled() {
            return Ok(());
        }
        let mut token = PresentedToken::of(&request.headers);
        let identified = self
            .identify(
                token.as_mut(),
                certificate_user(request),
                method.accepts_expired_token,
            )
            .await;
        let caller = match identified {
            // Over HTTP, clients log in again on status 401.
            Err(error @ (RpcError::InvalidAuthToken | RpcError::AuthRevisionOld))
                if method.reports_rejected_token && !is_http(request) =>
            {
                request.extensions.insert(RejectedToken(error));
                return Ok(());
            }
            identified => identified?,
        };
        let checked = self.check(&caller, requirement);
        request.extensions.insert(caller);
        if let Some(token) = token {
            request.extensions.insert(token);
        }
        checked
    }

    fn check(&self, caller: &Caller, requirement: Requirement) -> Result<(), RpcError> {
        let auth = self.core.lease_view().auth();
        match requirement {
            Requirement::Anonymous | Requirement::KeyPermissions => {}
            Requirement::Authenticated => drop(auth.permissions_of(Some(caller))?),
            Requirement::Backup if may_back_up(&auth, &caller.user) => {}
            Requirement::Backup | Requirement::Root => {
                auth.permissions_of(Some(caller))?.everything()?
            }
        }
        Ok(())
    }

    /// Returns the user of `token`, or else `certificate_user`.
    async fn identify(
        &self,
        token: Option<&mut PresentedToken>,
        certificate_user: Option<String>,
        accepts_expired: bool,
    ) -> Result<Caller, RpcError> {
        // Read before the token is checked, so that a concurrent password change shows as a later revision.
        let auth_revision = *self.auth.revision().borrow();
        let user = match token {
            Some(token) => self.user_of(token, accepts_expired).await?,
            None => certificate_user.unwrap_or_default(),
        };
        Ok(Caller {
            user,
            auth_revision,
            ..Caller::default()
        })
    }

    /// Returns the user that a token belongs to. With `accepts_expired`, the expired token of a live session is valid.
    async fn user_of(
        &self,
        token: &mut PresentedToken,
        accepts_expired: bool,
    ) -> Result<String, RpcError> {
        let user = match &self.auth.tokens {
            Tokens::Simple(tokens) => self.user_of_simple(tokens, token.as_str()).await,
            Tokens::Jwt(jwt) => self.user_of_jwt(jwt, token.as_str()).await,
        };
        user.or_else(|refusal| self.user_of_session(token, accepts_expired).ok_or(refusal))
    }

    /// Returns the user of a token that is bound to a live session, and records whether the token has expired.
    fn user_of_session(&self, token: &mut PresentedToken, accepts_expired: bool) -> Option<String> {
        let session_of = |token: &PresentedToken| {
            let hash = Bytes::copy_from_slice(token.hash());
            self.core.lease_view().session_of_token(&hash)
        };
        let (user, session_ttl) = session_of(token).or_else(|| {
            // Otherwise an upgrade from 0.1.5 would make the client of every session log in again.
            let indexed = token.with_indexed_hash();
            let session = session_of(&indexed)?;
            *token = indexed;
            Some(session)
        })?;
        token.is_from_binding = true;
        token.is_expired = match &self.auth.tokens {
            // The session is alive, so its token was used within the session's TTL, if only on another member.
            Tokens::Simple(tokens) => session_ttl > tokens.ttl(),
            Tokens::Jwt(_) => true,
        };
        (!token.is_expired || accepts_expired).then_some(user)
    }

    async fn user_of_simple(&self, tokens: &SimpleTokens, token: &str) -> Result<String, RpcError> {
        match tokens.user(token) {
            Ok(user) => Ok(user),
            Err(unknown) => {
                let index = unknown.may_come_with.ok_or(RpcError::InvalidAuthToken)?;
                let applied = Box::pin(async {
                    tokio::select! {
                        biased;
                        () = self.core.until_applied(index) => {}
                        // After a restore, the index may belong to the lost cluster's log.
                        Ok(_) = self.core.read_barrier() => {}
                    }
                });
                let applied = tokio::time::timeout(TOKEN_REPLICATION_TIMEOUT, applied).await;
                applied.map_err(|_| RpcError::InvalidAuthToken)?;
                tokens.user(token).map_err(|_| RpcError::InvalidAuthToken)
            }
        }
    }

    async fn user_of_jwt(&self, jwt: &Jwt, token: &str) -> Result<String, RpcError> {
        let claims = jwt.verify(token, self.core.clock().now());
        let claims = claims.filter(|it| !it.is_foreign(self.core.identity().cluster_id));
        let claims = claims.ok_or(RpcError::InvalidAuthToken)?;
        let revision = || self.core.lease_view().auth().revision();
        if claims.revision > revision() {
            // Another member issued the token after an auth change that this member has not applied yet.
            self.core.read_barrier().await?;
        }
        if claims.revision < revision() {
            return Err(RpcError::AuthRevisionOld);
        }
        Ok(claims.username)
    }
}

/// Whether a user has the backup permission. A range that covers its key does not count, because a backup also contains all other
/// keys and the password hashes.
fn may_back_up(auth: &baton_state_machine::Auth, user: &str) -> bool {
    let roles = auth.users().get(user).into_iter().flat_map(|it| &it.roles);
    let mut permissions = roles.filter_map(|role| auth.permissions(role)).flatten();
    permissions.any(|it| {
        it.key == LastBackup::KEY && it.range_end.is_empty() && it.perm_type() == Type::Readwrite
    })
}

/// Returns the common name of the client certificate, unless a gateway proxied the request: the certificate is then the proxy's
/// (CVE-2018-16886).
fn certificate_user(request: &request::Parts) -> Option<String> {
    let certificate = request.extensions.get::<ClientCertificate>()?;
    let is_proxied = request.headers.contains_key("grpcgateway-accept");
    (!is_proxied).then(|| certificate.common_name.clone())
}

/// Whether a streaming call came through the HTTP gateway.
fn is_http(request: &request::Parts) -> bool {
    let origin = request.extensions.get::<Origin>();
    origin.is_some_and(|origin| origin.is_http)
}

/// The result of looking up the path of a call.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub method: Method,
    /// The member is out of service for this RPC. Always false for peers.
    pub is_refused: bool,
    pub(super) origin: Origin,
    /// The call's connection has granted or renewed a lease.
    pub(super) is_from_lease_holder: bool,
}

impl Route {
    /// Attributes the call to its connection. `holds_lease` is a flag of that connection, which this method maintains.
    pub(crate) fn on(mut self, address: Option<SocketAddr>, holds_lease: &AtomicBool) -> Self {
        if self.method.holds_lease {
            holds_lease.store(true, Ordering::Relaxed);
        }
        self.origin.address = address;
        self.is_from_lease_holder = holds_lease.load(Ordering::Relaxed);
        self
    }
}

/// gRPC services behind authentication.
///
/// While authentication is enabled, handlers receive the [`Caller`] as a request extension. Key permissions are checked where
/// the keys are known.
#[derive(Clone)]
pub struct AuthInterceptor {
    routes: Arc<Routes>,
    authenticator: Option<Authenticator>,
    gate: Option<Arc<Gate>>,
}

impl AuthInterceptor {
    /// Authenticates all calls to `routes`.
    pub fn new(routes: Routes, authenticator: Authenticator) -> Self {
        Self {
            routes: Arc::new(routes),
            authenticator: Some(authenticator),
            gate: None,
        }
    }

    /// Skips authentication, for services whose callers are authenticated by the connection.
    pub fn bypass(routes: Routes) -> Self {
        Self {
            routes: Arc::new(routes),
            authenticator: None,
            gate: None,
        }
    }

    /// Makes calls pass `gate` before they are authenticated.
    pub(crate) fn behind(mut self, gate: Arc<Gate>) -> Self {
        self.gate = Some(gate);
        self
    }

    /// Looks up the RPC at `path`, and decides whether this member serves it.
    pub(crate) fn route(&self, path: &str) -> Route {
        let method = table::method_at(path);
        let authenticator = self.authenticator.as_ref();
        Route {
            method,
            is_refused: authenticator.is_some_and(|it| is_out_of_service_for(&it.core, method)),
            origin: Origin::default(),
            is_from_lease_holder: false,
        }
    }

    /// Returns the sender of a call and the maximum length of its messages, or `None` for a peer.
    pub(crate) fn sender<B>(&self, request: &Request<B>) -> Option<(Sender, usize)> {
        let authenticator = self.authenticator.as_ref()?;
        let sender = match request.extensions().get::<ClientCertificate>() {
            Some(_) => Sender::LoggedIn,
            None => authenticator.sender(request.headers()),
        };
        Some((sender, authenticator.message_bytes_max))
    }

    /// On a follower, calls `read` with the client URLs of the leader and of this member. Like the
    /// member list, they are only for a client that is logged in. Never waits for the state's lock.
    pub(crate) fn with_leader_urls<B, T>(
        &self,
        request: &Request<B>,
        read: impl FnOnce(&[String], &[String]) -> Option<T>,
    ) -> Option<T> {
        let core = &self.authenticator.as_ref()?.core;
        let leader = core.membership().raft_status().leader;
        if leader == core.member_id() || !self.sender(request)?.0.is_logged_in() {
            return None;
        }
        let state = core.try_stale_state()?;
        let urls = |id| Some(&state.members().get(&id)?.client_ur_ls);
        read(urls(leader)?, urls(core.member_id())?)
    }

    /// Resolves when a client's connection must close, because this member is out of service. Never resolves for peers.
    pub async fn until_clients_must_leave(&self) {
        match &self.authenticator {
            Some(authenticator) => authenticator.core.health().until_clients_must_leave().await,
            None => std::future::pending().await,
        }
    }

    /// Authorizes a call and passes it to its service.
    pub(crate) fn dispatch(&self, route: Route, request: Request<Body>) -> ResponseFuture {
        if route.is_refused {
            let refusal = Status::from(RpcError::RefusedOutOfService);
            return Box::pin(std::future::ready(Ok(refusal.into_http())));
        }
        if let Some(gate) = &self.gate
            && gate.holds(request.uri().path())
        {
            let (gate, this) = (Arc::clone(gate), self.clone());
            return Box::pin(async move {
                match gate.pass().await {
                    Ok(()) => this.dispatch(route, request).await,
                    Err(refusal) => Ok(Status::from(refusal).into_http()),
                }
            });
        }
        let Some(authenticator) = &self.authenticator else {
            return self.routes.dispatch(request);
        };
        let request = gzip::decompressed(request, authenticator.message_bytes_max);
        let is_auth_enabled = authenticator.auth.is_enabled();
        let is_audited = audit::applies(&route, is_auth_enabled);
        if !is_auth_enabled && !is_audited {
            return self.routes.dispatch(request);
        }
        let (authenticator, routes) = (authenticator.clone(), Arc::clone(&self.routes));
        if is_audited {
            return Box::pin(async move {
                Ok(audit::serve(&authenticator, &routes, route, request).await)
            });
        }
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            if let Err(refusal) = authenticator.authorize(route.method, &mut parts).await {
                return Ok(Status::from(refusal).into_http());
            }
            routes.dispatch(Request::from_parts(parts, body)).await
        })
    }
}

/// For in-process clients.
impl Service<Request<Body>> for AuthInterceptor {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.dispatch(self.route(request.uri().path()), request);
        Box::pin(async { response.await.map(message_body::install) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// CVE-2018-16886: clients of a gateway were authenticated as the gateway.
    #[test]
    fn a_proxied_request_does_not_authenticate_as_the_proxy() {
        let sent = |headers: &[&str]| {
            let mut request = Request::builder().extension(ClientCertificate {
                common_name: "gateway".to_owned(),
            });
            for name in headers {
                request = request.header(*name, "application/json");
            }
            certificate_user(&request.body(()).unwrap().into_parts().0)
        };
        assert_eq!(sent(&["accept"]).as_deref(), Some("gateway"));
        assert_eq!(sent(&["accept", "grpcgateway-accept"]), None);
    }
}
