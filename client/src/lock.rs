//! The Lock and Election APIs, as clients in other languages use them. The locks and elections of `baton-recipes` add loss
//! notification and fenced writes.

use std::time::Duration;

use baton_proto::mvccpb;
use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use baton_proto::v3lockpb::lock_client::LockClient;
use baton_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use bytes::Bytes;
use tonic::Streaming;

use crate::core::{RequestPolicy, call};
use crate::retry::{self, Failure, Rpc};
use crate::{Client, Error, Refusal};

fn needs_lease(lease: i64) -> Result<(), Error> {
    if lease == 0 {
        return Err(Error::Invalid(
            "locks and elections require a lease: grant one and keep it alive".to_owned(),
        ));
    }
    Ok(())
}

impl Client {
    /// Acquires the lock `name` for `lease`, waiting until it is available. Keep renewing the lease while you wait. The
    /// response contains the lock key, whose create revision is the fencing token.
    ///
    /// The lease owns the lock, so a second call with the holder's lease succeeds immediately. If the endpoint fails during the
    /// wait, the client fails over and keeps its position in the wait queue. `limit` is the maximum time to wait. With `None`,
    /// the call waits as long as any endpoint is reachable.
    ///
    /// If you drop the future, the server removes the waiter as soon as it notices the cancellation. Revoke the lease to be
    /// certain that the waiter is gone.
    ///
    /// # Errors
    /// See [`Error`]. An elapsed `limit` also returns [`Error::Unknown`]. After that error, the lease may hold the lock or
    /// acquire it later. Either call `lock` again, [`unlock`](Self::unlock) the key (`name/` followed by the lease ID in
    /// hexadecimal), or revoke the lease.
    pub async fn lock(
        &self,
        name: impl AsRef<[u8]>,
        lease: i64,
        limit: Option<Duration>,
    ) -> Result<LockResponse, Error> {
        needs_lease(lease)?;
        let policy = RequestPolicy {
            limit,
            ..self.policy(Rpc::Lock)
        };
        let request = LockRequest {
            name: self.namespace.with(name.as_ref()),
            lease,
        };
        let mut response = call!(self, policy, LockClient.lock(request))?;
        self.namespace.strip(&mut response.key);
        Ok(response)
    }

