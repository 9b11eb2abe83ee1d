//! A parsed certificate, with the checks of Go's `x509.ParseCertificate` on the fields that affect trust.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Oid;
use x509_parser::extensions::{ExtendedKeyUsage, ParsedExtension, X509Extension};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use super::name_constraints::NameConstraints;
use super::names::Names;
use super::policies::Policies;
use super::{der, grammar, key, subject};
use crate::error::rejected;

/// A parsed X.509 certificate.
#[derive(Debug)]
pub struct Certificate<'a> {
    pub(super) der: &'a [u8],
    pub(super) parsed: X509Certificate<'a>,
    common_name: String,
    pub(super) extensions: Extensions<'a>,
}

/// The extensions that affect path validation.
#[derive(Debug, Default)]
pub(super) struct Extensions<'a> {
    /// `None` without basic constraints.
    pub(super) is_ca: Option<bool>,
    /// Maximum number of intermediates below this certificate.
    pub(super) path_length: Option<u32>,
    /// Whether a key usage is present and lacks `keyCertSign`.
    pub(super) forbids_signing: bool,
    /// Whether an extended key usage is present and lacks `serverAuth`.
    pub(super) forbids_servers: bool,
    /// Whether an extended key usage is present and lacks `clientAuth`.
    pub(super) forbids_clients: bool,
    pub(super) names: Names<'a>,
    /// The DER of all subject alternative names, including types that `names` omits.
    pub(super) encoded_names: Option<&'a [u8]>,
    pub(super) name_constraints: Option<NameConstraints<'a>>,
    pub(super) policies: Policies<'a>,
    /// A critical extension that is not fully understood.
    pub(super) unhandled: Option<Oid<'a>>,
}

impl<'a> Certificate<'a> {
    /// Parses a certificate.
    ///
    /// # Errors
    /// Fails if the certificate is malformed.
    pub fn parse(der: &'a CertificateDer<'_>) -> Result<Self, CertificateError> {
        Self::try_parse(der).map_err(|why| rejected(format!("malformed certificate: {why}")))
    }

    fn try_parse(der: &'a [u8]) -> Result<Self, String> {
        if !grammar::CERTIFICATE.matches(der) {
            return Err("invalid DER encoding".to_owned());
        }
        let (_, parsed) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        let common_name = subject::common_name(parsed.subject()).ok_or("invalid subject")?;
        subject::common_name(parsed.issuer()).ok_or("invalid issuer")?;
        let violation = if parsed.version().0 > X509Version::V3.0 {
            Some("unknown version")
        } else if parsed.raw_serial().first().is_none_or(|byte| *byte >= 0x80) {
            Some("negative serial number")
        } else if !has_one_algorithm(der) {
            Some("the inner and outer signature algorithms differ")
        } else if parsed.signature_value.unused_bits != 0 {
            Some("the signature is not a whole number of bytes")
        } else {
            None
        };
        if let Some(violation) = violation {
            return Err(violation.to_owned());
        }
        let mut extensions = Extensions::default();
        let mut seen = BTreeSet::new();
        let is_v3 = parsed.version() == X509Version::V3;
        for extension in parsed.extensions().iter().filter(|_| is_v3) {
            let added = match seen.insert(extension.oid.as_bytes()) {
                true => extensions.add(extension),
                false => Err("appears twice".to_owned()),
            };
            added.map_err(|why| format!("the extension {} {why}", extension.oid))?;
        }
        Ok(Self {
            der,
            parsed,
            common_name,
            extensions,
        })
    }

    /// Returns the subject's last common name, or an empty string if it has none.
    pub fn common_name(&self) -> String {
        self.common_name.clone()
    }

    /// Returns whether a subject alternative name matches `host`, a host name or IP address. The common name is never used.
    pub fn is_valid_for(&self, host: &str) -> bool {
        self.extensions.names.matches(host)
    }

    /// Returns the DNS names among the subject alternative names.
    pub fn dns_names(&self) -> &[&'a str] {
        &self.extensions.names.dns
    }

    /// Returns whether the subject alternative names include an IP address.
    pub fn has_ip_addresses(&self) -> bool {
        !self.extensions.names.addresses.is_empty()
    }

    /// Fails with an explanation if the public key's type or size is unsupported.
    pub(crate) fn check_key(&self) -> Result<(), CertificateError> {
        key::check(self.parsed.public_key())
    }

    /// Returns the DER of the `SubjectPublicKeyInfo`.
    pub(crate) fn spki(&self) -> &'a [u8] {
        self.parsed.tbs_certificate.subject_pki.raw
    }

    /// Returns the DER of the subject.
    pub(crate) fn subject(&self) -> &[u8] {
        self.parsed.subject().as_raw()
    }

    /// Returns the DER of the issuer.
    pub(super) fn issuer(&self) -> &[u8] {
        self.parsed.issuer().as_raw()
    }

    /// Returns the validity period in Unix seconds.
    pub(crate) fn validity(&self) -> RangeInclusive<i64> {
        let validity = self.parsed.validity();
        validity.not_before.timestamp()..=validity.not_after.timestamp()
    }

    /// Returns whether the certificate may sign others. A root of version 1 has no extensions with which to say so.
    pub(super) fn may_sign(&self, is_root: bool) -> bool {
        let is_old_root = is_root && self.parsed.version() != X509Version::V3;
        self.extensions.is_ca.unwrap_or(is_old_root) && !self.extensions.forbids_signing
    }
}

