//! Simulation tests of `baton.v1.Baton/Hold` under delayed responses, compaction and cancelled calls.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::{CompactionRequest, PutRequest};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{
    HoldRequest, HoldResponse, NewJob, PushJobsRequest, ReleaseRequest, release_request,
};
use batond::api::grpc::AuthInterceptor;
use batond::base::clock;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, Streaming};

use crate::sim_cluster::{Cluster, MEMBERS, serve, with_cluster};

const TTL_MS: u32 = 2000;
const TTL: Duration = Duration::from_millis(TTL_MS as u64);

/// As [`with_cluster`], with all clocks showing the time of the simulation.
fn with_clocks<F: Future<Output = ()>>(seed: u64, story: impl FnOnce(Arc<Cluster>) -> F) {
    with_cluster(seed, |cluster| {
        let millis = Arc::<AtomicU64>::default();
        clock::simulate(Arc::clone(&millis));
        tokio::spawn(async move {
            loop {
                sleep(Duration::from_millis(1)).await;
                millis.fetch_add(1, Ordering::Relaxed);
            }
        });
        story(cluster)
    });
}

fn lock() -> HoldRequest {
    HoldRequest {
        what: Some(What::Lock("job".to_owned())),
        ttl_ms: TTL_MS,
        ..HoldRequest::default()
    }
}

struct Call(Streaming<HoldResponse>);

impl Call {
    async fn of(member: &AuthInterceptor, request: HoldRequest) -> Self {
        let call = BatonClient::new(member.clone()).hold(request).await;
        Self(call.expect("a stream").into_inner())
    }

    async fn next(&mut self) -> Result<HoldResponse, Status> {
        let answer = self.0.message().await?;
        Ok(answer.expect("the call lasts"))
    }

    /// Waits for the lock. Gives the fencing token.
    async fn held(&mut self) -> Result<i64, Status> {
        loop {
            match self.next().await?.event {
                Some(Event::Held(held)) => return Ok(held.fencing_token),
                Some(Event::Lost(lost)) => panic!("it is lost: {}", lost.reason),
                _ => {}
            }
        }
    }

    /// Waits for the place in line. Gives the fencing token that it will have.
    async fn waits(&mut self) -> i64 {
        let answer = self.next().await.expect("a place in line");
        assert!(
            matches!(answer.event, Some(Event::Waiting(_))),
            "{answer:?}"
        );
        answer.fencing_token
    }
}

/// The member is told late that it has renewed the lease, and then cut off. Its client counts on what it was told.
#[test]
fn a_holder_counts_on_its_hold_no_longer_than_it_lasts_though_renewals_are_answered_late() {
    with_clocks(1, |cluster| async move {
        const LATE: Duration = Duration::from_millis(300);
        let long = || HoldRequest {
            ttl_ms: 3 * TTL_MS,
            ..lock()
        };
        let leader = cluster.leader();
        let away = leader % MEMBERS + 1;
        let sent = Instant::now();
        let mut holder = Call::of(&serve(&cluster, away), long()).await;
        holder.held().await.expect("it is free");
        let mut next = Call::of(&serve(&cluster, leader), long()).await;
        next.waits().await;
        cluster.net.set_delay((LATE, LATE));
        let renewed = holder.next().await.expect("an answer");
        assert_eq!(renewed.event, None);
        cluster.isolate(away);
        cluster.net.set_delay((Duration::ZERO, Duration::ZERO));
        next.held().await.expect("it is free again");
        let counts_until = sent + Duration::from_millis(renewed.safe_until_ms);
        let late = counts_until.saturating_duration_since(Instant::now());
        assert_eq!(late, Duration::ZERO, "two count on it");
    });
}

#[test]
fn a_waiter_hit_by_compaction_keeps_its_place() {
    with_clocks(1, |cluster| async move {
        let member = serve(&cluster, cluster.leader() % MEMBERS + 1);
        let mut holder = Call::of(&member, lock()).await;
        holder.held().await.expect("it is free");
        let mut first = Call::of(&member, lock()).await;
        let mut second = Call::of(&member, lock()).await;
        let places = [first.waits().await, second.waits().await];
        let mut kv = KvClient::new(member.clone());
        let put = kv.put(PutRequest {
            key: "other".into(),
            ..PutRequest::default()
        });
        let put = put.await.expect("a put").into_inner();
        let compaction = CompactionRequest {
            revision: put.header.expect("a header").revision,
            physical: true,
        };
        kv.compact(compaction).await.expect("a compaction");
        drop(holder);
        assert_eq!(first.held().await.expect("its turn"), places[0]);
        drop(first);
        assert_eq!(second.held().await.expect("its turn"), places[1]);
    });
}

