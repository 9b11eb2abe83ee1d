//! Integration tests of the client. Each runs against both Baton and etcd.

mod failover;
mod fake_server;
mod floor;
mod leases;
mod locks;
mod members;
mod requests;
mod retry;
mod runtime;
mod security;
mod shortcut;
mod watches;

use std::time::Duration;

use baton_client::{Client, Options, Outcome};
use baton_test_cluster::process::{Cluster, Program};

/// Turns a hang into a failure.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Attempt timeout of [`short_attempt_client`].
const SHORT_ATTEMPT: Duration = Duration::from_millis(200);

/// Defines a `baton` and an `etcd` test for each of the given functions.
macro_rules! on_both {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn baton() {
                crate::with_timeout(super::$test(baton_test_cluster::programs::baton())).await;
            }
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "needs etcd"]
            async fn etcd() {
                crate::with_timeout(super::$test(baton_test_cluster::programs::etcd())).await;
            }
        }
    )+};
}
use on_both;

async fn with_timeout(test: impl Future<Output = ()>) {
    tokio::time::timeout(TEST_TIMEOUT, test)
        .await
        .expect("the test timed out");
}

/// Default options, with a request timeout that outlasts a stalled machine or several elections.
fn options() -> Options {
    Options {
        request_timeout: TEST_TIMEOUT,
        ..Options::default()
    }
}

/// Returns a client that detects an unresponsive endpoint quickly, and only through its attempt timeout.
///
/// Any attempt can exceed that timeout on a busy machine. Finish the set-up before calling [`add_fallback`], so that a slow
/// attempt is retried at `endpoint` and does not fail over early.
fn short_attempt_client(endpoint: &str) -> Client {
    let options = Options {
        attempt_timeout: SHORT_ATTEMPT,
        keep_alive: Duration::from_secs(3600),
        ..options()
    };
    Client::with_options([endpoint], options).expect("client")
}

/// Adds a second endpoint. The client keeps using its first one until that fails.
fn add_fallback(client: &Client, fallback: &str) {
    let first = client.endpoint_in_use();
    client
        .set_endpoints([&*first, fallback])
        .expect("endpoints");
    assert_eq!(client.endpoint_in_use(), first);
}

/// Puts a key and returns the revision. Retries unknown outcomes, which any election in a cluster can cause.
async fn put_with_retry(client: &Client, key: &str, value: &str) -> i64 {
    loop {
        match client.put((key, value)).await {
            Ok(put) => return put.header.expect("header").revision,
            Err(error) => assert_eq!(error.outcome(), Outcome::Unknown, "{error}"),
        }
    }
}

/// Starts a single-member cluster and returns it with a client.
async fn single(program: &Program) -> (Cluster, Client) {
    let cluster = Cluster::start(program, 1).await.expect("a server");
    let client = Client::with_options(cluster.urls(), options()).expect("a client");
    (cluster, client)
}

/// Starts a three-member cluster and returns it with a client of all members.
async fn three(program: &Program) -> (Cluster, Client) {
    let cluster = Cluster::start(program, 3).await.expect("a cluster");
    let client = Client::with_options(cluster.urls(), options()).expect("a client");
    (cluster, client)
}

/// Grants a 60 s lease, and returns its ID.
async fn grant(client: &Client) -> i64 {
    let granted = client.grant(Duration::from_secs(60), 0).await;
    granted.expect("grant").id
}

/// Returns the index of the member that the client currently uses.
fn in_use(cluster: &Cluster, client: &Client) -> usize {
    let used = client.endpoint_in_use();
    let position = cluster.urls().iter().position(|url| *url == used);
    position.expect("the endpoint belongs to a member")
}
