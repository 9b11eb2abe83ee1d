//! Certificate checks beyond chain validation: revocation and allowed names.

use std::sync::Arc;

use baton_trust::Certificate;
use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::prelude::X509Certificate;

use super::files::{self, Revoked};
use super::handshake;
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
        let certificate = Certificate::parse(own)?;
        let is_allowed = match &self.allowed {
            Allowed::All => true,
            Allowed::CommonNames(names) => names.contains(&certificate.common_name()),
            Allowed::Hosts(hosts) => hosts.iter().any(|host| certificate.is_valid_for(host)),
        };
        if !is_allowed {
            let subject = parse(own)?.subject().to_string();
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
