//! The plain HTTP router: health, version, metrics and debug endpoints, and mounts for the gateway, the web UI and v2.

mod access;
mod body;
mod call_error;
mod health;
mod probe;
mod routes;

use std::any::Any;
use std::convert::Infallible;
use std::sync::Arc;

use baton_proto::etcdserverpb::Member;
use batond_base::config::ETCD_VERSION;
use batond_base::telemetry::metrics::{self, Metrics};
use batond_storage::state_hash::StateHash;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Method, Request, Response, StatusCode, request};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};

use crate::api::gate::{Gate, Phase};
use access::Access;
pub use body::{BodyError, BodyRead, RequestBody};
pub(crate) use call_error::CallError;
pub use routes::{MOUNTS, RPC_MOUNTS, is_rpc_path, page_paths};
use routes::{Page, is_health_check};

/// An HTTP response with a complete or streaming body.
///
/// A stream may last as long as the connection, and is dropped when the client closes it. Over HTTP/1.1 a dead client is detected
/// only by a write, so a stream should not stay idle for long.
pub type HttpResponse = Response<UnsyncBoxBody<Bytes, Infallible>>;

/// Handles a listener's plain HTTP requests. The future is dropped if the client disconnects before the response.
pub type Handler =
    Arc<dyn Fn(Paths, Request<RequestBody>) -> BoxFuture<'static, HttpResponse> + Send + Sync>;

/// Handles client requests under a mounted path prefix.
pub type MountedHandler =
    Arc<dyn Fn(Request<RequestBody>) -> BoxFuture<'static, HttpResponse> + Send + Sync>;

/// Makes the requests for `pages` pass `gate`.
pub(crate) fn behind(gate: Arc<Gate>, pages: MountedHandler) -> MountedHandler {
    Arc::new(move |request| {
        let (gate, pages) = (Arc::clone(&gate), Arc::clone(&pages));
        Box::pin(async move {
            match gate.pass().await {
                Ok(()) => pages(request).await,
                Err(refusal) => error(StatusCode::SERVICE_UNAVAILABLE, refusal.wire().1),
            }
        })
    })
}

/// Callbacks through which the endpoints query the member.
pub struct Probe {
    /// Returns the phase of the member's process.
    pub phase: Box<dyn Fn() -> Phase + Send + Sync>,
    /// Returns the member's current status.
    pub facts: Box<dyn Fn() -> metrics::ScrapeValues + Send + Sync>,
    /// Returns the metrics of locks, queues and schedules in the Prometheus text format.
    pub recipe_metrics: Box<dyn Fn() -> BoxFuture<'static, String> + Send + Sync>,
    /// Performs a serializable read of the local state.
    pub local_read: Box<dyn Fn() -> Result<(), String> + Send + Sync>,
    /// Waits until all entries committed so far are applied locally.
    pub linearizable_read: Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>,
    /// Returns the cluster's members.
    pub members: Box<dyn Fn() -> Vec<Member> + Send + Sync>,
    /// Returns an error response unless the caller has root permissions.
    pub refusal:
        Box<dyn Fn(request::Parts) -> BoxFuture<'static, Option<HttpResponse>> + Send + Sync>,
    /// Returns the state hashes after recent entries, starting at the given index.
    pub state_hashes: Box<dyn Fn(u64) -> Vec<StateHash> + Send + Sync>,
}

/// The set of paths that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paths {
    /// All client paths, subject to access control.
    Client,
    /// Metrics and health checks, without authentication.
    Monitoring,
    /// Version and member list, for anyone who can connect to the peer port.
    Peer,
}

/// Request extension that marks a request received over TLS.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// Request extension on protocol upgrades. The handler must hold it for the lifetime of the upgraded connection, so that the
/// connection still counts as open.
#[derive(Clone)]
pub struct UpgradeGuard(pub Arc<dyn Any + Send + Sync>);

/// The plain HTTP router.
pub struct Http {
    probe: Probe,
    metrics: Metrics,
    access: Access,
    /// Handlers mounted by other modules, with their path prefixes.
    mounts: Vec<(&'static str, MountedHandler)>,
}

impl Http {
    /// Creates a router. `cors` and `host_whitelist` are the values of the flags.
    pub fn new(
        probe: Probe,
        metrics: Metrics,
        cors: Vec<String>,
        host_whitelist: Vec<String>,
    ) -> Self {
        Self {
            probe,
            metrics,
            access: Access::new(cors, host_whitelist),
            mounts: Vec::new(),
        }
    }

