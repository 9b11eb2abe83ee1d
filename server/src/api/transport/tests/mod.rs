//! Tests of listeners, protocol selection, call metrics and shutdown.

mod advisories;
mod bodies;
mod brief_calls;
mod keep_alive;
mod tls;

use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use batond_base::ack_timeout::ConnectionAckTimeout;
use batond_base::config::Url;
use batond_base::core_thread;
use batond_base::telemetry::metrics::{Metrics, ScrapeValues};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Code;
use tonic::transport::Channel;
use tonic_health::ServingStatus;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::*;
use crate::api::grpc::Routes;
use crate::api::http::{Http, Probe};

/// A server of one listener, with the health service for gRPC.
struct Running {
    address: String,
    server: Server,
    threads: Threads,
    metrics: Metrics,
}

fn probe() -> Probe {
    Probe {
        phase: Box::new(|| crate::api::gate::Phase::Serving),
        refusal: Box::new(|_| Box::pin(async { None })),
        facts: Box::new(|| ScrapeValues {
            leader: 1,
            ..ScrapeValues::default()
        }),
        recipe_metrics: Box::new(|| Box::pin(async { String::new() })),
        local_read: Box::new(|| Ok(())),
        linearizable_read: Box::new(|| Box::pin(async { Ok(()) })),
        members: Box::new(Vec::new),
        state_hashes: Box::new(|_| Vec::new()),
    }
}

async fn handlers(limiter: ConnectionLimiter) -> (Handlers, Metrics) {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter
        .set_service_status("", ServingStatus::Serving)
        .await;
    let (recorder, metrics) = Metrics::local();
    let calls = ::metrics::with_local_recorder(&recorder, || Calls::new(false));
    let handlers = Handlers {
        routes: AuthInterceptor::bypass(Routes::default().with(health)),
        calls,
        http: Http::new(probe(), metrics.clone(), Vec::new(), Vec::new()).into_handler(),
        slow_call: None,
        limiter,
        tls: None,
    };
    (handlers, metrics)
}

/// Returns a context for serving a connection without a listener.
fn context(handlers: Handlers, closing: watch::Receiver<bool>) -> ListenerContext {
    let (alive, _) = mpsc::channel(1);
    ListenerContext {
        protocols: Protocols::All(Paths::Client),
        is_plain: true,
        is_encrypted: false,
        handlers,
        limits: ConnectionLimits::for_peers(),
        closing,
        alive,
    }
}

/// Returns a placement on the current runtime.
fn placement() -> Arc<Placement> {
    Placement::new(&Runtimes::one(tokio::runtime::Handle::current()))
}

fn opened<S>(stream: S) -> Opened<S> {
    Opened {
        stream,
        address: None,
        is_encrypted: false,
        certificate: None,
        ack_timeout: ConnectionAckTimeout::default(),
    }
}

async fn start(urls: &str, protocols: Protocols) -> Running {
    let (handlers, metrics) = handlers(ConnectionLimiter::within(u64::MAX)).await;
    start_with(urls, protocols, handlers, metrics)
}

fn start_with(urls: &str, protocols: Protocols, handlers: Handlers, metrics: Metrics) -> Running {
    let listeners = bind(&Url::parse_list(urls).unwrap(), false).unwrap();
    let address = listeners[0].address().unwrap();
    let threads = Threads::start(2).unwrap();
    let listeners = listeners.into_iter().map(|it| (it, protocols)).collect();
    let server = Server::start(
        listeners,
        &handlers,
        &ConnectionLimits::for_peers(),
        threads.runtimes(),
    )
    .unwrap();
    Running {
        address,
        server,
        threads,
        metrics,
    }
}

async fn start_local(protocols: Protocols) -> Running {
    start("http://127.0.0.1:0", protocols).await
}

impl Running {
    async fn grpc(&self) -> HealthClient<Channel> {
        let url = format!("http://{}", self.address);
        let channel = Channel::from_shared(url).unwrap().connect().await;
        HealthClient::new(channel.unwrap())
    }

    async fn http1(&self, path: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(&self.address).await.unwrap();
        exchange(&mut stream, path).await
    }

    /// Shuts the server down and waits for every connection and call to end. Unlike [`Server::stop`], this has no timeout.
    async fn drain(&mut self) {
        self.server.begin_shutdown();
        self.server.connections.recv().await;
    }

    /// Waits for every connection to end, then returns the line of a metric.
    async fn stop_and_read(mut self, metric: &str) -> String {
        self.drain().await;
        let text = self.metrics.render(&ScrapeValues::default());
        let line = text.lines().find(|line| line.starts_with(metric));
        line.unwrap_or_else(|| panic!("no {metric} in {text}"))
            .to_owned()
    }
}

