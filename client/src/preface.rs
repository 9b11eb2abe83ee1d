//! Waits for the server's first HTTP/2 bytes before a connection counts as established.
//!
//! A TLS 1.3 client finishes its handshake before the server has verified its certificate, and the kernel accepts connections
//! for a suspended server. Neither server sends any HTTP/2, and no request may be lost to them.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::tls;

/// Resolves when the server's first bytes arrive, or with the reason why the connection failed.
pub(crate) type Preface = oneshot::Receiver<Result<(), String>>;

/// A stream wrapper that reports the result of its first read.
pub(crate) struct PrefaceStream<S> {
    stream: S,
    /// `None` after the first read.
    report: Option<oneshot::Sender<Result<(), String>>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> PrefaceStream<S> {
    pub(crate) fn new(stream: S) -> (Self, Preface) {
        let (report, preface) = oneshot::channel();
        let report = Some(report);
        (Self { stream, report }, preface)
    }

    /// Reads once after an early write error. A server that rejects a connection closes it, so a write can fail before the
    /// client has read the reason.
    fn written<T>(
        &mut self,
        context: &mut Context<'_>,
        result: io::Result<T>,
    ) -> Poll<io::Result<T>> {
        if result.is_err() && self.report.is_some() {
            let mut byte = [0];
            ready!(Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut byte)))?;
        }
        Poll::Ready(result)
    }
}

/// Checks that the server's first byte can start an HTTP/2 frame.
fn check_first_byte(first: Option<u8>) -> Result<(), &'static str> {
    match first {
        // The high byte of the SETTINGS frame's length, which is always 0 because the frame is short.
        Some(0) => Ok(()),
        Some(_) => Err("the server does not speak HTTP/2, which the etcd API requires"),
        None => Err("the server closed the connection without responding"),
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for PrefaceStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if let Some(report) = self.report.take() {
            let first = buffer.filled().get(before);
            let _ = report.send(match &read {
                Ok(()) => check_first_byte(first.copied()).map_err(str::to_owned),
                Err(error) => Err(tls::explain(error)),
            });
        }
        Poll::Ready(read)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for PrefaceStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.written(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, bytes));
        self.written(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(context));
        self.written(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
