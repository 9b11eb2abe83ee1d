//! Tests of TLS and authentication.

use std::sync::{Arc, Mutex};

use baton_client::{
    Client, Credentials, Error, Identity, Options, Outcome, Refusal, Tls, Watch, authpb,
};
use baton_test_cluster::process::Program;
use baton_test_cluster::proxy::{Mode, forward};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::{grant, on_both, single};

on_both!(
    a_server_certificate_is_verified_against_the_ca,
    rotated_certificates_apply_to_the_next_connection,
    a_self_signed_ca_certificate_is_trusted_until_it_expires,
    a_client_presents_its_certificate,
    a_server_on_a_unix_socket_is_reached,
    credentials_are_ignored_while_authentication_is_disabled,
    a_login_may_take_longer_than_the_attempt_timeout,
    a_client_authenticates_and_refreshes_an_invalid_token,
);

/// A test CA.
struct Ca {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Ca {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("authority");
        Self { issuer }
    }

    fn identity(&self, names: &[&str]) -> Identity {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let key = KeyPair::generate().expect("key");
        let params = CertificateParams::new(names).expect("names");
        let certificate = params.signed_by(&key, &self.issuer).expect("certificate");
        Identity {
            certificates: certificate.pem().into(),
            key: key.serialize_pem().into(),
        }
    }

    fn pem(&self) -> Vec<u8> {
        self.issuer.pem().into()
    }
}

/// Returns TLS settings that trust `ca`.
fn trusting(ca: Vec<u8>) -> Tls {
    Tls {
        ca,
        ..Tls::default()
    }
}

fn client_of(endpoint: &str, tls: Tls) -> Client {
    let options = Options {
        tls,
        request_timeout: std::time::Duration::from_secs(5),
        ..Options::default()
    };
    Client::with_options([endpoint], options).expect("client")
}

/// Starts a TLS-terminating proxy for `server`. With `ask_client`, it requires a client certificate from the same CA.
async fn tls_proxy(server: &str, authority: &Ca, names: &[&str], ask_client: bool) -> String {
    let identity = authority.identity(names);
    tls_proxy_with(server, identity, ask_client.then(|| authority.pem())).await
}

/// Starts a TLS-terminating proxy with `identity`. `clients` is the CA for client certificates, if they are required.
async fn tls_proxy_with(server: &str, identity: Identity, clients: Option<Vec<u8>>) -> String {
    use tokio_rustls::rustls::pki_types::CertificateDer;
    use tokio_rustls::rustls::pki_types::pem::PemObject;
    let provider = Arc::new(baton_trust::provider());
    let chain = CertificateDer::from_pem_slice(&identity.certificates).expect("certificate");
    let key = PrivateKeyDer::from_pem_slice(&identity.key).expect("key");
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("versions");
    let builder = if let Some(clients) = clients {
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_slice(&clients).expect("authority");
        roots.add(ca).expect("authority");
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        builder.with_client_cert_verifier(verifier.expect("verifier"))
    } else {
        builder.with_no_client_auth()
    };
    let mut config = builder.with_single_cert(vec![chain], key).expect("config");
    config.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listen");
    let port = listener.local_addr().expect("address").port();
    let server = server.trim_start_matches("http://").to_owned();
    let (keep, modes) = watch::channel(Mode::Pass);
    tokio::spawn(async move {
        let _keep = keep;
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, server, modes) = (acceptor.clone(), server.clone(), modes.clone());
            tokio::spawn(async move {
                if let Ok(stream) = acceptor.accept(stream).await {
                    forward(stream, server, modes).await;
                }
            });
        }
    });
    format!("https://127.0.0.1:{port}")
}

/// `openssl req -x509` creates such certificates.
async fn a_self_signed_ca_certificate_is_trusted_until_it_expires(program: Program) {
    let (cluster, _) = single(&program).await;
    for (end, is_valid) in [(4000, true), (2001, false)] {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(end, 1, 1);
        let key = KeyPair::generate().expect("key");
        let certificate = params.self_signed(&key).expect("certificate");
        let identity = Identity {
            certificates: certificate.pem().into(),
            key: key.serialize_pem().into(),
        };
        let ca = identity.certificates.clone();
        let endpoint = tls_proxy_with(&cluster.urls()[0], identity, None).await;
        let response = client_of(&endpoint, trusting(ca)).get("k").await;
        assert_eq!(response.is_ok(), is_valid, "{response:?}");
    }
}

