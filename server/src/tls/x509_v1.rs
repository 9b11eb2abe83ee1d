//! Clients' certificates of X.509 version 1, which have no extensions. `openssl x509 -req` makes them if it is not told otherwise,
//! and Go's servers take them; the TLS library knows version 3 alone.
//!
//! Nothing in them says what they are for, so one counts only if a trusted authority itself has signed it.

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
use super::policy::Conditions;

/// Judges certificates of version 1, and leaves others to the library.
#[derive(Debug)]
pub(super) struct AnyVersion {
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) conditions: Conditions,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) library: Arc<dyn ClientCertVerifier>,
}

impl AnyVersion {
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
        self.conditions.check(presented, &[])
    }
}

fn has_signed(authority: &X509Certificate<'_>, other: &X509Certificate<'_>) -> bool {
    let algorithm = &other.signature_algorithm;
    let is_weak = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&algorithm.algorithm);
    // It may speak for some names alone, and there is none that could be compared.
    let is_limited = !matches!(authority.name_constraints(), Ok(None));
    authority.subject().as_raw() == other.issuer().as_raw()
        && !is_weak
        && !is_limited
        && other.signature == *algorithm
        && other.verify_signature(Some(authority.public_key())).is_ok()
}

/// The certificate if it is of version 1.
fn of_first_version<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let certificate = files::parse(certificate).ok()?;
    (certificate.version() == X509Version::V1).then_some(certificate)
}

fn key_of(certificate: &X509Certificate<'_>) -> SubjectPublicKeyInfoDer<'static> {
    certificate.public_key().raw.to_vec().into()
}

impl ClientCertVerifier for AnyVersion {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.library.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match of_first_version(presented) {
            None => self.library.verify_client_cert(presented, others, now),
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
        let Some(first) = of_first_version(certificate) else {
            return self
                .library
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
        match of_first_version(certificate) {
            None => self
                .library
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
        self.library.supported_verify_schemes()
    }
}
