//! The `Hold` RPC and the other `baton.v1` streams: progress messages, leases, failover, cancellation and deadlock detection.
//!
//! Behaviour that `baton.v1` shares with other interfaces is tested in `ctl/tests/conformance/`.

use std::time::Duration;

use baton_client::{Put, Txn};
use baton_proto::etcdserverpb::PutRequest;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::instance::Status;
use baton_proto::v1::{
    ArriveAtLatchRequest, AskToReleaseRequest, AskToReleaseResponse, CountRequest,
    FindServiceRequest, FollowRequest, HandOverRequest, HoldRequest, Instance, ProclaimRequest,
    Wait, WaitAtLatchRequest, Waiting, WhyRequest, ask_to_release_request, hand_over_request,
    proclaim_request, why_request,
};
use baton_test_cluster::client::Client;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::Code;

use crate::support::hold::{
    Call, candidate, group_member, in_session, job, lock, push, request_for, resuming, semaphore,
    until_leases_are, with_ttl,
};
use crate::support::{
    Fixture, grant, next_message, queued_leases, read_queue, until, until_queue_is, until_queue_len,
};

async fn ask_to_release(client: &Client, lock: &str, reason: &str) -> AskToReleaseResponse {
    let request = AskToReleaseRequest {
        of: Some(ask_to_release_request::Of::Lock(lock.to_owned())),
        reason: reason.to_owned(),
        fencing_token: 0,
    };
    let mut baton = BatonClient::new(client.channel());
    let response = baton.ask_to_release(request).await;
    response.expect("request the release").into_inner()
}

#[tokio::test]
async fn a_waiter_receives_its_position_at_any_member() {
    let fixture = Fixture::of(3).await;
    let read = HoldRequest {
        read: true,
        ..lock("read")
    };
    let both = HoldRequest {
        also: vec!["b".to_owned()],
        ..lock("a")
    };
    let permit = semaphore("s");
    for (held, wanted) in [
        (lock("job"), lock("job")),
        (read, lock("read")),
        (lock("b"), both),
        (permit.clone(), permit),
    ] {
        let holder = Call::holding(&fixture.clients[0], held).await;
        let mut second = Call::of(&fixture.clients[0], wanted.clone()).await;
        assert_eq!(second.event().await, Event::Waiting(Waiting { ahead: 1 }));
        let mut third = Call::of(&fixture.clients[1], wanted).await;
        assert_eq!(third.event().await, Event::Waiting(Waiting { ahead: 2 }));
        drop(holder);
        second.eventually_held().await;
        drop(second);
        third.eventually_held().await;
    }
    let mut worker = Call::of(fixture.client(), job_of("empty")).await;
    assert_eq!(worker.event().await, Event::Waiting(Waiting { ahead: 0 }));
    let at_once = HoldRequest {
        wait_ms: Some(0),
        ..job_of("empty")
    };
    let error = Call::of(fixture.client(), at_once).await.next().await;
    assert_eq!(error.unwrap_err().message(), "baton: no job is free");
}

#[tokio::test]
async fn a_waiter_is_notified_when_its_position_improves() {
    let fixture = Fixture::of(1).await;
    let mut holder = Call::of(fixture.client(), lock("job")).await;
    holder.held().await;
    let mut second = Call::of(fixture.client(), lock("job")).await;
    second.event().await;
    let mut third = Call::of(fixture.client(), lock("job")).await;
    third.event().await;
    drop(second);
    assert_eq!(third.event().await, Event::Waiting(Waiting { ahead: 1 }));
}

