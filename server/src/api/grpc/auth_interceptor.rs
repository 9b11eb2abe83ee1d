//! Who is calling, and whether that is enough for the call.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use baton_proto::log::Caller;
use http::{HeaderMap, Request, Response, request};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use super::routes::{Answer, Routes};
use crate::auth::{Auth, ClientCertificate, Jwt, Need, SimpleTokens, Tokens, needed_by};
use crate::core::Core;
use crate::rpc::error::RpcError;

/// Where clients put their tokens. Both are in use.
const TOKEN_HEADERS: [&str; 2] = ["token", "authorization"];
/// How long to wait until this member has heard of a token that another gave out a moment ago.
const NEWS_TIME: Duration = Duration::from_secs(3);

/// Finds out who is calling, by a token or by the certificate of the connection, while users have to say who they are.
#[derive(Clone)]
pub struct Guard {
    core: Core,
    auth: Arc<Auth>,
}

impl Guard {
    /// By what a member knows of users.
    pub fn new(core: Core, auth: Arc<Auth>) -> Self {
        Self { core, auth }
    }

    /// Authenticates a plain HTTP request and requires the root role. Only a token counts: a browser presents its client
    /// certificate on behalf of any web page.
    ///
    /// # Errors
    /// It may not, or does not say who it is.
    pub async fn admit_to_everything(&self, request: &request::Parts) -> Result<Caller, RpcError> {
        if !self.auth.is_enabled() {
            return Ok(Caller::default());
        }
        let caller = self.identify(&request.headers, None).await?;
        self.check(&caller, Need::Everything)?;
        Ok(caller)
    }

    /// Looks again at a caller that could do everything, by what was acknowledged anywhere until now. For what the log has
    /// without whoever asked for it: nobody looks at it later.
    ///
    /// # Errors
    /// It may not any more, or this member can't tell.
    pub async fn admit_again(&self, caller: &Caller) -> Result<(), RpcError> {
        if self.auth.is_enabled() {
            self.core.read_barrier().await?;
            self.core.is_still(caller)?;
            self.check(caller, Need::Everything)?;
        }
        Ok(())
    }

    /// Finds out who is calling, and whether that is enough as far as the call alone can tell.
    async fn admit(&self, request: &request::Parts) -> Result<Caller, RpcError> {
        let need = needed_by(request.uri.path());
        if need == Need::Nothing {
            return Ok(Caller::default());
        }
        let caller = self.identify(&request.headers, certified(request)).await?;
        self.check(&caller, need)?;
        Ok(caller)
    }

    fn check(&self, caller: &Caller, need: Need) -> Result<(), RpcError> {
        let auth = self.core.lease_view().auth();
        match need {
            Need::Nothing | Need::Keys => {}
            Need::Identity => drop(auth.rights(Some(caller))?),
            Need::Everything => auth.rights(Some(caller))?.everything()?,
        }
        Ok(())
    }

    /// Returns the user of the token in `headers`, or else the `certified` user.
    async fn identify(
        &self,
        headers: &HeaderMap,
        certified: Option<String>,
    ) -> Result<Caller, RpcError> {
        // Before its token is looked at: a password that changes meanwhile shows by a later revision.
        let auth_revision = *self.auth.revision().borrow();
        let user = match token(headers) {
            Some(token) => self.user_of(token).await?,
            None => certified.unwrap_or_default(),
        };
        Ok(Caller {
            user,
            auth_revision,
            ..Caller::default()
        })
    }

    /// Whose token it is.
    async fn user_of(&self, token: &str) -> Result<String, RpcError> {
        match &self.auth.tokens {
            Tokens::Simple(tokens) => self.user_of_simple(tokens, token).await,
            Tokens::Jwt(jwt) => self.user_of_jwt(jwt, token).await,
        }
    }

