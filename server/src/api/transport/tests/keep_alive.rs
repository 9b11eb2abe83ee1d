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
async fn an_idle_connection_is_closed_later_than_by_a_proxy() {
    let began = Instant::now();
    exchange(connect(echo()).await, &[GET]).await;
    assert_eq!(began.elapsed().as_secs(), 75);
}
