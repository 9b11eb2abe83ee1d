//! The network server: gRPC and plain HTTP on one port, over HTTP/1.1 and HTTP/2.
//!
//! Each RPC thread has its own runtime, and a connection and its calls run on one thread at a time (see [`thread_placement`]).
//! This module deals in bytes, paths and status codes; request semantics belong to the handlers.

mod authority;
mod budgeted_body;
mod connection_limit;
mod drain_pace;
mod grpc;
mod http1;
mod leader_hint;
mod listen;
mod read_ahead;
mod thread_placement;
mod threads;
mod tls;
mod wake_batch;
mod write_coalescing;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use baton_proto::HTTP_PATHS;
use baton_proto::v1::error::Reason;
use batond_base::ack_timeout::AckTimeout;
use batond_base::client_capacity::{Charge, HTTP2_BYTES, TLS_BYTES};
use batond_base::config::Config;
use batond_base::congestion::Congestion;
use batond_base::core_thread::{self, BRIEF_BYTES};
use batond_base::payload::StreamMemory;
use batond_base::telemetry::metrics::Calls;
use batond_base::tls::Tls;
use batond_coordination::rpc::reason::with_reason;
use batond_coordination::rpc::{row, table};
use batond_replication::core::overload::Reservation;
use bytes::Bytes;
use futures_util::future::{Either, FutureExt, OptionFuture, ready};
use http::header::UPGRADE;
use http::{HeaderMap, Method, Request, Response, Version};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tonic::Status;
use tower::BoxError;

use super::grpc::{AuthInterceptor, Route};
use super::http::{CallError, Encrypted, Handler, Paths, RequestBody, UpgradeGuard, is_rpc_path};
pub use batond_base::auth::ClientCertificate;

use authority::Repaired;
#[cfg(fuzzing)]
pub use authority::fuzz;
use budgeted_body::{BudgetedBody, BudgetedStream};
use connection_limit::{CallInProgress, Slot};
pub use connection_limit::{ConnectionLimiter, TooFewFiles};
use listen::Socket;
pub use listen::{Listener, bind, reserve};
use read_ahead::ReadAhead;
use thread_placement::Placement;
pub use thread_placement::Runtimes;
pub use threads::Threads;
use tls::Opened;
use write_coalescing::CoalescingWriter;

const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// h2 lets unread small messages use half of this window, counting each as 256 bytes, and closes the connection as a flood beyond
/// that. A client that renews 100,000 leases or opens as many watches sends that many small messages at once.
const CONNECTION_WINDOW_BYTES: u32 = 256 << 20;
/// Unsent data per stream, as in grpc-go. It is not charged, and hyper would allow 400 KiB.
const SEND_BUFFER_BYTES: usize = 64 << 10;
/// High enough that canceling many calls at once is not mistaken for a rapid reset attack.
const RESET_STREAMS_PENDING_MAX: usize = 4096;
/// Number of streams that h2 may reset for late or malformed frames before it closes the connection
/// as a flood. The count never decreases, and a rejected upload on a slow link adds to it.
const STREAM_ERRORS_MAX: usize = 100_000;
/// Maximum size of the request headers, including tokens. Matches Go's server.
const HEADER_BYTES_MAX: u32 = 1 << 20;
/// Grace period for in-flight calls at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// Time that an idle client has to close its connection after a graceful shutdown has begun.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff after a failed accept. The usual cause is descriptor exhaustion, and no event signals its end.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum time that accepting waits for evicted handshakes to close. They close immediately unless their thread is busy.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The protocols that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    /// gRPC and plain HTTP.
    All(Paths),
    /// gRPC only.
    Grpc,
    /// Plain HTTP only.
    Http(Paths),
}

impl Protocols {
    /// Whether the listener serves clients, as opposed to only peers or monitoring.
    fn are_for_clients(self) -> bool {
        !matches!(
            self,
            Self::All(Paths::Peer) | Self::Http(Paths::Peer | Paths::Monitoring)
        )
    }
}

/// Per-connection HTTP/2 stream limit and keepalive settings.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Maximum number of concurrent streams.
    pub streams: u32,
    /// Idle time before a keepalive ping. `None` disables pings.
    pub ping_interval: Option<Duration>,
    /// Timeout for the ping's acknowledgment.
    pub ping_timeout: Duration,
}

impl ConnectionLimits {
    /// Returns the configured limits for client connections.
    pub fn of_clients(config: &Config) -> Self {
        Self {
            streams: config.max_concurrent_streams,
            ping_interval: config.grpc_keepalive_interval,
            ping_timeout: config.grpc_keepalive_timeout,
        }
    }

