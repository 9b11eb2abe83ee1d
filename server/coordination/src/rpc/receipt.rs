//! A callback that runs when a response has been written to the connection.

use std::fmt;
use std::sync::Arc;

/// Response extension that reports delivery. The transport calls [`delivered`](Self::delivered) after handing the last byte to
/// the connection. A drop without that call means that the client disconnected first.
#[derive(Clone)]
pub struct Receipt(Arc<dyn Fn() + Send + Sync>);

impl Receipt {
    /// Creates a receipt that calls `delivered` on delivery. The closure is dropped with the receipt either way.
    pub fn new(delivered: impl Fn() + Send + Sync + 'static) -> Self {
        Self(Arc::new(delivered))
    }

    /// Reports that the response was sent.
    pub fn delivered(&self) {
        (self.0)();
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receipt").finish_non_exhaustive()
    }
}