    /// Releases a lock by deleting `key`. The server does not check who owns the key at that time.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn unlock(&self, key: impl AsRef<[u8]>) -> Result<UnlockResponse, Error> {
        if key.as_ref().is_empty() {
            return Err(Error::Invalid("the lock key must not be empty".to_owned()));
        }
        let request = UnlockRequest {
            key: self.namespace.with(key.as_ref()),
        };
        call!(self, self.policy(Rpc::Unlock), LockClient.unlock(request))
    }

    /// Campaigns in the election `name` and waits until `lease` is the leader. Keep renewing the lease while you wait. Retries
    /// and `limit` work as for [`lock`](Self::lock).
    ///
    /// Dropping the future has the same effect as for [`lock`](Self::lock).
    ///
    /// # Errors
    /// See [`lock`](Self::lock).
    pub async fn campaign(
        &self,
        name: impl AsRef<[u8]>,
        lease: i64,
        value: impl AsRef<[u8]>,
        limit: Option<Duration>,
    ) -> Result<CampaignResponse, Error> {
        needs_lease(lease)?;
        let policy = RequestPolicy {
            limit,
            ..self.policy(Rpc::Campaign)
        };
        let request = CampaignRequest {
            name: self.namespace.with(name.as_ref()),
            lease,
            value: Bytes::copy_from_slice(value.as_ref()),
        };
        let mut response = call!(self, policy, ElectionClient.campaign(request))?;
        if let Some(leader) = &mut response.leader {
            self.namespace.strip(&mut leader.name);
            self.namespace.strip(&mut leader.key);
        }
        Ok(response)
    }

    fn leader_outside(&self, mut leader: LeaderKey) -> LeaderKey {
        leader.name = self.namespace.with(&leader.name);
        leader.key = self.namespace.with(&leader.key);
        leader
    }

    /// Updates the value that the leader publishes, without a new election.
    ///
    /// # Errors
    /// See [`Error`]. The server returns `election: not leader` if `leader` has lost leadership.
    pub async fn proclaim(
        &self,
        leader: LeaderKey,
        value: impl AsRef<[u8]>,
    ) -> Result<ProclaimResponse, Error> {
        let request = ProclaimRequest {
            leader: Some(self.leader_outside(leader)),
            value: Bytes::copy_from_slice(value.as_ref()),
        };
        call!(
            self,
            self.policy(Rpc::Proclaim),
            ElectionClient.proclaim(request)
        )
    }

    /// Returns the leader of an election.
    ///
    /// # Errors
    /// See [`Error`]. The server returns `election: no leader` if the election has no leader.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<LeaderResponse, Error> {
        let request = LeaderRequest {
            name: self.namespace.with(name.as_ref()),
        };
        let mut response = call!(
            self,
            self.policy(Rpc::Leader),
            ElectionClient.leader(request)
        )?;
        self.strip_leader(&mut response);
        Ok(response)
    }

    fn strip_leader(&self, response: &mut LeaderResponse) {
        if let Some(kv) = &mut response.kv {
            self.namespace.strip(&mut kv.key);
        }
    }

    /// Gives up leadership, or withdraws a candidate.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn resign(&self, leader: LeaderKey) -> Result<ResignResponse, Error> {
        let request = ResignRequest {
            leader: Some(self.leader_outside(leader)),
        };
        call!(
            self,
            self.policy(Rpc::Resign),
            ElectionClient.resign(request)
        )
    }

    /// Observes an election's leader and its value. No request is sent until the first call to [`Observer::next`].
    pub fn observe(&self, name: impl AsRef<[u8]>) -> Observer {
        Observer {
            client: self.clone(),
            request: LeaderRequest {
                name: self.namespace.with(name.as_ref()),
            },
            stream: None,
            last: None,
        }
    }
}

/// A stream of an election's leaders and their values. After a failure, it fails over and resumes with the current leader.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    request: LeaderRequest,
    stream: Option<(Streaming<LeaderResponse>, String)>,
    /// The pair last returned, used to skip a duplicate after reconnecting. A cluster that was reset may reuse its revision.
    last: Option<mvccpb::KeyValue>,
}

impl Observer {
    /// Waits for a new leader, or for a new value from the current leader. Values that were replaced while the connection was
    /// down are skipped. Cancel safe.
    ///
    /// # Errors
    /// See [`Error`]. Calling `next` again after an error opens a new stream.
    pub async fn next(&mut self) -> Result<LeaderResponse, Error> {
        loop {
            let stream = match &mut self.stream {
                Some((stream, _)) => stream,
                None => {
                    let core = &self.client.shared.core;
                    let policy = RequestPolicy {
                        // Some servers send no response headers until there is a leader.
                        limit: None,
                        ..self.client.policy(Rpc::Observe)
                    };
                    let request = self.request.clone();
                    let stream = call!(self.client, policy, ElectionClient.observe(request))?;
                    let endpoint = core.endpoints.preferred().address.text.clone();
                    &mut self.stream.insert((stream, endpoint)).0
                }
            };
            let message = stream.message().await;
            let why = match message {
                Ok(Some(mut response)) => {
                    let now = response.kv.clone();
                    if now.is_some() && now == self.last {
                        continue;
                    }
                    self.last = now;
                    self.client.strip_leader(&mut response);
                    return Ok(response);
                }
                Ok(None) => "the stream ended".to_owned(),
                Err(status) => match retry::classify(&status) {
                    Failure::Refused | Failure::Failed | Failure::Unauthenticated => {
                        self.stream = None;
                        return Err(Refusal::from(&status).into());
                    }
                    Failure::NotDone | Failure::Unknown => status.message().to_owned(),
                },
            };
            if let Some((_, endpoint)) = self.stream.take() {
                let core = &self.client.shared.core;
                core.endpoints
                    .failed(&endpoint, format!("{endpoint}: {why}"));
            }
        }
    }
}
