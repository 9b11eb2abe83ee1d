//! JSON Web Tokens: stateless auth tokens that any member with the key can verify.
//!
//! This does not use `jsonwebtoken`, because etcd accepts `sign-method=ES512`, and version 12 of
//! that crate has no such algorithm, not even for a custom crypto provider.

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
    /// The signing algorithm, such as `RS256`.
    pub sign_method: &'a str,
    /// Path of the verification key. Optional if the signing key is given.
    pub public_key: Option<&'a str>,
    /// Path of the signing key or HMAC secret.
    pub private_key: Option<&'a str>,
    /// Token lifetime.
    pub ttl: Duration,
}

/// Signs tokens and verifies them.
#[derive(Debug)]
pub struct Jwt {
    sign_method: String,
    key: Key,
    ttl: Duration,
}

/// A token's claims.
#[derive(Debug, Deserialize)]
pub struct Claims {
    /// The user that the token was issued to.
    pub username: String,
    /// The auth revision when the token was issued.
    #[serde(deserialize_with = "integer")]
    pub revision: u64,
    /// The hexadecimal ID of the issuing cluster, which a restore changes. Tokens from other issuers omit it.
    baton_cluster: Option<String>,
    /// Expiry in seconds since the Unix epoch. Tokens from other issuers may omit it.
    #[serde(default = "no_expiry")]
    exp: f64,
    /// Start of validity, in seconds since the Unix epoch.
    #[serde(default)]
    nbf: f64,
}

impl Claims {
    /// Whether a cluster other than `cluster_id` has issued the token.
    pub fn is_foreign(&self, cluster_id: u64) -> bool {
        self.baton_cluster
            .as_ref()
            .is_some_and(|it| u64::from_str_radix(it, 16) != Ok(cluster_id))
    }
}

/// Accepts `7.0` as well as `7`: JSON does not distinguish them, and some issuers write the former.
fn integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    f64::deserialize(deserializer).map(|number| number as u64)
}

fn no_expiry() -> f64 {
    f64::INFINITY
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    /// Critical extensions, which a verifier must understand. None are supported.
    crit: Option<IgnoredAny>,
}

impl Jwt {
    /// Reads the keys.
    ///
    /// # Errors
    /// A description of why the keys are unusable.
    pub fn new(options: &JwtOptions<'_>) -> Result<Self, String> {
        Ok(Self {
            sign_method: options.sign_method.to_owned(),
            key: Key::read(options)?,
            ttl: options.ttl,
        })
    }

    /// Issues a token for a user at an auth revision. `now` is the time since the Unix epoch. Returns `None` if there is no
    /// signing key.
    pub fn sign(&self, username: &str, revision: u64, now: Duration) -> Option<String> {
        self.sign_for(None, username, revision, now)
    }

    /// Like [`sign`](Self::sign), but can restrict the token to one cluster.
    pub fn sign_for(
        &self,
        cluster_id: Option<u64>,
        username: &str,
        revision: u64,
        now: Duration,
    ) -> Option<String> {
        let exp = (now + self.ttl).as_secs();
        let mut claims = json!({ "username": username, "revision": revision, "exp": exp });
        if let Some(id) = cluster_id {
            claims["baton_cluster"] = format!("{id:x}").into();
        }
        self.encode(&json!({ "alg": self.sign_method, "typ": "JWT" }), &claims)
    }

    fn encode(&self, header: &Value, claims: &Value) -> Option<String> {
        let [header, claims] = [header, claims].map(|part| BASE64.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = BASE64.encode(self.key.sign(signed.as_bytes())?);
        Some(format!("{signed}.{signature}"))
    }

    /// Returns a token's claims if the token is valid at `now`, the time since the Unix epoch.
    pub fn verify(&self, token: &str, now: Duration) -> Option<Claims> {
        // Do not split at every dot: there may be millions (CVE-2025-30204).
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
