#![doc = include_str!("../README.md")]
//!
//! # What it adds
//! [`Trusted`] adds two rules to those of rustls: a peer may present a trusted certificate as its own, and a CA is trusted only
//! during its validity period. Callers can add [further conditions](Authorities::only). [`Anyone`] accepts any server.
//! [`shown`] loads a client's own certificate.

mod validity;

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, InconsistentKeys,
    OtherError, SignatureScheme,
};

use validity::{Roots, Verifier};

/// Loads a client's certificate chain and private key for use in handshakes. Unlike rustls, this accepts X.509 v1 certificates,
/// because some servers do.
///
/// # Errors
/// Fails if the key type is unsupported or the key does not match the certificate.
pub fn shown(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let shown = CertifiedKey::new(chain, provider.key_provider.load_private_key(key)?);
    match shown.keys_match() {
        Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => {}
        Err(error) if is(&error, &webpki::Error::UnsupportedCertVersion) => {}
        Err(error) => return Err(error),
    }
    Ok(Arc::new(shown.into()))
}

/// Whether `error` wraps `expected`, a webpki error for which rustls has no variant.
fn is(error: &Error, expected: &webpki::Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) = error else {
        return false;
    };
    cause.downcast_ref() == Some(expected)
}

/// A verifier that accepts any server certificate. It checks only that the server holds the certificate's private key, so it
/// does not authenticate the server.
#[derive(Debug)]
pub struct Anyone(pub Arc<CryptoProvider>);

/// An additional check on a verified chain. It receives the peer's certificate and the intermediates.
type Condition = dyn Fn(&CertificateDer<'_>, &[CertificateDer<'_>]) -> Result<(), CertificateError>
    + Send
    + Sync;

/// The optional check set by [`Authorities::only`].
#[derive(Clone)]
struct Conditions(Option<Arc<Condition>>);

impl std::fmt::Debug for Conditions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Conditions")
            .field(&self.0.is_some())
            .finish()
    }
}

impl Conditions {
    fn check(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        match &self.0 {
            None => Ok(()),
            Some(condition) => Ok(condition(presented, others)?),
        }
    }
}

/// A set of trusted CA certificates.
#[derive(Clone, Debug)]
pub struct Authorities {
    store: Roots,
    /// The explicitly configured certificates, which a peer may also present as its own.
    certificates: Vec<CertificateDer<'static>>,
    conditions: Conditions,
}

impl Authorities {
    /// Trusts the given certificates. A peer may also present one of them as its own.
    ///
    /// # Errors
    /// Fails if a certificate cannot be parsed.
    pub fn of(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let mut store = Roots::empty();
        for certificate in &certificates {
            store.add(certificate.clone())?;
        }
        Ok(Self {
            store,
            certificates,
            conditions: Conditions(None),
        })
    }

    /// Trusts certificates loaded from the operating system's trust store, skipping any that cannot be parsed.
    pub fn of_the_system(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut store = Roots::empty();
        for certificate in certificates {
            let _ = store.add(certificate);
        }
        Self {
            store,
            certificates: Vec::new(),
            conditions: Conditions(None),
        }
    }

    /// Accepts only peers whose verified chain also satisfies `condition`, which receives the peer's certificate and the
    /// intermediates.
    ///
    /// The check runs during the handshake, so a rejected peer receives a TLS alert. It does not run for resumed sessions.
    #[must_use]
    pub fn only(
        self,
        condition: impl Fn(&CertificateDer<'_>, &[CertificateDer<'_>]) -> Result<(), CertificateError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self {
            conditions: Conditions(Some(Arc::new(condition))),
            ..self
        }
    }

    /// Returns the certificates passed to [`of`](Self::of). Empty for the system trust store.
    pub fn named(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the first time after `now` at which one of the CAs expires or becomes valid. A resumed TLS session skips
    /// verification, so discard session tickets and caches at that time.
    pub fn next_change(&self, now: UnixTime) -> Option<UnixTime> {
        self.store.next_change(now)
    }

    /// Returns `true` if no certificate is trusted.
    pub fn is_empty(&self) -> bool {
        self.store.is_empty()
    }
}

/// A verifier that accepts the certificates in an [`Authorities`] set, and any certificate that chains to one of them.
#[derive(Debug)]
pub struct Trusted<V: ?Sized> {
    certificates: Vec<CertificateDer<'static>>,
    conditions: Conditions,
    verifier: Verifier<V>,
}

impl Trusted<WebPkiServerVerifier> {
    /// Creates a verifier for server certificates.
    ///
    /// # Errors
    /// Fails if `roots` is empty.
    pub fn servers(
        roots: Authorities,
        provider: Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, VerifierBuilderError> {
        let Authorities {
            store,
            certificates,
            conditions,
        } = roots;
        let build = move |roots| {
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()
        };
        Ok(Arc::new(Self {
            certificates,
            conditions,
            verifier: Verifier::new(store, Box::new(build))?,
        }))
    }
}

impl Trusted<dyn ClientCertVerifier> {
    /// Creates a verifier for client certificates.
    ///
    /// # Errors
    /// Fails if `roots` is empty.
    pub fn clients(
        roots: Authorities,
        provider: Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, VerifierBuilderError> {
        let Authorities {
            store,
            certificates,
            conditions,
        } = roots;
        let build = move |roots| {
            WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build()
        };
        Ok(Arc::new(Self {
            certificates,
            conditions,
            verifier: Verifier::new(store, Box::new(build))?,
        }))
    }
}

impl<V: ?Sized> Trusted<V> {
    /// Whether verification failed only because the peer presented a trusted CA certificate as its own. webpki checks the
    /// validity period first, so this error implies that the dates are valid.
    fn is_itself(&self, presented: &CertificateDer<'_>, error: &Error) -> bool {
        is(error, &webpki::Error::CaUsedAsEndEntity) && self.certificates.contains(presented)
    }
}

impl ServerCertVerifier for Trusted<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_at(now, |verifier| {
            verifier.verify_server_cert(presented, others, name, ocsp, now)
        });
        match verified {
            Err(error) if self.is_itself(presented, &error) => {
                verify_server_name(&ParsedCertificate::try_from(presented)?, name)?;
            }
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        self.conditions.check(presented, others)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .undated
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .undated
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.undated.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Trusted<dyn ClientCertVerifier> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.undated.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_at(now, |verifier| {
            verifier.verify_client_cert(presented, others, now)
        });
        match verified {
            Err(error) if self.is_itself(presented, &error) => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        self.conditions.check(presented, others)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .undated
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .undated
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.undated.supported_verify_schemes()
    }
}

impl ServerCertVerifier for Anyone {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, known)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, known)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
