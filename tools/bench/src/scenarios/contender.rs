//! A client of etcd's lock or election service.

use anyhow::{Context, Result, ensure};
use baton_proto::{v3electionpb as election, v3lockpb as lock};
use bytes::Bytes;

use crate::grpc::Connection;
use crate::rpc::{self, LOCK, UNLOCK};

const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";
const RESIGN: &str = "/v3electionpb.Election/Resign";

/// How a lock is acquired.
#[derive(Clone, Copy)]
pub enum Method {
    /// The server's lock service: one RPC each to lock and unlock.
    Rpc,
    /// The server's election service.
    Election,
}

/// A client of one lock.
pub struct Contender {
    connection: Connection,
    method: Method,
    name: String,
    lease: i64,
    key: Bytes,
    /// Result of the last campaign.
    leader: Option<election::LeaderKey>,
}

impl Contender {
    /// Creates a contender with its own lease, which outlasts the scenario.
    pub async fn new(connection: Connection, method: Method, name: &str) -> Result<Self> {
        let lease = rpc::grant(&connection, rpc::LONG_TTL).await?;
        Ok(Self {
            connection,
            method,
            name: name.to_owned(),
            lease,
            key: format!("{name}/{lease:x}").into(),
            leader: None,
        })
    }

    /// Acquires the lock. Returns a revision that must increase from holder to holder: that of the
    /// acquisition for a lock, and that of the candidate's key for an election.
    pub async fn acquire(&mut self) -> Result<i64> {
        let (name, lease) = (self.name.clone().into(), self.lease);
        match self.method {
            Method::Rpc => {
                let request = lock::LockRequest { name, lease };
                let response: lock::LockResponse = self.connection.call(LOCK, &request).await?;
                ensure!(
                    response.key == self.key,
                    "the response has the key of another lock"
                );
                rpc::revision(response.header)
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
                Ok(leader.rev)
            }
        }
    }

    /// Releases the lock. [`Method::Rpc`] returns the revision of the release.
    pub async fn release(&mut self) -> Result<Option<i64>> {
        match self.method {
            Method::Rpc => {
                let key = self.key.clone();
                let request = lock::UnlockRequest { key };
                let response: lock::UnlockResponse = self.connection.call(UNLOCK, &request).await?;
                rpc::revision(response.header).map(Some)
            }
            Method::Election => {
                let leader = self.leader.take();
                let request = election::ResignRequest { leader };
                let _: election::ResignResponse = self.connection.call(RESIGN, &request).await?;
                Ok(None)
            }
        }
    }

    /// Revokes the lease.
    pub async fn close(self) -> Result<()> {
        rpc::revoke(&self.connection, self.lease).await
    }
}
