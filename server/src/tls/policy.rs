//! Certificate checks beyond chain validation: revocation, key type and allowed names.

use std::sync::Arc;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use x509_parser::prelude::X509Certificate;

use super::files::{self, Revoked};
use super::{handshake, key_types};
use crate::config::Allowed;

/// The allowed names and the revoked certificates.
#[derive(Clone, Debug)]
pub(super) struct CertificatePolicy {
    pub(super) allowed: Allowed,
    pub(super) revoked: Arc<Revoked>,
}

impl CertificatePolicy {
    /// Checks the remote end-entity certificate and its intermediates during a handshake.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        for certificate in std::iter::once(own).chain(others) {
            let certificate = parse(certificate)?;
            if self.revoked.has(&certificate) {
                let (subject, serial) = (certificate.subject(), certificate.raw_serial_as_string());
                handshake::refuse(format!(
                    "the certificate of {subject} with serial {serial} is revoked"
                ));
                return Err(CertificateError::Revoked);
            }
        }
        let certificate = parse(own)?;
        if let Some(why) = key_types::refusal(&certificate, &key_types::RSA_BITS) {
            let subject = certificate.subject();
            handshake::refuse(format!("cannot verify the certificate of {subject}: {why}"));
            return Err(CertificateError::InvalidPurpose);
        }
        let is_allowed = match &self.allowed {
            Allowed::All => true,
            Allowed::CommonNames(names) => {
                names.iter().any(|name| name == common_name(&certificate))
            }
            Allowed::Hosts(hosts) => hosts.iter().any(|host| is_valid_for(own, host)),
        };
        if !is_allowed {
            let subject = certificate.subject();
            handshake::refuse(format!(
                "client certificate authentication failed: the certificate of {subject} does not have an allowed name"
            ));
            return Err(CertificateError::NotValidForName);
        }
        Ok(())
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    files::parse(certificate).map_err(|_| CertificateError::BadEncoding)
}

/// Returns the subject's common name, or an empty string if it has none.
pub(super) fn common_name<'a>(certificate: &'a X509Certificate<'_>) -> &'a str {
    let names = certificate.subject().iter_common_name();
    let name = names.last().and_then(|name| name.as_str().ok());
    name.unwrap_or_default()
}

/// Whether the certificate is valid for a host name or IP address.
pub(super) fn is_valid_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate);
    match (parsed, ServerName::try_from(host)) {
        (Ok(certificate), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
        _ => false,
    }
}
