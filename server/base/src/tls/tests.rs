//! Tests of TLS handshakes, certificate checks and hot reload.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use baton_test_cluster::certificates::{Authority, Identity};
use baton_trust::{Anyone, pem};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, HandshakeKind, SupportedProtocolVersion};

use super::fixtures::{caller, configured, flag, server};
use super::*;
use crate::telemetry::metrics::{Metrics, ScrapeValues};

/// Returns the client's name as authenticated by the server, or the reason for rejection.
async fn call(caller: &Tls, server: &Tls) -> Result<Option<String>, String> {
    call_from(caller, server, None).await.map(|(name, _)| name)
}

/// Like [`call`], but connects from `address` and also returns the client's stream.
async fn call_from(
    caller: &Tls,
    server: &Tls,
    address: Option<IpAddr>,
) -> Result<(Option<String>, client::TlsStream<DuplexStream>), String> {
    let (called, accepted) = run_handshake(caller, server, address).await;
    Ok((accepted?, called?))
}

/// Runs a handshake and returns the client's and the server's results.
pub(super) async fn run_handshake(
    caller: &Tls,
    server: &Tls,
    address: Option<IpAddr>,
) -> (
    Result<client::TlsStream<DuplexStream>, String>,
    Result<Option<String>, String>,
) {
    let (near, far) = duplex(1 << 16);
    let calling = async {
        let mut stream = caller.connect(near, "127.0.0.1").await?;
        // In TLS 1.3, the client learns of a rejection only at its first read.
        stream.read_u8().await?;
        Ok::<_, io::Error>(stream)
    };
    let accepting = async {
        let (mut stream, name) = server.accept(far, address).await?;
        stream.write_u8(1).await?;
        stream.shutdown().await?;
        Ok::<_, io::Error>(name)
    };
    let (called, accepted) = tokio::join!(calling, accepting);
    let text = |error: io::Error| explain(error.to_string());
    (called.map_err(text), accepted.map_err(text))
}

#[tokio::test]
async fn the_common_name_identifies_a_client_in_full_and_resumed_handshakes() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let server = server(&authority, &identity, &[]);
    let alice = authority.certify("alice", &[]).unwrap();
    let alice = caller(&authority, &alice);
    for expected in [HandshakeKind::Full, HandshakeKind::Resumed] {
        let (name, stream) = call_from(&alice, &server, None).await.unwrap();
        assert_eq!(name.as_deref(), Some("alice"));
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(expected));
    }
}

#[tokio::test]
async fn a_server_certificate_from_another_ca_is_rejected() {
    let [authority, other] = [(), ()].map(|()| Authority::new().unwrap());
    let identity = other.certify("server", &["127.0.0.1"]).unwrap();
    let server = server(&authority, &identity, &[]);
    let alice = caller(&authority, &authority.certify("alice", &[]).unwrap());
    let refusal = call(&alice, &server).await.unwrap_err();
    let reason = "remote error: tls: unknown certificate authority";
    assert!(refusal.contains(reason), "{refusal}");
}

#[tokio::test]
async fn a_revoked_certificate_does_not_resume_its_session() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let alice = authority.certify("alice", &[]).unwrap();
    let list = authority.revoke(&[]).unwrap();
    let server = server(&authority, &identity, &[flag("client-crl-file", &list)]);
    let caller = caller(&authority, &alice);
    call(&caller, &server).await.unwrap();
    std::fs::rename(authority.revoke(&[&alice]).unwrap(), list).unwrap();
    server.check_files();
    let refusal = call(&caller, &server).await.unwrap_err();
    assert!(refusal.contains("is revoked"), "{refusal}");
}

/// Returns the path of a fixture generated with `openssl`, for certificates that the test CA cannot issue.
pub(super) fn openssl_fixture(name: &str) -> PathBuf {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    directory.join("src/tls/testdata").join(name)
}