    /// Returns the limits for peers, which open few streams and send their own pings.
    pub fn for_peers() -> Self {
        Self {
            streams: u32::MAX,
            // The ack may queue behind a snapshot on a slow link. A peer that is waiting for this member pings more often.
            ping_interval: Some(Duration::from_secs(2)),
            ping_timeout: Duration::from_secs(10),
        }
    }
}

/// Request handlers shared by all listeners.
#[derive(Clone)]
pub struct Handlers {
    /// The gRPC services.
    pub routes: AuthInterceptor,
    /// Per-method call metrics.
    pub calls: Calls,
    /// The plain HTTP handler.
    pub http: Handler,
    /// Duration above which a unary call is logged as slow.
    pub slow_call: Option<Duration>,
    /// Limits how many connections are open.
    pub limiter: ConnectionLimiter,
    /// TLS configuration for encrypted listeners.
    pub tls: Option<Arc<Tls>>,
}

/// Handle to a set of running listeners.
#[derive(Debug)]
pub struct Server {
    acceptors: Vec<JoinHandle<()>>,
    closing: watch::Sender<bool>,
    /// Closes when all connections and their calls have ended.
    connections: mpsc::Receiver<Infallible>,
}

impl Server {
    /// Starts accepting on `listeners`.
    ///
    /// # Errors
    /// A listener cannot be registered with its runtime.
    pub fn start(
        listeners: Vec<(Listener, Protocols)>,
        handlers: &Handlers,
        limits: &ConnectionLimits,
        runtimes: &Runtimes,
    ) -> io::Result<Self> {
        let (closing, _) = watch::channel(false);
        let (alive, connections) = mpsc::channel(1);
        let mut acceptors = Vec::new();
        for (listener, protocols) in listeners {
            let shared = ListenerContext {
                protocols,
                is_plain: listener.is_plain,
                is_encrypted: listener.is_encrypted,
                handlers: handlers.clone(),
                limits: *limits,
                closing: closing.subscribe(),
                alive: alive.clone(),
            };
            let runtime = runtimes.next();
            let listener = {
                let _context = runtime.enter();
                listener.register()?
            };
            acceptors.push(runtime.spawn(accept(listener, shared, runtimes.clone())));
        }
        Ok(Self {
            acceptors,
            closing,
            connections,
        })
    }

    /// Stops accepting, and gradually moves the clients to other members. Returns at once if there are only a few.
    pub async fn drain(&self, limiter: &ConnectionLimiter, congestion: &Congestion) {
        self.acceptors.iter().for_each(JoinHandle::abort);
        limiter.drain(congestion).await;
    }

    /// Stops accepting and sends GOAWAY, so that clients fail over. In-flight calls continue; new gRPC calls are rejected with
    /// `REFUSED_STREAM` without being executed.
    pub fn begin_shutdown(&self) {
        self.closing.send_replace(true);
    }

    /// Begins the shutdown and waits briefly for in-flight calls.
    pub async fn stop(mut self) {
        self.begin_shutdown();
        if tokio::time::timeout(DRAIN_TIMEOUT, self.connections.recv())
            .await
            .is_err()
        {
            tracing::info!("closing connections with calls still in progress");
        }
    }
}

/// Spawns a connection's calls. They can outlive the connection, because each learns of the close at its own wakeup.
#[derive(Clone, Debug)]
struct Spawner {
    placement: Arc<Placement>,
    alive: mpsc::Sender<Infallible>,
}

impl<F> hyper::rt::Executor<F> for Spawner
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, call: F) {
        // `map` rather than an `async` block, which would reserve space for the call twice.
        let alive = self.alive.clone();
        self.placement.begin(call.map(move |_| drop(alive)));
    }
}

