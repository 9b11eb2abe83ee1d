//! Leases and their renewal.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::{BootInstant, Client, Options, Seen, Watch};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use baton_test_cluster::process::Program;
use baton_test_cluster::proxy::Mode;
use futures_util::future::try_join_all;
use tokio::net::TcpListener;

use crate::{
    SHORT_ATTEMPT, add_fallback, grant, in_use, on_both, options, short_attempt_client, single,
    three,
};

on_both!(
    five_hundred_leases_are_renewed_on_one_stream,
    renewing_a_revoked_lease_returns_none,
    a_checked_renewal_records_the_revision,
    a_renewal_that_fails_over_reports_the_send_time_of_its_last_attempt,
    renewals_and_watches_replace_an_unresponsive_connection,
    renewals_fail_over_when_their_member_is_killed,
    a_hedged_renewal_fails_over_without_a_timeout,
    a_hedged_renewal_replaces_a_hung_connection_to_the_only_endpoint,
    a_hedged_renewal_does_not_wait_for_hung_handshakes,
    a_hedge_that_hangs_leaves_the_stream_in_place,
    the_response_to_a_hedge_completes_the_renewal,
    a_hedged_renewal_accepts_a_response_after_the_attempt_timeout,
);

async fn five_hundred_leases_are_renewed_on_one_stream(program: Program) {
    let (_cluster, client) = single(&program).await;
    let ttl = Duration::from_secs(60);
    let mut ids = Vec::new();
    for _ in 0..10 {
        let grants = try_join_all((0..50).map(|_| client.grant(ttl, 0))).await;
        ids.extend(grants.expect("grants").iter().map(|granted| granted.id));
    }
    for _ in 0..3 {
        let before = BootInstant::now();
        let renewals = try_join_all(ids.iter().map(|id| client.renew(*id)));
        for renewal in renewals.await.expect("renewals") {
            let renewal = renewal.expect("the lease exists");
            assert_eq!(renewal.ttl, ttl);
            assert!(renewal.sent >= before, "`sent` precedes the call");
        }
    }
}

async fn renewing_a_revoked_lease_returns_none(program: Program) {
    let (_cluster, client) = single(&program).await;
    let (stays, goes) = (grant(&client).await, grant(&client).await);
    client.revoke(goes).await.expect("revoke");
    let (gone, there) = tokio::join!(client.renew(goes), client.renew(stays));
    assert_eq!(gone.expect("renewal"), None);
    assert!(there.expect("renewal").is_some());
}

async fn a_checked_renewal_records_the_revision(program: Program) {
    let (_cluster, client) = single(&program).await;
    let (id, ttl) = (grant(&client).await, Duration::from_secs(60));
    let seen = Arc::new(Seen::new(client.incarnation()));
    // The second renewal sends the revision back.
    for _ in 0..2 {
        let renewal = client.renew_checked(id, ttl, seen.clone()).await;
        assert!(renewal.expect("renewal").is_some());
        assert!(seen.revision() > 0);
    }
}

async fn renewals_fail_over_when_their_member_is_killed(program: Program) {
    let (mut cluster, client) = three(&program).await;
    let mut ids = Vec::new();
    for _ in 0..20 {
        ids.push(grant(&client).await);
    }
    let renew_all = || try_join_all(ids.iter().map(|id| client.renew(*id)));
    renew_all().await.expect("renewals");
    let used = in_use(&cluster, &client);
    cluster.members[used].kill();
    for renewal in renew_all().await.expect("renewals") {
        assert!(renewal.is_some());
    }
    assert_ne!(in_use(&cluster, &client), used);
}

async fn a_renewal_that_fails_over_reports_the_send_time_of_its_last_attempt(program: Program) {
    let (cluster, direct) = single(&program).await;
    let id = grant(&direct).await;
    let proxy = cluster.members[0].proxy();
    let client = short_attempt_client(&proxy.url());
    assert!(client.renew(id).await.expect("renewal").is_some());
    add_fallback(&client, &cluster.urls()[0]);
    proxy.set(Mode::Mute);
    let called = BootInstant::now();
    let renewal = client.renew(id).await.expect("renewal");
    // `sent` belongs to the attempt that the server acknowledged.
    let sent = renewal.expect("the lease exists").sent;
    assert!(sent.since(called) >= SHORT_ATTEMPT);
}

