//! Simulation tests of `baton.v1.Baton/Hold` under delayed responses, compaction and cancelled calls.

mod renewal_reports;
mod sessions;

use std::cell::Cell;
use std::time::Duration;

use baton_proto::etcdserverpb::CompactionRequest;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{
    HoldRequest, HoldResponse, NewJob, PushJobsRequest, ReleaseRequest, release_request,
};
use batond::api::grpc::AuthInterceptor;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, IntoRequest, Status, Streaming};

use crate::sim_cluster::{MEMBERS, put_request, serve, with_cluster, with_simulated_clock};

const TTL_MS: u32 = 2000;
const TTL: Duration = Duration::from_millis(TTL_MS as u64);

fn lock() -> HoldRequest {
    HoldRequest {
        what: Some(What::Lock("job".to_owned())),
        ttl_ms: TTL_MS,
        ..HoldRequest::default()
    }
}

struct Call(Streaming<HoldResponse>);

impl Call {
    async fn open(member: &AuthInterceptor, request: impl IntoRequest<HoldRequest>) -> Self {
        let call = BatonClient::new(member.clone()).hold(request).await;
        Self(call.expect("a stream").into_inner())
    }

    async fn next(&mut self) -> Result<HoldResponse, Status> {
        let response = self.0.message().await?;
        Ok(response.expect("the stream is open"))
    }

    /// Waits until the lock is acquired, and returns the fencing token.
    async fn held(&mut self) -> Result<i64, Status> {
        loop {
            match self.next().await?.event {
                Some(Event::Held(held)) => return Ok(held.fencing_token),
                Some(Event::Lost(lost)) => panic!("the hold was lost: {}", lost.reason),
                _ => {}
            }
        }
    }

    /// Waits until the call is queued, and returns its future fencing token.
    async fn queued(&mut self) -> i64 {
        let response = self.next().await.expect("the call is queued");
        assert!(
            matches!(response.event, Some(Event::Waiting(_))),
            "{response:?}"
        );
        response.fencing_token
    }
}

/// The member receives a renewal's response late and is then partitioned. Its client relies on the reported deadline.
#[test]
fn safe_until_does_not_outlast_the_hold_when_renewals_are_slow() {
    with_simulated_clock(1, |cluster| async move {
        const LATE: Duration = Duration::from_millis(300);
        let long = || HoldRequest {
            ttl_ms: 3 * TTL_MS,
            ..lock()
        };
        let leader = cluster.leader();
        let isolated = leader % MEMBERS + 1;
        let sent = Instant::now();
        let mut holder = Call::open(&serve(&cluster, isolated), long()).await;
        holder.held().await.expect("the lock is free");
        let mut next = Call::open(&serve(&cluster, leader), long()).await;
        next.queued().await;
        cluster.net.set_delay((LATE, LATE));
        let renewed = holder.next().await.expect("a response");
        assert_eq!(renewed.event, None);
        cluster.isolate(isolated);
        cluster.net.set_delay((Duration::ZERO, Duration::ZERO));
        next.held().await.expect("the lock is free again");
        let safe_until = sent + Duration::from_millis(renewed.safe_until_ms);
        let late = safe_until.saturating_duration_since(Instant::now());
        assert_eq!(
            late,
            Duration::ZERO,
            "two clients believe that they hold the lock"
        );
    });
}

/// A proxy can drop its connection to the member while the client still relies on the hold.
#[test]
fn a_hold_lasts_until_its_promised_deadline_after_a_disconnect() {
    with_simulated_clock(1, |cluster| async move {
        let member = serve(&cluster, cluster.leader() % MEMBERS + 1);
        let sent = Instant::now();
        let mut holder = Call::open(&member, lock()).await;
        holder.held().await.expect("the lock is free");
        let mut next = Call::open(&member, lock()).await;
        next.queued().await;
        let renewed = holder.next().await.expect("a renewal");
        drop(holder);
        next.held().await.expect("the lock is free again");
        assert!(sent.elapsed() >= Duration::from_millis(renewed.safe_until_ms));
    });
}

