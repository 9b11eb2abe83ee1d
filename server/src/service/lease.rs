//! `etcdserverpb.Lease`: grant, revoke, keep alive, look at.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::{Caller, GrantLease};
use baton_proto::peer::{LeaseRemainingRequest, LeaseRenewRequest, call, reply};
use baton_state_machine::Access;
use futures_util::{Stream, StreamExt, stream};
use tonic::{Request, Response, Status, Streaming};

use super::status::RpcError;
use super::{Services, header, metadata};
use crate::admission::lease_cost;
use crate::core::ProposeError;
use crate::core_thread;

/// Keepalives of one stream that are under way together.
const RENEWALS_IN_FLIGHT: usize = 256;
/// Pause before the leader is asked again.
const RETRY: Duration = Duration::from_millis(50);

/// The service.
pub(super) struct Lease {
    services: Services,
}

/// Where ids come from for leases that were given none.
#[derive(Debug)]
pub(super) struct Ids {
    drawn: AtomicU64,
    seed: u64,
}

type KeepAlives = Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

impl Ids {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            drawn: AtomicU64::new(0),
            seed,
        }
    }

    /// A positive id that no other lease is likely to have.
    pub(super) fn draw(&self) -> i64 {
        loop {
            let drawn = self.drawn.fetch_add(1, Ordering::Relaxed);
            // A one-way function, so that a client cannot derive other clients' lease ids from its own.
            let input = [self.seed.to_be_bytes(), drawn.to_be_bytes()];
            let digest = ring::digest::digest(&ring::digest::SHA256, input.as_flattened());
            let id = digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
            let id = u64::from_be_bytes(*id) & i64::MAX.cast_unsigned();
            if id != 0 {
                return id.cast_signed();
            }
        }
    }
}

impl Lease {
    pub(super) fn new(services: &Services) -> Self {
        Self {
            services: services.clone(),
        }
    }
}

