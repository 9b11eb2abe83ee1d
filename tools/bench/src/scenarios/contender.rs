//! A lock client for each locking method: the lock and election RPCs, etcd's client-side algorithm, and `baton-recipes`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use baton_client::Client;
use baton_proto::mvccpb::event::EventType;
use baton_proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use baton_recipes::{Mutex, MutexGuard, Session};
use baton_recipes_core::txn;
use bytes::Bytes;
use pb::range_request::{SortOrder, SortTarget};
use pb::response_op::Response;

use crate::grpc::Connection;
use crate::rpc::{self, DELETE, LOCK, RANGE, TXN, UNLOCK};
use crate::target::Target;

const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";
const RESIGN: &str = "/v3electionpb.Election/Resign";

/// Contenders beyond this number share connections.
const MAX_CONNECTIONS: usize = 64;
/// Some servers take minutes to enqueue thousands of waiters.
const FILL_TIMEOUT: Duration = Duration::from_secs(900);

/// How a lock is acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Method {
    /// The server's lock service: one RPC each to lock and unlock.
    Rpc,
    /// The client-side algorithm of Go's `concurrency.Mutex`, with transactions and watches.
    EtcdAlgorithm,
    /// Baton's recipes. The second server uses etcd's algorithm, as its users would.
    Recipe,
    /// The server's election service.
    #[value(skip)]
    Election,
}

impl Method {
    /// Returns the methods for the first and the second server of a comparison.
    pub fn per_target(self) -> [Self; 2] {
        [self, self.without_library()]
    }

    /// Replaces the recipes with the equivalent algorithm on a plain lease.
    pub fn without_library(self) -> Self {
        match self {
            Self::Recipe => Self::EtcdAlgorithm,
            other => other,
        }
    }

