//! An HTTP/2 connection that tracks whether a request was sent, which decides whether a retry is safe.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use baton_trust::dns::Resolver;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::{HeaderName, HeaderValue, USER_AGENT};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::body::Body;

use crate::address::{Address, Target};
use crate::peers::{FailedPeers, Peer};
use crate::preface::PrefaceStream;
use crate::{Error, Options, platform, tls};

/// HTTP/2 flow control window of each stream, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;
/// HTTP/2 flow control window of the whole connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;

const TOKEN: HeaderName = HeaderName::from_static("token");
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");
const CLIENT_API_VERSION: HeaderName = HeaderName::from_static("client-api-version");
/// The etcd API version that the client reports. It appears in the server's metrics.
const API_VERSION: HeaderValue = HeaderValue::from_static("3.7");
const AGENT: HeaderValue =
    HeaderValue::from_static(concat!("baton-client/", env!("CARGO_PKG_VERSION")));

type Opened = Result<SendRequest<Body>, String>;

/// A user-supplied transport that replaces the built-in TCP, Unix socket and TLS dialing.
pub(crate) type Connector = Box<dyn Fn(&Address) -> BoxFuture<'static, Opened> + Send + Sync>;

/// Builds a connector that runs HTTP/2 over the streams that `connect` opens.
pub(crate) fn connector<S, F>(
    options: &Options,
    connect: impl Fn(&str) -> F + Send + Sync + 'static,
) -> Connector
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
{
    let options = options.clone();
    Box::new(move |address| {
        let (stream, options) = (connect(&address.text), options.clone());
        async move {
            let stream = stream.await.map_err(|error| error.to_string())?;
            handshake(&options, stream).await
        }
        .boxed()
    })
}

/// Opens connections to endpoints.
pub(crate) struct Dialer {
    options: Arc<Options>,
    tls: tls::Ready,
    connector: Option<Connector>,
    resolver: Resolver,
    /// The hosts that the next dial looks up in the background.
    new_hosts: Mutex<Vec<String>>,
}

impl Dialer {
    /// # Errors
    /// [`Error::Invalid`] if a certificate or key cannot be parsed.
    pub(crate) fn new(
        options: Arc<Options>,
        source: Option<tls::Source>,
        connector: Option<Connector>,
    ) -> Result<Self, Error> {
        let tls = tls::Ready::new(options.tls.clone(), source)?;
        Ok(Self {
            options,
            tls,
            connector,
            resolver: Resolver::default(),
            new_hosts: Mutex::default(),
        })
    }

    /// Fails if `address` needs TLS, and neither this build nor a custom transport provides it.
    pub(crate) fn check(&self, address: &Address) -> Result<(), Error> {
        match address.tls && self.connector.is_none() {
            true => tls::require(format_args!("cannot connect to {address}")),
            false => Ok(()),
        }
    }

    /// Has the next dial also look up `address`, so that a failover to it does not depend on DNS.
    pub(crate) fn prepare(&self, address: &Address) {
        if let (Target::Tcp { host, .. }, None) = (&address.target, &self.connector) {
            self.new_hosts.lock().push(host.clone());
        }
    }

    /// Describes an attempt to connect to `address` that has not ended within `limit`.
    pub(crate) fn timeout_error(&self, address: &Address, limit: Duration) -> String {
        match self.resolver.timeout_error(&address.host) {
            Some(error) => format!("{address}: {error} after {limit:?}"),
            None => format!("{address}: connection timed out after {limit:?}"),
        }
    }

    /// Connects to `address` within `connect_timeout`.
    ///
    /// # Errors
    /// A human-readable description of the failure.
    pub(crate) async fn open(
        &self,
        address: Arc<Address>,
        failed: &FailedPeers,
    ) -> Result<Connection, String> {
        let limit = self.options.connect_timeout;
        match tokio::time::timeout(limit, self.dial(&address, failed)).await {
            Ok(Ok((send, peer))) => Ok(Connection {
                send,
                address,
                peer,
            }),
            Ok(Err(error)) => Err(format!("{address}: {error}")),
            Err(_) => Err(self.timeout_error(&address, limit)),
        }
    }

    async fn dial(
        &self,
        address: &Address,
        failed: &FailedPeers,
    ) -> Result<(SendRequest<Body>, Option<Peer>), String> {
        if let Some(connector) = &self.connector {
            return Ok((connector(address).await?, None));
        }
        match &address.target {
            Target::Tcp { host, port } => {
                for new in std::mem::take(&mut *self.new_hosts.lock()) {
                    self.resolver.prefetch(&new);
                }
                let connect = |resolved| connect_tcp(resolved, *port, failed);
                let connected = self.resolver.dial(host, connect).await;
                let (stream, peer) = connected.map_err(|error| error.to_string())?;
                let send = self.secure(stream, address).await?;
                failed.remove(peer);
                Ok((send, Some(peer)))
            }
            Target::Unix(path) => {
                let stream = platform::connect_unix(path)
                    .await
                    .map_err(|error| error.to_string())?;
                Ok((self.secure(stream, address).await?, None))
            }
        }
    }

