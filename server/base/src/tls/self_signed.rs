//! Generates a self-signed certificate (`--auto-tls`, `--peer-auto-tls`).

use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use baton_cli_common::certificate_host::unmapped;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose};
use tempfile::NamedTempFile;
use x509_parser::time::ASN1Time;

use crate::config::{KeyPair, SelfSigned};

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Keeps the expiry within the year 9999, the maximum for X.509 dates.
const YEARS_MAX: u16 = 7000;

/// Generates a certificate and key and writes them to the files of `pair`.
pub(super) fn make(pair: &KeyPair, wanted: &SelfSigned) -> Result<(), String> {
    let (certificate, key) = generate(wanted)
        .map_err(|error| format!("cannot generate a self-signed certificate: {error}"))?;
    // Write the certificate last, so that its presence implies a complete pair.
    for (path, text) in [(&pair.key, key), (&pair.certificate, certificate)] {
        write(path, &text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    tracing::warn!(
        certificate = %pair.certificate.display(),
        years = wanted.years,
        "generated a self-signed certificate: it does not protect against impersonation of this member"
    );
    Ok(())
}

fn generate(wanted: &SelfSigned) -> Result<(String, String), rcgen::Error> {
    let hosts: Vec<_> = wanted.hosts.iter().map(|host| unmapped(host)).collect();
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, "baton");
    params.not_before = ASN1Time::now().to_datetime();
    params.not_after = params.not_before + YEAR * u32::from(wanted.years.min(YEARS_MAX));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // rcgen defaults to P-384, whose handshakes are too slow for a failover of many clients.
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Atomically writes a file that only its owner can read.
fn write(path: &Path, text: &str) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut file = NamedTempFile::new_in(dir)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_can_be_generated_with_the_maximum_validity() {
        let wanted = SelfSigned {
            hosts: vec!["localhost".to_owned()],
            years: u16::MAX,
        };
        generate(&wanted).unwrap();
    }

    #[test]
    fn the_key_is_on_the_fast_curve() {
        let hosts = vec!["localhost".to_owned()];
        let (_, key) = generate(&SelfSigned { hosts, years: 1 }).unwrap();
        let key = rcgen::KeyPair::from_pem(&key).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
