//! Resuming a `Hold` call, which never grants a new token or another job, and the codes of its losses.

use baton_proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::lost::Code as Loss;
use baton_proto::v1::{
    AcknowledgeJobRequest, FailJobRequest, HandOverRequest, Held, HoldRequest, HoldResponse,
    Instance, ListGroupRequest, ReturnJobRequest, hand_over_request,
};
use baton_test_cluster::client::Client;
use bytes::Bytes;
use tonic::Code;

use crate::support::hold::{
    Call, candidate, group_member, in_session, job, lock, push, request_for, resuming, semaphore,
    with_ttl,
};
use crate::support::{Fixture, grant, queued_leases, read_queue, revoke, until, until_queue_len};

/// A TTL that outlives the test.
const TTL: i64 = 300;

/// Returns a request of each kind, with the code of its loss when its key is deleted.
fn every_kind(name: &str) -> Vec<(HoldRequest, Loss)> {
    let name = |kind: &str| format!("{name}-{kind}");
    let read = HoldRequest {
        read: true,
        ..lock(&name("read"))
    };
    let both = HoldRequest {
        also: vec![name("b")],
        ..lock(&name("a"))
    };
    let instance = HoldRequest {
        instance: Some(Instance {
            address: "10.0.0.1:1".to_owned(),
            ..Instance::default()
        }),
        ..request_for(What::Service(name("service")))
    };
    vec![
        (lock(&name("lock")), Loss::Released),
        (read, Loss::Released),
        (both, Loss::Released),
        (semaphore(&name("semaphore")), Loss::Released),
        (request_for(What::Election(name("plain"))), Loss::Released),
        (candidate(&name("priority"), 1), Loss::Released),
        (request_for(What::Once(name("once"))), Loss::Released),
        (job(&name("queue")), Loss::ClaimEnded),
        (instance, Loss::Replaced),
        (group_member(&name("group"), "a"), Loss::Replaced),
    ]
}

/// Acquires with a lease that outlives the call, and returns the request that resumes the hold. A queue gets two jobs first.
async fn acquire(client: &Client, request: HoldRequest) -> (Call, Held, HoldRequest) {
    if let Some(What::Queue(queue)) = &request.what {
        push(client, queue).await;
        push(client, queue).await;
    }
    let session = grant(client, TTL).await;
    let mut call = Call::of(client, in_session(request.clone(), session)).await;
    let held = call.held().await;
    let resume = resuming(request, session, held.fencing_token);
    (call, held, resume)
}

/// Joins a wait queue with a lease that outlives the call, and returns the request that resumes the wait.
async fn wait(client: &Client, request: HoldRequest) -> (Call, HoldRequest) {
    let session = grant(client, TTL).await;
    let mut call = Call::of(client, in_session(request.clone(), session)).await;
    let waiting = call.response().await.expect("no error");
    assert!(matches!(waiting.event, Some(Event::Waiting(_))));
    (call, resuming(request, session, waiting.fencing_token))
}

async fn first_response(client: &Client, request: &HoldRequest) -> HoldResponse {
    let response = Call::of(client, request.clone()).await.response().await;
    response.expect("no error")
}

async fn loss_of(client: &Client, request: &HoldRequest) -> Loss {
    Call::of(client, request.clone()).await.loss().await.code()
}

async fn delete(client: &Client, key: Bytes) {
    let request = DeleteRangeRequest {
        key,
        ..DeleteRangeRequest::default()
    };
    client.kv().delete_range(request).await.expect("delete");
}

#[tokio::test]
async fn every_kind_of_hold_keeps_its_token_across_resumptions() {
    let fixture = Fixture::of(3).await;
    for (request, _) in every_kind("x") {
        let (mut _call, held, resume) = acquire(fixture.client(), request).await;
        for client in fixture.clients.iter().rev() {
            let mut call = Call::of(client, resume.clone()).await;
            let again = call.held().await;
            assert_eq!(again, held, "{resume:?}");
            _call = call;
        }
    }
}

#[tokio::test]
async fn every_kind_of_hold_stays_lost_when_it_is_resumed() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for (request, code) in every_kind("x") {
        let (call, held, resume) = acquire(client, request).await;
        delete(client, held.key).await;
        assert_eq!(call.loss().await.code(), code, "{resume:?}");
        assert_eq!(loss_of(client, &resume).await, code, "{resume:?}");
    }
}

