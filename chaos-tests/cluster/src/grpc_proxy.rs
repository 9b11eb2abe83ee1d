//! A fault-injecting gRPC proxy. It drops responses, replays requests, delays streams and cuts connections.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

/// The proxy's treatment of a call.
#[derive(Clone)]
pub enum Action {
    /// Forwards the call.
    Pass,
    /// Forwards the request and drops the response. The client sees an unknown outcome.
    DropResponse,
    /// Stores the request for [late delivery](Proxy::deliver). The client sees an unknown outcome.
    Withhold,
    /// Delays the response, or every response of a stream.
    Delay(Duration),
    /// Forwards the call once the gate is true.
    After(watch::Receiver<bool>),
    /// Drops the request. The client sees an unknown outcome.
    DropRequest,
    /// Rejects the request with `PermissionDenied`.
    Deny,
    /// Rejects the request with `Unimplemented`, as a server without the RPC does.
    Unimplemented,
}

/// Chooses an action from a call's path and message. The message is empty for streams.
type Rule = Box<dyn Fn(&str, &[u8]) -> Action + Send + Sync>;

struct Shared {
    server: Channel,
    rule: Mutex<Rule>,
    withheld: Mutex<Vec<http::Request<Bytes>>>,
    /// Incremented by `cut` and `heal`. While it is odd, all connections are closed.
    cuts: watch::Sender<u64>,
}

/// A gRPC proxy in front of one server.
#[derive(Clone)]
pub struct Proxy {
    address: String,
    shared: Arc<Shared>,
}

impl Proxy {
    /// Starts a proxy for the server at `url`. It forwards all calls until a rule is set.
    pub async fn start(url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Endpoint::from_shared(url.to_owned())
            .unwrap()
            .connect_lazy();
        let shared = Arc::new(Shared {
            server,
            rule: Mutex::new(Box::new(|_, _| Action::Pass)),
            withheld: Mutex::default(),
            cuts: watch::channel(0).0,
        });
        tokio::spawn(accept(listener, Arc::downgrade(&shared)));
        Self { address, shared }
    }

    /// `host:port` of the proxy.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the rule for all later calls.
    pub fn rule(&self, rule: impl Fn(&str, &[u8]) -> Action + Send + Sync + 'static) {
        *self.shared.rule.lock() = Box::new(rule);
    }

    /// Applies `action` to every call that `matches` accepts, and passes all other calls.
    pub fn always(
        &self,
        action: Action,
        matches: impl Fn(&str, &[u8]) -> bool + Send + Sync + 'static,
    ) {
        self.rule(move |path, message| match matches(path, message) {
            true => action.clone(),
            false => Action::Pass,
        });
    }

    /// Applies `action` to the first call that `matches` accepts, and passes all other calls.
    pub fn once(
        &self,
        action: Action,
        matches: impl Fn(&str, &[u8]) -> bool + Send + Sync + 'static,
    ) {
        let action = Mutex::new(Some(action));
        self.rule(move |path, message| match matches(path, message) {
            true => action.lock().take().unwrap_or(Action::Pass),
            false => Action::Pass,
        });
    }

    /// Passes all calls, and counts those that `matches` accepts.
    pub fn count(
        &self,
        matches: impl Fn(&str, &[u8]) -> bool + Send + Sync + 'static,
    ) -> Arc<AtomicUsize> {
        let count = Arc::new(AtomicUsize::new(0));
        let counter = count.clone();
        self.rule(move |path, message| {
            counter.fetch_add(usize::from(matches(path, message)), Ordering::SeqCst);
            Action::Pass
        });
        count
    }

    /// Breaks all connections; new ones are broken too until [`heal`](Self::heal).
    pub fn cut(&self) {
        self.shared.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Lets new connections through again.
    pub fn heal(&self) {
        self.shared.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Returns the number of withheld requests.
    pub fn withheld(&self) -> usize {
        self.shared.withheld.lock().len()
    }

    /// Sends each withheld request to the server once. Returns their number.
    pub async fn deliver(&self) -> usize {
        let withheld = std::mem::take(&mut *self.shared.withheld.lock());
        let count = withheld.len();
        for request in withheld {
            let request = request.map(|message| Body::new(Full::new(message)));
            let response = self.shared.server.clone().oneshot(request).await.unwrap();
            response.into_body().collect().await.unwrap();
        }
        count
    }
}

async fn accept(listener: TcpListener, shared: std::sync::Weak<Shared>) {
    while let Ok((connection, _)) = listener.accept().await {
        // With Nagle's algorithm, a multi-frame response waits 40 ms for the client's delayed ACK.
        connection.set_nodelay(true).unwrap();
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let mut cuts = shared.cuts.subscribe();
        let now = *cuts.borrow_and_update();
        if now % 2 == 1 {
            continue;
        }
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let shared = shared.clone();
                async move { Ok::<_, Infallible>(pass(&shared, request).await) }
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::select! {
                // Checked first, so that nothing passes once `cut` has returned.
                biased;
                _ = cuts.changed() => {}
                _ = server.serve_connection(TokioIo::new(connection), service) => {}
            }
        });
    }
}

/// Returns an error that leaves the outcome unknown.
fn unknown_outcome() -> http::Response<Body> {
    let status = tonic::Status::deadline_exceeded("no response");
    status.into_http()
}

async fn pass(shared: &Shared, request: http::Request<Incoming>) -> http::Response<Body> {
    let path = request.uri().path().to_owned();
    if path.ends_with("/Watch") || path.ends_with("/LeaseKeepAlive") {
        let action = (shared.rule.lock())(&path, &[]);
        if let Action::DropRequest = action {
            return unknown_outcome();
        }
        if let Action::After(gate) = &action {
            let _ = gate.clone().wait_for(|open| *open).await;
        }
        let request = request.map(Body::new);
        let Ok(response) = shared.server.clone().oneshot(request).await else {
            return unknown_outcome();
        };
        let Action::Delay(delay) = action else {
            return response;
        };
        return response.map(|body| {
            let frames = body.into_data_stream().then(move |frame| async move {
                tokio::time::sleep(delay).await;
                frame.map(http_body::Frame::data)
            });
            Body::new(StreamBody::new(frames))
        });
    }
    let (parts, body) = request.into_parts();
    let Ok(message) = body.collect().await else {
        return unknown_outcome();
    };
    let message = message.to_bytes();
    let (action, request) = {
        // Locked before the rule runs: a test that the rule wakes must find the request stored.
        let mut withheld = shared.withheld.lock();
        let action = (shared.rule.lock())(&path, message.get(5..).unwrap_or_default());
        let request = http::Request::from_parts(parts, message);
        if let Action::Withhold = action {
            withheld.push(request);
            return unknown_outcome();
        }
        (action, request)
    };
    match &action {
        Action::DropRequest | Action::Withhold => return unknown_outcome(),
        Action::Deny => return tonic::Status::permission_denied("not for you").into_http(),
        Action::Unimplemented => return tonic::Status::unimplemented("").into_http(),
        Action::After(gate) => {
            let _ = gate.clone().wait_for(|open| *open).await;
        }
        Action::Pass | Action::DropResponse | Action::Delay(_) => {}
    }
    let request = request.map(|message| Body::new(Full::new(message)));
    let response = shared.server.clone().oneshot(request).await;
    match (action, response) {
        (Action::DropResponse, _) | (_, Err(_)) => unknown_outcome(),
        (Action::Delay(delay), Ok(response)) => {
            tokio::time::sleep(delay).await;
            response
        }
        (_, Ok(response)) => response,
    }
}
