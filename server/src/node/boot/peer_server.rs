//! Starts the server on the peer port.

use std::io;
use std::sync::Arc;

use tokio::runtime::Handle;

use crate::api::grpc::{AuthInterceptor, Routes};
use crate::api::http::{Handler, Paths};
use crate::api::transport::{
    ConnectionLimiter, ConnectionLimits, Handlers, Listener, Protocols, Runtimes, Server,
};
use crate::peer::{self, Accept};
use crate::telemetry::metrics::Calls;
use crate::tls::Tls;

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
