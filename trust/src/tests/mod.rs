//! Tests with certificates that `openssl` or Go generates. The expected verdicts follow Go's `crypto/x509`.

mod chains;
mod differential;
mod keys;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;

use crate::{Authorities, Trusted, describe, pem, provider};

const CA: &str = "basicConstraints=critical,CA:TRUE";
const LEAF: &str = "subjectAltName=DNS:db.example.com";
const HOST: &str = "db.example.com";

/// A chain of certificates, numbered from the root.
struct Chain {
    directory: TempDir,
    length: usize,
}

impl Chain {
    /// Generates a chain, root first. A description consists of extensions in OpenSSL's syntax, then options of `openssl req`.
    /// Keys are P-256 unless the options include `-newkey` or `-key`. `-x509v1` selects version 1.
    fn new(descriptions: &[impl AsRef<str>]) -> Self {
        let chain = Self {
            directory: tempfile::tempdir().unwrap(),
            length: descriptions.len(),
        };
        for (n, description) in descriptions.iter().enumerate() {
            chain.issue(n, description.as_ref());
        }
        chain
    }

    /// Generates or replaces the certificate `n`.
    fn issue(&self, n: usize, description: &str) {
        let mut command = format!("req -x509 -config /dev/null -subj /CN=c{n} -out {n}.crt");
        if let Some(issuer) = n.checked_sub(1) {
            command += &format!(" -CA {issuer}.crt -CAkey {issuer}.key");
        }
        if !description.contains("-key ") {
            command += &format!(" -nodes -keyout {n}.key");
        }
        if !description.contains("key ") {
            command += " -newkey ec -pkeyopt ec_paramgen_curve:P-256";
        }
        let mut is_option = false;
        for word in description.split_whitespace() {
            is_option |= word.starts_with('-');
            // Before OpenSSL 3.2, a certificate without extensions has version 1 anyway.
            if word != "-x509v1" || self.openssl("req -help").contains(word) {
                command += if is_option { " " } else { " -addext " };
                command += word;
            }
        }
        self.openssl(&command);
    }

    /// Runs `openssl` in the chain's directory and returns everything that it printed.
    fn openssl(&self, arguments: &str) -> String {
        let output = Command::new("openssl")
            .args(arguments.split_whitespace())
            .current_dir(&self.directory)
            .output()
            .expect("this test needs `openssl` on the PATH");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "openssl {arguments}: {printed}");
        printed
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(file)).unwrap()
    }

    fn certificate(&self, n: usize) -> CertificateDer<'static> {
        pem::chain(self.read(&format!("{n}.crt")).as_bytes()).remove(0)
    }

    /// Returns a peer that presents the whole chain to a verifier that trusts the root.
    fn peer(&self) -> Peer {
        Peer {
            presented: (0..self.length)
                .rev()
                .map(|n| self.certificate(n))
                .collect(),
            trusted: vec![self.certificate(0)],
            days_from_now: 0,
        }
    }
}

/// The inputs of a verification.
struct Peer {
    presented: Vec<CertificateDer<'static>>,
    trusted: Vec<CertificateDer<'static>>,
    days_from_now: i64,
}

impl Peer {
    /// Verifies the peer as the server `host`, or as a client if there is none.
    fn verify(&self, host: Option<&str>) -> Result<(), String> {
        self.verify_at(host, UnixTime::now().as_secs())
    }

    /// Like [`Peer::verify`], with the current time in Unix seconds.
    fn verify_at(&self, host: Option<&str>, now: u64) -> Result<(), String> {
        let roots = Authorities::of(self.trusted.clone()).map_err(|error| describe(&error))?;
        let (leaf, others) = self.presented.split_first().unwrap();
        let now = now.strict_add_signed(self.days_from_now * 86_400);
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        let provider = Arc::new(provider());
        let verified = match host.map(|host| ServerName::try_from(host).unwrap()) {
            Some(name) => {
                let verifier = Trusted::servers(roots, provider).unwrap();
                verifier
                    .verify_server_cert(leaf, others, &name, &[], now)
                    .map(drop)
            }
            None => {
                let verifier = Trusted::clients(roots, provider).unwrap();
                verifier.verify_client_cert(leaf, others, now).map(drop)
            }
        };
        verified.map_err(|error| describe(&error))
    }

    /// Asserts the verdict in both roles: success if `reason` is empty, and otherwise an error that contains it.
    #[track_caller]
    fn expect(&self, reason: &str, case: impl std::fmt::Debug) {
        for host in [Some(HOST), None] {
            match self.verify(host) {
                Ok(()) => assert!(reason.is_empty(), "{case:?} was accepted"),
                Err(why) => assert!(
                    !reason.is_empty() && why.contains(reason),
                    "{case:?}: {why}"
                ),
            }
        }
    }
}
