//! `etcdserverpb.Watch` handler. It sends [pre-encoded events](codec), which tonic's generated
//! server cannot.

mod codec;
mod session;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use baton_proto::etcdserverpb::WatchRequest;
use batond_base::client_capacity::{self, Demand};
use batond_base::payload::StreamCharge;
use batond_base::telemetry::audit::Origin;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::table::watch as rpcs;
use batond_coordination::rpc::{self, metadata};
use futures_util::stream;
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::auth_interceptor::RejectedToken;
use super::message_body::{self, Placeholder};
use session::{Progress, Session};

/// Number of distinct jitter offsets for progress notifications.
const JITTER_STEPS: u32 = 16;
/// Longest interval between progress notifications over HTTP. Behind a proxy, a client has no other way to detect a dead connection.
const HTTP_PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The watch service.
#[derive(Clone)]
pub(super) struct WatchServer {
    rpc: rpc::Context,
    opened: Arc<AtomicU32>,
    decode_max: usize,
}

impl WatchServer {
    pub(super) fn new(rpc: &rpc::Context, decode_max: usize) -> Self {
        Self {
            rpc: rpc.clone(),
            opened: Arc::default(),
            decode_max,
        }
    }

    fn open(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Frames>, Status> {
        let core = &self.rpc.core;
        let caller = self.rpc.admit::<rpcs::Watch>(&request)?;
        client_capacity::admit(Demand::Watch).map_err(|_| RpcError::TooManyWatchers)?;
        let requires_leader = metadata::requires_leader(request.metadata());
        let progress = self.progress_for(request.extensions().get());
        let end = metadata::stream_end(core.clone(), requires_leader);
        let rejected = request.extensions().get::<RejectedToken>();
        let token_error = rejected.map(|it| it.0.clone());
        let requests = request.into_inner();
        let charge = StreamCharge::of_call();
        let memory = charge.memory();
        let session = Session::new(
            &self.rpc,
            caller,
            token_error,
            requests,
            end,
            progress,
            charge,
        );
        // Boxed, because `unfold` moves its state for every message.
        let frames = stream::unfold(Box::new(session), |mut session| async move {
            let frame = session.next().await?;
            Some((frame, session))
        });
        let mut response = message_body::respond(Box::pin(frames));
        response.extensions_mut().insert(memory);
        Ok(response)
    }

    fn progress_for(&self, origin: Option<&Origin>) -> Progress {
        let is_keepalive = origin.is_some_and(|origin| origin.is_http);
        let mut interval = self.rpc.limits.watch_progress_interval;
        if is_keepalive {
            interval = interval.min(HTTP_PROGRESS_INTERVAL);
        }
        // Jitter keeps streams that opened together from reporting progress at the same time.
        let step = self.opened.fetch_add(1, Ordering::Relaxed) % JITTER_STEPS;
        Progress {
            interval: interval + interval / 10 / JITTER_STEPS * step,
            is_keepalive,
        }
    }
}

impl NamedService for WatchServer {
    const NAME: &'static str = "etcdserverpb.Watch";
}

type Frames = Placeholder<()>;

impl StreamingService<WatchRequest> for WatchServer {
    type Response = ();
    type ResponseStream = Frames;
    type Future = std::future::Ready<Result<Response<Frames>, Status>>;

    fn call(&mut self, request: Request<Streaming<WatchRequest>>) -> Self::Future {
        std::future::ready(self.open(request))
    }
}

impl tower::Service<http::Request<tonic::body::Body>> for WatchServer {
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            if request.uri().path() != "/etcdserverpb.Watch/Watch" {
                return Ok(Status::unimplemented("").into_http());
            }
            let mut grpc = Grpc::new(ProstCodec::default())
                .apply_max_message_size_config(Some(service.decode_max), Some(usize::MAX));
            Ok(grpc.streaming(service, request).await)
        })
    }
}
