//! The manual's `curl` example runs against a competing client.

use std::process::Stdio;

use baton_proto::v1::HoldRequest;
use baton_proto::v1::hold_response::Event;
use baton_test_cluster::programs::tool;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;
use tonic::Code;

use crate::support::hold::{Call, lock};
use crate::support::{Fixture, TIMEOUT, queued_leases};

const HOLD_PAGE: &str = include_str!("../../../../docs/http.md");
const CRITICAL_SECTION: &str = "echo 'the lock is held'";

/// Returns the example, whose critical section prints `inside` and waits for the end of its input.
fn pausing_example(address: &str) -> String {
    let blocks = HOLD_PAGE.split("```sh\n").skip(1);
    let mut blocks = blocks.filter_map(|rest| rest.split("```").next());
    let example = blocks.find(|block| block.contains(CRITICAL_SECTION));
    let example = example.expect("the page has the example");
    example
        .replace(CRITICAL_SECTION, "echo inside; cat > /dev/null")
        .replace("127.0.0.1:2379", address)
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_shell_example_of_the_hold_page_excludes_a_competitor() {
    for name in ["bash", "curl", "jq"] {
        tool(name);
    }
    let fixture = Fixture::of(1).await;
    let (client, name) = (fixture.client(), "shop.deploy");
    let mut program = Command::new("bash")
        .arg("-c")
        .arg(pausing_example(&fixture.cluster.members[0].address()))
        .current_dir(fixture.cluster.directory())
        .env("no_proxy", "127.0.0.1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("bash starts");
    let mut output = BufReader::new(program.stdout.take().expect("a pipe")).lines();
    let first = timeout(TIMEOUT, output.next_line()).await;
    let first = first.expect("output in time").expect("text");
    assert_eq!(first.as_deref(), Some("inside"));

    let competing = HoldRequest {
        wait_ms: Some(500),
        ..lock(name)
    };
    let mut competitor = Call::of(client, competing).await;
    let error = loop {
        match competitor.next().await {
            Ok(Some(response)) => assert!(!matches!(response.event, Some(Event::Held(_)))),
            ended => break ended.expect_err("the wait times out"),
        }
    };
    assert_eq!(error.code(), Code::Aborted);

    let holder = queued_leases(client, name).await[0];
    drop(program.stdin.take());
    let status = timeout(TIMEOUT, program.wait()).await;
    assert!(status.expect("an end in time").expect("a status").success());
    assert!(!queued_leases(client, name).await.contains(&holder));
}
