//! The cluster's incarnation, which Baton adds to the responses of etcd's lease calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tonic::Response;

/// The value in the latest such response, or 0 if that had none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incarnation(Arc<AtomicU64>);

impl Incarnation {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn record<T>(&self, response: &Response<T>) {
        let header = response.metadata().get(baton_proto::INCARNATION_HEADER);
        let value = header.and_then(|it| it.to_str().ok()?.parse().ok());
        self.0.store(value.unwrap_or(0), Ordering::Relaxed);
    }
}
