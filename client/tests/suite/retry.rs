//! Tests of which requests are retried.

use std::time::Duration;

use baton_client::{Client, Error, Get, Options, Outcome, Txn, Watch};
use baton_test_cluster::process::Program;
use baton_test_cluster::proxy::Mode;

use crate::fake_server::fake_server;
use crate::{TEST_TIMEOUT, add_fallback, on_both, short_attempt_client, single};

on_both!(
    a_put_without_a_response_is_not_retried,
    a_read_fails_over_when_its_connection_breaks,
    a_put_fails_over_after_goaway,
    a_put_fails_over_after_refused_stream,
    a_put_fails_over_when_it_is_shed,
    a_put_is_not_retried_after_another_stream_reset,
    a_read_fails_over_when_its_attempt_times_out,
    a_put_fails_over_from_a_silent_endpoint_before_the_connect_timeout,
    long_running_requests_fail_when_the_only_member_is_unresponsive,
);

/// Returns a client that uses `first` and fails over to `second` on an error, but never on a timeout.
fn preferring(first: &str, second: &str) -> Client {
    let options = Options {
        connect_timeout: TEST_TIMEOUT,
        attempt_timeout: TEST_TIMEOUT,
        ..crate::options()
    };
    let client = Client::with_options([first], options).expect("client");
    add_fallback(&client, second);
    client
}

async fn a_put_without_a_response_is_not_retried(program: Program) {
    let (cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = preferring(&proxy.url(), &cluster.urls()[0]);
    client.get("k").await.expect("get");
    let mut watcher = direct.watch(Watch::key("k")).await.expect("watch");
    proxy.set(Mode::Mute);
    let put = client.put(("k", "v"));
    let arrived = async {
        watcher.next().await.expect("event");
        proxy.set(Mode::Cut);
    };
    let (put, ()) = tokio::join!(put, arrived);
    let error = put.expect_err("no response");
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(error.outcome(), Outcome::Unknown);
    // The client has failed over, so a retry would have reached the server.
    client.put(("other", "")).await.expect("put");
    let read = direct.get("k").await.expect("get");
    assert_eq!(read.kvs[0].version, 1, "the put was retried");
}

async fn a_read_fails_over_when_its_connection_breaks(program: Program) {
    let (cluster, direct) = single(&program).await;
    direct.put(("k", "v")).await.expect("put");
    let proxy = cluster.members[0].proxy();
    let client = preferring(&proxy.url(), &cluster.urls()[0]);
    client.get("k").await.expect("get");
    proxy.set(Mode::Cut);
    let read = client.get("k").await.expect("get");
    assert_eq!(read.kvs[0].value, "v");
    assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
}

async fn a_read_fails_over_when_its_attempt_times_out(program: Program) {
    let (cluster, _) = single(&program).await;
    // A read-only transaction is retried like a read.
    for is_txn in [false, true] {
        let proxy = cluster.members[0].proxy();
        let client = short_attempt_client(&proxy.url());
        client.get("k").await.expect("get");
        add_fallback(&client, &cluster.urls()[0]);
        proxy.set(Mode::Mute);
        if is_txn {
            let read = Txn::new().then(Get::key("k"));
            client.txn(read).await.expect("txn");
        } else {
            client.get("k").await.expect("get");
        }
        assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
    }
}

async fn a_put_fails_over_from_a_silent_endpoint_before_the_connect_timeout(program: Program) {
    let (cluster, _) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    proxy.set(Mode::Mute);
    let options = Options {
        connect_timeout: Duration::from_secs(3600),
        ..crate::options()
    };
    let client = Client::with_options([proxy.url()], options).expect("client");
    add_fallback(&client, &cluster.urls()[0]);
    client.put(("k", "v")).await.expect("put");
    assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
}

async fn long_running_requests_fail_when_the_only_member_is_unresponsive(program: Program) {
    let (cluster, _) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let short = Duration::from_millis(200);
    let options = Options {
        connect_timeout: short,
        request_timeout: Duration::from_secs(2),
        keep_alive: short,
        keep_alive_timeout: short,
        ..Options::default()
    };
    let client = Client::with_options([proxy.url()], options).expect("client");
    // The short timeouts also apply to this request, which opens the connection.
    while client.status().await.is_err() {}
    proxy.set(Mode::Mute);
    let (hash, snapshot, defragmented) =
        tokio::join!(client.hash_kv(0), client.snapshot(), client.defragment());
    for error in [hash.err(), snapshot.err()] {
        assert!(
            matches!(error, Some(Error::Unavailable { .. })),
            "{error:?}"
        );
    }
    defragmented.expect_err("no response");
}

/// GOAWAY: no stream was processed.
const GOAWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// RST_STREAM of the first stream: REFUSED_STREAM.
const REFUSED_STREAM: &[u8] = &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 7];

async fn a_put_fails_over_after_goaway(program: Program) {
    assert_put_fails_over(program, GOAWAY).await;
}

async fn a_put_fails_over_after_refused_stream(program: Program) {
    assert_put_fails_over(program, REFUSED_STREAM).await;
}

/// HEADERS that end the first stream with the error of an overloaded member.
const SHED: &[u8] = b"\0\0\x3c\x01\x05\0\0\0\x01\x88\0\x0bgrpc-status\x012\0\x0cgrpc-message\x1detcdserver: too many requests";

async fn a_put_fails_over_when_it_is_shed(program: Program) {
    assert_put_fails_over(program, SHED).await;
}

async fn assert_put_fails_over(program: Program, frames: &'static [u8]) {
    let (cluster, _) = single(&program).await;
    let fake = fake_server(frames).await;
    let client = preferring(&fake, &cluster.urls()[0]);
    client.put(("k", "v")).await.expect("put");
    assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
    let read = client.get("k").await.expect("get");
    assert_eq!(read.kvs[0].version, 1);
}

/// RST_STREAM of the first stream: CANCEL, which leaves the outcome unknown.
const CANCEL: &[u8] = &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 8];

async fn a_put_is_not_retried_after_another_stream_reset(program: Program) {
    let (cluster, direct) = single(&program).await;
    let fake = fake_server(CANCEL).await;
    let client = preferring(&fake, &cluster.urls()[0]);
    let error = client.put(("k", "v")).await.expect_err("no response");
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(direct.get("k").await.expect("get").count, 0);
}