/// The client has not disconnected, and the error may never reach it.
#[test]
fn a_stream_that_the_member_ends_keeps_its_promise_even_if_a_disconnect_would_release() {
    with_simulated_clock(1, |cluster| async move {
        let (leader, member) = (cluster.leader(), cluster.leader() % MEMBERS + 1);
        let mut request = tonic::Request::new(HoldRequest {
            ttl_ms: 10 * TTL_MS,
            keep_on_disconnect: Some(false),
            ..lock()
        });
        let required = "true".parse().expect("a header value");
        request.metadata_mut().insert("hasleader", required);
        let sent = Instant::now();
        let mut holder = Call::open(&serve(&cluster, member), request).await;
        let held = holder.next().await.expect("the lock is free");
        cluster.isolate(member);
        while holder.next().await.is_ok() {}
        cluster.heal();
        let mut next = Call::open(&serve(&cluster, leader), lock()).await;
        next.held().await.expect("the lock is free again");
        assert!(sent.elapsed() >= Duration::from_millis(held.safe_until_ms));
    });
}

/// A late renewal must not wait for the Raft log, as the retraction for a quiet lease does.
#[test]
fn a_hold_survives_a_slow_renewal_while_writes_congest_the_raft_log() {
    with_simulated_clock(1, |cluster| async move {
        const DELAY: Duration = Duration::from_millis(250);
        let leader = cluster.leader();
        let request = HoldRequest {
            ttl_ms: 3000,
            ..lock()
        };
        let mut holder = Call::open(&serve(&cluster, leader % MEMBERS + 1), request).await;
        holder.held().await.expect("the lock is free");
        for member in 1..=MEMBERS {
            cluster.disks(member).slow_down(TTL);
        }
        let mut kv = KvClient::new(serve(&cluster, leader));
        tokio::spawn(async move {
            loop {
                let _ = kv.put(put_request("bulk")).await;
            }
        });
        for delay in [Duration::ZERO, DELAY, Duration::ZERO, Duration::ZERO] {
            cluster.net.set_delay((delay, delay));
            assert_eq!(holder.next().await.expect("a response").event, None);
        }
    });
}

#[test]
fn a_waiter_keeps_its_position_across_a_compaction() {
    with_simulated_clock(1, |cluster| async move {
        let member = serve(&cluster, cluster.leader() % MEMBERS + 1);
        let mut holder = Call::open(&member, lock()).await;
        holder.held().await.expect("the lock is free");
        let mut first = Call::open(&member, lock()).await;
        let mut second = Call::open(&member, lock()).await;
        let tokens = [first.queued().await, second.queued().await];
        let mut kv = KvClient::new(member.clone());
        let put = kv.put(put_request("other")).await.expect("a put");
        let compaction = CompactionRequest {
            revision: put.into_inner().header.expect("a header").revision,
            physical: true,
        };
        kv.compact(compaction).await.expect("a compaction");
        drop(holder);
        assert_eq!(first.held().await.expect("the lock is acquired"), tokens[0]);
        drop(first);
        assert_eq!(
            second.held().await.expect("the lock is acquired"),
            tokens[1]
        );
    });
}

#[test]
fn a_hold_is_renewed_exactly_as_long_as_its_stream_is_open() {
    with_simulated_clock(1, |cluster| async move {
        let (leader, member) = (cluster.leader(), cluster.leader() % MEMBERS + 1);
        let mut holder = Call::open(&serve(&cluster, member), lock()).await;
        holder.held().await.expect("the lock is free");
        let mut next = Call::open(&serve(&cluster, leader), lock()).await;
        next.queued().await;
        let held = timeout(10 * TTL, next.held()).await;
        assert!(held.is_err(), "the hold was not renewed");
        // The partitioned member cannot release the hold, so the lease must expire.
        cluster.isolate(member);
        drop(holder);
        sleep(TTL / 2).await;
        cluster.heal();
        let held = timeout(TTL, next.held()).await;
        held.expect("the lease expires")
            .expect("the lock is acquired");
    });
}

