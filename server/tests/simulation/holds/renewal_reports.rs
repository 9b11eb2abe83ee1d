//! Renewals with a cursor report a session's changes, with or without a stream.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_status::State;
use batond::api::grpc::AuthInterceptor;
use tokio::time::sleep;
use tonic::Streaming;

use crate::sim_cluster::{Cluster, MEMBERS, serve, with_cluster};

type Member = BatonClient<AuthInterceptor>;

const TTL_MS: u32 = 60_000;
const SHORT_TTL_MS: u32 = 3000;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

struct Session {
    member: Member,
    id: i64,
    cursor: String,
}

impl Session {
    async fn open(mut member: Member, ttl_ms: u32) -> Self {
        let opened = member.open_session(pb::OpenSessionRequest {
            ttl_ms,
            ..Default::default()
        });
        let id = opened.await.expect("a session").into_inner().session;
        let cursor = String::new();
        Self { member, id, cursor }
    }

    /// Opens a session at the leader, and renews it until it has a feed.
    async fn followed(cluster: &Cluster, ttl_ms: u32) -> Self {
        cluster.publish_all().await;
        let member = BatonClient::new(serve(cluster, cluster.leader()));
        let mut session = Self::open(member, ttl_ms).await;
        session.first_report().await;
        session
    }

    async fn another(&self) -> Self {
        Self::open(self.member.clone(), TTL_MS).await
    }

    async fn acquire(&mut self, id: u64, request: pb::AcquireRequest) -> pb::HoldStatus {
        let acquired = self.member.acquire(pb::AcquireRequest {
            session: self.id,
            id,
            ..request
        });
        acquired.await.expect("a status").into_inner()
    }

    async fn release(&mut self, id: u64) {
        let released = self.member.release_hold(pb::ReleaseHoldRequest {
            session: self.id,
            id,
            ..Default::default()
        });
        released.await.expect("a release");
    }

    /// Waits as hold 1 behind hold 1 of another session, which it returns.
    async fn wait_for(&mut self, request: pb::AcquireRequest) -> Self {
        let mut holder = self.another().await;
        holder.acquire(1, request.clone()).await;
        assert_eq!(self.acquire(1, request).await.state(), State::Waiting);
        holder
    }

    /// Acquires a lock as hold 1, and has it released by force.
    async fn lose(&mut self) {
        let fencing_token = self.acquire(1, lock("a")).await.fencing_token;
        let released = self.member.release(pb::ReleaseRequest {
            of: Some(pb::release_request::Of::Lock("a".into())),
            fencing_token,
            forced: true,
        });
        released.await.expect("a forced release");
    }

    /// Opens a stream, and waits for its first response.
    async fn watch(&mut self) -> Streaming<pb::WatchSessionResponse> {
        let request = pb::WatchSessionRequest { session: self.id };
        let opened = self.member.watch_session(request).await;
        let mut stream = opened.expect("a stream").into_inner();
        stream.message().await.expect("a response");
        stream
    }

    async fn renew_with(&mut self, cursor: Option<String>) -> pb::RenewSessionResponse {
        sleep(RENEWAL_INTERVAL).await;
        let renewed = self.member.renew_session(pb::RenewSessionRequest {
            session: self.id,
            cursor,
            ..Default::default()
        });
        renewed.await.expect("a renewal").into_inner()
    }

    async fn renew(&mut self) -> pb::RenewSessionResponse {
        let response = self.renew_with(Some(self.cursor.clone())).await;
        self.cursor.clone_from(&response.cursor);
        response
    }

    /// Renews until `find` finds something in a response.
    async fn until<T>(&mut self, find: impl Fn(pb::RenewSessionResponse) -> Option<T>) -> T {
        for _ in 0..60 {
            if let Some(found) = find(self.renew().await) {
                return found;
            }
        }
        panic!("no renewal reported the change");
    }

    async fn until_hold(&mut self, condition: impl Fn(&pb::HoldStatus) -> bool) {
        self.until(|it| it.holds.into_iter().find(&condition)).await;
    }

    /// Returns the holds of the next response that comes from a feed.
    async fn first_report(&mut self) -> Vec<(u64, State)> {
        self.until(|it| it.claims.is_some().then(|| states(&it)))
            .await
    }
}

fn states(response: &pb::RenewSessionResponse) -> Vec<(u64, State)> {
    let holds = response.holds.iter();
    holds.map(|it| (it.id, it.state())).collect()
}

fn lock(name: &str) -> pb::AcquireRequest {
    pb::AcquireRequest {
        what: Some(What::Lock(name.into())),
        ..Default::default()
    }
}

fn candidate() -> pb::AcquireRequest {
    pb::AcquireRequest {
        what: Some(What::Election("e".into())),
        priority: Some(5),
        ..Default::default()
    }
}

fn follower(cluster: &Cluster) -> Member {
    BatonClient::new(serve(cluster, cluster.leader() % MEMBERS + 1))
}

#[test]
fn a_grant_is_reported() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.wait_for(lock("a")).await.release(1).await;
        session.until_hold(|it| it.state() == State::Held).await;
    });
}

#[test]
fn a_loss_is_reported() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        session.until_hold(|it| it.state() == State::Lost).await;
    });
}

