//! The keys that the recovery safeguards change. `ctl/tests/disaster_recovery.rs` tests the full procedures.

use baton_proto::etcdserverpb::LeaseGrantRequest;

use crate::baton;
use crate::support::{requests, start_cluster};

#[tokio::test]
async fn safeguards_change_only_counters_and_the_keys_of_holders_and_waiters() {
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
        "--force-new-cluster-revoke-holds",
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
