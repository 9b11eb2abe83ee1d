//! Dials peers, with TLS if their URL's scheme requires it.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use baton_trust::dns::Resolver;
use batond_base::config::Url;
use batond_base::tls::{Tls, explain};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::Uri;
use http::uri::Scheme;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tower::Service;

/// The host name that a certificate must have on a Unix socket.
const UNIX_SOCKET_HOST: &str = "localhost";

type Stream = Either<TcpStream, UnixStream>;

/// Interval for starting another concurrent connection attempt. The kernel retransmits a lost SYN after 1, 2 and 4 seconds,
/// which would delay noticing that a link has recovered.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(300);

/// Adapts the [`Resolver`] to hyper.
#[derive(Clone, Default)]
struct Names(Arc<Resolver>);

impl Service<Name> for Names {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = Arc::clone(&self.0);
        async move { Ok(resolver.resolve(name.as_str()).await?.into_iter()) }.boxed()
    }
}

/// Dials peers. Each connection uses the currently loaded certificates.
#[derive(Clone)]
pub(super) struct Connector {
    tcp: HttpConnector<Names>,
    names: Names,
    /// The Unix socket to use instead of TCP, if any.
    socket: Option<PathBuf>,
    /// Timeout for all attempts together. A single attempt gets half of it.
    timeout: Duration,
    tls: Option<Arc<Tls>>,
}

impl Connector {
    pub(super) fn new(round_trip_max: Duration, tls: Option<Arc<Tls>>) -> Self {
        let names = Names::default();
        let mut tcp = HttpConnector::new_with_resolver(names.clone());
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(round_trip_max));
        Self {
            tcp,
            names,
            timeout: 2 * round_trip_max,
            socket: None,
            tls,
        }
    }

    /// Returns a connector for a peer URL, and the URI to pass to it.
    ///
    /// # Errors
    /// `url` is not a valid peer URL.
    pub(super) fn to(&self, url: &str) -> io::Result<(Self, Uri)> {
        let invalid = |error: String| io::Error::new(io::ErrorKind::InvalidInput, error);
        let url = Url::parse(url).map_err(invalid)?;
        let socket = url.host_port().is_none().then(|| url.address().into());
        let uri = match (&socket, url.is_encrypted()) {
            (None, _) => url.to_string(),
            (Some(_), false) => format!("http://{UNIX_SOCKET_HOST}"),
            (Some(_), true) => format!("https://{UNIX_SOCKET_HOST}"),
        };
        let uri = uri.parse().map_err(|error| invalid(format!("{error}")))?;
        let connector = Self {
            socket,
            ..self.clone()
        };
        Ok((connector, uri))
    }

    /// Returns the error for a dial of `url` that has timed out, if a DNS lookup is the cause.
    pub(super) fn lookup_timeout(&self, url: &str) -> Option<io::Error> {
        let url = Url::parse(url).ok()?;
        self.names.0.timeout_error(url.host_port()?.0)
    }

    /// Dials `url`, and returns the reason if either side rejects the TLS handshake.
    pub(super) async fn rejection(self, url: String) -> Option<String> {
        let (mut connector, uri) = self.to(&url).ok()?;
        if uri.scheme() != Some(&Scheme::HTTPS) {
            return None;
        }
        let error = match connector.call(uri).await {
            Ok(stream) => {
                // In TLS 1.3, the server verifies the client's certificate after the client has completed its handshake.
                let mut stream = stream.into_inner();
                let _ = stream.shutdown().await;
                stream.read_u8().await.err()?
            }
            Err(error) => *error.downcast::<io::Error>().ok()?,
        };
        matches!(
            error.kind(),
            io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied
        )
        .then(|| explain(error.to_string()))
    }

    /// Races staggered connection attempts and returns the first that succeeds. Each resolves the
    /// name again, so a later attempt uses an address that a slow lookup has found.
    async fn connect_staggered(
        mut self,
        url: Uri,
    ) -> Result<TcpStream, <HttpConnector<Names> as Service<Uri>>::Error> {
        let mut attempts = FuturesUnordered::new();
        attempts.push(self.tcp.call(url.clone()));
        let started = Instant::now();
        loop {
            tokio::select! {
                biased;
                Some(reached) = attempts.next() => match reached {
                    Ok(stream) => return Ok(stream.into_inner()),
                    Err(error) if attempts.is_empty() => return Err(error),
                    Err(_) => {}
                },
                () = tokio::time::sleep(ATTEMPT_INTERVAL), if started.elapsed() < self.timeout / 2 => {
                    attempts.push(self.tcp.call(url.clone()));
                }
            }
        }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Either<Stream, Box<TlsStream<Stream>>>>;
    type Error = Box<dyn std::error::Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connector = self.clone();
        async move {
            let tls = connector.tls.clone();
            let stream = match &connector.socket {
                None => Either::Left(connector.connect_staggered(url.clone()).await?),
                Some(path) => Either::Right(UnixStream::connect(path).await?),
            };
            if url.scheme() != Some(&Scheme::HTTPS) {
                return Ok(TokioIo::new(Either::Left(stream)));
            }
            let tls = tls.ok_or_else(|| {
                io::Error::other("the peer URL requires TLS, but peer TLS is not configured")
            })?;
            let host = url.host().unwrap_or_default();
            let host = host.trim_start_matches('[').trim_end_matches(']');
            let stream = tls.connect(stream, host).await?;
            Ok(TokioIo::new(Either::Right(Box::new(stream))))
        }
        .boxed()
    }
}
