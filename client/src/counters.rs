//! The counter RPC of `baton.v1`, which etcd does not have. `baton-recipes` builds its counter on it.

use baton_proto::v1;

use crate::jobs::service;
use crate::{Client, Error, RequestId};

impl Client {
    /// Adds to a counter.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`], send the same request with the same `id`.
    pub async fn add_to_counter(
        &self,
        request: &v1::CountRequest,
        id: &RequestId,
    ) -> Result<v1::CountResponse, Error> {
        self.refuse_namespace("counter")?;
        let send = |via| async move { service(via).count(id.attach(request.clone())).await };
        self.short_call(id, send).await
    }
}
