//! JSON Web Tokens: stateless auth tokens that any member with the key can verify.
//!
//! Implemented on `ring`, which TLS already links, rather than a JWT crate. The format is a few lines, a second crypto backend
//! would add build time and attack surface, and etcd compatibility needs control over key formats and claims (fractional
//! `revision`, optional `exp`).

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod key;
mod key_file;
#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use key::Key;

/// How tokens are signed.
#[derive(Clone, Copy, Debug)]
pub struct JwtOptions<'a> {
    /// `RS256` and the like.
    pub sign_method: &'a str,
    /// The file of the key that verifies. What signs can verify, too.
    pub public_key: Option<&'a str>,
    /// The file of the key that signs, or of the secret.
    pub private_key: Option<&'a str>,
    /// How long a token counts.
    pub ttl: Duration,
}

/// Signs tokens and verifies them.
#[derive(Debug)]
pub struct Jwt {
    sign_method: String,
    key: Key,
    ttl: Duration,
}

/// What a token says.
#[derive(Debug, Deserialize)]
pub struct Claims {
    /// Whose it is.
    pub username: String,
    /// The revision of users and roles that it was made at.
    #[serde(deserialize_with = "whole")]
    pub revision: u64,
    /// When it ends, in seconds since 1970. Those of other makers need not.
    #[serde(default = "never")]
    exp: f64,
    /// When it begins to count.
    #[serde(default)]
    nbf: f64,
}

/// To JSON `7.0` is as good a number as `7`, and some makers write it.
fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    f64::deserialize(deserializer).map(|number| number as u64)
}

fn never() -> f64 {
    f64::INFINITY
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    /// Names what must be understood to verify the token. Nothing is.
    crit: Option<IgnoredAny>,
}

impl Jwt {
    /// Reads the keys.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn new(options: &JwtOptions<'_>) -> Result<Self, String> {
        Ok(Self {
            sign_method: options.sign_method.to_owned(),
            key: Key::read(options)?,
            ttl: options.ttl,
        })
    }

    /// A token for a user, made at this revision of users and roles and at this time since 1970; `None` if there is no key to
    /// sign it with.
    pub fn sign(&self, username: &str, revision: u64, now: Duration) -> Option<String> {
        let exp = (now + self.ttl).as_secs();
        self.encode(
            &json!({ "alg": self.sign_method, "typ": "JWT" }),
            &json!({ "username": username, "revision": revision, "exp": exp }),
        )
    }

    fn encode(&self, header: &Value, claims: &Value) -> Option<String> {
        let [header, claims] = [header, claims].map(|part| BASE64.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = BASE64.encode(self.key.sign(signed.as_bytes())?);
        Some(format!("{signed}.{signature}"))
    }

    /// What a token says, if it is true at this time since 1970.
    pub fn verify(&self, token: &str, now: Duration) -> Option<Claims> {
        // Not into all parts: there may be a million (CVE-2025-30204).
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header: Header = decode(header)?;
        // A token must not choose how it is verified.
        if header.alg != self.sign_method || header.crit.is_some() {
            return None;
        }
        let signature = BASE64.decode(signature).ok()?;
        if !self.key.verify(signed.as_bytes(), &signature) {
            return None;
        }
        let claims: Claims = decode(claims)?;
        let now = now.as_secs_f64();
        (claims.nbf <= now && now < claims.exp).then_some(claims)
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}
