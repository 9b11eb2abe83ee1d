//! A minimal watch stream client for tests.

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::client::Client;

/// An open watch stream. Dropping `requests` half-closes it.
#[derive(Debug)]
pub struct Stream {
    /// Requests to the server.
    pub requests: mpsc::Sender<pb::WatchRequest>,
    /// Responses of the server.
    pub responses: Streaming<pb::WatchResponse>,
}

impl Stream {
    /// Opens a stream and sends its first request.
    ///
    /// # Errors
    /// If the member does not answer with response headers, which etcd sends with the first response.
    pub async fn open(client: &Client, first: pb::WatchRequest) -> Result<Self, tonic::Status> {
        let (requests, receiver) = mpsc::channel(1024);
        // The channel is new and has room.
        let _ = requests.try_send(first);
        let responses = client
            .watch()
            .watch(ReceiverStream::new(receiver))
            .await?
            .into_inner();
        Ok(Self {
            requests,
            responses,
        })
    }

    /// Opens a stream with one watcher of all keys from `start` on, 0 for "from now".
    ///
    /// # Errors
    /// As for [`Stream::open`].
    pub async fn of_everything(client: &Client, start: i64) -> Result<Self, tonic::Status> {
        let create = pb::WatchCreateRequest {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            start_revision: start,
            ..Default::default()
        };
        Self::open(client, create_request(create)).await
    }
}

/// Wraps a create request for the stream.
pub fn create_request(create: pb::WatchCreateRequest) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    }
}
