//! Audit records for the v2 API: changes to members, users and roles, and rejected passwords.

use std::sync::Arc;

use batond_base::auth::Passwords;
use batond_base::telemetry::audit::{Origin, Outcome, Record, bounded, failed_login};
use batond_coordination::rpc::error::RpcError;
use http::{StatusCode, request};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::V2;
use super::error::LoginError;

/// The fields of a request body that a record shows.
const SHOWN: [&str; 5] = ["grant", "peerURLs", "permissions", "revoke", "roles"];
/// Maximum size of a body that is parsed for its record, which happens before the request is authenticated.
const PARSED_BYTES_MAX: usize = 64 << 10;

/// Request extension with the record of an administrative request. The record is logged when the request is dropped.
type Pending = Arc<Mutex<Record>>;

impl V2 {
    /// Attaches a record to an administrative request.
    pub(super) async fn begin_audit(
        &self,
        request: &mut request::Parts,
        origin: Origin,
        path: &[u8],
        body: &[u8],
    ) {
        let mut fields = json!({"path": bounded(&String::from_utf8_lossy(path))});
        let body: Value =
            serde_json::from_slice(&body[..body.len().min(PARSED_BYTES_MAX)]).unwrap_or_default();
        for name in SHOWN.into_iter().filter(|name| !body[*name].is_null()) {
            fields[name] = bounded(&body[name].to_string()).into();
        }
        let mut record = Record::new(&format!("v2 {}", request.method), origin, fields);
        record.user = self
            .authenticator
            .user_of_token(request)
            .await
            .unwrap_or_default();
        request
            .extensions
            .insert::<Pending>(Arc::new(Mutex::new(record)));
    }

    /// Verifies a password against `hash`. Attributes the request to `user` if it matches, and logs a failed login otherwise.
    pub(super) async fn verify_password(
        &self,
        request: &request::Parts,
        user: &str,
        password: String,
        hash: Option<String>,
    ) -> Result<(), LoginError> {
        let password = Passwords::significant(password);
        let matches = self.auth.passwords.verify(user, password, hash).await;
        if !matches.map_err(|_| LoginError::Busy)? {
            let origin = request.extensions.get().copied().unwrap_or_default();
            failed_login(user, origin, RpcError::AuthFailed.wire().1);
            return Err(LoginError::Unauthorized);
        }
        if let Some(record) = request.extensions.get::<Pending>() {
            user.clone_into(&mut record.lock().user);
        }
        Ok(())
    }
}

/// Sets the outcome in the request's record, if it has one.
pub(super) fn conclude(request: &request::Parts, status: StatusCode) {
    let Some(record) = request.extensions.get::<Pending>() else {
        return;
    };
    let mut record = record.lock();
    record.error = (!status.is_success()).then(|| status.to_string());
    record.outcome = match status {
        StatusCode::UNAUTHORIZED => Outcome::Denied,
        _ if status.is_success() => Outcome::Success,
        _ if status.is_server_error() => Outcome::Unknown,
        _ => Outcome::Failure,
    };
}
