//! Serves the web UI's static files, which are embedded in the binary. The UI gets all its data from the gateway.

use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::{Arc, LazyLock};

use baton_proto::etcdserverpb::Member;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    ETAG, HeaderName, HeaderValue, IF_NONE_MATCH, LOCATION, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use xxhash_rust::xxh3::xxh3_64;

use super::http::{HttpResponse, MountedHandler, RequestBody};

/// Path prefix of the web UI.
pub const PREFIX: &str = "/ui";

/// Returns the members that the UI may connect to.
pub type Members = Box<dyn Fn() -> Vec<Member> + Send + Sync>;

struct File {
    name: &'static str,
    text: &'static str,
    compressed: LazyLock<Bytes>,
}

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        [$(File {
            name: $name,
            text: include_str!(concat!("page/", $name)),
            compressed: LazyLock::new(|| compress(include_str!(concat!("page/", $name)))),
        }),*]
    };
}

static FILES: [File; 45] = files![
    "core/actions.js",
    "core/api.js",
    "core/bytes.js",
    "core/chart.js",
    "core/content.js",
    "core/dom.js",
    "core/drafts.js",
    "core/format.js",
    "core/permissions.js",
    "core/poll.js",
    "core/route.js",
    "core/table.js",
    "core/widgets.js",
    "icon.svg",
    "index.html",
    "main.js",
    "style.css",
    "views/barriers.js",
    "views/cluster.js",
    "views/elections.js",
    "views/groups.js",
    "views/guards.js",
    "views/hold-history.js",
    "views/job.js",
    "views/jobs.js",
    "views/key-editor.js",
    "views/key-history.js",
    "views/key-search.js",
    "views/key-tree.js",
    "views/keys.js",
    "views/lock.js",
    "views/locks.js",
    "views/overview.js",
    "views/policy.js",
    "views/problems.js",
    "views/queues.js",
    "views/resources.js",
    "views/schedules.js",
    "views/services.js",
    "views/sessions.js",
    "views/shards.js",
    "views/sign-in.js",
    "views/users.js",
    "views/wait-graph.js",
    "views/waits.js",
];

fn compress(text: &str) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let written = encoder.write_all(text.as_bytes());
    let compressed = written.and_then(|()| encoder.finish());
    compressed.expect("writing to a Vec cannot fail").into()
}

/// Returns the UI's handler, to be mounted on the HTTP router.
pub fn into_handler(members: Members) -> MountedHandler {
    Arc::new(move |request| {
        let response = respond(&request, &members);
        Box::pin(async move { response })
    })
}

fn respond(request: &Request<RequestBody>, members: &Members) -> HttpResponse {
    let path = request.uri().path();
    let name = match path.strip_prefix(PREFIX) {
        Some("") => return redirect(),
        Some("/") => "index.html",
        Some(path) => path.trim_start_matches('/'),
        None => path,
    };
    let Some(file) = FILES.iter().find(|file| file.name == name) else {
        return plain(StatusCode::NOT_FOUND, "404 page not found\n");
    };
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        let mut refusal = plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        let allowed = HeaderValue::from_static("GET, HEAD");
        refusal.headers_mut().insert(ALLOW, allowed);
        return refusal;
    }
    file.respond(request.headers(), &policy(&members()))
}

impl File {
    fn respond(&self, request_headers: &HeaderMap, policy: &str) -> HttpResponse {
        // Browsers cache the CSP with the file, so the ETag must cover both.
        let tag = xxh3_64(self.text.as_bytes()) ^ xxh3_64(policy.as_bytes());
        let tag = format!("\"{tag:016x}\"");
        let names = |header: HeaderName, name: &str| {
            let values = request_headers.get_all(header).into_iter();
            let mut values = values.filter_map(|value| value.to_str().ok());
            values.any(|value| value.contains(name))
        };
        let mut response = if names(IF_NONE_MATCH, &tag) {
            let mut response = HttpResponse::default();
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        } else if names(ACCEPT_ENCODING, "gzip") {
            let mut response = full_response(self.compressed.clone());
            let gzip = HeaderValue::from_static("gzip");
            response.headers_mut().insert(CONTENT_ENCODING, gzip);
            response
        } else {
            full_response(self.text)
        };
        let headers = response.headers_mut();
        for (name, value) in [
            (CONTENT_TYPE, content_type(self.name)),
            // Always revalidate: the UI must match the server, which may have been upgraded.
            (CACHE_CONTROL, "no-cache"),
            (VARY, "accept-encoding"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (REFERRER_POLICY, "no-referrer"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        for (name, value) in [(ETAG, &*tag), (CONTENT_SECURITY_POLICY, policy)] {
            if let Ok(value) = HeaderValue::from_str(value) {
                headers.insert(name, value);
            }
        }
        response
    }
}

/// Builds the Content Security Policy, which allows only the embedded files and connections to cluster members.
fn policy(members: &[Member]) -> String {
    let mut policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; connect-src 'self'"
            .to_owned();
    let urls = members.iter().flat_map(|member| &member.client_ur_ls);
    for url in urls.filter(|url| is_source(url)) {
        let _ = write!(policy, " {url}");
    }
    policy
}

/// Whether a URL consists only of a scheme, host and port, and is therefore safe to use as a CSP source.
fn is_source(url: &str) -> bool {
    let address = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"));
    address.is_some_and(|address| {
        let is_harmless = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
        !address.is_empty() && address.bytes().all(is_harmless)
    })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.') {
        Some((_, "html")) => "text/html; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    }
}

fn full_response(text: impl Into<Bytes>) -> HttpResponse {
    HttpResponse::new(Full::new(text.into()).boxed_unsync())
}

fn plain(status: StatusCode, text: &'static str) -> HttpResponse {
    crate::api::http::build_response(status, "text/plain; charset=utf-8", text)
}

fn redirect() -> HttpResponse {
    let mut response = plain(StatusCode::PERMANENT_REDIRECT, "");
    // Relative, because a reverse proxy may serve the member under a path prefix.
    let page = HeaderValue::from_static("ui/");
    response.headers_mut().insert(LOCATION, page);
    response
}

#[cfg(test)]
mod tests;
