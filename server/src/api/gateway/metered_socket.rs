//! A WebSocket's connection, which charges the incomplete message that the library buffers.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;

use crate::api::upload::{Sender, Upload};

/// Maximum length of the header of a frame.
const HEADER_BYTES_MAX: usize = 14;

/// Fails a read with a [`Status`] if there is no memory for more input.
pub(super) struct MeteredSocket<S> {
    stream: S,
    upload: Upload,
    unparsed: Arc<Unparsed>,
}

/// The number of bytes that were read, and are not part of a complete message yet.
#[derive(Default)]
pub(super) struct Unparsed(AtomicUsize);

impl Unparsed {
    /// Stops counting a message that the library has returned.
    pub(super) fn remove_message(&self, length: usize) {
        let remove = |bytes: usize| bytes.saturating_sub(length + HEADER_BYTES_MAX);
        self.0.update(Relaxed, Relaxed, remove);
    }
}

impl<S> MeteredSocket<S> {
    pub(super) fn new(stream: S, sender: Sender) -> (Self, Arc<Unparsed>) {
        let unparsed = Arc::default();
        let socket = Self {
            stream,
            upload: Upload::new(sender),
            unparsed: Arc::clone(&unparsed),
        };
        (socket, unparsed)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (unparsed, before) = (self.unparsed.0.load(Relaxed), buffer.filled().len());
        let room = self.upload.grow_to(unparsed);
        room.map_err(|refusal| io::Error::other(Status::from(refusal)))?;
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let length = buffer.filled().len() - before;
        self.unparsed.0.fetch_add(length, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
