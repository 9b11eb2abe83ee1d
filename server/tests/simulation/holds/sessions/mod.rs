//! The releases and withdrawals of client-renewed sessions.

mod releases;
mod withdrawals;

use baton_proto::etcdserverpb::DeleteRangeRequest;
use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use batond::api::grpc::AuthInterceptor;
use batond_replication::core::Core;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;
use tonic::Status;

use crate::sim_cluster::{Cluster, MEMBERS, serve};

/// A session, and the member that serves it.
#[derive(Clone)]
struct Session {
    id: i64,
    client: BatonClient<AuthInterceptor>,
    core: Core,
}

impl Session {
    /// Opens a session on the leader.
    async fn open(cluster: &Cluster) -> Self {
        cluster.publish_all().await;
        Self::on(cluster, cluster.leader(), 0).another().await
    }

    /// Opens a session through the same services. A member's second set would repeat lease IDs.
    async fn another(&self) -> Self {
        let mut session = self.clone();
        let request = pb::OpenSessionRequest {
            ttl_ms: 600_000,
            ..Default::default()
        };
        let opened = session.client.open_session(request).await.unwrap();
        session.id = opened.into_inner().session;
        session
    }

    fn on(cluster: &Cluster, member: u64, id: i64) -> Self {
        Self {
            id,
            client: BatonClient::new(serve(cluster, member)),
            core: cluster.core(member).unwrap(),
        }
    }

    /// Returns the same session on a follower that has caught up.
    async fn on_follower(&self, cluster: &Cluster) -> Self {
        let session = Self::on(cluster, cluster.leader() % MEMBERS + 1, self.id);
        session.core.read_barrier().await.unwrap();
        session
    }

    async fn acquire(&self, request: pb::AcquireRequest) -> Result<pb::HoldStatus, Status> {
        let request = pb::AcquireRequest {
            session: self.id,
            ..request
        };
        Ok(self.client.clone().acquire(request).await?.into_inner())
    }

    /// Returns the hold's state, or the reason of the error.
    async fn outcome(&self, request: pb::AcquireRequest) -> Result<State, Reason> {
        let status = self.acquire(request).await;
        status.map(|it| it.state()).map_err(|it| reason(&it))
    }

    async fn holds(&self, request: pb::AcquireRequest) {
        assert_eq!(self.outcome(request).await, Ok(State::Held));
    }

    async fn waits(&self, request: pb::AcquireRequest) {
        assert_eq!(self.outcome(request).await, Ok(State::Waiting));
    }

    fn pending(&self, ids: impl IntoIterator<Item = u64>) -> pb::ReleaseHoldRequest {
        pb::ReleaseHoldRequest {
            session: self.id,
            id: 0,
            ids: ids.into_iter().collect(),
        }
    }

    /// Returns the IDs that have ended, and whether each was lost.
    async fn release(&self, ids: impl IntoIterator<Item = u64>) -> Vec<(u64, bool)> {
        let response = self.client.clone().release_hold(self.pending(ids)).await;
        let released = response.unwrap().into_inner().released.into_iter();
        released.map(|it| (it.id, it.lost.is_some())).collect()
    }

    /// Deletes a hold's key, as another client would.
    async fn evict(&self, key: Bytes) {
        let delete = DeleteRangeRequest {
            key,
            ..Default::default()
        };
        self.core.propose(INTERNAL_CALLER, delete).await.unwrap();
    }

    /// Returns the number of Raft entries that the member applies during `calls`.
    async fn entries(&self, calls: impl Future) -> u64 {
        let applied = async || {
            self.core.read_barrier().await.unwrap();
            self.core.applied_index()
        };
        let before = applied().await;
        calls.await;
        applied().await - before
    }
}

fn reason(status: &Status) -> Reason {
    let name = status.metadata().get("baton-error").expect("a reason");
    Reason::from_str_name(name.to_str().unwrap()).expect("a known reason")
}

fn request(id: u64, what: What) -> pb::AcquireRequest {
    pb::AcquireRequest {
        id,
        what: Some(what),
        ..Default::default()
    }
}

fn lock(id: u64) -> pb::AcquireRequest {
    request(id, What::Lock("a".into()))
}

/// Requests permits of a semaphore that has two.
fn permits(id: u64, permits: u32) -> pb::AcquireRequest {
    pb::AcquireRequest {
        permits,
        limit: 2,
        ..request(id, What::Semaphore("s".into()))
    }
}

fn candidate(id: u64) -> pb::AcquireRequest {
    pb::AcquireRequest {
        priority: Some(1),
        ..request(id, What::Election("e".into()))
    }
}

fn no_wait(request: pb::AcquireRequest) -> pb::AcquireRequest {
    pb::AcquireRequest {
        no_wait: true,
        ..request
    }
}

/// Returns a holder and a rival that it blocks, for each kind of wait queue.
fn rivals() -> impl Iterator<Item = (pb::AcquireRequest, pb::AcquireRequest)> {
    let shared = pb::AcquireRequest {
        read: true,
        ..request(4, What::Lock("b".into()))
    };
    let multi = pb::AcquireRequest {
        also: vec!["free".into()],
        ..request(6, What::Lock("c".into()))
    };
    let election = |id| request(id, What::Election("plain".into()));
    [
        (lock(1), lock(2)),
        (request(3, What::Lock("b".into())), shared),
        (request(5, What::Lock("c".into())), multi),
        (permits(7, 1), permits(8, 2)),
        (election(9), election(10)),
        (candidate(11), candidate(12)),
    ]
    .into_iter()
}
