//! etcd's v2 HTTP API: a separate key tree, and membership.
//!
//! Legacy clients compare response text, so responses match etcd 3.4 byte for byte. The tree lives in the state machine
//! ([`baton_state_machine::v2`]); this module parses requests, encodes responses and notifies watchers.

mod audit;
mod auth;
mod error;
mod form;
mod json;
mod keys;
mod members;
mod paths;
mod request;
#[cfg(test)]
mod rows;
mod stats;
mod v3_auth;
mod watchers;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::V2Expire;
use batond_base::auth::Auth;
use batond_base::telemetry::logging::since_epoch;
use batond_replication::core::Core;
use batond_replication::core::admission::Admission;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;
use http::Request;
use http::header::{AUTHORIZATION, HeaderName, HeaderValue};

use super::grpc::Authenticator;
use super::http::{self as pages, HttpResponse, MountedHandler, RequestBody};
use stats::Counts;
pub use watchers::Watchers;

/// Path prefix of the v2 API.
pub const PREFIX: &str = "/v2/";

enum Route {
    Keys,
    Members,
    Auth,
    Machines,
    Stats(fn(&V2) -> HttpResponse),
}

/// The routing table. `tests/e2e/route_permissions.rs` requires an entry for every route in it.
const ROUTES: [(&str, Route); 7] = [
    ("/v2/keys", Route::Keys),
    ("/v2/members", Route::Members),
    ("/v2/auth", Route::Auth),
    ("/v2/machines", Route::Machines),
    ("/v2/stats/self", Route::Stats(V2::self_stats)),
    ("/v2/stats/leader", Route::Stats(V2::leader_stats)),
    ("/v2/stats/store", Route::Stats(V2::store_stats)),
];

/// Returns the path of each route. Some routes also serve the paths below theirs.
pub fn route_paths() -> impl Iterator<Item = &'static str> {
    ROUTES.into_iter().map(|(path, _)| path)
}

/// Maximum body size, as in Go's form parser.
const BODY_BYTES_MAX: usize = 10 << 20;

/// Interval between checks for expired keys, while any key has a TTL.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);

const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// The v2 API's request handler.
pub struct V2 {
    core: Core,
    authenticator: Authenticator,
    auth: Arc<Auth>,
    admission: Admission,
    watchers: Arc<Watchers>,
    counts: Counts,
    /// Start time, since the Unix epoch.
    started: Duration,
}

impl V2 {
    /// Creates the handler for the member behind `core`.
    pub fn new(
        core: Core,
        authenticator: Authenticator,
        auth: Arc<Auth>,
        watchers: Arc<Watchers>,
    ) -> Self {
        Self {
            admission: Admission::new(core.clone()),
            core,
            authenticator,
            auth,
            watchers,
            counts: Counts::default(),
            started: since_epoch(),
        }
    }

    /// Converts the API into a handler that can be mounted on the HTTP router.
    pub fn into_handler(self) -> MountedHandler {
        let v2 = Arc::new(self);
        Arc::new(move |request| {
            let v2 = Arc::clone(&v2);
            Box::pin(async move { v2.handle(request).await })
        })
    }

    async fn handle(&self, request: Request<RequestBody>) -> HttpResponse {
        let (mut request, body) = request.into_parts();
        let origin = body.origin();
        if request.headers.contains_key(AUTHORIZATION) {
            // For the record of a failed login.
            request.extensions.insert(origin);
        }
        // Read the body even if the route ignores it. Otherwise the connection would close after the response.
        let body = body.read(BODY_BYTES_MAX).await;
        let path = match paths::read(&request) {
            Ok(path) => path,
            Err(response) => return *response,
        };
        let mut routes = ROUTES.iter();
        let route = routes.find_map(|(start, route)| Some((route, under(start, &path)?)));
        if matches!(route, Some((Route::Members | Route::Auth, _))) && !request.method.is_safe() {
            let body = body.as_deref().unwrap_or_default();
            self.begin_audit(&mut request, origin, &path, body).await;
        }
        let response = match route {
            Some((Route::Keys, key)) => self.keys(&request, body, key).await,
            Some((Route::Members, id)) => {
                let id = id.strip_prefix(b"/").unwrap_or(id);
                self.members(&request, body, id).await
            }
            Some((Route::Auth, path)) => self.users(&request, body, path).await,
            Some((Route::Machines, b"")) => self.machines(&request).await,
            Some((Route::Stats(stats), b"")) => self.stats(&request, *stats).await,
            _ => pages::not_found(),
        };
        audit::conclude(&request, response.status());
        response
    }

    fn with_cluster_id(&self, mut response: HttpResponse) -> HttpResponse {
        let id = format!("{:x}", self.core.cluster_id());
        if let Ok(id) = HeaderValue::try_from(id) {
            response.headers_mut().insert(CLUSTER_ID, id);
        }
        response
    }
}

/// Returns the rest of `path` if it equals `start` or lies below it.
fn under<'a>(start: &str, path: &'a [u8]) -> Option<&'a [u8]> {
    let rest = path.strip_prefix(start.as_bytes())?;
    (rest.is_empty() || rest[0] == b'/').then_some(rest)
}

/// Converts the path after `/v2/keys` to a tree key by removing any trailing slash.
fn key_of(path: &[u8]) -> Bytes {
    Bytes::copy_from_slice(path.strip_suffix(b"/").unwrap_or(path))
}

/// Returns the cluster time used for TTLs, in nanoseconds since the Unix epoch.
fn now(core: &Core) -> u64 {
    nanos(core.clock().now())
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Proposes the removal of expired keys while this member is the leader. Must run on every member, because another member may
/// serve the v2 API even if this one does not. Never returns.
pub async fn expire(core: Core, watchers: Arc<Watchers>) {
    loop {
        let next = core.stale_state().v2().next_expiration();
        let Some(next) = next else {
            watchers.changed().await;
            continue;
        };
        let time = now(&core);
        if core.membership().is_leader() && next <= time {
            // A failed proposal is retried at the next check.
            let _ = core.propose(INTERNAL_CALLER, V2Expire { time }).await;
        }
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests;
