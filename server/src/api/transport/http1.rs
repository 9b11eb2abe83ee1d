//! Serves HTTP/1 connections, and frees hyper's state while they wait.
//!
//! hyper keeps two 8 KiB buffers per connection, and the two connections of an SDK session nearly
//! always wait: for the next renewal, or for the next message of a stream. Without those buffers, a
//! session with TLS takes 49 KiB on its member ("Sessions" in `docs/benchmarks.md`). They would add
//! 32 KiB, which is 625 MiB at the tested 20,000 sessions, and a member would admit 40% fewer.
//!
//! So a connection leaves hyper once a request is fully read and everything written is flushed. The
//! remaining chunks of a stream are written here, and the next request gets a new instance of
//! hyper, which does all parsing. `tests/keep_alive.rs` checks what this assumes of hyper.

use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use batond_base::client_capacity::{Charge, HTTP1_REQUEST_BYTES};
use bytes::Bytes;
use futures_util::TryFutureExt;
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{Method, Request, Response, StatusCode, Version};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, sleep};
use tower::BoxError;

use super::Body;
use super::read_ahead::ReadAhead;
use crate::api::http::BodyRead;

/// Time after which a connection is closed without a request. nginx and AWS ALB reuse a connection
/// for 60 s, and fail a request that crosses the close. hyper counts this time towards the next
/// request's head.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Timeout for closing a connection. A TLS shutdown writes, so it blocks if the client does not read.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// The ready chunks of a stream are combined into writes of about this size.
const WRITE_BYTES: usize = 64 << 10;
/// Maximum size of a read. hyper doubles its buffer whenever a read fills it, and would take over
/// 400 KiB for each connection that sends a large body, even a refused one.
const READ_BYTES: usize = 24 << 10;

/// hyper's progress with a response, as its body and the socket observe it.
#[derive(Default)]
struct Progress {
    phase: Phase,
    /// hyper has nothing to do after this response.
    can_leave: bool,
    /// The request has a safe method, such as GET, and no body.
    is_read: bool,
    /// The client's EOF was hidden from hyper, which must therefore be polled again.
    has_hidden_eof: bool,
    /// hyper has flushed the socket since it last got something to write.
    is_flushed: bool,
    /// The body that hyper dropped in [`Phase::Streaming`].
    rest: Option<Box<Body>>,
}

