//! The data of a forced cluster. `ctl/tests/disaster_recovery.rs` tests the full procedures.

use std::fs;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType, LeaseGrantRequest};
use baton_recipes_core::recovery::WAITS;
use baton_state_machine::{RowChange, Table};
use baton_test_cluster::process::Cluster;
use batond_storage::{DataDir, StateStore};

use crate::baton;
use crate::support::http::http1;
use crate::support::{
    copy, id_of, requests, stable_leader, start_cluster, start_member, start_single, until,
};

#[tokio::test]
async fn a_recovery_changes_only_counters_and_the_keys_of_holders_and_waiters() {
    let max = i64::MAX.to_string();
    // Key, lease, value before, value after. No values are cached, so counters are read from the state store.
    let keys = [
        (
            "baton.recipes/counter/full",
            0,
            "9223372036854775800",
            Some(&*max),
        ),
        ("baton.recipes/counter/ids", 0, "-5", Some("995")),
        ("baton.recipes/counter/text", 0, "abc", Some("abc")),
        ("baton.recipes/latch/l/count", 0, "3", Some("3")),
        ("baton.recipes/queue/q/claim/01000/j", 0x1a, "", None),
        ("baton.recipes/queue/q/job/01000/j", 0, "job", Some("job")),
        ("cache/entry", 0x1b, "7", Some("7")),
        ("lock/1c", 0x1c, "holder", None),
        ("lock/1d", 0x1d, "waiter", None),
    ];
    let program = baton().flag("--value-cache-bytes=0");
    let mut cluster = start_cluster(&program, 1).await;
    let member = &mut cluster.members[0];
    let client = member.client();
    for (key, lease, value, _) in keys {
        if lease != 0 {
            let grant = LeaseGrantRequest {
                id: lease,
                ttl: 600,
            };
            client.lease().lease_grant(grant).await.expect("a lease");
        }
        let put = requests::leased_put(key, value, lease);
        client.kv().put(put).await.expect("a put");
    }
    member.kill();

    let force = [
        "--force-new-cluster",
        "--force-new-cluster-bump-counters=1000",
    ];
    member
        .start_with(&force.map(str::to_owned))
        .expect("the member starts");
    cluster.ready().await.expect("the member serves");
    let client = cluster.members[0].client();
    for (key, _, _, expected) in keys {
        let range = requests::get(key);
        let found = client.kv().range(range).await.expect("a read");
        let found = found.into_inner().kvs.pop().map(|pair| pair.value);
        assert_eq!(found.as_deref(), expected.map(str::as_bytes), "{key}");
    }
}

#[tokio::test]
async fn a_survivor_whose_state_is_ahead_of_its_wal_is_forced_with_its_writes_and_fenced() {
    let mut cluster = start_cluster(&stable_leader(), 3).await;
    let leader = cluster.leader().await.expect("a leader");
    let survivor = (leader + 1) % 3;
    let member = &cluster.members[survivor];
    let hang_wal = "/debug/chaos/points?arm=log.before_write=stall:600000";
    assert_eq!(http1(member, "PUT", hang_wal).await.status, 200);
    let client = member.client();
    let revision = client.put("k", "v").await.expect("a write");
    until("only the state store has the write", async || {
        let found = batond_storage::inspect(&member.data_directory(), false);
        let (log, state) = (&found["log"], &found["state"]);
        state["newest_revision_row"] == revision
            && log["last"]["index"].as_u64() < state["applied"]["index"].as_u64()
    })
    .await;
    cluster.members.iter_mut().for_each(|member| member.kill());

    let started = cluster.members[survivor].start_with(&["--force-new-cluster".to_owned()]);
    started.expect("the member starts");
    cluster.ready().await.expect("the member serves");
    let client = cluster.members[survivor].client();
    let found = client.kv().range(requests::get("k")).await.expect("a read");
    let found = found.into_inner();
    assert_eq!(found.count, 1);
    assert!(found.header.expect("a header").revision >= revision + 1000);
}

#[tokio::test]
async fn a_full_store_is_fenced_and_delays_a_long_hold() {
    let mut cluster = start_single().await;
    let member = &mut cluster.members[0];
    let client = member.client();
    let grant = LeaseGrantRequest { id: 0x1c, ttl: 600 };
    client.lease().lease_grant(grant).await.expect("a lease");
    let put = requests::leased_put("lock/1c", "holder", 0x1c);
    client.kv().put(put).await.expect("a put");
    let full = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: id_of(&client).await,
        alarm: AlarmType::Nospace.into(),
    };
    client.maintenance().alarm(full).await.expect("an alarm");
    member.kill();

    let started = member.start_with(&["--force-new-cluster".to_owned()]);
    started.expect("the member starts");
    cluster.ready().await.expect("the member serves");
    let mut kv = cluster.members[0].client().kv();
    for (key, count) in [("lock/1c".to_owned(), 0), (format!("{WAITS}lock"), 1)] {
        let found = kv.range(requests::get(key.clone())).await.expect("a read");
        assert_eq!(found.into_inner().count, count, "{key}");
    }
}

/// Forces the first member, and returns the revision of the last write of `k`.
async fn forced_revision(cluster: &mut Cluster) -> i64 {
    let started = cluster.members[0].start_with(&["--force-new-cluster".to_owned()]);
    started.expect("the member starts");
    cluster.ready().await.expect("the member serves");
    let mut kv = cluster.members[0].client().kv();
    let found = kv.range(requests::get("k")).await.expect("a read");
    found.into_inner().kvs[0].mod_revision
}

#[tokio::test]
async fn a_survivor_that_has_only_its_state_store_is_forced_with_its_writes() {
    let mut cluster = start_cluster(&baton(), 2).await;
    let revision = cluster.members[0].client().put("k", "v").await.unwrap();
    cluster.members[0].terminate().await.expect("a clean stop");
    cluster.members[1].kill();
    let data = cluster.members[0].data_directory();
    fs::remove_dir_all(data.join("member/log")).unwrap();
    fs::remove_file(data.join("member/meta.json")).unwrap();
    assert_eq!(forced_revision(&mut cluster).await, revision);
}

#[tokio::test]
async fn a_survivor_whose_state_is_ahead_but_unreadable_is_forced_with_its_wal() {
    let mut cluster = start_single().await;
    let data = cluster.members[0].data_directory();
    let (wal, old) = (data.join("member/log"), cluster.directory().join("old"));
    let revision = cluster.members[0].client().put("k", "v").await.unwrap();
    cluster.members[0].terminate().await.expect("a clean stop");
    copy(&wal, &old);
    start_member(&mut cluster, 0).await;
    cluster.members[0].client().put("k", "w").await.unwrap();
    cluster.members[0].terminate().await.expect("a clean stop");
    fs::remove_dir_all(&wal).unwrap();
    fs::rename(old, wal).unwrap();
    let garbage = RowChange {
        table: Table::Rev,
        key: "garbage".into(),
        value: Some("garbage".into()),
    };
    {
        let directory = DataDir::open(data).expect("its data");
        let store = directory.open_state().expect("its state");
        store.write(vec![garbage]).expect("a write");
        store.sync().expect("a sync");
    }
    assert_eq!(forced_revision(&mut cluster).await, revision);
}
