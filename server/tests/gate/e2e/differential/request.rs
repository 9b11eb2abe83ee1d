//! The requests of the differential test, and how they are sent.

use std::fmt;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

/// A request of the etcd API.
#[derive(Clone, PartialEq)]
pub enum Request {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    LeaseGrant(pb::LeaseGrantRequest),
    LeaseRevoke(pb::LeaseRevokeRequest),
    LeaseKeepAlive(pb::LeaseKeepAliveRequest),
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest),
    LeaseLeases,
    HashKv(pb::HashKvRequest),
    Alarm(pb::AlarmRequest),
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Range(request) => format!("{request:?}"),
            Self::Put(request) => format!("{request:?}"),
            Self::DeleteRange(request) => format!("{request:?}"),
            Self::Txn(request) => format!("{request:?}"),
            Self::Compact(request) => format!("{request:?}"),
            Self::LeaseGrant(request) => format!("{request:?}"),
            Self::LeaseRevoke(request) => format!("{request:?}"),
            Self::LeaseKeepAlive(request) => format!("{request:?}"),
            Self::LeaseTimeToLive(request) => format!("{request:?}"),
            Self::LeaseLeases => "LeaseLeasesRequest".to_owned(),
            Self::HashKv(request) => format!("{request:?}"),
            Self::Alarm(request) => format!("{request:?}"),
        };
        f.write_str(&truncated(&text))
    }
}

/// Truncates text for a failure message, because a value can be megabytes long.
pub fn truncated(text: &str) -> String {
    const SHOWN: usize = 6000;
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

/// The response message of a call.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    Range(pb::RangeResponse),
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseKeepAlive(pb::LeaseKeepAliveResponse),
    LeaseTimeToLive(pb::LeaseTimeToLiveResponse),
    LeaseLeases(pb::LeaseLeasesResponse),
    HashKv(pb::HashKvResponse),
    Alarm(pb::AlarmResponse),
}

impl Response {
    /// Returns the response's header field.
    pub fn header(&mut self) -> &mut Option<pb::ResponseHeader> {
        match self {
            Self::Range(response) => &mut response.header,
            Self::Put(response) => &mut response.header,
            Self::DeleteRange(response) => &mut response.header,
            Self::Txn(response) => &mut response.header,
            Self::Compact(response) => &mut response.header,
            Self::LeaseGrant(response) => &mut response.header,
            Self::LeaseRevoke(response) => &mut response.header,
            Self::LeaseKeepAlive(response) => &mut response.header,
            Self::LeaseTimeToLive(response) => &mut response.header,
            Self::LeaseLeases(response) => &mut response.header,
            Self::HashKv(response) => &mut response.header,
            Self::Alarm(response) => &mut response.header,
        }
    }
}

/// An error as a client sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct RpcError {
    pub code: Code,
    pub message: String,
}

impl From<Status> for RpcError {
    fn from(status: Status) -> Self {
        Self {
            code: status.code(),
            message: status.message().to_owned(),
        }
    }
}

/// The result of a call.
pub type Outcome = Result<Response, RpcError>;

/// Sends requests to one server.
pub struct Caller {
    client: Client,
    keep_alive: Option<(
        mpsc::Sender<pb::LeaseKeepAliveRequest>,
        Streaming<pb::LeaseKeepAliveResponse>,
    )>,
}

impl Caller {
    pub fn new(client: Client) -> Self {
        Self {
            client,
            keep_alive: None,
        }
    }

    pub async fn call(&mut self, request: Request) -> Outcome {
        let client = &self.client;
        let (mut kv, mut lease) = (client.kv(), client.lease());
        let mut maintenance = client.maintenance();
        Ok(match request {
            Request::Range(it) => Response::Range(kv.range(it).await?.into_inner()),
            Request::Put(it) => Response::Put(kv.put(it).await?.into_inner()),
            Request::DeleteRange(it) => {
                Response::DeleteRange(kv.delete_range(it).await?.into_inner())
            }
            Request::Txn(it) => Response::Txn(kv.txn(it).await?.into_inner()),
            Request::Compact(it) => Response::Compact(kv.compact(it).await?.into_inner()),
            Request::LeaseGrant(it) => {
                Response::LeaseGrant(lease.lease_grant(it).await?.into_inner())
            }
            Request::LeaseRevoke(it) => {
                Response::LeaseRevoke(lease.lease_revoke(it).await?.into_inner())
            }
            Request::LeaseTimeToLive(it) => {
                Response::LeaseTimeToLive(lease.lease_time_to_live(it).await?.into_inner())
            }
            Request::HashKv(it) => Response::HashKv(maintenance.hash_kv(it).await?.into_inner()),
            Request::Alarm(it) => Response::Alarm(maintenance.alarm(it).await?.into_inner()),
            Request::LeaseKeepAlive(it) => Response::LeaseKeepAlive(self.keep_alive(it).await?),
            Request::LeaseLeases => {
                let response = lease.lease_leases(pb::LeaseLeasesRequest {}).await?;
                Response::LeaseLeases(response.into_inner())
            }
        })
    }

    /// All keepalives share one stream, to show whether an unknown lease affects later renewals.
    async fn keep_alive(
        &mut self,
        request: pb::LeaseKeepAliveRequest,
    ) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let responses = match &mut self.keep_alive {
            Some((requests, responses)) => {
                let sent = requests.send(request).await;
                sent.map_err(|_| Status::unknown("the keepalive stream is closed"))?;
                responses
            }
            none => {
                let (requests, receiver) = mpsc::channel(16);
                // A new channel has room.
                let _ = requests.try_send(request);
                let mut lease = self.client.lease();
                let opened = lease.lease_keep_alive(ReceiverStream::new(receiver));
                &mut none.insert((requests, opened.await?.into_inner())).1
            }
        };
        match responses.message().await {
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(Status::unknown("the keepalive stream ended")),
            Err(status) => {
                self.keep_alive = None;
                Err(status)
            }
        }
    }
}