async fn rotated_certificates_apply_to_the_next_connection(program: Program) {
    let (cluster, _) = single(&program).await;
    let authority = Ca::new();
    let endpoint = tls_proxy(&cluster.urls()[0], &authority, &["127.0.0.1"], false).await;
    let trusted = Arc::new(Mutex::new(Ca::new().pem()));
    let trust = Arc::clone(&trusted);
    let tls = move || Ok(trusting(trust.lock().unwrap().clone()));
    let client = Client::with_renewed_tls([endpoint], Options::default(), tls).expect("client");
    client.get("k").await.expect_err("not trusted");
    *trusted.lock().unwrap() = authority.pem();
    client.get("k").await.expect("trusted by now");
}

async fn a_server_certificate_is_verified_against_the_ca(program: Program) {
    let (cluster, _) = single(&program).await;
    let authority = Ca::new();
    let url = &cluster.urls()[0];
    let by_address = tls_proxy(url, &authority, &["127.0.0.1"], false).await;
    let by_name = tls_proxy(url, &authority, &["db.example"], false).await;
    let ca = trusting(authority.pem());
    client_of(&by_address, ca.clone())
        .put(("k", "v"))
        .await
        .expect("put");

    let untrusting = trusting(Ca::new().pem());
    for (endpoint, tls) in [(&by_address, untrusting), (&by_name, ca.clone())] {
        let error = client_of(endpoint, tls)
            .get("k")
            .await
            .expect_err("not trusted");
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
        assert!(error.to_string().contains("certificate"), "{error}");
    }
    let named = Tls {
        server_name: Some("db.example".to_owned()),
        ..ca
    };
    client_of(&by_name, named).get("k").await.expect("get");
    let anyone = Tls {
        insecure_skip_verify: true,
        ..Tls::default()
    };
    client_of(&by_name, anyone).get("k").await.expect("get");
}

async fn a_client_presents_its_certificate(program: Program) {
    let (cluster, _) = single(&program).await;
    let authority = Ca::new();
    let url = &cluster.urls()[0];
    let endpoint = tls_proxy(url, &authority, &["127.0.0.1"], true).await;
    let anonymous = trusting(authority.pem());
    let identified = Tls {
        identity: Some(authority.identity(&["client"])),
        ..anonymous.clone()
    };
    client_of(&endpoint, identified)
        .put(("k", "v"))
        .await
        .expect("put");
    let put = client_of(&endpoint, anonymous).put(("k", "v")).await;
    let error = put.expect_err("the server wants a certificate");
    assert_eq!(error.outcome(), Outcome::NotDone, "{error:?}");
    assert!(error.to_string().contains("client certificate"), "{error}");
}

#[test]
fn malformed_certificates_are_rejected_at_construction() {
    let garbage = || b"-----BEGIN NONSENSE-----".to_vec();
    let identity = Identity {
        certificates: garbage(),
        key: garbage(),
    };
    let wrong = [
        trusting(garbage()),
        Tls {
            identity: Some(identity),
            ..Tls::default()
        },
    ];
    for tls in wrong {
        let options = Options {
            tls,
            ..Options::default()
        };
        let error = Client::with_options(["https://db"], options).expect_err("no certificate");
        assert!(matches!(error, Error::Invalid(_)), "{error:?}");
        assert!(error.to_string().contains("PEM"), "{error}");
    }
}

async fn a_server_on_a_unix_socket_is_reached(program: Program) {
    let (cluster, _) = single(&program).await;
    let path = cluster.directory().join("client.sock");
    let listener = UnixListener::bind(&path).expect("listen");
    let server = cluster.members[0].address();
    let (_keep, modes) = watch::channel(Mode::Pass);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(forward(stream, server.clone(), modes.clone()));
        }
    });
    let client = Client::new([format!("unix:{}", path.display())]).expect("client");
    client.put(("k", "v")).await.expect("put");
}

