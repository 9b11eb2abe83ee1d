//! A certificate's public key.

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521,
    OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519,
};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::{der, grammar};
use crate::error::rejected;
use crate::provider::{KEY_TYPES, RSA_BITS};

/// First byte of an uncompressed elliptic curve point.
const UNCOMPRESSED: u8 = 4;
const ED25519_BYTES: usize = 32;

/// Extracts the public key without validating the rest of the certificate.
pub(crate) fn public_key<'a>(
    certificate: &'a CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'a>, CertificateError> {
    let (_, parsed) =
        X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki.raw.into())
}

/// Fails with an explanation if the key is malformed, or its type or size is unsupported.
pub(super) fn check(key: &SubjectPublicKeyInfo<'_>) -> Result<(), CertificateError> {
    check_encoding(key)?;
    let kind = &key.algorithm.algorithm;
    Err(unsupported(&match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => match bit_length(rsa.modulus) {
            bits if RSA_BITS.contains(&bits) => return Ok(()),
            bits => format!("RSA with {bits} bits"),
        },
        Ok(PublicKey::EC(_)) => return Ok(()),
        _ if *kind == OID_SIG_ED25519 => return Ok(()),
        _ => format!("of type {kind}"),
    }))
}

/// Fails if a key of a supported type is malformed, or is not a point on a supported curve.
pub(super) fn check_encoding(key: &SubjectPublicKeyInfo<'_>) -> Result<(), CertificateError> {
    let (kind, bytes) = (&key.algorithm.algorithm, &*key.subject_public_key.data);
    let is_valid = if *kind == OID_KEY_TYPE_EC_PUBLIC_KEY {
        is_on_curve(key)?
    } else if *kind == OID_PKCS1_RSAENCRYPTION {
        parameters_of(key) == Some((der::NULL, &[])) && grammar::RSA_KEY.matches(bytes)
    } else if *kind == OID_SIG_ED25519 {
        key.algorithm.parameters.is_none() && bytes.len() == ED25519_BYTES
    } else {
        return Ok(());
    };
    match is_valid && key.subject_public_key.unused_bits == 0 {
        true => Ok(()),
        false => Err(rejected("the certificate's key is malformed")),
    }
}

fn is_on_curve(key: &SubjectPublicKeyInfo<'_>) -> Result<bool, CertificateError> {
    let point = &*key.subject_public_key.data;
    if point.first() != Some(&UNCOMPRESSED) {
        return Err(unsupported("a compressed elliptic curve point"));
    }
    let Some((der::OID, curve)) = parameters_of(key) else {
        return Err(unsupported("ECDSA with explicit curve parameters"));
    };
    match Oid::new(curve.into()) {
        curve if curve == OID_EC_P256 => Ok(p256::PublicKey::from_sec1_bytes(point).is_ok()),
        curve if curve == OID_NIST_EC_P384 => Ok(p384::PublicKey::from_sec1_bytes(point).is_ok()),
        curve if curve == OID_NIST_EC_P521 => Ok(p521::PublicKey::from_sec1_bytes(point).is_ok()),
        curve => Err(unsupported(&format!("ECDSA with the curve {curve}"))),
    }
}

/// Returns the parameters of the key's algorithm with their exact tag.
fn parameters_of<'a>(key: &SubjectPublicKeyInfo<'a>) -> Option<der::Element<'a>> {
    let (_, algorithm) = *der::fields(key.raw)?.first()?;
    der::elements(algorithm)?.get(1).copied()
}

fn unsupported(found: &str) -> CertificateError {
    rejected(format!(
        "the certificate's key is {found}, but must be {KEY_TYPES}"
    ))
}

fn bit_length(big_endian: &[u8]) -> usize {
    let first = big_endian.iter().position(|byte| *byte != 0);
    first.map_or(0, |first| {
        (big_endian.len() - first) * 8 - big_endian[first].leading_zeros() as usize
    })
}
