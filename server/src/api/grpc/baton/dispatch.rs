//! Generates the methods of the service. Each method admits its call as the RPC's row says, so a handler cannot skip a step.
//! It also names the call's resource in an error.
//!
//! | Kind | Handler |
//! | --- | --- |
//! | `unary` | `async fn(&Coordinator, &Caller, T) -> Result<U, RpcError>` |
//! | `listing` | As for `unary`. It must write nothing, because a large response may be refused |
//! | `stream` | `fn(Call, T) -> Streamed<U>`; see [`stream`](super::stream) |
//! | `raw` | `async fn(&Coordinator, Caller, Request<T>) -> Result<Response<U>, RpcError>`, for metadata and extensions |

/// Implements the service from lines of the form `kind method(Row) -> Response = handler;`. A streaming RPC also names its
/// associated type, with `as`.
macro_rules! service {
    ($($kind:ident $method:ident($rpc:ident) -> $response:ty $(as $stream:ident)? = $handler:path;)*) => {
        use tonic::{Request, Response, Status};
        use batond_coordination::sessions::binding;
        use batond_coordination::rpc::row::{Deduplication, Rpc};
        use batond_coordination::rpc::subject::Subject;
        use batond_coordination::rpc::table::baton as rpcs;

        crate::api::grpc::handlers::handlers!({ impl pb::baton_server::Baton for Baton {
            $($(type $stream = $response;)?)*

            $(async fn $method(
                &self,
                request: Request<<rpcs::$rpc as Rpc>::Request>,
            ) -> Result<Response<$response>, Status> {
                const IS_REPLAYED: bool = matches!(rpcs::$rpc::ROW.deduplication, Deduplication::Replay);
                let coordinator = &self.coordinator;
                let subject = Subject::of(request.get_ref());
                let caller = coordinator.admit::<rpcs::$rpc>(&mut request);
                let caller = caller.map_err(|error| subject.explain(error, ""))?;
                if let Some(session) = rpcs::$rpc::ROW.session {
                    binding::authorize(coordinator, &request, session(request.get_ref()))?;
                }
                dispatch::$kind!($handler, coordinator, caller, request, subject, IS_REPLAYED)
            })*
        }});
    };
}

macro_rules! unary {
    ($handler:path, $coordinator:ident, $caller:ident, $request:ident, $subject:ident,
        $is_replayed:ident) => {{
        // Pinned here, so that the future of a call has space for the handler only once.
        let work = std::pin::pin!($handler($coordinator, &$caller, $request.into_inner()));
        let result = match $is_replayed {
            true => $coordinator.deduplicate(&$caller, work).await,
            false => work.await,
        };
        let result = result.map_err(|error| $subject.explain(error, &$caller.user));
        result.map(Response::new)
    }};
}

macro_rules! listing {
    ($handler:path, $coordinator:ident, $caller:ident, $request:ident, $subject:ident,
        $is_replayed:ident) => {{
        const _: () = assert!(!$is_replayed, "only a unary handler can be replayed");
        let work = std::pin::pin!($handler($coordinator, &$caller, $request.into_inner()));
        let result = batond_base::payload::as_listing(work).await;
        let response = result.map_err(|error| $subject.explain(error, &$caller.user))?;
        crate::api::grpc::kv::respond_to_read($coordinator.core(), response).map_err(Status::from)
    }};
}

macro_rules! stream {
    ($handler:path, $coordinator:ident, $caller:ident, $request:ident, $subject:ident,
        $is_replayed:ident) => {{
        const _: () = assert!(!$is_replayed, "only a unary handler can be replayed");
        let user = $caller.user.clone();
        let call = stream::Call::new($coordinator, $caller, &$request);
        $handler(call, $request.into_inner()).map_err(|error| $subject.explain(error, &user))
    }};
}

macro_rules! raw {
    ($handler:path, $coordinator:ident, $caller:ident, $request:ident, $subject:ident,
        $is_replayed:ident) => {{
        const _: () = assert!(!$is_replayed, "only a unary handler can be replayed");
        let user = $caller.user.clone();
        let result = $handler($coordinator, $caller, $request).await;
        result.map_err(|error| $subject.explain(error, &user))
    }};
}

pub(super) use {listing, raw, service, stream, unary};