#[test]
fn a_hold_is_renewed_for_as_long_as_its_call_lasts_and_no_longer() {
    with_clocks(1, |cluster| async move {
        let (leader, member) = (cluster.leader(), cluster.leader() % MEMBERS + 1);
        let mut holder = Call::of(&serve(&cluster, member), lock()).await;
        holder.held().await.expect("it is free");
        let mut next = Call::of(&serve(&cluster, leader), lock()).await;
        next.waits().await;
        let held = timeout(10 * TTL, next.held()).await;
        assert!(held.is_err(), "it was not renewed");
        // The member can tell nobody that the call is over before its lease is.
        cluster.isolate(member);
        drop(holder);
        sleep(TTL / 2).await;
        cluster.heal();
        let held = timeout(TTL, next.held()).await;
        held.expect("nobody renews it").expect("its turn");
    });
}

/// The next is held by one of those who try it once the release of the first was acknowledged. Those who tried it before are not
/// in the way.
fn one_of_all_who_try_holds(request: HoldRequest, of: fn(String) -> release_request::Of) {
    let wanted = |wait_ms| HoldRequest {
        ttl_ms: 600_000,
        wait_ms,
        ..request.clone()
    };
    let try_it = async |member: &AuthInterceptor| {
        let mut call = Call::of(member, wanted(Some(0))).await;
        match call.held().await {
            Ok(_) => Some(call),
            Err(refusal) if refusal.code() == Code::Aborted => None,
            Err(error) => panic!("{error}"),
        }
    };
    with_cluster(1, |cluster| async move {
        let members: Vec<AuthInterceptor> = (1..=MEMBERS).map(|id| serve(&cluster, id)).collect();
        for round in 0..50 {
            let mut holder = Call::of(&members[0], wanted(None)).await;
            let release = ReleaseRequest {
                of: Some(of("job".to_owned())),
                fencing_token: holder.held().await.expect("its turn"),
            };
            let is_released = Cell::new(false);
            let early = members[..3].iter().map(async |member| {
                while !is_released.get() {
                    if let Some(call) = try_it(member).await {
                        return Some(call);
                    }
                }
                None
            });
            let late = async {
                let mut baton = BatonClient::new(members[0].clone());
                baton.release(release).await.expect("it is released");
                is_released.set(true);
                join_all(members[3..].iter().map(&try_it)).await
            };
            let (early, late) = tokio::join!(join_all(early), late);
            let held = early.iter().chain(&late).flatten().count();
            assert_eq!(held, 1, "round {round}");
        }
    });
}

#[test]
fn of_two_who_try_a_lock_whose_release_was_acknowledged_one_holds() {
    one_of_all_who_try_holds(lock(), release_request::Of::Lock);
}

#[test]
fn of_two_who_try_a_permit_whose_release_was_acknowledged_one_has_it() {
    let permit = HoldRequest {
        what: Some(What::Semaphore("job".to_owned())),
        ..HoldRequest::default()
    };
    one_of_all_who_try_holds(permit, release_request::Of::Semaphore);
}

#[test]
fn of_two_who_try_to_lead_with_a_priority_after_a_leader_that_resigned_one_leads() {
    let candidate = HoldRequest {
        what: Some(What::Election("job".to_owned())),
        priority: Some(1),
        ..HoldRequest::default()
    };
    one_of_all_who_try_holds(candidate, release_request::Of::Election);
}

#[test]
fn all_who_try_a_queue_at_once_get_a_job_if_there_are_so_many() {
    with_cluster(1, |cluster| async move {
        let members: Vec<AuthInterceptor> = (1..=MEMBERS).map(|id| serve(&cluster, id)).collect();
        let push = PushJobsRequest {
            queue: "jobs".to_owned(),
            jobs: members.iter().map(|_| NewJob::default()).collect(),
            capacity: 0,
        };
        let mut baton = BatonClient::new(members[0].clone());
        baton.push_jobs(push).await.expect("jobs");
        let calls = members.iter().map(async |member| {
            let request = HoldRequest {
                what: Some(What::Queue("jobs".to_owned())),
                ttl_ms: 600_000,
                wait_ms: Some(0),
                ..HoldRequest::default()
            };
            let mut call = Call::of(member, request).await;
            call.held().await.expect("a job");
            call
        });
        join_all(calls).await;
    });
}
