//! Authenticates v2 requests while v3 authentication is enabled. Only users with the root role are accepted.

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_proto::log::Caller;
use baton_state_machine::has_no_password;
use http::header::AUTHORIZATION;
use http::request;

use super::V2;
use super::error::LoginError;

impl V2 {
    /// Authenticates a request by token, or by the Basic credentials that v2 clients send.
    pub(super) async fn caller(&self, request: &request::Parts) -> Result<Caller, LoginError> {
        match credentials(request) {
            Some((user, password)) if self.auth.is_enabled() => {
                self.log_in(request, user, password).await
            }
            _ => {
                let caller = self.authenticator.require_root(request).await;
                caller.map_err(|_| LoginError::Unauthorized)
            }
        }
    }

    async fn log_in(
        &self,
        request: &request::Parts,
        user: String,
        password: String,
    ) -> Result<Caller, LoginError> {
        let (auth_revision, hash) = {
            let state = self.core.stale_state();
            let found = state.auth().users().get(&user);
            let found = found.filter(|user| !has_no_password(user));
            let hash = found.map(|user| String::from_utf8_lossy(&user.password).into_owned());
            (state.auth().revision(), hash)
        };
        self.verify_password(request, &user, password, hash).await?;
        let caller = Caller {
            user,
            auth_revision,
            ..Caller::default()
        };
        let state = self.core.stale_state();
        let is_current = self.core.recheck_credentials(&caller).is_ok();
        let permissions = state.auth().permissions_of(Some(&caller));
        let is_root = is_current && permissions.is_ok_and(|it| it.everything().is_ok());
        is_root.then_some(caller).ok_or(LoginError::Unauthorized)
    }
}

/// Parses the user name and password of HTTP Basic authentication.
pub(super) fn credentials(request: &request::Parts) -> Option<(String, String)> {
    let given = request.headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = given.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let plain = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let plain = String::from_utf8(plain).ok()?;
    let (user, password) = plain.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}
