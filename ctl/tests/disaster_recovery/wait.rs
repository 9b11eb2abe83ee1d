//! A recovered cluster grants no hold until the holders in the lost cluster have given up.

use std::pin::pin;
use std::time::Duration;

use baton_proto::AWAITING_OLD_HOLDER;
use baton_proto::v1::{
    AcquireRequest, HoldStatus, NextJobsRequest, OpenSessionRequest, PushJobRequest,
    SetShardGroupRequest, ShardGroupConfig, ShardWorker, SyncShardsRequest, WatchSessionRequest,
    acquire_request, hold_status,
};
use baton_proto::v3electionpb::CampaignRequest;
use baton_proto::v3lockpb::LockRequest;
use baton_recipes_core::session::DEFAULT_TTL_MS;
use baton_recipes_core::txn;
use bytes::Bytes;
use tokio::time::{Instant, timeout};

use super::*;

const LEASE: i64 = 9;
/// Time in which a call that does not wait would usually return.
const PAUSE: Duration = Duration::from_millis(300);

/// Starts a forced member with the lease [`LEASE`]. Its wait lasts until [`end_wait`].
async fn waiting() -> Cluster {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    restart(member, &[FORCE]).await;
    // Without a lease, the key also outlasts a stall of the machine.
    member.client().put(WAITS, "").await.expect("a put");
    grant(member, LEASE).await;
    cluster
}

/// Asserts that `acquire`, which returns a fencing token, waits and then succeeds.
async fn assert_waits(member: &Member, acquire: impl Future<Output = i64>) {
    let mut acquire = pin!(acquire);
    let early = timeout(PAUSE, &mut acquire).await;
    early.expect_err("no hold during the wait");
    let ended = end_wait(member).await;
    let token = timeout(LIMIT, acquire).await;
    assert!(token.expect("a hold after the wait") > ended);
}

#[track_caller]
fn assert_must_retry(refusal: &Status) {
    assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
    assert_eq!(refusal.message(), AWAITING_OLD_HOLDER);
}

/// Acquires a lock, and waits without a limit. Returns the fencing token.
async fn wait_for_lock(member: &Member, ttl_ms: u32) -> i64 {
    let request = HoldRequest {
        wait_ms: None,
        ttl_ms,
        ..try_lock(LOCK)
    };
    let (held, _stream) = request_hold(member, request).await.expect("a hold");
    held.fencing_token
}

/// Opens a session, and returns the request for its first hold.
async fn first_hold(member: &Member, what: acquire_request::What) -> AcquireRequest {
    let request = OpenSessionRequest {
        ttl_ms: TTL_MS,
        ..OpenSessionRequest::default()
    };
    let opened = api(member).open_session(request).await;
    AcquireRequest {
        session: opened.expect("a session").into_inner().session,
        id: 1,
        what: Some(what),
        ..AcquireRequest::default()
    }
}

async fn push(member: &Member) {
    let request = PushJobRequest {
        queue: "mail".to_owned(),
        ..PushJobRequest::default()
    };
    api(member).push_job(request).await.expect("a push");
}

#[tokio::test]
#[ignore = "real time"]
async fn the_wait_ends_by_itself_after_the_default_ttl() {
    let source = single().await;
    let file = save(&Tool::batonctl(), &source).await;
    let started = Instant::now();
    let copy = restored_from(&file, 1, "").await;
    // The call must keep its own lease alive, which is shorter than the wait.
    let token = timeout(LIMIT, wait_for_lock(&copy.members[0], 5000)).await;
    token.expect("the wait ends");
    assert!(started.elapsed() >= Duration::from_millis(DEFAULT_TTL_MS.into()));
}

#[tokio::test]
async fn reads_puts_and_pushes_do_not_wait() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let requests = async {
        member.client().put("k/plain", "").await.expect("a put");
        let leased = Put::new("k/leased", "").lease(LEASE).request;
        member.client().kv().put(leased).await.expect("a put");
        push(member).await;
        read(member, Get::prefix("k/")).await.len()
    };
    assert_eq!(timeout(LIMIT, requests).await, Ok(2));
}

#[tokio::test]
async fn hold_waits() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    assert_waits(member, wait_for_lock(member, TTL_MS)).await;
}

#[tokio::test]
async fn etcds_lock_waits() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let request = LockRequest {
        name: LOCK.into(),
        lease: LEASE,
    };
    let lock = async {
        let locked = member.client().lock().lock(request).await;
        let key = locked.expect("a lock").into_inner().key;
        read(member, Get::key(key)).await[0].create_revision
    };
    assert_waits(member, lock).await;
}

#[tokio::test]
async fn etcds_campaign_waits() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let request = CampaignRequest {
        name: LOCK.into(),
        lease: LEASE,
        ..CampaignRequest::default()
    };
    let campaign = async {
        let elected = member.client().election().campaign(request).await;
        let leader = elected.expect("an election").into_inner().leader;
        leader.expect("a leader").rev
    };
    assert_waits(member, campaign).await;
}

#[tokio::test]
async fn a_transaction_that_creates_a_lock_key_waits() {
    // The key of etcd's mutex, and a lock that is a single key.
    for key in [format!("{LOCK}/{LEASE:x}"), LOCK.to_owned()] {
        let (cluster, key) = (waiting().await, Bytes::from(key));
        let member = &cluster.members[0];
        let put = txn::put(&key, Bytes::new(), LEASE);
        let request = txn::when(vec![txn::if_created(&key, 0)], vec![put]);
        let create = async {
            let created = member.client().kv().txn(request).await;
            created.expect("a transaction");
            read(member, Get::key(&key)).await[0].create_revision
        };
        assert_waits(member, create).await;
    }
}

