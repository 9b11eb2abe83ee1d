//! Tests of plain HTTP request bodies and streaming responses, over HTTP/1.1 and HTTP/2.

use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioExecutor;
use tokio::io::DuplexStream;
use tokio::sync::oneshot;
use tokio_stream::wrappers::ReceiverStream;

use super::*;

const LIMIT: usize = 1000;

type SentBody = UnsyncBoxBody<Bytes, Infallible>;

/// The client's end of one connection.
enum Client {
    Http1(http1::SendRequest<SentBody>),
    Http2(http2::SendRequest<SentBody>),
}

impl Client {
    async fn http1(handler: Handler) -> Self {
        let io = TokioIo::new(connect(handler).await);
        let (client, connection) = http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        Self::Http1(client)
    }

    async fn http2(handler: Handler) -> Self {
        let io = TokioIo::new(connect(handler).await);
        let (client, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        Self::Http2(client)
    }

    async fn both(handler: Handler) -> [Self; 2] {
        [
            Self::http1(Arc::clone(&handler)).await,
            Self::http2(handler).await,
        ]
    }

    async fn post(&mut self, body: SentBody) -> Response<Incoming> {
        let request = Request::post("http://localhost/").body(body).unwrap();
        match self {
            Self::Http1(client) => {
                client.ready().await.unwrap();
                client.send_request(request).await.unwrap()
            }
            Self::Http2(client) => client.send_request(request).await.unwrap(),
        }
    }
}

/// Connects to a server that responds with `handler`.
pub(super) async fn connect(handler: Handler) -> DuplexStream {
    let limiter = ConnectionLimiter::within(u64::MAX);
    let (mut handlers, _) = handlers(limiter.clone()).await;
    handlers.http = handler;
    let (stop, closing) = watch::channel(false);
    let context = context(handlers, closing);
    let slot = limiter.take(10, true).unwrap();
    let (client, stream) = tokio::io::duplex(4096);
    tokio::spawn(async move {
        let _ = serve(opened(stream), context, slot, placement()).await;
        drop(stop);
    });
    client
}

/// Returns a handler that echoes the request body.
pub(super) fn echo() -> Handler {
    Arc::new(|_, request| {
        Box::pin(async {
            match request.into_body().read(LIMIT).await {
                Ok(body) => Response::new(Full::new(body).boxed_unsync()),
                Err(unread) => {
                    let mut refusal = Response::new(unread.reason.boxed_unsync());
                    *refusal.status_mut() = unread.status;
                    refusal
                }
            }
        })
    })
}

fn declared(length: usize) -> SentBody {
    Full::new(Bytes::from(vec![b'x'; length])).boxed_unsync()
}

fn undeclared(length: usize) -> SentBody {
    let frame = Frame::data(Bytes::from(vec![b'x'; length]));
    StreamBody::new(stream::iter([Ok(frame)])).boxed_unsync()
}

async fn text(response: Response<Incoming>) -> String {
    let body = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(body.into()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_body_over_the_limit_is_refused() {
    for body in [declared, undeclared] {
        for mut client in Client::both(echo()).await {
            let response = client.post(body(LIMIT)).await;
            assert_eq!(text(response).await.len(), LIMIT);
            let refusal = client.post(body(LIMIT + 1)).await;
            assert_eq!(refusal.status(), 413);
            let reason = "request body exceeds the limit of 1000 bytes";
            assert_eq!(text(refusal).await, reason);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_all_of_a_rejected_body_still_gets_the_response() {
    let mut client = connect(echo()).await;
    let length = 1 << 20;
    let request = format!("POST / HTTP/1.1\r\nContent-Length: {length}\r\n\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    client.write_all(&vec![b'x'; length]).await.unwrap();
    let mut refusal = String::new();
    client.read_to_string(&mut refusal).await.unwrap();
    assert!(refusal.starts_with("HTTP/1.1 413 "), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_stalled_body_times_out() {
    for mut client in Client::both(echo()).await {
        let begun = stream::iter([Ok(Frame::data(Bytes::from_static(b"x")))]);
        let stuck = StreamBody::new(begun.chain(stream::pending()));
        let refusal = client.post(stuck.boxed_unsync()).await;
        assert_eq!(refusal.status(), 408);
        let reason = "the request body did not arrive within 30 seconds";
        assert_eq!(text(refusal).await, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn expect_100_continue_is_honored_unless_the_body_is_too_long() {
    let head = |length| {
        format!("POST / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: {length}\r\n\r\n")
    };
    let mut client = connect(echo()).await;
    client.write_all(head(5).as_bytes()).await.unwrap();
    let interim = "HTTP/1.1 100 Continue\r\n\r\n";
    let mut response = vec![0; interim.len()];
    client.read_exact(&mut response).await.unwrap();
    assert_eq!(String::from_utf8(response).unwrap(), interim);
    client.write_all(b"hello").await.unwrap();
    client.write_all(head(LIMIT + 1).as_bytes()).await.unwrap();
    let mut responses = String::new();
    client.read_to_string(&mut responses).await.unwrap();
    let (response, refusal) = responses.split_once("hello").unwrap();
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(refusal.starts_with("HTTP/1.1 413 "), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_streaming_response_lasts_until_the_client_disconnects() {
    let (begin, mut begun) = mpsc::channel(1);
    let handler: Handler = Arc::new(move |_, _| {
        let begin = begin.clone();
        Box::pin(async move {
            let (lines, stream) = mpsc::channel::<Bytes>(1);
            begin.send(lines).await.unwrap();
            let stream = ReceiverStream::new(stream).map(|line| Ok(Frame::data(line)));
            Response::new(StreamBody::new(stream).boxed_unsync())
        })
    });
    for mut client in Client::both(handler).await {
        let mut response = client.post(declared(1)).await.into_body();
        let lines = begun.recv().await.unwrap();
        for line in ["one\n", "two\n"] {
            lines.send(line.into()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(3600)).await;
            let frame = response.frame().await.unwrap().unwrap();
            assert_eq!(frame.into_data().unwrap(), line);
        }
        drop((response, client));
        lines.closed().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pending_handler_is_dropped_when_the_client_disconnects() {
    let (begin, mut begun) = mpsc::channel(1);
    let handler: Handler = Arc::new(move |_, _| {
        let begin = begin.clone();
        Box::pin(async move {
            let (held, watched) = oneshot::channel::<Infallible>();
            begin.send(watched).await.unwrap();
            std::future::pending::<()>().await;
            drop(held);
            Response::default()
        })
    });
    for mut client in Client::both(handler).await {
        let request_task = tokio::spawn(async move { client.post(declared(1)).await.status() });
        let watched = begun.recv().await.unwrap();
        request_task.abort();
        watched.await.unwrap_err();
    }
}
