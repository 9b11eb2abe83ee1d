//! Passes the SDKs' most frequent HTTP calls straight to their handler, without gRPC's framing. The calls of a batch are
//! authenticated once. Otherwise each is limited and measured like a gRPC call.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::v1::baton_server::Baton as _;
use batond_base::telemetry::metrics::Calls;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata::{
    CLIENT_API_VERSION, is_out_of_service_for, parse_timeout,
};
use batond_coordination::rpc::row::Method;
use batond_coordination::rpc::table;
use batond_replication::core::Core;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap};
use prost::Message;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

use super::baton::Baton;
use super::{Authenticator, Services, call_limits};
use crate::api::gate::Gate;

/// A response, encoded as protobuf, and its extensions.
type Reply = (Vec<u8>, Extensions);
/// A call in progress.
type Running<'a> = BoxFuture<'a, Result<Reply, Status>>;
type Handler = for<'a> fn(&'a Baton, Request<Bytes>) -> Result<Running<'a>, Status>;

/// Returns the handler of the RPC at a gRPC path. Its response must have no metadata.
fn handler_at(path: &str) -> Option<Handler> {
    Some(match path.strip_prefix("/baton.v1.Baton/")? {
        "Count" => |it, request| Ok(encoded(it.count(decode(request)?))),
        "PushJob" => |it, request| Ok(encoded(it.push_job(decode(request)?))),
        "PushJobs" => |it, request| Ok(encoded(it.push_jobs(decode(request)?))),
        "NextJobs" => |it, request| Ok(encoded(it.next_jobs(decode(request)?))),
        "AcknowledgeJobs" => |it, request| Ok(encoded(it.acknowledge_jobs(decode(request)?))),
        "AcknowledgeJob" => |it, request| Ok(encoded(it.acknowledge_job(decode(request)?))),
        "FailJob" => |it, request| Ok(encoded(it.fail_job(decode(request)?))),
        "ReturnJob" => |it, request| Ok(encoded(it.return_job(decode(request)?))),
        "Acquire" => |it, request| Ok(encoded(it.acquire(decode(request)?))),
        "ReleaseHold" => |it, request| Ok(encoded(it.release_hold(decode(request)?))),
        "RenewSession" => |it, request| Ok(encoded(it.renew_session(decode(request)?))),
        _ => return None,
    })
}

/// An RPC that can be called directly.
#[derive(Clone, Copy)]
pub(crate) struct DirectRpc {
    path: &'static str,
    pub(crate) method: Method,
    handler: Handler,
}

impl DirectRpc {
    /// Looks up the RPC at a gRPC path.
    pub(crate) fn at(path: &str) -> Option<Self> {
        Some(Self {
            handler: handler_at(path)?,
            method: table::method_at(path),
            path: baton_proto::RPCS.iter().copied().find(|it| *it == path)?,
        })
    }
}

fn decode<T: Message + Default>(request: Request<Bytes>) -> Result<Request<T>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    let message = T::decode(message).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Request::from_parts(metadata, extensions, message))
}

fn encoded<T: Message + 'static>(call: BoxFuture<'_, Result<Response<T>, Status>>) -> Running<'_> {
    let encode = |response: Response<T>| {
        let (_, message, extensions) = response.into_parts();
        (message.encode_to_vec(), extensions)
    };
    call.map(move |response| response.map(encode)).boxed()
}

/// Serves the [`DirectRpc`]s of a member.
pub struct Direct {
    pub(crate) core: Core,
    service: Baton,
    gate: Arc<Gate>,
    pub(crate) authenticator: Authenticator,
    metrics: Calls,
    slow_call: Option<Duration>,
}

/// The part that all calls of an HTTP request have in common.
#[derive(Clone)]
pub(crate) struct CallContext {
    deadline: Option<Instant>,
    /// The caller and its token, or the error with which every call fails.
    identity: Result<Extensions, Status>,
}