/// Returns a connector that presents a certificate and trusts any server.
pub(super) fn connector_with(
    certificate: &str,
    key: &str,
    version: &'static SupportedProtocolVersion,
) -> TlsConnector {
    let provider = Arc::new(baton_trust::provider());
    let (chain, _) = files::certificates(&openssl_fixture(certificate), pem::chain).unwrap();
    let key = files::key(&openssl_fixture(key)).unwrap();
    let shown = baton_trust::shown(chain, key, &provider).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anyone(provider)))
        .with_client_cert_resolver(shown);
    TlsConnector::from(Arc::new(config))
}

#[tokio::test]
async fn a_version_1_certificate_from_a_trusted_ca_identifies_the_client() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let trusting = |name| {
        let trusted = flag("trusted-ca-file", openssl_fixture(name));
        server(&authority, &identity, &[trusted])
    };
    for version in [&TLS12, &TLS13] {
        let caller = connector_with("first-version.crt", "first-version.key", version);
        let call = async |server: Arc<Tls>| {
            let (near, far) = duplex(1 << 16);
            let name = ServerName::try_from("localhost").unwrap();
            let (_, accepted) = tokio::join!(caller.connect(name, near), server.accept(far, None));
            accepted
                .map(|(_, name)| name)
                .map_err(|error| error.to_string())
        };
        let name = call(trusting("ca.crt")).await.unwrap();
        assert_eq!(name.as_deref(), Some("first-version"));
        let refusal = call(trusting("namesake.crt")).await.unwrap_err();
        assert!(refusal.contains("UnknownIssuer"), "{refusal}");
    }
}

/// etcd's `--auto-tls` generates P-521 keys.
#[tokio::test]
async fn members_can_share_a_directly_trusted_p521_certificate() {
    let config = configured(&[
        "--listen-peer-urls=https://127.0.0.1:1".to_owned(),
        flag("peer-cert-file", openssl_fixture("p521.crt")),
        flag("peer-key-file", openssl_fixture("p521.key")),
        flag("peer-trusted-ca-file", openssl_fixture("p521.crt")),
    ]);
    let member = Tls::load(&config.peer_tls.unwrap()).unwrap();
    call(&member, &member).await.unwrap();
}

#[tokio::test]
async fn only_allowed_names_are_accepted() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let allowed = authority.certify("alice", &["a.example"]).unwrap();
    let allowed = caller(&authority, &allowed);
    let other = authority.certify("bob", &["b.example"]).unwrap();
    let other = caller(&authority, &other);
    for rule in [
        "--client-cert-allowed-cn=carol,alice",
        "--client-cert-allowed-hostname=c.example,a.example",
    ] {
        let server = server(&authority, &identity, &[rule.to_owned()]);
        call(&allowed, &server).await.unwrap();
        let refusal = call(&other, &server).await.unwrap_err();
        assert!(
            refusal.contains("does not have an allowed name"),
            "{refusal}"
        );
    }
}

#[tokio::test]
async fn listeners_and_dialers_send_an_alert_to_a_rejected_peer() {
    let authority = Authority::new().unwrap();
    let certify = |name| authority.certify(name, &["127.0.0.1"]).unwrap();
    let [strict, other] = ["m0", "m1"].map(certify);
    let revoked = authority.revoke(&[&other]).unwrap();
    let member = |identity: &Identity, more: &[String]| {
        let own = [
            "--listen-peer-urls=https://127.0.0.1:1".to_owned(),
            flag("peer-cert-file", &identity.certificate),
            flag("peer-key-file", &identity.key),
            flag("peer-trusted-ca-file", authority.certificate()),
        ];
        let config = configured(&[&own, more].concat());
        Tls::load(&config.peer_tls.unwrap()).unwrap()
    };
    let other = member(&other, &[]);
    for (rule, reason, alert) in [
        (
            "--peer-cert-allowed-cn=m0".to_owned(),
            "the certificate of CN=m1 does not have an allowed name",
            "remote error: tls: bad certificate",
        ),
        (
            flag("peer-crl-file", revoked),
            "the certificate of CN=m1 with serial 02 is revoked",
            "remote error: tls: revoked certificate",
        ),
    ] {
        let strict = member(&strict, &[rule]);
        let (called, accepted) = run_handshake(&other, &strict, None).await;
        assert!(accepted.unwrap_err().contains(reason));
        let called = called.unwrap_err();
        assert!(called.contains(alert), "{called}");
        let (called, accepted) = run_handshake(&strict, &other, None).await;
        assert!(called.unwrap_err().contains(reason));
        let accepted = accepted.unwrap_err();
        assert!(accepted.contains(alert), "{accepted}");
    }
}

