//! The calls with which an operator inspects a cluster, which etcd does not have.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::call;
use crate::retry::Rpc;
use crate::{Client, Error};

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
    /// Returns the cluster's members and its problems. Needs no quorum.
    get_overview(GetOverviewRequest) -> Overview;
    /// Explains a lost quorum. Needs no credentials.
    get_quorum(GetQuorumRequest) -> Quorum;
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
