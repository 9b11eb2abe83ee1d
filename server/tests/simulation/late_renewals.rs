//! The signal that paces the drain of a stopping member.

use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{OpenSessionRequest, RenewSessionRequest};
use batond::api::grpc::AuthInterceptor;
use futures_util::future::{join_all, try_join_all};
use tokio::time::sleep;
use tonic::Status;

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, serve, with_cluster};

const INTERVAL: Duration = Duration::from_secs(3);

/// Sessions on one follower.
struct Fleet {
    follower: u64,
    client: BatonClient<AuthInterceptor>,
    sessions: Vec<i64>,
}

impl Fleet {
    /// Returns once the leader knows the rhythm of the sessions.
    async fn start(cluster: &Cluster) -> Self {
        cluster.publish_all().await;
        let follower = cluster.leader() % MEMBERS + 1;
        let mut fleet = Self {
            follower,
            client: BatonClient::new(serve(cluster, follower)),
            sessions: Vec::new(),
        };
        fleet.sessions = try_join_all((0..40).map(|_| fleet.open())).await.unwrap();
        fleet.renew_after(INTERVAL).await;
        fleet.renew_after(INTERVAL).await;
        fleet
    }

    async fn open(&self) -> Result<i64, Status> {
        let request = OpenSessionRequest {
            ttl_ms: 3 * INTERVAL.as_millis() as u32,
            ..Default::default()
        };
        let opened = self.client.clone().open_session(request).await?;
        Ok(opened.into_inner().session)
    }

    async fn renew_after(&self, pause: Duration) {
        sleep(pause).await;
        let renew = async |&session: &i64| {
            let request = RenewSessionRequest {
                session,
                ..Default::default()
            };
            self.client.clone().renew_session(request).await.unwrap();
        };
        join_all(self.sessions.iter().map(renew)).await;
    }

    fn would_slow_a_drain(&self, cluster: &Cluster) -> bool {
        let members = cluster.members.lock();
        let node = members[&self.follower].node.as_ref().unwrap();
        node.lessor().congestion().is_present()
    }
}

#[test]
fn a_follower_knows_whether_renewals_are_late() {
    with_cluster(1, |cluster| async move {
        let fleet = Fleet::start(&cluster).await;
        assert!(!fleet.would_slow_a_drain(&cluster));
        fleet.renew_after(INTERVAL + ELECTION / 2).await;
        assert!(fleet.would_slow_a_drain(&cluster));
        fleet.renew_after(INTERVAL).await;
        assert!(!fleet.would_slow_a_drain(&cluster));
    });
}
