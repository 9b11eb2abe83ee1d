//! Origin and host checks for HTTP requests (`--cors`, `--host-whitelist`).
//!
//! A browser's request is served only if its page comes from this member, from another member, or
//! from an origin in `--cors`. CORS alone would only hide the response, after the write.

use std::net::{IpAddr, SocketAddr};

use baton_proto::etcdserverpb::Member;
use baton_proto::v1::error::Reason;
use batond_base::core_thread::pausable;
use http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, AsHeaderName, HOST, HeaderValue, ORIGIN, UPGRADE, USER_AGENT,
    VARY,
};
use http::{Method, StatusCode, request};
use tonic::Code;

use super::{CallError, Encrypted, HttpResponse, Paths, error, is_rpc_path};

const FETCH_SITE: &str = "sec-fetch-site";
const FETCH_MODE: &str = "sec-fetch-mode";
/// Sent by the web UI. A page of another origin cannot send it, because no preflight allows it.
const SAME_ORIGIN: &str = "baton-same-origin";

/// Returns the cluster's members, for which it locks the state.
type Members = dyn Fn() -> Vec<Member> + Send + Sync;

/// Allowlists of origins and hosts. `*` allows everything.
pub(super) struct Access {
    origins: Names,
    hosts: Names,
}

struct Names(Vec<String>);

impl Names {
    fn has(&self, name: &str) -> bool {
        let mut names = self.0.iter();
        names.any(|known| known == "*" || is_same(known, name))
    }
}

impl Access {
    pub(super) fn new(origins: Vec<String>, hosts: Vec<String>) -> Self {
        Self {
            origins: Names(origins),
            hosts: Names(hosts),
        }
    }

    /// Returns the response to a request that must not be served. `client` is its source address.
    pub(super) async fn refusal(
        &self,
        paths: Paths,
        request: &request::Parts,
        client: Option<SocketAddr>,
        members: &Members,
    ) -> Option<HttpResponse> {
        let (host, port) = split_port(authority(request));
        // A certificate already ties a TLS request to the server's names.
        let is_plain = request.extensions.get::<Encrypted>().is_none();
        let is_unlisted = is_plain && !self.hosts.has(host);
        if is_unlisted && paths == Paths::Client && !self.hosts.0.is_empty() {
            tracing::warn!(
                host,
                "rejecting HTTP request: its host is not in --host-whitelist"
            );
            let message = format!(
                "The host {host:?} is not allowed. The server rejects unknown hosts to prevent DNS rebinding \
                 (CVE-2018-5702).\nTo allow this host, add it to --host-whitelist."
            );
            return Some(deny(request, StatusCode::MISDIRECTED_REQUEST, message));
        }
        let page = if paths == Paths::Client && is_ui_file(request) {
            return None;
        } else if is_cross_origin(request) {
            // A browser omits the origin of an image or a script.
            origin(request).unwrap_or("null").to_owned()
        } else if is_unlisted
            // DNS rebinding: a page has pointed its own name at this machine, and so looks
            // same-origin. Without a port, the name is that of a reverse proxy.
            && client.is_some_and(|client| client.ip().to_canonical().is_loopback())
            && port.is_some()
            && can_be_rebound(host)
            && is_from_plain_page(request)
        {
            format!("http://{}", authority(request))
        } else {
            return None;
        };
        (!self.allows(&page, members).await).then(|| {
            // Any page can pose as `null`, so the message must not suggest allowing that.
            let page = if page == "null" { "another origin" } else { &page };
            let message = format!(
                "A web page from {page} may not use this server. To allow it, add its origin to --cors."
            );
            deny(request, StatusCode::FORBIDDEN, message)
        })
    }

