//! `batonctl rate` and `batonctl once`, and with them the Rust library, against the RPCs on a limiter or task of the same name.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{self as pb, complete_once_request, hold_request, once_result};
use baton_test_cluster::process::poll_again;
use rustix::process::Signal;

use crate::support::background::Background;
use crate::support::{LIMIT, Server};

#[tokio::test]
async fn the_command_and_the_rpc_share_one_limit() {
    let server = Server::start().await;
    let mut baton = BatonClient::new(server.cluster.members[0].client().channel());
    let request = pb::AcquireRateRequest {
        limiter: "r".into(),
        limit: 2,
        period_ms: 3_600_000,
        wait_ms: Some(0),
        ..pb::AcquireRateRequest::default()
    };
    for (code, acquired) in [(0, true), (75, false)] {
        let output = server.ctl("rate r --limit=2 --per=1h --timeout=0").await;
        assert_eq!(output.code, Some(code), "{output}");
        let response = baton.acquire_rate(request.clone()).await.unwrap();
        assert_eq!(response.get_ref().acquired, acquired);
    }
}

#[tokio::test]
async fn an_interrupted_command_refunds_its_permits() {
    let server = Server::start().await;
    let stored = async || {
        let key = RangeRequest {
            key: "baton.recipes/rate/r".into(),
            ..RangeRequest::default()
        };
        let found = server.cluster.members[0].client().kv().range(key).await;
        found.unwrap().into_inner().kvs.remove(0).value
    };
    // One of eleven permits is left, and the next is valid in nine seconds.
    server.ok("rate r --limit=11 --per=99 --permits=10").await;
    let before = stored().await;
    let arguments = ["rate", "r", "--limit=11", "--per=99", "--permits=2"];
    let waiter = Background::start(&server.address, &arguments);
    let reserved = async {
        while stored().await == before {
            poll_again().await;
        }
    };
    tokio::time::timeout(LIMIT, reserved).await.unwrap();
    waiter.signal(Signal::INT);
    waiter.exits_with(130).await;
    assert_eq!(stored().await, before);
}

#[tokio::test]
async fn the_command_and_the_rpcs_share_one_task() {
    let server = Server::start().await;
    let mut baton = BatonClient::new(server.cluster.members[0].client().channel());
    let hold = pb::HoldRequest {
        what: Some(hold_request::What::Once("t".into())),
        ..pb::HoldRequest::default()
    };
    let mut hold = baton.hold(hold).await.unwrap().into_inner();
    let fencing_token = loop {
        if let Some(Event::Held(held)) = hold.message().await.unwrap().unwrap().event {
            break held.fencing_token;
        }
    };
    let arguments = ["once", "t", "--share", "--", "echo", "command"];
    let mut waiter = Background::start(&server.address, &arguments);
    waiter.wait_for_stderr("waiting for").await;
    let complete = pb::CompleteOnceRequest {
        once: "t".into(),
        fencing_token,
        content: Some(complete_once_request::Content::Text("rpc\n".into())),
    };
    baton.complete_once(complete).await.unwrap();
    assert_eq!(waiter.line().await, "rpc");

    let forget = pb::ForgetOnceRequest { once: "t".into() };
    baton.forget_once(forget).await.unwrap();
    server.ok("once t --share -- echo command").await;
    let found = baton
        .get_once(pb::GetOnceRequest { once: "t".into() })
        .await;
    let content = found.unwrap().into_inner().result.unwrap().content;
    assert_eq!(
        content,
        Some(once_result::Content::Text("command\n".into()))
    );
}
