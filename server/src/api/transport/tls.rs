//! Connection setup: detects TLS by the first byte and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use batond_base::ack_timeout::ConnectionAckTimeout;
use batond_base::turns;
use rustix::net::RecvFlags;
use tokio::io::Interest;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::listen::{Socket, Stream};
use super::thread_placement::Placement;
use super::{ClientCertificate, ListenerContext};

/// Timeout for protocol detection and the TLS handshake. Same as in etcd.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// First byte of a TLS handshake record. No plaintext protocol starts with it.
const HANDSHAKE: u8 = 0x16;

/// A connection that is ready for requests.
pub(super) struct Opened<S = Either<Stream, Box<TlsStream<Stream>>>> {
    pub(super) stream: S,
    pub(super) address: Option<SocketAddr>,
    pub(super) is_encrypted: bool,
    /// The client's identity, if its certificate provides one.
    pub(super) certificate: Option<ClientCertificate>,
    pub(super) ack_timeout: ConnectionAckTimeout,
}

/// Sets up a connection. Logs the reason and returns `None` if it is rejected.
pub(super) async fn open(
    socket: Socket,
    shared: &ListenerContext,
    placement: &Arc<Placement>,
) -> Option<Opened> {
    let address = socket.peer();
    let opened = tokio::time::timeout(
        HANDSHAKE_TIMEOUT,
        handshake(socket, address, shared, placement),
    )
    .await;
    let timeout = || io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out");
    match opened.unwrap_or_else(|_| Err(timeout())) {
        Ok(opened) => Some(opened),
        Err(error) => {
            let tls = shared.handlers.tls.as_ref();
            let endpoint = tls.map_or("client", |tls| tls.endpoint());
            let address = address.map(|address| address.to_string());
            // Port probes connect without sending anything, so log these only at debug level.
            if matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::TimedOut
            ) {
                tracing::debug!("remote-addr" = address, %error, "rejected connection on {endpoint} endpoint");
            } else if let Some(untold) = tls.map_or(Some(0), |tls| tls.may_log_rejection()) {
                let untold = (untold > 0).then_some(untold);
                tracing::warn!("remote-addr" = address, %error, untold, "rejected connection on {endpoint} endpoint");
            }
            None
        }
    }
}

async fn handshake(
    socket: Socket,
    address: Option<SocketAddr>,
    shared: &ListenerContext,
    placement: &Arc<Placement>,
) -> io::Result<Opened> {
    let mut stream = socket.into_stream(Arc::clone(placement))?;
    if !shared.is_encrypted {
        return Ok(Opened::plain(stream, address));
    }
    if first_byte(&mut stream).await? != HANDSHAKE {
        if shared.is_plain {
            return Ok(Opened::plain(stream, address));
        }
        return Err(io::Error::other(
            "the connection does not begin with a TLS handshake",
        ));
    }
    let tls = shared.handlers.tls.as_ref();
    let tls = tls.ok_or_else(|| io::Error::other("no TLS certificate is configured"))?;
    let ip = address.map(|address| address.ip());
    let ack_timeout = stream.ack_timeout.clone();
    if shared.protocols.are_for_clients() {
        turns::for_handshake().await;
        // In a reconnect storm, the handshakes of clients that have given up would keep the others waiting until they give up too.
        if has_closed(&mut stream).await? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let (stream, name) = Box::pin(tls.accept(stream, ip)).await?;
    Ok(Opened {
        stream: Either::Right(Box::new(stream)),
        address,
        is_encrypted: true,
        certificate: name.map(|common_name| ClientCertificate { common_name }),
        ack_timeout,
    })
}

impl Opened {
    fn plain(stream: Stream, address: Option<SocketAddr>) -> Self {
        Self {
            ack_timeout: stream.ack_timeout.clone(),
            stream: Either::Left(stream),
            address,
            is_encrypted: false,
            certificate: None,
        }
    }
}

/// Whether the peer has closed a connection that has unread data.
async fn has_closed(stream: &mut Stream) -> io::Result<bool> {
    let ready = match stream.socket()? {
        Either::Left(stream) => stream.ready(Interest::READABLE).await,
        Either::Right(stream) => stream.ready(Interest::READABLE).await,
    };
    Ok(ready?.is_read_closed())
}

/// Waits for the first byte and returns it without consuming it.
async fn first_byte(stream: &mut Stream) -> io::Result<u8> {
    let mut byte = [0];
    let count = match stream.socket()? {
        Either::Left(stream) => stream.peek(&mut byte).await?,
        Either::Right(stream) => loop {
            stream.readable().await?;
            let peek = || Ok(rustix::net::recv(&*stream, &mut byte, RecvFlags::PEEK)?.1);
            match stream.try_io(Interest::READABLE, peek) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                peeked => break peeked?,
            }
        },
    };
    if count == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(byte[0])
}
