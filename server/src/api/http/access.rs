//! CORS and the host allowlist (`--cors`, `--host-whitelist`).

use baton_proto::v1::error::Reason;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    HeaderValue, ORIGIN,
};
use http::{StatusCode, request};
use tonic::Code;

use super::{CallError, Encrypted, HttpResponse, error, is_rpc_path};

/// Allowlists of origins and hosts. A list that is empty or contains `*` allows everything.
pub(super) struct Access {
    origins: Names,
    hosts: Names,
}

struct Names(Vec<String>);

impl Names {
    fn all(&self) -> bool {
        self.0.is_empty() || self.has("*")
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|known| known == name)
    }
}

impl Access {
    pub(super) fn new(origins: Vec<String>, hosts: Vec<String>) -> Self {
        Self {
            origins: Names(origins),
            hosts: Names(hosts),
        }
    }

    /// Returns an error response if the request's host is not in the allowlist.
    ///
    /// This prevents DNS rebinding, in which a web page points its own domain at a local address; the `Host` header reveals that
    /// domain. TLS requests are exempt, because the server certificate gives the same protection.
    pub(super) fn refusal(&self, request: &request::Parts) -> Option<HttpResponse> {
        if self.hosts.all() || request.extensions.get::<Encrypted>().is_some() {
            return None;
        }
        let host = host(request);
        if self.hosts.has(host) {
            return None;
        }
        tracing::warn!(
            host,
            "rejecting HTTP request: its host is not in --host-whitelist"
        );
        Some(deny(
            request,
            StatusCode::MISDIRECTED_REQUEST,
            format!(
                "The host {host:?} is not allowed. The server rejects unknown hosts to prevent DNS rebinding \
                 (CVE-2018-5702).\nTo allow this host, add it to --host-whitelist."
            ),
        ))
    }

    /// Returns the `Access-Control-Allow-Origin` value, or `None` if the request's origin is not allowed.
    pub(super) fn origin(&self, request: &request::Parts) -> Option<HeaderValue> {
        if self.origins.all() {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = request.headers.get(ORIGIN)?;
        let is_allowed = origin.to_str().is_ok_and(|origin| self.origins.has(origin));
        is_allowed.then(|| origin.clone())
    }
}

/// Builds the response to a request that an allowlist rejects: JSON for an RPC, and text otherwise.
pub(super) fn deny(request: &request::Parts, status: StatusCode, message: String) -> HttpResponse {
    if !is_rpc_path(request.uri.path()) {
        return error(status, message);
    }
    let denied = CallError::rejected(
        status,
        Code::PermissionDenied,
        Reason::PermissionDenied,
        message,
    );
    denied.into_response(false)
}

/// Whether a request is same-origin or has no `Origin` header.
pub(super) fn is_own(request: &request::Parts) -> bool {
    let Some(origin) = request.headers.get(ORIGIN) else {
        return true;
    };
    let origin = origin.to_str().unwrap_or_default();
    let sender = origin.split_once("://").map(|(_, host)| host.as_bytes());
    sender.is_some() && sender == request.headers.get(HOST).map(HeaderValue::as_bytes)
}

/// Adds the CORS headers that allow `origin` to read the response.
pub(super) fn allow(origin: HeaderValue, response: &mut HttpResponse) {
    let headers = response.headers_mut();
    headers.insert(
        ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

/// Returns the request's host, without the port.
fn host(request: &request::Parts) -> &str {
    // HTTP/2 carries the host in the URI, HTTP/1.1 in a header.
    if let Some(host) = request.uri.host() {
        return host;
    }
    let host = request
        .headers
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let host = host.unwrap_or_default();
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}
