//! One connection to one member, without retries or failover.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3lockpb::lock_client::LockClient;
use bytes::Bytes;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// gRPC stubs that share one lazy connection and accept responses of any size.
#[derive(Debug, Clone)]
pub struct Client {
    channel: Channel,
}

/// Timeout for connecting and for a call. It exceeds the server's request timeout of 7 s, so only a hung server reaches it.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Creates a client that connects to `url` at the first call, and again after a failure.
    ///
    /// # Panics
    /// If `url` is invalid.
    pub fn new(url: &str) -> Self {
        let endpoint = Endpoint::from_shared(url.to_owned())
            .expect("a URL")
            .connect_timeout(CALL_TIMEOUT);
        Self {
            channel: endpoint.connect_lazy(),
        }
    }

    /// The underlying channel.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// The key-value service.
    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// The watch service.
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// The lease service.
    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// The maintenance service.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// The cluster service.
    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// The lock service.
    pub fn lock(&self) -> LockClient<Channel> {
        LockClient::new(self.channel.clone())
    }

    /// The election service.
    pub fn election(&self) -> ElectionClient<Channel> {
        ElectionClient::new(self.channel.clone())
    }

    /// Puts a value and returns the revision it was given.
    ///
    /// # Errors
    /// The server's error, or a timeout. The put may still take effect.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Status> {
        let request = pb::PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        let mut kv = self.kv();
        let response = with_timeout(kv.put(request)).await?;
        Ok(revision_of(response.into_inner().header))
    }

    /// Returns the current revision by a linearizable read.
    ///
    /// # Errors
    /// As for [`Client::put`].
    pub async fn revision(&self) -> Result<i64, Status> {
        let request = pb::RangeRequest {
            key: Bytes::from_static(b"\0"),
            count_only: true,
            ..Default::default()
        };
        let mut kv = self.kv();
        let response = with_timeout(kv.range(request)).await?;
        Ok(revision_of(response.into_inner().header))
    }

    /// Compacts the MVCC store at `revision`.
    ///
    /// # Errors
    /// As for [`Client::put`].
    pub async fn compact(&self, revision: i64) -> Result<(), Status> {
        let mut kv = self.kv();
        with_timeout(kv.compact(pb::CompactionRequest {
            revision,
            physical: false,
        }))
        .await
        .map(drop)
    }

    /// Returns the member's status.
    ///
    /// # Errors
    /// As for [`Client::put`].
    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        let mut maintenance = self.maintenance();
        Ok(with_timeout(maintenance.status(pb::StatusRequest {}))
            .await?
            .into_inner())
    }

    /// Returns the hash of the MVCC store up to `revision` (0 for the latest), without a timeout.
    ///
    /// # Errors
    /// The server's error.
    pub async fn hash_kv(&self, revision: i64) -> Result<pb::HashKvResponse, Status> {
        Ok(self
            .maintenance()
            .hash_kv(pb::HashKvRequest { revision })
            .await?
            .into_inner())
    }
}

/// Fails a call after [`CALL_TIMEOUT`].
async fn with_timeout<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Status::deadline_exceeded("no response in time")),
    }
}

fn revision_of(header: Option<pb::ResponseHeader>) -> i64 {
    header.map(|header| header.revision).unwrap_or_default()
}
