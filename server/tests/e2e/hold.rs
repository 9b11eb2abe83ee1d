//! The `Hold` RPC and the other `baton.v1` streams: progress messages, leases, failover, cancellation and deadlock detection.
//!
//! Behaviour that `baton.v1` shares with other interfaces is tested in `ctl/tests/conformance/`.

use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::{LeaseLeasesRequest, PutRequest};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::instance::Status;
use baton_proto::v1::{
    ArriveAtLatchRequest, AskToReleaseRequest, CountRequest, FindServiceRequest, FollowRequest,
    HandOverRequest, Held, HoldRequest, HoldResponse, Instance, ProclaimRequest, PushJobRequest,
    Wait, WaitAtLatchRequest, Waiting, WhyRequest, ask_to_release_request, hand_over_request,
    proclaim_request, why_request,
};
use baton_test_cluster::client::Client;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::{Code, IntoRequest, Streaming};

use crate::support::{PATIENCE, Site, grant, line, line_at, until, until_line_has, until_line_is};

pub struct Call(Streaming<HoldResponse>);

impl Call {
    pub async fn of(client: &Client, request: impl IntoRequest<HoldRequest>) -> Self {
        let answers = BatonClient::new(client.channel()).hold(request).await;
        Self(answers.expect("a stream").into_inner())
    }

    pub async fn next(&mut self) -> Result<Option<HoldResponse>, tonic::Status> {
        let answer = tokio::time::timeout(PATIENCE, self.0.message()).await;
        answer.expect("an answer in time")
    }

    /// Returns the next response that has an event. A renewal can precede even the first event.
    pub async fn response(&mut self) -> Result<HoldResponse, tonic::Status> {
        let response = async {
            loop {
                let response = self.next().await?.expect("the stream is open");
                if response.event.is_some() {
                    return Ok(response);
                }
            }
        };
        let response = tokio::time::timeout(PATIENCE, response).await;
        response.expect("timed out waiting for an event")
    }

    /// The next answer that tells of a change.
    async fn event(&mut self) -> Event {
        let event = async {
            loop {
                let answer = self.next().await.expect("no error").expect("an answer");
                let is_lost = matches!(answer.event, Some(Event::Lost(_)));
                assert_eq!(answer.safe_ms == 0, is_lost, "{answer:?}");
                if let Some(event) = answer.event {
                    return event;
                }
            }
        };
        let event = tokio::time::timeout(PATIENCE, event).await;
        event.expect("news in time")
    }

    pub async fn held(&mut self) -> Held {
        match self.event().await {
            Event::Held(held) => held,
            other => panic!("it does not hold: {other:?}"),
        }
    }

    /// Like `held`, for a waiter whose position may change first.
    pub async fn eventually_held(&mut self) -> Held {
        loop {
            match self.event().await {
                Event::Held(held) => return held,
                Event::Waiting(_) => {}
                other => panic!("it does not hold: {other:?}"),
            }
        }
    }

    /// The session and the hold of a call that does not have to wait.
    pub async fn held_with_session(&mut self) -> (i64, Held) {
        let response = self.response().await.expect("no error");
        match response.event {
            Some(Event::Held(held)) => (response.session, held),
            other => panic!("not acquired: {other:?}"),
        }
    }

    pub async fn lost(mut self) -> String {
        let Event::Lost(lost) = self.event().await else {
            panic!("it still holds");
        };
        assert_eq!(self.next().await.expect("no error"), None);
        lost.reason
    }
}

pub fn lock(name: &str) -> HoldRequest {
    HoldRequest {
        what: Some(What::Lock(name.to_owned())),
        ..HoldRequest::default()
    }
}

