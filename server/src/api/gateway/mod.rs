//! etcd's JSON gateway: the gRPC services over plain HTTP.
//!
//! Routes come from the HTTP annotations in the `.proto` files. Each request becomes an in-process gRPC call, which is
//! authorized, measured and handled like a remote one; only the message encoding differs. A [`DirectRpc`] takes a shorter path,
//! alone or in a [`batch`].

mod batch;
mod field_error;
mod field_scan;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod json;
mod metered_socket;
mod requests;
mod responses;
mod rpc;
mod socket;
mod suggestion;
mod transcode;
mod validation;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use baton_proto::v1::error::Reason;
use batond_base::ack_timeout::AckTimeout;
use batond_base::core_thread::{self, pausable};
use batond_base::payload::{self, StreamMemory};
use batond_base::telemetry::audit::Origin;
use batond_coordination::rpc::metadata::{TIMEOUT_FORMAT, parse_timeout};
use batond_coordination::rpc::reason::with_reason;
use batond_coordination::rpc::receipt::Receipt;
use batond_coordination::rpc::row::Audit;
use batond_coordination::rpc::table;
use batond_replication::core::overload::Reservation;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use http::{HeaderMap, Method, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost_reflect::MethodDescriptor;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::grpc::{Direct, DirectRpc, descriptor_at};
use super::http::{
    CallError, HttpResponse, MountedHandler, RequestBody, build_response, disable_proxy_buffering,
};
use responses::JsonResponses;
use rpc::Rpc;
use validation::{Validation, Warnings};

/// Legacy aliases of `/v3/`.
const OLD_PREFIXES: [&str; 2] = ["/v3beta/", "/v3alpha/"];

/// Prefix of the request and response headers that carry gRPC metadata.
const METADATA: &str = "grpc-metadata-";
const METADATA_CONTENT_TYPE: HeaderName = HeaderName::from_static("grpc-metadata-content-type");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// An in-process service that handles gRPC calls as if they came from the network.
pub type Calls = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Translates JSON requests over HTTP into gRPC calls.
pub struct Gateway {
    /// RPCs by HTTP path.
    methods: BTreeMap<String, Arc<Rpc>>,
    calls: Calls,
    direct: Direct,
    /// Maximum size of a JSON message.
    json_bytes_max: usize,
    /// Limits the number of concurrent calls.
    permits: Arc<Semaphore>,
}

/// The metadata and response messages of a call.
struct Responses {
    metadata: HeaderMap,
    ack_timeout: Option<AckTimeout>,
    reservation: Option<Reservation>,
    memory: Option<StreamMemory>,
    first: Option<Bytes>,
    rest: JsonResponses,
    permit: Option<OwnedSemaphorePermit>,
}

impl Gateway {
    /// Creates a gateway to `calls`, which accepts messages of up to `message_bytes_max`. Calls beyond `calls_max` wait, as in
    /// etcd, where all gateway calls share one connection and its stream limit.
    pub fn new(calls: Calls, direct: Direct, message_bytes_max: usize, calls_max: u32) -> Self {
        let methods = methods().into_iter();
        Self {
            methods: methods
                .map(|(path, it)| (path, Arc::new(Rpc::new(it))))
                .collect(),
            calls,
            direct,
            // Allow for the overhead of Base64 (4/3) and field names.
            json_bytes_max: 2 * message_bytes_max,
            permits: Arc::new(Semaphore::new(calls_max as usize)),
        }
    }

    /// Converts the gateway into a handler that can be mounted on the HTTP router.
    pub fn into_handler(self) -> MountedHandler {
        let gateway = Arc::new(self);
        Arc::new(move |request| {
            let gateway = Arc::clone(&gateway);
            Box::pin(async move {
                if !socket::is_upgrade(request.headers()) {
                    return gateway.handle(request).await;
                }
                let opened = socket::open(gateway, request);
                opened.unwrap_or_else(|refusal| CallError::from(refusal).into_response(false))
            })
        })
    }

    async fn handle(&self, request: Request<RequestBody>) -> HttpResponse {
        let (request, body) = request.into_parts();
        let batched = self.batched_method(request.uri.path());
        let method = match batched.map_or_else(|| self.method(request.uri.path()), Ok) {
            Ok(_) if request.method != Method::POST => {
                Err(Status::unimplemented("Method Not Allowed"))
            }
            found => found,
        };
        let method = match method {
            Ok(method) => method,
            Err(refusal) => return CallError::from(refusal).into_response(false),
        };
        if batched.is_some() {
            let served = Box::pin(batch::serve(self, method, &request, body)).await;
            return served.unwrap_or_else(|refusal| refusal.into_response(false));
        }
        let is_stream = method.descriptor.is_server_streaming();
        let mut warnings = Warnings::default();
        let served = self.call_method(method, request, body, &mut warnings).await;
        let mut response = served.unwrap_or_else(|refusal| refusal.into_response(is_stream));
        warnings.add_to(response.headers_mut());
        response
    }

    fn method(&self, path: &str) -> Result<&Arc<Rpc>, Status> {
        let rest = OLD_PREFIXES.iter().find_map(|old| path.strip_prefix(old));
        let method = match rest {
            Some(rest) => self.methods.get(&format!("/v3/{rest}")),
            None => self.methods.get(path),
        };
        method.ok_or_else(|| with_reason(Status::not_found("Not Found"), Reason::Unsupported))
    }

    /// Returns the RPC whose batches are served at `path`.
    fn batched_method(&self, path: &str) -> Option<&Arc<Rpc>> {
        let method = self.methods.get(path.strip_suffix(batch::SUFFIX)?)?;
        method.direct?.method.is_batchable.then_some(method)
    }

    async fn call_method(
        &self,
        method: &Arc<Rpc>,
        request: http::request::Parts,
        body: RequestBody,
        warnings: &mut Warnings,
    ) -> Result<HttpResponse, CallError> {
        let metadata = metadata(&request.headers)?;
        let validation = Validation::of(&request.uri)?;
        // The head shares an 8 KiB read buffer, which a waiting call should not keep allocated.
        drop(request);
        let origin = body.origin();
        let sender = self.direct.authenticator.sender(&metadata);
        // Only etcd's API has request streams, so these need no field validation.
        if method.descriptor.is_client_streaming() {
            let rpc = Arc::clone(method);
            let parse =
                move |text: &[u8]| rpc.parse(text, Validation::Etcd, &mut Warnings::default());
            let chunks = body.into_chunks();
            let chunks = chunks.map_err(|unread| Status::invalid_argument(unread.reason));
            let messages = requests::parse_stream(chunks, sender, self.json_bytes_max, parse);
            let responses = self.call(method, origin, metadata, messages).await?;
            return Ok(responses.into_response(method));
        }
        let text = body.read_from(sender, self.json_bytes_max).await?;
        let message = method.parse(&text, validation, warnings)?;
        if let Some(direct) = method.direct {
            return Ok(self
                .call_direct(method, direct, metadata, message.into())
                .await?);
        }
        let messages = stream::iter([Ok(message)]);
        let responses = self.call(method, origin, metadata, messages).await?;
        Ok(responses.into_response(method))
    }

    async fn call_direct(
        &self,
        method: &Rpc,
        rpc: DirectRpc,
        metadata: HeaderMap,
        message: Bytes,
    ) -> Result<HttpResponse, Status> {
        let _permit = self.permits.acquire().await;
        let call = std::pin::pin!(self.direct.call(rpc, None, metadata, message));
        let (message, mut extensions) = match rpc.method.is_urgent {
            true => call.await?,
            false => payload::as_json(pausable(call)).await?,
        };
        if !rpc.method.is_urgent && message.len() > core_thread::OFFLOAD_BYTES {
            core_thread::offload().await;
        }
        let text = method.format(&message)?;
        let length = text.len();
        let mut response = build_response(StatusCode::OK, "application/json", text);
        response.headers_mut().insert(METADATA_CONTENT_TYPE, GRPC);
        if let Some(receipt) = extensions.remove::<Receipt>() {
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
            let deliver = move |frame| {
                receipt.delivered();
                frame
            };
            response = response.map(|body| body.map_frame(deliver).boxed_unsync());
        }
        *response.extensions_mut() = extensions;
        Ok(response)
    }

    /// Starts a call and waits for its first response.
    async fn call(
        &self,
        method: &Arc<Rpc>,
        origin: Origin,
        metadata: HeaderMap,
        messages: impl Stream<Item = Result<Vec<u8>, Status>> + Send + 'static,
    ) -> Result<Responses, Status> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
        let body = EncodeBody::new_client(rpc::Encoder, messages, None, None);
        let mut call = Request::new(Body::new(body));
        *call.method_mut() = Method::POST;
        *call.version_mut() = Version::HTTP_2;
        *call.uri_mut() = method.path.clone();
        *call.headers_mut() = metadata;
        call.headers_mut().insert(CONTENT_TYPE, GRPC);
        // The audit log records the origin, and a watch's progress and token errors depend on it.
        if method.descriptor.is_client_streaming()
            || table::method_at(call.uri().path()).audit != Audit::Never
        {
            call.extensions_mut().insert(origin);
        }
        let Ok(response) = payload::as_json(self.calls.clone().oneshot(call)).await;
        if let Some(status) = Status::from_header_map(response.headers()) {
            return Err(status);
        }
        let (mut head, body) = response.into_parts();
        let mut rest = JsonResponses::new(Arc::clone(method), body);
        Ok(Responses {
            metadata: head.headers,
            ack_timeout: head.extensions.remove(),
            reservation: head.extensions.remove(),
            memory: head.extensions.remove(),
            first: rest.try_next().await?,
            rest,
            permit,
        })
    }
}

