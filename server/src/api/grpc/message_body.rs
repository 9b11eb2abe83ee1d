//! The body of a response stream whose messages can be large.
//!
//! tonic encodes a stream into one buffer, which stays as large as the largest message until the
//! stream ends. A thousand idle watchers of a 1 MiB value would keep a gigabyte. This body allocates
//! each chunk separately, so the memory is free once the chunk is written.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use batond_base::payload::StreamCharge;
use batond_coordination::rpc::error::RpcError;
use bytes::BufMut;
use futures_util::stream::{self, Stream, StreamExt};
use hyper::body::Frame;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::{Response, Status};

use super::PREFIX_BYTES;

/// Approximate limit for coalescing the ready messages of a stream into one write.
const CHUNK_BYTES: usize = 32 << 10;

/// A response message.
pub(super) trait Encode {
    /// Returns the number of bytes that [`write`](Self::write) appends.
    fn length(&self) -> usize;

    fn write(&self, buffer: &mut Vec<u8>);
}

impl<T: prost::Message> Encode for T {
    fn length(&self) -> usize {
        self.encoded_len()
    }

    fn write(&self, buffer: &mut Vec<u8>) {
        self.encode_raw(buffer);
    }
}

/// The stream that tonic gets in place of the messages.
pub(super) type Placeholder<T> = stream::Empty<Result<T, Status>>;

/// Response extension with the real body. An extension must be `Clone` and `Sync`.
#[derive(Clone)]
struct Replacement(Arc<Mutex<Body>>);

/// Returns a response that sends `messages`, once it has passed [`install`].
pub(super) fn respond<T: Encode, U>(
    messages: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
) -> Response<Placeholder<U>> {
    let body = Body::new(MessageBody {
        messages: Some(messages),
        status: None,
    });
    let mut response = Response::new(stream::empty());
    let replacement = Replacement(Arc::new(Mutex::new(body)));
    response.extensions_mut().insert(replacement);
    response
}

/// Like [`respond`], but charges a large message until the connection asks for the next. Ends the
/// stream if there is no room: while the message waited, it would use the memory anyway.
pub(super) fn respond_charged<T: Encode, U>(
    mut messages: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
) -> Response<Placeholder<U>> {
    let mut charge = StreamCharge::of_call();
    let memory = charge.memory();
    let mut response = respond(stream::poll_fn(move |context| {
        charge.clear();
        let next = ready!(messages.poll_next_unpin(context));
        if let Some(Ok(message)) = &next
            && let Err(refusal) = charge.resize(message.length())
        {
            return Poll::Ready(Some(Err(RpcError::from(refusal).into())));
        }
        Poll::Ready(next)
    }));
    response.extensions_mut().insert(memory);
    response
}

/// Replaces the placeholder in a response from [`respond`]. Returns any other response unchanged.
pub(crate) fn install(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(Replacement(body)) = response.extensions_mut().remove() {
        *response.body_mut() = std::mem::take(&mut *body.lock());
    }
    response
}

struct MessageBody<S> {
    /// `None` once the stream has ended.
    messages: Option<S>,
    /// The final status, until it is sent.
    status: Option<Status>,
}

impl<T: Encode, S: Stream<Item = Result<T, Status>> + Unpin> hyper::body::Body for MessageBody<S> {
    type Data = bytes::Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        let this = self.get_mut();
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(messages) = &mut this.messages
            && let Poll::Ready(next) = messages.poll_next_unpin(context)
        {
            let next = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = next.and_then(|message| append(&message, &mut chunk)) {
                (this.messages, this.status) = (None, Some(status));
            }
        }
        if !chunk.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(chunk.into()))));
        }
        if this.messages.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(this.status.take().map(|status| {
            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.messages.is_none() && self.status.is_none()
    }
}

fn append(message: &impl Encode, chunk: &mut Vec<u8>) -> Result<(), Status> {
    let length = message.length();
    let prefix = u32::try_from(length).map_err(|_| {
        Status::resource_exhausted(format!("a message of {length} bytes is too large for gRPC"))
    })?;
    chunk.reserve(PREFIX_BYTES + length);
    chunk.put_u8(0);
    chunk.put_u32(prefix);
    message.write(chunk);
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::BodyExt;
    use tonic::Code;

    use super::*;

    fn body(messages: Vec<Result<String, Status>>) -> Body {
        let response = respond::<_, ()>(stream::iter(messages));
        let mut placeholder = http::Response::default();
        *placeholder.extensions_mut() = response.into_parts().2;
        install(placeholder).into_body()
    }

    #[tokio::test]
    async fn the_stream_keeps_no_reference_to_a_sent_chunk() {
        let large = "x".repeat(4 * CHUNK_BYTES);
        let mut body = body(vec![Ok(large.clone()), Ok(large)]);
        let chunk: Bytes = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(chunk.is_unique());
    }

    #[tokio::test]
    async fn an_error_follows_the_messages_before_it() {
        let messages = vec![Ok("a".into()), Err(Status::aborted("")), Ok("b".into())];
        let sent = body(messages).collect().await.unwrap();
        let status = Status::from_header_map(sent.trailers().unwrap()).unwrap();
        assert_eq!(status.code(), Code::Aborted);
        assert_eq!(sent.to_bytes(), &b"\0\0\0\0\x03\x0a\x01a"[..]);
    }
}