    /// Mounts `pages` to handle client requests whose path starts with `prefix`.
    ///
    /// # Panics
    /// If `prefix` is not in [`MOUNTS`].
    pub fn add(&mut self, prefix: &'static str, pages: MountedHandler) {
        assert!(MOUNTS.contains(&prefix), "add {prefix} to http::MOUNTS");
        self.mounts.push((prefix, pages));
    }

    /// Converts the router into a handler for listeners.
    pub fn into_handler(self) -> Handler {
        let http = Arc::new(self);
        Arc::new(move |paths, request| {
            let http = Arc::clone(&http);
            let is_rpc = is_rpc_path(request.uri().path());
            let response = async move { http.handle(paths, request).await };
            // Pages read the state, so they must not block this thread while a heavy entry holds its lock.
            match is_rpc {
                true => Box::pin(response),
                false => Box::pin(batond_base::core_thread::pausable(response)),
            }
        })
    }

    async fn handle(&self, paths: Paths, request: Request<RequestBody>) -> HttpResponse {
        let (request, body) = request.into_parts();
        let (client, members) = (body.origin().address, &*self.probe.members);
        if let Some(refusal) = self.access.refusal(paths, &request, client, members).await {
            return refusal;
        }
        if paths != Paths::Client {
            return self.route(paths, &request).await;
        }
        let origin = self.access.reader(&request, members).await;
        let path = request.uri.path();
        let mut mounts = self.mounts.iter();
        let mounts = mounts.find(|(prefix, _)| path.starts_with(prefix));
        let mut response = match mounts {
            _ if request.method == Method::OPTIONS && !is_health_check(path) => {
                text(StatusCode::OK, "")
            }
            Some((_, pages)) => pages(Request::from_parts(request, body)).await,
            None => self.route(paths, &request).await,
        };
        if let Some(origin) = origin {
            access::allow(origin, &mut response);
        }
        response
    }

    async fn route(&self, paths: Paths, request: &request::Parts) -> HttpResponse {
        let probe = &self.probe;
        if paths == Paths::Client
            && request.uri.path().starts_with("/debug/")
            && let Some(refusal) = (probe.refusal)(request.clone()).await
        {
            return refusal;
        }
        let Some(page) = Page::find(paths, request.uri.path()) else {
            return not_found();
        };
        match page {
            Page::Version => get(request, async { self.version() }).await,
            Page::Vars => get(request, async { self.vars() }).await,
            Page::StateHashes => get(request, async { self.state_hashes(request) }).await,
            #[cfg(feature = "chaos")]
            Page::ChaosPoints => chaos_points(request),
            Page::Members => get(request, async { self.members() }).await,
            Page::Health => get(request, health::health(probe, request)).await,
            Page::Checks(checks) => get(request, health::checks(probe, checks, request)).await,
            Page::Metrics => get(request, self.metrics()).await,
        }
    }

    async fn metrics(&self) -> HttpResponse {
        let recipes = (self.probe.recipe_metrics)().await;
        let facts = (self.probe.facts)();
        let mut response = text(StatusCode::OK, self.metrics.render(&facts) + &recipes);
        response.headers_mut().insert(
            CONTENT_TYPE,
            HeaderValue::from_static(metrics::CONTENT_TYPE),
        );
        response
    }

    fn version(&self) -> HttpResponse {
        let facts = (self.probe.facts)();
        let (cluster, storage) = match facts.cluster_version {
            Some(version) => (format!("{version}.0"), format!("{version}.0")),
            None => ("not_decided".to_owned(), "unknown".to_owned()),
        };
        json(format!(
            "{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{cluster}\",\"storage\":\"{storage}\",\
             \"level\":{}}}",
            facts.level
        ))
    }

    fn members(&self) -> HttpResponse {
        let members = (self.probe.members)();
        let members: Vec<_> = members
            .iter()
            .map(|member| {
                serde_json::json!({
                    "id": member.id,
                    "peerURLs": member.peer_ur_ls,
                    "name": member.name,
                    "clientURLs": member.client_ur_ls,
                })
            })
            .collect();
        json(serde_json::Value::from(members).to_string() + "\n")
    }

