//! Tests of HTTP/1 connections that leave hyper between requests and during streams.

use http_body_util::StreamBody;
use tokio::io::DuplexStream;
use tokio::time::{Instant, sleep};

use super::bodies::{connect, echo};
use super::*;

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const LAST_GET: &str = "GET / HTTP/1.1\r\nConnection: close\r\n\r\n";
/// Lets the server run until it has to wait.
const PAUSE: Duration = Duration::from_millis(1);

fn post(body: &str) -> String {
    let length = body.len();
    format!("POST / HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// Returns a handler that ignores the request body, and streams `chunks` with a pause before each.
fn streaming(chunks: Vec<String>) -> Handler {
    Arc::new(move |_, _| {
        let frames = futures_util::stream::unfold(chunks.clone().into_iter(), |mut rest| async {
            sleep(PAUSE).await;
            Some((Ok(Frame::data(Bytes::from(rest.next()?))), rest))
        });
        ready(Response::new(StreamBody::new(frames).boxed_unsync())).boxed()
    })
}

/// Sends `pieces` one by one, and returns the raw bodies of all responses until the server closes the connection.
async fn exchange(mut client: DuplexStream, pieces: &[&str]) -> Vec<String> {
    for piece in pieces {
        client.write_all(piece.as_bytes()).await.unwrap();
        sleep(10 * PAUSE).await;
    }
    let mut text = String::new();
    client.read_to_string(&mut text).await.unwrap();
    let body = |response: &str| response.split_once("\r\n\r\n").unwrap().1.to_owned();
    text.split("HTTP/1.").skip(1).map(body).collect()
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_are_served_wherever_they_are_split() {
    let requests = post("one") + &post("two");
    for at in 0..requests.len() {
        let (first, second) = requests.split_at(at);
        let bodies = exchange(connect(echo()).await, &[first, second]).await;
        assert_eq!(bodies, ["one", "two"], "split at {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_all_responses() {
    let body = "x".repeat(1000);
    let bodies = exchange(connect(echo()).await, &[post(&body).as_str(); 6]).await;
    assert_eq!(bodies, vec![body; 6]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_framed_the_same_with_and_without_hyper() {
    let long = "x".repeat(0x1_ABCD);
    let handler = streaming(vec!["a".into(), String::new(), long.clone(), "b".into()]);
    let expected = format!("1\r\na\r\n1ABCD\r\n{long}\r\n1\r\nb\r\n0\r\n\r\n");
    let bodies = exchange(connect(handler).await, &[GET, LAST_GET]).await;
    assert!(bodies == vec![expected; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_over_http_1_0_is_not_chunked() {
    let client = connect(streaming(vec!["a".into()])).await;
    assert_eq!(exchange(client, &["GET / HTTP/1.0\r\n\r\n"]).await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn an_unread_body_is_not_mistaken_for_a_request() {
    let request = post(GET);
    let head = request.strip_suffix(GET).unwrap();
    let client = connect(streaming(Vec::new())).await;
    assert_eq!(exchange(client, &[head, GET]).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed_later_than_by_a_proxy_whatever_its_last_request() {
    for request in [
        GET,
        "HEAD / HTTP/1.1\r\n\r\n",
        "PUT / HTTP/1.1\r\nContent-Length: 1\r\n\r\na",
        "GET / HTTP/1.1\r\nConnection: upgrade\r\n\r\n",
        "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
    ] {
        let began = Instant::now();
        exchange(connect(delayed("a".into())).await, &[request]).await;
        assert_eq!(began.elapsed().as_secs(), 75, "{request}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_a_first_request_has_the_same_idle_timeout() {
    let began = Instant::now();
    exchange(connect(echo()).await, &[]).await;
    assert_eq!(began.elapsed().as_secs(), 75);
}

/// Returns a handler that responds with `body` after a pause.
fn delayed(body: String) -> Handler {
    Arc::new(move |_, _| {
        let response = Response::new(body.clone().boxed_unsync());
        sleep(PAUSE).map(|()| response).boxed()
    })
}

/// Sends `request` and closes the sending side. Returns the bodies that arrive until the server
/// closes the connection, which it must do long before the idle timeout.
async fn half_closed(handler: Handler, request: &str) -> Vec<String> {
    let mut client = connect(handler).await;
    client.write_all(request.as_bytes()).await.unwrap();
    client.shutdown().await.unwrap();
    sleep(10 * PAUSE).await;
    let bodies = tokio::time::timeout(Duration::from_secs(1), exchange(client, &[]));
    bodies.await.expect(request)
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_closes_its_sending_side_gets_its_whole_response() {
    let body = "x".repeat(100_000);
    for (request, expected) in [
        (GET, body.as_str()),
        (LAST_GET, &body),
        ("GET / HTTP/1.0\r\n\r\n", &body),
        ("HEAD / HTTP/1.1\r\n\r\n", ""),
        ("OPTIONS / HTTP/1.0\r\n\r\n", &body),
    ] {
        let bodies = half_closed(delayed(body.clone()), request).await;
        assert!(bodies == [expected], "{request}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_when_its_client_closes_the_sending_side() {
    assert!(half_closed(delayed("a".into()), &post("")).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_when_its_client_closes_the_sending_side() {
    let silent: Handler = Arc::new(|_, _| {
        let frames = futures_util::stream::pending();
        ready(Response::new(StreamBody::new(frames).boxed_unsync())).boxed()
    });
    for request in [GET, LAST_GET, "GET / HTTP/1.0\r\n\r\n"] {
        assert_eq!(half_closed(Arc::clone(&silent), request).await, [""]);
    }
}

/// A client that sends one request, and accepts a few bytes at every other attempt.
struct SlowClient {
    request: &'static [u8],
    is_blocked: bool,
    received: Vec<u8>,
    /// The bytes that hyper's flushes must have written by now, at the end of `received`.
    owed: Arc<parking_lot::Mutex<&'static str>>,
    flushes: usize,
}

impl AsyncRead for SlowClient {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.request.is_empty() {
            return Poll::Pending;
        }
        buffer.put_slice(std::mem::take(&mut self.request));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SlowClient {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.is_blocked ^= true;
        if self.is_blocked {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let accepted = &bytes[..bytes.len().min(3)];
        self.received.extend(accepted);
        Poll::Ready(Ok(accepted.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let owed = *self.owed.lock();
        assert!(self.received.ends_with(owed.as_bytes()), "{owed:?}");
        self.flushes += usize::from(!owed.is_empty());
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Otherwise a connection that leaves hyper after a flush would lose buffered bytes.
#[tokio::test(start_paused = true)]
async fn hyper_flushes_only_after_writing_all_that_it_took_from_the_body() {
    let owed = Arc::<parking_lot::Mutex<_>>::default();
    let client = SlowClient {
        request: GET.as_bytes(),
        is_blocked: false,
        received: Vec::new(),
        owed: Arc::clone(&owed),
        flushes: 0,
    };
    let service = service_fn(|_| {
        let frames =
            futures_util::stream::unfold((true, owed.clone()), |(is_first, owed)| async move {
                sleep(PAUSE).await;
                *owed.lock() = if is_first { "chunk\r\n" } else { "0\r\n\r\n" };
                let frame = Ok::<_, Infallible>(Frame::data(Bytes::from("chunk")));
                is_first.then_some((frame, (false, owed)))
            });
        ready(Ok::<_, Infallible>(Response::new(
            StreamBody::new(frames).boxed_unsync(),
        )))
    });
    let builder = hyper::server::conn::http1::Builder::new();
    let mut connection = builder.serve_connection(TokioIo::new(client), service);
    let served = tokio::time::timeout(10 * PAUSE, &mut connection).await;
    assert!(served.is_err(), "the connection stays open");
    let client = connection.into_parts().io.into_inner();
    assert!(client.flushes >= 2 && client.received.ends_with(b"chunk\r\n0\r\n\r\n"));
}
