//! Coalesces a connection's responses into fewer writes.
//!
//! One log entry completes many calls on a connection, each in its own task. Writing after the first would cost a system call
//! and a packet per response, so the writer yields once to let the others finish.
//!
//! `is_write_vectored` deliberately stays false. Otherwise h2 would flush after each response of 256 bytes or more; this way it
//! buffers those below 1 KiB.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Writes are buffered up to this size; larger ones are written without copying.
const BUFFER_BYTES: usize = 4 << 10;

/// A stream that yields to other runnable tasks before writing.
pub(super) struct CoalescingWriter<S, C> {
    stream: S,
    /// Returns the number of calls in progress. A single call has nothing to coalesce with.
    calls: C,
    /// Bytes accepted but not yet written.
    buffered: BytesMut,
    /// The writer has yielded since the last flush.
    has_yielded: bool,
}

impl<S, C: Fn() -> usize> CoalescingWriter<S, C> {
    pub(super) fn new(stream: S, calls: C) -> Self {
        Self {
            stream,
            calls,
            buffered: BytesMut::new(),
            has_yielded: false,
        }
    }

    fn yield_once(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.has_yielded, true) || (self.calls)() <= 1 {
            return Poll::Ready(());
        }
        // A single poll schedules a deferred wakeup of this task.
        pin!(tokio::task::yield_now()).poll(context)
    }
}

impl<S: AsyncWrite + Unpin, C: Fn() -> usize> CoalescingWriter<S, C> {
    /// Writes the buffer and then a prefix of `bytes`, and returns the length of that prefix.
    fn write_through(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.yield_once(context));
        loop {
            let slices = [IoSlice::new(&self.buffered), IoSlice::new(bytes)];
            let slices = &slices[usize::from(self.buffered.is_empty())..];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
            let from_buffer = written.min(self.buffered.len());
            self.buffered.advance(from_buffer);
            if self.buffered.is_empty() && (written > from_buffer || bytes.is_empty()) {
                return Poll::Ready(Ok(written - from_buffer));
            }
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
    }

    fn write_buffered(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.buffered.is_empty() {
            ready!(self.write_through(context, &[]))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin, C: Unpin> AsyncRead for CoalescingWriter<S, C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin, C: Fn() -> usize + Unpin> AsyncWrite for CoalescingWriter<S, C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.buffered.len() + bytes.len() > BUFFER_BYTES {
            return self.write_through(context, bytes);
        }
        self.buffered.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_buffered(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.has_yielded = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_buffered(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn the_writer_yields_before_writing() {
        let (near, mut far) = tokio::io::duplex(64);
        let mut writer = CoalescingWriter::new(near, || 2);
        let other = tokio::spawn(async move {
            let mut read = [0; 1];
            let nothing = tokio::select! {
                biased;
                _ = far.read(&mut read) => false,
                () = std::future::ready(()) => true,
            };
            (nothing, far)
        });
        writer.write_all(b"answer").await.unwrap();
        writer.flush().await.unwrap();
        drop(writer);
        let (nothing, mut far) = other.await.unwrap();
        assert!(nothing);
        let mut text = String::new();
        far.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "answer");
    }

    #[tokio::test]
    async fn writes_of_any_length_arrive_in_order_despite_partial_writes() {
        let (near, mut far) = tokio::io::duplex(100);
        let mut writer = CoalescingWriter::new(near, || 2);
        let pieces = [
            10,
            BUFFER_BYTES - 10,
            1,
            BUFFER_BYTES * 3,
            0,
            5,
            BUFFER_BYTES,
        ];
        let pieces = (0..).zip(pieces);
        let pieces: Vec<_> = pieces.map(|(n, length)| vec![n; length]).collect();
        let sent = pieces.concat();
        let writing = async {
            for (number, piece) in pieces.iter().enumerate() {
                writer.write_all(piece).await.unwrap();
                if number % 3 == 2 {
                    writer.flush().await.unwrap();
                }
            }
            writer.shutdown().await.unwrap();
        };
        let mut arrived = Vec::new();
        let (_, read) = tokio::join!(writing, far.read_to_end(&mut arrived));
        read.unwrap();
        assert!(arrived == sent);
    }
}
