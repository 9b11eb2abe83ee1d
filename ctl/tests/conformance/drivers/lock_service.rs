//! Driver for etcd's `Lock` and `Election` services. They have no call that lists a wait queue, so it reads the keys.

use std::time::Duration;

use baton_client::{Client, Get};
use baton_proto::etcdserverpb::LeaseGrantRequest;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ResignRequest};
use baton_proto::v3lockpb::{LockRequest, UnlockRequest};
use bytes::Bytes;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::conformance::driver::*;
use crate::conformance::harness::until_keys;

pub struct LockService {
    services: baton_test_cluster::client::Client,
    store: Client,
    /// Whether the server is Baton, which adds the fencing token to a grant's metadata.
    is_baton: bool,
}

/// Returns whether `status` is this error of etcd's `concurrency` package. The services send those without a code.
fn is_error(status: &Status, message: &str) -> bool {
    (status.code(), status.message()) == (Code::Unknown, message)
}

fn acquisition_error(status: &Status, recipe: &str) -> Error {
    match status.code() {
        _ if is_error(status, &format!("{recipe}: session is expired")) => Error::Revoked,
        Code::InvalidArgument => Error::Invalid,
        _ => Error::Other(status.to_string()),
    }
}

impl LockService {
    pub fn new(url: &str, is_baton: bool) -> Self {
        let services = baton_test_cluster::client::Client::new(url);
        let store = Client::new([url]).unwrap();
        Self {
            services,
            store,
            is_baton,
        }
    }

    async fn wait_queue(&self, name: &str) -> Result<Vec<KeyValue>, Error> {
        let mut keys = self.store.get(Get::prefix(format!("{name}/"))).await?.kvs;
        keys.sort_by_key(|kv| kv.create_revision);
        Ok(keys)
    }

    /// Reads the fencing token of a granted key, as etcd's clients must.
    async fn grant(
        &self,
        key: &Bytes,
        lease: i64,
        revision: i64,
        metadata: &MetadataMap,
    ) -> Result<Grant, Error> {
        let kv = self.store.get(Get::key(key)).await?.kvs.remove(0);
        assert_eq!(kv.lease, lease);
        let token = kv.create_revision;
        let reported = metadata.get("baton-fencing-token");
        assert_eq!(reported, self.is_baton.then(|| token.into()).as_ref());
        Ok(Grant {
            token,
            key: text(key),
            revision,
            ..Grant::default()
        })
    }

    /// Waits for the grant. Also returns the leader key of an election.
    async fn acquire(
        &self,
        name: Bytes,
        lease: i64,
        resource: Resource,
    ) -> Result<(Grant, Option<LeaderKey>), Error> {
        match resource {
            Resource::Lock => {
                let response = self.services.lock().lock(LockRequest { name, lease }).await;
                let response = response.map_err(|it| acquisition_error(&it, "mutex"))?;
                let (metadata, held, _) = response.into_parts();
                let revision = held.header.unwrap().revision;
                Ok((
                    self.grant(&held.key, lease, revision, &metadata).await?,
                    None,
                ))
            }
            Resource::Leadership(value, None) => {
                let request = CampaignRequest {
                    name: name.clone(),
                    lease,
                    value: value.into(),
                };
                let response = self.services.election().campaign(request).await;
                let response = response.map_err(|it| acquisition_error(&it, "election"))?;
                let (metadata, won, _) = response.into_parts();
                let (leader, revision) = (won.leader.unwrap(), won.header.unwrap().revision);
                let grant = self.grant(&leader.key, lease, revision, &metadata).await?;
                assert_eq!(
                    (&leader.name, leader.rev, leader.lease),
                    (&name, grant.token, lease)
                );
                Ok((grant, Some(leader)))
            }
            other => panic!("etcd's services cannot express {other:?}"),
        }
    }

    async fn unlock(&self, key: Bytes) -> Reply {
        Ok(empty(
            self.services.lock().unlock(UnlockRequest { key }).await?,
        ))
    }
}

#[tonic::async_trait]
impl Driver for LockService {
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        assert_ne!(timeout, Some(Duration::ZERO), "etcd's services have no try");
        let ttl = TTL.as_secs().try_into().unwrap();
        let lease = self
            .services
            .lease()
            .lease_grant(LeaseGrantRequest { id: 0, ttl })
            .await;
        let lease = lease?.into_inner().id;
        let key = name_bytes(&format!("{name}/{lease:x}"));
        // The timeout starts once the key exists, because etcd leaks the key of a call that is cancelled while it is written.
        let timed_out = async {
            let Some(timeout) = timeout else {
                return std::future::pending().await;
            };
            until_keys(&self.store, &key, 1).await;
            tokio::time::sleep(timeout).await;
        };
        let (grant, leader) = tokio::select! {
            acquired = self.acquire(name_bytes(name).into(), lease, resource) => acquired?,
            () = timed_out => return Err(Error::NotAcquired),
        };
        work.run(grant).await;
        match leader {
            None => self.unlock(key.into()).await,
            leader => Ok(empty(
                self.services
                    .election()
                    .resign(ResignRequest { leader })
                    .await?,
            )),
        }
    }

    async fn call(&self, name: &str, call: Call) -> Reply {
        let queue = self.wait_queue(name).await?;
        match call {
            Call::Tokens => Ok(list(queue.iter().map(|kv| kv.create_revision))),
            Call::ForceRelease(token) => {
                let kv = queue.into_iter().find(|kv| kv.create_revision == token);
                self.unlock(kv.expect("`Unlock` needs a key").key).await
            }
            Call::Candidates => {
                let name = name_bytes(name).into();
                let leader = match self
                    .services
                    .election()
                    .leader(LeaderRequest { name })
                    .await
                {
                    Err(status) if is_error(&status, "election: no leader") => None,
                    response => Some(response?.into_inner().kv.unwrap()),
                };
                assert_eq!(leader.as_ref(), queue.first());
                Ok(list(queue.iter().map(|kv| text(&kv.value))))
            }
            other => panic!("etcd's services cannot express {other:?}"),
        }
    }
}