/// A client that measures from the start of the call then has a safe deadline, however late the response arrives.
#[tokio::test]
#[ignore = "slow"]
async fn safe_until_is_relative_to_the_start_of_the_call() {
    let fixture = Fixture::of(1).await;
    let ttl_ms = 4500;
    let request = with_ttl(lock("job"), ttl_ms);
    let sent = Instant::now();
    let mut call = Call::of(fixture.client(), request).await;
    let mut response = call.response().await.expect("no error");
    for renewals_left in (0..=2).rev() {
        let before = response.safe_until_ms;
        let bound = sent.elapsed() + Duration::from_millis(ttl_ms.into());
        assert!(Duration::from_millis(before) < bound);
        if renewals_left > 0 {
            response = call.next().await.expect("no error").expect("a renewal");
            assert!(response.safe_until_ms > before, "not renewed: {response:?}");
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_calls_lease_ends_with_it_unless_another_call_shares_the_lease() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let long = |request| with_ttl(request, 600_000);
    let mut stock = Call::of(client, long(lock("stock"))).await;
    let response = stock.response().await.expect("no error");
    let session = response.session;
    ask_to_release(client, "stock", "").await;
    let same = in_session(lock("orders"), session);
    let orders = Call::holding(client, same).await;
    let group = long(group_member("workers", "me"));
    let leads = long(candidate("main", 1));
    let permits = long(semaphore("imports"));
    for request in [group, leads, permits] {
        Call::of(client, request).await.held().await;
    }
    drop(stock);
    until_leases_are(client, &[session]).await;
    assert_eq!(queued_leases(client, "orders").await, [session]);
    drop(orders);
    until_leases_are(client, &[]).await;
}

/// This happens during a rolling restart.
#[tokio::test]
async fn a_holder_fails_over_when_its_member_stops() {
    let mut fixture = Fixture::of(3).await;
    let request = HoldRequest {
        value: "me".to_owned(),
        ttl_ms: 60_000,
        ..request_for(What::Election("main".to_owned()))
    };
    let mut call = Call::of(&fixture.clients[0], request.clone()).await;
    let (session, held) = call.held_with_session().await;
    let permits = with_ttl(semaphore("imports"), 60_000);
    let mut importing = Call::of(&fixture.clients[0], permits.clone()).await;
    let import = importing.response().await.expect("no error");
    let stopped = fixture.cluster.members[0].terminate().await;
    stopped.expect("stop");
    let end = loop {
        match call.next().await {
            Ok(Some(response)) => assert_eq!(response.event, None),
            end => break end,
        }
    };
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);

    let again = resuming(request, session, held.fencing_token);
    let other = &fixture.clients[1];
    let mut call = Call::of(other, again).await;
    assert_eq!(call.held().await, held);
    drop(call);
    until_queue_is(other, "main", &[]).await;

    // The semaphore has a single permit, so only resuming can succeed.
    let again = HoldRequest {
        session: import.session,
        fencing_token: import.fencing_token,
        wait_ms: Some(0),
        ..permits
    };
    let token = Call::of(other, again).await.held().await.fencing_token;
    assert_eq!(token, import.fencing_token);
}

/// After a network partition, the client fails over before the first member notices.
#[tokio::test]
async fn a_hold_resumed_at_another_member_outlives_its_first_call() {
    let fixture = Fixture::of(3).await;
    let (one, other) = (&fixture.clients[0], &fixture.clients[1]);
    let lease = grant(one, 600).await;
    let request = in_session(lock("job"), lease);
    let mut first = Call::of(one, request.clone()).await;
    let held = first.held().await;
    let mut again = Call::of(other, resuming(request, lease, held.fencing_token)).await;
    assert_eq!(again.held().await, held);
    let later = Call::holding(one, lock("later")).await;
    drop(first);
    // The member removes keys in the order in which their calls end.
    drop(later);
    until_queue_len(one, "later", 0).await;
    until_queue_is(one, "job", &[lease]).await;
    drop(again);
    until_queue_len(one, "job", 0).await;
}

#[tokio::test]
async fn a_holder_does_not_receive_release_requests_for_an_earlier_hold() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = in_session(lock("job"), grant(client, 600).await);
    for reason in ["first", "second"] {
        let mut holder = Call::holding(client, request.clone()).await;
        ask_to_release(client, "job", reason).await;
        let Event::ReleaseRequested(release_request) = holder.event().await else {
            panic!("expected a release request");
        };
        assert_eq!(release_request.reason, reason);
        drop(holder);
        until_queue_len(client, "job", 0).await;
    }
}

