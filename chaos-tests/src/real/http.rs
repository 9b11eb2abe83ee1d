//! A minimal HTTP client for members' plain-text endpoints.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::address::Party;
use super::net::CLIENT_PORT;
use crate::history::Member;

/// Timeout for a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends an HTTP request to a member as the observer, and returns the status and body.
pub async fn request(member: Member, method: &str, path: &str) -> Result<(u16, String)> {
    let host = Party::Member(member).address().to_string();
    request_with_host(member, method, path, &host).await
}

/// Like [`request`], with a different `Host` header.
pub async fn request_with_host(
    member: Member,
    method: &str,
    path: &str,
    host: &str,
) -> Result<(u16, String)> {
    send(member, method, path, &format!("Host: {host}")).await
}

/// Gets a page with a login token, which pages under `/debug/` require once authentication is enabled.
pub async fn get(member: Member, path: &str, token: Option<String>) -> Result<(u16, String)> {
    let mut headers = format!("Host: {}", Party::Member(member).address());
    headers.extend(token.map(|token| format!("\r\nAuthorization: {token}")));
    send(member, "GET", path, &headers).await
}

async fn send(member: Member, method: &str, path: &str, headers: &str) -> Result<(u16, String)> {
    let exchange = async {
        let socket = TcpSocket::new_v4()?;
        socket.bind((Party::Observer.address(), 0).into())?;
        let to = (Party::Member(member).address(), CLIENT_PORT).into();
        let mut stream = socket.connect(to).await?;
        // In this HTTP version, the response ends when the connection closes.
        let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::Ok(response)
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await??;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .context("invalid HTTP response")?;
    let status = head
        .split(' ')
        .nth(1)
        .context("the HTTP response has no status code")?
        .parse()?;
    Ok((status, body.to_owned()))
}
