//! Per-call gRPC middleware: dispatch, metrics and deadline enforcement.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use baton_proto::v1::error::Reason;
use batond_base::core_thread::{self, BRIEF_BYTES, OFFLOAD_BYTES};
use batond_base::telemetry::metrics::{Call, Calls, Received};
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata::{CLIENT_API_VERSION, parse_timeout};
use batond_coordination::rpc::reason::{self, default_reason};
use batond_coordination::rpc::receipt::Receipt;
use bytes::Bytes;
use futures_util::future::{Either, FutureExt};
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Sleep, sleep};
use tonic::{Code, Status};
use tower::BoxError;

use super::header;
use crate::api::grpc::{AuthInterceptor, Route, call_limits, message_body};
use crate::api::upload::Upload;

const STATUS: &str = "grpc-status";
const MESSAGE: &str = "grpc-message";
const TIMEOUT: &str = "grpc-timeout";
const OK: &str = "0";
const UNIMPLEMENTED: &str = "12";
/// Time without progress after which a large request fails, so that its memory is freed.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Dispatches a call to its service.
///
/// Not an `async fn`: that would keep its arguments in memory for the whole call.
pub(super) fn respond<B>(
    routes: &AuthInterceptor,
    calls: &Calls,
    slow_call: Option<Duration>,
    route: Route,
    request: Request<B>,
) -> impl Future<Output = Response<Counted>> + Send + use<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let path = request.uri().path();
    let is_urgent = route.method.is_urgent;
    let slow_call = slow_call.filter(|_| !route.method.is_long_poll);
    let call = calls.start(path, header(request.headers(), CLIENT_API_VERSION));
    let unknown = call.is_none().then(|| unknown_method(calls, path));
    let timeout = header(request.headers(), TIMEOUT).and_then(parse_timeout);
    let sender = routes.sender(&request);
    let request = request.map(|body| {
        tonic::body::Body::new(Counting {
            body,
            read: None,
            frames: Frames::default(),
            received: call.as_ref().map(Call::received),
            upload: sender.map(|(sender, length_max)| (Upload::new(sender), length_max)),
            stall: None,
        })
    });
    let response = match is_urgent {
        true => Either::Left(routes.dispatch(route, request)),
        false => Either::Right(core_thread::pausable(routes.dispatch(route, request))),
    };
    let response = match timeout {
        None => Either::Left(response),
        Some(timeout) => {
            Either::Right(tokio::time::timeout(timeout, response).map(|response| {
                response.unwrap_or_else(|_| Ok(call_limits::too_late().into_http()))
            }))
        }
    };
    response.map(move |Ok(response)| {
        let (mut head, body) = message_body::install(response).into_parts();
        if let Some(unknown) = unknown
            && header(&head.headers, STATUS) == Some(UNIMPLEMENTED)
        {
            overwrite(&mut head.headers, &unknown);
        }
        let mut counted = Counted {
            body,
            is_urgent,
            is_large: false,
            rest: Bytes::new(),
            frames: Frames::default(),
            call,
            slow_call,
            receipt: head.extensions.remove(),
        };
        // A call that fails immediately gets a trailers-only response, with the status in the headers.
        counted.conclude(&mut head.headers);
        Response::from_parts(head, counted)
    })
}

/// Rewrites tonic's decoding errors to the texts of grpc-go and etcd, which clients recognize.
fn translate_decode_error(headers: &mut HeaderMap) {
    const OUT_OF_RANGE: &str = "11";
    const INTERNAL: &str = "13";
    let message = header(headers, MESSAGE).map(|message| message.replace("%20", " "));
    let refusal = match (header(headers, STATUS), message) {
        (Some(OUT_OF_RANGE), Some(message)) => {
            parse_too_large(&message).map(|(found, limit)| call_limits::too_large(found, limit))
        }
        // Only transactions can nest deeply enough to reach the decoder's recursion limit.
        (Some(INTERNAL), Some(message)) if message.ends_with("recursion limit reached") => {
            Some(RpcError::TooManyOps.into())
        }
        _ => None,
    };
    if let Some(refusal) = refusal {
        overwrite(headers, &refusal);
    }
}

