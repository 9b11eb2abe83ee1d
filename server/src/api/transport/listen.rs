//! TCP and Unix listeners, and sockets that can migrate between runtimes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use batond_base::ack_timeout::ConnectionAckTimeout;
use batond_base::config::Url;
use batond_base::{core_thread, platform};
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpSocket, UnixSocket};
use tokio_util::either::Either;

use super::thread_placement::Placement;

/// Length of the accept queue, which the kernel caps at `somaxconn`. When a member fails, all its clients arrive at once.
const BACKLOG: i32 = 65_535;
/// Idle time before the first TCP keepalive probe, and the interval between probes.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// A bound socket. Once it [listens](Self::listen), the kernel queues connections until the server accepts them.
#[derive(Debug)]
pub struct Listener {
    socket: Bound,
    /// Whether plaintext connections are accepted.
    pub is_plain: bool,
    /// Whether TLS connections are accepted.
    pub is_encrypted: bool,
}

#[derive(Debug)]
enum Bound {
    /// The socket and its address, which is 0.0.0.0 even if the socket also accepts IPv6.
    Tcp(TcpListener, IpAddr),
    Unix(UnixListener, PathBuf),
}

/// Binds to `urls`, and listens.
///
/// # Errors
/// See [`reserve`].
pub fn bind(urls: &[Url], is_port_shared: bool) -> io::Result<Vec<Listener>> {
    let listeners = reserve(urls, is_port_shared)?;
    listeners.iter().try_for_each(Listener::listen)?;
    Ok(listeners)
}

/// Binds to `urls`, but refuses connections until [`Listener::listen`]. URLs that differ only in their use of TLS share a socket.
///
/// # Errors
/// An address is in use, is not local, or cannot be resolved or bound.
pub fn reserve(urls: &[Url], is_port_shared: bool) -> io::Result<Vec<Listener>> {
    let is_same = |a: &Url, b: &Url| {
        a.address() == b.address() && a.host_port().is_some() == b.host_port().is_some()
    };
    let firsts = urls.iter().enumerate().filter(|(at, url)| {
        let is_known = urls[..*at].iter().any(|other| is_same(other, url));
        !is_known
    });
    let listeners = firsts.map(|(_, url)| {
        let mut same = urls.iter().filter(|other| is_same(other, url));
        Ok(Listener {
            socket: bind_one(url, urls, is_port_shared)?,
            is_plain: same.clone().any(|url| !url.is_encrypted()),
            is_encrypted: same.any(Url::is_encrypted),
        })
    });
    listeners.collect()
}

fn bind_one(url: &Url, urls: &[Url], is_port_shared: bool) -> io::Result<Bound> {
    match url.host_port() {
        Some((host, port)) => {
            let address = resolve(host, port)?;
            // As in Go, 0.0.0.0 includes IPv6, unless the host lacks IPv6 or the port has an IPv6 listener of its own.
            let mut others = urls.iter().filter_map(Url::host_port);
            let is_dual_stack = address.ip() == Ipv4Addr::UNSPECIFIED
                && !others.any(|(host, other)| other == port && host.contains(':'));
            let listener = match is_dual_stack.then(|| bind_dual_stack(port, is_port_shared)) {
                Some(Ok(listener)) => listener,
                Some(Err(_)) | None => bind_tcp(address, is_port_shared)
                    .map_err(|error| explain(&error, "tcp", &address.to_string()))?,
            };
            Ok(Bound::Tcp(listener, address.ip()))
        }
        None => {
            let path = PathBuf::from(url.address());
            bind_unix(&path)
                .map(|listener| Bound::Unix(listener, path))
                .map_err(|error| explain(&error, "unix", url.address()))
        }
    }
}

fn explain(error: &io::Error, network: &str, address: &str) -> io::Error {
    let text = match error.kind() {
        io::ErrorKind::AddrInUse => "address already in use. Stop the process that listens there, or choose another port in \
         --listen-client-urls, --listen-peer-urls and the advertised URLs"
            .to_owned(),
        io::ErrorKind::AddrNotAvailable => "cannot assign requested address".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    };
    io::Error::new(
        error.kind(),
        format!("listen {network} {address}: bind: {text}"),
    )
}

/// Resolves `host`, preferring the first IPv4 address as Go does.
fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    let unresolved = |cause: io::Error| {
        let text = format!("cannot resolve the listen host {host:?}: {cause}. Use an IP address");
        io::Error::new(cause.kind(), text)
    };
    let addresses = (host, port).to_socket_addrs().map_err(unresolved)?;
    addresses
        .min_by_key(SocketAddr::is_ipv6)
        .ok_or_else(|| unresolved(io::ErrorKind::NotFound.into()))
}

fn bind_tcp(address: SocketAddr, is_port_shared: bool) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    bind_socket(&socket, address, is_port_shared)
}

fn bind_dual_stack(port: u16, is_port_shared: bool) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    bind_socket(
        &socket,
        (Ipv6Addr::UNSPECIFIED, port).into(),
        is_port_shared,
    )
}

fn bind_socket(
    socket: &TcpSocket,
    address: SocketAddr,
    is_port_shared: bool,
) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    if is_port_shared {
        socket.set_reuseport(true)?;
    }
    socket.bind(address)?;
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

