//! Explains why a key type is unsupported, which the errors of rustls do not.

use std::ops::RangeInclusive;

use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_SIG_ED25519};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

/// Supported RSA key sizes for this member's own key.
pub(super) const OWN_RSA_BITS: RangeInclusive<usize> = 2048..=4096;
/// Supported RSA key sizes for verifying other certificates.
pub(super) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// Returns an explanation if the certificate's key type or size is unsupported.
pub(super) fn refusal(
    certificate: &X509Certificate<'_>,
    rsa_bits: &RangeInclusive<usize>,
) -> Option<String> {
    let key = certificate.public_key();
    let (kind, curve) = (&key.algorithm.algorithm, &key.algorithm.parameters);
    let found = match key.parsed() {
        Ok(PublicKey::RSA(rsa)) if rsa_bits.contains(&rsa.key_size()) => return None,
        Ok(PublicKey::RSA(rsa)) => format!("RSA with {} bits", rsa.key_size()),
        Ok(PublicKey::EC(_)) => match curve.as_ref().and_then(|curve| curve.as_oid().ok()) {
            Some(curve) if [OID_EC_P256, OID_NIST_EC_P384].contains(&curve) => return None,
            Some(curve) if curve == OID_NIST_EC_P521 => "ECDSA with P-521".to_owned(),
            Some(curve) => format!("ECDSA with the curve {curve}"),
            None => "ECDSA with a custom curve".to_owned(),
        },
        _ if *kind == OID_SIG_ED25519 => return None,
        _ => format!("of type {kind}"),
    };
    let (least, most) = (rsa_bits.start(), rsa_bits.end());
    Some(format!(
        "its key is {found}, but must be ECDSA with P-256 or P-384, Ed25519, or RSA with {least} to {most} bits"
    ))
}