    /// Returns the name on the command line.
    pub fn name(self) -> String {
        let value = clap::ValueEnum::to_possible_value(&self);
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Connections to one member, shared by some contenders.
#[derive(Clone)]
pub struct Endpoint {
    pub connection: Connection,
    /// Connects on first use, so only for [`Method::Recipe`].
    client: Client,
}

impl Endpoint {
    /// Opens up to `count` endpoints, spread over the members.
    pub async fn open_many(target: &Target, count: usize) -> Result<Vec<Self>> {
        let mut endpoints = Vec::new();
        for url in target
            .urls()
            .iter()
            .cycle()
            .take(count.min(MAX_CONNECTIONS))
        {
            endpoints.push(Self {
                connection: Connection::open(url).await?,
                client: Client::new([url])?,
            });
        }
        Ok(endpoints)
    }

    /// Waits until `count` contenders hold or await the lock `name`.
    pub async fn wait_for_queue(&self, name: &str, count: usize) -> Result<()> {
        let started = Instant::now();
        let request = pb::RangeRequest {
            count_only: true,
            ..wait_queue(name)
        };
        loop {
            let response: pb::RangeResponse = self.connection.call(RANGE, &request).await?;
            let queued = usize::try_from(response.count)?;
            if queued >= count {
                return Ok(());
            }
            if started.elapsed() > FILL_TIMEOUT {
                bail!("only {queued} of {count} contenders are queued after {FILL_TIMEOUT:?}");
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// A client of one lock.
pub enum Contender {
    Lease(LeaseContender),
    Session(Mutex, Option<MutexGuard>),
}

impl Contender {
    /// Creates a contender with its own lease or session, which outlasts the scenario.
    pub async fn new(endpoint: &Endpoint, method: Method, name: &str) -> Result<Self> {
        Ok(if method == Method::Recipe {
            let session = Session::open(&endpoint.client, rpc::LONG_TTL).await?;
            Self::Session(session.mutex(name), None)
        } else {
            Self::Lease(LeaseContender::new(endpoint, method, name, rpc::LONG_TTL).await?)
        })
    }

    /// Acquires the lock. The RPC methods return a revision that must increase from holder to holder: that of the
    /// acquisition for a lock, and that of the candidate's key for an election.
    pub async fn acquire(&mut self) -> Result<Option<i64>> {
        match self {
            Self::Lease(contender) => contender.acquire().await,
            Self::Session(mutex, guard) => {
                *guard = Some(mutex.lock().await?);
                Ok(None)
            }
        }
    }

    /// Releases the lock. [`Method::Rpc`] returns the revision of the release.
    pub async fn release(&mut self) -> Result<Option<i64>> {
        match self {
            Self::Lease(contender) => contender.release().await,
            Self::Session(_, guard) => {
                guard
                    .take()
                    .context("the lock is not held")?
                    .release()
                    .await?;
                Ok(None)
            }
        }
    }

    /// Revokes the lease or drops the session.
    pub async fn close(self) -> Result<()> {
        match self {
            Self::Lease(contender) => rpc::revoke(&contender.connection, contender.lease).await,
            Self::Session(..) => Ok(()),
        }
    }
}

/// A contender that calls the etcd API directly, on a lease that it does not renew.
pub struct LeaseContender {
    connection: Connection,
    method: Method,
    name: String,
    pub lease: i64,
    key: Bytes,
    /// Result of the last campaign.
    leader: Option<election::LeaderKey>,
}

impl LeaseContender {
    pub async fn new(
        endpoint: &Endpoint,
        method: Method,
        name: &str,
        ttl: Duration,
    ) -> Result<Self> {
        let lease = rpc::grant(&endpoint.connection, ttl).await?;
        Ok(Self {
            connection: endpoint.connection.clone(),
            method,
            name: name.to_owned(),
            lease,
            key: format!("{name}/{lease:x}").into(),
            leader: None,
        })
    }

    /// See [`Contender::acquire`].
    pub async fn acquire(&mut self) -> Result<Option<i64>> {
        let (name, lease) = (self.name.clone().into(), self.lease);
        match self.method {
            Method::Rpc => {
                let request = lock::LockRequest { name, lease };
                let response: lock::LockResponse = self.connection.call(LOCK, &request).await?;
                ensure!(
                    response.key == self.key,
                    "the response has the key of another lock"
                );
                rpc::revision(response.header).map(Some)
            }
            Method::Election => {
                let value = "me".into();
                let request = election::CampaignRequest { name, lease, value };
                let response: election::CampaignResponse =
                    self.connection.call(CAMPAIGN, &request).await?;
                let leader = self.leader.insert(response.leader.context("no leader")?);
                ensure!(
                    leader.key == self.key,
                    "the response has the key of another candidate"
                );
                Ok(Some(leader.rev))
            }
            Method::EtcdAlgorithm | Method::Recipe => self.enqueue_and_wait().await.map(|()| None),
        }
    }

    async fn release(&mut self) -> Result<Option<i64>> {
        let key = self.key.clone();
        match self.method {
            Method::Rpc => {
                let request = lock::UnlockRequest { key };
                let response: lock::UnlockResponse = self.connection.call(UNLOCK, &request).await?;
                return rpc::revision(response.header).map(Some);
            }
            Method::Election => {
                let leader = self.leader.take();
                let request = election::ResignRequest { leader };
                let _: election::ResignResponse = self.connection.call(RESIGN, &request).await?;
            }
            Method::EtcdAlgorithm | Method::Recipe => {
                let request = pb::DeleteRangeRequest {
                    key,
                    ..Default::default()
                };
                let _: pb::DeleteRangeResponse = self.connection.call(DELETE, &request).await?;
            }
        }
        Ok(None)
    }

    /// etcd's algorithm: creates the key, then waits for the deletion of its predecessor until there is none.
    async fn enqueue_and_wait(&self) -> Result<()> {
        let response: pb::TxnResponse = self.connection.call(TXN, &self.enqueue_txn()).await?;
        let mut responses = response.responses.into_iter().map(|op| op.response);
        let created = |range: pb::RangeResponse| range.kvs.first().map(|kv| kv.create_revision);
        let own = match responses.next().flatten() {
            Some(Response::ResponsePut(put)) => rpc::revision(put.header)?,
            Some(Response::ResponseRange(range)) => {
                created(range).context("the contender's key is missing")?
            }
            _ => bail!("unexpected response type"),
        };
        let Some(Response::ResponseRange(holder)) = responses.next().flatten() else {
            bail!("unexpected response type");
        };
        if created(holder).is_none_or(|holder| holder == own) {
            return Ok(());
        }
        let find_predecessor = pb::RangeRequest {
            max_create_revision: own - 1,
            ..self.first_by_creation(SortOrder::Descend)
        };
        loop {
            let mut response: pb::RangeResponse =
                self.connection.call(RANGE, &find_predecessor).await?;
            let Some(predecessor) = response.kvs.pop() else {
                break;
            };
            // The Go client watches from the revision of the read, not from the next one.
            self.wait_for_delete(predecessor.key, rpc::revision(response.header)?)
                .await?;
        }
        let own: pb::RangeResponse = self.connection.call(RANGE, &self.get_own_key()).await?;
        ensure!(!own.kvs.is_empty(), "the session is expired");
        Ok(())
    }

    /// Creates the key unless it exists, and reads the holder in either case.
    fn enqueue_txn(&self) -> pb::TxnRequest {
        let holder = || txn::range(self.first_by_creation(SortOrder::Ascend));
        pb::TxnRequest {
            compare: vec![txn::if_created(&self.key, 0)],
            success: vec![txn::put(&self.key, Bytes::new(), self.lease), holder()],
            failure: vec![txn::get(&self.key), holder()],
        }
    }

    fn get_own_key(&self) -> pb::RangeRequest {
        pb::RangeRequest {
            key: self.key.clone(),
            ..Default::default()
        }
    }

    fn first_by_creation(&self, order: SortOrder) -> pb::RangeRequest {
        pb::RangeRequest {
            limit: 1,
            sort_order: order.into(),
            sort_target: SortTarget::Create.into(),
            ..wait_queue(&self.name)
        }
    }

    async fn wait_for_delete(&self, key: Bytes, start_revision: i64) -> Result<()> {
        let watch = rpc::watch(&self.connection, key, start_revision).await?;
        loop {
            let response: pb::WatchResponse = watch.next().await?;
            ensure!(
                !response.canceled,
                "the watch was cancelled: {}",
                response.cancel_reason
            );
            if response
                .events
                .iter()
                .any(|event| event.r#type() == EventType::Delete)
            {
                return Ok(());
            }
        }
    }
}

/// Selects the keys of the holder and all waiters of the lock `name`.
fn wait_queue(name: &str) -> pb::RangeRequest {
    txn::prefix(&format!("{name}/").into())
}
