//! A client on a runtime of its own.

use std::sync::Arc;

use baton_client::{Client, Watch};
use baton_test_cluster::programs::baton;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::{grant, single};

fn idle_runtime() -> Runtime {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime")
}

#[tokio::test]
#[expect(
    clippy::disallowed_methods,
    reason = "a runtime cannot be driven inside another"
)]
async fn a_lease_is_renewed_while_the_runtime_of_the_first_calls_stands_still() {
    let (_cluster, original) = single(&baton()).await;
    let client = original.on_runtime(Handle::current(), ());
    let caller = client.clone();
    let first_calls = tokio::task::spawn_blocking(move || {
        let runtime = idle_runtime();
        let id = runtime.block_on(async {
            let id = grant(&original).await;
            caller.renew(id).await.expect("a renewal");
            id
        });
        (runtime, id)
    });
    let (idle, id) = first_calls.await.expect("a lease");
    let renewal = client.renew(id).await;
    idle.shutdown_background();
    assert!(renewal.expect("a renewal").is_some());
}

#[tokio::test]
async fn the_owner_is_dropped_with_the_last_watcher_despite_background_tasks() {
    let (_cluster, original) = single(&baton()).await;
    let owner = Arc::new(());
    let client = original.on_runtime(Handle::current(), owner.clone());
    client.renew(grant(&client).await).await.expect("a renewal");
    let watcher = client.watch(Watch::key("k")).await.expect("a watch");
    drop(client);
    assert_eq!(Arc::strong_count(&owner), 2);
    drop(watcher);
    assert_eq!(Arc::strong_count(&owner), 1);
}

#[tokio::test]
async fn new_endpoints_reach_the_client_on_the_other_runtime() {
    let original = Client::new(["127.0.0.1:1"]).expect("a client");
    let client = original.on_runtime(Handle::current(), ());
    original.set_endpoints(["127.0.0.1:2"]).expect("endpoints");
    assert_eq!(client.endpoints(), ["127.0.0.1:2"]);
}