#[tokio::test]
async fn a_hung_holder_loses_the_lock_at_its_time_limit() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = HoldRequest {
        time_limit_ms: 300,
        ..lock("job")
    };
    // The hung holder's connection stays open.
    let mut hung = Call::of(client, request).await;
    // Unlike `held`, this accepts a response that was delayed until `safe_ms` reached 0.
    let (_, held) = hung.held_with_session().await;
    let mut next = Call::of(client, lock("job")).await;
    let token = next.eventually_held().await.fencing_token;
    assert!(token > held.fencing_token);
    assert_eq!(hung.lost().await, "its time limit is over");
    let instance = HoldRequest {
        time_limit_ms: 300,
        ..group_member("workers", "one")
    };
    let error = BatonClient::new(client.channel()).hold(instance).await;
    assert_eq!(error.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_script_can_release_by_closing_its_http1_connection() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let mut stream = TcpStream::connect(member.address()).await.expect("start");
    let body = r#"{"lock":"job","ttl_ms":3600000,"keep_on_disconnect":false}"#;
    let request = format!(
        "POST /v1/hold HTTP/1.1\r\nHost: baton\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("start");
    let mut lines = BufReader::new(&mut stream).lines();
    let held = loop {
        let line = lines.next_line().await.expect("text");
        let line = line.expect("a response");
        if line.contains(r#"{"result":{"held":{"fencing_token":""#) {
            break line;
        }
    };
    assert!(held.ends_with("}}"), "{held}");
    until_queue_len(fixture.client(), "job", 1).await;
    drop(stream);
    until_queue_len(fixture.client(), "job", 0).await;
}

#[tokio::test]
async fn a_leader_hands_over_to_the_named_candidate() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut baton = BatonClient::new(client.channel());
    let candidate = |value: &str, priority| HoldRequest {
        value: value.to_owned(),
        ttl_ms: 60_000,
        ..candidate("main", priority)
    };
    let mut leader = Call::of(client, candidate("one", 5)).await;
    let fencing_token = leader.held().await.fencing_token;
    let mut early = Call::of(client, candidate("early", 2)).await;
    early.event().await;
    let mut best = Call::of(client, candidate("two", 1)).await;
    best.event().await;
    let mut named = Call::of(client, candidate("three", 9)).await;
    named.event().await;
    // `Why` lists all candidates in order of succession.
    let of = Some(why_request::Of::Lock("main".to_owned()));
    let why = baton.why(WhyRequest { of }).await.expect("a response");
    let places = why.into_inner().places.into_iter();
    let values: Vec<_> = places.map(|place| place.value).collect();
    assert_eq!(values, ["one", "two", "early", "three"]);
    let hand_over = HandOverRequest {
        election: "main".to_owned(),
        fencing_token,
        to: Some(hand_over_request::To::Value("three".to_owned())),
    };
    let handed = baton.hand_over(hand_over.clone()).await;
    let fencing_token = handed.expect("a successor").into_inner().fencing_token;
    leader.lost().await;
    assert_eq!(named.eventually_held().await.fencing_token, fencing_token);
    // A former leader cannot hand over.
    let late = HandOverRequest {
        to: Some(hand_over_request::To::Value("two".to_owned())),
        ..hand_over
    };
    let error = baton.hand_over(late).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "election: not leader");
    assert_eq!((error.code(), error.message()), expected);
    drop(named);
    best.eventually_held().await;
}