#[tokio::test]
async fn peer_handshakes_run_on_the_handshake_runtime() {
    let directory = tempfile::tempdir().unwrap();
    let config = configured(&[
        flag("data-dir", directory.path()),
        "--listen-peer-urls=https://127.0.0.1:1".to_owned(),
        "--peer-auto-tls".to_owned(),
    ]);
    let other = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let settings = config.peer_tls.unwrap();
    let member = Tls::load_for_peers(&settings, other.handle().clone()).unwrap();
    member.make_certificate().unwrap();
    let handshakes = async { call(&member, &member).await };
    let mut handshakes = std::pin::pin!(handshakes);
    for _ in 0..10 {
        assert!(futures_util::poll!(handshakes.as_mut()).is_pending());
        tokio::task::yield_now().await;
    }
    assert_eq!(other.metrics().num_alive_tasks(), 2);
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    #[allow(clippy::disallowed_methods, reason = "a runtime of its own")]
    let worker = std::thread::spawn(move || other.block_on(ended));
    assert_eq!(handshakes.await, Ok(None));
    drop(end);
    worker.join().unwrap().unwrap_err();
}

#[tokio::test]
async fn a_peer_is_accepted_only_from_the_addresses_in_its_certificate() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("m0", &["127.0.0.1"]).unwrap();
    let own = [
        "--listen-peer-urls=https://127.0.0.1:1".to_owned(),
        flag("peer-cert-file", &identity.certificate),
        flag("peer-key-file", &identity.key),
        flag("peer-trusted-ca-file", authority.certificate()),
    ];
    let tls = |flags: &[String]| Tls::load(&configured(flags).peer_tls.unwrap()).unwrap();
    let strict = tls(&own);
    let lenient = tls(&[
        &own[..],
        &["--peer-skip-client-san-verification".to_owned()],
    ]
    .concat());
    let [here, elsewhere] = ["127.0.0.1", "192.0.2.1"].map(|it| Some(it.parse().unwrap()));
    let by_name = authority.certify("m1", &["localhost"]).unwrap();
    let by_name = caller(&authority, &by_name);
    for member in [&strict, &by_name] {
        call_from(member, &strict, here).await.unwrap();
        let refusal = call_from(member, &strict, elsewhere).await.unwrap_err();
        assert!(
            refusal.contains("192.0.2.1 matches no IP address"),
            "{refusal}"
        );
        call_from(member, &lenient, elsewhere).await.unwrap();
    }
}

/// Returns the subject of the server's certificate.
async fn server_subject(server: &Tls, authority: &Authority) -> String {
    let caller = caller(authority, &authority.certify("alice", &[]).unwrap());
    let (_, stream) = call_from(&caller, server, None).await.unwrap();
    let chain = stream.get_ref().1.peer_certificates().unwrap();
    files::parse(&chain[0]).unwrap().subject().to_string()
}