#[tokio::test]
async fn a_session_waits_in_the_queue_and_its_stream_reports_the_grant() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let request = first_hold(member, acquire_request::What::Lock(LOCK.to_owned())).await;
    let session = request.session;
    let early = api(member).acquire(request).await.expect("a position");
    assert_eq!(early.into_inner().state(), hold_status::State::Waiting);
    let stream = api(member)
        .watch_session(WatchSessionRequest { session })
        .await;
    let mut stream = stream.expect("a stream").into_inner();
    let mut granted = pin!(async {
        let is_held = |hold: &HoldStatus| hold.state() == hold_status::State::Held;
        loop {
            let response = stream.message().await.expect("a response");
            if response.expect("an open stream").holds.iter().any(is_held) {
                return;
            }
        }
    });
    let early = timeout(PAUSE, &mut granted).await;
    early.expect_err("no hold during the wait");
    end_wait(member).await;
    timeout(LIMIT, granted)
        .await
        .expect("a hold after the wait");
}

#[tokio::test]
async fn a_try_lock_of_a_session_finds_the_lock_busy() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let request = AcquireRequest {
        no_wait: true,
        ..first_hold(member, acquire_request::What::Lock(LOCK.to_owned())).await
    };
    let refusal = api(member).acquire(request).await.expect_err("no hold");
    assert_eq!(refusal.code(), Code::Aborted, "{refusal}");
}

#[tokio::test]
async fn next_jobs_is_refused_and_leaves_the_job_available() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    push(member).await;
    let request = NextJobsRequest {
        queue: "mail".to_owned(),
        ..NextJobsRequest::default()
    };
    let early = api(member).next_jobs(request.clone()).await;
    assert_must_retry(&early.expect_err("no claim during the wait"));
    end_wait(member).await;
    let claimed = api(member).next_jobs(request).await.expect("a claim");
    assert_eq!(claimed.into_inner().jobs.len(), 1);
}

#[tokio::test]
async fn a_worker_joins_its_shard_group_and_waits_for_a_shard() {
    let cluster = waiting().await;
    let member = &cluster.members[0];
    let (group, worker) = ("tenants".to_owned(), "w".to_owned());
    let set = SetShardGroupRequest {
        group: group.clone(),
        config: Some(ShardGroupConfig {
            count: 1,
            ..ShardGroupConfig::default()
        }),
        create_only: false,
    };
    api(member).set_shard_group(set).await.expect("a group");
    let mut join = first_hold(member, acquire_request::What::ShardGroup(group.clone())).await;
    join.worker = Some(ShardWorker {
        id: worker.clone(),
        ..ShardWorker::default()
    });
    let mut sync = SyncShardsRequest {
        group,
        session: join.session,
        worker,
        version: 0,
        wait_ms: 1000,
    };
    api(member).acquire(join).await.expect("a registration");
    let own = async {
        loop {
            let synced = api(member).sync_shards(sync.clone()).await;
            let synced = synced.expect("the worker's shards").into_inner();
            if let Some(shard) = synced.shards.first() {
                return shard.fencing_token;
            }
            sync.version = synced.version;
        }
    };
    assert_waits(member, own).await;
}

/// Restores `size` members from a backup in which [`LOCK`] is held, and ends the default wait.
async fn restored_with_long_hold(size: usize) -> Cluster {
    let source = single().await;
    let _held = hold(&source.members[0]).await;
    let copy = restored_from(&save(&Tool::batonctl(), &source).await, size, "").await;
    end_default_wait(&copy.members[0]).await;
    copy
}

async fn end_default_wait(member: &Member) {
    let delete = Delete::key(WAITS).request;
    let deleted = member.client().kv().delete_range(delete).await;
    deleted.expect("a deletion");
}

async fn assert_only_the_long_hold_waits(member: &Member) {
    // A linearizable read waits until this member has applied the end of the default wait.
    revision_of(member).await;
    let early = request_hold(member, try_lock(LOCK)).await;
    assert_must_retry(&early.expect_err("no hold during the wait"));
    let other = request_hold(member, try_lock("other")).await;
    other.expect("no wait");
}

#[tokio::test]
async fn a_lock_with_a_long_ttl_waits_for_that_ttl_and_other_locks_do_not() {
    let copy = restored_with_long_hold(1).await;
    let member = &copy.members[0];
    assert_only_the_long_hold_waits(member).await;
    let id = read(member, Get::prefix(WAITS)).await[0].lease;
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let lease = member.client().lease().lease_time_to_live(request).await;
    assert!(lease.expect("a lease").into_inner().granted_ttl >= i64::from(TTL_MS / 1000));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_wait_survives_a_leader_change() {
    let mut copy = restored_with_long_hold(3).await;
    let leader = copy.leader().await.expect("a leader");
    copy.members[leader].kill();
    let leader = copy.leader().await.expect("another leader");
    assert_only_the_long_hold_waits(&copy.members[leader]).await;
}

#[tokio::test]
async fn the_wait_survives_a_second_recovery() {
    let mut copy = restored_with_long_hold(1).await;
    let member = &mut copy.members[0];
    restart(member, &[FORCE]).await;
    end_default_wait(member).await;
    assert_only_the_long_hold_waits(member).await;
}