    async fn secure(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: &Address,
    ) -> Opened {
        if !address.tls {
            // A TLS server closes a plaintext connection, so add a hint to the error.
            let opened = handshake(&self.options, stream).await;
            return opened
                .map_err(|why| format!("{why} (if the server uses TLS, use https://HOST:PORT)"));
        }
        let stream = self.tls.connect(stream, &address.host).await?;
        handshake(&self.options, stream).await
    }
}

/// Connects to the first address that accepts. Each address counts as failed from the start of its attempt,
/// so that an attempt that hangs and is canceled leaves it marked.
async fn connect_tcp(
    mut resolved: Vec<SocketAddr>,
    port: u16,
    failed: &FailedPeers,
) -> io::Result<(TcpStream, Peer)> {
    resolved.iter_mut().for_each(|it| it.set_port(port));
    let mut last = io::Error::other("could not resolve to any address");
    for peer in failed.order(resolved) {
        failed.insert(peer);
        match TcpStream::connect(peer.address).await {
            Ok(stream) => {
                // Disable Nagle's algorithm: requests are small and latency-sensitive.
                stream.set_nodelay(true)?;
                return Ok((stream, peer));
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

async fn handshake(
    options: &Options,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Opened {
    let (stream, preface) = PrefaceStream::new(stream);
    let opened = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        // Late responses to cancelled calls count towards this limit, which never resets.
        .max_local_error_reset_streams(None)
        .keep_alive_interval(options.keep_alive)
        .keep_alive_timeout(options.keep_alive_timeout)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(stream))
        .await;
    let opened = opened.map(|(send, connection)| {
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "connection closed");
            }
        });
        send
    });
    match preface.await {
        Ok(Err(why)) => Err(why),
        Ok(Ok(())) | Err(_) => opened.map_err(|error| error.to_string()),
    }
}

/// An open connection. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    send: SendRequest<Body>,
    address: Arc<Address>,
    /// `None` for a Unix socket or a user-supplied transport.
    pub(crate) peer: Option<Peer>,
}

impl Connection {
    /// Whether the connection no longer accepts requests.
    pub(crate) fn is_closed(&self) -> bool {
        self.send.is_closed()
    }
}

/// A transport error. It is the source of the [`tonic::Status`] that the call returns.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// No part of the request was sent, so it is safe to retry.
    #[error("the connection was closed before the request was sent")]
    NotSent(#[source] hyper::Error),
    /// The connection failed, and the server may have received the request.
    #[error("connection lost: {0}")]
    Broke(#[source] hyper::Error),
}

/// A connection for the generated gRPC clients in [`pb`](crate::pb), returned by [`Client::raw`](crate::Client::raw). It adds
/// the client's metadata to every request, including the auth token and whether a leader is required.
#[derive(Clone)]
pub struct Raw {
    pub(crate) connection: Connection,
    pub(crate) token: Option<HeaderValue>,
    pub(crate) require_leader: bool,
}

impl std::fmt::Debug for Raw {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Raw")
            .field("endpoint", &self.connection.address.text)
            .finish_non_exhaustive()
    }
}

impl tower::Service<http::Request<Body>> for Raw {
    type Response = http::Response<Incoming>;
    type Error = SendError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, SendError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), SendError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let address = &self.connection.address;
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.scheme = Some(address.scheme());
        parts.authority = Some(address.authority.clone());
        // Cannot fail: the path comes from the generated client, and the authority has been validated.
        *request.uri_mut() = http::Uri::from_parts(parts).unwrap_or_default();
        let headers = request.headers_mut();
        headers.insert(USER_AGENT, AGENT);
        headers.insert(CLIENT_API_VERSION, API_VERSION);
        if self.require_leader {
            headers.insert(REQUIRE_LEADER, HeaderValue::from_static("true"));
        }
        if let Some(token) = &self.token {
            headers.insert(TOKEN, token.clone());
        }
        let sent = self.connection.send.try_send_request(request);
        Box::pin(async move {
            sent.await.map_err(|mut error| {
                // hyper returns the request if and only if it never started sending it.
                if error.take_message().is_some() {
                    SendError::NotSent(error.into_error())
                } else {
                    SendError::Broke(error.into_error())
                }
            })
        })
    }
}
