//! Test CAs and the server and client certificates that they issue, as PEM files.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    IsCa, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use tempfile::TempDir;

/// A CA and the certificates that it issued. Dropping it removes the files.
#[derive(Debug)]
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    next_serial: AtomicU64,
    directory: TempDir,
}

/// Paths of a certificate and its key.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The certificate, in PEM.
    pub certificate: PathBuf,
    /// Its private key, in PEM.
    pub key: PathBuf,
    serial: u64,
}

impl Authority {
    /// Creates a self-signed CA.
    ///
    /// # Errors
    /// If its files cannot be written.
    pub fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let name = directory.path().display().to_string();
        params.distinguished_name.push(DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        )?;
        std::fs::write(directory.path().join("ca.pem"), issuer.pem())?;
        Ok(Self {
            issuer,
            next_serial: AtomicU64::new(1),
            directory,
        })
    }

    /// Path of the CA certificate.
    pub fn certificate(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// The CA's temporary directory, which tests may also use.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Issues a certificate for `hosts`, which are DNS names or IP addresses.
    ///
    /// # Errors
    /// If a host is invalid or the files cannot be written.
    pub fn certify(&self, common_name: &str, hosts: &[&str]) -> Result<Identity> {
        self.certify_until(common_name, hosts, 4000)
    }

    /// Issues a certificate that expires on 1 January of `year`.
    ///
    /// # Errors
    /// As for [`Authority::certify`].
    pub fn certify_until(&self, common_name: &str, hosts: &[&str], year: i32) -> Result<Identity> {
        let serial = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts)?;
        params.serial_number = Some(serial.into());
        params.not_after = date_time_ymd(year, 1, 1);
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        let file = |end: &str| self.directory.path().join(format!("{serial}{end}"));
        let identity = Identity {
            certificate: file(".pem"),
            key: file("-key.pem"),
            serial,
        };
        std::fs::write(&identity.certificate, certificate.pem())?;
        std::fs::write(&identity.key, key.serialize_pem())?;
        Ok(identity)
    }

    /// Writes a DER-encoded CRL that revokes `identities`, and returns its path.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn revoke(&self, identities: &[&Identity]) -> Result<PathBuf> {
        let revoked = identities.iter().map(|identity| RevokedCertParams {
            serial_number: identity.serial.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let number = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let path = self.directory.path().join(format!("{number}.crl"));
        std::fs::write(&path, list.signed_by(&self.issuer)?.der())?;
        Ok(path)
    }
}
