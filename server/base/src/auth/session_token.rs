//! Auth tokens that outlive their expiry because a live session is bound to them.

use std::sync::OnceLock;

use ring::digest::{Digest, SHA256, digest};

use super::simple_tokens::parse;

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

    /// Returns the hash under which the token is bound to sessions. It omits the index of a simple
    /// token, because the token is valid with any index.
    pub fn hash(&self) -> &[u8] {
        let compute = || {
            let token = self.as_str();
            let secret = parse(token).map_or(token, |(letters, _)| letters);
            digest(&SHA256, secret.as_bytes())
        };
        self.hash.get_or_init(compute).as_ref()
    }

    /// Returns the token with the hash that 0.1.5 stores in bindings, which includes the index.
    #[must_use]
    pub fn with_indexed_hash(&self) -> Self {
        Self {
            hash: OnceLock::from(digest(&SHA256, self.as_str().as_bytes())),
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn presented(text: &'static str) -> PresentedToken {
        let mut headers = http::HeaderMap::new();
        headers.insert("token", http::HeaderValue::from_static(text));
        PresentedToken::of(&headers).unwrap()
    }

    #[test]
    fn the_hash_of_a_simple_token_ignores_its_index() {
        for altered in ["abc.8", "abc.07", "abc.+7"] {
            assert_eq!(presented(altered).hash(), presented("abc.7").hash());
        }
    }

    #[test]
    fn the_hash_of_a_jwt_covers_all_its_parts() {
        assert_ne!(presented("a.b.1").hash(), presented("a.b.2").hash());
    }
}