impl Services {
    /// Grants a lease of at least the shortest time to live, under an id of its own where it has none.
    pub(super) async fn grant(
        &self,
        caller: &Caller,
        mut request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, RpcError> {
        request.ttl = request.ttl.max(self.limits.min_lease_ttl);
        if request.id == 0 {
            request.id = self.lease_ids.draw();
        }
        self.write(caller, request).await
    }

    /// Grants a lease that this member is to renew. Gives its id and its time to live.
    pub(super) async fn grant_for_hold(
        &self,
        caller: &Caller,
        ttl_ms: u32,
    ) -> Result<(i64, Duration), RpcError> {
        let ttl = Duration::from_millis(ttl_ms.into());
        if ttl < self.limits.min_hold_ttl {
            return Err(RpcError::TtlTooShort);
        }
        let seconds = i64::from(ttl_ms.div_ceil(1000));
        if !ttl_ms.is_multiple_of(1000) || seconds < self.limits.min_lease_ttl {
            let id = self.lease_ids.draw();
            self.admission.space(lease_cost()).await?;
            self.admission.backlog()?;
            match self.core.propose(caller, GrantLease { id, ttl_ms }).await {
                // All members know leases of whole seconds.
                Err(ProposeError::MembersTooOld) => {}
                granted => return Ok(granted.map(|_| (id, ttl))?),
            }
        }
        let grant = pb::LeaseGrantRequest {
            id: 0,
            ttl: seconds,
        };
        let granted = self.grant(caller, grant).await?;
        let ttl = Duration::from_secs(granted.ttl.cast_unsigned());
        Ok((granted.id, ttl))
    }

    /// Renews a lease, here or at the leader, and goes on trying while leadership changes.
    pub(super) async fn renew(&self, id: i64) -> Result<i64, RpcError> {
        let attempts = async {
            loop {
                if self.core.is_leader() {
                    if let Some(ttl) = self.core.renew_here(&self.lessor, id, None).await {
                        return ttl;
                    }
                } else if let Some(ttl) = Box::pin(self.renew_at_leader(id)).await {
                    return ttl;
                }
                tokio::time::sleep(RETRY).await;
            }
        };
        self.within_request_timeout(attempts).await
    }

    async fn renew_at_leader(&self, id: i64) -> Option<i64> {
        let term = self.core.term().await;
        let question = call::Question::LeaseRenew(LeaseRenewRequest { id, term });
        match self.core.ask_leader(question).await {
            Ok(reply::Answer::LeaseRenew(answer)) => Some(answer.ttl),
            _ => None,
        }
    }

    /// The seconds a lease has left by the leader's clock, `None` where there is no such lease.
    async fn remaining(&self, id: i64) -> Result<Option<i64>, RpcError> {
        let attempts = async {
            loop {
                if self.core.is_leader() {
                    let remaining = self.core.remaining_here(&self.lessor, id).await;
                    if let Some(remaining) = remaining {
                        return remaining.map(|left| left.as_secs().cast_signed());
                    }
                } else {
                    let question = call::Question::LeaseRemaining(LeaseRemainingRequest { id });
                    if let Ok(reply::Answer::LeaseRemaining(answer)) =
                        self.core.ask_leader(question).await
                    {
                        return answer.found.then_some(answer.remaining);
                    }
                }
                tokio::time::sleep(RETRY).await;
            }
        };
        self.within_request_timeout(attempts).await
    }

    async fn within_request_timeout<T>(
        &self,
        attempts: impl Future<Output = T>,
    ) -> Result<T, RpcError> {
        let mut stopping = self.core.stopping();
        let timeout = self.core.identity().request_timeout;
        tokio::select! {
            result = tokio::time::timeout(timeout, attempts) => {
                result.map_err(|_| RpcError::Timeout)
            }
            _ = stopping.wait_for(|stopping| *stopping) => Err(RpcError::Stopped),
        }
    }

    /// Access to all keys of a lease, where it matters who asks.
    pub(super) fn check_lease(
        &self,
        caller: &Caller,
        access: Access,
        id: i64,
    ) -> Result<(), RpcError> {
        if self.auth.is_enabled() {
            self.core.lease_view().authorize(caller, access, id)?;
        }
        Ok(())
    }

    /// Must not wait for the state's lock: see [`core_thread`].
    async fn keep_alive(
        self: Arc<Self>,
        caller: Arc<Caller>,
        request: pb::LeaseKeepAliveRequest,
    ) -> Result<pb::LeaseKeepAliveResponse, Status> {
        if self.auth.is_enabled() {
            let keys = self.core.lease_view().keys_to_authorize(request.id);
            core_thread::leave_to_visit(keys).await;
        }
        self.check_lease(&caller, Access::Write, request.id)?;
        // Before the renewal: what the lease is renewed against may be newer, never older.
        let header = header::without_waiting(&self.core);
        let ttl = self.renew(request.id).await?;
        Ok(pb::LeaseKeepAliveResponse {
            header: Some(header),
            id: request.id,
            ttl,
        })
    }
}

#[tonic::async_trait]
impl pb::lease_server::Lease for Lease {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let response = self.services.grant(&caller, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let response = self.services.write(&caller, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    type LeaseKeepAliveStream = KeepAlives;

    /// One response per request, in order. Renewals that come together are confirmed together.
    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<KeepAlives>, Status> {
        let core = &self.services.core;
        let caller = metadata::admit(core, &request, metadata::Call::Stream)?;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        let (services, caller) = (Arc::new(self.services.clone()), Arc::new(caller));
        let renewals = request
            .into_inner()
            .map(move |request| {
                let (services, caller) = (Arc::clone(&services), Arc::clone(&caller));
                async move { services.keep_alive(caller, request?).await }
            })
            .buffered(RENEWALS_IN_FLIGHT);
        let renewals = end_with(renewals, async move { Status::from(end.await) });
        Ok(Response::new(Box::pin(renewals)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let core = &self.services.core;
        let caller = self.services.admit(&request)?;
        let pb::LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        let remaining = self.services.remaining(id).await?;
        core.read_barrier().await.map_err(RpcError::from)?;
        if keys {
            self.services.check_lease(&caller, Access::Read, id)?;
        }
        let state = core.state().read();
        let lease = state.lease(id);
        let revision = state.revision();
        let response = match (remaining, lease) {
            (Some(ttl), Some(lease)) => pb::LeaseTimeToLiveResponse {
                header: None,
                id,
                ttl,
                granted_ttl: lease.ttl,
                keys: if keys {
                    state.readable_lease_keys(Some(&caller), id)
                } else {
                    Vec::new()
                },
            },
            _ => pb::LeaseTimeToLiveResponse {
                id,
                ttl: -1,
                ..pb::LeaseTimeToLiveResponse::default()
            },
        };
        drop(state);
        Ok(Response::new(pb::LeaseTimeToLiveResponse {
            header: Some(header::at(core, revision)),
            ..response
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let Services { core, lessor, .. } = &self.services;
        let caller = self.services.admit(&request)?;
        let ids: Vec<i64> = match lessor.by_deadline() {
            Some(ids) => ids,
            None => core.state().read().lease_ids().collect(),
        };
        for id in &ids {
            self.services.check_lease(&caller, Access::Read, *id)?;
        }
        Ok(Response::new(pb::LeaseLeasesResponse {
            header: Some(header::now(core)),
            leases: ids.into_iter().map(|id| pb::LeaseStatus { id }).collect(),
        }))
    }
}

/// Passes `items` on until an error, which is the last item, or until `end` says why to stop.
fn end_with<T, S, E>(items: S, end: E) -> impl Stream<Item = Result<T, Status>>
where
    S: Stream<Item = Result<T, Status>>,
    E: Future<Output = Status>,
{
    let state = Some((Box::pin(items), Box::pin(end)));
    stream::unfold(state, |state| async move {
        let (mut items, mut end) = state?;
        let item = tokio::select! {
            biased;
            item = items.next() => item?,
            status = &mut end => Err(status),
        };
        let state = item.is_ok().then_some((items, end));
        Some((item, state))
    })
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn a_stream_ends_with_its_first_error() {
        let items = stream::iter([Ok(1), Err(Status::unavailable("lost")), Ok(2)]);
        let all: Vec<_> = end_with(items, pending()).collect().await;
        assert_eq!(all.len(), 2);
        assert!(all[1].is_err());
    }

    #[tokio::test]
    async fn a_stream_that_has_to_end_says_why() {
        let end = ready(Status::from(RpcError::NoLeader));
        let all: Vec<_> = end_with(stream::pending::<Result<(), _>>(), end)
            .collect()
            .await;
        let [Err(status)] = &all[..] else {
            panic!("{all:?}");
        };
        assert_eq!(status.message(), "etcdserver: no leader");
    }
}