/// Asserts that exactly one non-blocking attempt succeeds after an acknowledged release. Attempts that started before the release
/// must not block the later ones.
fn assert_one_try_succeeds_after_release(
    request: HoldRequest,
    of: fn(String) -> release_request::Of,
) {
    let with_wait = |wait_ms| HoldRequest {
        ttl_ms: 600_000,
        wait_ms,
        keep_on_disconnect: Some(false),
        ..request.clone()
    };
    let try_acquire = async |member: &AuthInterceptor| {
        let mut call = Call::open(member, with_wait(Some(0))).await;
        match call.held().await {
            Ok(_) => Some(call),
            Err(error) if error.code() == Code::Aborted => None,
            Err(error) => panic!("{error}"),
        }
    };
    with_cluster(1, |cluster| async move {
        let members: Vec<AuthInterceptor> = (1..=MEMBERS).map(|id| serve(&cluster, id)).collect();
        for round in 0..50 {
            let mut holder = Call::open(&members[0], with_wait(None)).await;
            let release = ReleaseRequest {
                of: Some(of("job".to_owned())),
                fencing_token: holder.held().await.expect("the lock is acquired"),
                forced: false,
            };
            let is_released = Cell::new(false);
            let early = members[..3].iter().map(async |member| {
                while !is_released.get() {
                    if let Some(call) = try_acquire(member).await {
                        return Some(call);
                    }
                }
                None
            });
            let late = async {
                let mut baton = BatonClient::new(members[0].clone());
                baton.release(release).await.expect("the release succeeds");
                is_released.set(true);
                join_all(members[3..].iter().map(&try_acquire)).await
            };
            let (early, late) = tokio::join!(join_all(early), late);
            let held = early.iter().chain(&late).flatten().count();
            assert_eq!(held, 1, "round {round}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn exactly_one_try_acquires_a_released_lock() {
    assert_one_try_succeeds_after_release(lock(), release_request::Of::Lock);
}

#[test]
#[ignore = "slow"]
fn exactly_one_try_acquires_a_released_permit() {
    let permit = HoldRequest {
        what: Some(What::Semaphore("job".to_owned())),
        ..HoldRequest::default()
    };
    assert_one_try_succeeds_after_release(permit, release_request::Of::Semaphore);
}

#[test]
#[ignore = "slow"]
fn exactly_one_try_wins_a_priority_election_after_a_resignation() {
    let candidate = HoldRequest {
        what: Some(What::Election("job".to_owned())),
        priority: Some(1),
        ..HoldRequest::default()
    };
    assert_one_try_succeeds_after_release(candidate, release_request::Of::Election);
}

#[test]
fn concurrent_tries_each_claim_a_job_if_there_are_enough() {
    with_cluster(1, |cluster| async move {
        cluster.publish_all().await;
        let members: Vec<AuthInterceptor> = (1..=MEMBERS).map(|id| serve(&cluster, id)).collect();
        let push = PushJobsRequest {
            queue: "jobs".to_owned(),
            jobs: members.iter().map(|_| NewJob::default()).collect(),
            ..Default::default()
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
            let mut call = Call::open(member, request).await;
            call.held().await.expect("a job");
            call
        });
        join_all(calls).await;
    });
}

#[test]
fn a_holder_resumes_elsewhere_when_its_member_goes_out_of_service() {
    with_simulated_clock(1, |cluster| async move {
        let [_, follower, healthy] = crate::health::under_load(&cluster).await;
        let mut call = Call::open(&serve(&cluster, follower), lock()).await;
        let fencing_token = call.held().await.unwrap();
        let session = call.next().await.unwrap().session;
        cluster.disks(follower).hang(true);
        while call.next().await.is_ok() {}
        sleep(TTL / 4).await;
        let resume = HoldRequest {
            session,
            fencing_token,
            ..lock()
        };
        let mut call = Call::open(&serve(&cluster, healthy), resume).await;
        assert_eq!(call.held().await.unwrap(), fencing_token);
        cluster.disks(follower).hang(false);
        assert!(
            timeout(5 * TTL, call.held()).await.is_err(),
            "the hold lasts"
        );
    });
}