impl Progress {
    /// Whether to hide the client's EOF, at which hyper would abandon the response. A probe such as
    /// `nc -N` closes its sending side early. Other calls and all streams must end with the client.
    fn hides_eof(&self) -> bool {
        self.is_read
            && match self.phase {
                Phase::Busy => true,
                Phase::Streaming => false,
                Phase::Complete => !self.is_flushed,
            }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// The connection must stay with hyper.
    #[default]
    Busy,
    /// A chunked response waits for its next chunk.
    Streaming,
    /// The response has ended.
    Complete,
}

/// Serves requests until the connection ends. After setting `is_closing`, the caller must poll this future again.
pub(super) async fn serve<S, F>(
    stream: Box<ReadAhead<S>>,
    handle: &(impl Fn(Request<Incoming>) -> F + Sync),
    is_closing: &AtomicBool,
) -> Result<(), BoxError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Result<Response<Body>, h2::Error>> + Send,
{
    let progress = Arc::default();
    let mut socket = TrackedSocket { stream, progress };
    let mut idle = pin!(sleep(IDLE_TIMEOUT));
    loop {
        socket = match Box::pin(serve_with_hyper(socket, handle, is_closing)).await? {
            Some(socket) => socket,
            None => return Ok(()),
        };
        let rest = std::mem::take(&mut *socket.progress.lock()).rest;
        if let Some(body) = rest {
            write_chunks(&mut socket.stream, body).await?;
        }
        idle.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
        let has_request = poll_fn(|context| {
            if is_closing.load(Ordering::Relaxed) {
                return Poll::Ready(Ok(false));
            }
            match socket.stream.poll_fill(context, 1) {
                Poll::Pending => idle.as_mut().poll(context).map(|()| Ok(false)),
                filled => filled,
            }
        });
        if !has_request.await? {
            let shutdown = tokio::time::timeout(SHUTDOWN_TIMEOUT, socket.shutdown());
            return Ok(Box::pin(shutdown).await??);
        }
    }
}

/// Returns the socket once the connection can leave hyper, or `None` if it has ended or was upgraded.
async fn serve_with_hyper<S, F>(
    socket: TrackedSocket<S>,
    handle: &(impl Fn(Request<Incoming>) -> F + Sync),
    is_closing: &AtomicBool,
) -> hyper::Result<Option<TrackedSocket<S>>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Result<Response<Body>, h2::Error>> + Send,
{
    let _charge = Charge::new(HTTP1_REQUEST_BYTES);
    let progress = Arc::clone(&socket.progress);
    let service = service_fn(|mut request| {
        let track = track(&mut request, Arc::clone(&progress));
        handle(request).map_ok(track)
    });
    // Clients written in C look for the names of headers as Go writes them.
    let mut connection = Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(socket), service)
        .with_upgrades();
    let mut is_shut_down = false;
    let can_leave = poll_fn(|context| {
        if is_closing.load(Ordering::Relaxed) && !std::mem::replace(&mut is_shut_down, true) {
            Pin::new(&mut connection).graceful_shutdown();
        }
        let polled = Pin::new(&mut connection).poll(context);
        let mut progress = progress.lock();
        if !progress.hides_eof() && std::mem::take(&mut progress.has_hidden_eof) {
            context.waker().wake_by_ref();
        }
        let is_waiting = progress.phase != Phase::Busy && progress.is_flushed;
        match polled.is_pending() && progress.can_leave && is_waiting {
            true => Poll::Ready(Ok(true)),
            false => polled.map_ok(|()| false),
        }
    });
    if !can_leave.await? {
        return Ok(None);
    }
    Ok(connection.into_parts().map(|parts| {
        let mut socket = parts.io.into_inner();
        socket.stream.unread(&parts.read_buf);
        socket
    }))
}

/// Records the start of a request. The returned function makes the response report its progress.
/// The connection can then leave hyper, unless hyper has more to do: to skip the rest of the
/// request body, or to close or upgrade the connection.
fn track(
    request: &mut Request<Incoming>,
    progress: Arc<Mutex<Progress>>,
) -> impl FnOnce(Response<Body>) -> Response<TrackedBody> + use<> {
    let (is_empty, read) = (request.body().is_end_stream(), BodyRead::default());
    *progress.lock() = Progress {
        is_read: is_empty && request.method().is_safe(),
        ..Progress::default()
    };
    let mut options = request.headers().get_all(CONNECTION).iter();
    let is_ordinary = request.version() == Version::HTTP_11
        && [Method::GET, Method::POST].contains(request.method())
        && options.all(|it| it.as_bytes().eq_ignore_ascii_case(b"keep-alive"));
    request.extensions_mut().insert(read.clone());
    move |response| {
        let headers = response.headers();
        let can_leave =
            is_ordinary && (is_empty || read.is_complete()) && !headers.contains_key(CONNECTION);
        let is_chunked = response.status() == StatusCode::OK
            && !headers.contains_key(CONTENT_LENGTH)
            && response.body().size_hint().exact().is_none();
        {
            let mut progress = progress.lock();
            (progress.can_leave, progress.is_flushed) = (can_leave, false);
            // An upgraded connection keeps this socket.
            progress.is_read &= response.status() != StatusCode::SWITCHING_PROTOCOLS;
        }
        response.map(|body| TrackedBody {
            body: Some(body),
            is_chunked,
            progress,
        })
    }
}

