//! URL path decoding and canonicalization, compatible with Go's HTTP server.

use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue, LOCATION};
use http::{Method, StatusCode, request};

use super::form::unescape;
use crate::api::http::{HttpResponse, build_response};

/// Returns the decoded request path. The error is a redirect to the canonical path, or a 400 response.
pub(super) fn read(request: &request::Parts) -> Result<Vec<u8>, Box<HttpResponse>> {
    let Ok(path) = unescape(request.uri.path().as_bytes()) else {
        let text = "400 Bad Request";
        let mut refusal =
            build_response(StatusCode::BAD_REQUEST, "text/plain; charset=utf-8", text);
        let close = HeaderValue::from_static("close");
        refusal.headers_mut().insert(CONNECTION, close);
        return Err(Box::new(refusal));
    };
    let cleaned = clean(&path);
    if cleaned == path {
        return Ok(path);
    }
    let mut location = escape(&cleaned);
    if let Some(query) = request.uri.query() {
        location = format!("{location}?{query}");
    }
    let text = match request.method {
        Method::GET => {
            let location = location.replace('&', "&amp;");
            format!("<a href=\"{location}\">Moved Permanently</a>.\n\n")
        }
        _ => String::new(),
    };
    let mut moved = build_response(
        StatusCode::MOVED_PERMANENTLY,
        "text/html; charset=utf-8",
        text,
    );
    let headers = moved.headers_mut();
    if let Ok(location) = HeaderValue::try_from(location) {
        headers.insert(LOCATION, location);
    }
    if is_change(&request.method) {
        headers.remove(CONTENT_TYPE);
    }
    Err(Box::new(moved))
}

fn is_change(method: &Method) -> bool {
    !matches!(*method, Method::GET | Method::HEAD)
}

/// Resolves `.` and `..` and removes empty segments, keeping a trailing slash.
fn clean(path: &[u8]) -> Vec<u8> {
    let mut parts: Vec<&[u8]> = Vec::new();
    for part in path.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let mut short = Vec::with_capacity(path.len());
    for part in &parts {
        short.push(b'/');
        short.extend(*part);
    }
    if parts.is_empty() || path.ends_with(b"/") {
        short.push(b'/');
    }
    short
}

fn escape(path: &[u8]) -> String {
    let mut text = String::with_capacity(path.len());
    for byte in path {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => text.push(char::from(*byte)),
            b'-' | b'_' | b'.' | b'~' | b'$' | b'&' | b'+' | b',' | b'/' | b':' | b';' | b'='
            | b'@' => text.push(char::from(*byte)),
            _ => text.push_str(&format!("%{byte:02X}")),
        }
    }
    text
}