#[tokio::test]
async fn renewed_files_are_used_and_broken_ones_are_not() {
    let authority = Authority::new().unwrap();
    let certify = |name| authority.certify(name, &["127.0.0.1"]).unwrap();
    let identity = certify("old");
    let server = server(&authority, &identity, &[]);
    let replace = |new: &Identity| {
        std::fs::rename(&new.certificate, &identity.certificate).unwrap();
        std::fs::rename(&new.key, &identity.key).unwrap();
    };
    assert_eq!(server_subject(&server, &authority).await, "CN=old");

    std::fs::write(&identity.certificate, "broken").unwrap();
    server.check_files();
    assert_eq!(server_subject(&server, &authority).await, "CN=old");

    replace(&certify("new"));
    server.check_files();
    assert_eq!(server_subject(&server, &authority).await, "CN=new");
}

#[tokio::test]
async fn a_revocation_takes_effect_while_another_file_is_broken() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let [alice, bob] = ["alice", "bob"].map(|name| authority.certify(name, &[]).unwrap());
    let list = authority.revoke(&[]).unwrap();
    let server = server(&authority, &identity, &[flag("client-crl-file", &list)]);
    std::fs::write(&identity.certificate, "broken").unwrap();
    std::fs::rename(authority.revoke(&[&alice]).unwrap(), list).unwrap();
    server.check_files();
    let refusal = call(&caller(&authority, &alice), &server).await;
    assert!(refusal.unwrap_err().contains("is revoked"));
    call(&caller(&authority, &bob), &server).await.unwrap();
}

#[test]
fn metrics_report_certificate_expiry_and_unusable_files() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify_until("server", &[], 2020).unwrap();
    let server = server(&authority, &identity, &[]);
    let (recorder, metrics) = Metrics::local();
    let check_files = || {
        ::metrics::with_local_recorder(&recorder, || server.check_files());
        metrics.render(&ScrapeValues::default())
    };
    let days = "baton_certificate_days_left{file=";
    let of_server = format!("{days}{:?}}} -", identity.certificate);
    let of_authority = format!("{days}{:?}}} 7", authority.certificate());
    let unusable = "baton_tls_files_unusable{endpoint=\"client\"}";
    let text = check_files();
    for line in [of_server, of_authority, format!("{unusable} 0\n")] {
        assert!(text.contains(&line), "no {line} in {text}");
    }
    std::fs::remove_file(&identity.key).unwrap();
    assert!(check_files().contains(&format!("{unusable} 1\n")));
}

#[tokio::test(start_paused = true)]
async fn expiry_warnings_are_limited_to_one_per_file_per_day() {
    let [first, second] = ["first", "second"].map(Path::new);
    assert!(should_warn_about(first));
    assert!(!should_warn_about(first));
    assert!(should_warn_about(second));
    tokio::time::advance(WARNING_INTERVAL).await;
    assert!(should_warn_about(first));
}

/// Mimics a Kubernetes secret update: the files are symlinks into a directory that is itself a symlink.
#[tokio::test]
async fn files_are_reloaded_when_their_symlinks_change() {
    let authority = Authority::new().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let publish = |version: &str| {
        let identity = authority.certify(version, &["127.0.0.1"]).unwrap();
        std::fs::create_dir(path(version)).unwrap();
        std::fs::rename(identity.certificate, path(version).join("tls.crt")).unwrap();
        std::fs::rename(identity.key, path(version).join("tls.key")).unwrap();
        symlink(version, path("next")).unwrap();
        std::fs::rename(path("next"), path("data")).unwrap();
    };
    publish("first");
    symlink("data/tls.crt", path("tls.crt")).unwrap();
    symlink("data/tls.key", path("tls.key")).unwrap();
    let flags = [
        flag("cert-file", path("tls.crt")),
        flag("key-file", path("tls.key")),
    ];
    let placeholder = authority.certify("unused", &[]).unwrap();
    // The last occurrence of a repeated flag wins.
    let server = server(&authority, &placeholder, &flags);
    assert_eq!(server_subject(&server, &authority).await, "CN=first");
    publish("second");
    std::fs::remove_dir_all(path("first")).unwrap();
    server.check_files();
    assert_eq!(server_subject(&server, &authority).await, "CN=second");
}

