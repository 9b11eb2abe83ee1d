//! The server's lock and election services.

use std::time::Duration;

use baton_client::{Client, Error, Get};
use baton_test_cluster::process::{Program, poll_again};

use crate::{grant, in_use, on_both, single, three};

on_both!(
    a_lock_passes_to_the_next_waiter,
    a_waiter_keeps_its_position_when_its_member_is_killed,
    a_leader_is_observed_and_resigns,
    a_lock_without_a_lease_is_rejected,
);

/// Waits until the wait queue has `length` keys.
async fn wait_for_queue(client: &Client, name: &str, length: i64) {
    while client.get(Get::prefix(name)).await.expect("get").count != length {
        poll_again().await;
    }
}

async fn a_lock_passes_to_the_next_waiter(program: Program) {
    let (_cluster, client) = single(&program).await;
    let client = client.namespaced("ns/");
    let (a, b) = (grant(&client).await, grant(&client).await);
    let held = client.lock("l", a, None).await.expect("lock");
    assert_eq!(held.key, format!("l/{a:x}"));
    let again = client
        .lock("l", a, None)
        .await
        .expect("the lease already holds the lock");
    assert_eq!(again.key, held.key);
    // The server removes a cancelled waiter in the background, which would race with another call for the same lease.
    let timed_out = grant(&client).await;
    let late = client
        .lock("l", timed_out, Some(Duration::from_millis(200)))
        .await;
    let error = late.expect_err("the lock is held");
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    client.revoke(timed_out).await.expect("revoke");
    let (next, ()) = tokio::join!(client.lock("l", b, None), async {
        wait_for_queue(&client, "l/", 2).await;
        client.unlock(&held.key).await.expect("unlock");
    });
    assert_eq!(next.expect("lock").key, format!("l/{b:x}"));
}

async fn a_waiter_keeps_its_position_when_its_member_is_killed(program: Program) {
    let (mut cluster, client) = three(&program).await;
    let (a, b) = (grant(&client).await, grant(&client).await);
    let held = client.lock("l", a, None).await.expect("lock");
    let used = in_use(&cluster, &client);
    let waiter = tokio::spawn({
        let client = client.clone();
        async move { client.lock("l", b, None).await }
    });
    wait_for_queue(&client, "l/", 2).await;
    let key = format!("l/{b:x}");
    let position = client.get(key.as_str()).await.expect("get").kvs[0].create_revision;
    cluster.members[used].kill();
    let unlocked = loop {
        match client.unlock(&held.key).await {
            Ok(unlocked) => break unlocked,
            Err(error) => assert!(matches!(error, Error::Unknown { .. }), "{error:?}"),
        }
    };
    assert!(unlocked.header.is_some());
    let got = waiter.await.expect("no panic").expect("lock");
    assert_eq!(got.key, key);
    let now = client.get(key.as_str()).await.expect("get").kvs[0].create_revision;
    assert!(now >= position);
}

async fn a_leader_is_observed_and_resigns(program: Program) {
    let (mut cluster, client) = three(&program).await;
    let a = grant(&client).await;
    let mut observer = client.observe("e");
    let (won, first) = tokio::join!(client.campaign("e", a, "one", None), observer.next());
    let won = won.expect("campaign").leader.expect("leader");
    assert_eq!(first.expect("leader").kv.expect("kv").value, "one");
    client.proclaim(won.clone(), "two").await.expect("proclaim");
    assert_eq!(
        observer.next().await.expect("leader").kv.expect("kv").value,
        "two"
    );
    let used = in_use(&cluster, &client);
    cluster.members[used].kill();
    // The outcome may be unknown during the failover. The observer confirms the write.
    while let Err(error) = client.proclaim(won.clone(), "three").await {
        assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    }
    assert_eq!(
        observer.next().await.expect("leader").kv.expect("kv").value,
        "three"
    );
    client.resign(won).await.expect("resign");
    client.leader("e").await.expect_err("no leader");
}

async fn a_lock_without_a_lease_is_rejected(program: Program) {
    let (_cluster, client) = single(&program).await;
    let error = client.lock("l", 0, None).await.expect_err("no lease");
    assert!(error.to_string().contains("grant one"), "{error}");
}
