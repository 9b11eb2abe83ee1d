//! `/v2/keys` handler: reads, writes and watches.

use std::convert::Infallible;
use std::sync::Arc;

use baton_proto::log::{Caller, V2Action, V2Change, V2Event, V2Node};
use baton_recipes_core::priority::Priority;
use baton_state_machine::v2::Listing;
use batond_base::payload::{self, StreamCharge};
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::field_limits;
use batond_replication::core::admission::pair_cost;
use batond_replication::core::proposal::Converted;
use batond_replication::core::{ProposeError, ReadBarrier};
use batond_storage::watch::MEMORY_POLL_INTERVAL;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use http::{Method, StatusCode, request as head};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use prost::Message;

use super::error::{self, LoginError, Refusal, request_error};
use super::form::Form;
use super::request::Request;
use super::watchers::WatchSpec;
use super::{V2, json, key_of, now};
use crate::api::http::{
    BodyError, HttpResponse, build_response, disable_proxy_buffering, method_not_allowed,
};

const METHODS: &str = "HEAD,GET,PUT,POST,DELETE";
const FORM: &str = "application/x-www-form-urlencoded";

/// Number of nodes listed per acquisition of the state lock.
const STEP_NODES: usize = 512;

const INDEX: HeaderName = HeaderName::from_static("x-etcd-index");
const RAFT_INDEX: HeaderName = HeaderName::from_static("x-raft-index");
const RAFT_TERM: HeaderName = HeaderName::from_static("x-raft-term");

/// The status, etcd index and body of a response.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) status: StatusCode,
    pub(super) index: u64,
    pub(super) text: Vec<u8>,
}

impl Found {
    pub(super) fn changed(event: &V2Event, is_quiet: bool) -> Self {
        let is_new = match event.action() {
            V2Action::Create => true,
            V2Action::Set => event.prev_node.is_none(),
            _ => false,
        };
        Self {
            status: if is_new {
                StatusCode::CREATED
            } else {
                StatusCode::OK
            },
            index: event.node.as_ref().map_or(0, |node| node.modified_index),
            text: json::event(event, is_quiet),
        }
    }

    pub(super) fn refused(refusal: &Refusal) -> Self {
        Self {
            status: error::status(refusal.code),
            index: refusal.index,
            text: json::refusal(refusal),
        }
    }
}

impl V2 {
    /// Serves `/v2/keys`. `path` is the rest of the URL path.
    pub(super) async fn keys(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
        path: &[u8],
    ) -> HttpResponse {
        if let Some(refusal) = method_not_allowed(request, METHODS) {
            return refusal;
        }
        let result = self.try_keys(request, body, path).await;
        self.with_cluster_id(result.unwrap_or_else(|refusal| {
            let Found {
                status,
                index,
                text,
            } = Found::refused(&refusal);
            let mut response = build_response(status, "application/json", text);
            response.headers_mut().insert(INDEX, index.into());
            response
        }))
    }

    async fn try_keys(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
        path: &[u8],
    ) -> Result<HttpResponse, Refusal> {
        let key = key_of(path);
        let body = match is_form(request) {
            true => body.map_err(|unread| {
                let why = match unread.status {
                    StatusCode::PAYLOAD_TOO_LARGE => "http: POST too large".to_owned(),
                    _ => unread.reason,
                };
                request_error(error::INVALID_FORM, why)
            })?,
            false => Bytes::new(),
        };
        let query = request.uri.query().unwrap_or_default();
        let form = Form::read(&body, query.as_bytes())?;
        let parsed = Request::read(&request.method, key.clone(), &form, now(&self.core))?;
        let mut users = self.auth.revision();
        let caller = self.caller(request).await?;
        let access = self.access_of(request).await?;
        let unauthorized = || Refusal::from(LoginError::Unauthorized);
        let (is_write, is_recursive) = parsed.required_access();
        if !access.allows(path, is_write, is_recursive) {
            return Err(unauthorized());
        }
        match parsed {
            Request::Get {
                is_recursive,
                is_current,
            } => {
                let barrier = match is_current {
                    true => Some(self.core.read_barrier().await.map_err(raft_error)?),
                    false => None,
                };
                let listed = self.list(barrier, key, is_recursive).await;
                self.counts.add(V2Action::Get, listed.is_ok());
                let (nodes, index) = listed?;
                let response = self.listing_response(&nodes).await?;
                Ok(self.with_headers(StatusCode::OK, index, response))
            }
            Request::Watch {
                is_recursive,
                is_stream,
                from,
            } => {
                let spec = WatchSpec {
                    key,
                    is_recursive,
                    is_stream,
                    from,
                };
                let (events, index) = {
                    let state = self.core.stale_state();
                    let events = self.watchers.watch(state.v2(), &spec)?;
                    (events, state.v2().index())
                };
                let mut stopping = self.core.stopping();
                let ended = async move {
                    tokio::select! {
                        _ = stopping.wait_for(|stopping| *stopping) => {}
                        // End the watch on an auth change. Clients that are still authorized will reconnect.
                        _ = users.changed() => {}
                    }
                };
                let charge = payload::as_json(async { StreamCharge::of_call() }).await;
                let memory = charge.memory();
                let mut response = streaming_response(lines(events, charge).take_until(ended));
                response.extensions_mut().insert(memory);
                Ok(self.with_headers(StatusCode::OK, index, response))
            }
            Request::Change { change, is_quiet } => {
                let action = change.action();
                let event = self.change(&caller, change).await;
                self.counts.add(action, event.is_ok());
                let event = event?;
                let Found {
                    status,
                    index,
                    text,
                } = Found::changed(&event, is_quiet);
                Ok(self.with_headers(status, index, full_response(text)))
            }
        }
    }

