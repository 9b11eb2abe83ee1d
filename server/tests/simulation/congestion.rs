//! Delays that narrow the window for other work, on one member or on all.

use std::time::Duration;

use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{AcquireRequest, OpenSessionRequest, RenewSessionRequest};
use batond::api::grpc::AuthInterceptor;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, serve, with_cluster};

const TTL: Duration = Duration::from_secs(9);

/// A session, and the member that serves it.
struct Session {
    member: u64,
    client: BatonClient<AuthInterceptor>,
    id: i64,
}

impl Session {
    async fn open(cluster: &Cluster) -> Self {
        cluster.publish_all().await;
        Self::on(cluster, cluster.leader() % MEMBERS + 1).await
    }

    async fn on(cluster: &Cluster, member: u64) -> Self {
        let mut client = BatonClient::new(serve(cluster, member));
        let request = OpenSessionRequest {
            ttl_ms: TTL.as_millis() as u32,
            ..Default::default()
        };
        let opened = client.open_session(request).await.unwrap();
        Self {
            member,
            client,
            id: opened.into_inner().session,
        }
    }

    async fn renew(&mut self) {
        let request = RenewSessionRequest {
            session: self.id,
            ..Default::default()
        };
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
fn delayed_locks_on_one_member_narrow_only_its_window() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        session.acquire_slowly(&cluster).await;
        assert_eq!(narrowed(&cluster), [session.member]);
    });
}

#[test]
fn delayed_locks_on_a_quorum_narrow_the_window_of_all() {
    with_cluster(1, async |cluster| {
        cluster.publish_all().await;
        let quorum = (1..=MEMBERS / 2 + 1).map(|member| Session::on(&cluster, member));
        let mut sessions = join_all(quorum).await;
        join_all(sessions.iter_mut().map(|it| it.acquire_slowly(&cluster))).await;
        assert_eq!(narrowed(&cluster), Vec::from_iter(1..=MEMBERS));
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
        cluster.isolate(session.member);
        timeout(ELECTION / 2, session.renew()).await.unwrap_err();
        sleep(ELECTION / 5).await;
        assert_eq!(narrowed(&cluster), [session.member]);
    });
}
