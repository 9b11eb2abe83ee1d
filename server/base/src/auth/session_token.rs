//! Auth tokens that outlive their expiry because a live session is bound to them.

use std::sync::OnceLock;

use ring::digest::{Digest, SHA256, digest};

/// The auth token of a request, as a request extension.
#[derive(Clone, Debug)]
pub struct PresentedToken {
    text: http::HeaderValue,
    /// Computed on first use, because most calls never need it.
    hash: OnceLock<Digest>,
    /// This member accepted the token only because a session is bound to it.
    pub is_from_binding: bool,
    /// The token has expired, and only its session may still use it.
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
            hash: OnceLock::new(),
            is_from_binding: false,
            is_expired: false,
        })
    }

    /// Returns the token without its scheme.
    pub fn as_str(&self) -> &str {
        let token = self.text.to_str().unwrap_or_default();
        token.strip_prefix("Bearer ").unwrap_or(token)
    }

    /// Returns the hash under which the token is bound to sessions.
    pub fn hash(&self) -> &[u8] {
        let compute = || digest(&SHA256, self.as_str().as_bytes());
        self.hash.get_or_init(compute).as_ref()
    }
}