#[tokio::test]
async fn an_old_token_does_not_resume_or_disturb_the_next_hold_of_its_session() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for (request, _) in every_kind("x") {
        let (call, held, old) = acquire(client, request.clone()).await;
        delete(client, held.key).await;
        call.loss().await;
        if !request.also.is_empty() {
            until_queue_len(client, &request.also[0], 0).await;
        }
        let mut next = Call::of(client, in_session(request.clone(), old.session)).await;
        let held = next.eventually_held().await;
        loss_of(client, &old).await;
        let resume = resuming(request, old.session, held.fencing_token);
        assert_eq!(Call::of(client, resume).await.held().await, held);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_hold_that_ends_while_it_is_resumed_is_never_granted_again() {
    let fixture = Fixture::of(3).await;
    let (client, other) = (&fixture.clients[0], &fixture.clients[1]);
    for round in 0..6 {
        for (request, _) in every_kind(&round.to_string()) {
            let (_call, held, resume) = acquire(client, request).await;
            let end = async {
                // Each read takes about as long as one step of the resumption.
                for _ in 0..round {
                    client.revision().await.expect("a revision");
                }
                delete(client, held.key.clone()).await;
            };
            let (mut call, ()) = tokio::join!(Call::of(other, resume.clone()), end);
            loop {
                match call.response().await.expect("no error").event {
                    Some(Event::Held(again)) => assert_eq!(again, held, "{resume:?}"),
                    Some(Event::Lost(_)) => break,
                    event => panic!("{event:?} for {resume:?}"),
                }
            }
        }
    }
}

#[tokio::test]
async fn a_waiter_resumes_its_position_but_does_not_join_again() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let _holders = (
        Call::holding(client, lock("lock")).await,
        Call::holding(client, semaphore("semaphore")).await,
        Call::holding(client, candidate("election", 1)).await,
    );
    for (request, wait_queue) in [
        (lock("lock"), "lock"),
        (semaphore("semaphore"), "baton.recipes/semaphore/semaphore"),
        (candidate("election", 2), "baton.recipes/candidates"),
        (job("empty"), "baton.recipes/queue/empty/line"),
    ] {
        let (first, resume) = wait(client, request).await;
        let resumed = first_response(client, &resume).await;
        assert!(matches!(resumed.event, Some(Event::Waiting(_))));
        assert_eq!(resumed.fencing_token, resume.fencing_token);
        drop(first);
        let has_left = async || {
            !queued_leases(client, wait_queue)
                .await
                .contains(&resume.session)
        };
        until("the waiter has left", has_left).await;
        assert_eq!(loss_of(client, &resume).await, Loss::Released, "{resume:?}");
    }
}

#[tokio::test]
async fn a_worker_whose_wait_has_ended_does_not_claim_an_available_job() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (call, resume) = wait(client, job("jobs")).await;
    drop(call);
    until_queue_len(client, "baton.recipes/queue/jobs/line", 0).await;
    push(client, "jobs").await;
    assert_eq!(loss_of(client, &resume).await, Loss::Released);
}

#[tokio::test]
async fn a_worker_that_resumes_its_wait_gets_the_next_job() {
    let mut fixture = Fixture::of(3).await;
    let (_call, resume) = wait(&fixture.clients[0], job("jobs")).await;
    fixture.cluster.members[0].terminate().await.expect("stop");
    push(&fixture.clients[1], "jobs").await;
    let mut call = Call::of(&fixture.clients[1], resume).await;
    assert_eq!(call.eventually_held().await.job.expect("a job").attempt, 1);
}

#[tokio::test]
async fn a_candidate_that_missed_its_election_resumes_as_the_leader_until_compaction() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let leader = Call::holding(client, candidate("main", 1)).await;
    let (mut first, resume) = wait(client, candidate("main", 2)).await;
    drop(leader);
    let held = first.eventually_held().await;
    assert_eq!(Call::of(client, resume.clone()).await.held().await, held);

    let compact = CompactionRequest {
        revision: client.revision().await.expect("a revision"),
        physical: true,
    };
    client.kv().compact(compact).await.expect("compact");
    assert_eq!(loss_of(client, &resume).await, Loss::Released);
}

#[tokio::test]
async fn a_candidate_resumes_a_handover_that_happened_while_its_member_was_down() {
    let mut fixture = Fixture::of(3).await;
    let client = &fixture.clients[1];
    let (_leader, leads, _) = acquire(client, candidate("main", 1)).await;
    let (_call, resume) = wait(&fixture.clients[0], candidate("main", 2)).await;
    fixture.cluster.members[0].terminate().await.expect("stop");
    let request = HandOverRequest {
        election: "main".to_owned(),
        fencing_token: leads.fencing_token,
        to: Some(hand_over_request::To::Session(resume.session)),
    };
    let handed = BatonClient::new(client.channel()).hand_over(request).await;
    let token = handed.expect("a handover").into_inner().fencing_token;
    let mut call = Call::of(client, resume).await;
    assert_eq!(call.held().await.fencing_token, token);
    until_queue_len(client, "baton.recipes/candidates/main", 0).await;
}

#[tokio::test]
async fn a_registration_that_its_own_session_has_replaced_cannot_be_resumed() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (first, _, resume) = acquire(client, group_member("g", "a")).await;
    let _second = Call::holding(client, in_session(group_member("g", "a"), resume.session)).await;
    assert_eq!(first.loss().await.code(), Loss::Replaced);
    assert_eq!(loss_of(client, &resume).await, Loss::Replaced);
}

#[tokio::test]
async fn a_resumed_registration_has_the_new_value_and_ends_with_its_call() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_first, _, resume) = acquire(client, group_member("g", "a")).await;
    let value = "busy".to_owned();
    let call = Call::holding(client, HoldRequest { value, ..resume }).await;
    let request = ListGroupRequest { group: "g".into() };
    let group = BatonClient::new(client.channel()).list_group(request).await;
    assert_eq!(
        group.expect("a group").into_inner().members[0].value,
        "busy"
    );
    drop(call);
    let is_empty = async || read_queue(client, "g").await.0.is_empty();
    until("the member is removed", is_empty).await;
}

