//! What gives way when many renewals are late.

use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{OpenSessionRequest, RenewSessionRequest};
use batond::api::grpc::AuthInterceptor;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{sleep, timeout};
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
            let request = RenewSessionRequest { session };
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

#[test]
fn slow_clients_do_not_keep_out_new_sessions() {
    with_cluster(1, |cluster| async move {
        let fleet = Fleet::start(&cluster).await;
        fleet.renew_after(INTERVAL + ELECTION / 2).await;
        fleet.open().await.unwrap();
    });
}

#[test]
fn a_member_sheds_new_sessions_while_it_is_slow_to_renew() {
    with_cluster(1, |cluster| async move {
        let fleet = Fleet::start(&cluster).await;
        cluster.isolate(fleet.follower);
        let given_up = timeout(ELECTION * 3 / 5, fleet.renew_after(Duration::ZERO)).await;
        assert!(given_up.is_err());
        cluster.heal();
        // The member's batches notice that their clients have given up.
        sleep(Duration::from_millis(1)).await;
        let refusal = fleet.open().await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: too many requests");
        fleet.renew_after(INTERVAL).await;
        sleep(ELECTION).await;
        fleet.open().await.unwrap();
    });
}
