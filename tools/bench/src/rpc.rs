//! etcd API calls that several scenarios share, and the two transports that carry them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use baton_client::{Client, Raw};
use baton_proto::{etcdserverpb as pb, v3lockpb};
use bytes::Bytes;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use prost::Message;
use tokio_stream::StreamExt;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::grpc::{Connection, Stream};

pub const PUT: &str = "/etcdserverpb.KV/Put";
pub const RANGE: &str = "/etcdserverpb.KV/Range";
pub const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
pub const TXN: &str = "/etcdserverpb.KV/Txn";
pub const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
pub const LOCK: &str = "/v3lockpb.Lock/Lock";
pub const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
pub const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";
pub const OPEN_SESSION: &str = "/baton.v1.Baton/OpenSession";
pub const RENEW_SESSION: &str = "/baton.v1.Baton/RenewSession";
pub const CLOSE_SESSION: &str = "/baton.v1.Baton/CloseSession";
pub const ACQUIRE: &str = "/baton.v1.Baton/Acquire";
pub const RELEASE_HOLD: &str = "/baton.v1.Baton/ReleaseHold";
pub const PUSH_JOB: &str = "/baton.v1.Baton/PushJob";
const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// A lease TTL that outlasts every scenario without renewal.
pub const LONG_TTL: Duration = Duration::from_secs(7200);

pub fn revision(header: Option<pb::ResponseHeader>) -> Result<i64> {
    Ok(header.context("the response has no revision")?.revision)
}

pub async fn grant(connection: &Connection, ttl: Duration) -> Result<i64> {
    let ttl = i64::try_from(ttl.as_secs())?;
    let request = pb::LeaseGrantRequest { ttl, id: 0 };
    let response: pb::LeaseGrantResponse = connection.call(GRANT, &request).await?;
    ensure!(
        response.ttl >= ttl,
        "the lease was granted with a TTL of {} s",
        response.ttl
    );
    Ok(response.id)
}

pub async fn revoke(connection: &Connection, id: i64) -> Result<()> {
    let request = pb::LeaseRevokeRequest { id };
    let _: pb::LeaseRevokeResponse = connection.call(REVOKE, &request).await?;
    Ok(())
}

/// Acquires the lock `name` through the lock service, and returns the holder's key.
pub async fn lock(connection: &Connection, name: &str, lease: i64) -> Result<Bytes> {
    let name = name.to_owned().into();
    let request = v3lockpb::LockRequest { name, lease };
    let response: v3lockpb::LockResponse = connection.call(LOCK, &request).await?;
    Ok(response.key)
}

/// Watches `key` from `start_revision`, or from now if that is 0. Returns once the watch is created.
pub async fn watch(connection: &Connection, key: Bytes, start_revision: i64) -> Result<Stream> {
    let events = connection
        .stream(WATCH, &watch_request(key, start_revision))
        .await?;
    let response: pb::WatchResponse = events.next().await?;
    ensure!(response.created, "the watch was not created");
    Ok(events)
}

fn watch_request(key: Bytes, start_revision: i64) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key,
        start_revision,
        ..pb::WatchCreateRequest::default()
    };
    pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

/// Makes one attempt of a unary call, without the client's retries. The next attempt reconnects or logs in again if necessary.
pub async fn attempt<Q, A>(client: &Client, path: &'static str, request: &Q) -> Result<A>
where
    Q: Message + Clone + 'static,
    A: Message + Default + 'static,
{
    let transport = Transport::Library(client.raw().await?);
    let response = transport.call(path, request).await;
    if failed_with(&response, Code::Unauthenticated) {
        // A restarted member has forgotten the token, and only the client's own calls replace it.
        client.get("health").await?;
    }
    response
}

/// Returns whether the server failed a call of [`attempt`] with `code`.
pub fn failed_with<T>(response: &Result<T>, code: Code) -> bool {
    let status = response.as_ref().err().and_then(|it| it.downcast_ref());
    status.map(Status::code) == Some(code)
}

/// A connection of a key-value workload.
#[derive(Clone)]
pub enum Transport {
    /// Costs the least CPU.
    Minimal(Connection),
    /// Supports TLS, authentication and reconnecting.
    Library(Raw),
}

impl Transport {
    /// Makes a unary call.
    pub async fn call<Q, A>(&self, path: &'static str, request: &Q) -> Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        match self {
            Self::Minimal(connection) => connection.call(path, request).await,
            // Boxed, so that tonic's large future does not inflate the minimal one.
            Self::Library(raw) => {
                Box::pin(async {
                    let mut grpc = Grpc::new(raw.clone()).max_decoding_message_size(usize::MAX);
                    grpc.ready().await?;
                    let (request, path) = (
                        Request::new(request.clone()),
                        PathAndQuery::from_static(path),
                    );
                    let response = grpc
                        .unary(request, path, ProstCodec::<Q, A>::default())
                        .await?;
                    anyhow::Ok(response.into_inner())
                })
                .await
            }
        }
    }

    /// Watches `key` from now. Returns once the watch is created.
    pub async fn watch(&self, key: Bytes) -> Result<Watch> {
        match self {
            Self::Minimal(connection) => Ok(Watch::Minimal(watch(connection, key, 0).await?)),
            Self::Library(raw) => {
                // Ending the request stream would end the watch.
                let requests =
                    tokio_stream::once(watch_request(key, 0)).chain(tokio_stream::pending());
                let mut events = WatchClient::new(raw.clone())
                    .watch(requests)
                    .await?
                    .into_inner();
                events.message().await?;
                Ok(Watch::Library(Box::new(events)))
            }
        }
    }
}

/// A watch on either transport.
pub enum Watch {
    Minimal(Stream),
    Library(Box<Streaming<pb::WatchResponse>>),
}

impl Watch {
    pub async fn next(&mut self) -> Result<pb::WatchResponse> {
        match self {
            Self::Minimal(events) => events.next().await,
            Self::Library(events) => events.message().await?.context("the watch ended"),
        }
    }
}