#[tokio::test]
async fn auto_tls_generates_a_certificate_that_auto_tls_peers_trust() {
    let directory = tempfile::tempdir().unwrap();
    let config = configured(&[
        flag("data-dir", directory.path()),
        "--listen-peer-urls=https://127.0.0.1:1".to_owned(),
        "--peer-auto-tls".to_owned(),
        "--self-signed-cert-validity=2".to_owned(),
    ]);
    let settings = config.peer_tls.unwrap();
    let tls = Tls::load(&settings).unwrap();
    assert!(
        directory.path().read_dir().unwrap().next().is_none(),
        "loading generates no files"
    );
    tls.make_certificate().unwrap();
    let certificate = directory.path().join("fixtures/peer/cert.pem");
    let made = std::fs::read(&certificate).unwrap();
    let days = tls.loaded().validities[&certificate].days_left();
    assert!((729.0..=730.0).contains(&days), "{days}");
    assert_eq!(call(&tls, &tls).await, Ok(None));

    let after_restart = Tls::load(&settings).unwrap();
    after_restart.make_certificate().unwrap();
    assert_eq!(std::fs::read(&certificate).unwrap(), made);
    std::fs::remove_file(certificate).unwrap();
    after_restart.check_files();
    assert_eq!(call(&tls, &after_restart).await, Ok(None));
}

#[tokio::test]
async fn auto_tls_generates_a_valid_certificate_for_an_ipv4_mapped_address() {
    let directory = tempfile::tempdir().unwrap();
    let config = configured(&[
        flag("data-dir", directory.path()),
        "--listen-peer-urls=https://[::ffff:127.0.0.1]:1".to_owned(),
        "--peer-auto-tls".to_owned(),
    ]);
    let tls = Tls::load(&config.peer_tls.unwrap()).unwrap();
    tls.make_certificate().unwrap();
    assert_eq!(call(&tls, &tls).await, Ok(None));
}

#[tokio::test]
async fn only_allowed_versions_and_cipher_suites_are_negotiated() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let alice = authority.certify("alice", &[]).unwrap();
    let flags = [
        "--tls-max-version=TLS1.2",
        "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    ];
    let old = server(&authority, &identity, &flags.map(str::to_owned));
    let caller = caller(&authority, &alice);
    let (_, stream) = call_from(&caller, &old, None).await.unwrap();
    let suite = stream
        .get_ref()
        .1
        .negotiated_cipher_suite()
        .unwrap()
        .suite();
    assert_eq!(
        format!("{suite:?}"),
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
    );
}

#[test]
fn unusable_files_fail_the_load_without_leaking_the_key() {
    let authority = Authority::new().unwrap();
    let [mine, other] = ["mine", "other"].map(|name| authority.certify(name, &[]).unwrap());
    let load = |certificate: &PathBuf, key: &PathBuf| {
        let config = configured(&[
            "--listen-metrics-urls=https://127.0.0.1:1".to_owned(),
            flag("cert-file", certificate),
            flag("key-file", key),
        ]);
        Tls::load(&config.client_tls.unwrap())
    };
    let tls = load(&mine.certificate, &mine.key).unwrap();
    let secret = std::fs::read_to_string(&mine.key).unwrap();
    let secret = secret.lines().nth(1).unwrap();
    assert!(!format!("{tls:?}").contains(secret));
    for (certificate, key, error) in [
        (&mine.certificate, &other.key, "cannot use"),
        (&mine.key, &mine.key, "has no certificates"),
        (&mine.certificate, &mine.certificate, "has no private key"),
        (
            &mine.certificate,
            &PathBuf::from("gone"),
            "cannot read gone",
        ),
    ] {
        let refusal = load(certificate, key).unwrap_err();
        assert!(refusal.contains(error), "{refusal}");
        assert!(!refusal.contains(secret), "{refusal}");
    }
}
