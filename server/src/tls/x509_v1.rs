//! Accepts X.509 v1 client certificates. `openssl x509 -req` produces them by default and Go servers accept them, but webpki
//! supports only v3.
//!
//! A v1 certificate has no extensions to state its purpose, so it must be signed directly by a trusted CA.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};
use webpki::RawPublicKeyEntity;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{X509Certificate, X509Version};
use x509_parser::time::ASN1Time;

use super::files;
use super::policy::CertificatePolicy;

/// Verifies v1 certificates and delegates all others to `inner`.
#[derive(Debug)]
pub(super) struct V1Verifier {
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) policy: CertificatePolicy,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) inner: Arc<dyn ClientCertVerifier>,
}

impl V1Verifier {
    fn verify(
        &self,
        presented: &CertificateDer<'_>,
        certificate: &X509Certificate<'_>,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let now = i64::try_from(now.as_secs()).map(ASN1Time::from_timestamp);
        let is_valid =
            |it: &X509Certificate<'_>| matches!(now, Ok(Ok(now)) if it.validity().is_valid_at(now));
        if !is_valid(certificate) {
            return Err(CertificateError::Expired);
        }
        let has_signed = |authority| {
            files::parse(authority)
                .is_ok_and(|authority| is_valid(&authority) && has_signed(&authority, certificate))
        };
        if !self.authorities.iter().any(has_signed) {
            return Err(CertificateError::UnknownIssuer);
        }
        self.policy.check(presented, &[])
    }
}

fn has_signed(authority: &X509Certificate<'_>, other: &X509Certificate<'_>) -> bool {
    let algorithm = &other.signature_algorithm;
    let is_weak = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&algorithm.algorithm);
    // A v1 certificate has no alternative names to check against a CA's name constraints.
    let is_limited = !matches!(authority.name_constraints(), Ok(None));
    authority.subject().as_raw() == other.issuer().as_raw()
        && !is_weak
        && !is_limited
        && other.signature == *algorithm
        && other.verify_signature(Some(authority.public_key())).is_ok()
}

/// Parses a certificate, or returns `None` if it is not v1.
fn parse_v1<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let certificate = files::parse(certificate).ok()?;
    (certificate.version() == X509Version::V1).then_some(certificate)
}

fn key_of(certificate: &X509Certificate<'_>) -> SubjectPublicKeyInfoDer<'static> {
    certificate.public_key().raw.to_vec().into()
}

impl ClientCertVerifier for V1Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match parse_v1(presented) {
            None => self.inner.verify_client_cert(presented, others, now),
            Some(certificate) => {
                self.verify(presented, &certificate, now)?;
                Ok(ClientCertVerified::assertion())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(first) = parse_v1(certificate) else {
            return self
                .inner
                .verify_tls12_signature(message, certificate, signature);
        };
        let key = key_of(&first);
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let mut algorithms = self.algorithms.mapping.iter();
        let algorithms = algorithms.find(|(scheme, _)| *scheme == signature.scheme);
        let is_valid = algorithms.is_some_and(|(_, algorithms)| {
            algorithms.iter().any(|algorithm| {
                key.verify_signature(*algorithm, message, signature.signature())
                    .is_ok()
            })
        });
        match is_valid {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match parse_v1(certificate) {
            None => self
                .inner
                .verify_tls13_signature(message, certificate, signature),
            Some(first) => verify_tls13_signature_with_raw_key(
                message,
                &key_of(&first),
                signature,
                &self.algorithms,
            ),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