async fn renewals_and_watches_replace_an_unresponsive_connection(program: Program) {
    let (cluster, direct) = single(&program).await;
    let id = grant(&direct).await;
    let proxy = cluster.members[0].proxy();
    let client = short_attempt_client(&proxy.url());
    assert!(client.renew(id).await.expect("renewal").is_some());
    let mut watcher = client.watch(Watch::key("k")).await.expect("watch");
    proxy.set_existing(Mode::Mute);
    assert!(client.renew(id).await.expect("renewal").is_some());
    direct.put(("k", "v")).await.expect("put");
    assert_eq!(watcher.next().await.expect("event").events.len(), 1);
}

/// Returns a client that only a hedge can move to another connection.
fn client_without_timeouts(endpoint: &str) -> Client {
    let hour = Duration::from_secs(3600);
    let options = Options {
        attempt_timeout: hour,
        connect_timeout: hour,
        keep_alive: hour,
        ..options()
    };
    Client::with_options([endpoint], options).expect("client")
}

async fn renew_hedged(client: &Client, id: i64) {
    let renewal = client.renew_hedged(id, Duration::from_secs(1)).await;
    assert!(renewal.expect("renewal").is_some());
}

async fn a_hedged_renewal_fails_over_without_a_timeout(program: Program) {
    let (cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = client_without_timeouts(&proxy.url());
    let id = grant(&direct).await;
    renew_hedged(&client, id).await;
    add_fallback(&client, &cluster.urls()[0]);
    proxy.set(Mode::Stall);
    renew_hedged(&client, id).await;
    assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
}

async fn a_hedged_renewal_replaces_a_hung_connection_to_the_only_endpoint(program: Program) {
    let (cluster, _) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = client_without_timeouts(&proxy.url());
    let id = grant(&client).await;
    proxy.set_existing(Mode::Stall);
    renew_hedged(&client, id).await;
    client.put(("k", "v")).await.expect("put");
}

async fn a_hedged_renewal_does_not_wait_for_hung_handshakes(program: Program) {
    let (cluster, direct) = single(&program).await;
    let id = grant(&direct).await;
    let hung = TcpListener::bind("127.0.0.1:0").await.expect("listener");
    let client = client_without_timeouts(&hung.local_addr().expect("address").to_string());
    let add_member = async {
        let stream_and_hedge = (hung.accept().await, hung.accept().await);
        add_fallback(&client, &cluster.urls()[0]);
        stream_and_hedge
    };
    let _ = tokio::join!(renew_hedged(&client, id), add_member);
    assert_eq!(client.endpoint_in_use(), cluster.urls()[0]);
}

async fn a_hedge_that_hangs_leaves_the_stream_in_place(program: Program) {
    let (cluster, _) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = client_without_timeouts(&proxy.url());
    let id = grant(&client).await;
    let hung = TcpListener::bind("127.0.0.1:0").await.expect("listener");
    add_fallback(&client, &hung.local_addr().expect("address").to_string());
    proxy.set_new(Mode::Cut);
    proxy.set_existing(Mode::Stall);
    let respond_late = async {
        let hedge = hung.accept().await;
        proxy.set_existing(Mode::Pass);
        hedge
    };
    let _ = tokio::join!(renew_hedged(&client, id), respond_late);
    assert_eq!(client.endpoint_in_use(), proxy.url());
}

async fn the_response_to_a_hedge_completes_the_renewal(program: Program) {
    let (cluster, direct) = single(&program).await;
    let id = grant(&direct).await;
    let proxy = Proxy::start(&cluster.urls()[0]).await;
    let calls = AtomicUsize::new(0);
    proxy.rule(move |_, _| match calls.fetch_add(1, Ordering::Relaxed) {
        1 => Action::Pass,
        _ => Action::Delay(Duration::from_secs(3600)),
    });
    renew_hedged(&client_without_timeouts(proxy.address()), id).await;
}

async fn a_hedged_renewal_accepts_a_response_after_the_attempt_timeout(program: Program) {
    let (cluster, direct) = single(&program).await;
    let id = grant(&direct).await;
    let proxy = Proxy::start(&cluster.urls()[0]).await;
    proxy.rule(|_, _| Action::Delay(SHORT_ATTEMPT * 2));
    renew_hedged(&short_attempt_client(proxy.address()), id).await;
}