    /// Returns the `Access-Control-Allow-Origin` value, for an allowed cross-origin request.
    pub(super) async fn reader(
        &self,
        request: &request::Parts,
        members: &Members,
    ) -> Option<HeaderValue> {
        if self.origins.has("*") {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = origin(request).filter(|_| is_cross_origin(request))?;
        let is_allowed = self.allows(origin, members).await;
        HeaderValue::from_str(origin).ok().filter(|_| is_allowed)
    }

    /// Whether `origin` is in `--cors`, or is that of a member, whose web UI calls all members.
    async fn allows(&self, origin: &str, members: &Members) -> bool {
        let serves = |member: &Member| member.client_ur_ls.iter().any(|url| is_same(url, origin));
        self.origins.has(origin) || pausable(async { members() }).await.iter().any(serves)
    }
}

/// Whether the request reads a static file of the web UI. Behind a proxy that replaces `Host`, the
/// UI's own scripts look foreign.
fn is_ui_file(request: &request::Parts) -> bool {
    is_read(request) && request.uri.path().starts_with("/ui")
}

fn is_read(request: &request::Parts) -> bool {
    matches!(request.method, Method::GET | Method::HEAD)
}

/// Whether a browser sent the request on behalf of a page of another origin.
fn is_cross_origin(request: &request::Parts) -> bool {
    match (header(request, FETCH_SITE), origin(request)) {
        (Some("same-origin" | "none"), _) | (None, None) => false,
        // Following a link reveals nothing to the page that contains it.
        (Some(_), _) => {
            request.method != Method::GET || header(request, FETCH_MODE) != Some("navigate")
        }
        // Browsers send `Sec-Fetch-Site` only to HTTPS and loopback URLs, and not always with a
        // WebSocket. A reverse proxy may have replaced `Host`.
        (None, Some(origin)) => {
            !is_at(origin, authority(request))
                && !header(request, "x-forwarded-host").is_some_and(|host| is_at(origin, host))
                && !request.headers.contains_key(SAME_ORIGIN)
        }
    }
}

/// Whether a same-origin request comes from a browser that uses plain HTTP, and not from a program
/// or through a proxy that terminates TLS.
fn is_from_plain_page(request: &request::Parts) -> bool {
    let is_browser = header(request, USER_AGENT).is_some_and(|it| it.starts_with("Mozilla/"));
    let Some(origin) = origin(request) else {
        // Browsers omit `Origin` only from reads, and always send `Accept-Language`. Node.js sends
        // it too, so `User-Agent` tells them apart. Firefox lets a page override `User-Agent`, so
        // the v2 API, where a GET returns keys, does not rely on that header.
        return is_read(request)
            && request.headers.contains_key(ACCEPT_LANGUAGE)
            && (is_browser || request.uri.path().starts_with("/v2/"));
    };
    // Any other origin means that a proxy has replaced `Host` with the name of this member.
    if origin != "null" && !is_at(origin, authority(request)) {
        return false;
    }
    let is_secure = origin.starts_with("https://");
    if request.headers.contains_key(UPGRADE) {
        // WebSocket libraries send an origin too.
        return !is_secure && is_browser;
    }
    !is_secure || !request.headers.contains_key(FETCH_SITE)
}

/// Whether `origin` has this host and port, with any scheme.
fn is_at(origin: &str, authority: &str) -> bool {
    let sender = origin.split_once("://");
    sender.is_some_and(|(_, sender)| is_same(sender, authority))
}

/// Whether a DNS server decides what `host` refers to.
fn can_be_rebound(host: &str) -> bool {
    let last_label = host.rsplit('.').next().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_err() && !is_same(last_label, "localhost")
}

/// Builds the response to a request that an allowlist rejects: JSON for an RPC, and text otherwise.
fn deny(request: &request::Parts, status: StatusCode, message: String) -> HttpResponse {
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

/// Adds the CORS headers that allow `origin` to read the response.
pub(super) fn allow(origin: HeaderValue, response: &mut HttpResponse) {
    let headers = response.headers_mut();
    headers.insert(
        ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    if origin != "*" {
        headers.append(VARY, HeaderValue::from_static("origin"));
    }
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

fn is_same(known: &str, name: &str) -> bool {
    known.trim_end_matches('/').eq_ignore_ascii_case(name)
}

fn header(request: &request::Parts, name: impl AsHeaderName) -> Option<&str> {
    Some(request.headers.get(name)?.to_str().unwrap_or_default())
}

/// Returns the request's origin. Ignores an origin with a trailing slash: browsers never send that
/// form, but some WebSocket libraries use it as a placeholder.
fn origin(request: &request::Parts) -> Option<&str> {
    header(request, ORIGIN).filter(|origin| origin.ends_with("//") || !origin.ends_with('/'))
}

/// Returns the request's host and port, which HTTP/2 carries in the URI and HTTP/1.1 in a header.
fn authority(request: &request::Parts) -> &str {
    match request.uri.authority() {
        Some(authority) => authority.as_str(),
        None => header(request, HOST).unwrap_or_default(),
    }
}

fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (host, Some(port)),
        _ => (authority, None),
    }
}
