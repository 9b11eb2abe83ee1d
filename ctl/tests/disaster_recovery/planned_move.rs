//! A planned move loses no write, so it keeps the data unchanged and delays no hold.

use baton_proto::log::StoredLease;
use baton_snapshot::{Database, bucket};
use prost::Message;

use super::*;

const PLANNED: &str = " --planned-move";
const UNUSED_LEASE: i64 = 8;

/// Returns the revision and all keys, which include those that would delay holds.
async fn content(member: &Member) -> (i64, Vec<KeyValue>) {
    let keys = read(member, Get::range("\0", "\0")).await;
    (revision_of(member).await, keys)
}

async fn assert_unchanged(member: &Member, expected: (i64, Vec<KeyValue>)) {
    assert_eq!(content(member).await, expected);
    assert!(has_lease(member, UNUSED_LEASE).await);
    // A compaction would fail this read.
    read(member, Get::key("cache/entry").revision(1)).await;
    let other = request_hold(member, try_lock("other")).await;
    other.expect("no wait");
}

#[tokio::test]
async fn a_restore_changes_nothing() {
    let source = single().await;
    let _held = surviving_writes(&source.members[0]).await;
    grant(&source.members[0], UNUSED_LEASE).await;
    let expected = content(&source.members[0]).await;
    let copy = restored(&source, PLANNED).await;
    assert_unchanged(&copy.members[0], expected).await;
}

#[tokio::test]
async fn a_forced_start_changes_only_the_membership() {
    let mut cluster = with_learner().await;
    let member = &mut cluster.members[0];
    let _held = surviving_writes(member).await;
    grant(member, UNUSED_LEASE).await;
    let expected = content(member).await;
    restart(member, &[FORCE, "--force-new-cluster-planned-move"]).await;
    assert_eq!(member_count(member).await, 1);
    assert_unchanged(member, expected).await;
}

#[tokio::test]
async fn a_restore_keeps_millisecond_ttls() {
    let source = single().await;
    let (held, _stream) = hold(&source.members[0]).await;
    let copy = restored(&source, PLANNED).await;
    let resume = HoldRequest {
        ttl_ms: 0,
        session: held.session,
        fencing_token: held.fencing_token,
        ..try_lock(LOCK)
    };
    let _resumed = request_hold(&copy.members[0], resume)
        .await
        .expect("a hold");

    let backup = Database::open(&save(&Tool::batonctl(), &copy).await).expect("a backup");
    let mut leases = backup.rows(bucket::LEASE).expect("leases");
    let (_, lease) = leases.next().expect("a lease").expect("a row");
    let lease = StoredLease::decode(lease).expect("a lease");
    // etcd reads only the seconds, which must not be shorter.
    assert_eq!((lease.ttl_ms, lease.ttl), (TTL_MS, 601));
}
