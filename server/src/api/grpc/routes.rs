//! Routes gRPC calls by service name.
//!
//! Every call passes through here and all gRPC paths have the same form, so a map suffices. A general HTTP router costs ten
//! more allocations per call.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;

use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

/// The future response to a call.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

type Call = Box<dyn Fn(Request<Body>) -> ResponseFuture + Send + Sync>;

/// gRPC services by name.
#[derive(Default)]
pub struct Routes {
    services: BTreeMap<&'static str, Call>,
    /// Error message for unknown services.
    unknown: &'static str,
}

impl Routes {
    /// Creates an empty router that rejects unknown services with the message `unknown`.
    pub fn new(unknown: &'static str) -> Self {
        Self {
            unknown,
            ..Self::default()
        }
    }

    /// Adds a service.
    #[must_use]
    pub fn with<S>(mut self, service: S) -> Self
    where
        S: Service<
                Request<Body>,
                Response = Response<Body>,
                Error = Infallible,
                Future = ResponseFuture,
            > + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let call = move |request| service.clone().call(request);
        self.services.insert(S::NAME, Box::new(call));
        self
    }

    /// Passes a call to its service.
    pub fn dispatch(&self, request: Request<Body>) -> ResponseFuture {
        let path = request.uri().path();
        let name = path.get(1..).and_then(|path| path.split_once('/'));
        let service = name.and_then(|(name, _)| self.services.get(name));
        match service {
            Some(service) => service(request),
            None => {
                let refusal = Status::unimplemented(self.unknown).into_http();
                Box::pin(std::future::ready(Ok(refusal)))
            }
        }
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.services.keys()).finish()
    }
}
