//! Reads certificates, keys and revocation lists from files.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use baton_cli_common::bounded;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

use crate::config;

const SECONDS_PER_DAY: f64 = 86_400.0;
/// Number of days before expiry at which warnings start, leaving time to renew the certificate.
const WARNING_DAYS: f64 = 30.0;
/// Maximum size of a CRL file. A large CA can list millions of revoked certificates.
const CRL_BYTES_MAX: usize = 256 << 20;

/// A fingerprint that changes when a file is rewritten, replaced or re-linked. `None` if the file is missing.
pub(super) type FileId = Option<(PathBuf, [u64; 2], [i64; 2])>;

/// Returns the fingerprints of all files in `settings`.
pub(super) fn identify(settings: &config::Tls) -> Vec<FileId> {
    let identity = |path: &Path| {
        let path = fs::canonicalize(path).ok()?;
        let found = fs::metadata(&path).ok()?;
        let changed = [found.mtime(), found.mtime_nsec()];
        Some((path, [found.ino(), found.size()], changed))
    };
    settings.files().map(identity).collect()
}

/// A certificate's validity period, in Unix seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    begin: i64,
    pub(super) end: i64,
}

impl Validity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let validity = certificate.validity();
        Self {
            begin: validity.not_before.timestamp(),
            end: validity.not_after.timestamp(),
        }
    }

    /// Returns the days until expiry, which are negative once expired.
    pub(super) fn days_left(&self) -> f64 {
        (self.end - ASN1Time::now().timestamp()) as f64 / SECONDS_PER_DAY
    }

    /// Whether to warn about expiry. For short-lived certificates, the threshold is a quarter of their lifetime.
    pub(super) fn expires_soon(&self) -> bool {
        let days = (self.end - self.begin) as f64 / SECONDS_PER_DAY;
        self.days_left() < WARNING_DAYS.min(days / 4.0)
    }
}

fn read(path: &Path, max: usize) -> Result<Vec<u8>, String> {
    bounded::read_file_up_to(path, max)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}

pub(super) fn parse<'a>(
    certificate: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, String> {
    match X509Certificate::from_der(certificate) {
        Ok((_, certificate)) => Ok(certificate),
        Err(error) => Err(format!("not a certificate: {error}")),
    }
}

/// Reads the certificates in a PEM file, which must have at least one, and their validity periods.
pub(super) fn certificates(
    path: &Path,
    decode: fn(&[u8]) -> Vec<CertificateDer<'static>>,
) -> Result<(Vec<CertificateDer<'static>>, Vec<Validity>), String> {
    let unusable = |why: String| format!("{} has no certificates: {why}", path.display());
    let found = decode(&read(path, bounded::BYTES_MAX)?);
    let validities = found
        .iter()
        .map(|certificate| Ok(Validity::of(&parse(certificate)?)))
        .collect::<Result<Vec<_>, String>>()
        .map_err(unusable)?;
    if found.is_empty() {
        return Err(unusable("no PEM certificate block found".to_owned()));
    }
    Ok((found, validities))
}

/// Reads a private key. Errors never include the file's contents.
pub(super) fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    baton_trust::pem::private_key(&read(path, bounded::BYTES_MAX)?)
        .map_err(|why| format!("{} has no private key in PEM format: {why}", path.display()))
}

/// Serial numbers of revoked certificates. As in etcd, the CRL's issuer is not checked.
#[derive(Debug, Default)]
pub(super) struct Revoked(BTreeSet<Vec<u8>>);

impl Revoked {
    /// Reads any number of CRLs in PEM, or a single one in DER.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let unusable = || {
            format!(
                "{} is not a valid certificate revocation list",
                path.display()
            )
        };
        let bytes = read(path, CRL_BYTES_MAX)?;
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
        let mut lists = lists.map_err(|_| unusable())?;
        if lists.is_empty() {
            lists.push(bytes.into());
        }
        let mut serials = BTreeSet::new();
        for list in &lists {
            let (_, list) = CertificateRevocationList::from_der(list).map_err(|_| unusable())?;
            serials.extend(
                list.iter_revoked_certificates()
                    .map(|it| it.serial().to_bytes_be()),
            );
        }
        Ok(Self(serials))
    }

    pub(super) fn has(&self, certificate: &X509Certificate<'_>) -> bool {
        self.0.contains(&certificate.serial.to_bytes_be())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_expires_soon_in_its_last_month_or_quarter() {
        let day = 24 * 60 * 60;
        let now = ASN1Time::now().timestamp();
        for (lifetime, days_left, expires_soon) in [
            (365, 31, false),
            (365, 29, true),
            (8, 3, false),
            (8, 1, true),
            (365, -1, true),
        ] {
            let end = now + days_left * day;
            let begin = end - lifetime * day;
            let validity = Validity { begin, end };
            assert_eq!(
                validity.expires_soon(),
                expires_soon,
                "{days_left} of {lifetime} days"
            );
        }
    }
}