    /// Serves the retained state hashes, starting at the index in the optional `from` parameter. Unknown hashes are omitted.
    fn state_hashes(&self, request: &request::Parts) -> HttpResponse {
        let from = match query(request, "from").next().map(str::parse) {
            None => 0,
            Some(Ok(from)) => from,
            Some(Err(_)) => {
                return error(
                    StatusCode::BAD_REQUEST,
                    "invalid `from` parameter: must be a Raft log index",
                );
            }
        };
        let probe = &self.probe;
        let hashes: Vec<_> = (probe.state_hashes)(from)
            .iter()
            .map(|StateHash { id, hash }| {
                serde_json::json!({
                    "index": id.index,
                    "term": id.term,
                    "hash": format!("{hash:016x}"),
                })
            })
            .collect();
        let member = format!("{:x}", (probe.facts)().member_id);
        json(serde_json::json!({ "member": member, "hashes": hashes }).to_string() + "\n")
    }

    /// Serves `/debug/vars` in the style of Go's expvar, without the Go runtime's variables.
    fn vars(&self) -> HttpResponse {
        let facts = (self.probe.facts)();
        let state = match facts.leader {
            leader if leader != 0 && leader == facts.member_id => "StateLeader",
            _ => "StateFollower",
        };
        json(format!(
            "{{\"raft.status\":{{\"id\":\"{:x}\",\"lead\":\"{:x}\",\"raftState\":\"{state}\",\
             \"commit\":{},\"applied\":{}}}}}",
            facts.member_id, facts.leader, facts.committed, facts.applied
        ))
    }
}

/// Lists the failpoints. A PUT first arms those in its `arm` parameter.
#[cfg(feature = "chaos")]
fn chaos_points(request: &request::Parts) -> HttpResponse {
    if request.method == Method::PUT {
        let armed = batond_base::chaos::arm(query(request, "arm").next().unwrap_or_default());
        if let Err(what) = armed {
            return error(StatusCode::BAD_REQUEST, what);
        }
    }
    json(batond_base::chaos::points().to_string() + "\n")
}

/// Runs `pending` for a GET, and rejects other methods. A health check also runs for OPTIONS, which HAProxy sends by default.
async fn get(
    request: &request::Parts,
    pending: impl Future<Output = HttpResponse>,
) -> HttpResponse {
    let is_probe = request.method == Method::OPTIONS && is_health_check(request.uri.path());
    match method_not_allowed(request, "GET") {
        Some(refusal) if !is_probe => refusal,
        _ => pending.await,
    }
}

/// Returns a 405 response unless the request's method is in the comma-separated list `allowed`.
pub(crate) fn method_not_allowed(
    request: &request::Parts,
    allowed: &'static str,
) -> Option<HttpResponse> {
    if allowed.split(',').any(|method| request.method == method) {
        return None;
    }
    let mut refusal = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    let allowed = HeaderValue::from_static(allowed);
    refusal.headers_mut().insert(ALLOW, allowed);
    Some(refusal)
}

/// Builds a response with a complete body.
pub(crate) fn build_response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()).boxed_unsync());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Marks a response as a stream, which nginx would otherwise hold back until its buffer is full.
pub(crate) fn disable_proxy_buffering(response: &mut HttpResponse) {
    let headers = response.headers_mut();
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    build_response(status, "text/plain; charset=utf-8", body)
}

fn json(body: String) -> HttpResponse {
    build_response(StatusCode::OK, "application/json", body)
}

/// Returns the same 404 response as Go's HTTP server.
pub(crate) fn not_found() -> HttpResponse {
    error(StatusCode::NOT_FOUND, "404 page not found")
}

/// Builds an error response like Go's `http.Error`: one line of text, with `nosniff`.
pub(crate) fn error(status: StatusCode, line: impl std::fmt::Display) -> HttpResponse {
    set_nosniff(text(status, format!("{line}\n")))
}

fn set_nosniff(mut response: HttpResponse) -> HttpResponse {
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the values of a query parameter in order.
fn query<'a>(request: &'a request::Parts, name: &'a str) -> impl Iterator<Item = &'a str> {
    let query = request.uri.query().unwrap_or_default();
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests;
