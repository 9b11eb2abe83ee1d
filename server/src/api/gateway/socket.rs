//! Gateway calls over a WebSocket: the client sends the request stream and receives one message per response.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use batond_base::ack_timeout::AckTimeout;
use batond_base::payload::StreamMemory;
use batond_base::telemetry::audit::Origin;
use batond_replication::core::overload::Reservation;
use bytes::Bytes;
use futures_util::{Sink, SinkExt, StreamExt, stream};
use http::header::{
    AUTHORIZATION, CONNECTION, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, Request, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use metrics::counter;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Error;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::Status;

use super::metered_socket::MeteredSocket;
use super::rpc::Rpc;
use super::validation::{Validation, Warnings};
use super::{Gateway, requests};
use crate::api::http::{HttpResponse, RequestBody, UpgradeGuard};

/// Size of the read and write buffers, which an idle connection also holds.
const BUFFER_BYTES: usize = 4 << 10;
/// Maximum size of a frame. The write buffer keeps the size of the largest frame.
const FRAME_BYTES: usize = 16 << 10;
/// Time without progress after which a response loses memory that others need.
const STALL: Duration = Duration::from_secs(5);
/// Time that the client has to close its side after the last response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// A client whose host acknowledges no data for this long is considered dead.
const ACK_TIMEOUT: AckTimeout = AckTimeout(Duration::from_secs(120));
/// Subprotocol that precedes the token in `Sec-WebSocket-Protocol`, the only header that browsers can set on a WebSocket.
const BEARER: &str = "Bearer";

/// Whether the request is a WebSocket upgrade.
pub(super) fn is_upgrade(headers: &HeaderMap) -> bool {
    let protocol = headers.get(UPGRADE).map(HeaderValue::as_bytes);
    protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case(b"websocket"))
}

/// Upgrades the connection to a WebSocket that carries a single call.
pub(super) fn open(
    gateway: Arc<Gateway>,
    mut request: Request<RequestBody>,
) -> Result<HttpResponse, Status> {
    let upgraded = hyper::upgrade::on(&mut request);
    let held = request.extensions_mut().remove::<UpgradeGuard>();
    let method = gateway.method(request.uri().path())?.clone();
    let validation = Validation::of(request.uri())?;
    let origin = request.body().origin();
    let headers = request.headers();
    let key = match headers.get(SEC_WEBSOCKET_VERSION) {
        Some(version) if version == "13" => headers.get(SEC_WEBSOCKET_KEY),
        _ => None,
    };
    let key = key.ok_or_else(|| {
        Status::invalid_argument(
            "a WebSocket handshake requires Sec-WebSocket-Version: 13 and a Sec-WebSocket-Key header",
        )
    })?;
    let mut metadata = super::metadata(headers)?;
    let mut response = HttpResponse::default();
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.extensions_mut().insert(ACK_TIMEOUT);
    let accepted = response.headers_mut();
    accepted.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    accepted.insert(UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(accept) = derive_accept_key(key.as_bytes()).try_into() {
        accepted.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    if let Some(token) = token(headers) {
        metadata.insert(AUTHORIZATION, token);
        accepted.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    tokio::spawn(async move {
        if let Ok(connection) = upgraded.await {
            relay(&gateway, &method, validation, origin, metadata, connection).await;
        }
        drop(held);
    });
    Ok(response)
}

/// Extracts the token from `Sec-WebSocket-Protocol: Bearer, TOKEN`.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let token = protocols
        .strip_prefix(BEARER)?
        .trim_start()
        .strip_prefix(',')?;
    HeaderValue::from_str(token.trim()).ok()
}

/// Runs the call until it ends or the client closes the connection.
async fn relay(
    gateway: &Gateway,
    method: &Arc<Rpc>,
    validation: Validation,
    origin: Origin,
    metadata: HeaderMap,
    connection: Upgraded,
) {
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_message_size(Some(gateway.json_bytes_max))
        .max_frame_size(Some(gateway.json_bytes_max));
    let client = gateway.direct.authenticator.sender(&metadata);
    let (connection, unparsed) = MeteredSocket::new(TokioIo::new(connection), client.clone());
    let socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config));
    let (mut sink, mut heard) = socket.await.split();
    let (sender, texts) = mpsc::channel(1);
    let listening = async {
        let error = loop {
            let message = match heard.next().await {
                Some(Ok(message)) => message,
                Some(Err(Error::Io(error))) => break error,
                _ => return,
            };
            unparsed.remove_message(message.len());
            if message.is_text() || message.is_binary() {
                // A call that has stopped reading requests keeps running.
                let _ = sender.send(Ok(message.into_data())).await;
            }
        };
        if let Ok(refusal) = error.downcast::<Status>() {
            // The call fails with the refusal, which the client gets before the connection closes.
            let _ = sender.send(Err(refusal)).await;
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        }
    };
    let texts = ReceiverStream::new(texts);
    let warnings = Arc::new(Mutex::new(Warnings::default()));
    let (rpc, found) = (Arc::clone(method), Arc::clone(&warnings));
    let parse = move |text: &[u8]| rpc.parse(text, validation, &mut found.lock());
    let messages = requests::parse_stream(texts, client, gateway.json_bytes_max, parse);
    let messages = messages.take(if method.descriptor.is_client_streaming() {
        usize::MAX
    } else {
        1
    });
    let responding = async {
        let is_stream = method.descriptor.is_server_streaming();
        let (mut reservation, mut memory) = (None, None);
        let mut responses = match gateway.call(method, origin, metadata, messages).await {
            Ok(mut responses) => {
                (reservation, memory) = (responses.reservation.take(), responses.memory.take());
                responses.into_results().boxed()
            }
            Err(status) => stream::iter([Err(status)]).boxed(),
        };
        let is_contended = || {
            reservation.as_ref().is_some_and(Reservation::is_contended)
                || memory.as_ref().is_some_and(StreamMemory::is_contended)
        };
        while let Some(response) = responses.next().await {
            let warnings = std::mem::take(&mut *warnings.lock());
            let text = warnings.add_to_object(super::text(response, is_stream));
            if send(&mut sink, text, is_contended).await.is_none() {
                return;
            }
        }
        let _ = sink.close().await;
    };
    let mut listening = pin!(listening);
    tokio::select! {
        () = &mut listening => return,
        () = responding => {}
    }
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, listening).await;
}

/// Sends a text message in fragments. Returns `None` if the connection has failed, or the client
/// has stopped reading while `is_contended`.
async fn send(
    sink: &mut (impl Sink<Message> + Unpin),
    mut text: Bytes,
    is_contended: impl Fn() -> bool,
) -> Option<()> {
    let mut kind = Data::Text;
    while !text.is_empty() {
        let fragment = text.split_to(text.len().min(FRAME_BYTES));
        let frame = Frame::message(fragment, OpCode::Data(kind), text.is_empty());
        kind = Data::Continue;
        let mut sending = sink.send(Message::Frame(frame));
        loop {
            match tokio::time::timeout(STALL, &mut sending).await {
                Ok(sent) => break sent.ok()?,
                Err(_) if is_contended() => {
                    counter!("baton_responses_aborted_total").increment(1);
                    return None;
                }
                Err(_) => {}
            }
        }
    }
    Some(())
}
