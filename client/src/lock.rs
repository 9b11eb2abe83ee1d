//! The Lock and Election APIs, as clients in other languages use them. The locks and elections of `baton-recipes` add loss
//! notification and fenced writes.

use std::time::Duration;

use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use baton_proto::v3lockpb::lock_client::LockClient;
use baton_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use bytes::Bytes;
use tonic::Streaming;

use crate::core::{Sending, ask};
use crate::rules::{self, Fate, Rpc};
use crate::{Client, Error, Refusal};

fn needs_lease(lease: i64) -> Result<(), Error> {
    if lease == 0 {
        return Err(Error::Invalid(
            "a lock and a candidate need a lease: grant one and renew it".to_owned(),
        ));
    }
    Ok(())
}

impl Client {
    /// Waits until `lease` holds the lock `name`. Keep renewing the lease meanwhile. The answer has the key of the
    /// lock; the revision at which that was created is the fencing token.
    ///
    /// The lock belongs to the lease: if you ask again with the same lease, you get it at once. So if the endpoint is
    /// lost during the wait, the client asks another one, and keeps its place. `limit` is the longest time to wait;
    /// `None` means as long as any endpoint can be reached.
    ///
    /// If you drop the future, the server removes the place in line as soon as it notices. To be sure, revoke the
    /// lease.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`], which is also what the end of the limit gives, the lease may have the
    /// lock or get it later: ask again, [`unlock`](Self::unlock) the key `name/` followed by the lease in hexadecimal,
    /// or revoke the lease.
    pub async fn lock(
        &self,
        name: impl AsRef<[u8]>,
        lease: i64,
        limit: Option<Duration>,
    ) -> Result<LockResponse, Error> {
        needs_lease(lease)?;
        let sending = Sending {
            limit,
            ..self.sending(Rpc::Lock)
        };
        let request = LockRequest {
            name: self.namespace.with(name.as_ref()),
            lease,
        };
        let mut response = ask!(self, sending, LockClient.lock(request))?;
        self.namespace.strip(&mut response.key);
        Ok(response)
    }

    /// Releases a lock: the server deletes this key, whoever it belongs to by then.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn unlock(&self, key: impl AsRef<[u8]>) -> Result<UnlockResponse, Error> {
        if key.as_ref().is_empty() {
            return Err(Error::Invalid("the key of the lock is empty".to_owned()));
        }
        let request = UnlockRequest {
            key: self.namespace.with(key.as_ref()),
        };
        ask!(self, self.sending(Rpc::Unlock), LockClient.unlock(request))
    }

    /// Waits until `lease` leads the election `name`. Keep renewing the lease meanwhile. Repeated and limited like
    /// [`lock`](Self::lock).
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
        let sending = Sending {
            limit,
            ..self.sending(Rpc::Campaign)
        };
        let request = CampaignRequest {
            name: self.namespace.with(name.as_ref()),
            lease,
            value: Bytes::copy_from_slice(value.as_ref()),
        };
        let mut response = ask!(self, sending, ElectionClient.campaign(request))?;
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

    /// Changes the value that a leader proclaims.
    ///
    /// # Errors
    /// See [`Error`]. Refused with `election: not leader` if it no longer leads.
    pub async fn proclaim(
        &self,
        leader: LeaderKey,
        value: impl AsRef<[u8]>,
    ) -> Result<ProclaimResponse, Error> {
        let request = ProclaimRequest {
            leader: Some(self.leader_outside(leader)),
            value: Bytes::copy_from_slice(value.as_ref()),
        };
        ask!(
            self,
            self.sending(Rpc::Proclaim),
            ElectionClient.proclaim(request)
        )
    }

    /// Returns the leader of an election.
    ///
    /// # Errors
    /// See [`Error`]. Refused with `election: no leader` if there is none.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<LeaderResponse, Error> {
        let request = LeaderRequest {
            name: self.namespace.with(name.as_ref()),
        };
        let mut response = ask!(
            self,
            self.sending(Rpc::Leader),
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

    /// Resigns as the leader, or stops being a candidate.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn resign(&self, leader: LeaderKey) -> Result<ResignResponse, Error> {
        let request = ResignRequest {
            leader: Some(self.leader_outside(leader)),
        };
        ask!(
            self,
            self.sending(Rpc::Resign),
            ElectionClient.resign(request)
        )
    }

    /// Follows who leads and what they proclaim. Sends nothing before the first call of [`Observer::next`].
    pub fn observe(&self, name: impl AsRef<[u8]>) -> Observer {
        Observer {
            client: self.clone(),
            request: LeaderRequest {
                name: self.namespace.with(name.as_ref()),
            },
            stream: None,
            told: None,
        }
    }
}

/// Follows an election. After a failure it continues at another endpoint, with whoever leads by then.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    request: LeaderRequest,
    stream: Option<(Streaming<LeaderResponse>, String)>,
    /// Key and revision told last.
    told: Option<(Bytes, i64)>,
}

impl Observer {
    /// Waits for the next leader, or the next value of the same one. Values that were replaced while the connection was
    /// down are skipped. Cancel safe.
    ///
    /// # Errors
    /// See [`Error`]. You can call this again: it then starts anew.
    pub async fn next(&mut self) -> Result<LeaderResponse, Error> {
        loop {
            let stream = match &mut self.stream {
                Some((stream, _)) => stream,
                None => {
                    let core = &self.client.shared.core;
                    let sending = Sending {
                        // Some servers open the stream with the first leader.
                        limit: None,
                        ..self.client.sending(Rpc::Observe)
                    };
                    let request = self.request.clone();
                    let stream = ask!(self.client, sending, ElectionClient.observe(request))?;
                    let endpoint = core.endpoints.preferred().address.text.clone();
                    &mut self.stream.insert((stream, endpoint)).0
                }
            };
            let message = stream.message().await;
            let why = match message {
                Ok(Some(mut response)) => {
                    let now = response
                        .kv
                        .as_ref()
                        .map(|kv| (kv.key.clone(), kv.mod_revision));
                    if now.is_some() && now == self.told {
                        continue;
                    }
                    self.told = now;
                    self.client.strip_leader(&mut response);
                    return Ok(response);
                }
                Ok(None) => "the stream ended".to_owned(),
                Err(status) => match rules::fate(&status) {
                    Fate::Refused | Fate::Failed | Fate::Unauthenticated => {
                        self.stream = None;
                        return Err(Refusal::of(&status).into());
                    }
                    Fate::NotDone | Fate::Unknown => status.message().to_owned(),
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