/// Adds a reason to a failure that has none, which means that it did not come from a handler.
fn add_default_reason(headers: &mut HeaderMap) {
    let code = headers
        .get(STATUS)
        .map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()));
    if code == Code::Ok || headers.contains_key(reason::METADATA_KEY) {
        return;
    }
    // tonic reports a malformed message as an internal error.
    let is_malformed =
        header(headers, MESSAGE).is_some_and(|it| it.starts_with("failed%20to%20decode"));
    let reason = match is_malformed {
        true => Reason::InvalidArgument,
        false => default_reason(code),
    };
    headers.insert(
        reason::METADATA_KEY,
        HeaderValue::from_static(reason.as_str_name()),
    );
}

fn overwrite(headers: &mut HeaderMap, status: &Status) {
    // Cannot fail for the messages used here, and a failure would still set the status code.
    let _ = status.add_header(headers);
}

/// Returns the status for a path that matches no method.
fn unknown_method(calls: &Calls, path: &str) -> Status {
    Status::unimplemented(match path.trim_start_matches('/').rsplit_once('/') {
        None => format!("malformed method name: {path:?}"),
        Some((service, method)) if calls.has_service(service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
    })
}

/// Parses the actual length and the limit from tonic's "message length too large" error.
fn parse_too_large(message: &str) -> Option<(u64, u64)> {
    let rest = message.strip_prefix("Error, decoded message length too large: found ")?;
    let (found, rest) = rest.split_once(" bytes, the limit is: ")?;
    let limit = rest.strip_suffix(" bytes")?;
    Some((found.parse().ok()?, limit.parse().ok()?))
}

/// Tracks the boundaries of length-prefixed messages across chunks.
#[derive(Debug, Default)]
struct Frames {
    prefix: [u8; 5],
    prefix_len: usize,
    message_left: usize,
}

impl Frames {
    /// Returns the number and total length of the messages whose prefix is completed by `chunk`.
    fn pass(&mut self, mut chunk: &[u8]) -> (u64, u64) {
        let (mut messages, mut bytes) = (0, 0);
        while !chunk.is_empty() {
            let skipped = self.message_left.min(chunk.len());
            self.message_left -= skipped;
            chunk = &chunk[skipped..];
            let taken = (self.prefix.len() - self.prefix_len).min(chunk.len());
            self.prefix[self.prefix_len..][..taken].copy_from_slice(&chunk[..taken]);
            self.prefix_len += taken;
            chunk = &chunk[taken..];
            if self.prefix_len == self.prefix.len() {
                let [_, a, b, c, d] = self.prefix;
                let length = u32::from_be_bytes([a, b, c, d]);
                self.prefix_len = 0;
                self.message_left = length as usize;
                messages += 1;
                bytes += u64::from(length);
            }
        }
        (messages, bytes)
    }

    /// Returns the length of the message whose rest has not arrived yet.
    fn incomplete_length(&self) -> Option<usize> {
        let [_, a, b, c, d] = self.prefix;
        (self.message_left > 0).then(|| u32::from_be_bytes([a, b, c, d]) as usize)
    }
}

/// A request body that records message and byte counts as it is read, and charges a large message
/// before the decoder reserves a buffer for it.
struct Counting<B> {
    body: B,
    /// A frame of a large message, held back until the call has left the core thread.
    read: Option<Frame<Bytes>>,
    frames: Frames,
    received: Option<Received>,
    /// With the length above which the decoder rejects a message. `None` for a peer.
    upload: Option<(Upload, usize)>,
    stall: Option<Pin<Box<Sleep>>>,
}

impl<B> Counting<B> {
    fn charge(&mut self) -> Result<(), Status> {
        match (&mut self.upload, self.frames.incomplete_length()) {
            (Some((upload, max)), Some(length)) if length <= *max => Ok(upload.grow_to(length)?),
            _ => Ok(()),
        }
    }

    /// Resolves with an error if the client stops in the middle of a large message.
    fn poll_stall(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        let is_charged = self.upload.as_ref().is_some_and(|(it, _)| it.is_charged());
        if !is_charged || self.frames.incomplete_length().is_none() {
            return Poll::Pending;
        }
        let stall = (self.stall).get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
        ready!(stall.as_mut().poll(context));
        let seconds = STALL_TIMEOUT.as_secs();
        let why = format!("baton: the rest of the request did not arrive within {seconds} seconds");
        Poll::Ready(Status::deadline_exceeded(why))
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for Counting<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        if let Some(read) = this.read.take() {
            return Poll::Ready(Some(Ok(read)));
        }
        let read = match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(read))) => read,
            Poll::Ready(end) => return Poll::Ready(end.map(|end| end.map_err(Into::into))),
            Poll::Pending => return this.poll_stall(context).map(|it| Some(Err(it.into()))),
        };
        this.stall = None;
        if let (Some(chunk), Some(received)) = (read.data_ref(), &this.received) {
            let (messages, bytes) = this.frames.pass(chunk);
            received.add(messages, bytes);
            this.charge()?;
            if bytes > BRIEF_BYTES && core_thread::poll_leave(context).is_pending() {
                this.read = Some(read);
                return Poll::Pending;
            }
        }
        Poll::Ready(Some(Ok(read)))
    }

    fn is_end_stream(&self) -> bool {
        self.read.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Maximum response bytes passed to h2 at a time. h2 reserves connection window for all the data that it is given, so larger
/// pieces would delay small responses.
pub(super) const PIECE_BYTES: usize = 16 << 10;

/// A response body that records metrics as it is sent. Dropping it before its end counts the call as canceled.
pub(super) struct Counted {
    body: tonic::body::Body,
    is_urgent: bool,
    /// Whether the current chunk is large enough to [offload](core_thread::offload).
    is_large: bool,
    /// Unsent remainder of a chunk larger than [`PIECE_BYTES`].
    rest: Bytes,
    frames: Frames,
    call: Option<Call>,
    slow_call: Option<Duration>,
    /// Notified when the final status is passed to the connection.
    receipt: Option<Receipt>,
}

impl Counted {
    /// Records the call's outcome if these headers or trailers contain a gRPC status.
    fn conclude(&mut self, headers: &mut HeaderMap) {
        let Some(status) = headers.get(STATUS) else {
            return;
        };
        let code = if status == OK {
            Some(Code::Ok as usize)
        } else {
            translate_decode_error(headers);
            add_default_reason(headers);
            header(headers, STATUS).and_then(|code| code.parse().ok())
        };
        if let Some(receipt) = self.receipt.take() {
            receipt.delivered();
        }
        self.finish(code.unwrap_or(Code::Unknown as usize));
    }

    fn finish(&mut self, code: usize) {
        let Some(mut call) = self.call.take() else {
            return;
        };
        call.finish(code);
        call_limits::log_if_slow(&call, code, self.slow_call, self.is_urgent);
    }
}

impl Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if !this.rest.is_empty() {
            // The gateway converts the whole message to JSON when it gets the last piece.
            if this.is_large && this.rest.len() <= PIECE_BYTES {
                ready!(core_thread::poll_offload(context));
            }
            let piece = this.rest.split_to(this.rest.len().min(PIECE_BYTES));
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        let mut poll_body =
            |context: &mut Context<'_>| Pin::new(&mut this.body).poll_frame(context);
        let mut polled = match this.is_urgent {
            true => poll_body(context),
            false => core_thread::poll_pausable(context, poll_body),
        };
        match &mut polled {
            Poll::Pending => {}
            Poll::Ready(None) => this.finish(Code::Unknown as usize),
            Poll::Ready(Some(Err(status))) => this.finish(status.code() as usize),
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(trailers) = frame.trailers_mut() {
                    this.conclude(trailers);
                } else if let (Some(chunk), Some(call)) = (frame.data_ref(), &this.call) {
                    let (messages, bytes) = this.frames.pass(chunk);
                    call.sent(messages, bytes);
                }
                if let Some(chunk) = frame.data_mut().filter(|chunk| chunk.len() > PIECE_BYTES) {
                    this.is_large = !this.is_urgent && chunk.len() > OFFLOAD_BYTES;
                    this.rest = chunk.split_off(PIECE_BYTES);
                }
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(body: tonic::body::Body, receipt: Option<Receipt>) -> Counted {
        Counted {
            body,
            is_urgent: false,
            is_large: false,
            rest: Bytes::new(),
            frames: Frames::default(),
            call: None,
            slow_call: None,
            receipt,
        }
    }

    #[test]
    fn message_counts_are_independent_of_chunking() {
        let mut stream = Vec::new();
        for length in [0_u8, 3, 250] {
            stream.extend_from_slice(&[0, 0, 0, 0, length]);
            stream.extend(std::iter::repeat_n(7, usize::from(length)));
        }
        for size in 1..=stream.len() {
            let mut frames = Frames::default();
            let counts = stream.chunks(size).map(|chunk| frames.pass(chunk));
            let total = counts.fold((0, 0), |sum, count| (sum.0 + count.0, sum.1 + count.1));
            assert_eq!(total, (3, 253), "in chunks of {size}");
        }
    }

    #[tokio::test]
    async fn a_large_response_is_sent_in_pieces() {
        use http_body_util::{BodyExt, Full};

        let whole: Bytes = (0..100_000_u32).map(|n| n as u8).collect();
        let body = Full::new(whole.clone()).map_err(|never| match never {});
        let mut counted = counted(tonic::body::Body::new(body), None);
        let mut sent = Vec::new();
        while let Some(frame) = counted.frame().await {
            let piece = frame.unwrap().into_data().unwrap();
            assert!(piece.len() <= PIECE_BYTES);
            sent.extend_from_slice(&piece);
            assert_eq!(counted.is_end_stream(), sent.len() == whole.len());
        }
        assert_eq!(sent, whole);
    }

    #[tokio::test]
    async fn a_response_counts_as_delivered_only_once_its_status_is_sent() {
        use std::sync::Arc;
        use std::sync::atomic::{AtomicBool, Ordering};

        use futures_util::StreamExt;
        use http_body_util::{BodyExt, StreamBody};

        let frames = || {
            let mut trailers = HeaderMap::new();
            trailers.insert(STATUS, http::HeaderValue::from_static("0"));
            let frames = [
                Frame::data(Bytes::from_static(b"response")),
                Frame::trailers(trailers),
            ];
            tonic::body::Body::new(StreamBody::new(
                futures_util::stream::iter(frames).map(Ok::<_, Status>),
            ))
        };
        for (frames_taken, is_delivered) in [(0, false), (1, false), (2, true)] {
            let delivered = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&delivered);
            let mut body = counted(
                frames(),
                Some(Receipt::new(move || flag.store(true, Ordering::Relaxed))),
            );
            for _ in 0..frames_taken {
                body.frame().await.unwrap().unwrap();
            }
            drop(body);
            let delivered = delivered.load(Ordering::Relaxed);
            assert_eq!(delivered, is_delivered, "after {frames_taken} frames");
        }
    }

    #[test]
    fn only_decoding_errors_are_translated_to_etcd_errors() {
        let reworded = |status: Status| {
            let mut headers = status.into_http::<()>().headers().clone();
            translate_decode_error(&mut headers);
            let status = Status::from_header_map(&headers).unwrap();
            format!("{:?}: {}", status.code(), status.message())
        };
        let large = "Error, decoded message length too large: found 3000000 bytes, the limit is: 2097152 bytes";
        assert_eq!(
            reworded(Status::out_of_range(large)),
            "ResourceExhausted: grpc: received message larger than max (3000000 vs. 2097152)"
        );
        let deep = "failed to decode Protobuf message: TxnRequest.success: recursion limit reached";
        assert_eq!(
            reworded(Status::internal(deep)),
            "InvalidArgument: etcdserver: too many operations in txn request"
        );
        assert_eq!(reworded(Status::out_of_range("other")), "OutOfRange: other");
    }
}
