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

/// What a client shows of itself: a certificate, with those between it and its authority, and its key. rustls alone refuses a
/// certificate of X.509 version 1, which servers may take.
///
/// # Errors
/// The key is of no kind that is known, or of another certificate.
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

/// Whether an error has this cause, for which rustls has no name of its own.
fn is(error: &Error, expected: &webpki::Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) = error else {
        return false;
    };
    cause.downcast_ref() == Some(expected)
}

/// Trusts whoever answers, as long as it has the key to what it shows.
#[derive(Debug)]
pub struct Anyone(pub Arc<CryptoProvider>);

/// Judges a chain that is trusted: the other side's own certificate, and those between it and its authority.
type Condition = dyn Fn(&CertificateDer<'_>, &[CertificateDer<'_>]) -> Result<(), CertificateError>
    + Send
    + Sync;

/// What else is wanted of those who are trusted.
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

/// The certificates that are trusted.
#[derive(Clone, Debug)]
pub struct Authorities {
    store: Roots,
    /// Those that may also be presented themselves.
    certificates: Vec<CertificateDer<'static>>,
    conditions: Conditions,
}

impl Authorities {
    /// Those named one by one.
    ///
    /// # Errors
    /// One can't be read.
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

    /// What the operating system trusts, as far as it can be read.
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

    /// Of those that they vouch for only the ones that `condition` accepts. It is asked during the handshake, so that the other
    /// side is told of a refusal, and not about sessions that are resumed.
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

    /// Those named one by one.
    pub fn named(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the first time after `now` at which one of the CAs expires or becomes valid. A resumed TLS session skips
    /// verification, so discard session tickets and caches at that time.
    pub fn next_change(&self, now: UnixTime) -> Option<UnixTime> {
        self.store.next_change(now)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.store.is_empty()
    }
}

/// Trusts some certificates, and those they vouch for.
#[derive(Debug)]
pub struct Trusted<V: ?Sized> {
    certificates: Vec<CertificateDer<'static>>,
    conditions: Conditions,
    verifier: Verifier<V>,
}

impl Trusted<WebPkiServerVerifier> {
    /// For servers that are connected to.
    ///
    /// # Errors
    /// There is none.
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
    /// For clients that connect.
    ///
    /// # Errors
    /// There is none.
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
    /// Whether `error` only says that an authority presented its own certificate, and that is one of those trusted. The
    /// library looks at the dates first.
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
