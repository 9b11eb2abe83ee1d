//! Tests of TLS listeners.

#[path = "../../../../base/src/tls/fixtures.rs"]
mod fixtures;

use baton_test_cluster::certificates::Authority;
use batond_base::config;
use http_body_util::{BodyExt, Full};

use super::*;
use crate::api::http::Encrypted;
use crate::api::transport::listen::Socket;
use crate::api::transport::tls::open;
use fixtures::{caller, server};

/// Returns a handler that reports whether the request used TLS, and its client certificate.
fn report_origin() -> Handler {
    Arc::new(|_, request| {
        let is_encrypted = request.extensions().get::<Encrypted>().is_some();
        let certificate = request.extensions().get::<ClientCertificate>();
        let text = format!("{is_encrypted} {certificate:?}");
        Box::pin(async { Response::new(Full::from(text).boxed_unsync()) })
    })
}

#[tokio::test]
async fn one_address_accepts_plaintext_and_tls() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let alice = authority.certify("alice", &[]).unwrap();
    let alice = caller(&authority, &alice);
    let (mut handlers, metrics) = handlers(ConnectionLimiter::within(u64::MAX)).await;
    handlers.http = report_origin();
    handlers.tls = Some(server(&authority, &identity, &[]));
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("b.sock");
    let socket = path.display();
    let urls = format!("http://127.0.0.1:0,https://127.0.0.1:0,unix://{socket},unixs://{socket}");
    let protocols = Protocols::All(Paths::Client);
    let running = start_with(&urls, protocols, handlers, metrics);

    let tcp = async || {
        tokio::net::TcpStream::connect(&running.address)
            .await
            .unwrap()
    };
    let unix = async || tokio::net::UnixStream::connect(&path).await.unwrap();
    for response in [
        exchange(&mut tcp().await, "/").await,
        exchange(&mut unix().await, "/").await,
    ] {
        assert!(response.ends_with("\r\n\r\nfalse None"), "{response}");
    }
    let mut over_tcp = alice.connect(tcp().await, "127.0.0.1").await.unwrap();
    let mut over_unix = alice.connect(unix().await, "127.0.0.1").await.unwrap();
    for response in [
        exchange(&mut over_tcp, "/").await,
        exchange(&mut over_unix, "/").await,
    ] {
        let expected = "true Some(ClientCertificate { common_name: \"alice\" })";
        assert!(response.ends_with(expected), "{response}");
    }
}

/// Returns the context of a TLS-only listener.
async fn tls_context(
    limiter: ConnectionLimiter,
    closing: watch::Receiver<bool>,
) -> ListenerContext {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let (mut handlers, _) = handlers(limiter).await;
    handlers.tls = Some(server(&authority, &identity, &[]));
    ListenerContext {
        is_plain: false,
        is_encrypted: true,
        ..context(handlers, closing)
    }
}

/// Returns the client and server ends of a connection on which the client has written `input`.
fn connection(input: &[u8]) -> (UnixStream, Socket) {
    let (mut client, socket) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    std::io::Write::write_all(&mut client, input).unwrap();
    (client, Socket::Unix(socket))
}

/// CVE-2026-73500: etcd waited for handshakes forever.
#[tokio::test(start_paused = true)]
async fn a_connection_without_a_handshake_is_closed() {
    let (_stop, closing) = watch::channel(false);
    let context = tls_context(ConnectionLimiter::within(u64::MAX), closing).await;
    // A missing or partial handshake times out; another protocol is rejected immediately.
    for (input, seconds) in [
        (&b""[..], 10),
        (&[0x16, 0x03, 0x01, 0x02], 10),
        (b"GET / HTTP/1.1\r\n\r\n", 0),
    ] {
        let begun = tokio::time::Instant::now();
        let (_client, socket) = connection(input);
        assert!(open(socket, &context, &placement()).await.is_none());
        assert_eq!(begun.elapsed().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pending_handshake_is_evicted_immediately_when_descriptors_run_short() {
    let limiter = ConnectionLimiter::within(400);
    let (_stop, closing) = watch::channel(false);
    let context = tls_context(limiter.clone(), closing).await;
    let slot = limiter.take(10, true).unwrap();
    slot.begin_handshake();
    let (_client, socket) = connection(b"");
    let begun = tokio::time::Instant::now();
    let _newcomer = limiter.take(199, true).unwrap();
    handle_connection(socket, context, slot, placement()).await;
    assert!(begun.elapsed().is_zero());
}
