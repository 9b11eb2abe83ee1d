//! The gRPC peer transport, which multiplexes frame streams over HTTP/2.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::peer_client::PeerClient;
use baton_proto::peer::peer_server::{Peer, PeerServer};
use baton_proto::peer::{Frame, Hello, Purpose, frame};
use batond_base::tls::{self, Tls};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};

use super::tls::Connector;
use super::traffic::Traffic;
use super::{FRAMES_BUFFERED, PeerNet, PeerStream, REMOVED, round_trip_max};

/// Maximum frame size. Snapshot chunks and entry batches are far smaller, but a single entry with the largest allowed
/// request may not be.
const FRAME_BYTES_MAX: usize = 512 << 20;

/// The real network.
#[derive(Clone)]
pub struct GrpcNet {
    connector: Connector,
    round_trip_max: Duration,
    proxies: Arc<BTreeMap<String, String>>,
    channels: Arc<Mutex<BTreeMap<(String, TrafficClass), Channel>>>,
}

/// A traffic class. Each has its own connection, so that heartbeats do not queue behind bulk data on a slow link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TrafficClass {
    Control,
    Bulk,
}

impl TrafficClass {
    fn of(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Append | Purpose::Snapshot => Self::Bulk,
            Purpose::Calls | Purpose::Renewals | Purpose::Heartbeats | Purpose::Offer => {
                Self::Control
            }
        }
    }

    /// Returns the keepalive interval and timeout. An unresponsive peer may be dead, or its reply may be queued behind other
    /// data on the link.
    fn keep_alive(self, round_trip_max: Duration) -> (Duration, Duration) {
        match self {
            Self::Control => (Duration::from_secs(1), round_trip_max * 3 / 2),
            Self::Bulk => (Duration::from_secs(2), round_trip_max * 10),
        }
    }
}

impl GrpcNet {
    /// Creates the transport, with timeouts derived from `election_timeout`. `tls` is used for https URLs.
    pub fn new(election_timeout: Duration, tls: Option<Arc<Tls>>) -> Self {
        let round_trip_max = round_trip_max(election_timeout);
        Self {
            connector: Connector::new(round_trip_max, tls),
            round_trip_max,
            proxies: Arc::default(),
            channels: Arc::default(),
        }
    }

    /// Sets the URLs to dial in place of some peer URLs.
    #[must_use]
    pub fn with_proxies(mut self, proxies: BTreeMap<String, String>) -> Self {
        self.proxies = Arc::new(proxies);
        self
    }

    /// Returns the URL to dial in order to reach `url`.
    fn dialed<'a>(&'a self, url: &'a str) -> &'a str {
        self.proxies.get(url).map_or(url, String::as_str)
    }

    fn channel(&self, url: &str, load: TrafficClass) -> io::Result<Channel> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(&(url.to_owned(), load)) {
            return Ok(channel.clone());
        }
        let (interval, timeout) = load.keep_alive(self.round_trip_max);
        let (connector, uri) = self.connector.to(self.dialed(url))?;
        let endpoint = Endpoint::from(uri)
            // Allow for the TLS handshake, which takes up to two more round trips.
            .connect_timeout(3 * self.round_trip_max)
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(16 << 20)
            .http2_keep_alive_interval(interval)
            .keep_alive_timeout(timeout);
        let channel = endpoint.connect_with_connector_lazy(connector);
        channels.insert((url.to_owned(), load), channel.clone());
        Ok(channel)
    }

    /// Opens a stream, but gives up on a DNS lookup before the callers' timeouts of at least two
    /// round trips would hide the cause. The lookup continues, for the next attempt.
    async fn open_unless_unresolved(&self, url: &str, hello: Hello) -> io::Result<PeerStream> {
        let lookup_timeout = || self.connector.lookup_timeout(self.dialed(url));
        let mut opening = std::pin::pin!(self.open_one(url, hello));
        match tokio::time::timeout(self.round_trip_max * 3 / 2, &mut opening).await {
            // The channel may report the timeout of a dial that an earlier attempt has started.
            Ok(Err(error)) if error.kind() == io::ErrorKind::Other => {
                Err(lookup_timeout().unwrap_or(error))
            }
            Ok(opened) => opened,
            Err(_) => match lookup_timeout() {
                Some(error) => Err(error),
                None => opening.await,
            },
        }
    }

    async fn open_one(&self, url: &str, hello: Hello) -> io::Result<PeerStream> {
        let class = TrafficClass::of(hello.purpose());
        let mut client = PeerClient::new(self.channel(url, class)?)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX);
        let (tx, outgoing) = mpsc::channel(FRAMES_BUFFERED);
        let first = Frame {
            kind: Some(frame::Kind::Hello(hello)),
        };
        let _ = tx.send(first).await;
        let traffic = Traffic::with(hello.to);
        let sent = traffic.clone();
        let response = client
            .stream(ReceiverStream::new(outgoing).inspect(move |frame| sent.sent(frame)))
            .await
            .map_err(|status| {
                // A refusal can come from another server that has taken over the peer's address. That connection is healthy, so
                // only a new channel resolves the name again. Open streams keep the old connection.
                if status.source().is_none() {
                    self.channels.lock().remove(&(url.to_owned(), class));
                }
                let kind = match status.code() {
                    Code::PermissionDenied => REMOVED,
                    _ if is_connection_refused(&status) => io::ErrorKind::ConnectionRefused,
                    _ => io::ErrorKind::Other,
                };
                io::Error::new(kind, reason(&status))
            })?;
        let incoming = response.into_inner();
        Ok(PeerStream {
            tx,
            rx: until_error(incoming, traffic),
        })
    }
}

