//! The plain HTTP router: health, version, metrics and debug endpoints, and mounts for the gateway, the web UI and v2.

mod access;
mod body;
mod health;
mod probe;
mod routes;

use std::any::Any;
use std::convert::Infallible;
use std::sync::Arc;

use baton_proto::etcdserverpb::Member;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, UPGRADE, X_CONTENT_TYPE_OPTIONS};
use http::{Method, Request, Response, StatusCode, request};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};

use crate::config::ETCD_VERSION;
use crate::storage::state_hash::StateHash;
use crate::telemetry::metrics::{self, Metrics};
use access::Access;
pub use body::{BodyError, RequestBody};
use routes::Page;
pub use routes::{MOUNTS, RPC_MOUNTS, page_paths};

/// An answer, whole or a stream.
///
/// A stream may last as long as the connection, and is dropped when the client closes it. A client that vanished without
/// closing is only noticed over HTTP/1.1 when something is written, so a stream should not be silent for long.
pub type Answer = Response<UnsyncBoxBody<Bytes, Infallible>>;

/// Answers the plain HTTP requests of listeners. Its future is dropped when the client leaves before it has an answer.
pub type Handler =
    Arc<dyn Fn(Paths, Request<RequestBody>) -> BoxFuture<'static, Answer> + Send + Sync>;

/// Answers what clients ask for under paths of its own.
pub type Pages = Arc<dyn Fn(Request<RequestBody>) -> BoxFuture<'static, Answer> + Send + Sync>;

/// What the answers tell of.
pub struct Probe {
    /// What holds at the moment.
    pub facts: Box<dyn Fn() -> metrics::Facts + Send + Sync>,
    /// Reads this member's state as it is; an error if it cannot be read.
    pub local_read: Box<dyn Fn() -> Result<(), String> + Send + Sync>,
    /// Waits until everything committed so far is applied here; an error if that fails.
    pub linearizable_read: Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>,
    /// The members of the cluster.
    pub members: Box<dyn Fn() -> Vec<Member> + Send + Sync>,
    /// The refusal of a request whose sender may not see everything.
    pub refusal: Box<dyn Fn(request::Parts) -> BoxFuture<'static, Option<Answer>> + Send + Sync>,
    /// What the state hashed to after the last entries, from an index on.
    pub state_hashes: Box<dyn Fn(u64) -> Vec<StateHash> + Send + Sync>,
}

/// Which paths a listener answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paths {
    /// All there are, to whom access is given.
    Client,
    /// Metrics and health checks, to anyone.
    Monitoring,
    /// Version and members, to anyone who could be one.
    Peer,
}

/// Among the extensions of a request that came under TLS.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// Among the extensions of a request that asks for another protocol: what has to be held for as long as that is spoken, so
/// that the connection counts as open.
#[derive(Clone)]
pub struct UpgradeGuard(pub Arc<dyn Any + Send + Sync>);

