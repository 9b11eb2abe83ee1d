//! The shortcut to the leader.

use std::sync::atomic::Ordering::SeqCst;

use baton_client::{Client, Outcome, RequestId, v1};
use baton_test_cluster::grpc_proxy::Proxy;
use baton_test_cluster::process::Cluster;
use baton_test_cluster::programs::baton;

use crate::{options, with_timeout};

/// Increments a counter exactly once, and returns its value.
async fn increment(client: &Client) -> i64 {
    let id = RequestId::random();
    let request = v1::CountRequest {
        counter: "c".to_owned(),
        add: 1,
    };
    loop {
        match client.add_to_counter(&request, &id).await {
            Ok(response) => return response.value,
            Err(error) => assert_eq!(error.outcome(), Outcome::Unknown, "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_client_writes_to_the_leader_without_leaving_its_follower() {
    with_timeout(async {
        let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
        let mut total = 0;
        // An election or a slow attempt ends the shortcut, so each round has a new client.
        loop {
            let (leader, urls) = (cluster.leader().await.expect("a leader"), cluster.urls());
            let follower = Proxy::start(&urls[(leader + 1) % 3]).await;
            let calls = follower.count(|path, _| path.ends_with("/Count"));
            let client = Client::with_options([follower.address()], options()).expect("a client");
            let endpoints = [follower.address(), urls[leader].as_str()];
            client.set_endpoints(endpoints).expect("endpoints");
            for _ in 0..20 {
                let before = calls.load(SeqCst);
                total += 1;
                assert_eq!(increment(&client).await, total);
                if calls.load(SeqCst) == before && client.endpoint_in_use() == follower.address() {
                    return;
                }
            }
        }
    })
    .await;
}