/// Iterates over an error's sources, ending with the root cause.
fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |error| (**error).source())
}

/// Whether the OS refused the connection. No other error kind is propagated: a rejected certificate also has the kind
/// [`REMOVED`], which this member must not mistake for its removal.
fn is_connection_refused(status: &Status) -> bool {
    let io_errors = causes(status).filter_map(|cause| cause.downcast_ref::<io::Error>());
    io_errors
        .last()
        .is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Returns the root cause of a failure, or the status message if there is none.
fn reason(status: &Status) -> String {
    causes(status).last().map_or_else(
        || status.message().to_owned(),
        |cause| tls::explain(cause.to_string()),
    )
}

fn until_error(incoming: Streaming<Frame>, traffic: Traffic) -> BoxStream<'static, Frame> {
    // Boxed, because it moves with every frame.
    futures_util::stream::unfold(Box::new(incoming), |mut incoming| async move {
        let frame = incoming.message().await.ok()??;
        Some((frame, incoming))
    })
    .inspect(move |frame| traffic.received(frame))
    .boxed()
}

impl PeerNet for GrpcNet {
    fn open(&self, urls: Vec<String>, hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
        let net = self.clone();
        async move {
            let mut last = io::Error::other("the member has no peer URL");
            for url in urls {
                match net.open_unless_unresolved(&url, hello).await {
                    Ok(stream) => return Ok(stream),
                    Err(error) => last = error,
                }
            }
            Err(last)
        }
        .boxed()
    }

    fn round_trip_max(&self) -> Duration {
        self.round_trip_max
    }

    fn tls_rejection(&self, url: &str) -> BoxFuture<'static, Option<String>> {
        let dialed = self.dialed(url).to_owned();
        self.connector.clone().rejection(dialed).boxed()
    }
}

/// Callback for an inbound stream and its `Hello`.
pub type Accept = Arc<dyn Fn(Hello, PeerStream) -> io::Result<()> + Send + Sync>;

struct Service {
    accept: Accept,
}

#[tonic::async_trait]
impl Peer for Service {
    type StreamStream = BoxStream<'static, Result<Frame, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let mut incoming = request.into_inner();
        let Some(Frame {
            kind: Some(frame::Kind::Hello(hello)),
        }) = incoming.message().await?
        else {
            return Err(Status::invalid_argument(
                "the first frame of a peer stream must be Hello",
            ));
        };
        let (tx, outgoing) = mpsc::channel(FRAMES_BUFFERED);
        let traffic = Traffic::with(hello.from);
        let stream = PeerStream {
            tx,
            rx: until_error(incoming, traffic.clone()),
        };
        (self.accept)(hello, stream).map_err(|refusal| match refusal.kind() {
            REMOVED => Status::permission_denied(refusal.to_string()),
            _ => Status::failed_precondition(refusal.to_string()),
        })?;
        let outgoing = ReceiverStream::new(outgoing).inspect(move |frame| traffic.sent(frame));
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }
}

/// The gRPC service that hands streams of other members to `accept`.
pub fn serve(accept: Accept) -> PeerServer<impl Peer> {
    PeerServer::new(Service { accept })
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX)
}

/// Error message for clients that connect to the peer port.
pub const NOT_FOR_CLIENTS: &str = "this is the peer port, which serves only cluster members: connect to the client port, 2379 by default";