/// Answers plain HTTP requests.
pub struct Http {
    probe: Probe,
    metrics: Metrics,
    access: Access,
    /// Those of other parts, by what their paths begin with.
    further: Vec<(&'static str, Pages)>,
}

impl Http {
    /// `cors` and `host_whitelist` are lists of names; `*`, and an empty list, let all pass.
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
            further: Vec::new(),
        }
    }

    /// Has `pages` answer what clients ask for under paths that begin with `prefix`.
    ///
    /// # Panics
    /// If `prefix` is not in [`MOUNTS`].
    pub fn add(&mut self, prefix: &'static str, pages: Pages) {
        assert!(MOUNTS.contains(&prefix), "add {prefix} to http::MOUNTS");
        self.further.push((prefix, pages));
    }

    /// For listeners.
    pub fn into_handler(self) -> Handler {
        let http = Arc::new(self);
        Arc::new(move |paths, request| {
            let http = Arc::clone(&http);
            let path = request.uri().path();
            let is_rpc = RPC_MOUNTS.iter().any(|prefix| path.starts_with(prefix));
            let answer = async move { http.answer(paths, request).await };
            // Pages read the state, so they must not block this thread while a heavy entry holds its lock.
            match is_rpc {
                true => Box::pin(answer),
                false => Box::pin(crate::base::core_thread::pausable(answer)),
            }
        })
    }

    async fn answer(&self, paths: Paths, request: Request<RequestBody>) -> Answer {
        let (request, body) = request.into_parts();
        if paths != Paths::Client {
            return self.route(paths, &request).await;
        }
        if let Some(refusal) = self.access.refusal(&request) {
            return refusal;
        }
        let origin = self.access.origin(&request);
        // Whatever page it is, its browser lets it open a WebSocket.
        if request.headers.contains_key(UPGRADE) && origin.is_none() && !access::is_own(&request) {
            let refusal =
                "pages of this origin may not connect: start the server with it in --cors";
            return error(StatusCode::FORBIDDEN, refusal);
        }
        let path = request.uri.path();
        let mut further = self.further.iter();
        let further = further.find(|(prefix, _)| path.starts_with(prefix));
        let mut answer = match further {
            _ if request.method == Method::OPTIONS => text(StatusCode::OK, ""),
            Some((_, pages)) => pages(Request::from_parts(request, body)).await,
            None => self.route(paths, &request).await,
        };
        if let Some(origin) = origin {
            access::allow(origin, &mut answer);
        }
        answer
    }

    async fn route(&self, paths: Paths, request: &request::Parts) -> Answer {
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
            #[cfg(feature = "chaos")]
            Page::ChaosMutants => {
                get(request, async {
                    json(crate::base::chaos::mutants().to_string())
                })
                .await
            }
            Page::Members => get(request, async { self.members() }).await,
            Page::Health => get(request, health::health(probe, request)).await,
            Page::Checks(checks) => get(request, health::checks(probe, checks, request)).await,
            Page::Metrics => get(request, async { self.metrics() }).await,
        }
    }

    fn metrics(&self) -> Answer {
        let facts = (self.probe.facts)();
        let mut answer = text(StatusCode::OK, self.metrics.render(&facts));
        answer.headers_mut().insert(
            CONTENT_TYPE,
            HeaderValue::from_static(metrics::CONTENT_TYPE),
        );
        answer
    }

    fn version(&self) -> Answer {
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

    fn members(&self) -> Answer {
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

    /// Those of entries from `from` on, of all that are kept without it; none where they are not known.
    fn state_hashes(&self, request: &request::Parts) -> Answer {
        let from = match query(request, "from").next().map(str::parse) {
            None => 0,
            Some(Ok(from)) => from,
            Some(Err(_)) => return error(StatusCode::BAD_REQUEST, "from is not an index"),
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

    /// What Go programs publish there, as far as it is not about Go.
    fn vars(&self) -> Answer {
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

/// Shows the fault points, and arms those it is told to.
#[cfg(feature = "chaos")]
fn chaos_points(request: &request::Parts) -> Answer {
    if request.method == Method::PUT {
        let armed = crate::base::chaos::arm(query(request, "arm").next().unwrap_or_default());
        if let Err(what) = armed {
            return error(StatusCode::BAD_REQUEST, what);
        }
    }
    json(crate::base::chaos::points().to_string() + "\n")
}

/// Answers only a GET.
async fn get(request: &request::Parts, answer: impl Future<Output = Answer>) -> Answer {
    match refused_method(request, "GET") {
        Some(refusal) => refusal,
        None => answer.await,
    }
}

/// The refusal of a method that is not among the `allowed`.
pub(crate) fn refused_method(request: &request::Parts, allowed: &'static str) -> Option<Answer> {
    if allowed.split(',').any(|method| request.method == method) {
        return None;
    }
    let mut refusal = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    let allowed = HeaderValue::from_static(allowed);
    refusal.headers_mut().insert(ALLOW, allowed);
    Some(refusal)
}

/// A whole answer.
pub(crate) fn answer(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Answer {
    let mut answer = Response::new(Full::new(body.into()).boxed_unsync());
    *answer.status_mut() = status;
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    answer
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Answer {
    answer(status, "text/plain; charset=utf-8", body)
}

fn json(body: String) -> Answer {
    answer(StatusCode::OK, "application/json", body)
}

/// As Go's server answers what is under no path.
pub(crate) fn not_found() -> Answer {
    error(StatusCode::NOT_FOUND, "404 page not found")
}

/// As Go's `http.Error`: a line, and no guessing at its type.
pub(crate) fn error(status: StatusCode, line: impl std::fmt::Display) -> Answer {
    no_sniff(text(status, format!("{line}\n")))
}

fn no_sniff(mut answer: Answer) -> Answer {
    answer
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    answer
}

/// Values of a query parameter, in their order.
fn query<'a>(request: &'a request::Parts, name: &'a str) -> impl Iterator<Item = &'a str> {
    let query = request.uri.query().unwrap_or_default();
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests;
