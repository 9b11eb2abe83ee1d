//! A stream that can wait for input without holding a buffer, and inspect the input before it is read.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const READ_BYTES: usize = 8 << 10;

pub(super) struct ReadAhead<S> {
    stream: S,
    ahead: Bytes,
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            ahead: Bytes::new(),
        }
    }

    /// Waits until `count` bytes can be read. Returns false if the stream ends first.
    pub(super) fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        count: usize,
    ) -> Poll<io::Result<bool>> {
        while self.ahead.len() < count {
            let mut buffer = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut buffer = ReadBuf::uninit(&mut buffer);
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(false));
            }
            self.ahead = [&self.ahead, buffer.filled()].concat().into();
        }
        Poll::Ready(Ok(true))
    }

    /// Returns whether the input starts with `prefix`, as soon as that is known.
    pub(super) fn poll_starts_with(
        &mut self,
        context: &mut Context<'_>,
        prefix: &[u8],
    ) -> Poll<io::Result<bool>> {
        while self.ahead.len() < prefix.len()
            && prefix.starts_with(&self.ahead)
            && ready!(self.poll_fill(context, self.ahead.len() + 1))?
        {}
        Poll::Ready(Ok(self.ahead.starts_with(prefix)))
    }

    /// Puts back the bytes that were read last.
    pub(super) fn unread(&mut self, bytes: &[u8]) {
        self.ahead = [bytes, &self.ahead].concat().into();
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let count = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead[..count]);
        self.ahead.advance(count);
        if self.ahead.is_empty() {
            // Frees the allocation.
            self.ahead = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
