//! Fuzz invariants of token and key parsing, checked by unit tests on a few inputs and by the targets in `tools/fuzz/` on many.

use std::time::Duration;

use base64::Engine;
use pem::Pem;
use ring::hmac;

use super::key::Key;
use super::key_file::{KeyFile, rsa_bytes};
use super::{BASE64, Jwt};

const NOW: Duration = Duration::from_secs(1_000_000);

/// Correctly signed claims are either rejected or survive a round trip.
pub fn claims(input: &[u8]) {
    let jwt = Jwt {
        sign_method: "HS256".to_owned(),
        key: Key::Secret(hmac::Key::new(hmac::HMAC_SHA256, b"secret")),
        ttl: Duration::from_secs(1),
    };
    let [header, claims] = [&br#"{"alg":"HS256"}"#[..], input].map(|part| BASE64.encode(part));
    let signed = format!("{header}.{claims}");
    let signature = BASE64.encode(jwt.key.sign(signed.as_bytes()).unwrap_or_default());
    if let Some(read) = jwt.verify(&format!("{signed}.{signature}"), NOW) {
        let token = jwt.sign(&read.username, read.revision, NOW);
        let again = token.and_then(|token| jwt.verify(&token, NOW));
        let is_same = |again: super::Claims| {
            (again.username, again.revision) == (read.username, read.revision)
        };
        assert!(again.is_some_and(is_same));
    }
}

/// A key parsed from a file is never longer than that file.
pub fn key(der: &[u8]) {
    let tags = [
        "PUBLIC KEY",
        "CERTIFICATE",
        "RSA PUBLIC KEY",
        "EC PRIVATE KEY",
    ];
    for tag in tags {
        let file = KeyFile(Pem::new(tag, der));
        if let Some((_, key)) = file.public_key() {
            assert!(key.len() <= der.len());
            assert!(rsa_bytes(&key).is_none_or(|bytes| bytes < key.len()));
        }
        if let Some((private, public)) = file.sec1() {
            assert!(private.len() + public.len() < der.len());
        }
    }
}