impl Direct {
    /// Calls that take longer than `slow_call` are logged.
    pub(crate) fn new(
        services: &Services,
        gate: Arc<Gate>,
        metrics: Calls,
        slow_call: Option<Duration>,
    ) -> Self {
        Self {
            core: services.rpc.core.clone(),
            service: Baton::new(&services.coordinator),
            authenticator: services.authenticator(),
            gate,
            metrics,
            slow_call,
        }
    }

    /// Authenticates the calls of an HTTP request.
    pub(crate) async fn authenticate(
        &self,
        rpc: DirectRpc,
        metadata: &mut HeaderMap,
    ) -> CallContext {
        let DirectRpc { path, method, .. } = rpc;
        let timeout = text(metadata, "grpc-timeout").and_then(parse_timeout);
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.headers = std::mem::take(metadata);
        let authorize = async {
            if is_out_of_service_for(&self.core, method) {
                return Err(RpcError::RefusedOutOfService.into());
            }
            if self.gate.holds(path) {
                self.gate.pass().await?;
            }
            Ok(self.authenticator.authorize(method, &mut head).await?)
        };
        let authorized = until(deadline, Box::pin(authorize)).await;
        *metadata = head.headers;
        let identity = authorized.map(|()| head.extensions);
        CallContext { deadline, identity }
    }

    /// Makes one call, and authenticates it unless it is part of a `batch`. The request and the response are encoded as protobuf.
    pub(crate) async fn call(
        &self,
        rpc: DirectRpc,
        batch: Option<&CallContext>,
        mut metadata: HeaderMap,
        message: Bytes,
    ) -> Result<Reply, Status> {
        let version = text(&metadata, CLIENT_API_VERSION);
        let call = self.metrics.start(rpc.path, version);
        let mut call = call.expect("every RPC has metrics");
        let CallContext { deadline, identity } = match batch {
            Some(context) => context.clone(),
            None => self.authenticate(rpc, &mut metadata).await,
        };
        let bytes = message.len() as u64;
        let started = identity.and_then(|identity| {
            call.received().add(1, bytes);
            let bytes_max = self.authenticator.message_bytes_max as u64;
            if bytes > bytes_max {
                return Err(call_limits::too_large(bytes, bytes_max));
            }
            let metadata = MetadataMap::from_headers(metadata);
            let request = Request::from_parts(metadata, identity, message);
            (rpc.handler)(&self.service, request)
        });
        let response = match started {
            Ok(running) => until(deadline, running).await,
            Err(refusal) => Err(refusal),
        };
        if let Ok((response, _)) = &response {
            call.sent(1, response.len() as u64);
        }
        let code = response.as_ref().map_or_else(Status::code, |_| Code::Ok) as usize;
        call.finish(code);
        let slow_call = self.slow_call.filter(|_| !rpc.method.is_long_poll);
        call_limits::log_if_slow(&call, code, slow_call, rpc.method.is_urgent);
        response
    }
}

fn text<'a>(metadata: &'a HeaderMap, name: &str) -> Option<&'a str> {
    metadata.get(name)?.to_str().ok()
}

async fn until<T>(
    deadline: Option<Instant>,
    work: BoxFuture<'_, Result<T, Status>>,
) -> Result<T, Status> {
    match deadline {
        Some(deadline) => timeout_at(deadline, work)
            .await
            .map_err(|_| call_limits::too_late())?,
        None => work.await,
    }
}

#[cfg(test)]
mod tests {
    use batond_coordination::rpc::row::Audit;

    use super::*;

    #[test]
    fn every_batchable_rpc_is_direct() {
        for path in baton_proto::RPCS {
            let is_batchable = table::method_at(path).is_batchable;
            assert!(!is_batchable || DirectRpc::at(path).is_some(), "{path}");
        }
    }

    #[test]
    fn no_direct_rpc_needs_an_audit_record() {
        for rpc in baton_proto::RPCS.iter().copied().filter_map(DirectRpc::at) {
            assert!(rpc.method.audit == Audit::Never, "{}", rpc.path);
        }
    }
}
