//! Answers that are ready at the same time leave together.
//!
//! An entry of the log answers many calls of a connection at once, and each call is a task of its own. If the connection wrote as
//! soon as the first of them has ended, each answer would cost a system call and a packet. So it lets the others end first.
//!
//! It does not say that it writes vectors, though it does. h2 would flush after each answer of 256 bytes or more, and otherwise
//! gathers what is shorter than 1 KiB.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Shorter pieces are copied together, longer ones are written from where they are.
const PIECE_BYTES: usize = 4 << 10;

/// A connection that is written to when all tasks that are ready have had their turn.
pub(super) struct Together<S, C> {
    stream: S,
    /// How many calls are in progress. With only one there is nobody to wait for.
    calls: C,
    /// Taken, and not written yet.
    held: BytesMut,
    /// The others had their turn since the last flush.
    is_due: bool,
}

impl<S, C: Fn() -> usize> Together<S, C> {
    pub(super) fn new(stream: S, calls: C) -> Self {
        Self {
            stream,
            calls,
            held: BytesMut::new(),
            is_due: false,
        }
    }

    fn others_first(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.is_due, true) || (self.calls)() <= 1 {
            return Poll::Ready(());
        }
        // Polled once, it has the runtime wake this task later.
        pin!(tokio::task::yield_now()).poll(context)
    }
}

impl<S: AsyncWrite + Unpin, C: Fn() -> usize> Together<S, C> {
    /// Writes what is held, and then some of `bytes`: how many of those.
    fn write_on(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.others_first(context));
        loop {
            let slices = [IoSlice::new(&self.held), IoSlice::new(bytes)];
            let slices = &slices[usize::from(self.held.is_empty())..];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
            let of_held = written.min(self.held.len());
            self.held.advance(of_held);
            if self.held.is_empty() && (written > of_held || bytes.is_empty()) {
                return Poll::Ready(Ok(written - of_held));
            }
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
    }

    fn write_held(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.held.is_empty() {
            ready!(self.write_on(context, &[]))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin, C: Unpin> AsyncRead for Together<S, C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin, C: Fn() -> usize + Unpin> AsyncWrite for Together<S, C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.held.len() + bytes.len() > PIECE_BYTES {
            return self.write_on(context, bytes);
        }
        self.held.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_held(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.is_due = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_held(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn nothing_is_written_before_others_had_their_turn() {
        let (near, mut far) = tokio::io::duplex(64);
        let mut together = Together::new(near, || 2);
        let other = tokio::spawn(async move {
            let mut read = [0; 1];
            let nothing = tokio::select! {
                biased;
                _ = far.read(&mut read) => false,
                () = std::future::ready(()) => true,
            };
            (nothing, far)
        });
        together.write_all(b"answer").await.unwrap();
        together.flush().await.unwrap();
        drop(together);
        let (nothing, mut far) = other.await.unwrap();
        assert!(nothing);
        let mut text = String::new();
        far.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "answer");
    }

    #[tokio::test]
    async fn pieces_of_any_length_arrive_in_order_however_little_is_taken_at_a_time() {
        let (near, mut far) = tokio::io::duplex(100);
        let mut together = Together::new(near, || 2);
        let pieces = [10, PIECE_BYTES - 10, 1, PIECE_BYTES * 3, 0, 5, PIECE_BYTES];
        let pieces = (0..).zip(pieces);
        let pieces: Vec<_> = pieces.map(|(n, length)| vec![n; length]).collect();
        let sent = pieces.concat();
        let writing = async {
            for (number, piece) in pieces.iter().enumerate() {
                together.write_all(piece).await.unwrap();
                if number % 3 == 2 {
                    together.flush().await.unwrap();
                }
            }
            together.shutdown().await.unwrap();
        };
        let mut arrived = Vec::new();
        let (_, read) = tokio::join!(writing, far.read_to_end(&mut arrived));
        read.unwrap();
        assert!(arrived == sent);
    }
}