/// The successor disconnects during the handover or right after it, before it has read that it leads.
#[tokio::test]
async fn a_successor_that_disconnects_during_a_handover_leaves_no_leader() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let candidate = |value: &str| HoldRequest {
        value: value.to_owned(),
        ttl_ms: 300_000,
        ..candidate("main", 1)
    };
    for is_late in [true, false].repeat(10) {
        let mut leader = Call::of(client, candidate("one")).await;
        // The previous round's candidate may still be in the queue.
        let fencing_token = leader.eventually_held().await.fencing_token;
        let mut next = Call::of(client, candidate("two")).await;
        next.event().await;
        let hand_over = HandOverRequest {
            election: "main".to_owned(),
            fencing_token,
            to: Some(hand_over_request::To::Value("two".to_owned())),
        };
        let mut baton = BatonClient::new(client.channel());
        let named = tokio::spawn(async move { baton.hand_over(hand_over).await });
        if is_late {
            named.await.expect("a response").expect("a successor");
            drop(next);
        } else {
            drop(next);
            let _ = named.await;
        }
        drop(leader);
        until_queue_len(client, "main", 0).await;
    }
}

#[tokio::test]
async fn a_leader_with_a_priority_resumes_while_candidates_wait() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let candidate = |priority| candidate("main", priority);
    let mut leader = Call::of(client, candidate(1)).await;
    let leads = leader.response().await.expect("no error");
    assert!(matches!(leads.event, Some(Event::Held(_))));
    let mut next = Call::of(client, candidate(2)).await;
    assert_eq!(next.event().await, Event::Waiting(Waiting { ahead: 1 }));
    let again = resuming(candidate(1), leads.session, leads.fencing_token);
    let held = Call::of(client, again).await.held().await;
    assert_eq!(held.fencing_token, leads.fencing_token);
}

/// Returns a request for a job, with a lease that outlives the test.
fn job_of(queue: &str) -> HoldRequest {
    with_ttl(job(queue), 300_000)
}

#[tokio::test]
async fn a_job_whose_workers_all_disconnect_is_dead_lettered() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    push(client, "jobs").await;
    let request = HoldRequest {
        attempts: 2,
        ..job_of("jobs")
    };
    for attempt in 1..=2 {
        let mut worker = Call::of(client, request.clone()).await;
        let job = worker.eventually_held().await.job;
        assert_eq!(job.expect("a job").attempt, attempt);
    }
    push(client, "jobs").await;
    let mut worker = Call::of(client, request).await;
    let job = worker.eventually_held().await.job;
    assert_eq!(job.expect("the next job").attempt, 1);
}

#[tokio::test]
async fn calls_that_share_a_session_claim_different_jobs() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    push(client, "jobs").await;
    push(client, "jobs").await;
    let mut first = Call::of(client, job_of("jobs")).await;
    let (session, held) = first.held_with_session().await;
    let request = in_session(job_of("jobs"), session);
    let mut second = Call::of(client, request.clone()).await;
    assert_ne!(second.held().await.key, held.key);
    // A resumed call gets its own job back.
    let request = resuming(request, session, held.fencing_token);
    let mut again = Call::of(client, request).await;
    assert_eq!(again.held().await.job, held.job);
}

/// The worker disconnects at varying times, some while the claim is in flight.
#[tokio::test]
async fn a_worker_that_disconnects_during_a_claim_returns_the_job() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    push(client, "jobs").await;
    for round in 0..100 {
        let call = Call::of(client, job_of("jobs")).await;
        for _ in 0..round {
            tokio::task::yield_now().await;
        }
        drop(call);
    }
    let mut worker = Call::of(client, job_of("jobs")).await;
    while !matches!(worker.event().await, Event::Held(_)) {}
}

