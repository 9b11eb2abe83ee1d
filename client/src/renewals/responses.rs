//! The responses of a keep-alive stream.

use std::pin::Pin;

use baton_proto::etcdserverpb as pb;
use pb::lease_client::LeaseClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::connection::Raw;
use crate::core::Core;

type Opening =
    Pin<Box<dyn Future<Output = Result<Streaming<pb::LeaseKeepAliveResponse>, Status>> + Send>>;

/// A response stream that may still be opening. Some servers send their headers only with the first response.
pub(super) enum Responses {
    Opening(Opening),
    Open(Box<Streaming<pb::LeaseKeepAliveResponse>>),
}

impl Responses {
    pub(super) fn open(
        core: &Core,
        via: Raw,
        requests: mpsc::UnboundedReceiver<pb::LeaseKeepAliveRequest>,
    ) -> Self {
        let incarnation = core.incarnation.clone();
        Self::Opening(Box::pin(async move {
            let mut client = LeaseClient::new(via);
            let opening = client.lease_keep_alive(UnboundedReceiverStream::new(requests));
            let response = opening.await?;
            incarnation.record(&response);
            Ok(response.into_inner())
        }))
    }

    /// Returns the next response. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<pb::LeaseKeepAliveResponse, Status> {
        loop {
            match self {
                Self::Opening(opening) => {
                    let stream = opening.await?;
                    *self = Self::Open(Box::new(stream));
                }
                Self::Open(stream) => {
                    let response = stream.message().await?;
                    return response.ok_or_else(|| Status::unavailable("the stream ended"));
                }
            }
        }
    }
}
