//! Tests that a CA is trusted only during its validity period.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, date_time_ymd};
use tempfile::TempDir;
use tokio::io::duplex;
use tokio_rustls::rustls::version::TLS13;
use x509_parser::time::ASN1Time;

use super::fixtures::{configured, flag};
use super::tests::{connector_with, openssl_fixture, run_handshake};
use super::*;

const REASON: &str = "CaExpiredOrNotYetValid";

/// A CA, and a certificate from it that does not expire.
struct Pki {
    ca: String,
    directory: TempDir,
}

impl Pki {
    fn new(adjust: impl FnOnce(&mut CertificateParams)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // One name for all, as after a CA renewal.
        params.distinguished_name.push(DnType::CommonName, "ca");
        adjust(&mut params);
        let ca = CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap();
        let key = rcgen::KeyPair::generate().unwrap();
        let leaf = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let leaf = leaf.signed_by(&key, &ca).unwrap();
        std::fs::write(directory.path().join("crt"), leaf.pem()).unwrap();
        std::fs::write(directory.path().join("key"), key.serialize_pem()).unwrap();
        Self {
            ca: ca.pem(),
            directory,
        }
    }

    fn valid() -> Self {
        Self::new(|_| {})
    }

    fn expired() -> Self {
        Self::new(|ca| ca.not_after = date_time_ymd(2020, 1, 1))
    }

    fn not_yet_valid() -> Self {
        Self::new(|ca| ca.not_before = date_time_ymd(3000, 1, 1))
    }

    /// Returns a member that presents this certificate and trusts the CAs in `bundle`.
    fn member(&self, bundle: &[&str]) -> Arc<Tls> {
        let file = |name| self.directory.path().join(name);
        std::fs::write(file("bundle"), bundle.concat()).unwrap();
        let config = configured(&[
            flag("peer-cert-file", file("crt")),
            flag("peer-key-file", file("key")),
            flag("peer-trusted-ca-file", file("bundle")),
        ]);
        Tls::load(&config.peer_tls.unwrap()).unwrap()
    }
}

#[tokio::test]
async fn listeners_and_dialers_reject_a_certificate_from_a_ca_outside_its_validity() {
    let valid = Pki::valid();
    for invalid in [Pki::expired(), Pki::not_yet_valid()] {
        let peer = invalid.member(&[&valid.ca]);
        for bundle in [&[&*invalid.ca][..], &[&invalid.ca, &valid.ca]] {
            let verifier = valid.member(bundle);
            let accepted = run_handshake(&peer, &verifier, None).await.1;
            let dialed = run_handshake(&verifier, &peer, None).await.0;
            for error in [accepted.unwrap_err(), dialed.unwrap_err()] {
                assert!(error.contains(REASON), "{error}");
            }
        }
    }
}

#[tokio::test]
async fn an_expired_ca_in_a_bundle_does_not_affect_the_valid_one() {
    let valid = Pki::valid();
    let member = valid.member(&[&Pki::expired().ca, &valid.ca]);
    let (dialed, accepted) = run_handshake(&member, &member, None).await;
    dialed.unwrap();
    accepted.unwrap();
}

#[tokio::test]
async fn sessions_are_not_resumed_after_their_ca_expires() {
    let expiry = ASN1Time::now().to_datetime() + Duration::from_secs(5);
    let (valid, expiring) = (Pki::valid(), Pki::new(|ca| ca.not_after = expiry));
    let (verifier, peer) = (valid.member(&[&expiring.ca]), expiring.member(&[&valid.ca]));
    let connect = async || {
        let accepted = run_handshake(&peer, &verifier, None).await.1;
        let dialed = run_handshake(&verifier, &peer, None).await.0;
        [accepted.map(drop), dialed.map(drop)]
    };
    let has_expired = || ASN1Time::now().timestamp() > expiry.unix_timestamp();
    let before = connect().await;
    assert!(before == [Ok(()), Ok(())] || has_expired(), "{before:?}");
    while !has_expired() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    verifier.check_files();
    for result in connect().await {
        let error = result.unwrap_err();
        assert!(error.contains(REASON), "{error}");
    }
}

#[tokio::test]
async fn a_version_1_certificate_from_an_expired_ca_is_rejected() {
    let ca = std::fs::read_to_string(openssl_fixture("expired-ca.crt")).unwrap();
    let server = Pki::valid().member(&[&ca]);
    let client = connector_with("of-expired-ca.crt", "first-version.key", &TLS13);
    let (near, far) = duplex(1 << 16);
    let name = ServerName::try_from("localhost").unwrap();
    let (_, accepted) = tokio::join!(client.connect(name, near), server.accept(far, None));
    let error = accepted.unwrap_err().to_string();
    assert!(error.contains(REASON), "{error}");
}
