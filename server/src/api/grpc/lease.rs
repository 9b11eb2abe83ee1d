//! `etcdserverpb.Lease` handler: grant, revoke, keepalive and inspection.

use std::pin::Pin;
use std::sync::Arc;

use baton_proto::{INCARNATION_HEADER, etcdserverpb as pb};
use baton_state_machine::Access;
use batond_coordination::Coordinator;
use batond_coordination::rpc::Context;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::table::lease as rpcs;
use batond_coordination::rpc::{header, metadata};
use batond_coordination::sessions::binding::StreamBinding;
use futures_util::{Stream, StreamExt, stream};
use tonic::{Request, Response, Status, Streaming};

use super::handlers::handlers;
use super::kv::respond_to_read;

/// Maximum number of renewals in a batch.
const BATCH_MAX: usize = 128;
/// Maximum number of concurrent batches per stream.
const BATCHES_IN_FLIGHT: usize = 256;

pub(super) struct Lease {
    rpc: Context,
    coordinator: Coordinator,
}

type KeepAlives = Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

impl Lease {
    pub(super) fn new(coordinator: &Coordinator) -> Self {
        Self {
            rpc: coordinator.rpc.clone(),
            coordinator: coordinator.clone(),
        }
    }

    /// Lets a client tell that its lease has survived in a backup, without its later keys.
    fn with_incarnation<T>(&self, message: T) -> Response<T> {
        let mut response = Response::new(message);
        let value = self.rpc.core.session_incarnation().into();
        response.metadata_mut().insert(INCARNATION_HEADER, value);
        response
    }
}

handlers!({
    impl pb::lease_server::Lease for Lease {
        type LeaseKeepAliveStream = KeepAlives;

        async fn lease_grant(
            &self,
            request: Request<pb::LeaseGrantRequest>,
        ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::LeaseGrant>(&request)?;
            let response = self.rpc.grant(&caller, request.into_inner()).await?;
            Ok(self.with_incarnation(response))
        }

        async fn lease_revoke(
            &self,
            request: Request<pb::LeaseRevokeRequest>,
        ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::LeaseRevoke>(&request)?;
            let response = self.rpc.write(&caller, request.into_inner()).await?;
            Ok(Response::new(response))
        }

        /// Sends one response per request, in order. Requests that arrive together are renewed as a batch.
        async fn lease_keep_alive(
            &self,
            request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
        ) -> Result<Response<KeepAlives>, Status> {
            let core = &self.rpc.core;
            let caller = self.rpc.admit::<rpcs::LeaseKeepAlive>(&request)?;
            let end =
                metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
            let (rpc, caller) = (Arc::new(self.rpc.clone()), Arc::new(caller));
            let mut binding = StreamBinding::new(&self.coordinator, &request);
            let renewals = request
                .into_inner()
                .ready_chunks(BATCH_MAX)
                .map(move |batch| Arc::clone(&rpc).keep_alive(Arc::clone(&caller), batch))
                .buffered(BATCHES_IN_FLIGHT)
                .flat_map(stream::iter)
                .inspect(move |response| match (&mut binding, response) {
                    (Some(binding), Ok(response)) if response.ttl > 0 => {
                        binding.renewed(response.id)
                    }
                    _ => {}
                });
            let renewals = end_with(renewals, async move { Status::from(end.await) });
            Ok(self.with_incarnation(renewals.boxed()))
        }

        async fn lease_time_to_live(
            &self,
            request: Request<pb::LeaseTimeToLiveRequest>,
        ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
            let core = &self.rpc.core;
            let caller = self.rpc.admit::<rpcs::LeaseTimeToLive>(&request)?;
            let pb::LeaseTimeToLiveRequest { id, keys } = request.into_inner();
            let remaining = self.rpc.remaining(id).await?;
            let barrier = core.read_barrier().await.map_err(RpcError::from)?;
            if keys {
                // A recipe grant covers a session's own keys only for its writer, which lists the
                // readable keys when it resumes the session.
                let label = baton_recipes_core::wait_queue::keys::session(id);
                let is_session = barrier.state().lease_of(label.as_ref()) == Some(id);
                if !is_session || self.rpc.check_lease(&caller, Access::Write, id).is_err() {
                    self.rpc.check_lease(&caller, Access::Read, id)?;
                }
            }
            let state = barrier.state();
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
            let response = pb::LeaseTimeToLiveResponse {
                header: Some(header::at(core, revision)),
                ..response
            };
            Ok(respond_to_read(core, response)?)
        }

        async fn lease_leases(
            &self,
            request: Request<pb::LeaseLeasesRequest>,
        ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
            let Context { core, lessor, .. } = &self.rpc;
            let caller = self.rpc.admit::<rpcs::LeaseLeases>(&request)?;
            let ids: Vec<i64> = match lessor.by_deadline() {
                Some(ids) => ids,
                None => core.stale_state().lease_ids().collect(),
            };
            for id in &ids {
                self.rpc.check_lease(&caller, Access::Read, *id)?;
            }
            let response = pb::LeaseLeasesResponse {
                header: Some(header::now(core)),
                leases: ids.into_iter().map(|id| pb::LeaseStatus { id }).collect(),
            };
            Ok(respond_to_read(core, response)?)
        }
    }
});

/// Forwards `items` up to and including the first error, or until `end` yields a final status.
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
    async fn a_terminated_stream_ends_with_the_reason() {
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
