//! TLS on client and peer listeners.

use std::path::PathBuf;
use std::sync::Arc;

use baton_test_cluster::certificates::{Authority, Identity};
use baton_test_cluster::etcdctl::Etcdctl;
use baton_test_cluster::process::{Cluster, free_port, poll_again};
use batond_base::config::{self, Action};
use batond_base::tls::Tls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use crate::baton;
use crate::file_descriptors::{TOO_MANY_CONNECTIONS, limited, silent_connections};
use crate::support::until_logged;

fn flag(name: &str, path: PathBuf) -> String {
    format!("--{name}={}", path.display())
}

/// Returns a TLS client that trusts `authority` and presents `identity`, if any.
fn tls_client(authority: &Authority, identity: Option<&Identity>) -> Arc<Tls> {
    let mut flags = vec![flag("peer-trusted-ca-file", authority.certificate())];
    if let Some(identity) = identity {
        flags.push(flag("peer-cert-file", identity.certificate.clone()));
        flags.push(flag("peer-key-file", identity.key.clone()));
    }
    match config::load(&flags, &[]).expect("valid flags") {
        Action::Serve(config) => Tls::load(&config.peer_tls.expect("TLS")).expect("files"),
        other => panic!("{other:?}"),
    }
}

/// Whether an HTTP request gets any response.
async fn gets_response(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> bool {
    let request = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let _ = stream.write_all(request.as_bytes()).await;
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    response.starts_with(b"HTTP/1.1 ")
}

async fn accepts(tls_client: Option<&Tls>, address: &str) -> bool {
    if address.starts_with('/') {
        let stream = UnixStream::connect(address).await.expect("a connection");
        request_over(tls_client, stream).await
    } else {
        let stream = TcpStream::connect(address).await.expect("a connection");
        request_over(tls_client, stream).await
    }
}

async fn request_over(
    tls_client: Option<&Tls>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> bool {
    match tls_client {
        None => gets_response(stream).await,
        Some(tls_client) => match tls_client.connect(stream, "127.0.0.1").await {
            Ok(stream) => gets_response(stream).await,
            Err(_) => false,
        },
    }
}

/// Covers GHSA-3wh4-j44w-pg92: etcd ignored the CRL when gRPC had its own listener.
#[tokio::test]
async fn every_tls_listener_accepts_only_valid_allowed_certificates() {
    let [ours, other] = [(), ()].map(|()| Authority::new().expect("a CA"));
    let certify = |name| ours.certify(name, &["127.0.0.1"]).expect("a certificate");
    let [server, alice, revoked, mallory] = ["server", "alice", "alice", "mallory"].map(certify);
    let expired = ours
        .certify_until("alice", &[], 2020)
        .expect("a certificate");
    let foreign = other.certify("alice", &[]).expect("a certificate");
    let list = ours.revoke(&[&revoked]).expect("a list");

    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let socket = cluster.directory().join("b.sock").display().to_string();
    let [grpc, http, metrics, peers] = [(); 4].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut flags = vec![
        format!("--listen-client-urls=https://{grpc},unixs://{socket}"),
        format!("--advertise-client-urls=https://{grpc}"),
        format!("--listen-client-http-urls=https://{http}"),
        format!("--listen-metrics-urls=https://{metrics}"),
        format!("--listen-peer-urls=https://{peers}"),
        format!("--initial-advertise-peer-urls=https://{peers}"),
        format!("--initial-cluster=m0=https://{peers}"),
        "--client-cert-allowed-cn=alice".to_owned(),
        "--peer-cert-allowed-cn=alice".to_owned(),
        flag("client-crl-file", list.clone()),
        flag("peer-crl-file", list),
    ];
    for kind in ["", "peer-"] {
        flags.push(flag(
            &format!("{kind}cert-file"),
            server.certificate.clone(),
        ));
        flags.push(flag(&format!("{kind}key-file"), server.key.clone()));
        flags.push(flag(&format!("{kind}trusted-ca-file"), ours.certificate()));
    }
    cluster.members[0].start_with(&flags).expect("start");
    cluster.members[0].serves().await.expect("wait until ready");

    let known = tls_client(&ours, Some(&alice));
    let invalid_clients = [
        ("without encryption", None),
        ("without a certificate", Some(tls_client(&ours, None))),
        ("from another CA", Some(tls_client(&ours, Some(&foreign)))),
        ("expired", Some(tls_client(&ours, Some(&expired)))),
        ("revoked", Some(tls_client(&ours, Some(&revoked)))),
        ("not allowed", Some(tls_client(&ours, Some(&mallory)))),
    ];
    for address in [&grpc, &socket, &http, &metrics, &peers] {
        assert!(accepts(Some(&*known), address).await, "{address}");
        for (what, client) in &invalid_clients {
            let is_accepted = accepts(client.as_deref(), address).await;
            assert!(!is_accepted, "{address} accepted an invalid client: {what}");
        }
    }

    for endpoint in ["client", "peer"] {
        let line = format!("rejected connection on {endpoint} endpoint");
        until_logged(&cluster.members[0], &line).await;
    }
}

/// `BATON_SILENT` sets the number of silent connections. The default is small enough for any machine.
#[tokio::test]
async fn pending_handshakes_do_not_block_other_clients() {
    let authority = Authority::new().expect("a CA");
    let certify = |name| authority.certify(name, &["127.0.0.1"]);
    let identity = certify("server").expect("a certificate");
    let alice = certify("alice").expect("a certificate");
    let (program, silent) = match std::env::var("BATON_SILENT") {
        Ok(silent) => (baton(), silent.parse().expect("a number")),
        Err(_) => (limited("ulimit -n 320"), TOO_MANY_CONNECTIONS),
    };
    let mut cluster = Cluster::new(&program, 1).expect("a directory");
    let member = &mut cluster.members[0];
    let flags = member.mutual_tls(&identity, &authority.certificate());
    member.start_with(&flags).expect("start");
    member.serves().await.expect("wait until ready");

    let _silent = silent_connections(member, silent).await;
    let alice = tls_client(&authority, Some(&alice));
    for _ in 0..20 {
        assert!(accepts(Some(&*alice), &member.address()).await);
    }
}

/// Starts three members that use TLS with peers, and both TLS and plain HTTP with clients.
async fn encrypted_cluster(flags_of: impl Fn(usize) -> Vec<String>) -> Cluster {
    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    let peer = |port: u16| format!("https://127.0.0.1:{port}");
    let all: Vec<String> = cluster
        .members
        .iter()
        .map(|member| format!("{}={}", member.name(), peer(member.peer_port())))
        .collect();
    for (number, member) in cluster.members.iter_mut().enumerate() {
        let (address, peer) = (member.address(), peer(member.peer_port()));
        let mut flags = vec![
            format!("--listen-client-urls=http://{address},https://{address}"),
            format!("--advertise-client-urls=https://{address}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={}", all.join(",")),
        ];
        flags.extend(flags_of(number));
        member.start_with(&flags).expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    cluster
}

/// Runs `etcdctl` over TLS against all members.
async fn put_and_get(cluster: &Cluster, flags: &[String]) {
    let urls: Vec<String> = cluster
        .members
        .iter()
        .map(|member| format!("https://{}", member.address()))
        .collect();
    let etcdctl = Etcdctl::installed(&urls);
    let run = async |command: &[&str]| {
        let flags = flags.iter().map(String::as_str);
        let arguments: Vec<&str> = flags.chain(command.iter().copied()).collect();
        etcdctl.run(&arguments).await.expect("the command succeeds")
    };
    run(&["put", "k", "v"]).await;
    assert_eq!(run(&["get", "k"]).await, "k\nv\n");
    run(&["endpoint", "health", "--cluster"]).await;
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn a_cluster_works_with_mutual_tls() {
    let authority = Authority::new().expect("a CA");
    let certify = |name| {
        authority
            .certify(name, &["127.0.0.1"])
            .expect("a certificate")
    };
    let members = ["m0", "m1", "m2"].map(certify);
    let cluster = encrypted_cluster(|number| {
        let member = &members[number];
        let mut flags = vec![
            "--client-cert-auth".to_owned(),
            "--peer-client-cert-auth".to_owned(),
            "--peer-cert-allowed-hostname=127.0.0.1".to_owned(),
        ];
        for kind in ["", "peer-"] {
            flags.push(flag(
                &format!("{kind}cert-file"),
                member.certificate.clone(),
            ));
            flags.push(flag(&format!("{kind}key-file"), member.key.clone()));
            flags.push(flag(
                &format!("{kind}trusted-ca-file"),
                authority.certificate(),
            ));
        }
        flags
    })
    .await;
    let client = certify("client");
    let flags = [
        flag("cacert", authority.certificate()),
        flag("cert", client.certificate),
        flag("key", client.key),
    ];
    put_and_get(&cluster, &flags).await;
}

#[tokio::test]
async fn a_member_whose_certificate_is_rejected_logs_the_tls_alert() {
    let authority = Authority::new().expect("a CA");
    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    for member in &mut cluster.members {
        let name = member.name().to_owned();
        let identity = authority.certify(&name, &["127.0.0.1"]);
        let mut flags =
            member.mutual_tls(&identity.expect("a certificate"), &authority.certificate());
        flags.push("--peer-cert-allowed-cn=m0,m1".to_owned());
        // The rejected member cannot confirm that it is empty.
        member.authorize_creation();
        member.start_with(&flags).expect("start");
    }
    let [first, second, refused] = &mut cluster.members[..] else {
        unreachable!("three members")
    };
    first.serves().await.expect("two members are a quorum");
    second.serves().await.expect("two members are a quorum");
    // etcd's own tests wait for this text.
    while !refused
        .log_tail()
        .contains("remote error: tls: bad certificate")
    {
        assert!(refused.is_running(), "{}", refused.log_tail());
        poll_again().await;
    }
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn a_cluster_works_with_auto_tls() {
    let flags = ["--auto-tls", "--peer-auto-tls"].map(str::to_owned);
    let cluster = encrypted_cluster(|_| flags.to_vec()).await;
    let trusting = ["--insecure-skip-tls-verify", "--insecure-transport=false"];
    put_and_get(&cluster, &trusting.map(str::to_owned)).await;
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn client_certificates_authenticate_users() {
    let authority = Authority::new().expect("a CA");
    let certify = |name| {
        authority
            .certify(name, &["127.0.0.1"])
            .expect("a certificate")
    };
    let [server, root, alice] = ["server", "root", "alice"].map(certify);
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let url = format!("https://{}", cluster.members[0].address());
    let flags = [
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        "--client-cert-auth".to_owned(),
        flag("cert-file", server.certificate),
        flag("key-file", server.key),
        flag("trusted-ca-file", authority.certificate()),
    ];
    cluster.members[0].start_with(&flags).expect("start");
    cluster.members[0].serves().await.expect("wait until ready");
    let etcdctl = Etcdctl::installed(&[&url]);
    let run = async |who: &Identity, command: &str| {
        let flags = [
            flag("cacert", authority.certificate()),
            flag("cert", who.certificate.clone()),
            flag("key", who.key.clone()),
        ];
        let flags = flags.iter().map(String::as_str);
        let arguments: Vec<&str> = flags.chain(command.split(' ')).collect();
        etcdctl.run(&arguments).await
    };
    for command in [
        "user add root --no-password",
        "user grant-role root root",
        "user add alice --no-password",
        "role add writer",
        "role grant-permission writer readwrite hers",
        "user grant-role alice writer",
        "auth enable",
        "put other v",
    ] {
        run(&root, command).await.expect("root is authorized");
    }
    run(&alice, "put hers v")
        .await
        .expect("alice is authorized");
    let error = run(&alice, "put other v")
        .await
        .expect_err("permission denied");
    assert!(error.to_string().contains("permission denied"), "{error}");
}