#[tokio::test]
async fn a_waiter_is_told_its_position_across_members() {
    let site = Site::of(3).await;
    let read = HoldRequest {
        read: true,
        ..lock("read")
    };
    let both = HoldRequest {
        also: vec!["b".to_owned()],
        ..lock("a")
    };
    let permit = HoldRequest {
        what: Some(What::Semaphore("s".to_owned())),
        ..HoldRequest::default()
    };
    for (held, wanted) in [
        (lock("job"), lock("job")),
        (read, lock("read")),
        (lock("b"), both),
        (permit.clone(), permit),
    ] {
        let mut holder = Call::of(&site.clients[0], held).await;
        holder.held().await;
        let mut second = Call::of(&site.clients[0], wanted.clone()).await;
        assert_eq!(second.event().await, Event::Waiting(Waiting { ahead: 1 }));
        let mut third = Call::of(&site.clients[1], wanted).await;
        assert_eq!(third.event().await, Event::Waiting(Waiting { ahead: 2 }));
        drop(holder);
        second.eventually_held().await;
        drop(second);
        third.eventually_held().await;
    }
    let mut worker = Call::of(site.client(), job_of("empty")).await;
    assert_eq!(worker.event().await, Event::Waiting(Waiting { ahead: 0 }));
    let at_once = HoldRequest {
        wait_ms: Some(0),
        ..job_of("empty")
    };
    let refusal = Call::of(site.client(), at_once).await.next().await;
    assert_eq!(refusal.unwrap_err().message(), "baton: no job is free");
}

#[tokio::test]
async fn a_waiter_is_told_when_its_position_improves() {
    let site = Site::of(1).await;
    let mut holder = Call::of(site.client(), lock("job")).await;
    holder.held().await;
    let mut second = Call::of(site.client(), lock("job")).await;
    second.event().await;
    let mut third = Call::of(site.client(), lock("job")).await;
    third.event().await;
    drop(second);
    assert_eq!(third.event().await, Event::Waiting(Waiting { ahead: 1 }));
}

/// So a client that counts from there is right however late it hears.
#[tokio::test]
async fn an_answer_says_how_long_after_the_beginning_of_the_call_it_is_true() {
    let site = Site::of(1).await;
    let ttl_ms = 4500;
    let request = HoldRequest {
        ttl_ms,
        ..lock("job")
    };
    let sent = Instant::now();
    let mut call = Call::of(site.client(), request).await;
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

/// Returns once there are only these leases.
pub async fn until_leases_are(client: &Client, expected: &[i64]) {
    // No event reports the end of a lease without keys.
    until(&format!("leases {expected:?}"), async || {
        let response = client.lease().lease_leases(LeaseLeasesRequest {}).await;
        let leases = response.expect("list leases").into_inner().leases;
        leases.iter().map(|lease| &lease.id).eq(expected)
    })
    .await;
}

#[tokio::test]
async fn the_lease_of_a_call_ends_with_it_unless_another_call_holds_by_it() {
    let site = Site::of(1).await;
    let client = site.client();
    let long = |what| HoldRequest {
        what: Some(what),
        ttl_ms: 600_000,
        ..HoldRequest::default()
    };
    let mut stock = Call::of(client, long(What::Lock("stock".to_owned()))).await;
    let answer = stock.response().await.expect("no error");
    let session = answer.session;
    let asked = AskToReleaseRequest {
        of: Some(ask_to_release_request::Of::Lock("stock".to_owned())),
        ..AskToReleaseRequest::default()
    };
    let mut baton = BatonClient::new(client.channel());
    baton.ask_to_release(asked).await.expect("it is asked");
    let same = HoldRequest {
        session,
        ..lock("orders")
    };
    let mut orders = Call::of(client, same).await;
    orders.held().await;
    let group = HoldRequest {
        member: "me".to_owned(),
        ..long(What::Group("workers".to_owned()))
    };
    let leads = HoldRequest {
        priority: Some(1),
        ..long(What::Election("main".to_owned()))
    };
    let permits = long(What::Semaphore("imports".to_owned()));
    for request in [group, leads, permits] {
        Call::of(client, request).await.held().await;
    }
    drop(stock);
    until_leases_are(client, &[session]).await;
    assert_eq!(line(client, "orders").await, [session]);
    drop(orders);
    until_leases_are(client, &[]).await;
}

/// As it is when members are restarted one by one.
#[tokio::test]
async fn when_its_member_stops_a_holder_goes_on_at_another_one() {
    let mut site = Site::of(3).await;
    let request = HoldRequest {
        what: Some(What::Election("main".to_owned())),
        value: "me".to_owned(),
        ttl_ms: 60_000,
        ..HoldRequest::default()
    };
    let mut call = Call::of(&site.clients[0], request.clone()).await;
    let answer = call.response().await.expect("no error");
    let Some(Event::Held(held)) = answer.event else {
        panic!("it does not lead: {answer:?}");
    };
    let permits = HoldRequest {
        what: Some(What::Semaphore("imports".to_owned())),
        ttl_ms: 60_000,
        ..HoldRequest::default()
    };
    let mut importing = Call::of(&site.clients[0], permits.clone()).await;
    let import = importing.response().await.expect("no error");
    let stopped = site.cluster.members[0].terminate().await;
    stopped.expect("it stops");
    let end = loop {
        match call.next().await {
            Ok(Some(answer)) => assert_eq!(answer.event, None),
            end => break end,
        }
    };
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);

    let again = HoldRequest {
        session: answer.session,
        ..request
    };
    let other = &site.clients[1];
    let mut call = Call::of(other, again).await;
    assert_eq!(call.held().await, held);
    drop(call);
    until_line_is(other, "main", &[]).await;

    // There is only one permit, and it is this one.
    let again = HoldRequest {
        session: import.session,
        fencing_token: import.fencing_token,
        wait_ms: Some(0),
        ..permits
    };
    let token = Call::of(other, again).await.held().await.fencing_token;
    assert_eq!(token, import.fencing_token);
}

