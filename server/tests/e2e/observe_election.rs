//! The ObserveElection RPC, and the session labels that it shares with `Line` and `Why`.

use baton_proto::authpb::{Permission, permission};
use baton_proto::etcdserverpb::{AuthRoleGrantPermissionRequest, LeaseGrantRequest};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{
    AcquireRequest, LineRequest, LineResponse, ObserveElectionRequest, ObserveElectionResponse,
    OpenSessionRequest, Place, ProclaimRequest, WhyRequest, acquire_request, line_request,
    proclaim_request, why_request,
};
use baton_test_cluster::client::Client;
use tonic::{Code, Streaming};

use crate::support::auth::{AuthServer, with_token};
use crate::support::hold::{Call, candidate, in_session, job};
use crate::support::{Fixture, TIMEOUT, next_message, requests, revoke};

fn election(name: &str) -> ObserveElectionRequest {
    ObserveElectionRequest {
        election: name.to_owned(),
    }
}

fn line_of(election: &str) -> LineRequest {
    LineRequest {
        of: Some(line_request::Of::Election(election.to_owned())),
    }
}

struct Observer {
    responses: Streaming<ObserveElectionResponse>,
    last: ObserveElectionResponse,
}

impl Observer {
    async fn of(client: &Client, name: &str) -> Self {
        let observed = BatonClient::new(client.channel())
            .observe_election(election(name))
            .await;
        let mut responses = observed.expect("a stream").into_inner();
        let last = next_message(&mut responses).await;
        Self { responses, last }
    }

    /// Skips keepalives, and returns the leader of the next other response.
    async fn change(&mut self) -> Option<Place> {
        let change = async {
            loop {
                let next = next_message(&mut self.responses).await;
                let before = std::mem::replace(&mut self.last, next);
                assert!(before.revision <= self.last.revision);
                if before.leader != self.last.leader {
                    return self.last.leader.clone();
                }
            }
        };
        tokio::time::timeout(TIMEOUT, change)
            .await
            .expect("a change")
    }
}

async fn open_session(client: &Client, label: &str) -> i64 {
    let request = OpenSessionRequest {
        ttl_ms: 300_000,
        label: label.to_owned(),
    };
    let opened = BatonClient::new(client.channel())
        .open_session(request)
        .await;
    opened.expect("a session").into_inner().session
}

/// Campaigns in `main` with a new session, whose label is also the value.
async fn campaign(client: &Client, label: &str) -> Place {
    let session = open_session(client, label).await;
    let request = AcquireRequest {
        session,
        id: 1,
        what: Some(acquire_request::What::Election("main".to_owned())),
        value: label.to_owned(),
        ..AcquireRequest::default()
    };
    let status = BatonClient::new(client.channel()).acquire(request).await;
    Place {
        fencing_token: status.expect("a status").into_inner().fencing_token,
        session,
        value: label.to_owned(),
        label: label.to_owned(),
        holds: true,
        ..Place::default()
    }
}

#[tokio::test]
async fn an_observer_on_another_member_sees_each_leader_its_value_and_a_vacancy() {
    let fixture = Fixture::of(3).await;
    let client = fixture.client();
    let mut observer = Observer::of(&fixture.clients[1], "main").await;
    assert_eq!(observer.last.leader, None);
    let first = campaign(client, "a").await;
    assert_eq!(observer.change().await.as_ref(), Some(&first));
    let second = campaign(client, "b").await;
    let proclaim = ProclaimRequest {
        of: Some(proclaim_request::Of::Election("main".to_owned())),
        fencing_token: first.fencing_token,
        value: "new".to_owned(),
    };
    let proclaimed = BatonClient::new(client.channel()).proclaim(proclaim).await;
    proclaimed.expect("a new value");
    assert_eq!(observer.change().await.expect("a leader").value, "new");
    revoke(client, first.session).await;
    assert_eq!(observer.change().await.as_ref(), Some(&second));
    revoke(client, second.session).await;
    assert_eq!(observer.change().await, None);
}

