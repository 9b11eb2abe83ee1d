//! Converts the body of a gRPC response to JSON messages. tonic's decoder would keep a buffer as
//! large as the largest message until the stream ends.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::Stream;
use hyper::body::Body as _;
use tonic::body::Body;
use tonic::{Code, Status};

use super::rpc::Rpc;
use crate::api::grpc::PREFIX_BYTES;

/// The responses of a call, as JSON. Ends after an error.
pub(super) struct JsonResponses {
    rpc: Arc<Rpc>,
    body: Body,
    /// Received bytes that are not converted yet.
    unread: Bytes,
    /// The start of a message that spans several chunks.
    partial: Vec<u8>,
}

impl JsonResponses {
    pub(super) fn new(rpc: Arc<Rpc>, body: Body) -> Self {
        Self {
            rpc,
            body,
            unread: Bytes::new(),
            partial: Vec::new(),
        }
    }

    /// Returns the next complete message with its prefix.
    fn next_message(&mut self) -> Option<Bytes> {
        if self.partial.is_empty() && framed_length(&self.unread) <= self.unread.len() {
            return Some(self.unread.split_to(framed_length(&self.unread)));
        }
        while !self.unread.is_empty() {
            let missing = framed_length(&self.partial) - self.partial.len();
            let taken = missing.min(self.unread.len());
            self.partial.reserve_exact(missing);
            self.partial.extend_from_slice(&self.unread[..taken]);
            self.unread.advance(taken);
            if self.partial.len() == framed_length(&self.partial) {
                return Some(std::mem::take(&mut self.partial).into());
            }
        }
        None
    }
}

/// Returns the length of the first message with its prefix, or of the prefix if that is incomplete.
fn framed_length(bytes: &[u8]) -> usize {
    let length = bytes.get(1..PREFIX_BYTES).map_or(0, |mut it| it.get_u32());
    PREFIX_BYTES + length as usize
}

impl Stream for JsonResponses {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let status = loop {
            let message = this.next_message();
            if this.unread.is_empty() {
                // Even an empty slice keeps its chunk allocated.
                this.unread = Bytes::new();
            }
            match message.map(|it| this.rpc.format(&it[PREFIX_BYTES..])) {
                Some(Ok(text)) => return Poll::Ready(Some(Ok(text))),
                Some(Err(status)) => break Some(status),
                None => {}
            }
            let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
            match frame.map(|frame| frame.map(|it| it.into_data().map_err(|it| it.into_trailers())))
            {
                Some(Ok(Ok(chunk))) => this.unread = chunk,
                Some(Ok(Err(end))) => break end.ok().and_then(|it| Status::from_header_map(&it)),
                Some(Err(status)) => break Some(status),
                None => break None,
            }
        };
        (this.body, this.unread) = (Body::empty(), Bytes::new());
        Poll::Ready(status.filter(|it| it.code() != Code::Ok).map(Err))
    }
}
