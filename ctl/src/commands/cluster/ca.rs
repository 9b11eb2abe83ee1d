//! A cluster's CA, and the member certificates that it issues. Keys are ECDSA P-256.

use std::path::Path;
use std::time::Duration;

use baton_cli_common::certificate_host::unmapped;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use x509_parser::time::ASN1Time;

use crate::env_file::CA_FILE;
use crate::error::{Failure, Result};
use crate::files::{self, PUBLIC, SECRET};
use crate::output::print_stderr;

/// Validity of a CA.
pub const DAYS: u32 = 3650;
/// Common name of every member certificate, and the only one that peer listeners accept. `app add` rejects it as a name.
pub const MEMBER_NAME: &str = "Baton member";

const KEY_FILE: &str = "ca.key";
/// The key of a CA that is trusted, but does not issue certificates yet.
const NEXT_KEY_FILE: &str = "ca-next.key";
const NAME_PREFIX: &str = "Baton CA ";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Certificates are backdated by this much, for hosts whose clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);

pub struct Ca {
    /// The contents of `ca.crt`, which holds several certificates during a rotation.
    pub bundle: String,
    name: String,
    /// This CA's certificate, in PEM.
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
    expiry: ASN1Time,
}

impl Ca {
    /// Generates a CA in `directory`.
    pub fn create(directory: &Path) -> Result<()> {
        Self::generate(directory, KEY_FILE, "")
    }

    /// Generates a CA, and saves `bundle` with its certificate. The key comes last, so that it never lacks a certificate.
    fn generate(directory: &Path, key_file: &str, bundle: &str) -> Result<()> {
        let key = new_key()?;
        let certificate = ca_params(&key).self_signed(&key)?.pem();
        files::write(
            &directory.join(CA_FILE),
            &concatenate([bundle, &certificate]),
            PUBLIC,
        )?;
        files::write(&directory.join(key_file), &key.serialize_pem(), SECRET)
    }

    pub fn has_next(directory: &Path) -> bool {
        directory.join(NEXT_KEY_FILE).exists()
    }

    /// Returns the CA that will replace the current one, and generates it if necessary.
    pub fn stage_next(directory: &Path) -> Result<Self> {
        if !Self::has_next(directory) {
            let bundle = files::read(&directory.join(CA_FILE))?;
            Self::generate(directory, NEXT_KEY_FILE, &bundle)?;
        }
        Self::load(directory, NEXT_KEY_FILE)
    }

    /// Replaces the current CA's key with that of [`Ca::stage_next`].
    pub fn switch_to_next(directory: &Path) -> Result<Self> {
        let next = Self::load(directory, NEXT_KEY_FILE)?;
        files::rename(&directory.join(NEXT_KEY_FILE), &directory.join(KEY_FILE))?;
        Ok(next)
    }

    /// Loads the current CA.
    pub fn open(directory: &Path) -> Result<Self> {
        Self::load(directory, KEY_FILE)
    }

    fn load(directory: &Path, key_file: &str) -> Result<Self> {
        let mismatch = || {
            Failure::error(format!(
                "{key_file} and {CA_FILE} in {} are not a pair from `batonctl cluster init`: restore them from a backup",
                directory.display()
            ))
        };
        let key =
            KeyPair::from_pem(&files::read(&directory.join(key_file))?).map_err(|_| mismatch())?;
        let bundle = files::read(&directory.join(CA_FILE))?;
        let name = ca_name(&key);
        let own = blocks(&bundle).find_map(|pem| {
            let (issuer, expiry) = issuer_and_expiry(pem)?;
            (issuer == name).then(|| (pem.to_owned(), expiry))
        });
        let (certificate, expiry) = own.ok_or_else(mismatch)?;
        Ok(Self {
            bundle,
            name,
            certificate,
            issuer: Issuer::new(ca_params(&key), key),
            expiry,
        })
    }