fn user(name: &str, password: &str) -> Options {
    Options {
        credentials: Some(Credentials {
            user: name.to_owned(),
            password: password.to_owned(),
        }),
        // Long enough for a server restart.
        request_timeout: std::time::Duration::from_secs(30),
        ..Options::default()
    }
}

/// Adds a user with a password and a role.
async fn add_user(admin: &Client, name: &str, password: &str, role: &str) {
    let added = admin.user_add(name, Some(password.to_owned())).await;
    added.expect("user");
    admin.user_grant_role(name, role).await.expect("role");
}

#[track_caller]
fn assert_refused(error: &Error, is_expected: fn(&Refusal) -> bool) {
    assert!(error.refusal().is_some_and(is_expected), "{error:?}");
}

async fn credentials_are_ignored_while_authentication_is_disabled(program: Program) {
    let (cluster, _) = single(&program).await;
    let client = Client::with_options(cluster.urls(), user("root", "secret")).expect("client");
    client.put(("k", "v")).await.expect("put");
    client.watch(Watch::key("k")).await.expect("watch");
}

async fn a_login_may_take_longer_than_the_attempt_timeout(program: Program) {
    let (cluster, admin) = single(&program.flag("--bcrypt-cost=9")).await;
    add_user(&admin, "root", "secret", "root").await;
    admin.auth_enable().await.expect("enable");
    let options = Options {
        attempt_timeout: std::time::Duration::from_millis(10),
        ..user("root", "secret")
    };
    let client = Client::with_options(cluster.urls(), options).expect("client");
    client.put(("k", "v")).await.expect("put");
}

async fn a_client_authenticates_and_refreshes_an_invalid_token(program: Program) {
    let (mut cluster, anonymous) = single(&program).await;
    add_user(&anonymous, "root", "secret", "root").await;
    anonymous.role_add("reader").await.expect("role");
    let permission = authpb::Permission {
        perm_type: authpb::permission::Type::Read.into(),
        key: "k".into(),
        range_end: "".into(),
    };
    anonymous
        .role_grant_permission("reader", permission)
        .await
        .expect("permission");
    add_user(&anonymous, "ann", "pass", "reader").await;
    let early_client =
        Client::with_options(cluster.urls(), user("root", "secret")).expect("client");
    early_client.put(("k", "v")).await.expect("put");
    anonymous.auth_enable().await.expect("enable");

    let error = anonymous
        .get("k")
        .await
        .expect_err("anonymous reads are rejected");
    assert_refused(&error, Refusal::is_unauthenticated);
    let wrong = Client::with_options(cluster.urls(), user("root", "wrong")).expect("client");
    let error = wrong.get("k").await.expect_err("a wrong password");
    assert_refused(&error, Refusal::is_unauthenticated);
    early_client
        .put(("k", "v"))
        .await
        .expect("the client logs in on demand");

    let ann = Client::with_options(cluster.urls(), user("ann", "pass")).expect("client");
    assert_eq!(ann.get("k").await.expect("get").count, 1);
    let error = ann.put(("k", "w")).await.expect_err("ann may not write");
    assert_refused(&error, Refusal::is_permission_denied);
    let error = ann
        .watch(Watch::key("other"))
        .await
        .expect_err("ann may not watch");
    assert!(error.to_string().contains("permission denied"), "{error}");
    let mut watcher = ann.watch(Watch::key("k")).await.expect("watch");

    let token = anonymous
        .authenticate("ann", "pass")
        .await
        .expect("a token");
    let also_ann = anonymous.with_token(token.token).expect("client");
    assert_eq!(also_ann.get("k").await.expect("get").count, 1);
    let stranger = anonymous.with_token("made up").expect("client");
    let error = stranger.get("k").await.expect_err("a wrong token");
    assert_refused(&error, Refusal::is_unauthenticated);

    let lease = grant(&early_client).await;
    cluster.members[0].kill();
    cluster.members[0].start().expect("start");
    // Simple tokens do not survive a restart.
    assert!(early_client.renew(lease).await.expect("renewal").is_some());
    let put = early_client.put(("k", "x")).await;
    let revision = put.expect("put").header.expect("header").revision;
    assert_eq!(watcher.next().await.expect("event").revision, revision);
    assert_eq!(ann.get("k").await.expect("get").kvs[0].value, "x");
}