/// Serves an HTTP/2 connection. After setting `is_closing`, the caller must poll this future again.
async fn serve_http2<F>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    handle: impl Fn(Request<Incoming>) -> F + Unpin,
    is_closing: &AtomicBool,
    limits: &ConnectionLimits,
    spawner: Spawner,
) -> hyper::Result<()>
where
    F: Future<Output = Result<Response<Body>, h2::Error>> + Send + 'static,
{
    let _charge = Charge::new(HTTP2_BYTES);
    let stream = TokioIo::new(Repaired::new(stream));
    let mut connection = http2::Builder::new(spawner)
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_concurrent_streams(limits.streams)
        .max_pending_accept_reset_streams(RESET_STREAMS_PENDING_MAX)
        .max_local_error_reset_streams(STREAM_ERRORS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .keep_alive_interval(limits.ping_interval)
        .keep_alive_timeout(limits.ping_timeout)
        .serve_connection(stream, service_fn(handle));
    let mut is_shut_down = false;
    poll_fn(|context| {
        if is_closing.load(Ordering::Relaxed) && !std::mem::replace(&mut is_shut_down, true) {
            Pin::new(&mut connection).graceful_shutdown();
        }
        Pin::new(&mut connection).poll(context)
    })
    .await
}

/// State shared by all connections of a listener.
#[derive(Clone)]
struct ListenerContext {
    protocols: Protocols,
    is_plain: bool,
    is_encrypted: bool,
    handlers: Handlers,
    limits: ConnectionLimits,
    closing: watch::Receiver<bool>,
    alive: mpsc::Sender<Infallible>,
}

async fn accept(listener: listen::Registered, shared: ListenerContext, runtimes: Runtimes) {
    let mut closing = shared.closing.clone();
    loop {
        let room = shared.handlers.limiter.wait_for_evictions();
        let _ = tokio::time::timeout(EVICTION_TIMEOUT, room).await;
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = closing.wait_for(|is_closing| *is_closing) => return,
        };
        match accepted {
            Ok(socket) => {
                let is_client = shared.protocols.are_for_clients();
                // Without a slot, the socket is dropped and closed here.
                if let Some(slot) = shared.handlers.limiter.take(socket.as_raw_fd(), is_client) {
                    if shared.is_encrypted {
                        slot.begin_handshake();
                    }
                    let placement = Placement::new(&runtimes);
                    placement.serve(handle_connection(
                        socket,
                        shared.clone(),
                        slot,
                        Arc::clone(&placement),
                    ));
                }
            }
            Err(error) => {
                shared.handlers.limiter.accept_failed(&error);
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Sets up and serves an accepted socket, starting on the connection's initial thread.
async fn handle_connection(
    socket: Socket,
    shared: ListenerContext,
    slot: Slot,
    placement: Arc<Placement>,
) {
    let _charge = shared.is_encrypted.then(|| Charge::new(TLS_BYTES));
    let opening = Box::pin(async {
        let mut closing = shared.closing.clone();
        tokio::select! {
            opened = tls::open(socket, &shared, &placement) => opened,
            _ = closing.wait_for(|is_closing| *is_closing) => None,
            () = slot.closing() => None,
        }
    });
    let Some(opened) = opening.await else {
        return;
    };
    slot.end_handshake();
    // Each stage is boxed, so that a connection uses memory only for its current one.
    if let Err(error) = Box::pin(serve(opened, shared, slot, placement)).await {
        tracing::debug!(error, "a connection ended with an error");
    }
}

async fn serve<S>(
    opened: Opened<S>,
    shared: ListenerContext,
    slot: Slot,
    placement: Arc<Placement>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Opened {
        stream,
        address,
        is_encrypted,
        certificate,
        ack_timeout,
    } = opened;
    let ListenerContext {
        protocols,
        handlers,
        limits,
        mut closing,
        alive,
        ..
    } = shared;
    let spawner = Spawner {
        placement: Arc::clone(&placement),
        alive: alive.clone(),
    };
    let slot = Arc::new(slot);
    let is_closing = closing.clone();
    let holds_lease = AtomicBool::new(false);
    let pace = leader_hint::Pace::default();
    let handle = |mut request: Request<Incoming>| {
        let route = is_grpc(&request).then(|| handlers.routes.route(request.uri().path()));
        let route = route.map(|route| route.on(address, &holds_lease));
        let method = route.map_or_else(|| small_http_call(&request), |route| Some(route.method));
        let is_brief = method.is_some_and(|method| method.is_brief);
        placement.expect(is_brief);
        if let Some(certificate) = &certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        if is_encrypted && route.is_none() {
            request.extensions_mut().insert(Encrypted);
        }
        if request.headers().contains_key(UPGRADE) {
            let held = (slot.begin_call(), Arc::clone(&slot), alive.clone());
            request
                .extensions_mut()
                .insert(UpgradeGuard(Arc::new(held)));
        }
        // REFUSED_STREAM tells the client that the call was not executed and is safe to retry elsewhere.
        if route.is_some_and(|route| route.is_refused || *is_closing.borrow()) {
            let refusal = h2::Error::from(h2::Reason::REFUSED_STREAM);
            return Either::Left(ready(Err(refusal)));
        }
        let ack_timeout = ack_timeout.clone();
        let call = slot.begin_call();
        let is_refused = slot.is_monitoring_only()
            && !is_for_monitoring(&request)
            && !(slot.serves_essential_calls && is_essential(request.uri().path()));
        let wants_hint = method.is_some_and(|method| method.is_short) && pace.count_call();
        let hint = wants_hint.then(|| {
            handlers
                .routes
                .with_leader_urls(&request, leader_hint::value)
        });
        let response = match is_refused {
            true => Either::Left(ready(refuse(&request))),
            false => Either::Right(respond(
                protocols, &handlers, route, is_brief, address, request,
            )),
        };
        Either::Right(response.map(move |mut response| {
            if let Some(hint) = hint.flatten().filter(|_| response.status().is_success()) {
                response.headers_mut().insert(leader_hint::HEADER, hint);
            }
            let reservation = response.extensions_mut().remove::<Reservation>();
            let memory = response.extensions_mut().remove::<StreamMemory>();
            if let Some(max) = response.extensions().get::<AckTimeout>() {
                ack_timeout.limit(*max);
            }
            Ok(response.map(|content: Content| Body {
                content: content.within(reservation, memory),
                _call: call,
            }))
        }))
    };
    let mut stream = Box::new(ReadAhead::new(stream));
    let must_close = AtomicBool::new(false);
    let connection = async {
        let is_http2 = poll_fn(|context| match must_close.load(Ordering::Relaxed) {
            true => Poll::Ready(Err(io::ErrorKind::Interrupted.into())),
            false => stream.poll_starts_with(context, authority::PREFACE),
        });
        let Ok(is_http2) = tokio::time::timeout(http1::IDLE_TIMEOUT, is_http2).await else {
            return Ok(());
        };
        if !is_http2? {
            return http1::serve(stream, &handle, &must_close).await;
        }
        let calls = Arc::clone(&slot);
        let stream = CoalescingWriter::new(stream, move || calls.calls());
        Ok(Box::pin(serve_http2(stream, &handle, &must_close, &limits, spawner)).await?)
    };
    tokio::pin!(connection);
    tokio::select! {
        result = connection.as_mut() => return result,
        _ = closing.wait_for(|is_closing| *is_closing) => {}
        () = slot.closing() => {}
        // A load balancer moves only new connections to another member.
        () = handlers.routes.until_clients_must_leave(), if protocols.are_for_clients() => {}
    }
    must_close.store(true, Ordering::Relaxed);
    tokio::select! {
        result = connection.as_mut() => result,
        () = Box::pin(slot.idle_for(IDLE_CLOSE_TIMEOUT)) => Ok(()),
    }
}

/// Returns the response for a client that is rejected for lack of memory or file descriptors.
fn refuse(request: &Request<Incoming>) -> Response<Content> {
    const REASON: &str =
        "this member has no file descriptors or memory left for more clients; see the server log";
    connection_limit::count_refusal();
    let status = with_reason(Status::unavailable(REASON), Reason::Unavailable);
    if is_grpc(request) {
        return status.into_http().map(Content::Http);
    }
    if is_rpc_path(request.uri().path()) {
        return CallError::from(status)
            .into_response(false)
            .map(Content::Http);
    }
    let mut refusal = Response::new(Content::Http(REASON.to_owned().boxed_unsync()));
    *refusal.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
    refusal
}

/// Passes a request to its handler. Only a gRPC call has a `route`.
fn respond(
    protocols: Protocols,
    handlers: &Handlers,
    route: Option<Route>,
    is_brief: bool,
    address: Option<SocketAddr>,
    request: Request<Incoming>,
) -> impl Future<Output = Response<Content>> + Send + use<> {
    let (paths, is_grpc_served) = match protocols {
        Protocols::All(paths) => (Some(paths), true),
        Protocols::Grpc => (None, true),
        Protocols::Http(paths) => (Some(paths), false),
    };
    if is_grpc_served && let Some(route) = route {
        let Handlers {
            routes,
            calls,
            slow_call,
            ..
        } = handlers;
        let response = grpc::respond(routes, calls, *slow_call, route, request);
        return Either::Left(response.map(|response| response.map(Content::Grpc)));
    }
    let response = match paths {
        Some(paths) => (handlers.http)(
            paths,
            RequestBody::wrap(request).map(|body| body.sent_from(address)),
        ),
        None => {
            let mut response = Response::new(UnsyncBoxBody::default());
            *response.status_mut() = http::StatusCode::NOT_FOUND;
            ready(response).boxed()
        }
    };
    // An HTTP/1 call runs in the task of its connection, which may be on the core thread.
    let moved = OptionFuture::from((!is_brief).then(core_thread::leave));
    let response = moved.then(|_| response);
    Either::Right(response.map(|response| response.map(Content::Http)))
}

/// Handles a gRPC call that bypasses the listeners: one from an in-memory connection or from within this process.
pub async fn handle_grpc<B>(
    routes: AuthInterceptor,
    calls: &Calls,
    slow_call: Option<Duration>,
    request: Request<B>,
) -> Response<impl hyper::body::Body<Data = Bytes, Error = tonic::Status> + use<B>>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let route = routes.route(request.uri().path());
    grpc::respond(&routes, calls, slow_call, route, request).await
}

fn is_grpc(request: &Request<Incoming>) -> bool {
    request.version() == Version::HTTP_2
        && request
            .headers()
            .get(http::header::CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Whether a monitoring-only connection may make this request: a gRPC health check, or a GET without an upgrade.
fn is_for_monitoring(request: &Request<Incoming>) -> bool {
    if is_grpc(request) {
        return request.uri().path() == "/grpc.health.v1.Health/Check";
    }
    request.method() == Method::GET && !request.headers().contains_key(UPGRADE)
}

/// Whether the RPC at a gRPC or HTTP path may keep or end a hold.
fn is_essential(path: &str) -> bool {
    table::method_at(rpc_at(path).unwrap_or(path)).is_essential
}

/// Returns the RPC of a plain HTTP call of `baton.v1`, unless its body may be long to read and parse.
fn small_http_call(request: &Request<Incoming>) -> Option<row::Method> {
    let (path, length) = (request.uri().path(), request.body().size_hint().exact()?);
    if !path.starts_with("/v1/") || length > BRIEF_BYTES || request.headers().contains_key(UPGRADE)
    {
        return None;
    }
    rpc_at(path).map(table::method_at)
}

/// Returns the gRPC path of the RPC, or batch of RPCs, at an HTTP path.
fn rpc_at(path: &str) -> Option<&'static str> {
    let path = path.strip_suffix("/batch").unwrap_or(path);
    // The generator sorts the paths.
    let at = HTTP_PATHS.binary_search_by_key(&path, |(http, _)| http);
    Some(HTTP_PATHS[at.ok()?].1)
}

/// A response body. The call counts as in progress until the body is dropped.
struct Body {
    content: Content,
    _call: CallInProgress,
}

enum Content {
    Grpc(grpc::Counted),
    Http(UnsyncBoxBody<Bytes, Infallible>),
    Budgeted(BudgetedBody),
    Stream(BudgetedStream),
}

impl Content {
    /// Makes the body hold its `reservation` until it is written, and give up that or the `memory`
    /// of a stream if the client stops reading.
    fn within(self, reservation: Option<Reservation>, memory: Option<StreamMemory>) -> Self {
        match (reservation, memory) {
            (Some(reservation), _) => Self::Budgeted(BudgetedBody::new(self.boxed(), reservation)),
            (None, Some(memory)) => Self::Stream(BudgetedStream::new(self.boxed(), memory)),
            (None, None) => self,
        }
    }

    fn boxed(self) -> tonic::body::Body {
        match self {
            Self::Grpc(body) => tonic::body::Body::new(body),
            Self::Http(body) => tonic::body::Body::new(body),
            Self::Budgeted(body) => tonic::body::Body::new(body),
            Self::Stream(body) => tonic::body::Body::new(body),
        }
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        match &mut self.get_mut().content {
            Content::Grpc(body) => Pin::new(body).poll_frame(context),
            Content::Budgeted(body) => Pin::new(body).poll_frame(context),
            Content::Stream(body) => Pin::new(body).poll_frame(context),
            Content::Http(body) => Pin::new(body)
                .poll_frame(context)
                .map_err(|never| match never {}),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Grpc(body) => body.is_end_stream(),
            Content::Http(body) => body.is_end_stream(),
            Content::Budgeted(body) => body.is_end_stream(),
            Content::Stream(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Grpc(body) => body.size_hint(),
            Content::Http(body) => body.size_hint(),
            Content::Budgeted(body) => body.size_hint(),
            Content::Stream(body) => body.size_hint(),
        }
    }
}

/// Returns the value of header or trailer `name`, if it is visible ASCII.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests;