    /// Whether this CA has issued the first certificate in `pem`. A CA issues its own certificate.
    pub fn has_issued(&self, pem: &str) -> bool {
        issuer_and_expiry(pem).is_some_and(|(issuer, _)| issuer == self.name)
    }

    /// Returns a bundle that includes this CA.
    pub fn added_to(&self, bundle: &str) -> String {
        match blocks(bundle).any(|pem| self.has_issued(pem)) {
            true => bundle.to_owned(),
            false => concatenate([bundle, &self.certificate]),
        }
    }

    pub fn has_predecessor(&self) -> bool {
        blocks(&self.bundle).any(|pem| self.is_predecessor(pem))
    }

    /// Returns a bundle in which this CA is the only generated one. An operator's own CAs remain.
    pub fn without_predecessors(&self, bundle: &str) -> String {
        self.added_to(&concatenate(
            blocks(bundle).filter(|pem| !self.is_predecessor(pem)),
        ))
    }

    fn is_predecessor(&self, pem: &str) -> bool {
        issuer_and_expiry(pem)
            .is_some_and(|(issuer, _)| issuer.starts_with(NAME_PREFIX) && issuer != self.name)
    }

    /// Issues a member certificate. Returns it with its new key as one PEM file, so that one rename replaces both.
    pub fn issue(&self, hosts: Vec<String>, days: u32) -> Result<String> {
        let hosts: Vec<_> = hosts.iter().map(|host| unmapped(host)).collect();
        let mut params = with_subject(CertificateParams::new(hosts)?, MEMBER_NAME, days);
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        // Strict verifiers, such as Python's since 3.13, require this extension.
        params.use_authority_key_identifier_extension = true;
        let expiry = self.expiry.to_datetime();
        if params.not_after.date() > expiry.date() {
            let problem = format!(
                "the CA is valid only until {}: rotate it, as docs/security.md#rotate-the-ca describes",
                expiry.date()
            );
            if self.expiry < ASN1Time::now() {
                return Err(Failure::error(problem));
            }
            print_stderr(format_args!("Warning: {problem}"));
        }
        params.not_after = params.not_after.min(expiry);
        let key = new_key()?;
        Ok(params.signed_by(&key, &self.issuer)?.pem() + &key.serialize_pem())
    }
}

/// rcgen defaults to P-384, whose handshakes are too slow for a failover of many clients.
fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

/// Splits a bundle into parts with at most one certificate each.
fn blocks(bundle: &str) -> impl Iterator<Item = &str> {
    bundle.split_inclusive("-----END CERTIFICATE-----")
}

fn concatenate<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let parts = parts.into_iter().map(str::trim).filter(|it| !it.is_empty());
    parts.flat_map(|part| [part, "\n"]).collect()
}

fn issuer_and_expiry(pem: &str) -> Option<(String, ASN1Time)> {
    let der = baton_trust::pem::chain(pem.as_bytes()).into_iter().next()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    let issuer = certificate.issuer().to_string();
    Some((
        issuer.strip_prefix("CN=")?.to_owned(),
        certificate.validity().not_after,
    ))
}

/// Derives a CA's name from its key. Browsers confuse CAs that have the same name.
fn ca_name(key: &KeyPair) -> String {
    let suffix = key
        .public_key_raw()
        .last_chunk()
        .copied()
        .unwrap_or_default();
    format!("{NAME_PREFIX}{:016x}", u64::from_be_bytes(suffix))
}

fn ca_params(key: &KeyPair) -> CertificateParams {
    let mut params = with_subject(CertificateParams::default(), &ca_name(key), DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    params
}

fn with_subject(mut params: CertificateParams, name: &str, days: u32) -> CertificateParams {
    params.distinguished_name.push(DnType::CommonName, name);
    let now = ASN1Time::now().to_datetime();
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + DAY * days;
    params
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::error(format!("cannot generate a certificate: {error}"))
    }
}
