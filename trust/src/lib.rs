#![doc = include_str!("../README.md")]
//!
//! # Contents
//! [`Trusted`] verifies a peer against a set of [`Authorities`], to which callers can add
//! [further conditions](Authorities::only). [`Anyone`] accepts any server. [`provider`] supplies the algorithms. [`pem`] and
//! [`shown`] load a certificate with its private key. [`describe`] words a handshake error.
//! [`dns`] resolves the name of a peer.

mod authorities;
pub mod dns;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod pem;
mod provider;
#[cfg(test)]
mod tests;
mod verifier;
mod x509;

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{Error, InconsistentKeys};

pub use authorities::Authorities;
pub use error::describe;
pub use provider::provider;
pub use verifier::{Anyone, Trusted};
pub use x509::Certificate;

/// Combines a certificate chain and its private key for use in handshakes. Unlike rustls, this accepts every certificate that Go
/// can load, such as one of X.509 version 1.
///
/// # Errors
/// Fails if the certificate is malformed, the key type is unsupported or the key does not match the certificate.
#[doc(alias = "certified_key")]
pub fn shown(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let own = Certificate::parse(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    own.check_key()?;
    let key = provider.key_provider.load_private_key(key)?;
    if key.public_key().is_some_and(|key| *key != *own.spki()) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}
