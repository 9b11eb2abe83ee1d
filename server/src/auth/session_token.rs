//! Auth tokens that outlive their expiry because a live session is bound to them.

use bytes::Bytes;
use ring::digest::{SHA256, digest};

/// The auth token of a request, as a request extension.
#[derive(Clone, Debug)]
pub struct PresentedToken {
    text: http::HeaderValue,
    /// The token was accepted only because a session is bound to it.
    pub is_expired: bool,
}

impl PresentedToken {
    /// Returns the token in a request's headers. Clients use both names.
    pub fn of(headers: &http::HeaderMap) -> Option<Self> {
        let found = headers
            .get("token")
            .or_else(|| headers.get("authorization"))?;
        let mut text = found.clone();
        text.set_sensitive(true);
        Some(Self {
            text,
            is_expired: false,
        })
    }

    /// Returns the token without its scheme.
    pub fn as_str(&self) -> &str {
        let token = self.text.to_str().unwrap_or_default();
        token.strip_prefix("Bearer ").unwrap_or(token)
    }

    /// Returns the hash under which the token is bound to sessions.
    pub fn hash(&self) -> Bytes {
        Bytes::copy_from_slice(digest(&SHA256, self.as_str().as_bytes()).as_ref())
    }
}

/// Whether the RPC at `path` accepts the expired token of a live session: it keeps or ends what the session already holds.
pub fn accepts_expired_token(path: &str) -> bool {
    matches!(
        path.strip_prefix("/baton.v1.Baton/"),
        Some(
            "AcknowledgeJob"
                | "AcknowledgeJobs"
                | "CheckFence"
                | "CloseSession"
                | "CompleteOnce"
                | "ExtendJob"
                | "ExtendJobs"
                | "FailJob"
                | "ReleaseHold"
                | "ReleaseShards"
                | "RenewSession"
                | "ReturnJob"
                | "SyncShards"
                | "WatchSession"
        )
    )
}
