//! Tests of failover between endpoints.

use baton_client::{Client, Error, Options, Outcome};
use baton_test_cluster::process::{Program, free_port};

use crate::{in_use, on_both, put_with_retry, single, three};

on_both!(
    reads_fail_over_when_their_member_is_killed,
    an_endpoint_that_refuses_connections_is_skipped,
    a_put_to_a_stopped_cluster_reports_no_effect,
);

async fn reads_fail_over_when_their_member_is_killed(program: Program) {
    let (mut cluster, client) = three(&program).await;
    put_with_retry(&client, "k", "v").await;
    let used = in_use(&cluster, &client);
    cluster.members[used].kill();
    let read = client.get("k").await.expect("get");
    assert_eq!(read.kvs[0].value, "v");
    assert_ne!(in_use(&cluster, &client), used);
}

async fn an_endpoint_that_refuses_connections_is_skipped(program: Program) {
    let (cluster, _) = single(&program).await;
    let closed_port = format!("127.0.0.1:{}", free_port());
    for _ in 0..4 {
        let client = Client::new([closed_port.clone(), cluster.urls()[0].clone()]).expect("client");
        client.put(("k", "v")).await.expect("put");
        assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
    }
}

async fn a_put_to_a_stopped_cluster_reports_no_effect(program: Program) {
    let (mut cluster, _) = single(&program).await;
    cluster.members[0].kill();
    let options = Options {
        request_timeout: std::time::Duration::from_millis(300),
        ..Options::default()
    };
    let client = Client::with_options(cluster.urls(), options).expect("client");
    let error = loop {
        let error = client
            .put(("k", "v"))
            .await
            .expect_err("the server is down");
        assert_eq!(error.outcome(), Outcome::NotDone);
        match &error {
            // The timeout elapsed before the first connection attempt had ended.
            Error::Unavailable { last, .. } if last == "no response" => {}
            Error::Unavailable { .. } => break error,
            other => panic!("{other:?}"),
        }
    };
    assert!(
        error.to_string().contains(&cluster.members[0].address()),
        "{error}"
    );
}
