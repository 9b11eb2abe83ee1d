//! A rustls crypto provider with the key types and signature algorithms of Go.
//!
//! ring does everything that it can. RustCrypto adds P-521, ECDSA with SHA-512, and the RSA key sizes and private key encodings
//! that ring rejects. aws-lc-rs is not an option for a library: once a dependency enables a second provider feature of rustls,
//! `ClientConfig::builder()` panics in every program that has not installed a default provider.

mod sign;
mod verify;

use std::ops::RangeInclusive;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// The RSA key sizes that Go accepts.
pub(crate) const RSA_BITS: RangeInclusive<usize> = 1024..=8192;
/// The supported key types, for error messages.
pub(crate) const KEY_TYPES: &str =
    "ECDSA with P-256, P-384 or P-521, Ed25519, or RSA with 1024 to 8192 bits";

/// Returns rustls's ring provider, extended by the key types and signature algorithms that Go has and ring lacks.
#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange, but needs no other build tools"
)]
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: verify::ALGORITHMS,
        key_provider: &sign::Keys,
        ..ring::default_provider()
    }
}