#[tokio::test]
async fn a_holder_receives_release_requests_and_can_proclaim_a_value() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = with_ttl(lock("job"), 300_000);
    let mut holder = Call::of(client, request).await;
    let fencing_token = holder.held().await.fencing_token;
    assert_eq!(ask_to_release(client, "job", "a release").await.asked, 1);
    let Event::ReleaseRequested(release_request) = holder.event().await else {
        panic!("expected a release request");
    };
    assert_eq!(release_request.reason, "a release");
    let proclaim = ProclaimRequest {
        of: Some(proclaim_request::Of::Lock("job".to_owned())),
        fencing_token,
        value: "soon".to_owned(),
    };
    let mut baton = BatonClient::new(client.channel());
    baton.proclaim(proclaim).await.expect("proclaim");
    assert_eq!(read_queue(client, "job").await.0[0].value, "soon");
    // A write to the key does not stop the disconnect from releasing it.
    drop(holder);
    until_queue_len(client, "job", 0).await;
}

/// Acquires a lock, and returns the call and its session.
async fn holder(client: &Client, name: &str) -> (Call, i64) {
    let mut call = Call::of(client, lock(name)).await;
    let (session, _) = call.held_with_session().await;
    (call, session)
}

#[tokio::test]
async fn a_call_that_would_deadlock_is_rejected_with_the_cycle() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_a, session) = holder(client, "a").await;
    // A client of etcd's lock service holds one lock and waits for another.
    let lease = grant(client, 600).await;
    let held = crate::support::lock(client, "b", lease).response().await;
    held.expect("acquire");
    let _waits = crate::support::lock(client, "a", lease);
    until_queue_len(client, "a", 2).await;
    let cycle = format!(
        "session {session:x} waits for \"b\" behind session {lease:x}; \
         session {lease:x} waits for \"a\" behind session {session:x}"
    );
    // A try-lock reports the deadlock too.
    for wait_ms in [None, Some(0)] {
        let request = HoldRequest {
            session,
            wait_ms,
            ..lock("b")
        };
        let mut call = Call::of(client, request).await;
        let error = call.response().await.unwrap_err();
        assert_eq!(error.code(), Code::Aborted);
        assert!(error.message().ends_with(&cycle), "{error}");
        until_queue_len(client, "b", 1).await;
    }

    // `Why` on "b" also reports what its holder is waiting for.
    let mut baton = BatonClient::new(client.channel());
    for (name, waits) in [("a", 0), ("b", 1)] {
        let of = Some(why_request::Of::Lock(name.to_owned()));
        let why = baton.why(WhyRequest { of }).await.expect("a response");
        let why = why.into_inner();
        assert!(why.places[0].holds);
        let waits_for_a =
            |wait: &Wait| wait.name == "a" && wait.session == lease && wait.behind == session;
        assert_eq!(
            why.waits.iter().filter(|wait| waits_for_a(wait)).count(),
            waits
        );
    }
}

#[tokio::test]
async fn deadlock_detection_covers_candidates_with_a_priority() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_a, session) = holder(client, "a").await;
    let candidate = |session| in_session(candidate("main", 1), session);
    let mut leader = Call::of(client, candidate(0)).await;
    let response = leader.response().await.expect("no error");
    assert!(matches!(response.event, Some(Event::Held(_))));
    let mut next = Call::of(client, candidate(session)).await;
    assert_eq!(next.event().await, Event::Waiting(Waiting { ahead: 1 }));
    let request = in_session(lock("a"), response.session);
    let mut call = Call::of(client, request).await;
    let error = call.response().await.unwrap_err();
    assert_eq!(error.code(), Code::Aborted);
}

