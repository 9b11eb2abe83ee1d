//! Delays that narrow the window for other work, on one member or on all.

use std::time::Duration;

use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{AcquireRequest, OpenSessionRequest, RenewSessionRequest};
use batond::api::grpc::AuthInterceptor;
use tokio::time::{sleep, timeout};

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, serve, with_cluster};

const TTL: Duration = Duration::from_secs(9);

/// A session on a follower.
struct Session {
    follower: u64,
    client: BatonClient<AuthInterceptor>,
    id: i64,
}

impl Session {
    async fn open(cluster: &Cluster) -> Self {
        cluster.publish_all().await;
        let follower = cluster.leader() % MEMBERS + 1;
        let mut client = BatonClient::new(serve(cluster, follower));
        let request = OpenSessionRequest {
            ttl_ms: TTL.as_millis() as u32,
            ..Default::default()
        };
        let opened = client.open_session(request).await.unwrap();
        Self {
            follower,
            client,
            id: opened.into_inner().session,
        }
    }

    async fn renew(&mut self) {
        let request = RenewSessionRequest { session: self.id };
        self.client.renew_session(request).await.unwrap();
    }

    async fn acquire_slowly(&mut self, cluster: &Cluster) {
        for member in 1..=MEMBERS {
            cluster.disks(member).slow_down(ELECTION / 4);
        }
        for id in 1..10 {
            let request = AcquireRequest {
                session: self.id,
                id,
                what: Some(What::Lock(id.to_string())),
                ..Default::default()
            };
            self.client.acquire(request).await.unwrap();
        }
    }
}

fn narrowed(cluster: &Cluster) -> Vec<u64> {
    let cores = cluster.cores().into_iter();
    let narrowed = cores.filter(|(_, core)| core.health().load().window_share() < 1.0);
    narrowed.map(|(id, _)| id).collect()
}

#[test]
fn delayed_locks_on_one_member_narrow_the_window_of_all() {
    with_cluster(1, async |cluster| {
        Session::open(&cluster).await.acquire_slowly(&cluster).await;
        assert_eq!(narrowed(&cluster), Vec::from_iter(1..=MEMBERS));
    });
}

#[test]
fn the_window_of_a_crashed_member_is_forgotten() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        session.acquire_slowly(&cluster).await;
        cluster.crash(session.follower).await;
        sleep(2 * ELECTION).await;
        assert_eq!(narrowed(&cluster), [0; 0]);
    });
}

#[test]
fn a_client_that_renews_late_narrows_no_window() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        sleep(TTL - ELECTION).await;
        session.renew().await;
        sleep(ELECTION / 5).await;
        assert_eq!(narrowed(&cluster), [0; 0]);
    });
}

#[test]
fn a_renewal_that_its_client_gives_up_narrows_the_window() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        sleep(TTL / 3).await;
        cluster.isolate(session.follower);
        timeout(ELECTION / 2, session.renew()).await.unwrap_err();
        sleep(ELECTION / 5).await;
        assert_eq!(narrowed(&cluster), [session.follower]);
    });
}