    async fn user_of_simple(&self, tokens: &SimpleTokens, token: &str) -> Result<String, RpcError> {
        match tokens.user(token) {
            Ok(user) => Ok(user),
            Err(unknown) => {
                let index = unknown.may_come_with.ok_or(RpcError::InvalidAuthToken)?;
                let told = self.core.until_applied(index);
                let told = tokio::time::timeout(NEWS_TIME, told).await;
                told.map_err(|_| RpcError::InvalidAuthToken)?;
                tokens.user(token).map_err(|_| RpcError::InvalidAuthToken)
            }
        }
    }

    async fn user_of_jwt(&self, jwt: &Jwt, token: &str) -> Result<String, RpcError> {
        let claims = jwt.verify(token, time_of_day());
        let claims = claims.ok_or(RpcError::InvalidAuthToken)?;
        let revision = || self.core.lease_view().auth().revision();
        if claims.revision > revision() {
            // Another member made it, after a change that this one has yet to hear of.
            self.core.read_barrier().await?;
        }
        if claims.revision < revision() {
            return Err(RpcError::AuthRevisionOld);
        }
        Ok(claims.username)
    }
}

/// The time since 1970, by which tokens end for everyone who can verify them.
#[allow(clippy::disallowed_methods)] // Nothing that is replicated depends on it.
pub(super) fn time_of_day() -> Duration {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    since_1970.unwrap_or_default()
}

/// The user that the client's certificate is of. Not for what a proxy passes on: the certificate is the proxy's
/// (CVE-2018-16886).
fn certified(request: &request::Parts) -> Option<String> {
    let certificate = request.extensions.get::<ClientCertificate>()?;
    let is_passed_on = request.headers.contains_key("grpcgateway-accept");
    (!is_passed_on).then(|| certificate.common_name.clone())
}

fn token(headers: &HeaderMap) -> Option<&str> {
    let found = TOKEN_HEADERS.iter().find_map(|name| headers.get(*name))?;
    let token = found.to_str().unwrap_or_default();
    Some(token.strip_prefix("Bearer ").unwrap_or(token))
}

/// gRPC services, and who is let in.
///
/// While users have to say who they are, handlers get the [`Caller`] as an extension of the request. What it may do with keys
/// is looked at where the keys are known.
#[derive(Clone)]
pub struct Guarded {
    routes: Arc<Routes>,
    guard: Option<Guard>,
}

impl Guarded {
    /// Services for users.
    pub fn new(routes: Routes, guard: Guard) -> Self {
        Self {
            routes: Arc::new(routes),
            guard: Some(guard),
        }
    }

    /// Services whose callers were identified before they could call.
    pub fn open(routes: Routes) -> Self {
        Self {
            routes: Arc::new(routes),
            guard: None,
        }
    }

    /// Has a call answered, or refuses it.
    pub fn answer(&self, request: Request<Body>) -> Answer {
        let guard = self.guard.as_ref();
        let Some(guard) = guard.filter(|guard| guard.auth.is_enabled()) else {
            return self.routes.answer(request);
        };
        let (guard, routes) = (guard.clone(), Arc::clone(&self.routes));
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            match guard.admit(&parts).await {
                Ok(caller) => parts.extensions.insert(caller),
                Err(refusal) => return Ok(Status::from(refusal).into_http()),
            };
            routes.answer(Request::from_parts(parts, body)).await
        })
    }
}

/// For callers in the same process.
impl Service<Request<Body>> for Guarded {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.answer(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// CVE-2018-16886: whoever came through a gateway was taken for the gateway.
    #[test]
    fn a_request_that_is_passed_on_is_not_of_whoever_passes_it_on() {
        let sent = |headers: &[&str]| {
            let mut request = Request::builder().extension(ClientCertificate {
                common_name: "gateway".to_owned(),
            });
            for name in headers {
                request = request.header(*name, "application/json");
            }
            certified(&request.body(()).unwrap().into_parts().0)
        };
        assert_eq!(sent(&["accept"]).as_deref(), Some("gateway"));
        assert_eq!(sent(&["accept", "grpcgateway-accept"]), None);
    }
}