impl Responses {
    fn into_response(self, rpc: &Rpc) -> HttpResponse {
        match rpc.descriptor.is_server_streaming() {
            true => self.into_lines(),
            false => self.into_unary(),
        }
    }

    /// Builds the HTTP response of a unary call.
    fn into_unary(self) -> HttpResponse {
        let Self {
            metadata,
            reservation,
            first,
            mut rest,
            permit,
            ..
        } = self;
        let text = first.unwrap_or_default();
        let length = text.len();
        let body = stream::once(async move {
            // Finish the call only once the connection polls the body, because the service may be waiting for a delivery receipt.
            let _ = rest.next().await;
            drop(permit);
            text
        });
        let mut response = streamed_response(metadata, body);
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
        if let Some(reservation) = reservation {
            response.extensions_mut().insert(reservation);
        }
        response
    }

    /// Streams the responses as newline-delimited JSON.
    fn into_lines(mut self) -> HttpResponse {
        let metadata = std::mem::take(&mut self.metadata);
        let (ack_timeout, reservation) = (self.ack_timeout, self.reservation.take());
        let memory = self.memory.take();
        let lines = self.into_results().map(|response| {
            let text = text(response, true);
            [&text, &b"\n"[..]].concat().into()
        });
        let mut response = streamed_response(metadata, lines);
        disable_proxy_buffering(&mut response);
        if let Some(memory) = memory {
            response.extensions_mut().insert(memory);
        }
        if let Some(max) = ack_timeout {
            response.extensions_mut().insert(max);
        }
        if let Some(reservation) = reservation {
            response.extensions_mut().insert(reservation);
        }
        response
    }