async fn exchange(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

fn health_request(service: &str) -> HealthCheckRequest {
    HealthCheckRequest {
        service: service.to_owned(),
    }
}

#[tokio::test]
async fn one_port_serves_grpc_and_plain_http() {
    let running = start_local(Protocols::All(Paths::Client)).await;
    let response = running
        .grpc()
        .await
        .check(health_request(""))
        .await
        .unwrap();
    assert_eq!(response.into_inner().status, 1);
    let response = running.http1("/health").await;
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(response.ends_with(r#"{"health":"true","reason":""}"#));
}

#[test]
fn drain_waits_for_requests_on_connections_that_are_not_accepted_yet() {
    let core = core_thread::runtime().unwrap();
    core.block_on(core.spawn(drain_unaccepted_requests()))
        .unwrap();
}

async fn drain_unaccepted_requests() {
    const CLIENTS: usize = 8;
    let (mut handlers, _) = handlers(ConnectionLimiter::within(u64::MAX)).await;
    let (handled, requests) = mpsc::unbounded_channel();
    handlers.http = Arc::new(move |_, _| {
        let handled = handled.clone();
        Box::pin(async move {
            for _ in 0..200 {
                tokio::task::yield_now().await;
            }
            handled.send(()).unwrap();
            Response::default()
        })
    });
    let listeners = bind(&Url::parse_list("http://127.0.0.1:0").unwrap(), false).unwrap();
    let address = listeners[0].address().unwrap();
    let _clients = [(); CLIENTS].map(|()| {
        let mut client = TcpStream::connect(&address).unwrap();
        io::Write::write_all(&mut client, b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        client
    });
    let threads = Threads::start(2).unwrap();
    let protocols = Protocols::Http(Paths::Client);
    let listeners = listeners.into_iter().map(|it| (it, protocols)).collect();
    let (limits, runtimes) = (ConnectionLimits::for_peers(), threads.runtimes());
    let _server = Server::start(listeners, &handlers, &limits, runtimes).unwrap();
    core_thread::drain().await;
    assert_eq!(requests.len(), CLIENTS);
}

#[tokio::test]
async fn a_grpc_only_port_serves_no_plain_http() {
    let running = start_local(Protocols::Grpc).await;
    running
        .grpc()
        .await
        .check(health_request(""))
        .await
        .unwrap();
    let response = running.http1("/health").await;
    assert!(response.starts_with("HTTP/1.1 404 "), "{response}");
}

#[tokio::test]
async fn an_http_only_port_serves_no_grpc() {
    let running = start_local(Protocols::Http(Paths::Monitoring)).await;
    assert!(
        running
            .grpc()
            .await
            .check(health_request(""))
            .await
            .is_err()
    );
    let response = running.http1("/version").await;
    assert!(response.starts_with("HTTP/1.1 404 "), "{response}");
}

#[tokio::test]
async fn a_unix_socket_is_served_and_removed_at_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("b.sock");
    // A stale socket, as left by a killed process.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let running = start(
        &format!("unix://{}", path.display()),
        Protocols::All(Paths::Client),
    )
    .await;
    let stream = UnixStream::connect(&path).unwrap();
    stream.set_nonblocking(true).unwrap();
    let mut stream = tokio::net::UnixStream::from_std(stream).unwrap();
    assert!(exchange(&mut stream, "/livez").await.ends_with("ok\n"));
    running.server.stop().await;
    running.threads.stop();
    assert!(!path.exists());
}

#[tokio::test]
async fn calls_are_counted_by_their_outcome() {
    let running = start_local(Protocols::All(Paths::Client)).await;
    let mut client = running.grpc().await;
    client.check(health_request("")).await.unwrap();
    client.check(health_request("nobody")).await.unwrap_err();
    drop(client);
    let handled = |code: &str| {
        format!(
            "grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"Check\",\
             grpc_service=\"grpc.health.v1.Health\",grpc_type=\"unary\"}} "
        )
    };
    let metrics = running.metrics.clone();
    let line = running.stop_and_read(&handled("OK")).await;
    assert!(line.ends_with(" 1"), "{line}");
    let text = metrics.render(&ScrapeValues::default());
    assert!(text.contains(&format!("{}1\n", handled("NotFound"))));
}

#[tokio::test]
async fn a_stream_dropped_by_the_client_counts_as_canceled() {
    let running = start_local(Protocols::All(Paths::Client)).await;
    let mut client = running.grpc().await;
    let mut stream = client.watch(health_request("")).await.unwrap().into_inner();
    assert!(stream.message().await.unwrap().is_some());
    drop(stream);
    drop(client);
    let metric = "grpc_server_handled_total{grpc_code=\"Canceled\",grpc_method=\"Watch\",\
                  grpc_service=\"grpc.health.v1.Health\"";
    let line = running.stop_and_read(metric).await;
    assert!(line.ends_with(" 1"), "{line}");
}

#[tokio::test]
async fn a_message_over_the_limit_is_refused_and_the_next_one_is_served() {
    let running = start_local(Protocols::All(Paths::Client)).await;
    let mut client = running.grpc().await;
    let refusal = client
        .check(health_request(&"x".repeat(5 << 20)))
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert_eq!(
        refusal.message(),
        "grpc: received message larger than max (5242885 vs. 4194304)"
    );
    client.check(health_request("")).await.unwrap();
}

#[tokio::test]
async fn garbage_input_closes_only_its_own_connection() {
    let running = start_local(Protocols::All(Paths::Client)).await;
    let mut stream = tokio::net::TcpStream::connect(&running.address)
        .await
        .unwrap();
    stream.write_all(&[0xff; 64]).await.unwrap();
    let mut response = Vec::new();
    // The kernel may deliver either an error response or a reset.
    let _ = stream.read_to_end(&mut response).await;
    running
        .grpc()
        .await
        .check(health_request(""))
        .await
        .unwrap();
}

#[tokio::test]
async fn shutdown_closes_the_listener_and_idle_connections() {
    // Other tests bind to 127.0.0.1, where they could reuse the port as soon as this server releases it.
    let mut running = start("http://127.0.0.77:0", Protocols::All(Paths::Client)).await;
    let mut client = running.grpc().await;
    client.check(health_request("")).await.unwrap();
    running.drain().await;
    running.threads.stop();
    assert!(TcpStream::connect(&running.address).is_err());
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_is_evicted_when_descriptors_run_short() {
    let limiter = ConnectionLimiter::within(400);
    let (handlers, _) = handlers(limiter.clone()).await;
    let (_stop, closing) = watch::channel(false);
    let context = context(handlers, closing);
    let (mut client, stream) = tokio::io::duplex(1024);
    let slot = limiter.take(10, true).unwrap();
    tokio::spawn(async move {
        serve(opened(stream), context, slot, placement())
            .await
            .is_ok()
    });
    let minute = Duration::from_secs(60);
    tokio::time::sleep(minute).await;
    let _newcomer = limiter.take(199, true).unwrap();
    let end = tokio::time::timeout(minute, client.read_u8()).await;
    end.expect("the connection is closed").unwrap_err();
}

#[test]
fn binding_a_used_port_fails_with_the_go_error_text() {
    let taken = bind(&Url::parse_list("http://127.0.0.1:0").unwrap(), false).unwrap();
    let address = taken[0].address().unwrap();
    let urls = Url::parse_list(&format!("http://{address}")).unwrap();
    let refusal = bind(&urls, false).unwrap_err();
    let expected = format!("listen tcp {address}: bind: address already in use");
    assert!(refusal.to_string().starts_with(&expected), "{refusal}");
}

/// Returns the payload of the next frame of type `kind`.
async fn next_frame(stream: &mut tokio::net::TcpStream, kind: u8) -> Vec<u8> {
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        stream.read_exact(&mut payload).await.unwrap();
        if head[3] == kind {
            return payload;
        }
    }
}

#[tokio::test]
async fn a_call_that_races_with_goaway_gets_refused_stream() {
    const RST_STREAM: u8 = 3;
    const GOAWAY: u8 = 7;
    let running = start_local(Protocols::All(Paths::Client)).await;
    let mut stream = tokio::net::TcpStream::connect(&running.address)
        .await
        .unwrap();
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let begin = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings].concat();
    stream.write_all(&begin).await.unwrap();
    next_frame(&mut stream, 4).await;
    running.server.begin_shutdown();
    next_frame(&mut stream, GOAWAY).await;

    // POST, http, `:path`, `content-type`.
    let head = b"\x83\x86\x04\x02/a\x0f\x10\x10application/grpc";
    let length = u8::try_from(head.len()).unwrap();
    let headers = [&[0, 0, length, 1, 4, 0, 0, 0, 1], &head[..]].concat();
    stream.write_all(&headers).await.unwrap();
    let reason = next_frame(&mut stream, RST_STREAM).await;
    assert_eq!(reason, [0, 0, 0, 7], "REFUSED_STREAM");
}