/// Writes the rest of a chunked response. Fails as soon as the client disconnects.
async fn write_chunks<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut ReadAhead<S>,
    body: Box<Body>,
) -> Result<(), BoxError> {
    let (mut body, mut output, mut written) = (Some(body), Vec::new(), 0);
    poll_fn(|context| {
        if stream.poll_fill(context, 1)? == Poll::Ready(false) {
            return Poll::Ready(Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()));
        }
        loop {
            let mut is_waiting = false;
            while let Some(frames) = body.as_mut().filter(|_| output.len() < WRITE_BYTES) {
                match Pin::new(frames).poll_frame(context)? {
                    Poll::Ready(Some(frame)) => {
                        // An empty chunk would end the response.
                        if let Some(data) = frame.data_ref().filter(|data| !data.is_empty()) {
                            put_chunk(&mut output, data)?;
                        }
                    }
                    Poll::Ready(None) => {
                        put_chunk(&mut output, &[])?;
                        body = None;
                    }
                    Poll::Pending => {
                        is_waiting = true;
                        break;
                    }
                }
            }
            while written < output.len() {
                match ready!(Pin::new(&mut *stream).poll_write(context, &output[written..]))? {
                    0 => return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into())),
                    count => written += count,
                }
            }
            (output, written) = (Vec::new(), 0);
            ready!(Pin::new(&mut *stream).poll_flush(context))?;
            match body {
                None => return Poll::Ready(Ok(())),
                Some(_) if is_waiting => return Poll::Pending,
                Some(_) => {}
            }
        }
    })
    .await
}

fn put_chunk(output: &mut Vec<u8>, data: &[u8]) -> io::Result<()> {
    const FRAMING_BYTES_MAX: usize = 20;
    output.reserve(data.len() + FRAMING_BYTES_MAX);
    write!(output, "{:X}\r\n", data.len())?;
    output.extend_from_slice(data);
    output.extend_from_slice(b"\r\n");
    Ok(())
}

/// A response body that updates [`Progress`].
struct TrackedBody {
    /// `None` only while it is dropped.
    body: Option<Body>,
    is_chunked: bool,
    progress: Arc<Mutex<Progress>>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        let body = self.body.as_mut().expect("not dropped");
        let polled = Pin::new(body).poll_frame(context);
        if self.is_chunked {
            let mut progress = self.progress.lock();
            match polled {
                Poll::Pending => progress.phase = Phase::Streaming,
                Poll::Ready(_) => (progress.phase, progress.is_flushed) = (Phase::Busy, false),
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().expect("not dropped").is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().expect("not dropped").size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        let mut progress = self.progress.lock();
        progress.is_flushed = false;
        match progress.phase {
            Phase::Streaming if progress.can_leave => {
                progress.rest = self.body.take().map(Box::new)
            }
            _ => progress.phase = Phase::Complete,
        }
    }
}

/// A socket that updates [`Progress`]. hyper flushes it only when its own buffer is empty.
struct TrackedSocket<S> {
    stream: Box<ReadAhead<S>>,
    progress: Arc<Mutex<Progress>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for TrackedSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let stream = Pin::new(&mut self.stream);
        let read = if buffer.remaining() <= READ_BYTES {
            ready!(stream.poll_read(context, buffer))
        } else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(READ_BYTES));
            let read = ready!(stream.poll_read(context, &mut part));
            let length = part.filled().len();
            buffer.advance(length);
            read
        };
        let is_eof = match &read {
            Ok(()) => buffer.filled().len() == before,
            // A TLS client has closed the connection without `close_notify`.
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        if is_eof {
            let mut progress = self.progress.lock();
            progress.has_hidden_eof = progress.hides_eof();
            if progress.has_hidden_eof {
                return Poll::Pending;
            }
        }
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TrackedSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.progress.lock().is_flushed = false;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.progress.lock().is_flushed = flushed.is_ready();
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.progress.lock().is_flushed = false;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
