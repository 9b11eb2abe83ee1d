//! The counter RPC of `baton.v1`, which etcd does not have. `baton-recipes` builds its counter on it.

use baton_proto::v1;
use tokio::time::Instant;

use crate::jobs::{PROBE_INTERVAL, service};
use crate::{Client, Error, RequestId};

/// The result of the last probe for the capability `counter-additions`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum CounterApi {
    #[default]
    Unknown,
    Present,
    AbsentUntil(Instant),
}

impl Client {
    /// Returns whether the cluster is known to apply [`add_to_counter`](Self::add_to_counter) in one commit. It is not on etcd, in a
    /// namespace, during the upgrade that adds the capability, or if the probe fails. The client caches the result.
    pub async fn has_counter_additions(&self) -> bool {
        if self.is_namespaced() {
            return false;
        }
        match *self.shared.counter_api.lock() {
            CounterApi::Present => return true,
            CounterApi::AbsentUntil(until) if Instant::now() < until => return false,
            CounterApi::AbsentUntil(_) | CounterApi::Unknown => {}
        }
        let is_present = matches!(self.has_capability("counter-additions").await, Ok(true));
        *self.shared.counter_api.lock() = match is_present {
            true => CounterApi::Present,
            false => CounterApi::AbsentUntil(Instant::now() + PROBE_INTERVAL),
        };
        is_present
    }

    /// Adds to a counter.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`], send the same request with the same `id`.
    pub async fn add_to_counter(
        &self,
        request: &v1::CountRequest,
        id: &RequestId,
    ) -> Result<v1::CountResponse, Error> {
        if self.is_namespaced() {
            let why = "the counter RPC does not support a namespace: use a client without one";
            return Err(Error::Invalid(why.to_owned()));
        }
        let send = |via| async move { service(via).count(id.attach(request.clone())).await };
        self.shared.core.call(self.job_policy(id), send).await
    }
}
