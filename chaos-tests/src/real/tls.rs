//! Certificates for runs with mutual TLS between members and with clients.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::Result;
use baton_test_cluster::certificates::{Authority, Identity};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::address::Party;

/// A CA, its certificates, and the clients' TLS configuration.
pub struct Certificates {
    authority: Authority,
    members: Identity,
    connector: TlsConnector,
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificates")
    }
}

impl Certificates {
    /// Issues certificates for the clients and for `members` members.
    pub fn make(members: u64) -> Result<Self> {
        let authority = Authority::new()?;
        let hosts = (1..=members).map(|member| Party::Member(member).address().to_string());
        let hosts: Vec<String> = hosts.collect();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let members = authority.certify("member", &hosts)?;
        let client = authority.certify("client", &[])?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(authority.certificate())?)?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(baton_trust::provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_file(&client.certificate)?],
                PrivateKeyDer::from_pem_file(&client.key)?,
            )?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self {
            authority,
            members,
            connector: Arc::new(config).into(),
        })
    }

    /// Returns the members' TLS flags.
    pub fn flags(&self) -> Vec<String> {
        let authority = self.authority.certificate();
        let Identity {
            certificate, key, ..
        } = &self.members;
        let files = [
            ("cert-file", certificate),
            ("key-file", key),
            ("trusted-ca-file", &authority),
        ];
        let mut flags = vec![
            "--client-cert-auth".to_owned(),
            "--peer-client-cert-auth".to_owned(),
        ];
        for (flag, file) in files {
            flags.push(format!("--{flag}={}", file.display()));
            flags.push(format!("--peer-{flag}={}", file.display()));
        }
        flags
    }

    /// Performs a client's TLS handshake with a member.
    pub async fn connect(
        &self,
        to: Ipv4Addr,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let host = std::net::IpAddr::from(to).into();
        self.connector.connect(host, stream).await
    }
}
