//! Pairs a certificate chain with its private key.

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{Error, InconsistentKeys};

use crate::Certificate;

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