    /// Lists `key` in steps, yielding between them. Returns the nodes and the index at which they were read.
    async fn list(
        &self,
        barrier: Option<ReadBarrier<'_>>,
        key: Bytes,
        is_recursive: bool,
    ) -> Result<(Vec<(usize, V2Node)>, u64), Refusal> {
        let mut listing = Listing::new(key, is_recursive);
        loop {
            let index = {
                let state = barrier.map_or_else(|| self.core.stale_state(), ReadBarrier::state);
                let is_complete = listing.step(state.v2(), STEP_NODES)?;
                is_complete.then(|| state.v2().index())
            };
            if let Some(index) = index {
                return Ok((listing.into_nodes(), index));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Encodes a listing, or refuses it for lack of memory.
    async fn listing_response(&self, nodes: &[(usize, V2Node)]) -> Result<HttpResponse, Refusal> {
        let bytes: usize = nodes.iter().map(|(_, node)| node.encoded_len()).sum();
        let charged = payload::as_json(async { self.core.try_charge_response(bytes) });
        let reservation = charged.await.map_err(raft_error)?;
        let text = json::listing(nodes, now(&self.core));
        let length = text.len();
        let mut response = full_response(text);
        if let Some(reservation) = reservation {
            // The body that holds the reservation does not know its length.
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
            response.extensions_mut().insert(reservation);
        }
        Ok(response)
    }

    pub(super) async fn change(
        &self,
        caller: &Caller,
        change: V2Change,
    ) -> Result<Arc<V2Event>, Refusal> {
        let grows = self.core.stale_state().v2().grows_by(&change);
        if grows {
            if change.in_order || self.core.stale_state().v2().get(&change.key).is_none() {
                let checked = field_limits::key("key", &change.key);
                checked.map_err(|why| request_error(error::INVALID_FIELD, why.to_string()))?;
            }
            let memory = self
                .admission
                .check_memory(&self.core.stale_state(), Priority::Bulk);
            memory.map_err(raft_error)?;
            // Account for parent directories that may be created, each of which stores its full path.
            let slashes = change.key.iter().enumerate();
            let above = slashes.filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
            let above: usize = above.sum();
            if above > self.core.identity().request_bytes_max {
                return Err(raft_error(ProposeError::TooLarge));
            }
            // The event holds a second copy of the key and value.
            let cost = pair_cost(above + 2 * (change.key.len() + change.value.len()));
            let space = self.admission.space_for(cost, Priority::Acquire);
            space.await.map_err(raft_error)?;
        }
        let change = Converted::new(change);
        let ticket = self.core.admit_op(caller, Priority::Bulk, &change.op).await;
        let ticket = ticket.map_err(raft_error)?;
        let committed = self.core.propose(ticket.by(caller), change).await;
        committed.map_err(raft_error)?.response
    }

    fn with_headers(
        &self,
        status: StatusCode,
        index: u64,
        mut response: HttpResponse,
    ) -> HttpResponse {
        *response.status_mut() = status;
        let raft = self.core.membership().raft_status();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(INDEX, index.into());
        headers.insert(RAFT_INDEX, raft.committed.into());
        headers.insert(RAFT_TERM, raft.term.into());
        response
    }
}

/// Whether the body is a URL-encoded form. As in Go, other bodies are ignored.
fn is_form(request: &head::Parts) -> bool {
    let content_type = request.headers.get(CONTENT_TYPE);
    let content_type = content_type.and_then(|kind| kind.to_str().ok());
    let kind = content_type.and_then(|kind| kind.split(';').next());
    matches!(request.method, Method::PUT | Method::POST)
        && kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case(FORM))
}

fn full_response(text: Vec<u8>) -> HttpResponse {
    HttpResponse::new(Full::from(text).boxed_unsync())
}

/// Encodes events as JSON. A large one waits for room, and is charged until the connection asks for
/// the next. All watchers share the event itself.
fn lines(
    events: impl Stream<Item = Arc<V2Event>>,
    charge: StreamCharge,
) -> impl Stream<Item = Vec<u8>> {
    let state = (Box::pin(events), charge);
    stream::unfold(state, |(mut events, mut charge)| async move {
        charge.clear();
        let event = events.next().await?;
        while !charge.try_resize(event.encoded_len()) {
            tokio::time::sleep(MEMORY_POLL_INTERVAL).await;
        }
        Some((json::event(&event, false), (events, charge)))
    })
}

/// Streams each line as a single chunk, because C clients treat one read as a complete message.
fn streaming_response(lines: impl Stream<Item = Vec<u8>> + Send + 'static) -> HttpResponse {
    let frames = lines.map(|line| Ok::<_, Infallible>(Frame::data(line.into())));
    let mut response = HttpResponse::new(StreamBody::new(frames).boxed_unsync());
    disable_proxy_buffering(&mut response);
    response
}

/// Builds the error for a request that the cluster did not execute, or whose outcome is unknown.
fn raft_error(error: impl Into<RpcError>) -> Refusal {
    request_error(error::RAFT_INTERNAL, error.into().wire().1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_event_is_charged_until_the_next_is_requested() {
        let node = V2Node {
            value: Some(vec![b'a'; 1 << 20].into()),
            ..V2Node::default()
        };
        let event = Arc::new(V2Event {
            node: Some(node),
            ..V2Event::default()
        });
        let charge = StreamCharge::of_call();
        let memory = charge.memory();
        let events = stream::iter([event, Arc::default()]);
        let charged = lines(events, charge).map(|_| memory.is_charged());
        assert_eq!(charged.collect::<Vec<_>>().await, [true, false]);
    }
}