#[tokio::test]
#[ignore = "real time"]
async fn an_observer_starts_with_the_leader_and_repeats_it_as_a_keepalive() {
    let fixture = Fixture::of(1).await;
    let leader = Some(campaign(fixture.client(), "a").await);
    let mut observer = Observer::of(fixture.client(), "main").await;
    assert_eq!(observer.last.leader, leader);
    assert_eq!(next_message(&mut observer.responses).await.leader, leader);
}

#[tokio::test]
async fn an_observer_needs_a_valid_name() {
    let fixture = Fixture::of(1).await;
    let mut baton = BatonClient::new(fixture.client().channel());
    for name in ["", "a/", "baton.recipes/queue"] {
        let mut responses = baton
            .observe_election(election(name))
            .await
            .expect("a stream");
        let error = responses.get_mut().message().await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument, "{name:?}");
    }
}

#[tokio::test]
async fn line_and_why_show_the_labels_of_holders_waiters_candidates_and_workers() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    campaign(client, "leader").await;
    campaign(client, "waiter").await;
    let mut calls = Vec::new();
    for (request, label) in [(candidate("main", 1), "candidate"), (job("q"), "worker")] {
        let request = in_session(request, open_session(client, label).await);
        let mut call = Call::of(client, request).await;
        call.response().await.expect("a position");
        calls.push(call);
    }
    let labels = |places: Vec<Place>| places.into_iter().map(|it| it.label).collect::<Vec<_>>();
    let mut baton = BatonClient::new(client.channel());
    let line = baton
        .line(line_of("main"))
        .await
        .expect("a wait queue")
        .into_inner();
    assert_eq!(labels(line.places), ["leader", "waiter"]);
    assert_eq!(labels(line.candidates), ["candidate"]);
    for (of, expected) in [
        (
            why_request::Of::Election("main".into()),
            &["leader", "waiter", "candidate"][..],
        ),
        (why_request::Of::Queue("q".into()), &["worker"]),
    ] {
        let why = baton
            .why(WhyRequest { of: Some(of) })
            .await
            .expect("a response");
        assert_eq!(labels(why.into_inner().places), expected);
    }
}

#[tokio::test]
async fn a_label_needs_permission_on_session_keys() {
    let server = AuthServer::start(&[]).await;
    let grant = LeaseGrantRequest { id: 1, ttl: 300 };
    server
        .as_root("/etcdserverpb.Lease/LeaseGrant", grant)
        .await;
    for key in [
        "k/main/1".to_owned(),
        baton_recipes_core::wait_queue::keys::session(1),
    ] {
        let put = requests::leased_put(key, "host-a", 1);
        server.as_root("/etcdserverpb.KV/Put", put).await;
    }
    let labels = async || {
        let line = server
            .call(&server.user, "/baton.v1.Baton/Line", line_of("k/main"))
            .await;
        let line: LineResponse = line.expect("a wait queue");
        let observed = server.call(
            &server.user,
            "/baton.v1.Baton/ObserveElection",
            election("k/main"),
        );
        let observed: ObserveElectionResponse = observed.await.expect("a response");
        [
            line.places[0].label.clone(),
            observed.leader.expect("a leader").label,
        ]
    };
    assert_eq!(labels().await, ["", ""]);
    let grant = AuthRoleGrantPermissionRequest {
        name: "both".into(),
        perm: Some(Permission {
            perm_type: permission::Type::Read.into(),
            key: "baton.recipes/sessions/".into(),
            range_end: "baton.recipes/sessions0".into(),
        }),
    };
    server
        .as_root("/etcdserverpb.Auth/RoleGrantPermission", grant)
        .await;
    assert_eq!(labels().await, ["host-a", "host-a"]);
}

#[tokio::test]
async fn an_observer_that_loses_its_permission_is_denied() {
    let server = AuthServer::start(&[]).await;
    let mut baton = BatonClient::new(server.client.channel());
    let observed = baton
        .observe_election(with_token(&server.user, election("k/main")))
        .await;
    let mut responses = observed.expect("a stream").into_inner();
    next_message(&mut responses).await;
    server.revoke_role("both").await;
    server.put("k/main/1").await;
    let error = loop {
        match responses.message().await {
            Ok(response) => assert_eq!(response.expect("an open stream").leader, None),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), Code::PermissionDenied);
}