/// As where a client's way to its member is cut: it goes on elsewhere before that member notices.
#[tokio::test]
async fn a_hold_that_goes_on_at_another_member_outlives_its_first_call() {
    let site = Site::of(3).await;
    let (one, other) = (&site.clients[0], &site.clients[1]);
    let lease = grant(one, 600).await;
    let request = HoldRequest {
        session: lease,
        ..lock("job")
    };
    let mut first = Call::of(one, request.clone()).await;
    let held = first.held().await;
    let mut again = Call::of(other, request).await;
    assert_eq!(again.held().await, held);
    let mut later = Call::of(one, lock("later")).await;
    later.held().await;
    drop(first);
    // The member removes keys in the order in which their calls end.
    drop(later);
    until_line_has(one, "later", 0).await;
    until_line_is(one, "job", &[lease]).await;
    drop(again);
    until_line_has(one, "job", 0).await;
}

#[tokio::test]
async fn a_holder_does_not_hear_what_was_asked_of_the_one_before() {
    let site = Site::of(1).await;
    let client = site.client();
    let mut baton = BatonClient::new(client.channel());
    let request = HoldRequest {
        session: grant(client, 600).await,
        ..lock("job")
    };
    for reason in ["first", "second"] {
        let mut holder = Call::of(client, request.clone()).await;
        holder.held().await;
        let ask = AskToReleaseRequest {
            of: Some(ask_to_release_request::Of::Lock("job".to_owned())),
            reason: reason.to_owned(),
            fencing_token: 0,
        };
        baton.ask_to_release(ask).await.expect("an answer");
        let Event::ReleaseRequested(asked) = holder.event().await else {
            panic!("it hears of something else");
        };
        assert_eq!(asked.reason, reason);
        drop(holder);
        until_line_has(client, "job", 0).await;
    }
}

