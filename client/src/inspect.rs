//! The calls with which an operator inspects a cluster, which etcd does not have.

use std::time::Duration;

use baton_proto::v1;
use futures_util::future::select_ok;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Response, Status};
use v1::baton_client::BatonClient;

use crate::connection::Raw;
use crate::core::{RequestPolicy, call};
use crate::jobs::service;
use crate::retry::Rpc;
use crate::{Client, Error};

/// How long a diagnosis waits for a member with a leader before it asks every endpoint.
const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// Time for a hedged GetOverview, which waits 2.5 s for a peer that is silent.
const OVERVIEW_PATIENCE: Duration = Duration::from_millis(3500);
/// Time for a hedged GetQuorum, to which a member with a leader responds at once.
const QUORUM_PATIENCE: Duration = Duration::from_millis(1500);

impl Client {
    /// Returns the cluster's members and its problems. Needs no quorum, but prefers a member that
    /// has it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get_overview(
        &self,
        request: v1::GetOverviewRequest,
    ) -> Result<v1::Overview, Error> {
        let send = move |via| async move { service(via).get_overview(request).await };
        self.diagnose(send, |it| it.has_quorum, OVERVIEW_PATIENCE)
            .await
    }

    /// Explains a lost quorum. Needs no credentials.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get_quorum(&self, request: v1::GetQuorumRequest) -> Result<v1::Quorum, Error> {
        let send = move |via| async move { service(via).get_quorum(request).await };
        self.diagnose(send, |it| it.problems.is_empty(), QUORUM_PATIENCE)
            .await
    }

    /// Sends a request that any member serves. A member without quorum may be the only one behind a
    /// partition, so its response counts only if none with quorum has responded after `patience`.
    async fn diagnose<T, F, Fut>(
        &self,
        send: F,
        has_quorum: fn(&T) -> bool,
        patience: Duration,
    ) -> Result<T, Error>
    where
        F: Fn(Raw) -> Fut + Copy,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let core = &self.shared.core;
        let with_leader = self.policy(Rpc::OperatorRead);
        // The request with a leader bounds the whole call.
        let local = RequestPolicy {
            require_leader: false,
            limit: None,
            ..with_leader
        };
        let settle_at = Instant::now() + patience.min(core.options.request_timeout / 4 * 3);
        let settle = move |response: T| async move {
            if !has_quorum(&response) {
                sleep_until(settle_at).await;
            }
            Ok::<T, Error>(response)
        };
        // All endpoints concurrently, because trying lost hosts in turn would use up the timeout.
        let mut hedges = Vec::new();
        for endpoint in core.endpoints.texts() {
            hedges.push(Box::pin(async move {
                sleep(HEDGE_DELAY).await;
                let member = self.at(endpoint)?;
                settle(member.shared.core.call(local, send).await?).await
            }));
        }
        let first = async move { settle(core.call(with_leader, send).await?).await };
        tokio::select! {
            biased;
            Ok((response, _)) = select_ok(hedges) => Ok(response),
            result = first => result.map_err(|it| self.add_context(it)),
        }
    }
}

macro_rules! reads {
    ($($(#[$doc:meta])* $name:ident($request:ident) -> $response:ident;)*) => {
        impl Client {$(
            $(#[$doc])*
            ///
            /// # Errors
            /// See [`Error`].
            pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
                call!(self, self.policy(Rpc::OperatorRead), BatonClient.$name(request))
            }
        )*}
    };
}

reads! {
    /// Lists one page of the locks, elections and semaphores.
    list_locks(ListLocksRequest) -> ListLocksResponse;
    /// Describes a lock, election or semaphore, with one page of its holders and waiters.
    describe_lock(DescribeLockRequest) -> DescribeLockResponse;
    /// Explains what the waiters of a resource wait for, and finds a deadlock among them.
    why(WhyRequest) -> WhyResponse;
    /// Returns the wait-for graph and its deadlocks.
    get_wait_graph(GetWaitGraphRequest) -> WaitGraph;
    /// Lists one page of the job queues.
    list_queues(ListQueuesRequest) -> ListQueuesResponse;
    /// Returns a queue's job counts, policy, largest tenants and awaited sets.
    get_queue(GetQueueRequest) -> QueueInfo;
    /// Lists one page of the sessions.
    list_sessions(ListSessionsRequest) -> ListSessionsResponse;
    /// Returns what a session holds and waits for.
    describe_session(DescribeSessionRequest) -> SessionInfo;
    /// Lists one page of the services.
    list_services(ListRequest) -> ListServicesResponse;
    /// Returns one page of a service's instances, with their sessions.
    describe_service(DescribeServiceRequest) -> DescribeServiceResponse;
    /// Lists one page of the groups.
    list_groups(ListRequest) -> ListGroupsResponse;
    /// Returns one page of a group's members, with their sessions.
    describe_group(DescribeGroupRequest) -> DescribeGroupResponse;
    /// Lists one page of the double barriers.
    list_double_barriers(ListRequest) -> ListDoubleBarriersResponse;
}