impl<'a> Extensions<'a> {
    fn add(&mut self, extension: &X509Extension<'a>) -> Result<(), String> {
        let rule = grammar::extension(extension.oid.as_bytes());
        if rule.is_some_and(|rule| !rule.matches(extension.value)) {
            return Err("cannot be decoded".to_owned());
        }
        let mut is_handled = true;
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(constraints) => {
                self.is_ca = Some(constraints.ca);
                self.path_length = constraints.path_len_constraint;
            }
            ParsedExtension::KeyUsage(usage) => {
                self.forbids_signing = usage.flags != 0 && !usage.key_cert_sign();
            }
            ParsedExtension::ExtendedKeyUsage(usage) if is_restricted(usage) => {
                self.forbids_servers = !usage.server_auth;
                self.forbids_clients = !usage.client_auth;
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                let encoded = der::fields(extension.value).ok_or("cannot be decoded")?;
                if encoded.iter().any(|(tag, _)| is_constructed_name(tag)) {
                    return Err("has an invalid name".to_owned());
                }
                self.names = Names::parse(&names.general_names)?;
                self.encoded_names = Some(extension.value);
                is_handled = self.names != Names::default();
            }
            ParsedExtension::NameConstraints(constraints) => {
                // x509-parser silently drops a malformed list of excluded names.
                let encoded = der::fields(extension.value).ok_or("cannot be decoded")?;
                let excluded = encoded.iter().find(|(tag, _)| *tag == 0xa1);
                if constraints.excluded_subtrees.is_none()
                    && excluded.is_some_and(|(_, list)| !list.is_empty())
                {
                    return Err("cannot be decoded".to_owned());
                }
                let mut subtrees = encoded
                    .iter()
                    .filter_map(|(_, list)| der::elements(list))
                    .flatten();
                if subtrees.any(|(_, name)| name.first().is_some_and(is_constructed_name)) {
                    return Err("has an invalid constraint".to_owned());
                }
                let constraints = NameConstraints::parse(constraints)?;
                is_handled = !constraints.has_unknown_type;
                self.name_constraints = Some(constraints);
            }
            ParsedExtension::CertificatePolicies(policies) => self.policies.assert(policies)?,
            ParsedExtension::PolicyMappings(mappings) => self.policies.map(mappings),
            ParsedExtension::PolicyConstraints(constraints) => {
                self.policies.require_explicit = constraints.require_explicit_policy;
                self.policies.inhibit_mapping = constraints.inhibit_policy_mapping;
            }
            ParsedExtension::InhibitAnyPolicy(inhibit) => {
                self.policies.inhibit_any = Some(inhibit.skip_certs);
            }
            ParsedExtension::AuthorityKeyIdentifier(_)
            | ParsedExtension::SubjectKeyIdentifier(_)
            | ParsedExtension::AuthorityInfoAccess(_) => {
                if extension.critical {
                    return Err("must not be critical".to_owned());
                }
            }
            ParsedExtension::ExtendedKeyUsage(_) | ParsedExtension::CRLDistributionPoints(_) => {}
            ParsedExtension::ParseError { .. } if rule.is_some() => {
                return Err("cannot be decoded".to_owned());
            }
            _ => is_handled = false,
        }
        if extension.critical && !is_handled {
            self.unhandled = Some(extension.oid.clone());
        }
        Ok(())
    }
}

/// Detects the constructed form of an email address, DNS name, URI or IP address, which x509-parser reads and Go does not.
fn is_constructed_name(tag: &u8) -> bool {
    matches!(tag, 0xa1 | 0xa2 | 0xa6 | 0xa7)
}

/// Returns whether the signature algorithm has the same encoding inside and outside the signed part.
fn has_one_algorithm(certificate: &[u8]) -> bool {
    let fields = der::fields(certificate).unwrap_or_default();
    let [(_, signed), outer, ..] = fields[..] else {
        return false;
    };
    let mut inner = der::elements(signed).into_iter().flatten();
    inner.find(|(tag, _)| *tag == der::SEQUENCE) == Some(outer)
}

/// An empty list and `anyExtendedKeyUsage` allow every purpose.
fn is_restricted(usage: &ExtendedKeyUsage<'_>) -> bool {
    let purposes = [
        usage.server_auth,
        usage.client_auth,
        usage.code_signing,
        usage.email_protection,
        usage.time_stamping,
        usage.ocsp_signing,
        !usage.other.is_empty(),
    ];
    purposes.contains(&true) && !usage.any
}
