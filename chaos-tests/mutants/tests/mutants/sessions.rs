//! Tests of the mutants in client-renewed sessions.

use std::time::Duration;

use baton_mutants::Mutant;
use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::release_request::Of;
use batond::api::grpc::AuthInterceptor;
use tokio::time::sleep;
use tonic::Status;

use crate::is_broken_by;
use crate::sim_cluster::{MEMBERS, serve, with_cluster};

const TTL: Duration = Duration::from_secs(3);

/// A session that uses one lock, as hold 1.
struct Session {
    baton: BatonClient<AuthInterceptor>,
    session: i64,
}

impl Session {
    async fn acquire(&mut self) -> Result<pb::HoldStatus, Status> {
        let request = pb::AcquireRequest {
            session: self.session,
            id: 1,
            what: Some(What::Lock("lock".into())),
            ..Default::default()
        };
        Ok(self.baton.acquire(request).await?.into_inner())
    }

    async fn release(&mut self) {
        let (session, id) = (self.session, 1);
        let request = pb::ReleaseHoldRequest {
            session,
            id,
            ..Default::default()
        };
        self.baton.release_hold(request).await.expect("a release");
    }
}

/// Runs `scenario` with a new session on a follower.
fn with_session(scenario: impl AsyncFnOnce(Session) -> bool) -> bool {
    with_cluster(1, |cluster| async move {
        cluster.publish_all().await;
        let mut baton = BatonClient::new(serve(&cluster, cluster.leader() % MEMBERS + 1));
        let request = pb::OpenSessionRequest {
            ttl_ms: TTL.as_millis() as u32,
            ..Default::default()
        };
        let opened = baton.open_session(request).await.expect("a session");
        let session = opened.into_inner().session;
        scenario(Session { baton, session }).await
    })
}

#[test]
fn a_renewed_session_outlives_its_ttl() {
    is_broken_by(Mutant::RenewalSkipped, || {
        with_session(async |mut it| {
            for _ in 0..6 {
                sleep(TTL / 3).await;
                let session = it.session;
                let renewal = it.baton.renew_session(pb::RenewSessionRequest {
                    session,
                    ..Default::default()
                });
                let _ = renewal.await;
            }
            it.acquire().await.is_ok()
        })
    });
}

#[test]
fn a_hold_outlives_the_stream_of_its_session() {
    is_broken_by(Mutant::StreamReleases, || {
        with_session(async |mut it| {
            it.acquire().await.expect("a hold");
            let session = it.session;
            let opened = it.baton.watch_session(pb::WatchSessionRequest { session });
            let mut stream = opened.await.expect("a stream").into_inner();
            stream.message().await.expect("a response");
            drop(stream);
            sleep(TTL / 3).await;
            it.acquire().await.is_ok()
        })
    });
}

#[test]
fn a_retry_that_arrives_after_the_release_is_rejected() {
    is_broken_by(Mutant::WatermarkIgnored, || {
        with_session(async |mut it| {
            it.acquire().await.expect("a hold");
            it.release().await;
            it.acquire().await.is_err()
        })
    });
}

#[test]
fn a_request_that_its_release_overtook_is_rejected() {
    is_broken_by(Mutant::EarlyReleaseIgnored, || {
        with_session(async |mut it| {
            it.release().await;
            it.acquire().await.is_err()
        })
    });
}

#[test]
fn a_retry_reports_a_lost_hold_as_lost() {
    is_broken_by(Mutant::RetryAcquires, || {
        with_session(async |mut it| {
            let eviction = pb::ReleaseRequest {
                of: Some(Of::Lock("lock".into())),
                fencing_token: it.acquire().await.expect("a hold").fencing_token,
                forced: true,
            };
            it.baton.release(eviction).await.expect("a release");
            it.acquire().await.expect("a status").state() == State::Lost
        })
    });
}