#[tokio::test]
async fn the_loss_of_a_job_reports_whether_the_job_is_still_in_the_queue() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut baton = BatonClient::new(client.channel());
    for (outcome, code) in [
        ("acknowledged", Loss::JobRemoved),
        ("returned", Loss::ClaimEnded),
        ("dead-lettered", Loss::ClaimEnded),
    ] {
        let (call, held, resume) = acquire(client, job(outcome)).await;
        let (queue, id) = (outcome.to_owned(), held.job.expect("a job").id);
        let fencing_token = held.fencing_token;
        let finished = match outcome {
            "acknowledged" => {
                let results = Vec::new();
                let request = AcknowledgeJobRequest {
                    queue,
                    id,
                    fencing_token,
                    results,
                    ..AcknowledgeJobRequest::default()
                };
                baton.acknowledge_job(request).await.map(drop)
            }
            "returned" => {
                let request = ReturnJobRequest {
                    queue,
                    id,
                    fencing_token,
                    ..ReturnJobRequest::default()
                };
                baton.return_job(request).await.map(drop)
            }
            _ => {
                let request = FailJobRequest {
                    queue,
                    id,
                    fencing_token,
                    attempts: 1,
                    ..FailJobRequest::default()
                };
                baton.fail_job(request).await.map(drop)
            }
        };
        finished.expect(outcome);
        let lost = call.loss().await;
        assert_eq!(lost.code(), code, "{outcome}");
        assert_eq!(
            lost.reason,
            "the job was acknowledged, or somebody took it away"
        );
        assert_eq!(loss_of(client, &resume).await, code, "{outcome}");
    }
}

#[tokio::test]
async fn a_revoked_lease_and_a_time_limit_have_their_own_codes() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (call, _, resume) = acquire(client, lock("revoked")).await;
    revoke(client, resume.session).await;
    assert_eq!(call.loss().await.code(), Loss::SessionExpired);
    let limited = HoldRequest {
        time_limit_ms: 500,
        ..lock("limited")
    };
    let mut call = Call::of(client, limited).await;
    call.response().await.expect("a grant");
    let lost = call.response().await.expect("no error").event;
    assert!(matches!(lost, Some(Event::Lost(lost)) if lost.code() == Loss::TimeLimit));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_without_quorum_reports_a_failed_renewal() {
    let mut fixture = Fixture::of(3).await;
    let call = Call::holding(fixture.client(), with_ttl(lock("job"), 5000)).await;
    for member in &mut fixture.cluster.members[1..] {
        member.kill();
    }
    assert_eq!(call.loss().await.code(), Loss::RenewalFailed);
}

#[tokio::test]
async fn a_token_without_a_session_is_a_new_request() {
    let fixture = Fixture::of(1).await;
    let mut call = Call::of(fixture.client(), resuming(lock("job"), 0, 500)).await;
    assert_ne!(call.held().await.fencing_token, 500);
}

#[tokio::test]
async fn a_second_call_of_a_session_is_refused_with_the_token_of_the_first() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let plain = |name: &str| request_for(What::Election(name.to_owned()));
    let once = request_for(What::Once("task".to_owned()));
    for (first, second) in [
        (lock("a"), lock("a")),
        (once.clone(), once),
        (plain("b"), candidate("b", 1)),
        (candidate("c", 1), plain("c")),
        (candidate("d", 1), candidate("d", 2)),
    ] {
        let (_first, held, resume) = acquire(client, first).await;
        for wait_ms in [Some(0), Some(1)] {
            let request = HoldRequest {
                wait_ms,
                ..in_session(second.clone(), resume.session)
            };
            let refused = Call::of(client, request).await.response().await;
            let error = refused.expect_err("a refusal");
            assert_eq!(error.code(), Code::FailedPrecondition, "{error}");
            let remedy = format!("`fencing_token` to {} ", held.fencing_token);
            assert!(error.message().contains(&remedy), "{error}");
        }
        assert_eq!(Call::of(client, resume).await.held().await, held);
    }
}

#[tokio::test]
async fn concurrent_calls_of_a_session_do_not_share_a_lock() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = HoldRequest {
        wait_ms: Some(0),
        ..in_session(lock("a"), grant(client, TTL).await)
    };
    let (mut one, mut other) =
        tokio::join!(Call::of(client, request.clone()), Call::of(client, request));
    assert_ne!(one.response().await.is_ok(), other.response().await.is_ok());
}

#[tokio::test]
async fn a_retry_without_a_token_acquires_with_a_new_one_when_the_first_call_has_ended() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for request in [lock("a"), candidate("b", 1)] {
        let (first, held, resume) = acquire(client, request.clone()).await;
        let mut retry = Call::of(client, in_session(request, resume.session)).await;
        drop(first);
        assert!(retry.eventually_held().await.fencing_token > held.fencing_token);
    }
}