fn bind_unix(path: &PathBuf) -> io::Result<UnixListener> {
    // Remove a stale socket left by a killed process. As in etcd, this also silently unlinks the socket of a running one.
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let socket = UnixSocket::new_stream()?;
    socket.bind(path)?;
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

impl Listener {
    /// Starts to queue connections. Idempotent.
    ///
    /// # Errors
    /// Another socket has begun to listen at the address since this one was bound.
    pub fn listen(&self) -> io::Result<()> {
        let (socket, network) = match &self.socket {
            Bound::Tcp(listener, _) => (listener.as_fd(), "tcp"),
            Bound::Unix(listener, _) => (listener.as_fd(), "unix"),
        };
        let address = self.address()?;
        rustix::net::listen(socket, BACKLOG)
            .map_err(|error| explain(&error.into(), network, &address))
    }

    /// Returns the local address, including the assigned port if port 0 was requested.
    ///
    /// # Errors
    /// `getsockname` fails.
    pub fn address(&self) -> io::Result<String> {
        match &self.socket {
            Bound::Tcp(listener, ip) => {
                Ok(SocketAddr::new(*ip, listener.local_addr()?.port()).to_string())
            }
            Bound::Unix(_, path) => Ok(path.display().to_string()),
        }
    }

    /// Returns the URL of [`address`](Self::address): the plaintext one, if both kinds of connection are accepted.
    ///
    /// # Errors
    /// `getsockname` fails.
    pub fn url(&self) -> io::Result<Url> {
        let scheme = match (&self.socket, self.is_plain) {
            (Bound::Tcp(..), true) => "http",
            (Bound::Tcp(..), false) => "https",
            (Bound::Unix(..), true) => "unix",
            (Bound::Unix(..), false) => "unixs",
        };
        Url::parse(&format!("{scheme}://{}", self.address()?)).map_err(io::Error::other)
    }

    /// Registers the listener with the current runtime.
    pub(super) fn register(self) -> io::Result<Registered> {
        match self.socket {
            Bound::Tcp(listener, _) => {
                tokio::net::TcpListener::from_std(listener).map(Registered::Tcp)
            }
            Bound::Unix(listener, path) => tokio::net::UnixListener::from_std(listener)
                .map(|listener| Registered::Unix(listener, path)),
        }
    }
}

/// A listener registered with a runtime.
pub(super) enum Registered {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener, PathBuf),
}

/// A socket registered with a runtime.
type Registration = Either<tokio::net::TcpStream, tokio::net::UnixStream>;

/// A connection whose socket follows it from runtime to runtime.
pub(super) struct Stream {
    /// `None` if a migration failed.
    socket: Option<Registration>,
    pub(super) ack_timeout: ConnectionAckTimeout,
    /// The `TCP_USER_TIMEOUT` currently set on the socket.
    ack_timeout_millis: u32,
    placement: Arc<Placement>,
    /// The connection's migration count when the socket was last registered.
    moves: usize,
}

/// A connection that is not registered with any runtime.
pub(super) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// Returns the remote address, or `None` for a Unix socket.
    pub(super) fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => {
                let address = stream.peer_addr().ok()?;
                // A dual-stack socket maps IPv4 addresses to IPv6.
                Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
            }
            Self::Unix(_) => None,
        }
    }

    /// Registers the socket with the current runtime.
    pub(super) fn into_stream(self, placement: Arc<Placement>) -> io::Result<Stream> {
        Ok(Stream {
            socket: Some(self.register()?),
            ack_timeout: ConnectionAckTimeout::default(),
            ack_timeout_millis: 0,
            moves: placement.moves(),
            placement,
        })
    }

    fn register(self) -> io::Result<Registration> {
        core_thread::note_handoff();
        Ok(match self {
            Self::Tcp(stream) => Either::Left(tokio::net::TcpStream::from_std(stream)?),
            Self::Unix(stream) => Either::Right(tokio::net::UnixStream::from_std(stream)?),
        })
    }
}

impl Stream {
    /// Returns the socket, re-registering it with the current runtime if the connection has migrated.
    pub(super) fn socket(&mut self) -> io::Result<&mut Registration> {
        let moves = self.placement.moves();
        if self.moves != moves {
            self.moves = moves;
            let socket = match self.socket.take() {
                Some(Either::Left(stream)) => Socket::Tcp(stream.into_std()?),
                Some(Either::Right(stream)) => Socket::Unix(stream.into_std()?),
                None => return Err(io::ErrorKind::NotConnected.into()),
            };
            self.socket = Some(socket.register()?);
        }
        self.socket
            .as_mut()
            .ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Returns the socket for writing, after applying any change of the ACK timeout.
    fn out(&mut self) -> io::Result<Pin<&mut Registration>> {
        let millis = self.ack_timeout.millis_max();
        let has_changed = std::mem::replace(&mut self.ack_timeout_millis, millis) != millis;
        let socket = self.socket()?;
        if has_changed && let Either::Left(socket) = socket {
            // If the connection is already broken, the write reports the error.
            let _ = platform::set_ack_timeout(socket, millis);
        }
        Ok(Pin::new(socket))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(self.socket()?).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.out()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.out()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.socket()?).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.socket()?).poll_shutdown(context)
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Self::Tcp(stream) => stream.as_raw_fd(),
            Self::Unix(stream) => stream.as_raw_fd(),
        }
    }
}

impl Registered {
    pub(super) async fn accept(&self) -> io::Result<Socket> {
        match self {
            Self::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                // These calls fail if the client has already disconnected, which serving the connection will detect.
                let _ = stream.set_nodelay(true);
                let _ = sockopt::set_socket_keepalive(&stream, true);
                let _ = sockopt::set_tcp_keepidle(&stream, TCP_KEEPALIVE);
                let _ = sockopt::set_tcp_keepintvl(&stream, TCP_KEEPALIVE);
                stream.into_std().map(Socket::Tcp)
            }
            Self::Unix(listener, _) => {
                let (stream, _) = listener.accept().await?;
                stream.into_std().map(Socket::Unix)
            }
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        if let Self::Unix(_, path) = self {
            let _ = std::fs::remove_file(path);
        }
    }
}
