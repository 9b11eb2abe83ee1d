//! The client's floor, and how it tells Baton from etcd.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use baton_client::{Client, Error, Refusal, RequestId, Status, v1};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::programs::{baton, etcd};
use futures_util::future::try_join_all;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;

use crate::{options, single};

/// A server whose cluster is at the feature level of the previous release.
fn previous_release() -> Program {
    baton().launched_by(["env", "BATON_CHAOS_LEVEL=21"])
}

async fn proxied(program: &Program) -> (Cluster, Proxy, Client) {
    let cluster = Cluster::start(program, 1).await.expect("a server");
    let proxy = Proxy::start(&cluster.urls()[0]).await;
    let client = Client::with_options([proxy.address()], options()).expect("a client");
    (cluster, proxy, client)
}

fn is_capabilities(path: &str, _: &[u8]) -> bool {
    path.ends_with("/GetCapabilities")
}

/// Makes a `baton.v1` write.
async fn count(client: &Client) -> Result<i64, Error> {
    let counter = "c".to_owned();
    let request = v1::CountRequest { counter, add: 1 };
    let response = client.add_to_counter(&request, &RequestId::random()).await;
    Ok(response?.value)
}

#[tokio::test]
async fn a_call_below_the_floor_fails_unsent_and_names_both_releases() {
    let (_cluster, proxy, client) = proxied(&previous_release()).await;
    let sent = proxy.count(|path, _| path.ends_with("/Count"));
    let error = count(&client).await.expect_err("the cluster is too old");
    assert!(error.refusal().is_some_and(Refusal::is_unimplemented));
    assert_eq!(
        error.to_string(),
        "this client needs Baton 0.2.0 or later, but the cluster runs 0.1.5: upgrade all members \
         first"
    );
    assert_eq!(sent.load(SeqCst), 0);
}

#[tokio::test]
async fn a_cluster_below_the_floor_is_not_taken_for_etcd() {
    let (_cluster, client) = single(&previous_release()).await;
    let error = client.has_baton_api().await.expect_err("too old");
    assert!(error.to_string().contains("upgrade all members"), "{error}");
}

#[tokio::test]
async fn the_etcd_api_and_inspection_work_below_the_floor() {
    let (_cluster, client) = single(&previous_release()).await;
    client.put(("k", "v")).await.expect("put");
    let overview = client.get_overview(v1::GetOverviewRequest::default());
    assert!(overview.await.expect("an overview").has_quorum);
}

#[tokio::test]
async fn the_same_client_works_after_the_upgrade() {
    let (_old, client) = single(&previous_release()).await;
    count(&client).await.expect_err("the cluster is too old");
    let (new, _) = single(&baton()).await;
    client.set_endpoints(new.urls()).expect("endpoints");
    assert_eq!(count(&client).await.expect("a sum"), 1);
}

#[tokio::test]
async fn concurrent_first_calls_share_one_check() {
    let (_cluster, proxy, client) = proxied(&baton()).await;
    let checks = proxy.count(is_capabilities);
    let calls = (0..8).map(|_| count(&client));
    try_join_all(calls).await.expect("sums");
    assert_eq!(checks.load(SeqCst), 1);
}

#[tokio::test]
async fn a_lost_response_to_the_check_is_retried() {
    let (_cluster, proxy, client) = proxied(&baton()).await;
    proxy.once(Action::DropResponse, is_capabilities);
    assert_eq!(count(&client).await.expect("a sum"), 1);
}

#[tokio::test]
async fn a_rate_limited_or_denied_check_is_not_taken_for_etcd() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("listen");
    let address = listener.local_addr().expect("address").to_string();
    let calls = Arc::new(AtomicUsize::new(0));
    let refuse = tower::service_fn(move |_: http::Request<Body>| {
        let status = match calls.fetch_add(1, SeqCst) {
            0 => Status::resource_exhausted("etcdserver: too many requests"),
            _ => Status::permission_denied("denied"),
        };
        ready(Ok::<_, Infallible>(status.into_http::<Body>()))
    });
    let server = tonic::transport::Server::builder();
    tokio::spawn(server.serve_with_incoming(refuse, TcpListenerStream::new(listener)));
    let client = Client::with_options([address], options()).expect("a client");
    let error = client.has_baton_api().await.expect_err("a denial");
    assert!(error.refusal().is_some_and(Refusal::is_permission_denied));
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcd_lacks_the_baton_api() {
    let (_cluster, client) = single(&etcd()).await;
    assert!(!client.has_baton_api().await.expect("a response"));
}
