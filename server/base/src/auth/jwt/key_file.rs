//! PEM key files as written by OpenSSL and Go: PKCS#1, PKCS#8, SEC1, SubjectPublicKeyInfo and X.509 certificates.

use pem::Pem;
use x509_parser::asn1_rs::{Any, Class, FromDer, Tag};
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521,
    OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519,
};
use x509_parser::prelude::{AlgorithmIdentifier, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::RSAPublicKey;

/// A supported key algorithm.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyType {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyType {
    fn of(id: &AlgorithmIdentifier<'_>) -> Option<Self> {
        let Some(parameters) = &id.parameters else {
            return (id.algorithm == OID_SIG_ED25519).then_some(Self::Ed25519);
        };
        if id.algorithm == OID_PKCS1_RSAENCRYPTION {
            return (parameters.tag() == Tag::Null).then_some(Self::Rsa);
        }
        match parameters.as_oid().ok()? {
            _ if id.algorithm != OID_KEY_TYPE_EC_PUBLIC_KEY => None,
            curve if curve == OID_EC_P256 => Some(Self::P256),
            curve if curve == OID_NIST_EC_P384 => Some(Self::P384),
            curve if curve == OID_NIST_EC_P521 => Some(Self::P521),
            _ => None,
        }
    }
}

/// Reads a file; the error names its path.
pub(super) fn read(path: &str) -> Result<Vec<u8>, String> {
    baton_cli_common::bounded::read_file(path)
        .map_err(|error| format!("cannot read {path}: {error}"))
}

/// One PEM block of a key file.
pub(super) struct KeyFile(pub(super) Pem);

impl KeyFile {
    /// Reads the first private key in a file.
    pub fn private(path: &str) -> Result<Self, String> {
        let found = Self::find(path, |tag| tag.ends_with("PRIVATE KEY"))?;
        let found = found.ok_or_else(|| {
            format!("{path} has no private key in PEM format: generate one with 'openssl genpkey'")
        })?;
        if found.0.tag() == "ENCRYPTED PRIVATE KEY" || found.0.headers().get("DEK-Info").is_some() {
            return Err(format!(
                "{path} is encrypted: decrypt it with 'openssl pkey' and restrict read access to the file"
            ));
        }
        Ok(found)
    }

    /// Reads the first public key or certificate in a file.
    pub fn public(path: &str) -> Result<Self, String> {
        let found = Self::find(path, |tag| {
            tag.ends_with("PUBLIC KEY") || tag == "CERTIFICATE"
        })?;
        found.ok_or_else(|| {
            format!(
                "{path} has no public key in PEM format: export one with 'openssl pkey -pubout'"
            )
        })
    }

    fn find(path: &str, is_wanted: impl Fn(&str) -> bool) -> Result<Option<Self>, String> {
        let parts = pem::parse_many(read(path)?);
        let parts = parts.map_err(|error| format!("{path} is not valid PEM: {error}"))?;
        Ok(parts
            .into_iter()
            .find(|part| is_wanted(part.tag()))
            .map(Self))
    }

    pub fn der(&self) -> &[u8] {
        self.0.contents()
    }

    /// Whether this is an RSA key in PKCS#1 format.
    pub fn is_pkcs1(&self) -> bool {
        self.0.tag().starts_with("RSA ")
    }

    /// Whether this is an EC key in SEC1 format.
    pub fn is_sec1(&self) -> bool {
        self.0.tag().starts_with("EC ")
    }

    /// Returns the private and public parts of an EC key in SEC1 format.
    pub fn sec1(&self) -> Option<(&[u8], &[u8])> {
        if !self.is_sec1() {
            return None;
        }
        let is_public = |it: &Any<'_>| it.class() == Class::ContextSpecific && it.tag() == Tag(1);
        let public = fields(self.der()).find(is_public)?.data;
        // The first byte of a bit string counts its unused bits.
        let public = Any::from_der(public).ok()?.1.data.strip_prefix(&[0])?;
        Some((octet_string(self.der())?, public))
    }

    /// Returns the public key's type (`None` if unsupported) and its bytes, in the encoding that ring expects.
    pub fn public_key(&self) -> Option<(Option<KeyType>, Vec<u8>)> {
        let der = self.der();
        let info = if self.is_pkcs1() {
            return Some((Some(KeyType::Rsa), der.to_vec()));
        } else if self.0.tag() == "CERTIFICATE" {
            X509Certificate::from_der(der)
                .ok()?
                .1
                .tbs_certificate
                .subject_pki
        } else {
            SubjectPublicKeyInfo::from_der(der).ok()?.1
        };
        let key = &info.subject_public_key;
        (key.unused_bits == 0).then(|| (KeyType::of(&info.algorithm), key.data.to_vec()))
    }
}

/// Returns the length of the modulus of a PKCS#1 public key, without its sign byte.
pub(super) fn rsa_bytes(public_key: &[u8]) -> Option<usize> {
    let modulus = RSAPublicKey::from_der(public_key).ok()?.1.modulus;
    Some(modulus.strip_prefix(&[0]).unwrap_or(modulus).len())
}

/// Returns the first octet string of a DER sequence: the private key, in SEC1 and in PKCS#8.
pub(super) fn octet_string(sequence: &[u8]) -> Option<&[u8]> {
    Some(
        fields(sequence)
            .find(|it| it.tag() == Tag::OctetString)?
            .data,
    )
}

/// Iterates over the fields of a DER sequence, up to the first malformed one.
fn fields(sequence: &[u8]) -> impl Iterator<Item = Any<'_>> {
    let first = Any::from_der(sequence).and_then(|(_, outer)| Any::from_der(outer.data));
    std::iter::successors(first.ok(), |&(rest, _)| Any::from_der(rest).ok()).map(|(_, field)| field)
}