    fn into_results(self) -> impl Stream<Item = Result<Bytes, Status>> {
        let permit = self.permit;
        let responses = stream::iter(self.first.map(Ok)).chain(self.rest);
        responses.inspect(move |_| {
            let _taken = &permit;
        })
    }
}

/// Formats a response or an error. In a stream, responses are wrapped in `result` to distinguish them from the final error.
fn text(response: Result<Bytes, Status>, is_in_stream: bool) -> Bytes {
    match response {
        Ok(text) if is_in_stream => [&b"{\"result\":"[..], &text, b"}"].concat().into(),
        Ok(text) => text,
        Err(status) => CallError::from(status).text(is_in_stream).into(),
    }
}

fn streamed_response(
    metadata: HeaderMap,
    body: impl Stream<Item = Bytes> + Send + 'static,
) -> HttpResponse {
    let body = body.map(|text| Ok(Frame::data(text)));
    let mut response = Response::new(StreamBody::new(body).boxed_unsync());
    let headers = response.headers_mut();
    for (name, value) in &metadata {
        if let Ok(name) = HeaderName::try_from(format!("{METADATA}{name}")) {
            headers.append(name, value.clone());
        }
    }
    headers.insert(CONTENT_TYPE, JSON);
    response
}

/// Builds a call's gRPC metadata from the `authorization`, `grpc-timeout` and `grpc-metadata-*` headers.
fn metadata(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let name = match name.as_str().strip_prefix(METADATA) {
            Some(name) => HeaderName::try_from(name).ok(),
            None => [AUTHORIZATION, TIMEOUT]
                .into_iter()
                .find(|passed| passed == name),
        };
        // A clone would share the connection's read buffer.
        if let Some(name) = name
            && let Ok(value) = HeaderValue::from_bytes(value.as_bytes())
        {
            metadata.append(name, value);
        }
    }
    if let Some(timeout) = metadata.get(TIMEOUT) {
        let timeout = timeout.to_str().unwrap_or_default();
        if parse_timeout(timeout).is_none() {
            return Err(Status::invalid_argument(format!(
                "invalid grpc-timeout: {timeout:?} is not {TIMEOUT_FORMAT}"
            )));
        }
    }
    Ok(metadata)
}

/// Returns the descriptor of every RPC, keyed by HTTP path.
fn methods() -> BTreeMap<String, MethodDescriptor> {
    let methods = baton_proto::HTTP_PATHS.iter().map(|(path, rpc)| {
        let method = descriptor_at(rpc).expect("every RPC has a descriptor");
        ((*path).to_owned(), method)
    });
    methods.collect()
}

#[cfg(test)]
mod tests;