#[test]
fn a_release_request_is_reported() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.acquire(1, lock("a")).await;
        let asked = session.member.ask_to_release(pb::AskToReleaseRequest {
            of: Some(pb::ask_to_release_request::Of::Lock("a".into())),
            ..Default::default()
        });
        asked.await.expect("a request");
        session
            .until_hold(|it| it.release_requested.is_some())
            .await;
    });
}

#[test]
fn a_drain_is_reported() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        let register = pb::AcquireRequest {
            what: Some(What::Service("s".into())),
            instance: Some(pb::Instance {
                address: "host:80".into(),
                id: "i".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        session.acquire(1, register).await;
        let drained = session.member.drain_instance(pb::DrainInstanceRequest {
            service: "s".into(),
            id: "i".into(),
            undo: false,
        });
        drained.await.expect("a drain");
        session.until_hold(|it| it.draining).await;
    });
}

#[test]
fn a_cancelled_job_leaves_the_claims() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, SHORT_TTL_MS).await;
        let pushed = session.member.push_job(pb::PushJobRequest {
            queue: "q".into(),
            content: Some(pb::push_job_request::Content::Text("job".into())),
            ..Default::default()
        });
        pushed.await.expect("a push");
        let claimed = session.member.next_jobs(pb::NextJobsRequest {
            queue: "q".into(),
            session: session.id,
            client_renews: true,
            ..Default::default()
        });
        // Without a transport nothing confirms the delivery, so the receipt would return the job.
        let (_, _, receipt) = claimed.await.expect("a claim").into_parts();
        std::mem::forget(receipt);
        let claim = session.until(|it| it.claims?.jobs.pop()).await;
        let cancelled = session.member.cancel_jobs(pb::CancelJobsRequest {
            queue: claim.queue,
            ids: vec![claim.id],
        });
        cancelled.await.expect("a cancellation");
        let is_over = |it: &pb::Claims| it.jobs.is_empty() && it.revision > claim.fencing_token;
        session.until(|it| it.claims.filter(is_over)).await;
    });
}

#[test]
fn a_candidate_with_a_priority_is_promoted() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.wait_for(candidate()).await.release(1).await;
        session.until_hold(|it| it.state() == State::Held).await;
    });
}

#[test]
fn without_a_cursor_a_candidate_is_not_promoted_after_its_stream_has_closed() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await.another().await;
        let mut leader = session.wait_for(candidate()).await;
        drop(session.watch().await);
        session.renew_with(None).await;
        leader.release(1).await;
        session.renew_with(None).await;
        let status = session.acquire(1, candidate()).await;
        assert_eq!(status.state(), State::Waiting);
    });
}

#[test]
fn the_changes_of_a_lost_response_are_reported_again() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.wait_for(lock("a")).await.release(1).await;
        let lost = session.renew_with(Some(session.cursor.clone())).await;
        assert_eq!(states(&lost), [(1, State::Held)]);
        assert_eq!(session.renew().await.holds, lost.holds);
    });
}

#[test]
fn unchanged_holds_are_not_reported() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        let mut holder = session.wait_for(lock("a")).await;
        session.acquire(2, lock("a")).await;
        session.acquire(3, lock("b")).await;
        session.renew().await;
        holder.release(1).await;
        assert_eq!(states(&session.renew().await), [(1, State::Held)]);
    });
}

#[test]
fn another_member_reports_all_holds() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        session.acquire(2, lock("b")).await;
        session.renew().await;
        session.member = follower(&cluster);
        let holds = session.first_report().await;
        assert_eq!(holds, [(1, State::Lost), (2, State::Held)]);
    });
}

#[test]
fn alternating_members_repeat_no_holds() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        let members = [session.member.clone(), follower(&cluster)];
        for expected in [1, 0, 0] {
            for member in &members {
                session.member = member.clone();
                assert_eq!(session.first_report().await.len(), expected);
            }
        }
    });
}

#[test]
fn a_malformed_cursor_gets_all_holds() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        for cursor in ["x", "1.2", "1.2.3", ",,..,é.-1.99999999999999999999"] {
            let response = session.renew_with(Some(cursor.into())).await;
            assert_eq!(states(&response), [(1, State::Lost)], "{cursor}");
        }
    });
}

#[test]
fn a_lost_hold_leaves_the_feed_when_it_is_released() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        session.until_hold(|it| it.state() == State::Lost).await;
        session.release(1).await;
        session.cursor.clear();
        assert_eq!(session.first_report().await, []);
    });
}

#[test]
fn renewals_read_the_feed_of_an_open_stream() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await.another().await;
        let _stream = session.watch().await;
        session.lose().await;
        assert_eq!(states(&session.renew().await), [(1, State::Lost)]);
    });
}

#[test]
fn a_stream_ends_the_feed_that_renewals_have_started() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        let stream = session.watch().await;
        session.renew().await;
        drop(stream);
        assert_eq!(session.renew().await.claims, None);
    });
}

#[test]
fn streams_that_break_between_renewals_do_not_delay_a_report() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, TTL_MS).await;
        session.lose().await;
        drop(session.watch().await);
        assert_eq!(states(&session.renew().await), [(1, State::Lost)]);
    });
}

#[test]
fn a_feed_ends_when_no_renewal_reads_it() {
    with_cluster(1, async |cluster| {
        let mut session = Session::followed(&cluster, SHORT_TTL_MS).await;
        // More than three TTLs.
        for _ in 0..20 {
            session.renew_with(None).await;
        }
        assert_eq!(session.renew().await.claims, None);
    });
}
