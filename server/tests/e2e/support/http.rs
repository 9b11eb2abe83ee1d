//! Test fixture: a minimal HTTP/1.1 client, and access to a member's metrics.

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_test_cluster::process::Member;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{TIMEOUT, until};

/// An HTTP response.
#[derive(Debug)]
pub struct Page {
    pub status: u16,
    /// In lower case.
    pub headers: String,
    pub body: String,
}

/// Makes one HTTP/1.1 request without a body.
pub async fn http1(member: &Member, method: &str, path: &str) -> Page {
    send(member, method, path, "", "").await
}

pub async fn post(member: &Member, path: &str, headers: &str, body: &str) -> Page {
    let headers = format!("{headers}Content-Length: {}\r\n", body.len());
    send(member, "POST", path, &headers, body).await
}

/// Makes one HTTP/1.1 request and reads until the server closes the connection. Each line of `headers` ends with CRLF.
pub async fn send(member: &Member, method: &str, path: &str, headers: &str, body: &str) -> Page {
    send_to(&member.address(), method, path, headers, body).await
}

/// Like [`send`], for the server at `host:port`.
pub async fn send_to(address: &str, method: &str, path: &str, headers: &str, body: &str) -> Page {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n{body}"
    );
    stream
        .write_all(request.as_bytes())
        .await
        .expect("the request goes out");
    let mut text = String::new();
    let reading = stream.read_to_string(&mut text);
    tokio::time::timeout(TIMEOUT, reading)
        .await
        .expect("an end")
        .expect("a response");
    let (head, body) = text
        .split_once("\r\n\r\n")
        .unwrap_or_else(|| panic!("no response: {text:?}"));
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok())
        .expect("a status");
    let headers = head.to_lowercase();
    let body = if headers.contains("transfer-encoding: chunked") {
        unchunked(body)
    } else {
        body.to_owned()
    };
    Page {
        status,
        headers,
        body,
    }
}

fn unchunked(mut rest: &str) -> String {
    let mut whole = String::new();
    while let Some((length, data)) = rest.split_once("\r\n") {
        let length = usize::from_str_radix(length.trim(), 16).expect("a chunk length");
        whole.push_str(&data[..length]);
        rest = data[length..].trim_start_matches("\r\n");
        if length == 0 {
            break;
        }
    }
    whole
}

/// Returns a member's metrics page.
pub async fn metrics(member: &Member) -> String {
    http1(member, "GET", "/metrics").await.body
}

/// Waits until `series` has a value that satisfies `condition`. The server updates some metrics after it has responded.
pub async fn until_metric(member: &Member, series: &str, condition: impl Fn(f64) -> bool) {
    let is_reached = async || find_value(&metrics(member).await, series).is_some_and(&condition);
    until(series, is_reached).await;
}

/// Returns the value of `series`, which includes its labels.
pub fn value(page: &str, series: &str) -> f64 {
    find_value(page, series).unwrap_or_else(|| panic!("no series {series} in\n{page}"))
}

fn find_value(page: &str, series: &str) -> Option<f64> {
    page.lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
        .and_then(|value| value.parse().ok())
}

pub fn base64(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}
