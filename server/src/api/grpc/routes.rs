//! Finds the service that a call is for.
//!
//! Every call passes here, and the paths of gRPC have one form. What a router for web pages does beyond that costs ten
//! allocations for each call.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;

use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

/// The answer to a call, when it comes.
pub type Answer = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

type Call = Box<dyn Fn(Request<Body>) -> Answer + Send + Sync>;

/// gRPC services by their names.
#[derive(Default)]
pub struct Routes {
    services: BTreeMap<&'static str, Call>,
    /// What is said to those who ask for another.
    unknown: &'static str,
}

impl Routes {
    /// No services; calls of any other than those added are refused with `unknown`.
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
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future = Answer>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let call = move |request| service.clone().call(request);
        self.services.insert(S::NAME, Box::new(call));
        self
    }

    /// Has a call answered.
    pub fn answer(&self, request: Request<Body>) -> Answer {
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
