//! Tests of the Cluster and Maintenance APIs.

use baton_client::{Client, pb};
use baton_test_cluster::process::{Program, poll_again};
use pb::alarm_request::AlarmAction;

use crate::{on_both, put_with_retry, three};

on_both!(
    a_pinned_client_reaches_its_own_member,
    endpoints_are_synced_from_the_member_list,
    a_store_is_hashed_compacted_and_defragmented,
);

async fn a_pinned_client_reaches_its_own_member(program: Program) {
    let (cluster, client) = three(&program).await;
    let pinned = |url| client.at(url).expect("client");
    let members: Vec<_> = cluster.urls().into_iter().map(pinned).collect();
    let mut ids = Vec::new();
    for member in &members {
        let status = member.status().await.expect("status");
        ids.push(status.header.expect("header").member_id);
    }
    assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[2] != ids[0]);
    for (member, id) in members.iter().zip(ids) {
        // A follower rejects a leadership transfer. Start again if an election interferes.
        loop {
            let before = member.status().await.expect("status");
            if before.leader == id {
                break;
            }
            let transfer = member.move_leader(id).await;
            let after = member.status().await.expect("status");
            if before.leader != 0
                && (before.leader, before.raft_term) == (after.leader, after.raft_term)
            {
                transfer.expect_err("it is a follower");
                break;
            }
            poll_again().await;
        }
    }
}

async fn endpoints_are_synced_from_the_member_list(program: Program) {
    let (cluster, _) = three(&program).await;
    let client =
        Client::with_options([cluster.members[1].url()], crate::options()).expect("client");
    // After a linearizable read, this member has applied the client URLs that the others published.
    client.get("k").await.expect("get");
    let mut endpoints = client.sync_endpoints().await.expect("sync");
    endpoints.sort();
    let mut urls = cluster.urls();
    urls.sort();
    assert_eq!(endpoints, urls);
    put_with_retry(&client, "k", "v").await;
}

async fn a_store_is_hashed_compacted_and_defragmented(program: Program) {
    let (_cluster, client) = crate::single(&program).await;
    for number in 0..10 {
        client.put(("k", number.to_string())).await.expect("put");
    }
    let hash = client.hash_kv(0).await.expect("hash");
    assert_eq!(hash.hash, client.hash_kv(0).await.expect("hash").hash);
    client.compact(5, true).await.expect("compact");
    let error = client
        .compact(5, false)
        .await
        .expect_err("compacted already");
    assert!(error.refusal().expect("a refusal").is_compacted());
    client.defragment().await.expect("defragment");
    let alarms = client.alarm(AlarmAction::Get, 0, pb::AlarmType::None).await;
    assert!(alarms.expect("alarms").alarms.is_empty());
    let leases = client.leases().await.expect("leases");
    assert!(leases.leases.is_empty());
}