#[tokio::test]
async fn exactly_one_of_two_concurrent_calls_that_deadlock_is_rejected() {
    let fixture = Fixture::of(3).await;
    let (one, other) = (&fixture.clients[0], &fixture.clients[1]);
    for round in 0..5 {
        let names = [format!("a{round}"), format!("b{round}")];
        let (a, first) = holder(one, &names[0]).await;
        let (b, second) = holder(other, &names[1]).await;
        let wait = async |client, name: &String, session, holds: Call| {
            let request = in_session(lock(name), session);
            let mut call = Call::of(client, request).await;
            loop {
                match call.next().await {
                    Err(error) => {
                        assert_eq!(error.code(), Code::Aborted);
                        drop(holds);
                        return false;
                    }
                    Ok(response) => {
                        if matches!(response.expect("a response").event, Some(Event::Held(_))) {
                            return true;
                        }
                    }
                }
            }
        };
        let held = tokio::join!(
            wait(one, &names[1], first, a),
            wait(other, &names[0], second, b)
        );
        assert_ne!(held.0, held.1);
    }
}

#[tokio::test]
async fn concurrent_additions_at_different_members_reserve_disjoint_ranges() {
    let fixture = Fixture::of(3).await;
    let add = async |client: &Client| {
        let add = CountRequest {
            counter: "ids".to_owned(),
            add: 10,
        };
        let counted = BatonClient::new(client.channel()).count(add).await;
        counted.expect("a number").into_inner().before
    };
    let clients = fixture.clients.iter().cycle().take(12);
    let mut first = futures_util::future::join_all(clients.map(add)).await;
    first.sort_unstable();
    assert!(first.into_iter().eq((0..12).map(|at| at * 10)));
}

#[tokio::test]
async fn an_overwritten_counter_reports_the_start_of_its_value() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let put = client.put("baton.recipes/counter/ids", "text ".repeat(100_000));
    put.await.expect("a put");
    let add = CountRequest {
        counter: "ids".to_owned(),
        add: 1,
    };
    let counted = BatonClient::new(client.channel()).count(add).await;
    let status = counted.expect_err("a non-integer value");
    assert!(status.message().contains("text text...\""), "{status}");
}

#[tokio::test]
async fn a_latch_waiter_receives_the_remaining_count_until_it_opens() {
    let fixture = Fixture::of(1).await;
    let mut baton = BatonClient::new(fixture.client().channel());
    let latch = "migrated".to_owned();
    let wait = WaitAtLatchRequest {
        latch: latch.clone(),
        count: 2,
    };
    let waiting = baton.wait_at_latch(wait).await.expect("a stream");
    let mut waiting = waiting.into_inner();
    for (who, missing) in [("one", 2), ("other", 1)] {
        let progress = waiting.message().await.expect("no error");
        assert_eq!(progress.map(|progress| progress.missing), Some(missing));
        let arrive = ArriveAtLatchRequest {
            latch: latch.clone(),
            count: 2,
            who: who.to_owned(),
        };
        // Arriving is idempotent.
        for _ in 0..2 {
            let arrived = baton.arrive_at_latch(arrive.clone()).await;
            assert_eq!(arrived.expect("arrive").into_inner().missing, missing - 1);
        }
    }
    let progress = waiting.message().await.expect("no error");
    assert_eq!(progress.map(|progress| progress.missing), Some(0));
    assert_eq!(waiting.message().await.expect("no error"), None);
}