#[tokio::test]
async fn whoever_neither_reads_nor_leaves_holds_until_its_time_limit_is_over() {
    let site = Site::of(1).await;
    let client = site.client();
    let request = HoldRequest {
        time_limit_ms: 300,
        ..lock("job")
    };
    // Its connection stays open.
    let mut hung = Call::of(client, request).await;
    // Unlike `held`, this accepts a response that was delayed until `safe_ms` reached 0.
    let (_, held) = hung.held_with_session().await;
    let mut next = Call::of(client, lock("job")).await;
    let token = loop {
        if let Event::Held(held) = next.event().await {
            break held.fencing_token;
        }
    };
    assert!(token > held.fencing_token);
    assert_eq!(hung.lost().await, "its time limit is over");
    let instance = HoldRequest {
        what: Some(What::Group("workers".to_owned())),
        member: "one".to_owned(),
        time_limit_ms: 300,
        ..HoldRequest::default()
    };
    let refusal = BatonClient::new(client.channel()).hold(instance).await;
    assert_eq!(refusal.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_connection_that_a_shell_opened_holds_until_it_is_closed() {
    let site = Site::of(1).await;
    let member = &site.cluster.members[0];
    let mut stream = TcpStream::connect(member.address()).await.expect("it runs");
    let body = r#"{"lock":"job"}"#;
    let request = format!(
        "POST /v1/hold HTTP/1.1\r\nHost: baton\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("it runs");
    let mut lines = BufReader::new(&mut stream).lines();
    let held = loop {
        let line = lines.next_line().await.expect("a text");
        let line = line.expect("an answer");
        if line.contains(r#"{"result":{"held":{"fencing_token":""#) {
            break line;
        }
    };
    assert!(held.ends_with("}}"), "{held}");
    until_line_has(site.client(), "job", 1).await;
    drop(stream);
    until_line_has(site.client(), "job", 0).await;
}

#[tokio::test]
async fn a_leader_hands_over_to_the_candidate_that_is_named() {
    let site = Site::of(1).await;
    let client = site.client();
    let mut baton = BatonClient::new(client.channel());
    let candidate = |value: &str, priority| HoldRequest {
        what: Some(What::Election("main".to_owned())),
        value: value.to_owned(),
        priority: Some(priority),
        ttl_ms: 60_000,
        ..HoldRequest::default()
    };
    let mut leader = Call::of(client, candidate("one", 5)).await;
    let fencing_token = leader.held().await.fencing_token;
    let mut early = Call::of(client, candidate("early", 2)).await;
    early.event().await;
    let mut best = Call::of(client, candidate("two", 1)).await;
    best.event().await;
    let mut named = Call::of(client, candidate("three", 9)).await;
    named.event().await;
    // Whoever asks why one waits sees them all, the next one first.
    let of = Some(why_request::Of::Lock("main".to_owned()));
    let why = baton.why(WhyRequest { of }).await.expect("an answer");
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
    // Who leads no more has nothing to hand over.
    let late = HandOverRequest {
        to: Some(hand_over_request::To::Value("two".to_owned())),
        ..hand_over
    };
    let refusal = baton.hand_over(late).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "election: not leader");
    assert_eq!((refusal.code(), refusal.message()), expected);
    drop(named);
    best.eventually_held().await;
}

/// It gives up while it is being named, or right after, before it has taken up the lead.
#[tokio::test]
async fn a_candidate_that_gives_up_as_it_is_named_leaves_nobody_leading() {
    let site = Site::of(1).await;
    let client = site.client();
    let candidate = |value: &str| HoldRequest {
        what: Some(What::Election("main".to_owned())),
        value: value.to_owned(),
        priority: Some(1),
        ttl_ms: 300_000,
        ..HoldRequest::default()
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
            named.await.expect("an answer").expect("a successor");
            drop(next);
        } else {
            drop(next);
            let _ = named.await;
        }
        drop(leader);
        until_line_has(client, "main", 0).await;
    }
}

#[tokio::test]
async fn a_leader_with_a_priority_goes_on_by_another_call_while_others_wait() {
    let site = Site::of(1).await;
    let client = site.client();
    let candidate = |priority| HoldRequest {
        what: Some(What::Election("main".to_owned())),
        priority: Some(priority),
        ..HoldRequest::default()
    };
    let mut leader = Call::of(client, candidate(1)).await;
    let leads = leader.response().await.expect("no error");
    assert!(matches!(leads.event, Some(Event::Held(_))));
    let mut next = Call::of(client, candidate(2)).await;
    assert_eq!(next.event().await, Event::Waiting(Waiting { ahead: 1 }));
    let again = HoldRequest {
        session: leads.session,
        fencing_token: leads.fencing_token,
        ..candidate(1)
    };
    let held = Call::of(client, again).await.held().await;
    assert_eq!(held.fencing_token, leads.fencing_token);
}

fn job_of(queue: &str) -> HoldRequest {
    HoldRequest {
        what: Some(What::Queue(queue.to_owned())),
        ttl_ms: 300_000,
        ..HoldRequest::default()
    }
}

pub async fn push(client: &Client, queue: &str) {
    let push = PushJobRequest {
        queue: queue.to_owned(),
        ..PushJobRequest::default()
    };
    let pushed = BatonClient::new(client.channel()).push_job(push).await;
    pushed.expect("a job");
}

#[tokio::test]
async fn a_job_that_no_worker_survives_is_dead_after_as_many_attempts() {
    let site = Site::of(1).await;
    let client = site.client();
    push(client, "jobs").await;
    let request = HoldRequest {
        attempts: 2,
        ..job_of("jobs")
    };
    for attempt in 1..=2 {
        let mut worker = Call::of(client, request.clone()).await;
        let mut job = None;
        while job.is_none() {
            if let Event::Held(held) = worker.event().await {
                job = held.job;
            }
        }
        assert_eq!(job.expect("a job").attempt, attempt);
    }
    push(client, "jobs").await;
    let mut worker = Call::of(client, request).await;
    loop {
        if let Event::Held(held) = worker.event().await {
            assert_eq!(held.job.expect("the next job").attempt, 1);
            break;
        }
    }
}

#[tokio::test]
async fn calls_with_the_same_session_have_a_job_each() {
    let site = Site::of(1).await;
    let client = site.client();
    push(client, "jobs").await;
    push(client, "jobs").await;
    let mut first = Call::of(client, job_of("jobs")).await;
    let answer = first.response().await.expect("no error");
    let Some(Event::Held(held)) = answer.event else {
        panic!("there is a job: {answer:?}");
    };
    let request = HoldRequest {
        session: answer.session,
        ..job_of("jobs")
    };
    let mut second = Call::of(client, request.clone()).await;
    assert_ne!(second.held().await.key, held.key);
    // One that goes on has its own again, and no other.
    let request = HoldRequest {
        fencing_token: held.fencing_token,
        ..request
    };
    let mut again = Call::of(client, request).await;
    assert_eq!(again.held().await.job, held.job);
}

/// At any moment: the claim may be on its way.
#[tokio::test]
async fn whoever_goes_away_as_it_gets_a_job_gives_it_back() {
    let site = Site::of(1).await;
    let client = site.client();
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
async fn a_holder_hears_who_would_like_to_have_it_and_its_value_can_change() {
    let site = Site::of(1).await;
    let client = site.client();
    let mut baton = BatonClient::new(client.channel());
    let request = HoldRequest {
        ttl_ms: 300_000,
        ..lock("job")
    };
    let mut holder = Call::of(client, request).await;
    let fencing_token = holder.held().await.fencing_token;
    let ask = AskToReleaseRequest {
        of: Some(ask_to_release_request::Of::Lock("job".to_owned())),
        reason: "a release".to_owned(),
        fencing_token: 0,
    };
    let asked = baton.ask_to_release(ask).await.expect("an answer");
    assert_eq!(asked.into_inner().asked, 1);
    let Event::ReleaseRequested(asked) = holder.event().await else {
        panic!("it hears of something else");
    };
    assert_eq!(asked.reason, "a release");
    let proclaim = ProclaimRequest {
        of: Some(proclaim_request::Of::Lock("job".to_owned())),
        fencing_token,
        value: "soon".to_owned(),
    };
    baton.proclaim(proclaim).await.expect("it holds");
    assert_eq!(line_at(client, "job").await.0[0].value, "soon");
    // That somebody wrote the key doesn't keep it.
    drop(holder);
    until_line_has(client, "job", 0).await;
}

/// The session of a call that holds a lock, and another call with that session.
async fn holder(client: &Client, name: &str) -> (Call, i64) {
    let mut call = Call::of(client, lock(name)).await;
    let answer = call.response().await.expect("no error");
    assert!(matches!(answer.event, Some(Event::Held(_))));
    (call, answer.session)
}

#[tokio::test]
async fn whoever_would_wait_for_itself_is_refused_with_the_circle() {
    let site = Site::of(1).await;
    let client = site.client();
    let (_a, session) = holder(client, "a").await;
    // A client of etcd's lock service has one lock and waits for another.
    let lease = grant(client, 600).await;
    let held = crate::support::lock(client, "b", lease).answer().await;
    held.expect("it is free");
    let _waits = crate::support::lock(client, "a", lease);
    until_line_has(client, "a", 2).await;
    let circle = format!(
        "session {session} waits for \"b\", and session {lease} is before it; \
         session {lease} waits for \"a\", and session {session} is before it"
    );
    // Also if it would not wait.
    for wait_ms in [None, Some(0)] {
        let request = HoldRequest {
            session,
            wait_ms,
            ..lock("b")
        };
        let refusal = Call::of(client, request)
            .await
            .response()
            .await
            .unwrap_err();
        assert_eq!(refusal.code(), Code::Aborted);
        assert!(refusal.message().ends_with(&circle), "{refusal}");
        until_line_has(client, "b", 1).await;
    }

    // Whoever asks why one waits for the other is told from either side.
    let mut baton = BatonClient::new(client.channel());
    for (name, waits) in [("a", 0), ("b", 1)] {
        let of = Some(why_request::Of::Lock(name.to_owned()));
        let why = baton.why(WhyRequest { of }).await.expect("an answer");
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
async fn a_leader_that_would_wait_for_a_candidate_with_a_priority_is_refused() {
    let site = Site::of(1).await;
    let client = site.client();
    let (_a, session) = holder(client, "a").await;
    let candidate = |session| HoldRequest {
        what: Some(What::Election("main".to_owned())),
        priority: Some(1),
        session,
        ..HoldRequest::default()
    };
    let mut leader = Call::of(client, candidate(0)).await;
    let answer = leader.response().await.expect("no error");
    assert!(matches!(answer.event, Some(Event::Held(_))));
    let mut next = Call::of(client, candidate(session)).await;
    assert_eq!(next.event().await, Event::Waiting(Waiting { ahead: 1 }));
    let request = HoldRequest {
        session: answer.session,
        ..lock("a")
    };
    let refusal = Call::of(client, request)
        .await
        .response()
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Code::Aborted);
}

#[tokio::test]
async fn of_two_that_close_a_circle_at_once_one_is_refused_and_the_other_goes_on() {
    let site = Site::of(3).await;
    let (one, other) = (&site.clients[0], &site.clients[1]);
    for round in 0..5 {
        let names = [format!("a{round}"), format!("b{round}")];
        let (a, first) = holder(one, &names[0]).await;
        let (b, second) = holder(other, &names[1]).await;
        let wait = async |client, name: &String, session, holds: Call| {
            let request = HoldRequest {
                session,
                ..lock(name)
            };
            let mut call = Call::of(client, request).await;
            loop {
                match call.next().await {
                    Err(refusal) => {
                        assert_eq!(refusal.code(), Code::Aborted);
                        drop(holds);
                        return false;
                    }
                    Ok(answer) => {
                        if matches!(answer.expect("an answer").event, Some(Event::Held(_))) {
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
async fn a_counter_gives_no_number_twice() {
    let site = Site::of(3).await;
    let add = async |client: &Client| {
        let add = CountRequest {
            counter: "ids".to_owned(),
            add: 10,
        };
        let counted = BatonClient::new(client.channel()).count(add).await;
        counted.expect("a number").into_inner().before
    };
    let clients = site.clients.iter().cycle().take(12);
    let mut first = futures_util::future::join_all(clients.map(add)).await;
    first.sort_unstable();
    assert!(first.into_iter().eq((0..12).map(|at| at * 10)));
}

#[tokio::test]
async fn whoever_waits_at_a_latch_goes_when_all_have_arrived() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    let latch = "migrated".to_owned();
    let wait = WaitAtLatchRequest {
        latch: latch.clone(),
        count: 2,
    };
    let waiting = baton.wait_at_latch(wait).await.expect("a stream");
    let mut waiting = waiting.into_inner();
    for (who, missing) in [("one", 2), ("other", 1)] {
        let told = waiting.message().await.expect("no error");
        assert_eq!(told.map(|told| told.missing), Some(missing));
        let arrive = ArriveAtLatchRequest {
            latch: latch.clone(),
            count: 2,
            who: who.to_owned(),
        };
        // The second time changes nothing.
        for _ in 0..2 {
            let arrived = baton.arrive_at_latch(arrive.clone()).await;
            assert_eq!(
                arrived.expect("it counts").into_inner().missing,
                missing - 1
            );
        }
    }
    let told = waiting.message().await.expect("no error");
    assert_eq!(told.map(|told| told.missing), Some(0));
    assert_eq!(waiting.message().await.expect("no error"), None);
}

#[tokio::test]
async fn a_service_is_found_while_its_instances_are_there() {
    let site = Site::of(1).await;
    let client = site.client();
    let mut baton = BatonClient::new(client.channel());
    let service = "services/mail".to_owned();
    let instance = |status: Status| HoldRequest {
        what: Some(What::Service(service.clone())),
        instance: Some(Instance {
            address: "10.0.0.7:8080".to_owned(),
            status: status.into(),
            ..Instance::default()
        }),
        ttl_ms: 300_000,
        ..HoldRequest::default()
    };
    let find = FindServiceRequest {
        service: service.clone(),
    };
    let found = baton.watch_service(find).await.expect("a stream");
    let mut found = found.into_inner();
    let mut next = async || {
        let answer = tokio::time::timeout(PATIENCE, found.message()).await;
        let answer = answer.expect("an answer in time").expect("no error");
        let instances = answer.expect("an answer").instances;
        instances.iter().map(Instance::status).collect::<Vec<_>>()
    };
    assert_eq!(next().await, []);
    let mut first = Call::of(client, instance(Status::Ready)).await;
    first.held().await;
    assert_eq!(next().await, [Status::Ready]);
    // Somebody else has it get no more calls, as `batonctl service drain` does.
    let drained = r#"{"Op":0,"Addr":"","Unready":{"Address":"10.0.0.7:8080","Status":"draining"}}"#;
    let drain = PutRequest {
        key: "services/mail/10.0.0.7:8080".into(),
        value: drained.into(),
        ignore_lease: true,
        ..PutRequest::default()
    };
    let drained = KvClient::new(client.channel()).put(drain).await;
    drained.expect("it is there");
    assert_eq!(next().await, [Status::Draining]);
    drop(first);
    assert_eq!(next().await, []);
    let mut first = Call::of(client, instance(Status::Ready)).await;
    first.held().await;
    assert_eq!(next().await, [Status::Ready]);
    // The same program says that it ends soon.
    let mut second = Call::of(client, instance(Status::Draining)).await;
    second.held().await;
    assert_eq!(next().await, [Status::Draining]);
    first.lost().await;
    drop(second);
    assert_eq!(next().await, []);
}

#[tokio::test]
async fn whoever_follows_a_prefix_gets_all_its_text_at_each_change() {
    let site = Site::of(1).await;
    let client = site.client();
    let put = async |key: &'static str, value: &'static [u8]| {
        client.put(key, value).await.expect("it is written");
    };
    put("config/mail/workers", b"8").await;
    put("config/mail/logo", &[0xff]).await;
    put("config/mailbox", b"of another program").await;
    let request = FollowRequest {
        prefix: "config/mail/".to_owned(),
    };
    let answers = BatonClient::new(client.channel()).follow(request).await;
    let mut answers = answers.expect("a stream").into_inner();
    let mut values = async || {
        let answer = tokio::time::timeout(PATIENCE, answers.message()).await;
        let answer = answer.expect("an answer in time").expect("no error");
        let values = answer.expect("an answer").values;
        let values = values.iter().map(|(key, value)| format!("{key}={value}"));
        values.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(values().await, "workers=8");
    put("config/mail/greeting", b"hello").await;
    assert_eq!(values().await, "greeting=hello workers=8");
    let all = FollowRequest::default();
    let refusal = BatonClient::new(client.channel()).follow(all).await;
    let refusal = refusal.expect("a stream").into_inner().message().await;
    assert_eq!(refusal.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_hold_may_be_shorter_than_a_second_but_not_than_its_renewals_take() {
    let site = Site::of(1).await;
    let short = |ttl_ms| HoldRequest {
        ttl_ms,
        ..lock("job")
    };
    let mut baton = BatonClient::new(site.client().channel());
    let refused = baton.hold(short(299)).await;
    let refused = refused.expect_err("nobody could renew it");
    assert!(refused.message().contains("heartbeats"), "{refused}");
    let mut response = None;
    until("a lease that outlives the enqueue", async || {
        match Call::of(site.client(), short(900)).await.next().await {
            Ok(first) => response = Some(first.expect("the stream is open")),
            Err(error) => assert!(error.message().ends_with("lease not found"), "{error}"),
        }
        response.is_some()
    })
    .await;
    let response = response.expect("a response");
    assert!(response.safe_ms < 900, "{response:?}");
}
