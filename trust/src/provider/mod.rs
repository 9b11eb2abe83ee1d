//! A rustls crypto provider with the key types and signature algorithms of Go.
//!
//! The backend, ring or aws-lc-rs, does everything that ring can. RustCrypto adds P-521, ECDSA with
//! SHA-512, and the RSA key sizes and private key encodings that ring rejects.
//!
//! The application chooses the backend with a feature: once its dependencies enable both providers of
//! rustls, `ClientConfig::builder()` panics unless a default provider is installed.

mod sign;
mod verify;

use std::ops::RangeInclusive;

use tokio_rustls::rustls::crypto::CryptoProvider;
#[cfg(not(feature = "ring"))]
use {tokio_rustls::rustls::crypto::aws_lc_rs as backend, webpki::aws_lc_rs as algorithms};
#[cfg(feature = "ring")]
use {tokio_rustls::rustls::crypto::ring as backend, webpki::ring as algorithms};

/// The RSA key sizes that Go accepts.
pub(crate) const RSA_BITS: RangeInclusive<usize> = 1024..=8192;
/// The supported key types, for error messages.
pub(crate) const KEY_TYPES: &str =
    "ECDSA with P-256, P-384 or P-521, Ed25519, or RSA with 1024 to 8192 bits";

/// Returns rustls's provider for the enabled feature, extended by the key types and signature
/// algorithms of Go. If both features are enabled, it uses ring.
#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange, but needs no other build tools"
)]
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: verify::ALGORITHMS,
        key_provider: &sign::Keys,
        ..backend::default_provider()
    }
}