#[tokio::test]
async fn watch_service_reports_registration_draining_and_removal() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut baton = BatonClient::new(client.channel());
    let service = "services/mail".to_owned();
    let instance = |status: Status| HoldRequest {
        instance: Some(Instance {
            address: "10.0.0.7:8080".to_owned(),
            status: status.into(),
            ..Instance::default()
        }),
        ttl_ms: 300_000,
        ..request_for(What::Service(service.clone()))
    };
    let find = FindServiceRequest {
        service: service.clone(),
    };
    let found = baton.watch_service(find).await.expect("a stream");
    let mut found = found.into_inner();
    let mut next = async || {
        let instances = next_message(&mut found).await.instances;
        instances.iter().map(Instance::status).collect::<Vec<_>>()
    };
    assert_eq!(next().await, []);
    let first = Call::holding(client, instance(Status::Ready)).await;
    assert_eq!(next().await, [Status::Ready]);
    // Another client drains the instance, as `batonctl service drain` does.
    let drained = r#"{"Op":0,"Addr":"","Unready":{"Address":"10.0.0.7:8080","Status":"draining"}}"#;
    let drain = PutRequest {
        key: "services/mail/10.0.0.7:8080".into(),
        value: drained.into(),
        ignore_lease: true,
        ..PutRequest::default()
    };
    let drained = KvClient::new(client.channel()).put(drain).await;
    drained.expect("the target exists");
    assert_eq!(next().await, [Status::Draining]);
    drop(first);
    assert_eq!(next().await, []);
    let first = Call::holding(client, instance(Status::Ready)).await;
    assert_eq!(next().await, [Status::Ready]);
    // The instance registers again to drain itself.
    let second = Call::holding(client, instance(Status::Draining)).await;
    assert_eq!(next().await, [Status::Draining]);
    first.lost().await;
    drop(second);
    assert_eq!(next().await, []);
}

#[tokio::test]
async fn follow_sends_all_text_values_under_the_prefix_on_each_change() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let put = async |key: &'static str, value: &'static [u8]| {
        client.put(key, value).await.expect("write");
    };
    put("config/mail/workers", b"8").await;
    put("config/mail/logo", &[0xff]).await;
    put("config/mailbox", b"of another program").await;
    let request = FollowRequest {
        prefix: "config/mail/".to_owned(),
    };
    let responses = BatonClient::new(client.channel()).follow(request).await;
    let mut responses = responses.expect("a stream").into_inner();
    let mut values = async || {
        let values = next_message(&mut responses).await.values;
        let values = values.iter().map(|(key, value)| format!("{key}={value}"));
        values.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(values().await, "workers=8");
    put("config/mail/greeting", b"hello").await;
    assert_eq!(values().await, "greeting=hello workers=8");
    let all = FollowRequest::default();
    let error = BatonClient::new(client.channel()).follow(all).await;
    let error = error.expect("a stream").into_inner().message().await;
    assert_eq!(error.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn follow_sends_the_writes_of_each_transaction_together_and_in_order() {
    let fixture = Fixture::of(1).await;
    let request = FollowRequest {
        prefix: "config/".to_owned(),
    };
    let mut baton = BatonClient::new(fixture.client().channel());
    let mut responses = baton.follow(request).await.expect("a stream").into_inner();
    assert!(next_message(&mut responses).await.values.is_empty());
    let writer = baton_client::Client::new(fixture.cluster.urls()).expect("a client");
    for number in 1..=9 {
        let put = |key: &str| Put::new(key, number.to_string());
        let txn = Txn::new().then(put("config/a")).then(put("config/b"));
        writer.txn(txn).await.expect("write");
    }
    let mut last = String::new();
    while last != "9" {
        let values = next_message(&mut responses).await.values;
        assert_eq!(values["a"], values["b"]);
        assert!(values["a"] >= last, "{values:?} after {last}");
        last = values["a"].clone();
    }
}

#[tokio::test]
async fn a_ttl_may_be_below_a_second_but_not_below_three_heartbeats() {
    let fixture = Fixture::of(1).await;
    let short = |ttl_ms| with_ttl(lock("job"), ttl_ms);
    let mut baton = BatonClient::new(fixture.client().channel());
    let refused = baton.hold(short(299)).await;
    let refused = refused.expect_err("the TTL is too short");
    assert!(refused.message().contains("heartbeats"), "{refused}");
    let mut response = None;
    until("a lease that outlives the enqueue", async || {
        match Call::of(fixture.client(), short(900)).await.next().await {
            Ok(first) => response = Some(first.expect("the stream is open")),
            Err(error) => assert!(error.message().ends_with("lease not found"), "{error}"),
        }
        response.is_some()
    })
    .await;
    let response = response.expect("a response");
    assert!(response.safe_ms < 900, "{response:?}");
}
