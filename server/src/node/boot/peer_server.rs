//! Starts the server on the peer port, and the temporary servers of a member that has not started yet.

use std::io;
use std::sync::Arc;

use batond_base::config::Config;
use batond_base::telemetry::metrics::Calls;
use batond_base::tls::Tls;
use batond_replication::peer::{self, Accept};
use futures_util::FutureExt;
use http::{Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use tokio::runtime::Handle;

use super::BootError;
use crate::api::grpc::{AuthInterceptor, Routes};
use crate::api::http::{Handler, Paths};
use crate::api::transport::{
    ConnectionLimiter, ConnectionLimits, Handlers, Listener, Protocols, Runtimes, Server, bind,
};

/// Serves `listeners` on the current runtime, passing peer streams to `accept` and plain HTTP to `http`.
pub(super) fn start(
    listeners: Vec<Listener>,
    accept: Accept,
    http: Handler,
    calls: Calls,
    limiter: ConnectionLimiter,
    tls: Option<Arc<Tls>>,
) -> io::Result<Server> {
    let handlers = Handlers {
        routes: AuthInterceptor::bypass(
            Routes::new(peer::NOT_FOR_CLIENTS).with(peer::serve(accept)),
        ),
        calls,
        http,
        slow_call: None,
        limiter,
        tls,
    };
    let protocols = Protocols::All(Paths::Peer);
    let listeners = listeners.into_iter().map(|it| (it, protocols)).collect();
    let runtimes = Runtimes::one(Handle::current());
    Server::start(
        listeners,
        &handlers,
        &ConnectionLimits::for_peers(),
        &runtimes,
    )
}

/// Serves the peer URLs of a member that has not started yet. The server must be stopped before the member binds them.
pub(super) fn start_temporary(
    config: &Config,
    tls: Option<&Arc<Tls>>,
    accept: Accept,
) -> Result<Server, BootError> {
    if let Some(tls) = tls {
        tls.make_certificate().map_err(BootError::Tls)?;
    }
    let limiter = ConnectionLimiter::prepare(config.rpc_threads).map_err(io::Error::other);
    let limiter = limiter.map_err(BootError::Listen)?;
    let listeners = bind(&config.addresses.listen_peers, false).map_err(BootError::Listen)?;
    let (http, metrics) = (unavailable(), Calls::new(false));
    start(listeners, accept, http, metrics, limiter, tls.cloned()).map_err(BootError::Listen)
}

/// Serves the metrics URLs of a member that has not started yet, so that an orchestrator does not restart it while it waits.
pub(in crate::node) fn start_probes(
    config: &Config,
    limiter: ConnectionLimiter,
    tls: Option<Arc<Tls>>,
) -> io::Result<Server> {
    let listeners = bind(&config.addresses.listen_metrics, config.socket_reuse_port)?;
    let refuse: Accept = Arc::new(|_, _| Err(io::Error::other("this is not a peer port")));
    start(
        listeners,
        refuse,
        unavailable(),
        Calls::new(false),
        limiter,
        tls,
    )
}

/// Fails every request except the liveness probe.
fn unavailable() -> Handler {
    Arc::new(|_, request| {
        let mut response = Response::new(UnsyncBoxBody::default());
        if request.uri().path() != "/livez" {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        std::future::ready(response).boxed()
    })
}
